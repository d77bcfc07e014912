// The services of Consul's catalog with their health: all of them, or the instances of one.

import { ask } from "./api.js";
import { count, fill, h, link, more, number, remember, renew, shown, status, table } from "./dom.js";
import { paced } from "./pace.js";
import { deregisterer } from "./repair.js";

const PAGE = 100;
const STATUSES = ["critical", "warning", "passing"];
let home, box, filters, body;
/** The service that is shown; "" for the list of all. */
let name = "";
let wanted = "";
let size = PAGE;
let turn = 0;

export const open = (main) => (home = main);

export function show(rest, query) {
  [name, wanted, size] = [rest, query.get("status") ?? "", PAGE];
  box = h("input", { type: "search", placeholder: "Name or tag", "aria-label": "Search services", value: query.get("find"), oninput: () => choose(wanted) });
  filters = h("span", { role: "group", class: "choice", "aria-label": "Show services that are" });
  body = h("div", {}, h("p", { class: "quiet" }, "Looking …"));
  fill(home, name ? h("h1", {}, h("a", { href: "#/services/" }, "Services"), " / ", shown(name)) : [h("h1", {}, "Services"), h("div", { class: "bar tools" }, box, filters)], body);
  reading.now();
}

export const update = () => reading.soon();
export const focus = () => box.isConnected && (box.select(), true);

function choose(state) {
  [wanted, size] = [state, PAGE];
  remember({ find: box.value.trim(), status: wanted });
  reading.now();
}

const reading = paced(async () => {
  if (!body.isConnected) return;
  const mine = ++turn;
  const asked = name ? ask("consul/service", { name, size }) : ask("consul/services", { find: box.value.trim(), status: wanted, size });
  const answer = await asked.catch((why) => ({ why: why.message }));
  if (mine !== turn) return;
  if (answer.why) return void (fill(filters), renew(body, h("p", { class: "notice" }, answer.why)));
  const rest = more(answer.rows.length, answer.found, () => ((size += 4 * PAGE), reading.now()));
  renew(body, name ? instances(answer) : services(answer), rest);
}, 1500);

// --- all services ------------------------------------------------------------------------------

function services({ rows, counts }) {
  const all = STATUSES.reduce((sum, each) => sum + counts[each], 0);
  const button = (state, label, many) =>
    h("button", { type: "button", "aria-pressed": state === wanted, onclick: () => choose(state) }, label, " ", h("small", {}, number(many)));
  renew(filters, button("", "All", all), STATUSES.map((each) => button(each, status(each), counts[each])));
  if (!rows.length) return h("p", { class: "notice" }, "No service fits this search.");
  return table(["Service", "Health", "Instances", "Failing checks", "Tags", "Why it fails"], ["Instances"], rows.map((each) =>
    h("tr", {},
      h("th", { scope: "row" }, h("a", { href: link(`/${each.name}`, "services") }, shown(each.name))),
      h("td", { class: "short" }, status(each.status)),
      h("td", { class: "figure" }, number(each.instances)),
      h("td", { class: "short quiet" }, tally({ ...each.checks, passing: 0 })),
      h("td", {}, tags(each.tags)),
      h("td", { class: "output" }, each.output ? shown(each.output, true) : null))));
}

const tally = (counts) => STATUSES.filter((each) => counts[each]).map((each) => `${number(counts[each])} ${each}`).join(", ");
const tags = (texts) => texts.map((each) => h("span", { class: "tag" }, shown(each)));

// --- one service -------------------------------------------------------------------------------

function instances({ rows, found, counts }) {
  if (!found) return h("p", { class: "notice" }, "This service has no instance that you may see.");
  return [h("p", { class: "quiet" }, `${count(found, "instance")}: ${tally(counts)}.`), rows.map(instance)];
}

const instance = (each) =>
  h("section", { class: `instance ${each.status}` },
    h("div", { class: "bar" }, h("h2", {}, shown(each.id)), status(each.status),
      h("span", { class: "path" }, shown(`${each.address.includes(":") ? `[${each.address}]` : each.address}:${each.port}`)),
      h("span", { class: "quiet" }, "on ", shown(each.node)),
      h("span", {}, tags([...each.tags, ...Object.entries(each.meta).map((pair) => pair.join("="))])),
      deregisterer(name, each, () => reading.now())),
    h("ul", {}, each.checks.filter((check) => !check.of_node || check.status !== "passing").map((check) =>
      h("li", {}, status(check.status), " ", shown(check.name),
        check.output && (check.status === "passing" ? h("span", { class: "quiet" }, ": ", shown(check.output.slice(0, 120), true)) : h("pre", { class: "data" }, shown(check.output, true)))))));
