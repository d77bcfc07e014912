// One znode or key: its data, what else is known of it, and what it is used for.

import { access, editAcl } from "./acl.js";
import { ask } from "./api.js";
import { revisions, subscribers } from "./configuration.js";
import { decode, editable, hex, indent, isJson, textOf } from "./data.js";
import { button } from "./dialog.js";
import { ago, bytes, count, duration, fill, h, link, number, renew, shown } from "./dom.js";
import { add, edit } from "./edit.js";
import { forget, history } from "./history.js";
import { paced } from "./pace.js";
import { deleteAll, deleteOne } from "./repair.js";
import { etcd, lineage, znodes } from "./stores.js";
import { use } from "./uses.js";

const LISTED = 30;
let home, told;
let [store, path] = [null, "/"];
let view = null;
let known = null;
let editing = null;
let turn = 0;
/** Gives the focus back after the next drawing. */
let restore = null;

/** `learn` is told how many children each znode has that is read. */
export function open(element, learn) {
  [home, told, known] = [element, learn, null];
  fill(home, h("p", { class: "quiet" }, "Looking …"));
  forget();
}

export const isEdited = () => editing !== null && editing.isDirty();

/** End an edit without saving. */
export const drop = () => (editing = null);

export function show(wantedStore, wanted) {
  if (wanted !== path || wantedStore !== store) {
    if (home.contains(document.activeElement)) restore = () => home.focus();
    [view, home.inert] = [null, true]; // until it shows the wanted one
  }
  [store, path] = [wantedStore, wanted];
  return reading.now();
}

export const refresh = () => reading.soon();

const reading = paced(async () => {
  if (!home.isConnected) return;
  const mine = ++turn;
  const answer = await ask(`${store.api}node`, { path }).catch((why) => ({ why: why.message, status: why.status }));
  if (mine === turn && !editing && (answer.stat?.num_children || store.isFolder(path)))
    answer.children = await ask(`${store.api}children`, { path, size: LISTED }).catch(() => null);
  if (mine !== turn) return;
  if (editing) return editing.changed(answer);
  known = answer;
  if (store === znodes && known.stat) told(path, known.stat.num_children);
  draw();
}, 100);

function crumbs() {
  const above = lineage(store, path).slice(1).map((each) => [store === znodes && h("span", {}, "/"), h("a", { href: store.link(each) }, shown(store.name(each)))]);
  return h("h2", { class: "path crumbs" }, above.length ? above : path || `${store.title}'s keys`);
}

function draw() {
  if (editing) return;
  home.inert = false;
  if (!known.stat) renew(home, crumbs(), missing());
  else if (store === znodes) renew(home, crumbs(), use(known.use), known.configuration && published(), data(), children(), stat(), access(known, () => editAcl(known, () => reading.now())));
  else renew(home, crumbs(), data(), children(), aboutKey(), store === etcd && history(known, draw));
  if (document.activeElement.matches("body, main, article")) restore?.();
  restore = null;
}

const published = () => [
  h("section", {}, h("button", { type: "button", disabled: editable(known) === null, onclick: begin }, "Edit the values")),
  subscribers(known), revisions(known)];

/** The first children of a znode, or the first keys in a folder. */
function children() {
  if (!known.children && !store.isFolder(path)) return null;
  const { rows = [], more, total } = known.children ?? {};
  const row = ({ name, children: below }) =>
    h("li", {}, h("a", { class: "path", href: store.link(store.join(path, name)) }, shown(name)), below > 0 && h("small", {}, ` ${number(below)}`));
  return h("section", {},
    h("div", { class: "bar" }, h("h3", {}, store === znodes ? "Children" : "Keys"),
      store !== znodes && h("span", { class: "acts" },
        !known.stat && button("Add key", () => add(store, path)),
        path !== store.root && button("Delete folder", () => deleteAll(store, path)))),
    rows.length ? h("ul", { class: "names" }, rows.map(row)) : h("p", { class: "quiet" }, "There are no keys here."),
    more && h("p", { class: "quiet below" }, total ? `The tree has all ${number(total)}.` : "The tree has the others."));
}

