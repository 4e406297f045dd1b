// The Overview page: call counts, items that need attention, and recent calls.

import { api } from "./api.js";
import { callsByMinute, stillCounting } from "./charts.js";
import { box, counted, el, fill, heading, kindOf, line, number, section } from "./dom.js";
import { live } from "./live.js";
import { needs } from "./needs.js";

const AGAIN_MS = 10_000;

/** @type {Page} */
export async function page({ signal }) {
  const [title, state, picture, list] = [heading(), line(), box("stack"), box("", "Loading…")];
  /** @type {(part: Element, ...children: Child[]) => unknown} */
  const redraw = (part, ...children) =>
    part.matches(":focus-within, :has([open])") || fill(part, children);
  /** @type {(inBackground: boolean) => Promise<void>} */
  const update = async (inBackground) => {
    /** @type {typeof api} */
    const get = (path) => api(path, { signal, inBackground });
    // A silent node, or a lost quorum, holds up these answers and not the numbers.
    needs(get).then(({ summary, items }) => {
      fill(state, summary);
      redraw(list, items.length ? el("ul", {}, items) : line("Nothing needs attention."));
    });
    /** @type {Api["CallCounts"]} */
    const counts = await get("counts?by=outcome&step=1m");
    const denied = counts.rows.reduce(
      (sum, row) => sum + (kindOf(row.outcome) === "deny" ? row.count : 0),
      0,
    );
    const sentence = `${counted(counts.total - denied, "call")} allowed and ${number(denied)} denied in the last hour`;
    fill(title, sentence);
    redraw(picture, stillCounting(counts), callsByMinute(counts, sentence));
  };
  await update(false);
  const again = async () => {
    if (signal.aborted) return;
    // The list says what could not be asked.
    if (!document.hidden) await update(true).catch(() => {});
    setTimeout(again, AGAIN_MS);
  };
  setTimeout(again, AGAIN_MS);
  return [
    title,
    state,
    section("Calls per minute", picture),
    section("Needs attention", list),
    live(signal),
  ];
}
