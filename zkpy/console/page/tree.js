// The browser of znodes, etcd's keys and Consul's keys: the tree on the left, one key on the right.
//
// `branches` has the loaded children of each open path, a page at a time: a path may have 100,000.
// The tree keeps the focus, and its rows are made again with each change.

import { ask } from "./api.js";
import { count, fill, h, number, remember, renew, shown } from "./dom.js";
import * as node from "./node.js";
import { paced } from "./pace.js";
import { lineage, STORES, znodes } from "./stores.js";

const PAGE = 200;
const branches = new Map();
let tabs, list, found, input;
let store = null;
let offered = null;
let current = "/";
/** How many children the current znode has. */
let below = 0;
let searching = 0;
/** The path that the user has just chosen in the tree.  A path that comes from a link is opened. */
let chosen = null;

export function open(main) {
  input = h("input", { type: "search", "aria-label": "Go to a path, or search names", list: "paths", oninput: suggest });
  list = h("div", { role: "tree", tabindex: 0, "aria-label": "Keys", onkeydown: press });
  found = h("div", { role: "status" });
  tabs = h("div", { class: "tabs", role: "navigation", "aria-label": "Protocols" });
  const detail = h("article", { tabindex: -1 });
  fill(main, h("h1", { class: "hidden" }, "Keys"), h("div", { class: "tree" },
    h("div", { class: "side" }, tabs,
      h("form", { role: "search", onsubmit: search }, input, h("datalist", { id: "paths" })), found, list),
    detail));
  node.open(detail, learn);
  store = null;
}

/** Show a key, and open the branches that lead to it. */
export async function show(rest, query, view) {
  const wanted = STORES.find((each) => each.view === view);
  if (wanted !== store) {
    [store, input.value] = [wanted, ""];
    input.placeholder = store === znodes ? "Search names, or go to a /path" : "Search keys";
    branches.clear();
    closeSearch();
    drawTabs();
  }
  [current, below] = [store.pathOf(rest), 0];
  node.show(store, current);
  if (query.has("find")) look((input.value = query.get("find")), query.get("below") ?? store.root);
  const opens = current === store.root || (current !== chosen && (store === znodes || store.isFolder(current)));
  chosen = null;
  const above = lineage(store, current).filter((each) => each !== current || opens);
  const loaded = Promise.all(above.filter((each) => !branches.has(each)).map((each) => toggle(each, true)));
  draw(); // without a quorum, the answers take seconds
  await loaded;
  draw();
  list.querySelector("[aria-selected=true]")?.scrollIntoView({ block: "nearest" });
}

export function update({ stores }) {
  offered = stores;
  drawTabs();
}

function drawTabs() {
  const some = STORES.filter((each) => each === store || offered?.includes(each));
  renew(tabs, some.map((each) => h("a", { href: each.link(each.root), "aria-current": each === store ? "page" : null }, each.title)));
}

/** `paths` are the znodes that have changed, and `views` the stores with changed keys.  Null means
 *  that any may have. */
export function changed(paths, views) {
  const has = (path) => (store === znodes ? paths?.includes(path) : views?.includes(store.view)) ?? true;
  for (const [path, branch] of branches) if (has(path)) branch.reading.soon();
  if (has(current)) node.refresh();
}

/** The znode on the right is read again with each change: its row says the same. */
function learn(path, children) {
  const row = branches.get(store.parent(path))?.rows.find((each) => path !== "/" && each.name === store.name(path));
  if (row) row.children = children;
  below = children;
  draw();
}

/** Read the children again, or with `after` the next page of them. */
async function load(path, branch, after = null) {
  if (branches.get(path) !== branch || !list.isConnected) return;
  const before = after === null ? [] : branch.rows;
  const size = after === null ? Math.max(branch.rows.length, PAGE) : PAGE;
  const turn = ++branch.turn;
  const answer = await ask(`${store.api}children`, { path, size, after }).catch((why) => ({ rows: [], more: false, why }));
  if (branches.get(path) !== branch || turn !== branch.turn) return;
  if (answer.why?.status === 404) branches.delete(path);
  else Object.assign(branch, { why: null, loaded: true }, answer, { rows: [...before, ...answer.rows] });
  draw();
}

function toggle(path, wanted = !branches.has(path)) {
  if (wanted && !branches.has(path)) {
    const branch = { rows: [], more: false, turn: 0, reading: paced((after) => load(path, branch, after), 200) };
    branches.set(path, branch);
    return branch.reading.now();
  }
  if (!wanted) branches.delete(path);
  draw();
}

const more = (path) => branches.get(path).reading.now(branches.get(path).rows.at(-1)?.name ?? null);

// --- the rows ----------------------------------------------------------------------------

/** All visible rows from the top: {path, depth, ...} for keys, {note} for words between them. */
function rows(path = store.root, depth = 0, known = { children: null }, toCurrent = lineage(store, current)) {
  const branch = branches.get(path);
  const isLeaf = store === znodes && branch?.loaded && !branch.why && !branch.rows.length;
  const made = [{ path, depth, known, opened: Boolean(branch) && !isLeaf }];
  if (!branch) return made;
  if (branch.why) made.push({ note: branch.why.message, depth });
  else if (!branch.rows.length && (!branch.loaded || store !== znodes)) made.push({ note: branch.loaded ? "There are no keys here." : "Looking …", depth: depth + 1 });
  const paths = branch.rows.map((each) => store.join(path, each.name));
  paths.forEach((each, at) => made.push(...rows(each, depth + 1, branch.rows[at], toCurrent)));
  if (branch.more) made.push({ more: path, depth: depth + 1, left: branch.total - paths.length });
  // The current key may be on a page that is not loaded, or below a hidden znode.
  const next = toCurrent[depth] === path ? toCurrent[depth + 1] : undefined;
  if (next !== undefined && (branch.more || branch.why) && !paths.includes(next)) made.push(...rows(next, depth + 1, { children: below }, toCurrent));
  return made;
}

