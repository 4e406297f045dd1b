// Puts the rules of a policy into words.

import { box, el, foreign, span } from "./dom.js";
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
/** @typedef {{counter: string, max: unknown, window: string, scope?: string} & Approval} Limit */
/** @typedef {{deny?: string, only?: string[], require?: Rule[], deny_if?: Rule[], limits?: Limit[]}} ToolRules */
/** @typedef {{default?: string, description?: string, hide?: string[],
 *   sets?: Record<string, object>, tools?: Record<string, ToolRules>}} PolicyDocument */

/** A value that takes more characters is left out of the plain wording. */
const PLAIN_CHARS = 60;

/** @type {(value: unknown) => string} */
function briefly(value) {
  const json = JSON.stringify(value);
  if (json.length <= PLAIN_CHARS) return json;
  if (Array.isArray(value)) return `${value.length} listed values`;
  return typeof value === "string" ? "the policy's pattern" : "the policy's list";
}

/** @type {(rule: Rule, spell?: (value: unknown) => string) => string} */
const inWords = ({ conditions = [], marked, refused_by }, spell = JSON.stringify) =>
  conditions
    .map(({ path, op, value, value_from, sum }) => {
      const subject =
        (sum ? "the sum of " : "") +
        path
          .replace(/^args$/, "the call")
          .replace(/^args\./, "")
          .replace(/^seen\.(.*)/, "the $1 data that you received, in bytes,");
      if (op === "integer") return `${subject} is ${value ? "an integer" : "a fraction"}`;
      return op === "exists"
        ? `${subject} is ${value === false ? "missing" : "given"}`
        : `${subject} ${OPERATORS[op] ?? OTHER_OPERATORS[op] ?? op} ${value_from ?? spell(value)}`;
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

/** @type {(rule: Rule) => string} */
function denyIfInWords(rule) {
  const { each, ask } = rule;
  const element = each ? `, for one element of ${each.replace(/^args\.|\[\*\]$/g, "")},` : "";
  const when = inWords(rule)
    ? `${ask ? "with approval" : "not"} if${element} ${inWords(rule)}`
    : "always with approval";
  return when + termsOf(rule);
}

/** A tool's rules for its user, a sentence for each. A rule's message stands for its conditions.
 * @type {(tool: ToolRules) => string[]} */
export function plainRules({ deny, require = [], deny_if = [] }) {
  if (deny !== undefined) return ["Denied"];
  const required = require.map((rule) =>
    rule.on_deny ? `Some calls are denied: ${rule.on_deny}` : `Only if ${inWords(rule, briefly)}`,
  );
  const stopped = deny_if.map((rule) => {
    const effect = rule.ask ? `need approval${termsOf(rule, "you")}` : "are denied";
    if (!inWords(rule)) return `All calls ${effect}`;
    return rule.on_deny
      ? `Some calls ${effect}: ${rule.on_deny}`
      : `Calls ${effect} if ${inWords(rule, briefly)}`;
  });
  return [...new Set([...required, ...stopped])];
}

/** The conditions on a tool's calls, a phrase for each.
 * @type {(tool: ToolRules) => string[]} */
const conditionsOf = ({ only, require = [], deny_if = [] }) => [
  ...require.map((rule) => `only if ${inWords(rule)}`),
  ...deny_if.map(denyIfInWords),
  ...(only ? [only.length ? `with no arguments but ${only.join(", ")}` : "with no arguments"] : []),
];

/** Fields that have no wording are shown as JSON, so that nothing is left out.
 * @type {(fields: object) => Child} */
const asJson = (fields) =>
  Object.entries(fields).map(([name, value]) =>
    box("", span("faint", `${name}: `), el("code", {}, foreign(JSON.stringify(value)))),
  );

/** @type {(tool: ToolRules) => Child} */
function conditionCell(tool) {
  const { deny, only, require, deny_if, limits, ...others } = tool;
  return [
    deny && box("faint", foreign(deny)),
    conditionsOf(tool).map((text) => box("", foreign(text[0].toUpperCase() + text.slice(1)))),
    asJson(others),
  ];
}

/** @type {(limit: Limit) => Child} */
const limitCell = ({ counter, max, window, scope, ...others }) =>
  box(
    "",
    `${JSON.stringify(max)} ${counter} per ${window}`,
    scope && span("faint", ` (${scope})`),
    asJson(others),
  );

/** @type {(tool: ToolRules) => [Tone, string]} */
function decisionOf(tool) {
  if (tool.deny !== undefined) return ["deny", "Denied"];
  if ([tool.deny_if, tool.limits].flat().some((rule) => rule?.ask)) return ["ask", "Approval"];
  return ["neutral", conditionsOf(tool).length ? "Conditional" : "Allowed"];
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
          "Conditions",
          ({ rules }) => conditionsOf(rules).join(" "),
          ({ rules }) => conditionCell(rules),
        ],
        [
          "Limits",
          ({ rules }) => rules.limits?.[0]?.counter,
          ({ rules }) => rules.limits?.map(limitCell),
        ],
      ],
      null,
      { pageRows: 100 },
    ),
    asJson(others),
  ];
}
