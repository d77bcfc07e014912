// One znode or key: its data, what else is known of it, and what it is used for.

import { ask, user } from "./api.js";
import { decode, editable, hex, indent, isJson, textOf } from "./data.js";
import { ago, bytes, count, duration, fill, h, link, renew, shown } from "./dom.js";
import { add, confirmDelete, edit } from "./edit.js";
import { forget, history } from "./history.js";
import { paced } from "./pace.js";
import { etcd, lineage, znodes } from "./stores.js";
import { use } from "./uses.js";

let home, told;
let [store, path] = [null, "/"];
let view = null;
let known = null;
let editing = null;
let turn = 0;

/** `learn` is told how many children each znode has that is read. */
export function open(element, learn) {
  [home, told, known] = [element, learn, null];
  forget();
}

export const isEdited = () => editing !== null && editing.isDirty();

/** End an edit without saving. */
export const drop = () => (editing = null);

export function show(wantedStore, wanted) {
  if (wanted !== path || wantedStore !== store) [view, home.inert] = [null, true]; // until it shows the wanted one
  [store, path] = [wantedStore, wanted];
  return reading.now();
}

export const refresh = () => reading.soon();

const reading = paced(async () => {
  if (!home.isConnected) return;
  const mine = ++turn;
  const answer = await ask(`${store.api}node`, { path }).catch((why) => ({ why: why.message, status: why.status }));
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
  if (!known.stat) return void fill(home, crumbs(), missing());
  if (store === znodes) renew(home, crumbs(), use(known.use), data(), stat(), acl());
  else renew(home, crumbs(), data(), aboutKey(), store === etcd && history(known, draw));
}

/** A folder need not be a key, and a user may be allowed to read only a part of it. */
function missing() {
  if (!store.isFolder(path) || ![403, 404].includes(known.status))
    return h("p", { class: "notice" }, known.status === 404 ? `There is no such ${store.noun}. This page shows it as soon as it is created.` : known.why);
  const hint = (keys, text) => h("li", {}, keys.map((each) => h("kbd", {}, each)), " ", text);
  return h("section", {},
    h("div", { class: "bar" }, h("span", {}, "Choose a key on the left."), h("span", { class: "acts" }, h("button", { type: "button", onclick: () => add(store, path) }, "Add key"))),
    h("ul", { class: "quiet hints" }, hint(["↑", "↓"], "choose a key"), hint(["→", "←"], "open and close a folder"), hint(["/"], "search")));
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
        h("button", { type: "button", onclick: () => confirmDelete(store, known) }, "Delete"))),
    size ? h("pre", { tabindex: 0, class: "data" }, shown(views[chosen], true)) : h("p", { class: "quiet" }, known.data === null ? "null" : "empty"),
    raw.length < size && h("p", { class: "quiet" }, `These are the first ${bytes(raw.length)}.`));
}

function begin() {
  editing = edit(store, home, known, () => {
    editing = null;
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

const subject = ({ scheme, id }) => {
  if (scheme === "world") return "Anyone";
  if (scheme === "digest" || scheme === "sasl") return ["User ", shown(id.split(":")[0])];
  return [`${scheme} `, shown(id)];
};

function acl() {
  return h("section", {}, h("h3", {}, "Access"),
    h("ul", {}, known.acl.map((each) => h("li", {}, subject(each), " may ", each.perms.length === 5 ? "do everything" : each.perms.join(", ") || "do nothing"))),
    user() && h("p", { class: "quiet" }, "You act as ", shown(user()), "."));
}

