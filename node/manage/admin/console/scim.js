// The SCIM section of the SSO page: provisioning by the identity provider, and its mapped groups.

import { allManaged, dialogButton, refresh, shownOnce } from "./actions.js";
import { api, may } from "./api.js";
import { facts, field, foreign, line, lines, number, textField } from "./dom.js";
import { badge, card, empty } from "./layout.js";
import { dataTable } from "./table.js";

/** @type {(me: Viewer) => Promise<Child>} */
export async function scimCard(me) {
  const status = await api("scim");
  const { enabled, groups, refused = [], not_provisioned = [] } = status;
  const buttons = [enabled && [tokenButton(), disableButton(status)], editButton(status)];
  return card(
    "SCIM provisioning",
    may(me, "administer") && buttons,
    await allManaged({ scim: "the SCIM setting" }),
    !enabled && empty("SCIM is off."),
    (enabled || status.suspended_users > 0) &&
      facts({
        "Base URL": status.url,
        Token: status.has_token ? "Issued" : badge("unsure", "None"),
        "Active users": number(status.active_users),
        "Suspended users": number(status.suspended_users),
        Groups: number(status.provisioned_groups),
      }),
    enabled &&
      dataTable(
        groups,
        [
          ["Mapped group", (group) => group.display_name, (group) => foreign(group.display_name)],
          ["Name in rules", ({ name }) => name],
          [
            "Members",
            ({ members }) => members,
            ({ members }) =>
              typeof members === "number" ? number(members) : badge("unsure", "Not provisioned"),
          ],
        ],
        "No group is mapped, so users keep the groups from their sign-in.",
      ),
    refused.length > 0 &&
      dataTable(
        refused,
        [
          ["Refused write", (write) => write.request],
          ["User or group", (write) => write.name, (write) => foreign(write.name)],
          ["Reason", (write) => write.reason, (write) => foreign(write.reason)],
          ["Time", (write) => write.time],
        ],
        "",
      ),
    not_provisioned.length > 0 &&
      dataTable(
        not_provisioned,
        [["Has access, and is not provisioned", (user) => user, (user) => foreign(user)]],
        "",
      ),
  );
}

/** Reads lines of `GROUP` or `GROUP=NAME`.
 * @type {(text?: string) => Record<string, string>} */
const mapping = (text) =>
  Object.fromEntries(
    lines(text).map((one) => {
      const at = one.lastIndexOf("=");
      return at < 0 ? [one, one] : [one.slice(0, at).trim(), one.slice(at + 1).trim()];
    }),
  );

/** @type {(status: Api["ScimStatus"]) => Child} */
const editButton = (status) =>
  dialogButton(status.enabled ? "Map groups" : "Enable SCIM", "", () => ({
    about: line("The identity provider suspends users and fills the mapped groups."),
    label: "Save SCIM setting",
    fields: textField("Groups, one a line, such as Helpdesk=support", {
      name: "groups",
      value: status.groups.map(({ display_name, name }) => `${display_name}=${name}`).join("\n"),
      rows: 8,
    }),
    words: ({ groups }) => [
      "scim",
      "enable",
      ...lines(groups).map((one) => `--group=${one}`),
      ...status.groups
        .filter(({ display_name }) => !(display_name in mapping(groups)))
        .map(({ display_name }) => `--without-group=${display_name}`),
    ],
    run: async ({ groups }) => {
      const body = { enabled: true, groups: mapping(groups) };
      await api("scim", { method: "PUT", body, revision: status.revision });
      return refresh("SCIM setting saved.");
    },
  }));

/** @type {(status: Api["ScimStatus"]) => Child} */
const disableButton = ({ groups, revision }) =>
  dialogButton("Disable SCIM", "danger", () => ({
    title: "Disable SCIM?",
    about: line(
      "The token is deleted, and deactivations no longer arrive. Suspended users stay suspended.",
    ),
    label: "Disable SCIM",
    words: () => ["scim", "disable"],
    run: () => {
      const kept = Object.fromEntries(groups.map((group) => [group.display_name, group.name]));
      const body = { enabled: false, groups: kept };
      return api("scim", { method: "PUT", body, revision }).then(() => refresh("SCIM disabled."));
    },
  }));

const tokenButton = () =>
  dialogButton("Issue token", "", () => ({
    about: line(
      "The previous token stops working immediately. If all changes need approval, enter the hash that the provider's administrator has generated.",
    ),
    label: "Issue SCIM token",
    fields: field("Token hash (optional)", { name: "hash" }),
    words: ({ hash }) => ["scim", "token", hash && `--token-hash=${hash}`],
    run: async ({ hash }) => {
      const { token } = await api("scim/token", { body: { token_hash: hash || null } });
      return token ? shownOnce(token) : refresh("SCIM token replaced.");
    },
  }));
