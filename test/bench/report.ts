/** Formats the rows of the benchmark as a table and as JSON, with their ratios. Pure functions. */
import { cpus, totalmem } from "node:os";
import type { Figure, Row } from "./bench.js";
import { familyOf, type Goal } from "./scenarios.js";

/** Whether a goal is reached; "not measured" if there is nothing to compare with. */
export type Verdict = "reached" | "short" | "not measured";

export interface Ratio {
  /** For a peer with several setups, the best one by median. */
  readonly against: string;
  readonly theirs?: number;
  readonly ratio: number | undefined;
  readonly goal: number;
  readonly verdict: Verdict;
}

export interface RowJson {
  readonly scenario: string;
  readonly title: string;
  readonly unit: string;
  readonly lowerIsBetter: boolean;
  readonly plan: Row["scenario"]["plan"] | undefined;
  readonly loadAverage: number;
  /** Number of runs, by system. */
  readonly runs: Readonly<Record<string, number>>;
  readonly ours: number | null;
  readonly peers: Readonly<Record<string, number>>;
  readonly ratios: readonly Ratio[];
  /** Smallest and largest value of the repetitions, by system. */
  readonly spread: Readonly<Record<string, readonly [number, number]>>;
  /** All measurements of the repetition that produced the median, by system. */
  readonly details: Readonly<Record<string, Figure["measured"]>>;
  readonly errors: Readonly<Record<string, string>>;
}

export function ratiosOf(row: Row, rows: readonly Row[]): Ratio[] {
  return row.scenario.goals.map((goal) => {
    const [against, theirs] = other(goal, row, rows);
    const figure = row.figures.get("ours");
    if (figure === undefined || theirs === undefined || (theirs === 0 && against !== "limit")) {
      return { against, ratio: undefined, goal: goal.ratio, verdict: "not measured" };
    }
    // A limit of 0 must hold in every run.
    const ratio = theirs === 0 ? undefined : figure.median / theirs;
    const reached =
      ratio === undefined ? figure.max === 0 : row.scenario.lowerIsBetter ? ratio <= goal.ratio : ratio >= goal.ratio;
    return { against, theirs, ratio, goal: goal.ratio, verdict: reached ? "reached" : "short" };
  });
}

/** Name and value of what a goal compares with; see Goal. */
function other(goal: Goal, { scenario, figures }: Row, rows: readonly Row[]): readonly [string, number | undefined] {
  const { against } = goal;
  if (against === "limit") return [against, scenario.limit];
  if (goal.row !== undefined)
    return [against, rows.find((row) => row.scenario.id === goal.row)?.figures.get("ours")?.median];
  const setups = [...figures]
    .filter(([name]) => familyOf(name) === against)
    .sort(([, a], [, b]) => a.median - b.median);
  const [name = against, best] = setups.at(scenario.lowerIsBetter ? 0 : -1) ?? [];
  return [name, best?.median];
}

export function rowJson(row: Row, rows: readonly Row[]): RowJson {
  const { scenario, figures, errors } = row;
  const peers = [...figures].filter(([name]) => name !== "ours");
  const round = (value: number): number => Number(value.toPrecision(4));
  return {
    scenario: scenario.id,
    title: scenario.title,
    unit: scenario.unit,
    lowerIsBetter: scenario.lowerIsBetter,
    plan: scenario.repair === true ? undefined : scenario.plan,
    loadAverage: row.loadAverage,
    runs: Object.fromEntries([...row.runs].map(([name, { length }]) => [name, length])),
    ours: rounded(figures.get("ours"), round),
    peers: Object.fromEntries(peers.map(([name, figure]) => [name, round(figure.median)])),
    ratios: ratiosOf(row, rows).map((r) => ({ ...r, ratio: r.ratio === undefined ? undefined : round(r.ratio) })),
    spread: Object.fromEntries([...figures].map(([name, f]) => [name, [round(f.min), round(f.max)] as const])),
    details: Object.fromEntries([...figures].map(([name, f]) => [name, roundedMeasured(f.measured, round)])),
    errors: Object.fromEntries(errors),
  };
}

function rounded(figure: Figure | undefined, round: (value: number) => number): number | null {
  return figure === undefined ? null : round(figure.median);
}

