// The Policies page: the active policies, and the setting for two-person approval.

import { action, filters, refresh } from "./actions.js";
import { api, may } from "./api.js";
import { choice, counted, field, heading, line, link, section, table, time } from "./dom.js";

const MEANS = {
  never: "An administrator can change a policy without approval.",
  loosens: "A stricter policy is applied immediately. Any other change requires approval.",
  always: "Every policy change requires approval.",
  everything: "Every change requires approval, unless it only takes access away.",
};
const OPTIONS = {
  never: "No changes (never)",
  loosens: "All but stricter policies (loosens)",
  always: "All policy changes (always)",
  everything: "Changes of any kind (everything)",
};

/** @type {Page} */
export async function page(view) {
  if (view.query.name) return (await import("./editor.js")).page(view);
  /** @type {[Api["Policy"][], Api["SecondPersonSetting"]]} */
  const [all, { setting, approvers }] = await Promise.all([api("policies"), api("second-person")]);
  const rows = all.map(({ name, revision, applied, digest }) => [
    link(name, "policies", { name }),
    `${revision}`,
    time(applied),
    digest.slice(0, 12),
  ]);
  const change = action({
    label: "Save setting",
    fields: choice(
      "Changes that require approval",
      Object.keys(MEANS),
      { name: "setting", value: setting },
      OPTIONS,
    ),
    words: (values) => ["two-person", values.setting],
    run: async (body) => {
      const { request } = await api("second-person", { method: "PUT", body });
      return refresh(
        request
          ? link("The change is pending approval.", "approvals", { id: request })
          : "Setting saved.",
      );
    },
  });
  return [
    heading(`${counted(all.length, "policy is", "policies are")} active`),
    section(
      "Policies",
      table(["Name", "Revision", "Applied", "Digest"], rows),
      may(view.me, "approver") &&
        filters(
          "policies",
          "Create draft",
          field("New policy name", { name: "name", required: true }),
        ),
    ),
    section(
      "Two-person approval",
      line(MEANS[setting]),
      approvers < 2 &&
        line(
          "Two-person approval needs at least two users with the approver or administrator role.",
        ),
      may(view.me, "administrator") && change,
    ),
  ];
}
