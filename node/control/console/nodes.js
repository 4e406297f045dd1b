// The Nodes page: the readiness of each node, and cluster operations.

import { action, command, copyable, refresh } from "./actions.js";
import { api, may } from "./api.js";
import { choice, counted, duration, heading, line, number, section, span, table } from "./dom.js";

/** @type {Record<string, string>} */
const REASONS = {
  draining: "draining",
  disk_full: "disk nearly full",
  clock: "clock jumped",
  no_quorum: "no quorum",
  learner: "learner, not yet a voter",
  catching_up: "catching up with the leader",
  policy: "cannot compile a policy",
  sealed: "cannot decrypt credentials",
};

/** @type {(node: Api["ClusterNode"]) => Child} */
function state({ up, not_ready }) {
  if (!up) return span("deny", "✕ not responding");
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
    label: "Transfer leadership",
    fields: choice("New leader", voters, { name: "to" }),
    words: ({ to }) => ["cluster", "transfer", "--to", to],
    run: (body) =>
      api("cluster/transfer", { body }).then(() => refresh(`${body.to} is now the leader.`)),
  });
  const drain = action({
    label: "Drain this node",
    fields: span("faint", `The node that serves this console, at ${location.host}:`),
    warning: "Drain this node? It will reject new calls until it is restarted.",
    words: () => ["cluster", "drain"],
    run: (body) =>
      api("cluster/drain", { body }).then(({ name }) =>
        refresh(`${name} is draining and rejects new calls.`),
      ),
  });
  const join = action({
    label: "Create join token",
    words: () => ["cluster", "token"],
    run: async (body) => {
      /** @type {Api["JoinTokenMade"]} */
      const { token, peer } = await api("cluster/tokens", { body });
      return [
        copyable(token, "token"),
        line(
          "Run this on the new machine within 15 minutes: ",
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
      section("Manage cluster", join, voters.length > 0 && transfer, drain),
  ];
}
