// The trusted issuers on the Settings page, whose JWTs are accepted in place of tokens.

import { dialogButton, flags, refresh } from "./actions.js";
import { api, path } from "./api.js";
import { box, choice, field, foreign, line } from "./dom.js";
import { badge, card } from "./layout.js";
import { dataTable } from "./table.js";

/** @type {Record<string, string>} */
const USES = {
  workload: "Workloads",
  client: "One OAuth client",
  id_jag: "SSO users (ID-JAG)",
};

/** @type {(mayChange: boolean) => Promise<Child>} */
export async function issuers(mayChange) {
  const all = await api("issuers");
  return card(
    "Trusted issuers",
    mayChange && dialogButton("Add issuer", "", addDialog),
    dataTable(
      all,
      [
        ["Name", ({ name }) => name],
        ["Use", ({ settings }) => USES[settings.use ?? "workload"]],
        ["Issuer", ({ settings }) => settings.issuer, ({ settings }) => foreign(settings.issuer)],
        [
          "Audience",
          ({ settings }) => settings.audience,
          ({ settings }) => foreign(settings.audience),
        ],
        ["Rules", ({ settings }) => settings.rules?.length ?? 0, rules],
        [
          "Keys",
          ({ keys }) => keys,
          ({ keys, error }) => [
            String(keys),
            error && [" ", badge("deny", "Cannot fetch"), " ", foreign(error)],
          ],
        ],
        ["", () => null, (issuer) => mayChange && box("bar", changeButtons(issuer))],
      ],
      "No trusted issuers yet. With one, a workload calls with its own JWT and stores no token.",
    ),
  );
}

/** @type {(issuer: Api["IssuerStatus"]) => Child} */
const rules = ({ settings, warnings }) => [
  (settings.rules ?? []).map(({ subject, claims, grant }) => {
    const more = Object.entries(claims ?? {}).map(([name, value]) => `, ${name}=${value}`);
    return line(foreign(subject + more.join("")), " → ", foreign(grant));
  }),
  warnings.map((warning) => line(badge("deny", "No grant"), " ", foreign(warning))),
];

/** @type {() => import("./actions.js").Dialog} */
const addDialog = () => ({
  label: "Add issuer",
  fields: [
    field("Name", { name: "name", required: true }),
    choice("Use", Object.keys(USES), { name: "use" }, USES),
    field("Issuer (the exact value of iss)", { name: "issuer", required: true }),
    field("Audience", { name: "audience", required: true }),
    field("URL of the keys (optional; OIDC discovery by default)", { name: "jwks-url" }),
    field("Private network of that URL (optional)", { name: "network" }),
    field("Longest lifetime of a JWT", { name: "max-lifetime", value: "1h", required: true }),
  ],
  words: ({ name, ...values }) => ["issuer", "add", name || "NAME", ...flags(values)],
  run: async (values) => {
    const body = {
      issuer: values.issuer,
      use: /** @type {Api["IssuerConfig"]["use"]} */ (values.use),
      audience: values.audience,
      jwks_url: values["jwks-url"] || undefined,
      networks: values.network ? [values.network] : [],
      max_lifetime: values["max-lifetime"],
    };
    await api(path("issuers", values.name), { method: "PUT", body, revision: 0 });
    return refresh("Issuer added.");
  },
});

/** @type {(issuer: Api["IssuerStatus"]) => Child} */
function changeButtons({ name, revision, settings }) {
  const present = settings.rules ?? [];
  /** @type {(rules: Api["IssuerRuleConfig"][], done: string) => Promise<Child>} */
  const save = (rules, done) =>
    api(path("issuers", name), { method: "PUT", body: { ...settings, rules }, revision }).then(() =>
      refresh(done),
    );
  return [
    settings.use !== "id_jag" &&
      dialogButton("Add rule", "", () => ({
        title: `Add a rule to ${name}`,
        label: "Add rule",
        fields: [
          field("Subject (the exact value of sub)", { name: "subject", required: true }),
          field("Grant that was created for this issuer", { name: "grant", required: true }),
        ],
        words: (values) => ["issuer", "set", name, ...flags(values)],
        run: ({ subject, grant }) => save([...present, { subject, grant }], "Rule added."),
      })),
    present.length > 0 &&
      dialogButton("Remove rules", "", () => ({
        title: `Remove a subject's rules from ${name}`,
        label: "Remove rules",
        fields: choice("Subject", [...new Set(present.map(({ subject }) => subject))], {
          name: "remove-subject",
        }),
        words: (values) => ["issuer", "set", name, ...flags(values)],
        run: (values) =>
          save(
            present.filter(({ subject }) => subject !== values["remove-subject"]),
            "Rules removed.",
          ),
      })),
    dialogButton("Remove", "danger", () => ({
      title: `Remove ${name}?`,
      about: line("Its JWTs are rejected from now on. Its grants stay."),
      label: "Remove issuer",
      words: () => ["issuer", "remove", name],
      run: () =>
        api(path("issuers", name), { method: "DELETE", revision }).then(() =>
          refresh("Issuer removed."),
        ),
    })),
  ];
}