/** A folder need not be a key, and a user may be allowed to read only a part of it. */
function missing() {
  if (!store.isFolder(path) || ![403, 404].includes(known.status))
    return h("p", { class: "notice" }, known.status === 404 ? `There is no such ${store.noun}. This page shows it as soon as it is created.` : known.why);
  const hint = (keys, text) => h("li", {}, keys.map((each) => h("kbd", {}, each)), " ", text);
  return [children(),
    h("ul", { class: "quiet hints roomy" }, hint(["↑", "↓"], "choose a key"), hint(["→", "←"], "open and close a folder"), hint(["/"], "search"))];
}

// --- data ------------------------------------------------------------------------------------

function data() {
  const raw = decode(known.data);
  const size = known.stat.data_length;
  const text = textOf(raw, raw.length < size);
  const json = text !== null && isJson(text) ? indent(text) : null;
  const views = { Text: text, JSON: json, Hex: hex(raw) };
  const chosen = views[view] != null ? view : json !== null ? "JSON" : text !== null ? "Text" : "Hex";
  const choose = (name) =>
    h("button", { type: "button", "aria-pressed": name === chosen, disabled: views[name] == null, onclick: () => ((view = name), draw()) }, name);
  return h("section", {},
    h("div", { class: "bar" }, h("h3", {}, "Data ", h("small", {}, bytes(size))),
      size > 0 && h("span", { role: "group", class: "choice", "aria-label": "Show the data as" }, Object.keys(views).map(choose)),
      h("span", { class: "acts" },
        h("button", { type: "button", disabled: editable(known) === null, onclick: begin }, "Edit"),
        h("button", { type: "button", disabled: known.stat.kind === "ephemeral", onclick: () => add(store, store === znodes || store.isFolder(path) ? path : store.parent(path)) }, store === znodes ? "Add child" : "Add key"),
        button("Delete", () => (known.stat.num_children ? deleteAll(store, path) : deleteOne(store, known))))),
    size ? h("pre", { tabindex: 0, class: "data" }, shown(views[chosen], true)) : h("p", { class: "quiet" }, known.data === null ? "null" : "empty"),
    raw.length < size && h("p", { class: "quiet" }, `These are the first ${count(raw.length, "byte")}.`));
}

function begin() {
  editing = edit(store, home, known, () => {
    editing = null;
    restore = () => (home.querySelector(".acts button:enabled") ?? home).focus();
    reading.now();
  });
}

// --- Stat and ACL ----------------------------------------------------------------------------

function stat() {
  const { stat: at, owner } = known;
  const said = [
    ["Created", at.ctime === 0 ? "with the first start of the ensemble" : [ago(at.ctime), h("small", {}, ` transaction ${at.czxid}`)]],
    ["Data", at.version ? [`changed ${count(at.version, "time")}, last `, ago(at.mtime), h("small", {}, ` version ${at.version}`)] : "never changed"],
    ["Children", at.num_children ? [count(at.num_children, "child", "children"), at.cversion > 0 && `; created or deleted ${count(at.cversion, "time")}`] : at.cversion > 0 ? "all deleted" : "none"],
    at.aversion > 0 && ["ACL", `changed ${count(at.aversion, "time")}`],
    at.kind === "ephemeral" && ["Lives", ["until session ", h("a", { href: link(`/${owner.session}`, "sessions") }, owner.session), " ends", owner.address ? [", a client at ", h("span", { class: "path" }, owner.address)] : ", whose client is not connected to this server"]],
    at.kind === "container" && ["Lives", "until its last child is deleted: it is a container"],
    at.kind === "ttl" && ["Lives", `until it has no children and did not change for ${duration(at.ttl_ms)}`],
  ];
  return details(said);
}

function aboutKey() {
  const { czxid: created, version, changes, lease, flags, session } = known.stat;
  const holder = (id) => h("a", { class: "path", href: link(`/${id}`, "sessions") }, id);
  return details([
    ["Created", `at ${store.version} ${created}`],
    ["Changed", version === created ? "never" : `${changes ? `${count(changes, "time")}, last ` : ""}at ${store.version} ${version}`],
    lease && ["Lives", ["until lease ", holder(lease), " ends"]],
    session && ["Locked by", ["session ", holder(session)]],
    flags && flags !== "0" && ["Flags", flags]]);
}

const details = (said) =>
  h("section", {}, h("h3", {}, "Details"), h("dl", {}, said.filter(Boolean).map(([name, value]) => h("div", {}, h("dt", {}, name), h("dd", {}, value)))));
