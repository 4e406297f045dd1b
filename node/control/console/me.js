// The My access page, where users see and manage their own grants.

import { action, copyable } from "./actions.js";
import { api, path, signIn, takeCode } from "./api.js";
import { limitsLeft } from "./charts.js";
import {
  box,
  button,
  choice,
  counted,
  facts,
  field,
  fill,
  foreign,
  heading,
  line,
  problem,
  prose,
  section,
  table,
  time,
} from "./dom.js";

const [, main] = document.body.children;
/** @type {Record<string, string>} */
const OPERATORS = {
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
  not_contains: "does not contain",
  url_in: "is a URL under",
  path_in: "is a path under",
};

/** @typedef {{conditions: {path: string, op: string, value?: unknown}[], ask?: string}} Rule */
/** @type {(rule: Rule) => string} */
const inWords = ({ conditions }) =>
  conditions
    .map(({ path, op, value }) => {
      const subject = path
        .replace(/^args\./, "")
        .replace(/^seen\.(.*)/, "the $1 data that you received, in bytes,");
      if (op === "integer") return `${subject} is ${value ? "an integer" : "a fraction"}`;
      return op === "exists"
        ? `${subject} is ${value === false ? "missing" : "given"}`
        : `${subject} ${OPERATORS[op] ?? op} ${JSON.stringify(value)}`;
    })
    .join(" and ");

/** @type {(tool: {deny?: string, only?: string[], require?: Rule[], deny_if?: Rule[]}) => string} */
function allowance({ deny, only, require = [], deny_if = [] }) {
  const parts = [
    ...require.map((rule) => `only if ${inWords(rule)}`),
    ...deny_if.map((rule) => `${rule.ask ? "with approval" : "not"} if ${inWords(rule)}`),
  ];
  if (only) parts.push(`with no arguments but ${only.join(", ") || "none"}`);
  return deny === undefined ? parts.join("; ") : "never";
}

/** @type {(token: string) => Child} */
const shownToken = (token) => [
  line("This is your token. It is shown only once."),
  copyable(token, "token"),
];

/** @type {(own: Api["OwnGrant"], token?: string) => Child} */
function connection({ usage: { grant, is_of_sign_ins }, clients }, token) {
  if (is_of_sign_ins)
    return [
      line("Add this URL to your MCP client. The client will ask you to sign in."),
      copyable(`${location.origin}/mcp/${grant.server}`, "URL"),
    ];
  const [lines, secret] = [box("stack"), box("stack", token && shownToken(token))];
  /** @type {(chosen: Api["ClientLines"]) => unknown} */
  const show = (chosen) =>
    fill(
      lines,
      line(prose(chosen.place)),
      copyable(chosen.text, "configuration"),
      line(prose(chosen.token)),
    );
  show(clients[0]);
  const renew = action({
    label: "Rotate token",
    warning: "Rotate the token? Your current token will stop working immediately.",
    run: async (body) => {
      fill(secret, shownToken((await api(path("grants", grant.id, "token"), { body })).token));
      return "Your new token is shown above.";
    },
  });
  return [
    secret,
    renew,
    box(
      "bar",
      choice(
        "Your client",
        clients.map(({ client }) => client),
        {
          onchange: ({ target }) =>
            target instanceof HTMLSelectElement && show(clients[target.selectedIndex]),
        },
      ),
    ),
    lines,
  ];
}

/** @type {(own: Api["OwnGrant"], token?: string) => Child} */
function card(own, token) {
  const { grant, limits } = own.usage;
  const rulesOf = /** @type {Record<string, Parameters<typeof allowance>[0]>} */ (own.tools);
  const { "*": all = {}, ...named } = rulesOf;
  const tools = Object.entries(named).map(([name, rules]) => [
    foreign(name),
    allowance(rules) || "yes",
  ]);
  tools.push(["Other tools", own.allows_others ? "yes, unless they are hidden" : "no"]);
  if (allowance(all)) tools.push(["Every tool", allowance(all)]);
  const keys = Object.entries(own.keys).map(([name, isStored]) =>
    action({
      label: "Store key",
      fields: field(
        `Your key ${name} (${isStored ? "replaces the stored key" : "not stored yet"})`,
        { name: "value", type: "password", required: true, autocomplete: "off" },
      ),
      run: (body) =>
        api(path("grants", grant.id, "keys", name), { method: "PUT", body }).then(
          () => "Key stored. It is not shown to anyone.",
        ),
    }),
  );
  const giveBack = action({
    label: "Revoke grant",
    warning: "Revoke this grant? Only an administrator can give you this access again.",
    run: () => api(path("grants", grant.id), { method: "DELETE" }).then(() => show(false)),
  });
  return section(
    `${grant.server || "All servers"}: ${grant.name}`,
    facts({
      [grant.status === "expired" ? "Expired" : "Expires"]: time(grant.expires),
      Limits: limitsLeft(limits),
    }),
    table(["Tool", "Allowed"], tools),
    connection(own, token),
    keys,
    giveBack,
  );
}

/** @type {(collects: boolean) => Promise<undefined>} */
async function show(collects) {
  /** @type {Api["OwnGrant"][]} */
  const grants = await api("grants");
  const made =
    collects &&
    grants[0] &&
    (await api(path("grants", grants[0].usage.grant.id, "token"), { body: {} }));
  const title = heading(`You have ${counted(grants.length, "grant")}`);
  fill(
    main,
    title,
    grants.map((own) => card(own, made?.token)),
    line(
      button("Sign out", () =>
        api("session", { method: "DELETE" }).finally(() => location.reload()),
      ),
    ),
  );
  title.focus();
}

/** @type {() => Promise<unknown>} */
async function start() {
  const { code, verifier, error } = takeCode();
  const begin = () => api("session", { body: { code, verifier } });
  if (error) await signIn(error);
  // Programs that scan mail open links too, so only a press on the button uses this one up.
  if (code && !verifier)
    return fill(
      main,
      heading("Your grant is ready"),
      line("This link works only once."),
      action({ label: "Collect my token", run: () => begin().then(() => show(true)) }),
    );
  if (code) await begin();
  return show(false);
}

const open = () =>
  start().catch((error) => fill(main, heading("My access cannot be shown"), problem(error)));
addEventListener("hashchange", open);
open();
