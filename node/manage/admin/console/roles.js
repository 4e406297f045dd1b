// The Roles page: who can use the admin API and the console, and for what.

import { command, dialogButton, flags, managed, refresh, shownOnce } from "./actions.js";
import { api, may, path } from "./api.js";
import { address, box, choice, field, foreign, line, link, names, time } from "./dom.js";
import { badge, panel, title } from "./layout.js";
import { paged, pageOf, tableOptions } from "./paging.js";
import { dataTable } from "./table.js";

const ROLES = {
  reader: "Reader: sees everything but secrets and payloads",
  responder: "Responder: also places locks",
  auditor: "Auditor: also reads arguments and results",
  approver: "Approver: also decides on requests",
  administrator: "Administrator: changes anything",
  monitor: "Monitor: reads metrics and status",
  backup: "Backup: takes backups",
  member: "Member: has only the further roles",
};

/** @type {(holder?: Api["RoleHolder"]) => Child} */
const roleFields = (holder) => [
  choice("Role", Object.keys(ROLES), { name: "role", value: holder?.role ?? "reader" }, ROLES),
  field("Limit an approver to these servers (optional)", {
    name: "servers",
    value: holder?.servers?.join(", ") ?? "",
  }),
  field("Further roles, such as approver@payments (optional)", {
    name: "further",
    value: holder?.further_roles?.join(", ") ?? "",
  }),
];

/** @type {(verb: string, values: Record<string, string>) => (string | undefined)[]} */
const roleWords = (verb, { person: user, servers, further, role, ...rest }) => [
  "role",
  verb,
  user || "NAME",
  ...[role, ...names(further)].map((one) => (one === "member" ? undefined : `--role=${one}`)),
  ...flags(rest),
  ...names(servers).map((one) => `--server=${one}`),
];

/** @param {Record<string, string>} values */
const bodyOf = ({ role, servers, further }) => ({
  role: /** @type {Api["RoleChange"]["role"]} */ (role),
  servers: names(servers),
  further_roles: names(further),
});

/** In the two-person mode `everything`, nobody sees another user's token.
 * @type {() => Promise<Child>} */
async function tokenHashField() {
  const { setting } = await api("second-person");
  return (
    setting === "everything" && [
      field("Hash of the user's own token", { name: "token-hash" }),
      box(
        "faint",
        "Under two-person approval, the user makes a token and its hash with ",
        command("role", "token"),
        ". Without a hash, they can sign in only through SSO.",
      ),
    ]
  );
}

/** @type {(holder: Api["RoleHolder"]) => Child} */
const newToken = ({ token }) =>
  token ? shownOnce(token) : refresh("Role saved. No token was made.");

/** @type {Page} */
export async function page({ query, me }) {
  const [found, warning] = await Promise.all([
    api(address("admins", pageOf(query))),
    managed("role"),
  ]);
  const isAdministrator = may(me, "administer");
  const add = dialogButton("Assign role", "primary", async () => ({
    label: "Assign and create token",
    fields: [
      field("User", { name: "person", required: true }),
      roleFields(),
      field("Valid for", { name: "expires", value: "90d", required: true }),
      await tokenHashField(),
    ],
    words: (values) => roleWords("add", values),
    run: (values) =>
      api("admins", {
        body: {
          person: values.person,
          expires: values.expires,
          token_hash: values["token-hash"] || undefined,
          ...bodyOf(values),
        },
      }).then(newToken),
  }));
  const table = dataTable(
    found.items,
    [
      [
        "User",
        ({ person: user }) => user,
        ({ person: user }) => link(foreign(user), "users", { name: user }),
      ],
      [
        "Role",
        ({ role, servers, further_roles: further = [] }) =>
          [servers?.length ? `${role} for ${servers.join(", ")}` : role, ...further].join(", "),
      ],
      [
        "Source",
        ({ person: user, from_sso }) =>
          from_sso ? "SSO rules" : warning(user) ? "Configuration files" : "Assigned",
      ],
      [
        "Expires",
        ({ expires }) => expires,
        ({ expires }) => [
          time(expires),
          Date.parse(expires) < Date.now() && [" ", badge("unsure", "Expired")],
        ],
      ],
      ["", () => null, (holder) => isAdministrator && box("bar", changeButtons(holder, warning))],
    ],
    "No roles yet. Until then, only a node's admin.token can sign in.",
    tableOptions(query, found),
  );
  return [
    title(
      "Roles",
      "A role gives a user access to this console and the admin API.",
      isAdministrator && add,
    ),
    panel(paged("roles", query, found, table)),
  ];
}

/** @type {(holder: Api["RoleHolder"], warning: (name: string) => Child) => Child} */
function changeButtons(holder, warning) {
  const { person: user, revision } = holder;
  const route = path("admins", user);
  return [
    !holder.from_sso && [
      dialogButton("Change", "", () => ({
        title: ["Change the role of ", foreign(user)],
        about: warning(user),
        label: "Save role",
        fields: [
          roleFields(holder),
          field("Valid from now for (optional)", { name: "expires", placeholder: "Unchanged" }),
        ],
        words: (values) => roleWords("set", { ...values, person: user }),
        run: (values) =>
          api(route, {
            method: "PUT",
            body: { ...bodyOf(values), expires: values.expires || undefined },
            revision,
          }).then(() => refresh("Role changed.")),
      })),
      dialogButton("Rotate token", "", async () => ({
        about: line(
          "The current token of ",
          foreign(user),
          " stops working, and their console sessions end.",
          Date.parse(holder.expires) < Date.now() &&
            " This also renews the expired role for 90 days.",
        ),
        label: "Create new token",
        danger: true,
        fields: await tokenHashField(),
        words: (values) => ["role", "rotate", user, ...flags(values)],
        run: (values) =>
          api(`${route}/rotate`, { body: { token_hash: values["token-hash"] || undefined } }).then(
            newToken,
          ),
      })),
    ],
    dialogButton("Remove", "danger", () => ({
      title: ["Remove the role of ", foreign(user), "?"],
      about: [
        warning(user),
        line(
          "Their token and console sessions stop working. Their grants stay.",
          holder.from_sso && " The SSO rules give the role again at the next sign-in.",
        ),
      ],
      label: "Remove role",
      words: () => ["role", "remove", user],
      run: () => api(route, { method: "DELETE", revision }).then(() => refresh("Role removed.")),
    })),
  ];
}
