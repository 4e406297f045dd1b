// The audit log's Calls tab: one row for each call, with filters and export.

import { dialogButton, filters, flags } from "./actions.js";
import { auditTitle } from "./audit-tabs.js";
import { callTable, findCalls } from "./calls.js";
import {
  box,
  choice,
  counted,
  details,
  field,
  fill,
  foreign,
  line,
  link,
  number,
  save,
  zone,
} from "./dom.js";
import { later, notice, panel, periodChoice } from "./layout.js";
import { missingNotice } from "./missing.js";
import { EXECUTIONS, OUTCOMES } from "./outcomes.js";

const [ROWS, EXPORT_MAX, FIRST_WAIT_MS] = [50, 100_000, 400];
const UNIT_MS = new Map([
  ["m", 6e4],
  ["h", 36e5],
  ["d", 864e5],
]);
const EXPORTED = /** @type {const} */ ([
  "call",
  "user",
  "grant",
  "server",
  "method",
  "tool",
  "decision",
  "rule",
  "reason",
  "outcome",
  "duration_us",
  "execution",
]);

/** @type {Page} */
export async function page(view) {
  const { query, signal } = view;
  if (query.view === "live")
    return [
      ...auditTitle("Live", "Calls as they happen."),
      (await import("./live.js")).live(signal),
    ];
  if (query.view === "verify") return (await import("./verification.js")).page(view);
  if (query.view || query.record || query.kind || query.day)
    return (await import("./records.js")).page(view);
  if (query.call) return (await import("./call.js")).page({ ...view, query: { id: query.call } });
  const filter = filterOf(query);
  const [progress, hints] = [box("faint"), box("stack")];
  const searching = findCalls({ filter, limit: ROWS + 1 }, signal, ({ progress: at, end }) => {
    fill(progress, at !== undefined && `Searching, at record ${number(at)}…`);
    fill(
      hints,
      missingNotice(end?.missing),
      end?.note && notice("unsure", "Note: ", foreign(end.note)),
      end?.unknown.map(({ filter: name, value, similar }) =>
        notice(
          "unsure",
          `No call has the ${name} `,
          foreign(value),
          similar ? [". Did you mean ", foreign(similar), "?"] : ".",
        ),
      ),
    );
  }).then((calls) => [
    callTable(calls.slice(0, ROWS), "No calls match these filters."),
    calls.length > ROWS &&
      line(link("Older calls", "audit-log", { ...query, before: calls[ROWS - 1].index })),
  ]);
  const results = later(searching);
  // A long search shows its progress in the page.
  await Promise.race([
    searching.catch(() => {}),
    new Promise((done) => setTimeout(done, FIRST_WAIT_MS)),
  ]);
  return [
    ...auditTitle("Calls", "Every call through the gateway, newest first.", exportButton(query)),
    panel(filterForm(query), hints, progress, results),
  ];
}

/** @type {(query: View["query"]) => Partial<Api["CallFilter"]>} */
function filterOf({
  user,
  owner,
  grant,
  server,
  tool,
  decision,
  outcome,
  execution,
  rule,
  conversation,
  since = "",
  from,
  to,
  before,
}) {
  const period = Number.parseInt(since, 10) * (UNIT_MS.get(since.slice(-1)) ?? Number.NaN);
  const [start, end] = [
    from ? Date.parse(from) : since && Date.now() - period,
    to && Date.parse(to),
  ];
  if (Number.isNaN(start) || Number.isNaN(end))
    throw new Error(
      "The time range in the address is not valid. Choose it again on the Calls tab.",
    );
  return {
    user: user ?? owner,
    grants: grant ? [grant] : [],
    server,
    tool,
    decision,
    outcome,
    execution,
    rule,
    conversation,
    since: start ? 1000 * start : null,
    until: end ? 1000 * end : null,
    until_index: before ? Number(before) : null,
  };
}

/** @type {(query: View["query"]) => Child} */
function filterForm(query) {
  /** @type {(label: string) => Child} */
  const text = (label) =>
    field(label, { name: label.toLowerCase(), value: query[label.toLowerCase()] ?? "", size: 10 });
  const outcomes = Object.fromEntries(Array.from(OUTCOMES, ([name, [, words]]) => [name, words]));
  const more = details(
    "More filters",
    box(
      "bar",
      text("Grant"),
      text("Rule"),
      text("Conversation"),
      field(`From (${zone()})`, { name: "from", type: "datetime-local", value: query.from ?? "" }),
      field(`To (${zone()})`, { name: "to", type: "datetime-local", value: query.to ?? "" }),
    ),
  );
  more.open = ["grant", "rule", "conversation", "from", "to"].some((name) => query[name]);
  const form = filters(
    "audit-log",
    "Search",
    ["User", "Server", "Tool"].map(text),
    choice(
      "Decision",
      ["", "allow", "deny_only", "ask", "deny"],
      { name: "decision", value: query.decision ?? "" },
      {
        allow: "Allowed",
        deny_only: "Denied",
        deny: "Denied or sent for approval",
        ask: "Sent for approval",
      },
    ),
    choice(
      "Outcome",
      ["", ...OUTCOMES.keys()],
      { name: "outcome", value: query.outcome ?? "" },
      outcomes,
    ),
    choice(
      "Execution",
      ["", ...Object.keys(EXECUTIONS)],
      { name: "execution", value: query.execution ?? "" },
      EXECUTIONS,
    ),
    periodChoice((!query.from && query.since) || "", {
      "": query.from ? "As in From" : "All time",
      "15m": "Last 15 minutes",
    }),
  );
  form.append(more);
  return form;
}

/** A cell that a spreadsheet would read as a formula gets an apostrophe.
 * @type {(value: unknown) => string} */
const csvCell = (value) =>
  `"${`${value ?? ""}`.replace(/^(?=\s*[=+\-@＝＋－＠]|[\t\r\n])/, "'").replaceAll('"', '""')}"`;

/** @type {(query: View["query"]) => Child} */
const exportButton = (query) =>
  dialogButton("Export", "", () => {
    const { user, grant, server, tool, decision, outcome, rule, conversation, since } = query;
    const filter = { ...filterOf(query), until_index: null };
    const [start, until] = [filter.since, filter.until].map((t) =>
      t ? new Date(t / 1000).toISOString() : undefined,
    );
    const progress = box("faint");
    return {
      title: "Export calls",
      about: [
        line(`Downloads the calls that match the filters, up to ${number(EXPORT_MAX)}.`),
        progress,
      ],
      label: "Download CSV",
      words: () => [
        "audit",
        "calls",
        ...flags({
          user,
          grant,
          server,
          tool,
          decision,
          outcome,
          execution: query.execution,
          rule,
          conversation,
          since: query.from ? start : since,
          until,
          format: "csv",
        }),
      ],
      run: async () => {
        const calls = await findCalls({ filter, limit: EXPORT_MAX + 1 }, undefined, ({ count }) =>
          fill(progress, `${counted(count, "call")} so far…`),
        );
        if (calls.length > EXPORT_MAX)
          throw new Error(
            `More than ${number(EXPORT_MAX)} calls match. Choose a shorter period, or use the CLI command.`,
          );
        const rows = calls.map((call) => [
          new Date(call.t / 1000).toISOString(),
          ...EXPORTED.map((name) => call[name]),
        ]);
        save(
          "calls.csv",
          `\ufeff${[["time", ...EXPORTED], ...rows].map((row) => `${row.map(csvCell).join(",")}\r\n`).join("")}`,
        );
        return notice("allow", `Downloaded ${counted(calls.length, "call")} as calls.csv.`);
      },
    };
  });
