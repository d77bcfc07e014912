// Changes of a znode or key: with the version that was read, after a look at the difference.

import { ask } from "./api.js";
import { editable, editableValues, encode, indent, isJson, unfold } from "./data.js";
import { button, dialog } from "./dialog.js";
import { fill, h, shown } from "./dom.js";
import { znodes } from "./stores.js";

// --- the difference ----------------------------------------------------------------------------

const LINES_MAX = 1500;

/** Lines as [sign, text]: " " in both, "-" only in the old text, "+" only in the new one. */
function compare(old, fresh) {
  const [a, b] = [old.split("\n"), fresh.split("\n")];
  let head = 0;
  while (head < a.length && head < b.length && a[head] === b[head]) head++;
  let tail = 0;
  while (tail < a.length - head && tail < b.length - head && a.at(-1 - tail) === b.at(-1 - tail)) tail++;
  const [x, y] = [a.slice(head, a.length - tail), b.slice(head, b.length - tail)];
  const same = (lines) => lines.map((line) => [" ", line]);
  return [...same(a.slice(0, head)), ...middle(x, y), ...same(a.slice(a.length - tail))];
}

function middle(x, y) {
  if (x.length > LINES_MAX || y.length > LINES_MAX) return [...x.map((line) => ["-", line]), ...y.map((line) => ["+", line])];
  // common[i][j]: how many lines x from i and y from j have in common, in order.
  const common = Array.from({ length: x.length + 1 }, () => new Uint16Array(y.length + 1));
  for (let i = x.length - 1; i >= 0; i--)
    for (let j = y.length - 1; j >= 0; j--)
      common[i][j] = x[i] === y[j] ? common[i + 1][j + 1] + 1 : Math.max(common[i + 1][j], common[i][j + 1]);
  const made = [];
  for (let i = 0, j = 0; i < x.length || j < y.length; ) {
    if (i < x.length && j < y.length && x[i] === y[j]) made.push([" ", x[i++]], j++);
    else if (j >= y.length || (i < x.length && common[i + 1][j] >= common[i][j + 1])) made.push(["-", x[i++]]);
    else made.push(["+", y[j++]]);
  }
  return made.filter(Array.isArray);
}

/** Changed lines, with two lines around them.  JSON has each value on a line, if one has changed. */
export function difference(old, fresh) {
  const values = isJson(old) && isJson(fresh) ? [indent(old), indent(fresh)] : [];
  const lines = values[0] === values[1] ? compare(old, fresh) : compare(...values);
  const near = (at) => lines.slice(Math.max(0, at - 2), at + 3).some(([mark]) => mark !== " ");
  const made = [];
  lines.forEach(([mark, text], at) => {
    if (near(at)) made.push(h("div", { class: { "+": "added", "-": "removed", " ": null }[mark] }, `${mark} `, shown(text, true)));
    else if (at === 0 || near(at - 1)) made.push(h("div", { class: "quiet" }, "…"));
  });
  return h("pre", { class: "data difference", tabindex: 0 }, made);
}

// --- editing -------------------------------------------------------------------------------------

