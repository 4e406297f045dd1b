// The guardrails on the Policies page: policies that calls must pass in addition to their own.

import { allManaged, dialogButton, filterValues, refresh } from "./actions.js";
import { api, may, path } from "./api.js";
import { box, checkbox, details, el, field, fill, line, names, prose } from "./dom.js";
import { parseExactly } from "./json.js";
import { card, later, notice } from "./layout.js";
import { replayCalls } from "./replay.js";
import { ruleTable } from "./rules.js";
import { dataTable } from "./table.js";

/** A replay begins after this pause in typing. */
const TYPING_MS = 500;

/** @type {(me: Viewer) => Promise<Child>} */
export async function guardrailsCard(me) {
  const guardrails = await api("guardrails");
  const isCentral = may(me, "administer") && !sessionStorage.team;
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
export const places = ({ all, teams = [], servers = [] }) =>
  all ? "All servers" : [...teams.map((team) => `team ${team}`), ...servers].join(", ");

/** @type {(policy: string) => Promise<boolean>} */
async function deniesOtherTools(policy) {
  const { text } = await api(path("policies", policy));
  return parseExactly(`${text}`.replace(/^\ufeff/, "")).default === "deny";
}

/** @type {(values: Record<string, string>) => Api["GuardrailConfig"] | undefined} */
function placesOf({ all, teams = "", servers = "" }) {
  const chosen = { all: !!all, teams: names(teams), servers: names(servers) };
  return chosen.all || chosen.teams.length || chosen.servers.length ? chosen : undefined;
}

/** Replays the guardrail of the surrounding form whenever `fields` change. `isShown` says whether
 * the replay of the present values is on screen.
 * @type {(fields: HTMLElement) => {element: Child, isShown: () => boolean}} */
function replayOf(fields) {
  const element = box("stack");
  /** A node runs few replays at once, so each waits for the one before.
   * @type {Promise<unknown>} */
  let earlier = Promise.resolve();
  let [begun, ended] = [0, 0];
  fields.addEventListener("input", () => {
    const turn = ++begun;
    const form = fields.closest("form");
    const values = form ? filterValues(form) : {};
    const [{ policy }, chosen] = [values, placesOf(values)];
    if (!policy || !chosen) return fill(element);
    const typed = new Promise((done) => setTimeout(done, TYPING_MS));
    const replayed = Promise.all([earlier, typed]).then(async () => {
      if (turn !== begun) return null;
      const { text } = await api(path("policies", policy));
      return replayCalls(policy, `${text}`, "7d", chosen);
    });
    earlier = replayed.catch(() => {}).then(() => (ended = turn));
    fill(element, el("h3", {}, "Replay on the calls of the last 7 days"), later(replayed));
  });
  return { element, isShown: () => ended === begun };
}

/** @type {(old?: Api["AttachedGuardrail"]) => Child} */
const attachButton = (old) =>
  dialogButton(old ? "Change" : "Attach guardrail", "", () => {
    const confirmation = checkbox("Deny every tool that this policy does not list", {
      name: "sure",
    });
    confirmation.hidden = true;
    const chosen = box(
      "fields",
      field("Policy", {
        name: "policy",
        value: old?.policy ?? "",
        readOnly: !!old,
        required: true,
      }),
      checkbox("All servers", { name: "all", checked: old?.applies_to.all }),
      field("Teams", { name: "teams", value: old?.applies_to.teams?.join(", ") ?? "" }),
      field("Servers", { name: "servers", value: old?.applies_to.servers?.join(", ") ?? "" }),
    );
    const replay = replayOf(chosen);
    return {
      label: "Save guardrail",
      isWide: true,
      fields: [chosen, confirmation],
      after: replay.element,
      run: async (values) => {
        const [{ policy, sure }, body] = [values, placesOf(values)];
        if (!body)
          throw new Error("Choose all servers, or name teams or servers.", { cause: "servers" });
        if (!replay.isShown()) throw new Error("Review the replay below first, then save.");
        if (!sure && (await deniesOtherTools(policy))) {
          confirmation.hidden = false;
          throw new Error(
            `${policy} denies every tool that it does not list, and would do so for all grants there. Confirm that, or set its "default" to "allow" first.`,
          );
        }
        // Only "Change" has shown the present places, so only it may replace them.
        const { warnings } = await (old
          ? api(path("guardrails", policy), { method: "PUT", body, revision: old.revision })
          : api(path("guardrails", policy, "attach"), { body }));
        return [
          notice("allow", "Guardrail saved."),
          warnings.map((one) => notice("unsure", prose(one))),
        ];
      },
    };
  });

/** @type {(guardrail: Api["AttachedGuardrail"]) => Child} */
const detachButton = ({ policy, revision }) =>
  dialogButton("Detach", "danger", () => ({
    title: `Detach ${policy} everywhere?`,
    about: line("This widens access: calls that only this guardrail stops will pass."),
    label: "Detach guardrail",
    words: () => ["guardrail", "detach", policy],
    run: () =>
      api(path("guardrails", policy), { method: "DELETE", revision }).then(() =>
        refresh("Guardrail detached."),
      ),
  }));
