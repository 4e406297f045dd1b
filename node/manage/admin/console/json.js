// Parses and shows JSON that others wrote, without changing its numbers.

import { box, el } from "./dom.js";

/** Like `JSON.parse`, but a number that would be rounded or respelt keeps its text.
 * @type {(text: string) => ReturnType<JSON["parse"]>} */
export const parseExactly = (text) =>
  JSON.parse(text, (_, value, /** @type {{source: string} | undefined} */ context = undefined) =>
    typeof value === "number" && context && context.source !== `${value}`
      ? JSON.rawJSON(context.source)
      : value,
  );

/** Counts long runs of white space, which could push the rest of a value out of sight.
 * @type {(json: string) => string} */
export const withoutPadding = (json) =>
  json.replace(/((?:\s|\\[nrt]){33,})|\\./g, (all, run) =>
    run ? `<${run.replaceAll("\\", "").length} blank characters>` : all,
  );

/** @type {(value: unknown) => HTMLElement} */
export const jsonBlock = (value) => el("pre", {}, JSON.stringify(value, null, 2));

/** Each member under its name, never truncated. Strings keep their quotes, so 5 and "5" differ.
 * @type {(value: unknown, mark?: (json: string) => Child) => Child} */
export function labelled(value, mark = String) {
  /** @type {(one: unknown) => Child} */
  const shown = (one) => el("bdi", {}, el("code", {}, mark(withoutPadding(JSON.stringify(one)))));
  if (!value || Object.getPrototypeOf(value) !== Object.prototype) return box("", shown(value));
  const members = Object.entries(value).map(([name, one]) => [
    el("dt", {}, el("bdi", {}, withoutPadding(JSON.stringify(name).slice(1, -1)))),
    el("dd", {}, shown(one)),
  ]);
  return members.length ? el("dl", {}, members) : box("faint", "None");
}
