// The "Needs attention" list: one item for each cause, the most urgent first.

import { address, counted, details, el, foreign, link, number, prose, span, time } from "./dom.js";
import { badge, empty } from "./layout.js";
import { callsIn, healthOf, withoutAsked } from "./outcomes.js";

const [SHOWN_MAX, MANY_DENIALS, WEEK_MS] = [6, 20, 7 * 864e5];
/** @type {[Tone, string][]} */
const RANKS = [
  ["deny", "Critical"],
  ["unsure", "Review"],
  ["neutral", "Notice"],
];
const [CRITICAL, REVIEW, NOTICE] = RANKS.keys();

/** @import { Read, Readable, Reader } from "./routes" */
/** @typedef {[rank: number, text: Child, action?: Child]} Item */

/** @type {(page: Api["AskedCallPage"]) => Item[]} */
function requests({ items, total }) {
  if (!total) return [];
  const text = [
    `${counted(total, "request is", "requests are")} pending approval. The next expires at `,
    time(items[0].until),
    ".",
  ];
  return [[REVIEW, text, link("Review requests", "approvals")]];
}

/** Denials and lost calls are listed with their cause, if the server has one.
 * @type {(servers: Api["Server"][], outcomes: Api["CallCounts"], denials: Api["CallCounts"]) => Item[]} */
function serverItems(servers, outcomes, denials) {
  const [outcomesOf, denialsOf] = [outcomes, denials].map(({ rows }) =>
    Map.groupBy(rows, ({ server }) => server),
  );
  return servers.flatMap((server) => {
    const { name } = server;
    const named = () => el("strong", {}, name);
    const [rows = [], denied = []] = [outcomesOf.get(name), denialsOf.get(name)];
    const { tone, text } = healthOf(server, rows);
    const unknown = server.hooks ? 0 : callsIn(rows, "unsure");
    const mayHaveRun =
      unknown > 0 && ` ${counted(unknown, "call")} may have run without an answer.`;
    const [held, view] = [
      server.held - (server.rejected ?? 0),
      link("View server", "servers", { name }),
    ];
    const byPin = callsIn(denied.filter(({ rule }) => rule?.startsWith("/pin/")));
    /** @type {Item[]} */
    const items = [];
    if (unknown) items.push([REVIEW, ["Server ", named(), ":", mayHaveRun], view]);
    else if (!server.failure && ["unsure", "error"].includes(tone))
      items.push([REVIEW, ["Server ", named(), `: ${text.toLowerCase()}.`], view]);
    if (held > 0)
      items.push([
        REVIEW,
        [
          `${counted(held, "tool")} of `,
          named(),
          ` ${held === 1 ? "is" : "are"} quarantined`,
          byPin > 0 && `, which denied ${counted(byPin, "call")}`,
          ".",
        ],
        link("Review tools", "servers", { name }),
      ]);
    for (const { rule, count, index } of withoutAsked(denied))
      if (count >= MANY_DENIALS && !rule?.startsWith("/pin/"))
        items.push([
          NOTICE,
          [
            `${number(count)} calls to `,
            named(),
            ` were denied by `,
            el("code", {}, foreign(rule)),
            ".",
          ],
          link("View rule", "denied", { rule, record: index }),
        ]);
    return items;
  });
}

/** @type {(page: Api["UsagePage"]) => Item[]} */
function grants({ grants: all, after }) {
  const count = `${after ? "More than " : ""}${counted(all.length, "grant expires soon or is", "grants expire soon or are")}`;
  return all.length
    ? [[NOTICE, `${count} near a limit.`, link("View grants", "grants", { attention: true })]]
    : [];
}

/** @type {(setting: Api["SecondPersonSetting"]) => Item[]} */
const breakGlass = ({ glass_broken, reason }) =>
  glass_broken && Date.now() - Date.parse(glass_broken) < WEEK_MS
    ? [
        [
          CRITICAL,
          [
            "Two-person approval was overridden by break-glass at ",
            time(glass_broken),
            ": ",
            foreign(reason),
          ],
          link("View changes", "audit-log", { view: "changes" }),
        ],
      ]
    : [];

/** For the checks whose warnings are urgent too, the page that has more.
 * @type {Record<string, [label: string, page: string]>} */
const URGENT_CHECKS = {
  upstream: ["View servers", "servers"],
  destination: ["View settings", "settings"],
  sso: ["View SSO", "sso"],
  recovery: ["View locks", "locks"],
  public_url: ["View cluster", "cluster"],
  signatures: ["View cluster", "cluster"],
};

/** The same findings as in `tollbook status`.
 * @type {(health: Api["ClusterHealth"]) => Item[]} */
const findingItems = ({ findings }) =>
  findings.map(({ level, check, message }) => [
    level === "error" || check in URGENT_CHECKS ? CRITICAL : NOTICE,
    el("bdi", {}, prose(message[0].toUpperCase() + message.slice(1))),
    link(...(URGENT_CHECKS[check] ?? ["View cluster", "cluster"])),
  ]);

/** What cannot be loaded is an item too.
 * @type {(get: Reader) => Promise<Child>} */
export async function needsAttention(get) {
  /** @type {<P extends Readable[]>(items: (...answers: NoInfer<{[At in keyof P]: Read<P[At]>}>) => Item[],
   *   ...paths: P) => Promise<Item[]>} */
  const ask = (items, ...paths) =>
    Promise.all(paths.map((path) => get(path)))
      .then((answers) => items(.../** @type {Parameters<typeof items>} */ (answers)))
      .catch((error) => [[REVIEW, `Cannot load /${paths[0].split("?")[0]}. ${error.message}`]]);
  const all = await Promise.all([
    ask(breakGlass, "second-person"),
    ask(findingItems, "health"),
    ask(requests, address("approvals", { pending: true, limit: 1 })),
    ask(
      serverItems,
      "servers",
      address("counts", { by: "server,outcome,execution" }),
      address("counts", { by: "server,rule", outcome: "denied" }),
    ),
    ask(grants, address("usage", { attention: true })),
  ]);
  const items = all
    .flat()
    .sort(([one], [two]) => one - two)
    .map(([rank, text, action]) => el("li", {}, badge(...RANKS[rank]), span("text", text), action));
  if (!items.length) return empty("Nothing needs attention.");
  const more = items.splice(SHOWN_MAX);
  return [
    el("ul", {}, items),
    more.length > 0 && details(`${number(more.length)} more`, el("ul", {}, more)),
  ];
}
