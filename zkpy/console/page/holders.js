// The locks of all three protocols, and the sessions and leases that hold them.

import { ask } from "./api.js";
import { ago, count, duration, fill, h, link, more, number, renew, shown, table } from "./dom.js";
import { paced } from "./pace.js";
import { ender } from "./repair.js";
import { consul, etcd, znodes } from "./stores.js";

const PAGE = 15;
let box, home;
/** The stores for which this server has a port; null until it has said so. */
let offered = null;
let parts = [];

export function open(main) {
  box = h("input", { type: "search", placeholder: "Name of a lock, id or address", "aria-label": "Search locks and sessions", oninput: search });
  home = h("div", {});
  fill(main, h("h1", {}, "Locks and sessions"), h("div", { class: "bar tools" }, box), home);
  [offered, parts] = [null, []];
}

export function show(rest) {
  box.value = rest;
  for (const each of parts) each.now();
}

export function update({ stores }) {
  if (offered || !stores) return parts.forEach((each) => each.soon());
  offered = stores;
  fill(home);
  parts = [part("Locks and elections", readLocks), ...LISTS.filter(([store]) => stores.includes(store)).map(([, ...rest]) => part(...rest))];
}

export const focus = () => (box.select(), true);

function search() {
  history.replaceState(null, "", link(`/${box.value.trim()}`, "sessions"));
  show(box.value);
}

/** A section of the page.  `read` returns its content, and calls `widen` to show more rows. */
function part(title, read) {
  const body = h("div", {}, h("p", { class: "quiet" }, "Looking …"));
  home.append(h("section", {}, h("h2", {}, title), body));
  let [size, turn] = [PAGE, 0];
  const reading = paced(async () => {
    if (!body.isConnected) return;
    const mine = ++turn;
    const content = await read({ find: box.value.trim(), size }, () => ((size += 8 * PAGE), reading.now())).catch((why) => h("p", { class: "notice" }, why.message));
    if (mine === turn) renew(body, content);
  }, 1500);
  reading.now();
  return reading;
}

const none = (what) => h("p", { class: "quiet" }, box.value.trim() ? `No ${what} fits this search.` : `There is no ${what} at the moment.`);
const key = (store, path, text = path) => h("a", { class: "path", href: store.link(path) }, shown(text));
const held = (store, each) => each.holds.length > 0 &&
  h("ul", {}, each.holds.map((path) => h("li", {}, key(store, path))), each.more > 0 && h("li", {}, `and ${count(each.more, "more", "more")}`));

async function readLocks(question, widen) {
  const answers = await Promise.all(offered.map((store) => ask(`${store.api}locks`, question).catch((why) => ({ rows: [], why }))));
  const rows = answers.flatMap((answer, at) => answer.rows.map((each) => lock(offered[at], each)));
  return [
    rows.length ? table(["Lock", "Protocol", "Holder", "Session or lease", "Waiting"], ["Waiting"], rows) : none("lock"),
    answers.some((each) => each.more) && more(rows.length, null, widen),
    answers.map(({ why }, at) => why && h("p", { class: "quiet" }, `The locks of ${offered[at].title} are not shown. ${why.message}`))];
}

const lock = (store, each) => h("tr", {},
  h("th", { scope: "row" }, key(store, each.path ?? each.name, each.name)),
  h("td", {}, store.title),
  h("td", {}, shown(each.holder)),
  h("td", { class: "path" }, h("a", { href: link(`/${each.owner}`, "sessions") }, each.owner)),
  h("td", { class: "figure" }, each.waiting === undefined ? "" : number(each.waiting)));

/** Reads one list of sessions or leases. */
const list = (request, noun, heads, figures, row) => async (question, widen) => {
  const { rows, found, of_checks: others } = await ask(request, question);
  return [
    rows.length ? [table([...heads, ""], figures, rows.map((each) => h("tr", {}, row(each)))), more(rows.length, found, widen)] : none(noun),
    others > 0 && h("p", { class: "quiet below" }, `This list leaves out ${count(others, "session")} that ${others === 1 ? "belongs to a TTL check" : "belong to TTL checks"} of Consul. A search includes such sessions.`)];
};

const end = (store, id, effect) => h("td", { class: "figure" }, ender(store, id, effect, () => parts.forEach((each) => each.now())));

const LISTS = [
  [znodes, "ZooKeeper's sessions", list("sessions", "session", ["Session", "Client", "Holds", "Watches", "Last request", "Timeout"], ["Watches", "Timeout"], (each) => [
    h("th", { scope: "row", class: "path" }, each.session),
    h("td", { class: "short" }, client(each.address)),
    h("td", {}, held(znodes, each)),
    h("td", { class: "figure" }, each.watches === null ? "" : number(each.watches)),
    h("td", {}, each.answered ? ago(each.answered) : ""),
    h("td", { class: "figure" }, duration(each.timeout_ms)),
    end(znodes, each.session, "Its ephemerals are deleted.")])],
  [etcd, "etcd's leases", list("etcd/leases", "lease", ["Lease", "Holds", "Time left", "Granted for"], ["Time left", "Granted for"], (each) => [
    h("th", { scope: "row", class: "path" }, each.id),
    h("td", {}, held(etcd, each)),
    h("td", { class: "figure" }, duration(each.left_s * 1000)),
    h("td", { class: "figure" }, duration(each.ttl_s * 1000)),
    end(etcd, each.id, "Its keys are deleted.")])],
  [consul, "Consul's sessions", list("consul/sessions", "session", ["Session", "Name", "Node", "When it ends", "TTL"], ["TTL"], (each) => [
    h("th", { scope: "row", class: "path" }, each.id),
    h("td", {}, shown(each.name)),
    h("td", {}, shown(each.node)),
    h("td", {}, each.behavior === "delete" ? "its keys are deleted" : "its locks are released"),
    h("td", { class: "figure" }, each.ttl ? shown(each.ttl) : "none"),
    end(consul, each.id, each.behavior === "delete" ? "The keys that it has locked are deleted." : "Its locks are released.")])],
];

function client(address) {
  const words = { "": "not connected to this server", "console:0": "this console", "catalog:0": "Consul's catalog" }[address];
  return words ? h("span", { class: "quiet" }, words) : h("span", { class: "path" }, shown(address));
}
