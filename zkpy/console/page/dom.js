// Makes elements, and writes values in words.  Stored text reaches the page only as text
// nodes: no module here ever parses markup.

/** An element.  `on...` properties are listeners.  Null, and false except for ARIA, leave a property
 *  or child out. */
export function h(tag, properties, ...children) {
  const made = document.createElement(tag);
  for (const [name, value] of Object.entries(properties ?? {})) {
    if (name.startsWith("on")) made.addEventListener(name.slice(2), value);
    else if (value === null || value === undefined) continue;
    else if (name.startsWith("aria-")) made.setAttribute(name, String(value));
    else if (value !== false) made.setAttribute(name, value === true ? "" : value);
  }
  made.append(...kept(children));
  return made;
}

const kept = (children) =>
  children.flat(Infinity).filter((each) => each !== null && each !== undefined && each !== false && each !== "");

/** Replace what an element holds. */
export function fill(element, ...children) {
  element.replaceChildren(...kept(children));
  return element;
}

/** The same with new elements, unless they are like the old ones: a click, a selection or the text
 *  under the mouse survives that. */
export function renew(element, ...children) {
  const made = h("div", {}, children);
  const same = made.childNodes.length === element.childNodes.length &&
    [...made.childNodes].every((each, at) => each.isEqualNode(element.childNodes[at]));
  if (same) return;
  const active = element.contains(document.activeElement) && document.activeElement !== element ? document.activeElement : null;
  element.replaceChildren(...made.childNodes);
  if (active) refocus(element, active);
}

/** The element `old` had the focus and is gone.  A user of the keyboard stays on the element with the
 *  same label below `home`, or else near it. */
export function refocus(home, old) {
  const label = (each) => each.ariaLabel ?? (each.matches("pre") ? each.className : each.firstChild?.textContent);
  const twin = [...home.querySelectorAll(old.tagName)].find((each) => label(each) === label(old) && !each.disabled);
  (twin ?? home.closest("[tabindex]"))?.focus({ preventScroll: true });
}

const ODD = /[\p{Cc}\p{Cf}\p{Co}\p{Cs}\p{Cn}\p{Zl}\p{Zp}]|(?! )\p{Zs}|^ | $/gu;
const ODD_IN_TEXT = /(?![\n\t])[\p{Cc}\p{Cf}\p{Co}\p{Cs}\p{Cn}\p{Zl}\p{Zp}]/gu;

/** Text of strangers: characters that are invisible, or turn the direction, appear by number.  So
 *  does a byte of a key that is not UTF-8. */
export function shown(text, many = false) {
  const found = [];
  let at = 0;
  for (const odd of text.matchAll(many ? ODD_IN_TEXT : ODD)) {
    const code = odd[0].codePointAt(0).toString(16).toUpperCase().padStart(4, "0");
    found.push(text.slice(at, odd.index), h("span", { class: "odd" }, /^DC[89A-F].$/.test(code) ? `0x${code.slice(2)}` : `U+${code}`));
    at = odd.index + odd[0].length;
  }
  found.push(text.slice(at));
  return h("bdi", { dir: "ltr" }, found);
}

const whole = new Intl.NumberFormat("en");

export const count = (number, one, many = `${one}s`) =>
  `${whole.format(number)} ${number === 1 ? one : many}`;

export const number = (value) =>
  value >= 100 || Number.isInteger(value) ? whole.format(Math.round(value)) : value.toFixed(1);

export function bytes(size) {
  let unit = 0;
  for (; size >= 1000 && unit < 4; unit++) size /= 1000;
  return `${unit && size < 10 ? size.toFixed(1) : Math.round(size)} ${["B", "kB", "MB", "GB", "TB"][unit]}`;
}

export function duration(ms) {
  const s = Math.max(0, Math.round(ms / 1000));
  if (s < 100) return `${s} s`;
  if (s < 100 * 60) return `${Math.round(s / 60)} min`;
  return s < 48 * 3600 ? `${Math.round(s / 3600)} h` : `${whole.format(Math.round(s / 86400))} days`;
}

const two = (value) => String(value).padStart(2, "0");

/** The local time; with the date unless it is today's. */
export function clock(ms) {
  const at = new Date(ms);
  const time = `${two(at.getHours())}:${two(at.getMinutes())}:${two(at.getSeconds())}`;
  if (at.toDateString() === new Date().toDateString()) return time;
  return `${at.getFullYear()}-${two(at.getMonth() + 1)}-${two(at.getDate())} ${time}`;
}

/** A moment; how long ago it was appears under the mouse. */
export const ago = (ms) => {
  const tell = (event) => (event.target.title = `${duration(Date.now() - ms)} ago`);
  return h("time", { datetime: new Date(ms).toISOString(), onmouseenter: tell }, clock(ms));
};

/** The path of a child. */
export const join = (above, name) => `${above === "/" ? "" : above}/${name}`;

/** A byte of a key that is not UTF-8 is half a surrogate pair here, and `%uDC80` in an address. */
const escape = (text) => text.replace(/[^/]/gu, (each) => (/\p{Cs}/u.test(each) ? `%u${each.charCodeAt(0).toString(16)}` : encodeURIComponent(each)));
export const unescape = (text) => text.split(/%u(\w{4})/).map((each, at) => (at % 2 ? String.fromCharCode(parseInt(each, 16)) : decodeURIComponent(each))).join("");

/** The address of a path in one view of this page. */
export const link = (path, view = "tree") => `#/${view}${escape(path)}`;

/** Put a search into the address, so that it can be shared.  Empty values are left out. */
export function remember(values) {
  const query = String(new URLSearchParams(Object.entries(values).filter(([, value]) => value)));
  history.replaceState(null, "", location.hash.split("?")[0] + (query && `?${query}`));
}

export const place = (path) => h("a", { class: "path", href: link(path) }, shown(path));

/** A table with these columns; `figures` names those with numbers.  Each cell gets the name of its
 *  column, which a narrow screen shows in place of the head. */
export function table(names, figures, rows) {
  for (const row of rows) [...row.cells].forEach((each, at) => (each.dataset.name = names[at]));
  const heads = names.map((each) => h("th", { scope: "col", class: figures.includes(each) && "figure" }, each));
  return h("div", { class: "wide" }, h("table", {}, h("thead", {}, h("tr", {}, heads)), h("tbody", {}, rows)));
}

/** The most rows that the server puts into one list. */
const ROWS_MAX = 2000;

/** The line below a list that has `listed` of `all` rows; `all` is null if it is not known. */
export const more = (listed, all, widen) =>
  (all === null || all > listed) && h("p", { class: "quiet below" }, all === null ? "" : `${whole.format(listed)} of ${whole.format(all)} are shown. `,
    listed < ROWS_MAX ? h("button", { type: "button", onclick: widen }, "Show more") : "Search to find the others.");

/** The status of a health check, as a sign and a word. */
export function status(word) {
  const level = { passing: "well", warning: "care", critical: "bad" }[word];
  return h("span", { class: `status ${level}` }, h("span", { "aria-hidden": "true" }, SIGNS[level]), " ", word);
}

export const SIGNS = { well: "✔", care: "▲", bad: "✖", note: "•" };

/** A sign, and a word for readers who do not see it. */
export const sign = (level) =>
  h("span", { class: `sign ${level}`, role: "img", "aria-label": { well: "well", care: "attention", bad: "urgent", note: "note" }[level] },
    SIGNS[level]);
