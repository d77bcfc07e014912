// The earlier versions of one of etcd's keys, each with what it changed.

import { ask } from "./api.js";
import { editable } from "./data.js";
import { bytes, h, shown } from "./dom.js";
import { difference } from "./edit.js";

const ENDS = { created: "The key was created with the oldest of these revisions.", compacted: "A compaction has removed the earlier revisions." };
/** The key whose versions are known: {path, created, versions, end, why}, the newest first. */
let known = null;

export const forget = () => (known = null);

/** The section for the key as it is now.  `redraw` is called when more is known. */
export function history(node, redraw) {
  const isSame = known?.path === node.path && known.created === node.stat.czxid;
  if (!isSame || known.versions[0].stat.version !== node.stat.version) {
    const old = isSame ? known : null;
    known = { path: node.path, created: node.stat.czxid, versions: [node], end: node.stat.changes ? null : "created" };
    if (old?.versions[0].stat.changes === node.stat.changes - 1) Object.assign(known, { versions: [node, ...old.versions.slice(0, 50)], end: old.versions.length > 50 ? null : old.end });
    else if (!known.end) readMore(redraw);
  }
  const { versions, end, why, busy } = known;
  if (!node.stat.changes) return null;
  return h("section", {}, h("h3", {}, "History"),
    versions.map((each, at) => (at + 1 < versions.length || end) && revision(each, versions[at + 1], at === 0)),
    why && h("p", { class: "warning" }, why),
    end ? h("p", { class: "quiet" }, ENDS[end]) : h("button", { type: "button", disabled: Boolean(busy), onclick: () => readMore(redraw) }, "Show earlier revisions"));
}

async function readMore(redraw) {
  const mine = known;
  mine.busy = true;
  const answer = await ask("etcd/history", { path: mine.path, version: mine.versions.at(-1).stat.version }).catch((why) => ({ versions: [], why: why.message }));
  Object.assign(mine, { versions: [...mine.versions, ...answer.versions], end: answer.end, why: answer.why, busy: false });
  if (mine === known) redraw();
}

function revision(node, before, isOpen) {
  const [text, old] = [editable(node)?.text, before && editable(before)?.text];
  let content = h("p", { class: "quiet" }, "This value is no text, or too long to compare.");
  if (text === old && text !== undefined) content = h("p", { class: "quiet" }, "The value stayed the same.");
  else if (text !== undefined) content = old === undefined ? h("pre", { class: "data" }, shown(text, true)) : difference(old, text);
  return h("details", { open: isOpen },
    h("summary", {}, `Revision ${node.stat.version} `, h("small", {}, `version ${node.stat.changes + 1}, ${bytes(node.stat.data_length)}`)), content);
}
