// SVG charts and meters. Each chart adapts to its width and has a title and a data table.

import { box, el, fill, kindOf, number, table, time } from "./dom.js";

/** @type {(name: string, attributes: Record<string, unknown>, ...children: Child[]) => Element} */
export function shape(name, attributes, ...children) {
  const made = document.createElementNS("http://www.w3.org/2000/svg", name);
  for (const [key, value] of Object.entries(attributes)) made.setAttribute(key, String(value));
  return fill(made, children);
}

/** @typedef {(x: (time: number) => number) => Child} Drawing */
/** A picture over a range of time.
 * @type {(title: string, height: number, range: number[], draw: Drawing, data: Child) => Child} */
export function chart(title, height, [from, to], draw, data) {
  const svg = shape("svg", { role: "img", height: height + 20 });
  const frame = box("", svg);
  new ResizeObserver(
    ([
      {
        contentRect: { width },
      },
    ]) => {
      /** @type {(at: number) => number} */
      const x = (at) => 8 + ((at - from) / (to - from || 1)) * (width - 16);
      const labels = ["start", "middle", "end"].map((anchor, step) => {
        const at = from + (step * (to - from)) / 2;
        const text = new Date(at / 1000)
          .toLocaleString("sv")
          .slice(...(to - from > 864e8 ? [5, 16] : [11, 19]));
        return shape("text", { x: x(at), y: height + 16, "text-anchor": anchor }, text);
      });
      if (width > 16) fill(svg, shape("title", {}, title), draw(x), labels);
    },
  ).observe(frame);
  return [frame, el("details", {}, el("summary", {}, "Show table"), data)];
}

/** Passed calls go up, denied ones down, on one scale.
 * @type {(counts: Api["CallCounts"], title: string) => Child} */
export function callsByMinute({ rows, since, now }, title) {
  const [MINUTE, AXIS] = [6e7, 100];
  const minutes = Array.from(
    Map.groupBy(rows, (row) => row.t ?? 0),
    ([t, all]) => {
      const minute = { t, allow: 0, deny: 0, unsure: 0 };
      for (const row of all) minute[kindOf(row.outcome)] += row.count;
      return minute;
    },
  ).sort((one, two) => one.t - two.t);
  const most = Math.max(2, ...minutes.flatMap(({ allow, deny }) => [allow, 2 * deny]));
  /** @type {(count: number) => number} */
  const high = (count) => count && Math.max(2, (80 * count) / most);
  const range = [since - (since % MINUTE), now - (now % MINUTE) + MINUTE];
  /** @type {Drawing} */
  const draw = (x) => [
    [AXIS - 80, AXIS].map((y) => shape("line", { x1: 0, x2: "100%", y1: y, y2: y })),
    shape("text", { x: 8, y: 14 }, `${number(most)} a minute. Up: allowed. Down: denied.`),
    minutes.map(({ t, allow, deny, unsure }) => {
      const bar = { x: x(t), width: 0.8 * (x(t + MINUTE) - x(t)) };
      return [
        shape("rect", { ...bar, class: "allow", y: AXIS - high(allow), height: high(allow) }),
        shape("rect", { ...bar, class: "deny", y: AXIS + 1, height: high(deny) }),
        unsure > 0 &&
          shape("path", { class: "unsure", d: `M${x(t + 0.4 * MINUTE)} 143l4 4-4 4-4-4z` }),
      ];
    }),
  ];
  const data = minutes.map(({ t, allow, deny, unsure }) => [
    time(t),
    ...[allow, deny, unsure].map(number),
  ]);
  return chart(
    title,
    152,
    range,
    draw,
    table(["Minute", "Allowed", "Denied", "Outcome unknown"], data),
  );
}

/** @type {(value: number, max: number, label: string) => Child} */
export const meter = (value, max, label) => [
  el("meter", { max, value, high: 0.8 * max, optimum: 0, ariaLabel: label }),
  " ",
  label,
];

/** @type {(limits: Api["LimitUsage"][]) => Child} */
export const limitsLeft = (limits) =>
  limits.map(({ counter, window, used, max }) =>
    box(
      "",
      meter(
        used,
        max,
        `${number(Math.max(0, max - used))} of ${number(max)} ${counter} left ${window === "day" ? "today" : `this ${window}`}`,
      ),
    ),
  );

/** Says so while counts are behind the audit log.
 * @type {(counts: Api["CallCounts"]) => Child} */
export const stillCounting = ({ behind }) =>
  behind > 10_000 &&
  box(
    "unsure",
    `◆ These counts are incomplete: ${number(behind)} records are still being counted.`,
  );
