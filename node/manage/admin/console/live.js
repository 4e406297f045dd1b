// The live tail of calls. It does not update while it is paused or has the focus.

import { linesOf, request } from "./api.js";
import {
  address,
  box,
  button,
  counted,
  el,
  fill,
  foreign,
  link,
  span,
  table,
  tableRow,
  time,
} from "./dom.js";
import { panel } from "./layout.js";
import { outcomeBadge } from "./outcomes.js";

const HEADS = ["Time", "Grant", "Server", "Tool", "Outcome", "Rule"];
const [ROWS_MAX, AGAIN_MS, SPOKEN_MS, SILENT_MS] = [500, 1000, 10_000, 10_000];

/** @type {(call: Api["LiveCall"]) => HTMLElement} */
const row = ({ index, t, grant, server, tool, rule, outcome, execution, is_asked }) =>
  tableRow(HEADS, [
    link(time(t), "call", { record: index }),
    foreign(grant),
    server,
    foreign(tool),
    outcomeBadge(is_asked ? "ask" : outcome, execution),
    foreign(rule),
  ]);

/** The stream has a line each second, so a silent one is broken.
 * @type {(after: number | undefined, signal: AbortSignal) => AsyncGenerator<Api["LiveCalls"]>} */
async function* stream(after, signal) {
  const response = await request(address("audit/live", { after }), { signal, inBackground: true });
  for await (const text of linesOf(response, SILENT_MS)) yield JSON.parse(text);
  throw new Error("the stream has ended");
}

/** @type {(signal: AbortSignal) => Child} */
export function live(signal) {
  const [rows, more] = [table(HEADS, []), span("faint", "No calls yet.")];
  const [broken, spoken] = ["unsure", "spoken"].map((className) =>
    el("span", { className, role: "status" }),
  );
  let [isPaused, missed, unspoken, spokenAt] = [false, 0, 0, Date.now()];
  const pause = button("Pause updates", () => {
    isPaused = !isPaused;
    fill(pause, isPaused ? "Resume updates" : "Pause updates");
  });
  /** @type {(news: Api["LiveCalls"]) => void} */
  const add = ({ calls, skipped }) => {
    const [body] = rows.tBodies;
    const drawn = isPaused || rows.matches(":focus-within") ? [] : calls;
    body.prepend(...drawn.map(row));
    while (body.rows.length > ROWS_MAX) body.deleteRow(-1);
    rows.hidden = !body.rows.length;
    missed += skipped + calls.length - drawn.length;
    if (calls.length) fill(more, missed > 0 && `${counted(missed, "call")} not shown.`);
    unspoken += skipped + calls.length;
    if (!unspoken || Date.now() - spokenAt < SPOKEN_MS) return;
    fill(spoken, `${counted(unspoken, "new call")}.`);
    [unspoken, spokenAt] = [0, Date.now()];
  };
  const follow = async () => {
    /** @type {number | undefined} */
    let after;
    for (; !signal.aborted; await new Promise((again) => setTimeout(again, AGAIN_MS))) {
      // A browser has six connections for all its tabs, so a hidden one gives its own up.
      if (document.hidden) continue;
      try {
        for await (const news of stream(after, signal)) {
          after = news.after;
          fill(broken);
          add(news);
          if (document.hidden) break;
        }
      } catch {
        if (!broken.textContent)
          fill(broken, "◆ Connection lost. Updates resume when the node responds.");
      }
    }
  };
  follow();
  return panel(box("bar", pause, more, broken, spoken), rows);
}
