// The Teams page: teams with their objects, and the guardrails that apply to their calls.

import { action, allManaged, dialogButton, flags, refresh } from "./actions.js";
import { api, may, path } from "./api.js";
import { box, checkbox, choice, details, el, field, line, names, prose, section } from "./dom.js";
import { card, notice, title } from "./layout.js";
import { dataTable } from "./table.js";

/** @type {Page} */
export async function page({ me }) {
  const [teams, guardrails] = await Promise.all([api("teams"), api("guardrails")]);
  const isCentral = may(me, "administrator") && !sessionStorage.team;
  const add = dialogButton("Add team", "primary", () => ({
    label: "Create team",
    fields: [
      field("Team name", { name: "name", required: true }),
      field("Description (optional)", { name: "description" }),
    ],
    words: ({ name, ...rest }) => ["team", "add", name || "NAME", ...flags(rest)],
    run: ({ name, description }) =>
      api(path("teams", name), { method: "PUT", body: { description } }).then(() =>
        refresh("Team created."),
      ),
  }));
  return [
    title("Teams", "A team manages its own servers, policies and credentials."),
    await allManaged({ team: "team NAME", guardrails: "guardrail NAME" }),
    card(
      "Teams",
      isCentral && add,
      dataTable(
        teams,
        [
          ["Name", ({ name }) => name],
          ["Description", ({ description }) => description],
          ["Servers", ({ servers }) => servers.join(", ")],
          ["Policies", ({ policies }) => policies.join(", ")],
          ["Members", ({ members }) => members.join(", ")],
          ["", () => null, (team) => isCentral && removeButton(team)],
        ],
        "No teams yet. Everything is administered centrally.",
      ),
    ),
    card(
      "Guardrails",
      isCentral && attachButton(),
      dataTable(
        guardrails,
        [
          ["Policy", (one) => one.policy, (one) => details(one.policy, el("pre", {}, one.text))],
          ["Applies to", ({ applies_to }) => places(applies_to)],
          ["", () => null, (one) => isCentral && box("bar", attachButton(one), detachButton(one))],
        ],
        "No guardrails. A guardrail is a policy that calls must pass in addition to their own.",
      ),
    ),
    isCentral && teams.length > 0 && section("Move objects", moveForm(teams)),
  ];
}

/** @type {(scope: Api["GuardrailConfig"]) => string} */
const places = ({ all, teams = [], servers = [] }) =>
  all ? "All servers" : [...teams.map((team) => `team ${team}`), ...servers].join(", ");

/** @type {(team: Api["Team"]) => Child} */
const removeButton = ({ name }) =>
  dialogButton("Remove", "danger", () => ({
    title: `Remove team ${name}?`,
    label: "Remove team",
    words: () => ["team", "remove", name],
    about: line("This also deletes the team's known values."),
    run: () => api(path("teams", name), { method: "DELETE" }).then(() => refresh("Team removed.")),
  }));

/** @type {(old?: Api["AttachedGuardrail"]) => Child} */
const attachButton = (old) =>
  dialogButton(old ? "Change" : "Attach guardrail", "", () => ({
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
    ],
    run: async ({ policy, all, teams, servers }) => {
      const body = { all: !!all, teams: names(teams), servers: names(servers) };
      // Only "Change" has shown the present places, so only it may replace them.
      const { warnings } = await (old
        ? api(path("guardrails", policy), { method: "PUT", body })
        : api(path("guardrails", policy, "attach"), { body }));
      return [
        notice("allow", "Guardrail saved."),
        warnings.map((one) => notice("unsure", prose(one))),
      ];
    },
  }));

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

/** @type {(teams: Api["Team"][]) => Child} */
const moveForm = (teams) =>
  action({
    label: "Review move",
    fields: [
      choice("To", [...teams.map(({ name }) => name), ""], { name: "to" }, { "": "No team" }),
      field("Servers to move", { name: "servers" }),
      field("Policies to move", { name: "policies" }),
      field("Credentials to move", { name: "credentials" }),
    ],
    run: async ({ to, servers, policies, credentials }) => {
      const body = {
        servers: names(servers),
        policies: names(policies),
        credentials: names(credentials),
        to: to || null,
      };
      const { effects } = await api("team-moves", { body });
      const move = dialogButton("Move", "danger", () => ({
        about: el("pre", {}, effects.join("\n")),
        label: "Move objects",
        run: () =>
          api("team-moves", { body: { ...body, sure: true } }).then(() =>
            refresh("Objects moved."),
          ),
      }));
      return [el("pre", {}, effects.join("\n")), box("", move)];
    },
  });
