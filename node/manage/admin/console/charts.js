// SVG charts and meters. Each chart adapts to its width and has a title and a data table.

import { box, details, duration, el, fill, number, shape, span, table, time, zone } from "./dom.js";
import { empty, notice } from "./layout.js";
import { callsIn } from "./outcomes.js";

const [HEIGHT, AXIS_PIXELS] = [150, 68];
/** @type {[Tone, string][]} */
const SERIES = [
  ["allow", "Succeeded"],
  ["deny", "Denied"],
  ["ask", "Sent for approval"],
  ["error", "Errors"],
  ["unsure", "May have run"],
  ["neutral", "Not reported"],
];
/** The series that a chart leaves out if they have no calls. */
const OPTIONAL = ["ask", "neutral"];

/** @typedef {(x: (time: number) => number) => Child} Drawing */
/** A picture over a range of time.
 * @type {(title: string, height: number, range: number[], draw: Drawing, data: Child, left?: number) => Child} */
export function chart(title, height, [from, to], draw, data, left = 8) {
  const svg = shape("svg", { role: "img", height: height + 20 });
  const frame = box("", svg);
  new ResizeObserver(([{ contentRect }]) => {
    const width = contentRect.width - left - 8;
    /** @type {(at: number) => number} */
    const x = (at) => left + ((at - from) / (to - from || 1)) * width;
    const labels = ["start", "middle", "end"].map((anchor, step) => {
      const at = from + (step * (to - from)) / 2;
      const date = new Date(at / 1000);
      const text = date.toLocaleString("sv").slice(...(to - from > 2 * 864e8 ? [5, 10] : [11, 16]));
      return shape(
        "text",
        { x: x(at), y: height + 16, "text-anchor": anchor },
        text,
        anchor === "end" && ` ${zone(date)}`,
      );
    });
    if (width > 0) fill(svg, shape("title", {}, title), draw(x), labels);
  }).observe(frame);
  return [frame, details("Show table", data)];
}

/** @type {(all: [string, string][]) => Child} */
const legend = (all) =>
  box(
    "bar legend",
    all.map(([look, label]) => span("", span(`swatch ${look}`), label)),
  );

/** A vertical axis from 0 to a round number.
 * @type {(most: number, label: (value: number) => Child) => {y: (value: number) => number, axis: () => Child}} */
function scale(most, label) {
  const unit = 10 ** Math.floor(Math.log10(Math.max(2, most)));
  const top = [2, 4, 6, 8, 10].map((step) => step * unit).find((one) => one >= most) ?? most;
  /** @type {(value: number) => number} */
  const y = (value) => HEIGHT - (value / top) * (HEIGHT - 10);
  const axis = () =>
    [0, top / 2, top].map((value) => [
      shape("line", { x1: AXIS_PIXELS, x2: "100%", y1: y(value), y2: y(value) }),
      shape("text", { x: AXIS_PIXELS - 6, y: y(value) + 4, "text-anchor": "end" }, label(value)),
    ]);
  return { y, axis };
}

/** @type {(counts: Api["CallCounts"], step: number) => number[]} */
const rangeOf = ({ since, now }, step) => [since - (since % step), now - (now % step) + step];

/** Stacked bars from counts by outcome, in steps of `step` microseconds.
 * @type {(counts: Api["CallCounts"], step: number) => Child} */
export function callsChart(counts, step) {
  if (!counts.total) return empty("No calls in this period.");
  const series = SERIES.filter(([tone]) => !OPTIONAL.includes(tone) || callsIn(counts.rows, tone));
  const bars = Array.from(
    Map.groupBy(counts.rows, (row) => row.t ?? 0),
    ([t, rows]) => ({
      t,
      parts: series.map(([tone]) => callsIn(rows, tone)),
      total: callsIn(rows),
    }),
  ).sort((one, two) => one.t - two.t);
  const { y, axis } = scale(Math.max(...bars.map(({ total }) => total)), (value) =>
    value.toLocaleString("en", { notation: "compact" }),
  );
  /** @type {Drawing} */
  const draw = (x) => [
    axis(),
    bars.map(({ t, parts }) => {
      let sum = 0;
      return parts.map((count, at) => {
        sum += count;
        const place = {
          x: x(t),
          width: 0.8 * (x(t + step) - x(t)),
          y: y(sum),
          height: HEIGHT - y(count),
        };
        return (
          count > 0 &&
          shape(
            "rect",
            { ...place, class: series[at][0] },
            shape("title", {}, `${series[at][1]}: ${number(count)}`),
          )
        );
      });
    }),
  ];
  const data = table(
    ["From", ...series.map(([, label]) => label)],
    bars.map(({ t, parts }) => [time(t), ...parts.map(number)]),
  );
  return [
    legend(series),
    chart("Calls by outcome", HEIGHT, rangeOf(counts, step), draw, data, AXIS_PIXELS),
  ];
}

/** The time that servers took for the calls that succeeded, from the same counts.
 * @type {(counts: Api["CallCounts"], step: number) => Child} */
export function latencyChart(counts, step) {
  const points = counts.rows
    .filter(({ outcome, p50_us }) => outcome === "ok" && p50_us !== null)
    .map(({ t, p50_us, p99_us }) => ({ t: t ?? 0, p50: p50_us ?? 0, p99: p99_us ?? 0 }))
    .sort((one, two) => one.t - two.t);
  if (!points.length) return empty("No call to an MCP server has succeeded in this period.");
  const { y, axis } = scale(Math.max(...points.map(({ p99 }) => p99)), duration);
  /** @type {Drawing} */
  const draw = (x) => [
    axis(),
    /** @type {const} */ (["p99", "p50"]).map((name) => {
      // A gap without calls stays a gap.
      const d = points.map(
        (point, at) =>
          `${points[at - 1]?.t === point.t - step ? "L" : "M"}${x(point.t + step / 2)} ${y(point[name])}h0`,
      );
      return shape("path", { class: `line ${name}`, d: d.join("") });
    }),
  ];
  const data = table(
    ["From", "Median", "p99"],
    points.map(({ t, p50, p99 }) => [time(t), duration(p50), duration(p99)]),
  );
  return [
    legend([
      ["p50", "Median"],
      ["p99", "p99"],
    ]),
    chart("Server latency", HEIGHT, rangeOf(counts, step), draw, data, AXIS_PIXELS),
  ];
}

/** A bar that is `value` of `max` full.
 * @type {(value: number, max: number, label: string, tone?: Tone) => Child} */
export const meter = (value, max, label, tone = "neutral") =>
  span(
    "meter",
    el("progress", { max: max || 1, value, className: tone, ariaLabel: label }),
    span("", label),
  );

/** @type {(limits: Api["LimitUsage"][]) => Child} */
export const limitsUsed = (limits) =>
  limits.map(({ counter, window, used, max }) =>
    box(
      "",
      meter(
        used,
        max,
        `${number(used)} of ${number(max)} ${counter} used ${window === "day" ? "today" : `this ${window}`}`,
        used > 0.8 * max ? "unsure" : "neutral",
      ),
    ),
  );

/** Says so while counts are behind the audit log.
 * @type {(counts: Api["CallCounts"]) => Child} */
export const stillCounting = ({ behind }) =>
  behind > 10_000 &&
  notice(
    "unsure",
    `These counts are incomplete: ${number(behind)} records are still being counted.`,
  );
