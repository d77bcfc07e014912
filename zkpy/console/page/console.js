// The page: one view at a time, chosen by the address, and one stream of news from the server.

import { isKnown, listen, logIn, logOut, user } from "./api.js";
import { dialog } from "./dialog.js";
import { clock, fill, h, SIGNS, unescape } from "./dom.js";
import * as holders from "./holders.js";
import * as node from "./node.js";
import * as overview from "./overview.js";
import * as services from "./services.js";
import { STORES } from "./stores.js";
import * as keys from "./tree.js";
import * as uses from "./uses.js";

const KEPT_S = 3600;
const RETRY_MS = 2000;
/** A browser opens six connections to a server, and each page keeps one. */
const HIDDEN_MS = 10_000;

const main = document.getElementById("main");
const line = document.getElementById("line");
const login = document.getElementById("login");
const views = { overview, keys, services, holders, uses };
/** The first part of an address -> its view. */
const ROUTES = new Map(Object.entries({ tree: "keys", etcd: "keys", consul: "keys", services: "services", sessions: "holders", uses: "uses" }));
/** `stores` are those for which this server has a port. */
const state = { overview: null, columns: [], history: [], stores: null };
let view = null;
/** The parts of the tab's title. */
const title = { sign: "", page: "", server: "zkpy" };

// --- the view ------------------------------------------------------------------------------