function draw() {
  const top = list.scrollTop;
  renew(list, rows().map(line));
  list.scrollTop = top;
  const active = list.querySelector("[aria-selected=true]");
  if (active) list.setAttribute("aria-activedescendant", active.id);
}

const canOpen = ({ path, known, opened }) => opened || known.children > 0 || path === store.root || store.isFolder(path);

function line(row, at) {
  const indent = { class: `row depth${Math.min(row.depth, 12)}` };
  if (row.note) return h("p", indent, row.note);
  if (row.more !== undefined)
    return h("button", { ...indent, type: "button", tabindex: -1, onclick: () => more(row.more) },
      row.left ? `${count(row.left, "more znode")}: show ${Math.min(row.left, PAGE)}` : "Show more keys");
  const { path, known, opened } = row;
  const choose = (event) => {
    if (event.target.className === "twist") return toggle(path);
    if (store.isFolder(path)) toggle(path, path !== current || !opened);
    if (path !== current) location.hash = store.link((chosen = path));
  };
  return h("div", { ...indent, role: "treeitem", id: `row${at}`, "aria-level": row.depth + 1, "aria-selected": path === current, "aria-expanded": canOpen(row) ? opened : null, "data-path": path, onclick: choose },
    h("span", { class: "twist", "aria-hidden": "true" }, canOpen(row) ? (opened ? "▾" : "▸") : ""),
    h("span", { class: "name" }, path === store.root ? path || "All keys" : shown(store.name(path))),
    known.ephemeral && h("small", { title: "It goes when its session ends" }, "ephemeral"),
    known.children > 0 && h("small", { class: "count" }, number(known.children)));
}

function press(event) {
  const visible = rows().filter((row) => !row.note);
  const at = visible.findIndex((row) => row.path === current);
  const row = visible[at];
  const go = (to) => {
    if (to?.more !== undefined) more(to.more);
    else if (to && to.path !== current) location.replace(store.link((chosen = to.path))); // no entry in the browser's history
  };
  const acts = {
    ArrowDown: () => go(visible[at + 1]),
    ArrowUp: () => go(visible[at - 1]),
    ArrowRight: () => (row?.opened ? go(visible[at + 1]) : row && canOpen(row) && toggle(current, true)),
    ArrowLeft: () => (row?.opened && current !== store.root ? toggle(current, false) : go({ path: store.parent(current) })),
    Home: () => go(visible[0]),
    End: () => go(visible.findLast((each) => "path" in each)),
    Enter: () => row && canOpen(row) && toggle(current),
  };
  if (!acts[event.key] || event.ctrlKey || event.altKey || event.metaKey) return;
  event.preventDefault();
  acts[event.key]();
}

// --- search --------------------------------------------------------------------------------

const isPath = (text) => store === znodes && text.startsWith("/");

async function suggest() {
  const text = input.value;
  if (!isPath(text)) return void fill(document.getElementById("paths"));
  const above = store.parent(text);
  const answer = await ask("children", { path: above, size: 20, find: store.name(text) }).catch(() => null);
  if (answer && input.value === text)
    fill(document.getElementById("paths"), answer.rows.map((each) => h("option", { value: store.join(above, each.name) })));
}

function search(event) {
  event.preventDefault();
  const text = input.value.trim();
  closeSearch();
  if (!isPath(text)) return text ? look(text, store.root) : remember({});
  location.hash = store.link(text.replace(/(.)\/+$/, "$1"));
  list.focus();
}

function closeSearch() {
  searching++;
  fill(found);
}

async function look(text, top) {
  const turn = ++searching;
  remember({ find: text, below: top === store.root ? "" : top });
  fill(found, "Searching …");
  const answer = await ask(`${store.api}search`, { text, below: top }).catch((why) => ({ why: why.message }));
  if (turn !== searching) return;
  if (answer.why) return void fill(found, answer.why);
  const hits = answer.found.length;
  const narrower = store === znodes || store.isFolder(current) ? current : store.parent(current);
  fill(found,
    h("div", { class: "bar" },
      h("span", {}, hits ? count(hits, store.noun) : "No name has this text", top !== store.root && [" below ", h("span", { class: "path" }, shown(top))],
        answer.complete ? "." : `, in the first ${count(answer.looked, store.noun)}.`),
      h("span", { class: "acts" },
        !answer.complete && narrower !== top && h("button", { type: "button", onclick: () => look(text, narrower) }, "Search below ", shown(narrower)),
        h("button", { type: "button", onclick: () => (closeSearch(), remember({})) }, "Close"))),
    h("ul", {}, answer.found.map((path) => h("li", {}, h("a", { class: "path", href: store.link(path) }, shown(path))))));
}

export const focus = () => (input.select(), true);
