// Policies: which are in force, and who must agree to a change.

import { action, filters, refresh } from "./actions.js";
import { api, may } from "./api.js";
import { choice, counted, field, heading, line, link, section, table, time } from "./dom.js";

const MEANS = {
  never: "An administrator changes a policy alone.",
  loosens: "A stricter policy is in force at once. Any other waits for a second person.",
  always: "Every change waits for a second person.",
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
    label: "Set it",
    fields: choice("A second person", Object.keys(MEANS), { name: "setting", value: setting }),
    words: (values) => ["policy", "second-person", values.setting],
    run: async (body) => {
      const { request } = await api("second-person", { method: "PUT", body });
      return refresh(
        request
          ? link("The change waits for a second person.", "approvals", { id: request })
          : "It is set.",
      );
    },
  });
  return [
    heading(`${counted(all.length, "policy is", "policies are")} in force`),
    section(
      "Policies",
      table(["Name", "Revision", "Since", "Digest"], rows),
      may(view.me, "approver") &&
        filters(
          "policies",
          field("A draft for a new policy, named", { name: "name", required: true }),
        ),
    ),
    section(
      "A second person",
      line(MEANS[setting]),
      approvers < 2 &&
        line("Fewer than two people may approve, so “never” is the setting that works."),
      may(view.me, "administrator") && change,
    ),
  ];
}
