// A published configuration: its subscribers, and its history with differences and rollbacks.

import { ask } from "./api.js";
import { editableValues, isJson } from "./data.js";
import { askFirst, button, dialog } from "./dialog.js";
import { ago, count, fill, h, number, shown, sign, table } from "./dom.js";
import { difference } from "./edit.js";

const LEVELS = { current: "well", behind: "care", refused: "bad" };

export function subscribers({ configuration: { subscribers: listed, counts } }) {
  const total = counts.current + counts.behind + counts.refused;
  const summary = Object.entries(counts).filter(([, many]) => many).map(([state, many]) => `${number(many)} ${state}`).join(", ");
  const row = ({ name, revision, state, problem }) =>
    h("tr", {}, h("th", { scope: "row" }, shown(name)), h("td", {}, revision || "none"),
      h("td", { class: "short" }, sign(LEVELS[state]), " ", state), h("td", { class: "prose" }, problem && shown(problem)));
  return h("section", {}, h("h3", {}, "Subscribers ", h("small", {}, summary)),
    total ? table(["Name", "Revision", "State", "Reason"], [], listed.map(row)) : h("p", { class: "quiet" }, "No subscriber with a name is running."),
    total > listed.length && h("p", { class: "quiet below" }, `and ${count(total - listed.length, "more", "more")}`));
}

export function revisions({ path, stat, configuration: { history } }) {
  const row = (copy, at) =>
    h("tr", {}, h("th", { class: "short" }, copy.revision, copy.revision === stat.version && h("small", {}, " in force")),
      h("td", {}, ago(copy.at)), h("td", { class: "prose" }, copy.by && shown(copy.by)), h("td", { class: "prose" }, copy.note && shown(copy.note)),
      h("td", { class: "short" },
        h("button", { type: "button", "aria-label": `Changes of revision ${copy.revision}`, onclick: () => showChanges(copy, history[at + 1]) }, "Changes"), " ",
        copy.revision !== stat.version && h("button", { type: "button", "aria-label": `Roll back to revision ${copy.revision}`, onclick: () => rollBack(path, copy) }, "Roll back")));
  return h("section", {}, h("h3", {}, "History"),
    history.some((copy) => copy.is_more_open) && h("p", { class: "warning" },
      "▲ The history has readers that this znode's ACL does not admit. Close it with setAcl -R in zkpy shell."),
    history.length ? table(["Revision", "Time", "By", "Note", ""], [], history.map(row)) : h("p", { class: "quiet" }, "The history has no revision that you may read."));
}

/** The difference between the values of two znodes.  Without `old`, all values are new. */
function compare(old, fresh) {
  const [before, after] = [old ? editableValues(old)?.text : "{}", editableValues(fresh)?.text];
  if (before === undefined || after === undefined) return h("p", { class: "quiet" }, "These values cannot be compared here: use zkpy config diff.");
  return before === after ? h("p", { class: "quiet" }, "The values are the same.") : difference(unwrap(before), unwrap(after));
}

/** A published text file is compared line by line. */
function unwrap(json) {
  const values = isJson(json) ? JSON.parse(json) : null;
  const text = values?.["zkpy:text"];
  return typeof text === "string" && Object.keys(values).length === 1 ? text : json;
}

async function showChanges(copy, earlier) {
  const body = h("div", { "aria-live": "polite" }, h("p", { class: "quiet" }, "Looking …"));
  const title = earlier ? `From revision ${earlier.revision} to ${copy.revision}` : `Revision ${copy.revision}`;
  const box = dialog(title, body, h("div", { class: "bar below" }, button("Close", () => box.close())));
  box.classList.add("broad");
  try {
    fill(body, compare(earlier && (await ask("node", { path: earlier.path })), await ask("node", { path: copy.path })));
  } catch (why) {
    fill(body, h("p", { class: "warning" }, why.message));
  }
}

const rollBack = (path, copy) =>
  askFirst(`Roll back to revision ${copy.revision}?`, shown(path), async () => {
    const [now, then] = [await ask("node", { path }), await ask("node", { path: copy.path })];
    return {
      words: [h("p", {}, `Its values are published again, as revision ${now.stat.version + 1}:`), compare(now, then)],
      verb: "Roll back",
      act: () => ask("rollback", { path, revision: copy.revision, version: now.stat.version }),
    };
  }, "Compare again");