/** Edit the text of a znode in place of its view; `done` ends that. */
export function edit(store, home, node, done) {
  const textOf = node.configuration ? editableValues : editable;
  const note = node.configuration && h("input", { autocomplete: "off", maxlength: 1000 });
  let { text: base, ends } = textOf(node);
  let { version, czxid } = node.stat;
  /** The znode as another client has left it meanwhile. */
  let newer = null;
  const box = h("textarea", { "aria-label": `Data of ${node.path}`, spellcheck: "false" });
  let fold;
  const begin = () => {
    [box.value, fold] = unfold(base);
    box.rows = Math.min(24, Math.max(6, box.value.split("\n").length + 1));
    write();
  };
  const mine = () => fold(box.value);
  const title = h("h2", { class: "path" }, shown(node.path));
  const meanwhile = h("p", { class: "warning" });
  const below = h("div", { "aria-live": "polite" });
  const cancel = button("Cancel", done);
  const foot = (...parts) => {
    fill(below, parts.slice(0, -1), h("div", { class: "bar" }, parts.at(-1), cancel));
    // The next Tab reaches the buttons.  A second Enter must not save what was not looked at.
    ([...home.querySelectorAll("textarea, .difference")].at(-1) ?? home).focus();
  };

  const write = () => {
    fill(home, title, meanwhile, box, below);
    foot(button("Compare", review, "main"));
  };

  const review = () => {
    // Values that another tool has written become a revision even without a change.
    if (mine() === base && !node.configuration?.is_overwritten) return foot(h("p", {}, "Nothing is changed."), button("Compare", review, "main"));
    const effect = node.configuration ? `This publishes revision ${version + 1}:` : `This replaces ${store.version} ${version}:`;
    fill(home, title, meanwhile, h("p", {}, effect), difference(base, mine()), note && h("label", { class: "below" }, "Note for the history", note), below);
    foot(isJson(base) && !isJson(mine()) && h("p", { class: "warning" }, "▲ It was valid JSON, and no longer is."),
      [button("Save", save, "main"), button("Back", write)]);
  };

  const save = async () => {
    if (newer) return conflict(newer);
    try {
      await ask(`${store.api}set`, { path: node.path, data: encode(mine().replaceAll("\n", ends)), version, note: note?.value });
      done();
    } catch (why) {
      if (why.answer.node) conflict(why.answer.node);
      else foot(h("p", { class: "warning" }, why.message), [button("Save", save, "main"), button("Back", write)]);
    }
  };

  /** Another client was quicker: show both changes. */
  const conflict = (now) => {
    const theirs = textOf(now);
    if (theirs === null) return foot(h("p", { class: "warning" }, "Another client replaced it by data that cannot be edited here."), null);
    const before = base;
    ({ text: base, ends } = theirs);
    ({ version, czxid } = now.stat);
    newer = null;
    fill(meanwhile);
    fill(home, title,
      h("p", { class: "warning" }, `▲ Another client changed this ${store.noun}: it has ${store.version} ${version} now. Nothing of yours is saved.`),
      h("div", { class: "sides" },
        h("section", {}, h("h3", {}, "Their change"), difference(before, base)),
        h("section", {}, h("h3", {}, "Your change"), difference(before, mine()))),
      below);
    foot([button("Edit yours", write, "main"), button("Edit theirs", begin)]);
  };

  begin();
  return {
    isDirty: () => mine() !== base,
    /** The znode was read again while it is edited; `now` may be a refusal. */
    changed(now) {
      if (now.stat ? now.stat.version === version && now.stat.czxid === czxid : now.status !== 404) return;
      newer = now.stat ? now : null;
      fill(meanwhile, newer ? `▲ Another client has changed it: ${store.version} ${now.stat.version}. Saving shows both sides.` : "▲ Another client has deleted it.");
    },
  };
}

export function add(store, above) {
  const said = h("div", { "aria-live": "polite" });
  const name = h("input", { required: true, ...(store === znodes && { pattern: "[^\\/]+", title: "a name without a slash" }), autofocus: true, autocomplete: "off" });
  const data = h("textarea", { rows: 5, spellcheck: "false" });
  const create = async (event) => {
    event.preventDefault();
    const path = store.join(above, name.value);
    try {
      await ask(`${store.api}create`, { path, data: encode(data.value) });
      box.close();
      location.hash = store.link(path);
    } catch (why) {
      fill(said, h("p", { class: "warning" }, why.message));
    }
  };
  const box = dialog(store === znodes ? "Add a child" : "Add a key", h("p", { class: "path" }, shown(above)),
    h("form", { onsubmit: create }, h("label", {}, "Name", name), h("label", {}, "Data", data),
      said,
      h("div", { class: "bar" }, h("button", { class: "main" }, "Create"), button("Cancel", () => box.close()))));
}
