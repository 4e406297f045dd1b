// The results of the header's search field.

import { api, centralApi, ifMissing, path } from "./api.js";
import { address, foreign, line, link, section } from "./dom.js";
import { title } from "./layout.js";
import { dataTable } from "./table.js";

/** @type {Page} */
export async function page({ query }) {
  const wanted = (query.q ?? "").trim();
  const [servers, policies, users, usage] = await Promise.all([
    api("servers"),
    api("policies"),
    centralApi(address("owners", { find: wanted, limit: 100 }), undefined),
    api(address("usage", { find: wanted })),
  ]);
  /** @type {(kind: string, page: string, all: {name: string}[]) => {kind: string, page: string, name: string}[]} */
  const results = (kind, page, all) => all.map(({ name }) => ({ kind, page, name }));
  const found = [
    ...results("Server", "servers", servers),
    ...results("Policy", "policies", policies),
    ...results("User", "users", users?.items ?? []),
  ].filter(({ name }) => name.toLowerCase().includes(wanted.toLowerCase()));
  if (/^usr_\w+$/.test(wanted)) {
    const user = await centralApi(path("owners", wanted), undefined).catch(ifMissing);
    if (user) found.push({ kind: "User", page: "users", name: user.name });
  }
  found.push(
    ...results(
      "Grant",
      "grants",
      usage.grants.map(({ grant }) => grant),
    ),
  );
  return [
    title(["Search: ", foreign(wanted)], "The servers, users, grants and calls that match."),
    section(
      "Objects",
      dataTable(
        found,
        [
          ["Name", ({ name }) => name, ({ name, page }) => link(foreign(name), page, { name })],
          ["Type", ({ kind }) => kind],
        ],
        "No server, policy, user or grant matches.",
        { hasFilter: false },
      ),
      users?.after && line(link("All matching users", "users", { find: wanted })),
      /^[a-z\d]{6,}$/.test(wanted) &&
        line(link("Open the approval request with this ID", "approvals", { id: wanted })),
      usage.after && line(link("All matching grants", "grants", { find: wanted })),
    ),
    section(
      "Audit log",
      /^[\da-f-]{8,36}$/i.test(wanted) &&
        line(link("Open the call with this ID", "call", { id: wanted })),
      line(link("Calls to a tool with this name", "audit-log", { tool: wanted })),
    ),
  ];
}
