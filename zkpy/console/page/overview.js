// The first screen: is it well, and if not, what is to be done?

import { ago, bytes, count, duration, fill, h, number, renew, shown, sign, table } from "./dom.js";
import { chart } from "./chart.js";
import { STORES } from "./stores.js";

const SPANS = { "5 minutes": 300, "1 hour": 3600 };
/** The charts begin with this many seconds, and grow to the chosen span. */
const FIRST_SPAN_S = 120;
const parts = {};
let charts = [];
let spans;
let chosen = "1 hour";

export function open(main) {
  for (const name of ["verdict", "attention", "members", "ports", "charts", "figures"])
    parts[name] = h("section", { class: name });
  fill(main, h("h1", { class: "hidden" }, "Overview"), Object.values(parts));
}

export const close = () => charts.splice(0).forEach((each) => each.close());

const put = (name, ...children) => renew(parts[name], children);

export function update(state) {
  const { overview } = state;
  if (!overview) return;
  const { verdict, attention, members, figures } = overview;
  put("verdict", h("p", { class: verdict.level }, sign(verdict.level), " ", verdict.text), story(overview));
  put("attention", attention.length > 0 && [
    h("h2", {}, attention.some((each) => each.level !== "note") ? "What needs attention" : "Good to know"),
    h("ul", {}, attention.map((each) =>
      h("li", {}, sign(each.level), h("div", {}, h("b", {}, shown(each.what)), " ", shown(each.todo)))))]);
  put("members", members.length > 0 && ensemble(members));
  put("ports", ports(state));
  drawCharts(state);
  put("figures", facts(figures));
}

function story({ server, leadership }) {
  const said = [`zkpy ${server.version} on ${server.host}, up for ${duration(server.uptime_ms)}.`];
  if (leadership?.leader)
    said.push(` Server ${leadership.leader} leads, epoch ${leadership.epoch}`,
      leadership.since ? [", since ", ago(leadership.since)] : "", ".");
  const before = leadership?.before;
  if (before)
    said.push(" This server ", before.leader === server.id ? "led" : `followed server ${before.leader}`, " until ", ago(before.at), `: ${before.why}.`);
  return h("p", { class: "quiet" }, said);
}

function ensemble(members) {
  const row = (each) =>
    h("tr", { class: each.me ? "me" : null },
      h("th", { scope: "row" }, `Server ${each.id}`, each.me && h("small", {}, " this one")),
      h("td", {}, each.role),
      h("td", {}, sign(each.level), " ", each.state, each.since ? [" since ", ago(each.since)] : ""),
      h("td", { class: "figure" }, each.behind === null ? "" : each.behind ? count(each.behind, "change") : "0"),
      h("td", { class: "figure" }, each.clients === null ? "" : number(each.clients)),
      h("td", {}, shown(each.version)),
      h("td", { class: "path" }, shown(each.address)));
  return [h("h2", {}, "Ensemble"),
    table(["Server", "Role", "State", "Behind", "Connections", "Version", "Address"], ["Behind", "Connections"], members.map(row))];
}

function ports({ overview, columns, history }) {
  const row = (port) => {
    const store = STORES.find((each) => each.title === port.protocol);
    const last = (name) => history.at(-1)?.[columns.indexOf(`${port.protocol.toLowerCase()}.${name}`)] ?? 0;
    const failing = ["critical", "warning"].filter((each) => store.view === "consul" && overview.checks[each]);
    return h("tr", {},
      h("th", { scope: "row" }, h("span", { class: `dot ${port.protocol.toLowerCase()}` }), port.protocol),
      h("td", {}, port.entrances.map((each) => h("div", {}, h("span", { class: "path" }, shown(each.address)), each.needs && h("small", {}, ` ${each.needs}`)))),
      h("td", {}, h("a", { href: store.link(store.root) }, count(port.keys, store.noun)), ", ",
        h("a", { href: "#/sessions/" }, count(port.sessions, store.view === "etcd" ? "lease" : "session")),
        failing.map((each) => h("div", {}, sign(each === "critical" ? "bad" : "care"), " ",
          h("a", { href: `#/services/?status=${each}` }, count(overview.checks[each], "check"), each === "critical" ? " in critical state" : " with a warning")))),
      h("td", { class: "figure" }, number(last("requests"))),
      h("td", { class: "figure" }, number(last("errors"))),
      h("td", { class: "figure" }, last("latency") ? milliseconds(last("latency")) : "–"));
  };
  const figures = ["Requests/s", "Errors/s", "Mean latency"];
  return [h("h2", {}, "Protocols"), table(["Protocol", "Port", "Holds", ...figures], figures, overview.ports.map(row))];
}

const brief = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });
const milliseconds = (ms) => (ms >= 1000 ? `${brief.format(ms / 1000)} s` : `${brief.format(ms)} ms`);

function makeCharts({ overview, columns }) {
  const line = (column, name, colour = "link") => ({ column: columns.indexOf(column), name, colour });
  const each = (figure) => overview.ports.map(({ protocol }) => line(`${protocol.toLowerCase()}.${figure}`, protocol, protocol.toLowerCase()));
  charts = [
    chart("Requests per second", brief.format, each("requests")),
    chart("Mean latency", milliseconds, each("latency"), true),
    chart("Errors per second", brief.format, each("errors")),
    chart("Changes per second", brief.format, [line("changes", "log entries", "ink")]),
    chart("Mean time of a sync", milliseconds, [line("sync", "disk", "ink")], true),
    chart("Memory", bytes, [line("memory", "process", "ink"), line("stored", "data", "link")])];
  spans = h("span", { role: "group", class: "choice acts", "aria-label": "The charts show" });
  fill(parts.charts, h("div", { class: "bar" }, h("h2", {}, "Load on this server"), spans), h("div", { class: "grid" }, charts.map((one) => one.element)));
}

function drawCharts(state) {
  if (!charts.length) makeCharts(state);
  renew(spans, Object.keys(SPANS).map((name) =>
    h("button", { type: "button", "aria-pressed": name === chosen, onclick: () => ((chosen = name), drawCharts(state)) }, name)));
  const to = state.history.at(-1)?.[0] ?? state.overview.at / 1000;
  const from = Math.max(to - SPANS[chosen], Math.min(state.history[0]?.[0] ?? to, to - FIRST_SPAN_S));
  for (const each of charts) each.draw(state.history, from, to);
}

function facts(figures) {
  const { disk_free: free, disk_total: total, files, files_max: most, snapshot_at: at } = figures;
  const rows = [
    ["Stored data", bytes(figures.stored_bytes) + (figures.stored_bytes_max ? ` of at most ${bytes(figures.stored_bytes_max)}` : "")],
    ["Ephemerals", number(figures.ephemerals)],
    ["Watches of znodes", number(figures.watches)],
    ["Waiting requests", number(figures.outstanding)],
    ["Disk", total ? `${bytes(free)} free of ${bytes(total)}; files ${bytes(figures.data_dir_bytes)}` : bytes(figures.data_dir_bytes)],
    ["Last snapshot", at > 0 ? ago(at) : "none yet"],
    ["Sync of the log", figures.sync_ms === null ? "none yet" : `${figures.sync_ms.toFixed(1)} ms, slowest 1 % above ${figures.sync_slow_ms.toFixed(1)} ms`],
    ["Memory", bytes(figures.memory_bytes)],
    ["Open files", most > 0 ? `${number(files)} of ${number(most)}` : number(files)],
  ];
  return [h("h2", {}, "This server"),
    h("dl", {}, rows.map(([name, value]) => h("div", {}, h("dt", {}, name), h("dd", {}, value))))];
}
