// Questions in front of the page.  No dialog opens with the focus on a button that destroys.

import { fill, h, refocus } from "./dom.js";

export const button = (text, act, kind = null) => h("button", { type: "button", class: kind, onclick: act }, text);

/** The focus begins on the child with `autofocus`, and returns to where it was.  Escape is the answer no. */
export function dialog(title, ...children) {
  const opener = document.activeElement;
  const close = () => {
    box.remove();
    if (document.activeElement === document.body) refocus(document.getElementById("main"), opener);
  };
  const box = h("dialog", { "aria-label": title, onclose: close }, h("h2", {}, title), children);
  document.body.append(box);
  box.showModal();
  return box;
}

/** Ask before something is destroyed.
 *
 *  `look()` returns {words, verb, act}: what will happen, the text of the red button, and its action.
 *  Without a verb there is nothing to destroy.  If `act` is refused, the dialog says why, and offers
 *  to look again if `again` names that. */
export function askFirst(title, subject, look, again = null) {
  const [body, said, acts] = [h("div", { "aria-live": "polite" }), h("div", { role: "alert" }), h("span", {})];
  const keep = h("button", { type: "button", autofocus: true, onclick: () => box.close() }, "Cancel");
  const box = dialog(title, h("p", { class: "path" }, subject), body, said, h("div", { class: "bar" }, keep, acts));
  const show = (words, ...buttons) => {
    keep.focus();
    fill(said, words);
    fill(acts, buttons);
  };
  const refused = (why) => {
    if (again) fill(body);
    show(h("p", { class: "warning" }, why.message), again && button(again, begin));
  };
  const carryOut = async (act) => {
    show(h("p", { class: "quiet" }, "Working …"));
    keep.textContent = "Close"; // the request is under way, and cannot be taken back
    await act().then(() => box.close(), refused);
  };
  const offer = ({ words, verb, act }) => {
    fill(body, h("p", {}, words));
    // The second click of a double click must not hit a button that has just appeared.
    show(null, verb && button(verb, (event) => event.detail < 2 && carryOut(act), "danger"));
  };
  const begin = () => {
    show(h("p", { class: "quiet" }, "Looking …"));
    Promise.resolve(look()).then(offer, refused);
  };
  begin();
}
