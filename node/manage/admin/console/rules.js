// Puts the rules of a policy into words, for every page. A rule is shown by its message, and its
// patterns and JSON are behind a disclosure.

import { box, details, el, foreign, prose } from "./dom.js";
import { parseExactly } from "./json.js";
import { badge } from "./layout.js";
import { dataTable } from "./table.js";

/** @type {Record<string, string>} */
export const OPERATORS = {
  eq: "is",
  neq: "is not",
  lt: "is under",
  lte: "is at most",
  gt: "is over",
  gte: "is at least",
  in: "is one of",
  not_in: "is none of",
  regex: "matches",
  not_regex: "does not match",
  contains: "contains",
  not_contains: "does not contain",
  url_in: "is a URL under",
  path_in: "is a path under",
  not_url_in: "is not a URL under",
  not_path_in: "is not a path under",
};

/** The operators for which the rule form has kinds of their own.
 * @type {Record<string, string>} */
const OTHER_OPERATORS = {
  not_known: "is not known in",
  sql: "is SQL within",
  not_sql: "is not SQL within",
  shell: "is a command within",
  not_shell: "is not a command within",
};

/** @typedef {{conditions?: {path: string, op: string, value?: unknown, value_from?: string,
 *   sum?: boolean}[], marked?: {name: string, values: string[], by: string},
 *   refused_by?: {check: string}, each?: string, on_deny?: string} & Approval} Rule */
/** @typedef {{users?: string[], groups?: string[]}} Approvers */
/** @typedef {{ask?: unknown, approvers?: unknown, people?: unknown, approved_by?: Approvers,
 *   reauthenticate?: boolean, wait?: string}} Approval */
/** @typedef {{counter: string, max: unknown, window: string, scope?: string,
 *   increment_from?: string} & Approval} Limit */
/** @typedef {{deny?: string, only?: string[], require?: Rule[], deny_if?: Rule[], limits?: Limit[]}} ToolRules */
/** @typedef {{default?: string, description?: string, hide?: string[],
 *   sets?: Record<string, object>, tools?: Record<string, ToolRules>}} PolicyDocument */

/** A value that takes more characters is left out of the plain wording. */
const PLAIN_CHARS = 60;

/** @type {(op: string, value: unknown) => string} */
function briefly(op, value) {
  if (op.endsWith("regex")) return "a pattern";
  if (Array.isArray(value) && `${value}`.length > PLAIN_CHARS)
    return `${value.length} listed values`;
  if (Array.isArray(value)) return value.map((one) => JSON.stringify(one)).join(", ");
  const json = JSON.stringify(value);
  if (json.startsWith("{")) return "the policy's list";
  return json.length <= PLAIN_CHARS ? json : "a long text";
}

/** @type {(rule: Rule) => string} */
const inWords = ({ conditions = [], marked, refused_by }) =>
  conditions
    .map(({ path, op, value, value_from, sum }) => {
      const subject =
        (sum ? "the sum of " : "") +
        path
          .replace(/^args$/, "the call")
          .replace(/^args\./, "")
          .replace(/^seen\.(.*)/, "the $1 data received, in bytes,");
      if (path === "args" && op === "exists")
        return `the call has ${value === false ? "no " : ""}arguments`;
      if (op === "integer") return `${subject} is ${value ? "an integer" : "a fraction"}`;
      return op === "exists"
        ? `${subject} is ${value === false ? "missing" : "given"}`
        : `${subject} ${OPERATORS[op] ?? OTHER_OPERATORS[op] ?? op} ${value_from ?? briefly(op, value)}`;
    })
    .concat(
      marked
        ? `${marked.by === "user" ? "the same user's" : "an"} earlier call left the mark ${marked.name}`
        : [],
    )
    .concat(refused_by ? `the check ${refused_by.check} refuses` : [])
    .join(" and ");

/** @type {(list: Approvers) => string} */
export const approverNames = ({ users = [], groups = [] }) =>
  [...groups.map((group) => `the group ${group}`), ...users].join(" or ");

/** Who approves, in parentheses. Empty if any one approver can.
 * @type {(rule: Approval, owner?: string) => string} */
function termsOf(rule, owner = "the owner") {
  const { approvers = rule.people, approved_by, reauthenticate, wait } = rule;
  const terms = [
    Number(approvers) > 1 && `${approvers} approvers`,
    approved_by && `from ${approverNames(approved_by)}`,
    approvers === "owner" &&
      `${owner} can confirm${reauthenticate === false ? " without signing in again" : ""}`,
    approvers === "client" && `${owner} can confirm in the client`,
    wait && `the call waits up to ${wait}`,
  ].filter(Boolean);
  return terms.length ? ` (${terms.join(", ")})` : "";
}

/** @type {(rule: Rule, isRequired: boolean, owner?: string) => string} */
function sentenceOf(rule, isRequired, owner) {
  const { each, ask, on_deny } = rule;
  const effect = ask ? `Needs approval${termsOf(rule, owner)}` : "Denied";
  if (!inWords(rule)) return `${effect} for every call${on_deny ? `: ${on_deny}` : ""}`;
  if (on_deny) return `${effect} for some calls: ${on_deny}`;
  const element = each ? `, for one element of ${each.replace(/^args\.|\[\*\]$/g, "")},` : "";
  return `${isRequired ? "Only" : effect} if${element} ${inWords(rule)}`;
}