/** An address is `#/view/rest?query`. */
function route() {
  const [, first, escaped, query] = location.hash.match(/^#?\/?([^/?]*)\/?([^?]*)\??(.*)/s);
  const name = ROUTES.get(first) ?? "overview";
  const hadFocus = main.contains(document.activeElement);
  if (view !== views[name]) {
    view?.close?.();
    view = views[name];
    view.open(main);
  }
  for (const each of document.querySelectorAll("nav a")) each.ariaCurrent = each.dataset.view === name ? "page" : null;
  let rest = "";
  try {
    rest = unescape(escaped);
  } catch {
    // A mistyped address: the top is shown.
  }
  view.show?.(rest, new URLSearchParams(query), first);
  view.update?.(state);
  const page = document.querySelector("nav [aria-current]").textContent;
  const path = first === "tree" ? `/${rest}` : rest;
  entitle({ page: path ? `${path} · ${page}` : page });
  if (hadFocus && !main.contains(document.activeElement)) main.focus({ preventScroll: true });
}

/** Draw the view from the beginning. */
function reopen() {
  view.close?.();
  view = null;
  route();
}

// --- the news --------------------------------------------------------------------------------

function take(news) {
  if (news.history) [state.columns, state.history] = [news.columns, news.history];
  if (news.overview) {
    const { at, ports, sample, server, verdict } = news.overview;
    if (state.overview && server.mode !== state.overview.server.mode) view.changed?.(null, null); // reads were refused before
    state.overview = news.overview;
    state.stores = STORES.filter((store) => ports.some((each) => each.protocol === store.title));
    document.querySelector("nav [data-view=keys]").hash = state.stores[0]?.link(state.stores[0].root) ?? "#/tree/";
    if (sample && sample[0] !== state.history.at(-1)?.[0]) state.history.push(sample);
    while (state.history[0]?.[0] < at / 1000 - KEPT_S) state.history.shift();
    entitle({ sign: SIGNS[verdict.level], server: server.alone ? server.host : `server ${server.id}` });
    fill(document.getElementById("name"), title.server, !server.alone && `, ${server.mode || "not serving"}`);
    view.update?.(state);
  }
  if ("changed" in news) view.changed?.(news.changed, []);
  if (news.stores) view.changed?.([], news.stores);
}

function entitle(changes) {
  const { sign, page, server } = Object.assign(title, changes);
  document.title = `${sign} ${page} · ${server}`;
}

/** Show whether there is news; `trouble` says why there is none, and what to do. */
function tell(trouble) {
  const text = trouble ?? "live";
  if (line.textContent !== text) fill(line, text);
  document.body.className = trouble ? "lost" : "live";
  if (trouble) entitle({ sign: SIGNS.bad });
}

let end = new AbortController();
let asleep = false;

/** Follow the news, again and again.  What was read without a stream is read again with it. */
async function follow() {
  let heard = Date.now();
  for (let missed = true; ; missed = true) {
    let refused = null;
    try {
      for await (const news of listen({}, end.signal)) {
        if (missed) view.changed?.(null, null);
        missed = false;
        heard = Date.now();
        tell(null);
        try {
          take(news);
        } catch (why) {
          reportError(why); // a fault of this page is no lost connection
        }
      }
    } catch (why) {
      refused = why.status ? why.message : null;
    }
    if (end.signal.aborted) {
      end = new AbortController();
      if (asleep) await new Promise((seen) => document.addEventListener("visibilitychange", seen, { once: true }));
      heard = Date.now();
      continue;
    }
    tell(refused ?? `This server has not answered since ${clock(heard)}. Start it, or check the network to it.`);
    await new Promise((next) => setTimeout(next, RETRY_MS));
  }
}

/** A page that is not looked at costs the server nothing. */
let hidden = null;
document.addEventListener("visibilitychange", () => {
  clearTimeout(hidden);
  asleep = false;
  if (document.hidden) hidden = setTimeout(() => ((asleep = true), entitle({ sign: "…" }), end.abort()), HIDDEN_MS);
});

// --- the user --------------------------------------------------------------------------------

/** Whether unsaved changes may be lost; if so, they are. */
function mayLeave() {
  if (node.isEdited() && !confirm("Leave without saving your changes?")) return false;
  node.drop();
  return true;
}

function showUser() {
  fill(login, user() ? `Log out ${user()}` : "Log in");
  end.abort(); // the server forgets the user that was
  reopen(); // what only that user could see goes, search results included
}

function askUser() {
  const name = h("input", { name: "user", autocomplete: "off", required: true, pattern: "[^:]+", title: "a name without a colon", autofocus: true });
  const password = h("input", { name: "password", type: "password", autocomplete: "off" });
  const open = location.protocol === "http:" && !["localhost", "127.0.0.1", "[::1]"].includes(location.hostname);
  const said = h("p", { class: "warning", "aria-live": "polite" });
  let doubted = null;
  const enter = async (event) => {
    event.preventDefault();
    const given = [name.value, password.value];
    if (String(given) !== doubted && !(await isKnown(...given))) {
      doubted = String(given);
      fill(said, "▲ No znode names this user with this password, and etcd does not accept them. Correct them, or log in again to begin as a new digest user.");
      return;
    }
    logIn(...given);
    box.close();
    showUser();
  };
  const box = dialog("Log in", h("form", { onsubmit: enter },
    h("label", {}, "User", name), h("label", {}, "Password", password),
    h("p", { class: "quiet" }, "Name a digest user of ZooKeeper and Consul, or a user of etcd. What is open to anyone needs no login. The password is kept until this page is closed or loaded again."),
    said,
    open && h("p", { class: "warning" }, "▲ This connection is not encrypted: the network can read the password."),
    h("div", { class: "bar" }, h("button", { class: "main" }, "Log in"), h("button", { type: "button", onclick: () => box.close() }, "Cancel"))));
}

login.addEventListener("click", () => {
  if (!mayLeave()) return;
  if (!user()) return askUser();
  logOut();
  showUser();
});

// --- light and dark ----------------------------------------------------------------------------

const system = matchMedia("(prefers-color-scheme: dark)");
const theme = document.documentElement.dataset;
const redraw = () => view === overview && reopen(); // a chart keeps the colours that it was drawn with
theme.theme = localStorage.getItem("theme") ?? "";
system.addEventListener("change", redraw);
document.getElementById("theme").addEventListener("click", () => {
  const isDark = theme.theme ? theme.theme === "dark" : system.matches;
  theme.theme = isDark !== system.matches ? "" : isDark ? "light" : "dark";
  localStorage.setItem("theme", theme.theme);
  redraw();
});

// --- keys --------------------------------------------------------------------------------------

document.addEventListener("keydown", (event) => {
  if (event.key !== "/" || event.ctrlKey || event.metaKey || event.target.matches("input, textarea, dialog *")) return;
  event.preventDefault();
  if (view.focus?.()) return;
  location.hash = document.querySelector("nav [data-view=keys]").hash;
  route();
  keys.focus();
});
document.getElementById("skip").addEventListener("click", () => main.focus());

addEventListener("hashchange", (event) => {
  if (mayLeave()) route();
  else history.replaceState(null, "", event.oldURL);
});
addEventListener("beforeunload", (event) => node.isEdited() && event.preventDefault());
route();
follow();
