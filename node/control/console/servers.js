// The Servers page: outcomes, latency and tools of each server, and review of quarantined tools.

import { action, command, refresh } from "./actions.js";
import { api, may, path } from "./api.js";
import { meter, stillCounting } from "./charts.js";
import {
  address,
  box,
  counted,
  duration,
  el,
  facts,
  foreign,
  heading,
  line,
  link,
  number,
  section,
  span,
  table,
  time,
  verdict,
} from "./dom.js";

/** @type {Record<string, string>} */
const ERRORS = {
  rpc_error: "Error response",
  timeout: "Timed out",
  upstream_down: "Unreachable",
  unknown: "No response",
};
/** @type {Record<string, string>} */
const ON_CHANGE = { hold: "quarantine it (hold)", note: "only record the change (note)" };

/** @type {Page} */
export async function page(view) {
  if (view.query.name) return oneServer(view);
  /** @type {[Api["Server"][], Api["CallCounts"], Api["CallCounts"]]} */
  const [all, counts, times] = await Promise.all([
    api("servers"),
    api("counts?by=server,outcome"),
    api("counts?by=server"),
  ]);
  const outcomes = Map.groupBy(
    counts.rows.toSorted((one, two) => two.last - one.last),
    ({ server }) => server,
  );
  const slowest = Math.max(...times.rows.map((row) => row.p99_us ?? 0));
  const rows = all.map(({ name, tools, held }) => {
    const [own, timed] = [
      outcomes.get(name) ?? [],
      times.rows.find(({ server }) => server === name),
    ];
    const error = own.find(({ outcome }) => `${outcome}` in ERRORS);
    return [
      link(name, "servers", { name }),
      [number(tools), held > 0 && span("unsure", `, ◆ ${held} quarantined`)],
      own.map(({ outcome, count }) => box("", `${number(count)} `, verdict(`${outcome}`))),
      duration(timed?.p50_us),
      !!timed?.p99_us && meter(timed.p99_us, 1.25 * slowest, `${duration(timed.p99_us)}`),
      error && [
        link(time(error.last), "audit-log", { record: error.index }),
        " ",
        ERRORS[`${error.outcome}`],
        error.cause && [": ", foreign(error.cause)],
      ],
    ];
  });
  const answered = all.filter(({ name }) =>
    outcomes.get(name)?.some(({ outcome }) => /^ok$|_error$/.test(`${outcome}`)),
  );
  return [
    heading(
      `${number(answered.length)} of ${counted(all.length, "server")} responded to calls in the last hour`,
    ),
    stillCounting(counts),
    section(
      "Servers",
      table(["Name", "Tools", "Calls", "p50", "p99", "Last error"], rows),
      line("To add a server: ", command("server", "add", "NAME", "--url", "URL")),
    ),
  ];
}

/** @type {Page} */
async function oneServer({ query: { name }, me }) {
  /** @type {[Api["Server"], Api["ServerTools"], Api["CallCounts"]]} */
  const [server, { tools, hash, on_change }, counts] = await Promise.all([
    api(path("servers", name)),
    api(path("servers", name, "tools")),
    api(address("counts", { by: "grant", server: name })),
  ]);
  const waiting = tools
    .flatMap((tool) => [
      tool,
      ...tool.variants.map(({ text, ...variant }) => ({ ...tool, ...variant, offered: text })),
    ])
    .filter(({ state }) => state !== "accepted")
    .map((tool) => {
      // Naming the tool would also accept its other definitions.
      const several = tool.variants.length > 0;
      const flag = several ? `--definition=${tool.hash}` : `--tool=${tool.name}`;
      const body = several ? { hash, definitions: [tool.hash] } : { hash, tools: [tool.name] };
      return section(
        [foreign(tool.name), ` is ${tool.state}`],
        tool.findings.map((finding) => box("unsure", "◆ ", finding)),
        difference(tool.accepted, tool.offered),
        may(me, "administrator") &&
          action({
            label: "Accept definition",
            words: () => ["server", "accept", name, `--hash=${hash}`, flag],
            run: () =>
              api(path("servers", name, "accept"), { body }).then(() =>
                refresh("Definition accepted."),
              ),
          }),
      );
    });
  const about = facts({
    Address: server.url ?? server.program?.command.join(" "),
    "Client endpoint": server.endpoint,
    "When a tool changes": ON_CHANGE[on_change] ?? on_change,
    "Callers in the last hour": foreign(
      counts.rows.map(({ grant, count }) => `${grant || "others"} (${number(count)})`).join(", "),
    ),
  });
  const rows = tools.map((tool) => [
    foreign(tool.name),
    tool.state,
    time(tool.first_seen),
    time(tool.changed),
  ]);
  return [
    heading(
      `${server.name} has ${counted(tools.length, "tool")}, ${number(server.held)} quarantined`,
    ),
    waiting,
    section("Details", about, table(["Tool", "State", "First seen", "Changed"], rows)),
  ];
}

/** Each value of a definition as text, by its place. Numbers keep their spelling.
 * @type {(json?: string | null) => Map<string, string>} */
function valuesOf(json) {
  const found = new Map();
  /** @type {(value: unknown, place: string) => void} */
  const walk = (value, place) => {
    const members = value && typeof value === "object" ? Object.entries(value) : [];
    for (const [key, member] of members)
      walk(member, `${place}/${key.replaceAll("~", "~0").replaceAll("/", "~1")}`);
    if (!members.length)
      found.set(place, typeof value === "symbol" ? value.description : JSON.stringify(value));
  };
  /** @type {(key: string, value: unknown, context?: {source: string}) => unknown} */
  const spelt = (_, value, context) =>
    typeof value === "number" ? Symbol(context?.source ?? value) : value;
  if (json) walk(JSON.parse(json, spelt), "");
  return found;
}

/** Never truncated, because the administrator accepts exactly what is shown.
 * @type {(accepted?: string | null, offered?: string | null) => Child} */
function difference(accepted, offered) {
  const [before, after] = [valuesOf(accepted), valuesOf(offered)];
  const places = [...new Set([...after.keys(), ...before.keys()])].filter(
    (at) => before.get(at) !== after.get(at),
  );
  return table(
    ["Field", "Difference"],
    places.map((place) => {
      const [old, now] = [before, after].map((values) => (values.get(place) ?? "").split(/\b/));
      let [head, tail] = [0, 0];
      while (head < old.length && old[head] === now[head]) head++;
      while (
        head + tail < Math.min(old.length, now.length) &&
        old.at(-1 - tail) === now.at(-1 - tail)
      )
        tail++;
      const [gone, come] = [old, now].map((words) =>
        words.slice(head, words.length - tail).join(""),
      );
      return [
        place,
        el(
          "bdi",
          {},
          old.slice(0, head).join(""),
          gone && el("del", {}, gone),
          come && el("ins", {}, come),
          old.slice(old.length - tail).join(""),
        ),
      ];
    }),
  );
}
