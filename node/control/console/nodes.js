// Nodes: is each one ready, and why not?

import { action, command, copyable, refresh } from "./actions.js";
import { api, may } from "./api.js";
import { choice, counted, duration, heading, line, number, section, span, table } from "./dom.js";

/** @type {Record<string, string>} */
const REASONS = {
  draining: "takes no new calls",
  disk_full: "its disk is nearly full",
  clock: "its clock jumped",
  no_quorum: "hears no majority",
  learner: "has no vote yet",
  catching_up: "is behind the leader",
  policy: "cannot compile a policy",
  sealed: "cannot open the credentials",
};

/** @type {(node: Api["ClusterNode"]) => Child} */
function state({ up, not_ready }) {
  if (!up) return span("deny", "✕ does not answer");
  return not_ready.length
    ? span("unsure", "◆ ", not_ready.map((why) => REASONS[why] ?? why).join("; "))
    : span("allow", "✓ ready");
}

/** @type {Page} */
export async function page({ me }) {
  /** @type {Api["ClusterStatus"]} */
  const { nodes } = await api("cluster");
  const rows = nodes.map((node) => [
    node.name,
    node.role,
    state(node),
    node.lag !== null && number(node.lag),
    duration(node.clock_ahead_us),
    duration(node.sync?.p99_us),
    node.disk_free !== null && `${number(Math.floor(node.disk_free / 1e8) / 10)} GB`,
    node.version,
  ]);
  const voters = nodes.filter(({ role, up }) => role === "voter" && up).map(({ name }) => name);
  const transfer = action({
    label: "Hand leadership over",
    fields: choice("To", voters, { name: "to" }),
    words: ({ to }) => ["cluster", "transfer", "--to", to],
    run: (body) => api("cluster/transfer", { body }).then(() => refresh(`${body.to} leads.`)),
  });
  const drain = action({
    label: "Drain the node of this page",
    warning: "It takes no calls until it is started again.",
    words: () => ["cluster", "drain"],
    run: (body) =>
      api("cluster/drain", { body }).then(({ name }) => refresh(`${name} takes no new calls.`)),
  });
  const join = action({
    label: "Make a join token",
    words: () => ["cluster", "token"],
    run: async (body) => {
      /** @type {Api["JoinTokenMade"]} */
      const { token, peer } = await api("cluster/tokens", { body });
      return [
        copyable(token, "token"),
        line(
          "Within 15 minutes, on the new machine: ",
          command("join", peer, "--token-file", "FILE", "--dir", "DIR"),
        ),
      ];
    },
  });
  const ready = nodes.filter(({ up, not_ready }) => up && !not_ready.length);
  return [
    heading(`${ready.length} of ${counted(nodes.length, "node is", "nodes are")} ready`),
    section(
      "Nodes",
      table(
        [
          "Name",
          "Role",
          "State",
          "Entries behind",
          "Clock ahead",
          "Sync p99",
          "Free disk",
          "Version",
        ],
        rows,
      ),
      command("cluster", "status"),
    ),
    may(me, "administrator") &&
      section("Change the cluster", join, voters.length > 0 && transfer, drain),
  ];
}
