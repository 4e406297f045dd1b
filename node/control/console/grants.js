// The Grants page: list, create, extend and revoke grants, and show their usage.

import { action, command, copyable, filters, refresh } from "./actions.js";
import { api, may, path } from "./api.js";
import { limitsLeft } from "./charts.js";
import {
  address,
  choice,
  counted,
  el,
  facts,
  field,
  foreign,
  heading,
  line,
  link,
  section,
  table,
  time,
} from "./dom.js";

/** @type {(grant: Api["Grant"] | Api["GrantServer"]) => Child} */
const policyOf = ({ policy }) => (policy ? link(policy, "policies", { name: policy }) : "none");

/** Its servers, unless it has only the one that it was created with.
 * @type {(grant: Api["Grant"]) => Api["GrantServer"][]} */
const severalServers = ({ id, servers = [] }) =>
  servers.some((one) => one.grant_id !== id) ? servers : [];

/** @type {Page} */
export async function page(view) {
  const { name, find = "", after, attention } = view.query;
  if (name) return oneGrant(view);
  /** @type {Api["UsagePage"]} */
  const found = await api(address("usage", { find, after, attention }));
  const rows = found.grants.map(({ grant, last_used, limits }) => [
    link(grant.name, "grants", { name: grant.name }),
    foreign(grant.owner),
    severalServers(grant).length > 1 ? `${grant.servers?.length} servers` : grant.server,
    policyOf(grant),
    grant.status === "expired" ? "expired" : time(grant.expires),
    time(last_used) ?? "no calls in the last 30 days",
    limitsLeft(limits),
  ]);
  const live = found.grants.filter(({ grant }) => grant.status === "live");
  return [
    heading(
      counted(live.length, "grant is", "grants are"),
      " active",
      (after || found.after || find || attention) && " on this page",
    ),
    filters(
      "grants",
      "Search grants",
      field("Name, owner or policy", { name: "find", value: find }),
    ),
    section(
      "Grants",
      table(["Name", "Owner", "Server", "Policy", "Expires", "Last used", "Limits"], rows),
      found.after && link("Next 100 grants", "grants", { find, attention, after: found.after }),
      command("grant", "list"),
    ),
    may(view.me, "administrator") && section("New grant", await newGrant()),
  ];
}

/** @type {() => Promise<Child>} */
async function newGrant() {
  /** @type {[Api["Server"][], Api["Policy"][], Api["SignInWays"]]} */
  const [servers, policies, { people }] = await Promise.all([
    api("servers"),
    api("policies"),
    api("session"),
  ]);
  if (!servers.length || !policies.length)
    return line(
      "To create a grant, first add ",
      link("a server", "servers"),
      " and ",
      link("a policy", "policies"),
      ".",
    );
  return action({
    label: "Create grant",
    fields: [
      field("Name", { name: "name", required: true }),
      field("Owner", { name: "owner" }),
      choice(
        "Server",
        servers.map(({ name }) => name),
        { name: "server" },
      ),
      choice(
        "Policy",
        policies.map(({ name }) => name),
        { name: "policy" },
      ),
      field("Valid for", { name: "expires", value: "90d", size: 6 }),
    ],
    words: ({ name, ...flags }) => [
      "grant",
      "create",
      name || "NAME",
      ...Object.entries(flags).map(([flag, value]) => value && `--${flag}=${value}`),
      !!people && "--collect",
    ],
    run: async (values) => {
      /** @type {Api["GrantMade"]} */
      const made = await api("grants", {
        body: { ...values, owner: values.owner || null, collect: !!people },
      });
      if (made.link)
        return [
          line("Send this link to the grant's owner. It works once, within 72 hours."),
          copyable(made.link, "link"),
        ];
      return [
        line(
          `The token for ${made.endpoint} is shown only once. To get a one-time link for the owner instead, set sso.listen.`,
        ),
        copyable(`${made.token}`, "token"),
      ];
    },
  });
}

/** @type {Page} */
async function oneGrant({ query, me }) {
  /** @type {Api["Grant"]} */
  const grant = await api(path("grants", query.name));
  const { id, name, owner, revision } = grant;
  /** @type {[Api["UsagePage"], Api["SignIn"][], Api["Owner"] | undefined]} */
  const [usage, signIns, person] = await Promise.all([
    api(address("usage", { find: name, after: name.slice(0, -1) })),
    owner ? api(address("sign-ins", { owner })) : [],
    api(path("owners", owner ?? id)).catch(() => undefined),
  ]);
  const used = usage.grants.find((one) => one.grant.id === id);
  const mayChange = may(me, "administrator") && !grant.revoked;
  const clients = signIns
    .filter((one) => one.grant === name)
    .map((one) => [
      foreign(one.client),
      time(one.created),
      time(one.refreshed),
      mayChange &&
        action({
          label: "End sign-in",
          words: () => ["sso", "end", one.id],
          run: () =>
            api(path("sign-ins", one.id), { method: "DELETE" }).then(() =>
              refresh("Sign-in ended."),
            ),
        }),
    ]);
  const seen = Object.entries(person?.seen ?? {}).map(([label, bytes]) =>
    section(
      [
        "Labelled data received by ",
        foreign(owner ?? name),
        ` in the last 24 hours: ${counted(bytes, "byte")} of `,
        el("code", {}, label),
      ],
      may(me, "approver") &&
        action({
          label: "Reset counter",
          fields: field("Reason for the reset", { name: "reason", required: true }),
          words: ({ reason }) => [
            "user",
            "reset-label",
            owner ?? id,
            `--label=${label}`,
            `--reason=${reason}`,
          ],
          run: ({ reason }) =>
            api(path("owners", owner ?? id, "review"), { body: { label, reason } }).then(() =>
              refresh("Counter reset."),
            ),
        }),
    ),
  );
  const extend = action({
    label: "Extend grant",
    fields: field("Valid from now for", { name: "expires", value: "90d" }),
    words: ({ expires }) => ["grant", "extend", name, `--expires=${expires}`],
    run: (body) =>
      api(path("grants", id, "extend"), { body, revision }).then(() => refresh("Grant extended.")),
  });
  const revoke = action({
    label: "Revoke grant",
    warning: `Revoke ${name}? This cannot be undone.`,
    words: () => ["grant", "revoke", name],
    run: () => api(path("grants", id), { method: "DELETE" }).then(() => refresh("Grant revoked.")),
  });
  return [
    heading(
      `Grant ${name} is ${grant.status.replace("not_yet", "not valid yet").replace("live", "active")}`,
    ),
    section(
      "Details",
      facts({
        Owner: foreign(owner),
        Server: grant.server,
        Policy: policyOf(grant),
        Endpoint: severalServers(grant).length > 0 ? grant.address : grant.endpoint,
        Expires: time(grant.expires),
        "Last used": time(used?.last_used),
        Limits: limitsLeft(used?.limits ?? []),
      }),
      table(
        ["Prefix", "Server", "Policy"],
        severalServers(grant).map((one) => [one.prefix, one.server, policyOf(one)]),
      ),
      link("View audit records", "audit-log", { grant: id }),
      table(["Signed-in client", "Signed in", "Last refreshed", "Action"], clients),
    ),
    seen,
    mayChange && section("Manage grant", !used?.is_of_sign_ins && extend, revoke),
  ];
}
