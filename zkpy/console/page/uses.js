// Locks, elections, services, configurations, Kafka: what znodes are used for.  The server
// recognises them; here they become tables.

import { ask } from "./api.js";
import { ago, count, fill, h, place, renew, shown, sign, table } from "./dom.js";
import { paced } from "./pace.js";
import { znodes } from "./stores.js";

let home;
let below = "/";

export function open(main) {
  home = h("div", {}, h("p", { class: "quiet" }, "Looking …"));
  fill(main, h("h1", {}, "What znodes are used for"), home);
}

export function show(rest) {
  below = znodes.pathOf(rest);
  reading.now();
}

export const changed = (paths) => paths?.length !== 0 && reading.soon();

const reading = paced(async () => {
  if (!home.isConnected) return;
  const path = below;
  const answer = await ask("uses", { below }).catch((why) => ({ why: why.message }));
  if (below === path) renew(home, answer.why ? h("p", { class: "notice" }, answer.why) : found(answer));
}, 3000);

function found({ uses, looked, complete }) {
  const reach = complete ? `All of ${count(looked, "znode")}` : `The first ${count(looked, "znode")}`;
  const words = [h("p", { class: "quiet" }, `${reach} below `, place(below), " were looked at.",
    complete ? "" : " For more, open a znode in the tree: it says there what it is used for.")];
  if (!uses.length) words.push(h("p", {}, "No locks, elections, queues, services, configurations or Kafka brokers here."));
  const kinds = [...new Set(uses.map((each) => each.kind))].map((kind) => [kind, uses.filter((each) => each.kind === kind)]);
  return [words, kinds.map(([kind, some]) => h("section", {}, h("h2", {}, kind), some.map((each) => h("details", { open: some.length < 6 },
    h("summary", {}, sign(each.level), " ", each.path && [place(each.path), " "], shown(each.says)), details(each)))))];
}

function cell(value) {
  if (value === null) return "";
  if (typeof value === "string") return shown(value);
  if (value.path) return place(value.path);
  return value.at ? ago(value.at) : String(value);
}

const details = ({ heads, rows, more }) => rows.length > 0 && [
  table(heads, [], rows.map((row) => h("tr", {}, row.map((each) => h("td", { class: each?.length < 40 && "short" }, cell(each)))))),
  more > 0 && h("p", { class: "quiet below" }, `and ${count(more, "more", "more")}`)];

/** The part of a znode's page that says what it is. */
export const use = (known) =>
  known && h("section", { class: "use" }, h("h3", {}, known.kind), h("p", {}, sign(known.level), " ", shown(known.says)), details(known));