/** A tool's rules, a sentence for each. `owner` is how the reader would call the grant's owner.
 * @type {(tool: ToolRules, owner?: string) => string[]} */
export function plainRules({ deny, only, require = [], deny_if = [] }, owner) {
  if (deny !== undefined) return [deny ? `Denied: ${deny}` : "Denied"];
  const sentences = [
    ...require.map((rule) => sentenceOf(rule, true, owner)),
    ...deny_if.map((rule) => sentenceOf(rule, false, owner)),
    ...(only ? [`With no arguments${only.length ? ` but ${only.join(", ")}` : ""}`] : []),
  ];
  return [...new Set(sentences)];
}

/** @type {(limit: Limit) => string} */
function limitInWords(limit) {
  const { max, window, scope = "grant", increment_from, ask } = limit;
  const unit = increment_from ? `in ${increment_from.replace(/^args\./, "")}` : "calls";
  const holder = scope === "global" ? "in total" : `for each ${scope.replace("owner", "user")}`;
  const beyond = ask ? `; more needs approval${termsOf(limit)}` : "";
  return `${JSON.stringify(max)} ${unit} per ${window} ${holder}${beyond}`;
}

/** @type {(sentences: string[]) => Child} */
export const sentenceList = (sentences) =>
  sentences.map((one) => box("", el("bdi", {}, prose(one))));

/** Nothing is left out of it, so it also has the fields that have no wording.
 * @type {(label: string, value: unknown) => Child} */
const asJson = (label, value) => details(label, el("pre", {}, JSON.stringify(value, null, 2)));

/** A rule, a limit or a tool's entry in JSON, as in a difference. `null` for anything else.
 * @type {(json: string, list?: string) => string[] | null} */
export function wordsOfJson(json, list) {
  try {
    const value = parseExactly(json);
    if ("counter" in value) return [limitInWords(value)];
    if (["conditions", "marked", "refused_by", "ask"].some((field) => field in value))
      return [sentenceOf(value, list === "require")];
    const all = [...plainRules(value), ...(value.limits ?? []).map(limitInWords)];
    return all.length ? all : null;
  } catch {
    // A difference can quote any part of a policy, and a draft can have any form.
    return null;
  }
}

/** @type {(tool: ToolRules) => [Tone, string]} */
function decisionOf(tool) {
  if (tool.deny !== undefined) return ["deny", "Denied"];
  if ([tool.deny_if, tool.limits].flat().some((rule) => rule?.ask)) return ["ask", "Approval"];
  return ["neutral", plainRules(tool).length ? "Conditional" : "Allowed"];
}

/** @type {(policy: PolicyDocument & Record<string, unknown>) => Child} */
export function ruleTable({
  version,
  $schema,
  description,
  default: fallback,
  hide = [],
  tools = {},
  ...others
}) {
  const { "*": every, ...named } = tools;
  /** @type {{name: string, isTool?: boolean, decision?: [Tone, string], rules: ToolRules}[]} */
  const rows = [
    ...Object.entries(named)
      .filter(([name]) => !hide.includes(name))
      .map(([name, rules]) => ({ name, isTool: true, decision: decisionOf(rules), rules })),
    ...hide.map((name) => ({
      name,
      isTool: true,
      decision: /** @type {[Tone, string]} */ (["deny", "Hidden"]),
      rules: {},
    })),
    {
      name: "Other tools",
      decision: fallback === "allow" ? ["unsure", "Allowed"] : ["deny", "Denied"],
      rules: {},
    },
    ...(every ? [{ name: "Every tool", rules: every }] : []),
  ];
  return [
    dataTable(
      rows,
      [
        [
          "Tool",
          ({ name }) => name,
          ({ name, isTool }) => (isTool ? el("code", {}, foreign(name)) : name),
        ],
        [
          "Decision",
          ({ decision }) => decision?.[1],
          ({ decision }) => decision && badge(...decision),
        ],
        [
          "Rules",
          ({ rules }) => plainRules(rules).join(" "),
          ({ rules }) => [
            sentenceList(plainRules(rules)),
            Object.keys(rules).length > 0 && asJson("JSON", rules),
          ],
        ],
        [
          "Limits",
          ({ rules }) => rules.limits?.map(limitInWords).join(" "),
          ({ rules }) => sentenceList(rules.limits?.map(limitInWords) ?? []),
        ],
      ],
      null,
      { pageRows: 100 },
    ),
    Object.keys(others).length > 0 && asJson("Other fields, as JSON", others),
  ];
}

/** The rule that a JSON pointer leads into, in words.
 * @type {(policyText: string, pointer: string) => string[]} */
export function wordsAt(policyText, pointer) {
  const [, section, tool, list, index] = pointer
    .split("/")
    .map((part) => part.replaceAll("~1", "/").replaceAll("~0", "~"));
  if (section === "default") return ["Denied: the policy does not list this tool"];
  if (section === "hide") return ["Denied: the policy hides this tool"];
  if (section !== "tools") return [];
  const field = parseExactly(policyText.replace(/^\ufeff/, "")).tools?.[tool]?.[list];
  if (field === undefined) return [];
  const part = Array.isArray(field) && list !== "only" ? field[Number(index)] : undefined;
  if (list === "limits") return part ? [limitInWords(part)] : [];
  return plainRules({ [list]: part ? [part] : field });
}
