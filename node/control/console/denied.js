// The Denied page: denied calls, grouped by the rule that denied them.

import { command, filters } from "./actions.js";
import { api, may, path } from "./api.js";
import { meter, stillCounting } from "./charts.js";
import {
  address,
  box,
  choice,
  counted,
  el,
  field,
  foreign,
  heading,
  line,
  link,
  number,
  section,
  table,
  time,
} from "./dom.js";
import { locate } from "./places.js";
import { callFacts, fetchRecord } from "./record.js";

const [GROUPS_MAX, AROUND_CHARS] = [200, 800];

/** @type {Page} */
export async function page({ query, me }) {
  const { since = "24h", grant = "", tool = "", rule, record } = query;
  /** @type {Api["CallCounts"]} */
  const counts = await api(
    address("counts", { by: "rule,grant,tool", outcome: "denied", since, grant, tool, rule }),
  );
  const { rows, total } = counts;
  const denied = [
    counted(total, "call"),
    grant && [" from ", foreign(grant)],
    total === 1 ? " was denied" : " were denied",
  ];
  const same = command(
    "audit",
    "search",
    "--decision=deny",
    `--since=${since}`,
    grant && `--grant=${grant}`,
    tool && `--tool=${tool}`,
    rule && `--rule=${rule}`,
  );
  if (record || (rule && total)) {
    const intent = await fetchRecord(record ?? rows[0].index);
    return [
      heading(total ? [denied, " by one rule"] : "This call was denied"),
      box(
        "columns",
        section("Denying rule", line(foreign(intent.rule)), await ruleOf(intent, me)),
        section(
          "Example call",
          callFacts(intent),
          link("View this call and earlier ones", "audit-log", {
            grant,
            tool,
            rule,
            before: intent.index + 1,
          }),
        ),
      ),
      same,
    ];
  }
  const groups = rows.slice(0, GROUPS_MAX).map((row) => [
    link("View rule", "denied", {
      since,
      grant: row.grant,
      tool: row.tool,
      rule: row.rule,
      record: row.index,
    }),
    ...[row.rule, row.grant, row.tool].map((name) => foreign(name) ?? "others"),
    box("verdict", meter(row.count, 1.25 * rows[0].count, number(row.count))),
    time(row.first),
    time(row.last),
  ]);
  return [
    heading(denied, ` in the last ${since}`),
    stillCounting(counts),
    filters(
      "denied",
      "Filter calls",
      field("Grant", { name: "grant", value: grant }),
      field("Tool", { name: "tool", value: tool }),
      choice("Period", ["1h", "24h", "7d", "30d"], { name: "since", value: since }),
    ),
    total > 0 &&
      section(
        "By rule",
        table(["Details", "Rule", "Grant", "Tool", "Calls", "First", "Last"], groups),
        rows.length > GROUPS_MAX &&
          line("Smaller groups are not shown. Use the filters to find them."),
      ),
    same,
  ];
}

/** The rule as it was at the time, and as it is if that differs.
 * @type {(intent: Fields, me: Api["Me"]) => Promise<Child>} */
async function ruleOf({ policy, pointer = "", rule = "", server_name }, me) {
  if (rule.startsWith("/pin/"))
    return line(
      "The tool was quarantined because it was new or had changed. ",
      link("Review tool", "servers", { name: server_name }),
    );
  if (!policy) return line("The grant has no policy, so every call is denied.");
  const { name, revision, digest } = policy;
  /** @type {(Api["PolicyText"] | undefined)[]} */
  const [then, now] = await Promise.all(
    [path("policies", name, "revisions", revision), path("policies", name)].map((at) =>
      api(at).catch(() => undefined),
    ),
  );
  // A policy that was removed and recreated restarts its revision numbers.
  const [before, after] = [then?.digest === digest ? then : undefined, now].map(
    (one) => one && excerpt(one.text, pointer || rule),
  );
  return [
    line(
      `Policy ${name}, revision ${revision}`,
      before ? ":" : ". The text of this revision is no longer stored.",
    ),
    before,
    after && after.textContent !== before?.textContent && [line("Current revision:"), after],
    now &&
      link(may(me, "approver") ? "Edit rule" : "View policy", "policies", {
        name,
        at: pointer || rule,
      }),
  ];
}

/** The marked place within its tool.
 * @type {(saved: string, pointer: string) => HTMLElement} */
function excerpt(saved, pointer) {
  const text = saved.replaceAll("\r", "");
  const [from, to] = locate(text, pointer);
  const [begin, end] = locate(
    text,
    pointer.startsWith("/tools/") ? pointer.split("/", 3).join("/") : "",
  );
  const before = text.slice(Math.max(text.lastIndexOf("\n", begin) + 1, from - AROUND_CHARS), from);
  const marked = Math.min(to, from + 2 * AROUND_CHARS);
  return el(
    "pre",
    {},
    before,
    el("mark", {}, text.slice(from, marked)),
    text.slice(marked, Math.min(end, marked + AROUND_CHARS)),
  );
}
