// The form for the facts that a recommended policy is generated with. They travel in the URL.

import { filters } from "./actions.js";
import { checkbox, details, el, field, line } from "./dom.js";
import { parseExactly } from "./json.js";

/** The label and an example of each field. */
const FIELDS = {
  domains: ["Your domains", "example.com, example.org"],
  work_folders: ["Work folders on the server", "/srv/work"],
  base_folder: ["Base of relative paths", "/srv/work"],
  max_amount: ["Largest amount without approval", "100"],
  daily_budget: ["Daily budget of each user", "500"],
  currency: ["Currency of these amounts", "EUR"],
  costs: ["Amounts of tools that name none", "book_room=80"],
  classes: ["Corrected classes", "hand_over=write, export=read+send"],
  roles: ["Corrected roles of arguments", "pay=money:total, copy=written:from+to"],
  signed_links: ["Tools whose signed links pass", "get_upload_url"],
};

/** @type {(text?: string) => string[]} */
const items = (text = "") => text.split(",").flatMap((item) => item.trim() || []);

/** @type {(text?: string) => unknown} */
function amount(text = "") {
  if (!text.trim()) return undefined;
  if (!/^\s*(0|[1-9]\d*)(\.\d+)?\s*$/.test(text))
    throw new Error(`"${text}" is not an amount. Write it as in 1250.50.`);
  return parseExactly(text);
}

/** @type {(text: string | undefined, read: (value: string) => unknown) => object} */
const pairs = (text, read) =>
  Object.fromEntries(
    items(text).map((item) => {
      const [tool, value] = item.split("=").map((part) => part.trim());
      if (!value) throw new Error(`"${item}" has no value. Write it as TOOL=VALUE.`);
      return [tool, read(value)];
    }),
  );

/** @type {(text?: string) => Record<string, Record<string, string[]>>} */
function roles(text) {
  /** @type {Map<string, Record<string, string[]>>} */
  const all = new Map();
  for (const item of items(text)) {
    const [, tool, role, names] = /^(.+?)\s*=\s*(\w+)\s*:(.*)$/.exec(item) ?? [];
    if (!tool) throw new Error(`"${item}" names no role. Write it as TOOL=ROLE:ARGUMENT.`);
    all.set(tool, { ...all.get(tool), [role]: items(names.replaceAll("+", ",")) });
  }
  return Object.fromEntries(all);
}

/** One text for each role, such as `money:total`.
 * @type {(roles?: Record<string, string[] | undefined>) => string[]} */
export const roleNames = (ofTool = {}) =>
  Object.entries(ofTool).map(([role, names = []]) => `${role}:${names.join("+")}`);

/** The parameters of a recommendation. A submitted form replaces the facts that were kept.
 * @type {(query: View["query"]) => {facts?: string, forget_facts?: boolean}} */
export function factsOf(query) {
  if (!query.adjusted) return {};
  const facts = {
    domains: items(query.domains),
    work_folders: items(query.work_folders),
    base_folder: query.base_folder?.trim() || undefined,
    currency: query.currency?.trim() || undefined,
    roles: roles(query.roles),
    signed_links: items(query.signed_links),
    max_amount: amount(query.max_amount),
    daily_budget: amount(query.daily_budget),
    costs: pairs(query.costs, amount),
    classes: pairs(query.classes, (classes) => classes.split("+")),
  };
  return { facts: JSON.stringify(facts), forget_facts: true };
}

/** @type {(value: unknown) => string} */
function typed(value = "") {
  if (Array.isArray(value)) return value.join(", ");
  if (typeof value !== "object" || !value) return String(value ?? "");
  const entries = Object.entries(value).flatMap(([tool, one]) => {
    const isRoles = one?.constructor === Object;
    return (isRoles ? roleNames(one) : [[one].flat().join("+")]).map((text) => `${tool}=${text}`);
  });
  return entries.join(", ");
}

/** @type {(query: View["query"], used?: Record<string, unknown>) => HTMLElement} */
export function factsForm(query, used) {
  const fields = Object.entries(FIELDS).map(([name, [label, placeholder]]) =>
    field(label, { name, placeholder, value: used ? typed(used[name]) : (query[name] ?? "") }),
  );
  const form = filters(
    "add-server",
    "Generate again",
    el("input", { type: "hidden", name: "name", value: query.name }),
    el("input", { type: "hidden", name: "adjusted", value: "yes" }),
    fields,
    checkbox("Allow only tools that read", { name: "read_only", checked: !!query.read_only }),
  );
  const part = details(
    "Adjust this policy",
    line("With facts about your organisation, ordinary calls need no approval."),
    form,
  );
  part.open = !used || Object.keys(used).length > 0 || !!query.read_only;
  return part;
}
