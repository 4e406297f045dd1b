// Shows a pending call and its new values, to approvers and to the grant's owner.

import { box, el, foreign, line, prose, section, table } from "./dom.js";
import { labelled, parseExactly, withoutPadding } from "./json.js";

const SUMMARY_ARGUMENTS = 3;

/** Spells out all but printable ASCII, so that a look-alike letter cannot pass for another.
 * @type {(text: string) => string} */
const ascii = (text) =>
  text.replace(
    /[^ -~]/gu,
    (char) => `⟨U+${char.codePointAt(0)?.toString(16).toUpperCase().padStart(4, "0")}⟩`,
  );

/** @type {(json: string) => Child} */
const marked = (json) => el("mark", { className: "new-value" }, ascii(json));

/** The arguments that the rules test, and the others.
 * @type {(asked: Api["AskedCallInFull"]) => [string, unknown][][]} */
function splitArguments({ arguments: given, tested_paths = [] }) {
  const names = tested_paths.map((path) => {
    const [, plain, quoted] = /^args(?:\.([^.[]+)|\[("(?:[^"\\]|\\.)*")\])/.exec(path) ?? [];
    return quoted ? JSON.parse(quoted) : plain;
  });
  const all = Object.entries(parseExactly(given ?? "{}") ?? {});
  return [true, false].map((is) => all.filter(([name]) => names.includes(name) === is));
}

/** A few lines that tell one pending call from another.
 * @type {(asked: Api["AskedCallInFull"]) => Child} */
export function argumentSummary(asked) {
  const [tested, others] = splitArguments(asked);
  const shown = [...tested, ...others.slice(0, Math.max(0, SUMMARY_ARGUMENTS - tested.length))];
  const more = tested.length + others.length - shown.length;
  return [
    asked.new_values?.slice(0, SUMMARY_ARGUMENTS).map(({ sent }) => box("", "New: ", marked(sent))),
    shown.map(([name, value], at) =>
      box(
        at < tested.length || !tested.length ? "" : "faint",
        foreign(name),
        ": ",
        el("code", {}, foreign(withoutPadding(JSON.stringify(value)))),
      ),
    ),
    more > 0 && box("faint", `and ${more} more`),
  ];
}

/** The arguments in question come first, so that a long one cannot push them out of sight.
 * @type {(asked: Api["AskedCallInFull"]) => Child} */
export function argumentList(asked) {
  const { arguments: given, other_params, new_values = [] } = asked;
  const [tested, others] = splitArguments(asked);
  const values = new Set(new_values.flatMap(({ sent }) => [sent, JSON.stringify(sent)]));
  /** @type {(json: string) => Child} */
  const mark = (json) =>
    json
      .split(/("(?:[^"\\]|\\.)*"|[-\d.]+)/)
      .map((part, at) => (at % 2 && values.has(part) ? marked(part) : part));
  return [
    tested.length && others.length
      ? [
          labelled(Object.fromEntries(tested), mark),
          el("h3", {}, "Arguments that the rule does not test"),
          labelled(Object.fromEntries(others), mark),
        ]
      : given
        ? labelled(parseExactly(given), mark)
        : box(
            "faint",
            asked.status === "waiting"
              ? "The call has no arguments."
              : "A decided request does not keep its arguments.",
          ),
    other_params && [el("h3", {}, "Other parameters"), labelled(parseExactly(other_params))],
  ];
}

/** Why a call needs approval: the message of each rule, or its name if it has none.
 * @type {(asked: Api["AskedCall"]) => Child} */
export const reasons = ({ rules }) =>
  rules.map((rule) => box("", foreign(rule.replace(/^\/tools\/.*?: /, ""))));

/** @type {(asked: Api["AskedCallInFull"]) => boolean} */
export const canRemember = ({ new_values = [] }) => new_values.some((one) => one.remembered_as);

/** @type {(asked: Api["AskedCallInFull"]) => Child} */
export const newValues = ({ new_values = [] }) =>
  new_values.length > 0 &&
  section(
    "New values",
    line("Check each character. Later calls can use a remembered value without asking."),
    table(
      ["Value", "Argument", "Would remember"],
      new_values.map(({ sent, path, remembered_as, note }) => [
        sent ? el("code", {}, marked(JSON.stringify(sent))) : "Empty or unreadable",
        foreign(path),
        [
          remembered_as ? el("code", {}, ascii(remembered_as)) : "Nothing",
          box("faint", prose(note)),
        ],
      ]),
    ),
  );

/** What "remember" did.
 * @type {(decided: Api["AskedCall"]) => Child} */
export const rememberedNote = ({ remembered }) =>
  remembered && [
    ` Values remembered: ${remembered.count}.`,
    remembered.warnings.map((warning) => box("unsure", "Warning: ", prose(warning), ".")),
  ];
