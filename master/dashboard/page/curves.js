/**
 * Curves of the last hour. The SVG is stretched to fill its container, which would distort text, so all text is outside
 * of it. The value under the pointer is shown above the curve.
 */
import { h } from "./dom.js";
import { bytes, duration, number } from "./parts.js";

const HEIGHT = 100;

const digits = (value) => number(value < 10 ? Math.round(value * 10) / 10 : Math.round(value));

/** The curves that hosts have, in the order of the pages. `floor`: the scale never ends below this value. */
export const CURVES = [
  { name: "writesPerSecond", title: "Writes per second", text: digits, floor: 10 },
  { name: "writeMs", title: "Write latency", text: (value) => `${digits(value)} ms`, floor: 1 },
  { name: "cpuPercent", title: "CPU", text: (value) => `${digits(value)} %`, floor: 100 },
  { name: "diskPercent", title: "Disk", text: (value) => `${digits(value)} %`, floor: 100 },
];

/** The current value as text; "–" if there is none. The last step may have just begun, so the one before counts too. */
export function latest({ text }, values = []) {
  const value = values.slice(-2).findLast((one) => one !== null);
  return value === undefined ? "–" : text(value);
}

/** End of the scale: a round number that is not below any value. */
export function scaleOf({ floor }, ...curves) {
  const most = Math.max(floor, ...curves.flat().map((value) => value ?? 0));
  const power = 10 ** Math.floor(Math.log10(most));
  return [1, 1.5, 2, 3, 4, 5, 6, 8, 10].map((step) => step * power).find((end) => end >= most);
}

/** `values`: one per step, oldest first; null leaves a gap. */
export function curve({ title, text }, values, { stepMs, end }) {
  const points = values.map((value, x) => value !== null && [x, HEIGHT * (1 - value / end)]);
  const lines = [];
  for (const [x, point] of points.entries()) {
    if (point === false) continue;
    if (x === 0 || points[x - 1] === false) lines.push([]);
    lines.at(-1).push(point);
  }
  // A single step between gaps is drawn as a short line.
  const paths = lines.map((line) => (line.length > 1 ? line : [line[0], [line[0][0] + 0.6, line[0][1]]]));
  const at = ([x, y]) => `${x} ${y.toFixed(1)}`;
  const stroke = paths.map((line) => `M${line.map(at).join("L")}`).join("");
  const area = paths.map((line) => `M${line[0][0]} ${HEIGHT}L${line.map(at).join("L")}L${line.at(-1)[0]} ${HEIGHT}Z`);
  const last = latest({ text }, values);
  return h(
    "svg",
    {
      class: "curve",
      viewBox: `0 0 ${values.length - 1} ${HEIGHT}`,
      preserveAspectRatio: "none",
      role: "img",
      "aria-label": `${title} during the last hour, now ${last}`,
      "data-values": JSON.stringify(values),
      "data-step": stepMs,
      "data-curve": CURVES.findIndex((one) => one.title === title),
    },
    h("path", { class: "area", d: area.join("") }),
    h("path", { class: "line", d: stroke }),
  );
}

/** A chart shows at least this many steps. */
const STEPS_MIN = 10;

/** Number of steps before the first report. They are cut off, so that the curves of a new deployment fill the chart. */
export function unusedSteps({ cpuPercent }) {
  const first = cpuPercent.findIndex((value) => value !== null);
  return Math.max(0, Math.min(first, cpuPercent.length - STEPS_MIN));
}

/** The same curves without their first steps. */
export function without(steps, curves) {
  const cut = CURVES.map(({ name }) => [name, curves[name].slice(steps)]);
  return { ...Object.fromEntries(cut), stepMs: curves.stepMs };
}

/** A large curve with its scale. */
export function panel(about, curves, title = about.title) {
  const values = curves[about.name];
  const end = scaleOf(about, values);
  return h(
    "figure",
    { class: "panel", "data-key": about.name },
    h("figcaption", {}, title),
    h(
      "p",
      {},
      h("strong", { class: "reading" }, latest(about, values)),
      h("small", {}, `scale: 0 to ${about.text(end)}`),
    ),
    curve(about, values, { stepMs: curves.stepMs, end }),
    h(
      "div",
      { class: "times" },
      h("small", {}, `${duration(values.length * curves.stepMs)} ago`),
      h("small", {}, "now"),
    ),
  );
}

/** Shows the value under the pointer instead of the newest one, until the page is refreshed. */
export function readCurve({ target, clientX }) {
  const drawing = target.closest?.(".panel svg.curve");
  const reading = drawing?.closest(".panel").querySelector(".reading");
  if (!reading) return;
  const values = JSON.parse(drawing.dataset.values);
  const { left, width } = drawing.getBoundingClientRect();
  const at = Math.min(values.length - 1, Math.max(0, Math.round(((clientX - left) / width) * (values.length - 1))));
  const minutes = Math.round(((values.length - 1 - at) * Number(drawing.dataset.step)) / 60_000);
  const value = values[at] === null ? "–" : CURVES[drawing.dataset.curve].text(values[at]);
  reading.textContent = `${minutes === 0 ? "now" : `${minutes} min ago`}: ${value}`;
}

/** Load and size of a shard in words. */
export function shardLoadText({ writesPerSecond, readsPerSecond, bytesPerSecond, sizeBytes }) {
  const written = bytesPerSecond > 0 ? ` (${bytes(bytesPerSecond)})` : "";
  const rates = `${number(writesPerSecond)} writes${written} and ${number(readsPerSecond)} reads per second`;
  return sizeBytes > 0 ? `${rates}, size ${bytes(sizeBytes)}` : rates;
}
