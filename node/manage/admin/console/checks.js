// The external checks on the Settings page.

import { dialogButton, flags, refresh } from "./actions.js";
import { api, path } from "./api.js";
import { box, choice, field, foreign, line } from "./dom.js";
import { badge, card } from "./layout.js";
import { dataTable } from "./table.js";

/** @type {(mayChange: boolean) => Promise<Child>} */
export async function checks(mayChange) {
  const all = await api("checks");
  return card(
    "External checks",
    mayChange && dialogButton("Add check", "", addDialog),
    dataTable(
      all,
      [
        ["Name", ({ name }) => name],
        ["URL", ({ settings }) => settings.url, ({ settings }) => foreign(settings.url)],
        [
          "Mode",
          ({ settings }) => String(settings.record_only),
          ({ settings }) => (settings.record_only ? badge("ask", "Record only") : "Enforced"),
        ],
        ["Policies", ({ policies }) => policies.join(", ")],
        ["", () => null, (check) => mayChange && box("bar", changeButtons(check))],
      ],
      "No checks yet. With one, a policy can ask your own decision point about a call or a result.",
    ),
  );
}

/** @type {() => import("./actions.js").Dialog} */
const addDialog = () => ({
  label: "Add check",
  fields: [
    field("Name", { name: "name", required: true }),
    field("URL of the AuthZEN evaluation endpoint", { name: "url", required: true }),
    field("Stored credential (optional)", { name: "credential" }),
    choice("Mode", ["enforce", "record-only"], { name: "mode" }),
  ],
  words: ({ name, ...values }) => ["check", "add", name || "NAME", ...flags(values)],
  run: async ({ name, url, credential, mode }) => {
    const body = { url, credential: credential || undefined, record_only: mode !== "enforce" };
    await api(path("checks", name), { method: "PUT", body, revision: 0 });
    return refresh("Check added.");
  },
});

/** @type {(check: Api["CheckStatus"]) => Child} */
function changeButtons({ name, revision, settings }) {
  const body = { ...settings, record_only: !settings.record_only };
  const label = body.record_only ? "Only record" : "Enforce";
  const about = body.record_only ? "It then stops no call." : "Calls then need its decision.";
  return [
    dialogButton(label, "", () => ({
      title: `${label} ${name}?`,
      about: line(about),
      label,
      words: () => ["check", "set", name, "--mode", body.record_only ? "record-only" : "enforce"],
      run: () =>
        api(path("checks", name), { method: "PUT", body, revision }).then(() => refresh("Saved.")),
    })),
    dialogButton("Remove", "danger", () => ({
      title: `Remove ${name}?`,
      label: "Remove check",
      words: () => ["check", "remove", name],
      run: () =>
        api(path("checks", name), { method: "DELETE", revision }).then(() => refresh("Removed.")),
    })),
  ];
}
