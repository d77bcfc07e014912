// Deletes keys, ends sessions and deregisters instances, each after a question.

import { ask } from "./api.js";
import { askFirst } from "./dialog.js";
import { bytes, count, h, shown } from "./dom.js";
import { consul, etcd, znodes } from "./stores.js";

const FINAL = "This cannot be undone.";

export const deleteOne = (store, { path, stat }) =>
  askFirst(`Delete this ${store.noun}?`, shown(path), () => ({
    words: `It has ${store.version} ${stat.version} and ${count(stat.data_length, "byte")}. ${FINAL}`,
    verb: "Delete it",
    act: () => ask(`${store.api}delete`, { path, version: stat.version }),
  }));

/** Delete a znode with all znodes below it, or all keys with a prefix. */
export const deleteAll = (store, path) =>
  askFirst(store === znodes ? "Delete this znode and all below it?" : "Delete all keys with this prefix?", shown(path), async () => {
    const found = await ask(`${store.api}count`, { path });
    const all = count(found.count, store.noun);
    if (!found.count) return { words: "No key has this prefix." };
    return {
      words: ["This deletes ", h("b", {}, all), found.bytes > 0 && ` with ${bytes(found.bytes)} of data`, ". ",
        found.ephemerals > 0 && `That includes ${count(found.ephemerals, "ephemeral")} of running clients. `, FINAL],
      verb: `Delete ${all}`,
      act: () => ask(`${store.api}delete-all`, { path, as_of: found.as_of }),
    };
  }, "Count again");

/** The button that ends a session or lease.  `effect` says what goes with it. */
export function ender(store, id, effect, done) {
  const noun = store === etcd ? "lease" : "session";
  const end = () => askFirst(`End this ${noun}?`, id, () => ({
    words: `${effect} Another client can take its locks, although its own client may still be running. ${FINAL}`,
    verb: `End the ${noun}`,
    act: () => ask(`${store.api}end`, { id }).finally(done),
  }));
  return h("button", { type: "button", "aria-label": `End ${noun} ${id}`, onclick: end }, "End");
}

export function deregisterer(name, { id, node }, done) {
  const deregister = () => askFirst("Deregister this instance?", [shown(id), " on ", shown(node)], () => ({
    words: "Clients no longer find it, and its checks are removed. Its program may register it again.",
    verb: "Deregister it",
    act: () => ask(`${consul.api}deregister`, { name, node, id }).finally(done),
  }));
  return h("button", { type: "button", class: "acts", "aria-label": `Deregister ${id} on ${node}`, onclick: deregister }, "Deregister");
}
