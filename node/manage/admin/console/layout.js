// The parts that pages are built from: titles, tabs, badges, notices and loading states.

import { box, choice, el, fill, heading, isOpen, link, problem, span } from "./dom.js";

/** @type {Record<Tone, string>} */
const SIGNS = { allow: "✓ ", deny: "✕ ", ask: "? ", error: "▲ ", unsure: "◆ ", neutral: "" };
const PERIODS = {
  "1h": "Last hour",
  "24h": "Last 24 hours",
  "7d": "Last 7 days",
  "30d": "Last 30 days",
};

/** A page's heading, one line about it, and its main actions.
 * @type {(text: Child, about?: Child, ...actions: Child[]) => HTMLElement} */
export const title = (text, about, ...actions) =>
  box(
    "title",
    box("", heading(text), about && el("p", { className: "faint" }, about)),
    box("bar", actions),
  );

/** A section with actions beside its heading.
 * @type {(text: Child, actions: Child, ...children: Child[]) => HTMLElement} */
export const card = (text, actions, ...children) =>
  el("section", {}, box("title", el("h2", {}, text), box("bar", actions)), children);

/** A section that the page's heading already names.
 * @type {(...children: Child[]) => HTMLElement} */
export const panel = (...children) => el("section", {}, children);

/** Links to the views of one page.
 * @type {(current: string, all: [string, string, Record<string, unknown>?][]) => HTMLElement} */
export const tabs = (current, all) =>
  el(
    "nav",
    { className: "tabs", ariaLabel: "Views" },
    all
      .filter(([, page, query]) => isOpen(page, query))
      .map(([label, page, query]) =>
        Object.assign(link(label, page, query), { ariaCurrent: label === current ? "page" : null }),
      ),
  );

/** A link that looks like the page's main button.
 * @type {typeof link} */
export const primaryLink = (...parts) =>
  Object.assign(link(...parts), { className: "button primary" });

/** A state as sign, word and colour.
 * @type {(tone: Tone, text: Child) => HTMLElement} */
export const badge = (tone, text) => span(`badge ${tone}`, SIGNS[tone], text);

/** @type {(tone: Tone, ...children: Child[]) => HTMLElement} */
export const notice = (tone, ...children) => box(`notice ${tone}`, SIGNS[tone], children);

/** @type {(...children: Child[]) => HTMLElement} */
export const empty = (...children) => box("empty", children);

/** @type {(label: string) => HTMLElement} */
export const waiting = (label) => el("progress", { ariaLabel: label });

/** A part that loads after the page is shown. If it fails, it says so.
 * @type {(loading: Promise<Child>) => HTMLElement} */
export function later(loading) {
  const part = box("stack", waiting("Loading"));
  loading.catch(problem).then((loaded) => fill(part, loaded));
  return part;
}

/** @type {(value: string, more?: Record<string, string>) => HTMLElement} */
export function periodChoice(value, more) {
  const all = { ...more, ...PERIODS };
  return choice(
    "Period",
    [...new Set([...Object.keys(all), value])],
    { name: "since", value },
    all,
  );
}
