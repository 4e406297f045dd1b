// Grants: who may do what, until when, and when they last did.

import { action, command, copyable, filters, refresh } from "./actions.js";
import { api, may, path } from "./api.js";
import { limitsLeft } from "./charts.js";
import {
  address,
  choice,
  counted,
  facts,
  field,
  foreign,
  heading,
  line,
  link,
  number,
  section,
  table,
  time,
} from "./dom.js";

/** @type {(grant: Api["Grant"]) => Child} */
const policyOf = ({ policy }) => (policy ? link(policy, "policies", { name: policy }) : "none");

/** @type {Page} */
export async function page(view) {
  const { name, find = "", after, attention } = view.query;
  if (name) return oneGrant(view);
  /** @type {Api["UsagePage"]} */
  const found = await api(address("usage", { find, after, attention }));
  const rows = found.grants.map(({ grant, last_used, limits }) => [
    link(grant.name, "grants", { name: grant.name }),
    foreign(grant.owner),
    grant.server,
    policyOf(grant),
    grant.status === "expired" ? "expired" : time(grant.expires),
    time(last_used) ?? "not in 30 days",
    limitsLeft(limits),
  ]);
  const live = found.grants.filter(({ grant }) => grant.status === "live");
  return [
    heading(
      counted(live.length, "grant is", "grants are"),
      " live",
      (after || found.after || find || attention) && " on this page",
    ),
    filters("grants", field("Name, owner or policy", { name: "find", value: find })),
    section(
      "Grants",
      table(["Name", "Owner", "Server", "Policy", "Until", "Last used", "Limits"], rows),
      found.after && link("The next 100", "grants", { find, attention, after: found.after }),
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
      "A grant needs ",
      link("a server", "servers"),
      " and ",
      link("a policy", "policies"),
      ".",
    );
  return action({
    label: "Make the grant",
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
      field("For", { name: "expires", value: "90d", size: 6 }),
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
          line("Send this link to its owner. It works once, within 72 hours."),
          copyable(made.link, "link"),
        ];
      return [
        line(
          `The token for ${made.endpoint} is shown this once. With the setting people.listen you would get a link for its owner.`,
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
          label: "End it",
          words: () => ["sign-in", "end", one.id],
          run: () =>
            api(path("sign-ins", one.id), { method: "DELETE" }).then(() =>
              refresh("The sign-in has ended."),
            ),
        }),
    ]);
  const seen = Object.entries(person?.seen ?? {}).map(([label, bytes]) =>
    section(
      `Its owner has seen ${number(bytes)} bytes of ${label}`,
      may(me, "approver") &&
        action({
          label: "Set it to 0",
          fields: field("What you have looked at", { name: "reason", required: true }),
          words: ({ reason }) => [
            "owner",
            "review",
            owner ?? id,
            `--label=${label}`,
            `--reason=${reason}`,
          ],
          run: ({ reason }) =>
            api(path("owners", owner ?? id, "review"), { body: { label, reason } }).then(() =>
              refresh("It is reviewed."),
            ),
        }),
    ),
  );
  const extend = action({
    label: "Extend it",
    fields: field("From now on for", { name: "expires", value: "90d" }),
    words: ({ expires }) => ["grant", "extend", name, `--expires=${expires}`],
    run: (body) =>
      api(path("grants", id, "extend"), { body, revision }).then(() => refresh("It is extended.")),
  });
  const revoke = action({
    label: "Revoke it",
    warning: `Revoke ${name} for good?`,
    words: () => ["grant", "revoke", name],
    run: () => api(path("grants", id), { method: "DELETE" }).then(() => refresh("It is revoked.")),
  });
  return [
    heading(`The grant ${name} is ${grant.status.replace("not_yet", "not valid yet")}`),
    section(
      "The grant",
      facts({
        Owner: foreign(owner),
        Server: grant.server,
        Policy: policyOf(grant),
        Endpoint: grant.endpoint,
        Until: time(grant.expires),
        "Last used": time(used?.last_used),
        Limits: limitsLeft(used?.limits ?? []),
      }),
      link("Its records", "book", { grant: id }),
      table(["Signed-in client", "Since", "Refreshed", "Action"], clients),
    ),
    seen,
    mayChange && section("Change it", !used?.is_of_sign_ins && extend, revoke),
  ];
}
