// The "Needs attention" list on the Overview page, collected from several API routes.

import { counted, el, foreign, kindOf, link, number, span, time, verdict } from "./dom.js";

/** Items of one kind; the others are counted. */
const EACH_MAX = 5;
const MANY_DENIALS = 20;
const WEEK_MS = 7 * 864e5;
/** The audit log's size when all of it was last seen to be signed, and when that was. */
let unsigned = { records: 0, since: 0 };

/** @type {(text: Child, action?: Child) => HTMLElement} */
const item = (text, action) => el("li", {}, span("", text), action);

/** @type {(all: Api["AskedCall"][]) => Child[]} */
const requests = (all) =>
  all
    .filter(({ status }) => status === "waiting")
    .map(({ id, change, owner, grant, tool, until }) =>
      change
        ? item(
            ["A change by ", foreign(owner), ` is pending approval: ${change}.`],
            link("Review change", "approvals", { id }),
          )
        : item(
            [
              `A call from ${grant} to `,
              foreign(tool),
              " is pending approval until ",
              time(until),
              ".",
            ],
            link("Review call", "approvals", { id }),
          ),
    );

/** @type {(counts: Api["CallCounts"]) => Child[]} */
const calls = ({ rows }) => [
  ...rows
    .filter(({ outcome }) => kindOf(outcome) === "unsure")
    .map(({ count, grant, tool, index }) =>
      item(
        [
          verdict("unknown"),
          ` ${counted(count, "call")} from ${grant} to `,
          foreign(tool),
          " may have run.",
        ],
        link("View record", "audit-log", { record: index }),
      ),
    ),
  ...rows
    .filter(({ rule, count }) => rule && count >= MANY_DENIALS)
    .map(({ count, grant, rule, tool }) =>
      item(
        [
          `${number(count)} calls from ${grant || "other grants"} to `,
          foreign(tool),
          " were denied by one rule.",
        ],
        link("View rule", "denied", { grant, rule, tool }),
      ),
    ),
];

/** @type {(all: Api["Server"][]) => Child[]} */
const servers = (all) =>
  all
    .filter(({ held }) => held)
    .map(({ name, held }) =>
      item(
        `${counted(held, "tool")} of ${name} ${held === 1 ? "is" : "are"} quarantined.`,
        link("Review tools", "servers", { name }),
      ),
    );

/** @type {(page: Api["UsagePage"]) => Child[]} */
const grants = (page) =>
  page.grants.map(({ grant: { name, expires }, limits }) => {
    const full = limits.find(({ used, max }) => used > 0.8 * max);
    const text = full
      ? ` has used ${number(full.used)} of ${number(full.max)} ${full.counter}.`
      : [" expires at ", time(expires), "."];
    return item([`Grant ${name}`, text], link("View grant", "grants", { name }));
  });

/** @type {(setting: Api["SecondPersonSetting"]) => Child[]} */
const glass = ({ glass_broken, reason }) =>
  glass_broken && Date.now() - Date.parse(glass_broken) < WEEK_MS
    ? [
        item(
          [
            "Two-person approval was changed by break-glass at ",
            time(glass_broken),
            ": ",
            foreign(reason),
          ],
          link("View setting", "policies"),
        ),
      ]
    : [];

/** @type {(get: typeof import("./api.js").api) => Promise<{summary: Child, items: Child[]}>} */
export async function needs(get) {
  const summary = ["", ""];
  /** @type {(cluster: Api["ClusterStatus"]) => Child[]} */
  const nodes = (cluster) => {
    const unready = cluster.nodes.filter((node) => !node.up || node.not_ready.length);
    summary[0] = `${cluster.nodes.length - unready.length} of ${counted(cluster.nodes.length, "node is", "nodes are")} ready. `;
    return unready.map(({ name, up }) =>
      item(`Node ${name} is not ${up ? "ready" : "responding"}.`, link("View nodes", "nodes")),
    );
  };
  /** @type {(status: Api["Status"]) => Child[]} */
  const book = ({ records, signed }) => {
    summary[1] = `${number(signed)} of ${number(records)} audit records are signed.`;
    if (signed >= unsigned.records) unsigned = { records, since: Date.now() };
    return Date.now() - unsigned.since > 9000
      ? [
          item(
            `${counted(records - signed, "record is", "records are")} still not signed.`,
            link("View nodes", "nodes"),
          ),
        ]
      : [];
  };
  /** @type {<T>(path: string, items: (answer: T) => Child[], more: Child) => Promise<Child[]>} */
  const ask = (path, items, more) =>
    get(path)
      .then(items)
      .then(
        (all) =>
          all.length > EACH_MAX
            ? [...all.slice(0, EACH_MAX), item("There are more items like these.", more)]
            : all,
        (error) => [item(span("unsure", `◆ Cannot load /${path.split("?")[0]}. ${error.message}`))],
      );
  const all = await Promise.all([
    ask("second-person", glass, null),
    ask("cluster", nodes, link("All nodes", "nodes")),
    ask("status", book, null),
    ask("approvals", requests, link("All requests", "approvals")),
    ask("counts?by=grant,tool,rule,outcome", calls, link("All records", "audit-log")),
    ask("servers", servers, link("All servers", "servers")),
    ask("usage?attention=true", grants, link("All affected grants", "grants", { attention: true })),
  ]);
  return { summary, items: all.flat() };
}
