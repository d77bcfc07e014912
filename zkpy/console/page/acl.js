// The ACL of a znode: in words, and as a form.

import { ask, user } from "./api.js";
import { button, dialog } from "./dialog.js";
import { fill, h, shown } from "./dom.js";

const PERMS = ["read", "write", "create", "delete", "change the ACL"];
/** Scheme -> what its id is. */
const IDS = { world: "anyone", digest: "user, or user:hash", auth: "you, as you are logged in", ip: "10.0.0.0/8", sasl: "user", x509: "CN=name" };
const FIXED = { world: "anyone", auth: "" };

const subject = ({ scheme, id }) => {
  if (scheme === "world") return "Anyone";
  if (scheme === "digest" || scheme === "sasl") return ["User ", shown(id.split(":")[0])];
  return [`${scheme} `, shown(id)];
};

/** `change` is called when the user wants to edit the ACL. */
export const access = (node, change) =>
  h("section", {}, h("div", { class: "bar" }, h("h3", {}, "Access"), button("Edit ACL", change, "acts")),
    h("ul", {}, node.acl.map((each) => h("li", {}, subject(each), " may ", each.perms.length === PERMS.length ? "do everything" : each.perms.join(", ") || "do nothing"))),
    user() && h("p", { class: "quiet" }, "You act as ", shown(user()), "."));

/** The fields of one entry.  Their element has `read()`, which returns the entry. */
function fieldsOf(entry, remove) {
  const schemes = [...new Set([...Object.keys(IDS), entry.scheme])];
  const scheme = h("select", { "aria-label": "Scheme", onchange: () => ((id.value = FIXED[scheme.value] ?? ""), adapt()) },
    schemes.map((each) => h("option", { selected: each === entry.scheme }, each)));
  const id = h("input", { "aria-label": "Id", value: entry.id, autocomplete: "off", spellcheck: "false" });
  const password = h("input", { type: "password", "aria-label": "New password", placeholder: "new password", autocomplete: "new-password" });
  const adapt = () => {
    Object.assign(id, { placeholder: IDS[scheme.value] ?? "", readOnly: scheme.value in FIXED });
    Object.assign(password, { hidden: scheme.value !== "digest", value: "" });
  };
  adapt();
  const boxes = PERMS.map((each) => h("input", { type: "checkbox", checked: entry.perms.includes(each) }));
  const made = h("form", { class: "entry", onsubmit: (event) => event.preventDefault() },
    h("div", { class: "who" }, scheme, id, password),
    h("div", { class: "bar" }, boxes.map((each, at) => h("label", {}, each, " ", PERMS[at])), button("Remove", () => remove(made), "acts")));
  made.read = () => ({ scheme: scheme.value, id: id.value, password: password.value, perms: PERMS.filter((_, at) => boxes[at].checked) });
  return made;
}

/** `done` is called after the attempt, because no watch tells of a new ACL. */
export function editAcl({ path, acl, stat }, done) {
  const remove = (fields) => (more.focus(), fields.remove(), fill(said));
  const entries = h("div", { oninput: () => fill(said) }, acl.map((each) => fieldsOf(each, remove)));
  const more = button("Add entry", () => {
    entries.append(fieldsOf({ scheme: "digest", id: "", perms: ["read"] }, remove));
    entries.lastChild.querySelector("input").focus();
    fill(said);
  });
  const said = h("div", { role: "alert" });
  const cancel = h("button", { type: "button", autofocus: true, onclick: () => box.close() }, "Cancel");
  const save = async (isSure) => {
    try {
      await ask("set-acl", { path, version: stat.aversion, acl: [...entries.children].map((each) => each.read()), is_sure: isSure });
      box.close();
    } catch (why) {
      cancel.focus();
      fill(said, h("p", { class: "warning" }, why.message, " ", why.answer.locks_out && button("Save anyway", (event) => event.detail < 2 && save(true), "danger")));
    }
    done();
  };
  const box = dialog("Edit the ACL", h("p", { class: "path" }, shown(path)), entries,
    h("p", { class: "quiet" }, "The ACL holds only for this znode. The znodes below it keep theirs."), said,
    h("div", { class: "bar" }, cancel, more, button("Save", () => save(false), "main acts")));
  box.classList.add("broad");
}
