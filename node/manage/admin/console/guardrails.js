// The guardrails on the Policies page: policies that calls must pass in addition to their own.

import { allManaged, dialogButton, refresh } from "./actions.js";
import { api, may, path } from "./api.js";
import { box, checkbox, details, field, line, names, prose } from "./dom.js";
import { parseExactly } from "./json.js";
import { card, notice } from "./layout.js";
import { ruleTable } from "./rules.js";
import { dataTable } from "./table.js";

/** @type {(me: Viewer) => Promise<Child>} */
export async function guardrailsCard(me) {
  const guardrails = await api("guardrails");
  const isCentral = may(me, "administrator") && !sessionStorage.team;
  return [
    await allManaged({ guardrails: "guardrail NAME" }),
    card(
      "Guardrails",
      isCentral && attachButton(),
      dataTable(
        guardrails,
        [
          ["Policy", (one) => one.policy, (one) => details(one.policy, rulesOf(one.text))],
          ["Applies to", ({ applies_to }) => places(applies_to)],
          ["", () => null, (one) => isCentral && box("bar", attachButton(one), detachButton(one))],
        ],
        "No guardrails. A guardrail is a policy that calls must pass in addition to their own.",
      ),
    ),
  ];
}

/** @type {(text: string) => Child} */
const rulesOf = (text) => ruleTable(parseExactly(text.replace(/^\ufeff/, "")));

/** @type {(scope: Api["GuardrailConfig"]) => string} */
const places = ({ all, teams = [], servers = [] }) =>
  all ? "All servers" : [...teams.map((team) => `team ${team}`), ...servers].join(", ");

/** @type {(policy: string) => Promise<boolean>} */
async function deniesOtherTools(policy) {
  const { text } = await api(path("policies", policy));
  return parseExactly(`${text}`.replace(/^\ufeff/, "")).default === "deny";
}

/** @type {(old?: Api["AttachedGuardrail"]) => Child} */
const attachButton = (old) =>
  dialogButton(old ? "Change" : "Attach guardrail", "", () => {
    const confirmation = checkbox("Deny every tool that this policy does not list", {
      name: "sure",
    });
    confirmation.hidden = true;
    return {
      label: "Save guardrail",
      fields: [
        field("Policy", {
          name: "policy",
          value: old?.policy ?? "",
          readOnly: !!old,
          required: true,
        }),
        checkbox("All servers", { name: "all", checked: old?.applies_to.all }),
        field("Teams", { name: "teams", value: old?.applies_to.teams?.join(", ") ?? "" }),
        field("Servers", { name: "servers", value: old?.applies_to.servers?.join(", ") ?? "" }),
        confirmation,
      ],
      run: async ({ policy, all, teams, servers, sure }) => {
        const body = { all: !!all, teams: names(teams), servers: names(servers) };
        if (!body.all && !body.teams.length && !body.servers.length)
          throw new Error("Choose all servers, or name teams or servers.");
        if (!sure && (await deniesOtherTools(policy))) {
          confirmation.hidden = false;
          throw new Error(
            `${policy} denies every tool that it does not list, and would do so for all grants there. Confirm that, or set its "default" to "allow" first.`,
          );
        }
        // Only "Change" has shown the present places, so only it may replace them.
        const { warnings } = await (old
          ? api(path("guardrails", policy), { method: "PUT", body })
          : api(path("guardrails", policy, "attach"), { body }));
        return [
          notice("allow", "Guardrail saved."),
          warnings.map((one) => notice("unsure", prose(one))),
        ];
      },
    };
  });

/** @type {(guardrail: Api["AttachedGuardrail"]) => Child} */
const detachButton = ({ policy }) =>
  dialogButton("Detach", "danger", () => ({
    title: `Detach ${policy} everywhere?`,
    about: line("This widens access: calls that only this guardrail stops will pass."),
    label: "Detach guardrail",
    words: () => ["guardrail", "detach", policy],
    run: () =>
      api(path("guardrails", policy), { method: "DELETE" }).then(() =>
        refresh("Guardrail detached."),
      ),
  }));
