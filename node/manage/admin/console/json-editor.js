// A text area for JSON with line numbers, colours and underlined findings.

import { box, el, fill, span } from "./dom.js";
import { lineOf } from "./places.js";

const [LINE_PIXELS, COLOURED_CHARS_MAX] = [20, 100_000];
const TOKENS = /("[^"\\\n]*(?:\\.[^"\\\n]*)*")(?=(\s*:)?)|[\w.+-]+|[^"\w.+-]+|"/g;

/** @type {(text: string, marks: number[][]) => Child} */
const coloured = (text, marks) =>
  Array.from(text.matchAll(TOKENS), ({ 0: token, 1: string, 2: colon, index }) => {
    const kind = string ? (colon ? "key" : "string") : /^[\w.+-]/.test(token) && "literal";
    const isMarked = marks.some(
      ([from, to]) => index < Math.max(to, from + 1) && from < index + token.length,
    );
    return kind || isMarked ? span(`${kind || ""}${isMarked ? " finding" : ""}`, token) : token;
  });

/** The colours are drawn behind the text area, whose own text is transparent.
 * @type {(text: string, label: string) => {area: HTMLTextAreaElement, frame: HTMLElement,
 *   mark: (ranges: number[][]) => void, select: (from: number, to: number) => void}} */
export function jsonEditor(text, label) {
  const area = el("textarea", { value: text, ariaLabel: label, spellcheck: false, wrap: "off" });
  const [numbers, colours] = ["numbers", "colours"].map((className) =>
    el("pre", { className, ariaHidden: "true", inert: true }),
  );
  const frame = box("editor", numbers, box("", colours, area));
  const follow = () => {
    numbers.scrollTo(0, area.scrollTop);
    colours.scrollTo(area.scrollLeft, area.scrollTop);
  };
  /** @type {(ranges: number[][]) => void} */
  const mark = (ranges) => {
    const { value } = area;
    fill(
      numbers,
      value
        .split("\n")
        .map((_, index) => index + 1)
        .join("\n"),
    );
    fill(colours, value.length <= COLOURED_CHARS_MAX && coloured(value, ranges));
    // Invisible characters are drawn wider than the text area has them.
    frame.classList.toggle("plain", colours.textContent !== value);
    follow();
  };
  area.onscroll = follow;
  area.addEventListener("input", () => mark([]));
  mark([]);
  /** @type {(from: number, to: number) => void} */
  const select = (from, to) => {
    // The focus scrolls to where the cursor is by then.
    area.setSelectionRange(to, to);
    area.blur();
    area.focus();
    area.setSelectionRange(from, to);
    area.scrollTop = (lineOf(area.value, from) - 8) * LINE_PIXELS;
  };
  return { area, frame, mark, select };
}
