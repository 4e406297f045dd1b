// Shows how two policies, or two definitions of a tool, differ.

import { box, details, el, foreign, prose, table } from "./dom.js";
import { badge } from "./layout.js";
import { sentenceList, wordsOfJson } from "./rules.js";

/** @type {Record<string, [Tone, string]>} */
const DIRECTIONS = {
  loosens: ["unsure", "Loosens"],
  changes: ["unsure", "Changes"],
  tightens: ["neutral", "Tightens"],
  neutral: ["neutral", "No effect"],
};

/** A longer list is shown only in the disclosure. */
const QUOTED_CHARS = 80;

/** Whether a call that is denied now could be allowed.
 * @type {(all: Api["PolicyDifference"][]) => boolean} */
export const widens = (all) =>
  all.some(({ direction }) => !["tightens", "neutral"].includes(direction));

/** The node quotes rules as JSON. They are put into words, and its own text stays one click away.
 * @type {(text: string, pointer?: string | null) => Child} */
function inPlainWords(text, pointer) {
  const list = pointer?.split("/")[3] ?? text.match(/`(require|deny_if)`/)?.[1];
  const parts = text.split(/`([{[].*?[}\]])`(?=[\s,;)]|$)/s);
  const isHidden = (/** @type {string} */ part, /** @type {number} */ at) =>
    at % 2 === 1 && (part.startsWith("{") || part.length > QUOTED_CHARS);
  if (!parts.some(isHidden)) return prose(text);
  const shown = parts.map((part, at) => {
    if (!isHidden(part, at)) return prose(at % 2 ? `\`${part}\`` : part);
    const words = wordsOfJson(part, list);
    return words ? sentenceList(words) : "other settings";
  });
  return [shown, details("JSON", el("pre", {}, text))];
}

/** Those that widen access come first.
 * @type {(all: Api["PolicyDifference"][]) => Child} */
export const differenceList = (all) =>
  all.length > 0 &&
  el(
    "ul",
    {},
    all
      .toSorted((one, two) => +widens([two]) - +widens([one]))
      .map(({ direction, tool, pointer, text }) =>
        el(
          "li",
          {},
          badge(...(DIRECTIONS[direction] ?? ["unsure", direction])),
          box("text", tool && [el("strong", {}, foreign(tool)), ": "], inPlainWords(text, pointer)),
        ),
      ),
  );

/** Each value of a definition as text, by its place. Numbers keep their spelling.
 * @type {(json?: string | null) => Map<string, string>} */
function valuesOf(json) {
  const found = new Map();
  /** @type {(value: unknown, place: string) => void} */
  const walk = (value, place) => {
    const members = value && typeof value === "object" ? Object.entries(value) : [];
    for (const [key, member] of members)
      walk(member, `${place}/${key.replaceAll("~", "~0").replaceAll("/", "~1")}`);
    if (!members.length)
      found.set(place, typeof value === "symbol" ? value.description : JSON.stringify(value));
  };
  /** @type {(key: string, value: unknown, context?: {source: string}) => unknown} */
  const spelt = (_, value, context) =>
    typeof value === "number" ? Symbol(context?.source ?? value) : value;
  if (json) walk(JSON.parse(json, spelt), "");
  return found;
}

/** Never truncated, because the administrator accepts exactly what is shown.
 * @type {(accepted?: string | null, offered?: string | null) => Child} */
export function toolDifference(accepted, offered) {
  const [before, after] = [valuesOf(accepted), valuesOf(offered)];
  const places = [...new Set([...after.keys(), ...before.keys()])].filter(
    (at) => before.get(at) !== after.get(at),
  );
  return table(
    ["Field", "Difference"],
    places.map((place) => {
      const [old, now] = [before, after].map((values) => (values.get(place) ?? "").split(/\b/));
      let [head, tail] = [0, 0];
      while (head < old.length && old[head] === now[head]) head++;
      while (
        head + tail < Math.min(old.length, now.length) &&
        old.at(-1 - tail) === now.at(-1 - tail)
      )
        tail++;
      const [gone, come] = [old, now].map((words) =>
        words.slice(head, words.length - tail).join(""),
      );
      return [
        place,
        el(
          "bdi",
          {},
          old.slice(0, head).join(""),
          gone && el("del", {}, gone),
          come && el("ins", {}, come),
          old.slice(old.length - tail).join(""),
        ),
      ];
    }),
  );
}
