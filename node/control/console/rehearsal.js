// Policy replay: a dry run of a draft against past calls from the audit log.

import { action } from "./actions.js";
import { api, path } from "./api.js";
import { chart, shape } from "./charts.js";
import {
  address,
  box,
  choice,
  facts,
  fill,
  foreign,
  link,
  number,
  prose,
  section,
  span,
  table,
  time,
} from "./dom.js";

const [LANES_MAX, LANE_PIXELS] = [8, 36];
const SIGNS = { deny: "●", allow: "■", unsure: "◆" };
const PATHS = { deny: "m-4 0a4 4 0 1 0 0-.01", allow: "m-4-4h8v8h-8", unsure: "m0-5 5 5-5 5-5-5" };

/** @type {(name: string, area: HTMLTextAreaElement, range?: string) => Child} */
export function rehearsal(name, area, range = "7d") {
  const [result, outdated] = [box("stack"), box("unsure")];
  let judged = "";
  const compare = () =>
    fill(outdated, judged && judged !== area.value && "◆ The draft has changed since this replay.");
  area.addEventListener("input", compare);
  const form = action({
    label: "Replay calls",
    fields: choice("Period", ["1h", "24h", "7d", "30d"], {
      name: "since",
      value: range,
    }),
    words: ({ since }) => ["policy", "replay", name, `${name}.json`, "--since", since],
    run: async ({ since }) => {
      const body = area.value;
      history.replaceState(null, "", address("#/policies", { name, since }));
      /** @type {Api["Rehearsal"]} */
      const found = await api(address(path("policies", name, "rehearsal"), { since }), { body });
      judged = body;
      compare();
      fill(result, picture(found));
      return numbers(found);
    },
  });
  return section("Replay (dry run)", form, outdated, result);
}

/** @type {(found: Api["Rehearsal"]) => Child} */
const numbers = ({ denied, passed, unknown, unchanged, ...found }) => [
  facts({
    "Would now be denied": span("deny", `${SIGNS.deny} ${number(denied.count)}`),
    "Would now be allowed": span("allow", `${SIGNS.allow} ${number(passed.count)}`),
    Inconclusive: [
      span("unsure", `${SIGNS.unsure} ${number(unknown.count)}`),
      unknown.count > 0 && prose(` (most recent: ${unknown.newest[0].why})`),
    ],
    Unchanged: number(unchanged),
  }),
  unknown.count > 0 &&
    !found.keeps_arguments &&
    box("faint", "Arguments are not captured. Run: tollbook audit capture arguments"),
  found.silent_nodes.map((node) => box("unsure", `◆ Node ${node} is not responding.`)),
  !found.is_complete &&
    box(
      "unsure",
      "◆ Calls after ",
      time(found.until),
      " were not evaluated. Choose a shorter period.",
    ),
];

/** One lane for each tool, and one sign for each call that changes.
 * @type {(found: Api["Rehearsal"]) => Child} */
function picture({ denied, passed, unknown, until }) {
  const kinds = /** @type {const} */ ([
    ["deny", "would be denied", denied],
    ["allow", "would be allowed", passed],
    ["unsure", "inconclusive", unknown],
  ]);
  const calls = kinds.flatMap(([kind, words, { newest }]) =>
    newest.map((call) => ({ ...call, kind, words })),
  );
  if (!calls.length) return null;
  const lanes = [...Map.groupBy(calls, ({ tool }) => tool)].slice(0, LANES_MAX);
  /** @type {import("./charts.js").Drawing} */
  const draw = (x) =>
    lanes.map(([tool, all], lane) => {
      const y = (lane + 1) * LANE_PIXELS - 10;
      return [
        shape("text", { x: 8, y: y - 12 }, tool.slice(0, 40)),
        shape("line", { x1: 0, x2: "100%", y1: y, y2: y }),
        all.map(({ t, kind }) => shape("path", { class: kind, d: `M${x(t)} ${y}${PATHS[kind]}z` })),
      ];
    });
  const rows = calls.map((call) => [
    link(time(call.t), "audit-log", { record: call.index }),
    foreign(call.tool),
    span(call.kind, call.words),
    foreign(call.why),
  ]);
  const title = `The most recent calls whose decision would or might change (${calls.length})`;
  return chart(
    title,
    lanes.length * LANE_PIXELS,
    [Math.min(...calls.map(({ t }) => t)), until],
    draw,
    table(["Time", "Tool", "Result", "Reason"], rows),
  );
}
