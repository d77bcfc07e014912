// The bytes of a znode: as text, JSON or hex, and as text that can be edited.

/** From base64.  Null, which is not the same as empty data, has no bytes either. */
export const decode = (base64) => Uint8Array.from(atob(base64 ?? ""), (each) => each.charCodeAt(0));

/** The text; null if the bytes are no text in UTF-8.  `cut`: they may end within a character. */
export function textOf(raw, cut = false) {
  try {
    const text = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(raw, { stream: cut });
    return text.includes("\0") ? null : text;
  } catch {
    return null;
  }
}

/** Whether it is an object or a list. */
export function isJson(text) {
  try {
    return JSON.parse(text) instanceof Object;
  } catch {
    return false;
  }
}

const TOKEN = /"(?:[^"\\]|\\.)*"|([{[])\s*([}\]])|[{}[\],:]|[^\s"{}[\],:]+|\s+/g;
const DEPTH_MAX = 50;

/** JSON on many lines, each value as it is written: JavaScript would round long numbers. */
export function indent(text) {
  let depth = 0;
  const line = () => `\n${"  ".repeat(Math.min(depth, DEPTH_MAX))}`;
  return text.replace(TOKEN, (token, open, close) => {
    if (open) return open + close;
    if (token === "{" || token === "[") return depth++, token + line();
    if (token === "}" || token === "]") return depth--, line() + token;
    if (token === ",") return token + line();
    return token === ":" ? ": " : token.trim();
  });
}

/** JSON that is stored on one line is edited on many.  Returns the text to edit, and the function
 *  that gives an edited text the stored form again, with the same blanks. */
export function unfold(text) {
  const end = text.endsWith("\n") ? "\n" : "";
  const folder = (blank) => (edited) =>
    isJson(edited) ? edited.replace(TOKEN, (token, open, close) => (open ? open + close : /^[,:]$/.test(token) ? token + blank : token.trim())) + end : edited;
  const fold = isJson(text) && ["", " "].map(folder).find((each) => each(text) === text);
  return fold ? [indent(text), fold] : [text, (edited) => edited];
}

export function hex(raw) {
  const lines = [];
  for (let at = 0; at < raw.length; at += 16) {
    const part = [...raw.subarray(at, at + 16)];
    const codes = part.map((each) => each.toString(16).padStart(2, "0")).join(" ");
    const letters = part.map((each) => (each > 31 && each < 127 ? String.fromCharCode(each) : "·")).join("");
    lines.push(`${at.toString(16).padStart(6, "0")}  ${codes.padEnd(47)}  ${letters}`);
  }
  return lines.join("\n");
}

/** The lines of a znode's text, and what ends them; null if they could not be saved as they were:
 *  data that are no text or not all here, or lines with different ends. */
export function editable(node) {
  const raw = decode(node.data);
  const text = textOf(raw);
  if (text === null || raw.length < node.stat.data_length) return null;
  const ends = text.includes("\r\n") ? "\r\n" : "\n";
  const lines = text.split(ends);
  return lines.some((line) => /[\r\n]/.test(line)) ? null : { text: lines.join("\n"), ends };
}

/** The same for a published configuration: only its values, unless another tool has written it.
 *  The values are cut out of the text, because JavaScript would round long numbers. */
export function editableValues(node) {
  const whole = editable(node);
  const values = whole?.text.match(/^\{"format":1,.*?,"values":(.*)\}$/s)?.[1];
  return values && isJson(values) ? { ...whole, text: values } : whole;
}

export const encode = (text) => btoa(Array.from(new TextEncoder().encode(text), (each) => String.fromCharCode(each)).join(""));
