/**
 * Draws the rows of the benchmark as SVG: a bar for each system, with a separate scale per row; and the curve of
 * latency over throughput, beyond saturation. Pure functions.
 */
import type { RowJson } from "./report.js";

const WIDTH = 900;
const BAR = 18;
const GAP = 14;
const LABEL = 150;
const VALUE = 130;
const COLORS: Readonly<Record<string, string>> = { ours: "#1f6feb" };

export function chart(rows: readonly RowJson[]): string {
  const parts: string[] = [];
  let y = GAP;
  for (const row of rows) {
    const figures = figuresOf(row);
    if (figures.length === 0) continue;
    y += BAR;
    parts.push(`<text x="${GAP}" y="${y - 5}" font-weight="bold">${escaped(row.title)} [${escaped(row.unit)}]</text>`);
    const most = Math.max(...figures.map(([, value]) => value));
    for (const [name, value] of figures) {
      const width = most === 0 ? 0 : (value / most) * (WIDTH - LABEL - VALUE - 2 * GAP);
      const color = COLORS[name] ?? "#d08770";
      parts.push(`<text x="${GAP}" y="${y + 13}">${escaped(name)}</text>`);
      parts.push(`<rect x="${LABEL}" y="${y + 2}" width="${width.toFixed(1)}" height="${BAR - 4}" fill="${color}"/>`);
      parts.push(`<text x="${(LABEL + width + 6).toFixed(1)}" y="${y + 13}">${value.toLocaleString("en-US")}</text>`);
      y += BAR;
    }
    y += GAP;
  }
  return picture(y, parts);
}

function picture(height: number, parts: readonly string[]): string {
  const size = `width="${WIDTH}" height="${height}" viewBox="0 0 ${WIDTH} ${height}"`;
  const head = `<svg xmlns="http://www.w3.org/2000/svg" ${size} font-family="sans-serif" font-size="12">`;
  return `${head}\n<rect width="100%" height="100%" fill="white"/>\n${parts.join("\n")}\n</svg>\n`;
}

const CURVE_HEIGHT = 360;
const MARGIN = 60;

/** Median and p99 of the rows `load-…`, from a fraction of the maximum to beyond it. The time axis is logarithmic. */
export function curve(rows: readonly RowJson[]): string | undefined {
  const points = rows.flatMap(({ scenario, details: { ours } }) =>
    ours !== undefined && scenario.startsWith("load-") ? [{ scenario, ...ours }] : [],
  );
  if (points.length < 2) return undefined;
  points.sort((a, b) => a.offeredPerSecond - b.offeredPerSecond);
  const most = Math.max(...points.map((p) => p.offeredPerSecond));
  const low = Math.log10(Math.min(...points.map((p) => Math.max(0.01, p.p50Ms))));
  const high = Math.log10(Math.max(...points.map((p) => p.p99Ms))) + 0.1;
  const x = (offered: number): string => (MARGIN + (offered / most) * (WIDTH - 2 * MARGIN)).toFixed(1);
  const y = (ms: number): string => {
    const part = (Math.log10(Math.max(0.01, ms)) - low) / (high - low);
    return (CURVE_HEIGHT - MARGIN - part * (CURVE_HEIGHT - 2 * MARGIN)).toFixed(1);
  };
  const parts: string[] = [`<text x="${MARGIN}" y="24" font-weight="bold">Latency [ms] by arrivals per second</text>`];
  for (const [pick, color, name] of [
    [(p: (typeof points)[number]) => p.p50Ms, "#1f6feb", "median"],
    [(p: (typeof points)[number]) => p.p99Ms, "#d08770", "p99"],
  ] as const) {
    const line = points.map((p) => `${x(p.offeredPerSecond)},${y(pick(p))}`).join(" ");
    parts.push(`<polyline points="${line}" fill="none" stroke="${color}" stroke-width="2"/>`);
    for (const p of points) {
      const label = `${Number(pick(p).toPrecision(3))}`;
      parts.push(`<text x="${x(p.offeredPerSecond)}" y="${y(pick(p))}" dy="-6" fill="${color}">${label}</text>`);
    }
    parts.push(`<text x="${WIDTH - MARGIN}" y="${name === "p99" ? 24 : 40}" fill="${color}">${name}</text>`);
  }
  for (const p of points) {
    const [offered, answered, shed] = [p.offeredPerSecond, p.opsPerSecond, p.shedPerSecond].map(thousands);
    const at = `x="${x(p.offeredPerSecond)}" y="${CURVE_HEIGHT - 30}"`;
    parts.push(`<text ${at}>${offered}<title>${answered} answered, ${shed} shed</title></text>`);
  }
  return picture(CURVE_HEIGHT, parts);
}

function thousands(perSecond: number): string {
  return `${Math.round(perSecond / 1000)} k/s`;
}

function figuresOf(row: RowJson): [string, number][] {
  const figures: [string, number][] = [];
  if (row.ours !== null) figures.push(["ours", row.ours]);
  return [...figures, ...Object.entries(row.peers)];
}

function escaped(text: string): string {
  return text.replace(/&/g, "&amp;").replace(/</g, "&lt;").replace(/"/g, "&quot;");
}