function roundedMeasured(measured: Figure["measured"], round: (value: number) => number): Figure["measured"] {
  const rounded = { ...measured, opsPerSecond: round(measured.opsPerSecond) };
  return {
    ...rounded,
    cpuSecondsPerMillion: round(measured.cpuSecondsPerMillion),
    cores: round(measured.cores),
    rssMiB: round(measured.rssMiB),
    fsyncsPerSecond: round(measured.fsyncsPerSecond),
    walBytesPerOp: round(measured.walBytesPerOp),
    loopDelayP99Ms: round(measured.loopDelayP99Ms),
    offeredPerSecond: round(measured.offeredPerSecond),
    heldBackPerSecond: round(measured.heldBackPerSecond),
    shedPerSecond: round(measured.shedPerSecond),
  };
}

/** Properties of the machine that affect the figures; nothing that identifies it. */
export function machine(): Readonly<Record<string, string | number>> {
  const { length, 0: first } = cpus();
  return {
    cpu: first?.model.trim() ?? "unknown",
    cores: length,
    memoryGiB: Math.round(totalmem() / 2 ** 30),
    platform: `${process.platform} ${process.arch}`,
    node: process.versions.node,
  };
}

const NAME_CHARS = 20;

/** A line per system and row, followed by the ratios. */
export function table(rows: readonly Row[]): string {
  const lines: string[] = [];
  for (const row of rows) {
    lines.push("", `${row.scenario.title} (${row.scenario.id})`);
    for (const [name, figure] of row.figures) lines.push(`  ${systemLine(name, figure, row.scenario)}`);
    for (const [name, why] of row.errors) lines.push(`  ${name.padEnd(NAME_CHARS)} failed: ${why}`);
    for (const ratio of ratiosOf(row, rows)) lines.push(`  ${ratioLine(ratio, row.scenario.lowerIsBetter)}`);
  }
  return lines.join("\n");
}

function systemLine(name: string, { median, min, max, measured: m }: Figure, { unit, ofRow }: Row["scenario"]): string {
  const text = (value: number): string =>
    value >= 1000 ? Math.round(value).toLocaleString("en-US") : String(Number(value.toPrecision(3)));
  const head = `${name.padEnd(NAME_CHARS)} ${text(median)} ${unit} (${text(min)} … ${text(max)})`;
  if (ofRow !== undefined) return head;
  if (m.p99BeforeMs !== undefined) return `${head} · p99 ${text(m.p99BeforeMs)} ms before, ${text(m.p99Ms)} ms during`;
  const parts = [
    head,
    `p50 ${text(m.p50Ms)} p99 ${text(m.p99Ms)} p99.9 ${text(m.p999Ms)} ms`,
    `${text(m.cpuSecondsPerMillion)} CPU s/M on ${text(m.cores)} cores`,
    `${text(m.rssMiB)} MiB`,
    `${text(m.fsyncsPerSecond)} fsync/s`,
    `${text(m.walBytesPerOp)} B/op`,
    `loop p99 ${text(m.loopDelayP99Ms)} ms`,
  ];
  if (name === "ours") parts.push(`${m.snapshots} snapshots`, `${m.leadersLost} leaders lost`);
  if (m.offeredPerSecond > 0) parts.push(`${text(m.offeredPerSecond)} offered/s`, `${text(m.opsPerSecond)} answered/s`);
  if (m.offeredPerSecond > 0 || m.shedPerSecond > 0) {
    const atHost = m.shedPerSecond - m.heldBackPerSecond;
    parts.push(`refused/s: ${text(m.heldBackPerSecond)} at the client, ${text(atHost)} at the host`);
  }
  if (m.failed > 0) parts.push(`${m.failed} failed`);
  return parts.join(" · ");
}

function ratioLine({ against, theirs, ratio, goal, verdict }: Ratio, lowerIsBetter: boolean): string {
  if (against === "limit" && theirs !== undefined) return `wanted ≤ ${theirs}: ${verdict}`;
  const wanted = `${lowerIsBetter ? "≤" : "≥"} ${goal}`;
  const found = ratio === undefined ? "" : `${ratio.toFixed(2)}, `;
  return `ours / ${against}: ${found}wanted ${wanted}: ${verdict}`;
}
