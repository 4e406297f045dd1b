// The Teams page: teams with their objects.

import { action, allManaged, dialogButton, flags, refresh } from "./actions.js";
import { api, may, path } from "./api.js";
import { box, choice, el, field, line, names, prose, section } from "./dom.js";
import { card, notice, title } from "./layout.js";
import { dataTable } from "./table.js";

/** @type {Page} */
export async function page({ me }) {
  const teams = await api("teams");
  const isCentral = may(me, "administer") && !sessionStorage.team;
  const add = dialogButton("Add team", "primary", () => ({
    label: "Create team",
    fields: [
      field("Team name", { name: "name", required: true }),
      field("Description (optional)", { name: "description" }),
    ],
    words: ({ name, ...rest }) => ["team", "add", name || "NAME", ...flags(rest)],
    run: async ({ name, description }) => {
      await api(path("teams", name), { method: "PUT", body: { description }, revision: 0 });
      // The header offers the teams.
      dispatchEvent(new CustomEvent("signed-in", { detail: await api("me") }));
      return refresh("Team created.");
    },
  }));
  return [
    title("Teams", "A team manages its own servers, policies and credentials."),
    await allManaged({ team: "team NAME" }),
    teams.flatMap(({ warnings = [] }) => warnings.map((one) => notice("unsure", prose(one)))),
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
          ["SSO groups", ({ groups = [] }) => groups.join(", ") || "None"],
          [
            "",
            () => null,
            (team) => isCentral && box("bar", reachButton(team), removeButton(team)),
          ],
        ],
        "No teams yet. Everything is administered centrally.",
      ),
    ),
    isCentral && teams.length > 0 && section("Move objects", moveForm(teams)),
  ];
}

/** @type {Record<string, string>} */
const CAPTURE = {
  cluster: "No less than the cluster",
  omit: "May omit arguments",
  any: "May capture less",
};
/** @type {Record<string, string>} */
const APPROVERS = { false: "Central approvers", true: "Also the team's approvers" };

/** @type {(team: Api["Team"]) => Child} */
const reachButton = ({ name, description, capture, approves_guardrails, revision }) =>
  dialogButton("Change", "", () => ({
    title: `What team ${name} may do`,
    label: "Save team",
    fields: [
      choice("Payload capture", Object.keys(CAPTURE), { name: "capture", value: capture }, CAPTURE),
      choice(
        "Who approves for central guardrails",
        Object.keys(APPROVERS),
        { name: "approves-guardrails", value: `${!!approves_guardrails}` },
        APPROVERS,
      ),
    ],
    words: (values) => ["team", "add", name, ...flags(values)],
    run: async (values) => {
      const body = {
        description,
        capture: /** @type {Api["Team"]["capture"]} */ (values.capture),
        approves_guardrails: values["approves-guardrails"] === "true",
      };
      await api(path("teams", name), { method: "PUT", body, revision });
      return refresh("Team saved.");
    },
  }));

/** @type {(team: Api["Team"]) => Child} */
const removeButton = ({ name, revision }) =>
  dialogButton("Remove", "danger", () => ({
    title: `Remove team ${name}?`,
    label: "Remove team",
    words: () => ["team", "remove", name],
    about: line("This also deletes the team's known values."),
    run: () =>
      api(path("teams", name), { method: "DELETE", revision }).then(() => refresh("Team removed.")),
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
