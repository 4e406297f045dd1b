// The Teams page: teams with their objects.

import { action, allManaged, dialogButton, flags, refresh } from "./actions.js";
import { api, may, path } from "./api.js";
import { box, choice, el, field, line, names, section } from "./dom.js";
import { card, title } from "./layout.js";
import { dataTable } from "./table.js";

/** @type {Page} */
export async function page({ me }) {
  const teams = await api("teams");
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
    await allManaged({ team: "team NAME" }),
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
    isCentral && teams.length > 0 && section("Move objects", moveForm(teams)),
  ];
}

/** @type {(team: Api["Team"]) => Child} */
const removeButton = ({ name }) =>
  dialogButton("Remove", "danger", () => ({
    title: `Remove team ${name}?`,
    label: "Remove team",
    words: () => ["team", "remove", name],
    about: line("This also deletes the team's known values."),
    run: () => api(path("teams", name), { method: "DELETE" }).then(() => refresh("Team removed.")),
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
