/** @file Charts over time. The SVG stretches to any width, so all text is HTML beside it. */

import { el, replace, svg } from "../lib/dom.js";
import { clock, exact } from "../lib/format.js";

/** The size of the drawing, in the SVG's own units. */
const WIDTH = 1000;
const HEIGHT = 100;
/** The height of the smallest bar, so that a single change is visible beside thousands. */
const BAR_MIN = 2;

/** One value for each step of the chart; null where it is unknown. `tone` names a colour of the style sheet.
 * @typedef {{label: string, tone: string, values: (number | null)[]}} Series */
/** `from` and `step` are in milliseconds.
 * @typedef {{title: string, from: number, step: number, series: Series[], format: (value: number) => string}} Chart */

/** Lines, with a gap where a value is unknown. The legend has the newest values, or those under the pointer.
 * @param {Chart} chart */
export function lineChart(chart) {
  const steps = chart.series[0].values.length;
  const top = roundUp(Math.max(0, ...chart.series.flatMap(({ values }) => values.map((value) => value ?? 0))));
  const point = (/** @type {number} */ at, /** @type {number} */ value) => `${((at + 0.5) * WIDTH / steps).toFixed(1)} ${(HEIGHT - value * HEIGHT / top).toFixed(1)}`;

  const lines = chart.series.map(({ tone, values }) => {
    // A line of no length draws a dot for a value between two gaps.
    const parts = values.map((value, at) => value === null ? "" : (values[at - 1] ?? null) === null ? `M${point(at, value)}h0` : `L${point(at, value)}`);
    return svg("path", { class: `line ${tone}`, d: parts.join("") });
  });
  return frame(chart, top, lines.reverse(), chart.series.map(({ values }) => values[steps - 1])).figure;
}

/** Stacked bars. The legend has the totals, or the values under the pointer. `mark` shades the chart from a time on.
 * @param {Chart} chart @param {(step: number) => void} onPick */
export function barChart(chart, onPick) {
  const steps = chart.series[0].values.length;
  const sum = (/** @type {(number | null)[]} */ values) => values.reduce((/** @type {number} */ total, value) => total + (value ?? 0), 0);
  const top = roundUp(Math.max(0, ...Array.from({ length: steps }, (_, at) => sum(chart.series.map(({ values }) => values[at])))));
  const width = WIDTH / steps;

  const floors = Array(steps).fill(HEIGHT);
  const bars = chart.series.flatMap(({ tone, values }) => values.map((value, at) => {
    if (!value) return null;
    const height = Math.max(BAR_MIN, value * HEIGHT / top);
    floors[at] -= height;
    return svg("rect", { class: `bar ${tone}`, x: (at + 0.1) * width, y: floors[at], width: 0.8 * width, height });
  }));
  const shade = svg("rect", { class: "shade", height: HEIGHT, width: 0 });
  const edge = svg("path", { class: "edge" });

  const { figure, drawing, stepAt } = frame(chart, top, [shade, bars, edge], chart.series.map(({ values }) => sum(values)));
  drawing.classList.add("pickable");
  drawing.addEventListener("click", (event) => onPick(stepAt(event)));

  const mark = (/** @type {number} */ time) => {
    const x = (time - chart.from) / chart.step * width;
    const left = Math.min(WIDTH, Math.max(0, x));
    shade.setAttribute("x", String(left));
    shade.setAttribute("width", String(WIDTH - left));
    edge.setAttribute("d", x === left ? `M${x} 0V${HEIGHT}` : "");
  };
  return { figure, mark };
}

/** The title, axes and legend around a drawing.
 * @param {Chart} chart @param {number} top the value at the upper edge @param {import("../lib/dom.js").Children} shapes
 * @param {(number | null)[]} summary the legend's values while the pointer is elsewhere */
function frame({ title, from, step, series, format }, top, shapes, summary) {
  const steps = series[0].values.length;
  const grid = svg("path", { class: "grid", d: [0, HEIGHT / 2, HEIGHT].map((y) => `M0 ${y}H${WIDTH}`).join("") });
  const cursor = svg("path", { class: "cursor" });
  const drawing = svg("svg", { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: "none", "aria-hidden": "true" }, grid, shapes, cursor);
  const legend = el("ul", { class: "legend" });
  const when = el("small", {});

  const describe = (/** @type {number | null} */ at) => {
    cursor.setAttribute("d", at === null ? "" : `M${(at + 0.5) * WIDTH / steps} 0V${HEIGHT}`);
    replace(when, at !== null && exact(from + at * step));
    replace(legend, series.map(({ label, tone, values }, index) => {
      const value = at === null ? summary[index] : values[at];
      return el("li", {}, el("i", { class: `dot ${tone}` }), el("span", { title: label }, label), el("strong", {}, value === null ? "–" : format(value)));
    }));
  };
  const stepAt = (/** @type {MouseEvent} */ { clientX }) => {
    const { left, width } = drawing.getBoundingClientRect();
    return Math.min(steps - 1, Math.max(0, Math.floor((clientX - left) / width * steps)));
  };
  drawing.addEventListener("pointermove", (event) => describe(stepAt(event)));
  drawing.addEventListener("pointerleave", () => describe(null));
  describe(null);

  const span = steps * step;
  const labels = (/** @type {string} */ axis, /** @type {string[]} */ texts) => el("div", { class: axis, "aria-hidden": "true" }, texts.map((text) => el("span", {}, text)));
  const figure = el("figure", { class: "chart", "aria-label": title }, el("figcaption", {}, el("h3", {}, title), when),
    labels("values", [format(top), "0"]), drawing, labels("times", [0, 0.5, 1].map((part) => clock(from + part * span, span))), legend);
  return { figure, drawing, stepAt };
}

/** The next round number for the top of an axis, and at least 1.
 * @param {number} value */
function roundUp(value) {
  const magnitude = 10 ** Math.floor(Math.log10(Math.max(1, value)));
  return magnitude * ([1, 2, 3, 4, 5, 6, 8].find((factor) => factor * magnitude >= value) ?? 10);
}
