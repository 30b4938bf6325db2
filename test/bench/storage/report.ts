/**
 * The result format of the storage benchmarks: rows with our figure, the one it is compared with, and whether the goal
 * is met. A row compares only measurements that took turns in the same run; `samples` has the value of every
 * repetition.
 */
import { readFileSync } from "node:fs";
import { release } from "node:os";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { machine } from "../report.js";

export interface Row {
  readonly scenario: string;
  readonly ours: number;
  /** The figure compared with; null if the goal is an absolute value. */
  readonly bare: number | null;
  readonly unit: string;
  /** The goal in words; "" = none, the row is only informative. */
  readonly goal: string;
  readonly met: boolean | null;
  /** The ratio ours / bare of each repetition, or our figure. */
  readonly samples: readonly number[];
}

export interface Bench {
  /** A separate directory, which is removed afterwards. */
  readonly directory: string;
  /** Uses a much smaller load, only to test that the benchmark works. */
  readonly quick: boolean;
  /** Shows the progress of a long row; `done` is between 0 and 1. */
  progress(what: string, done: number): void;
  /** Prints additional information that is not in a row. */
  note(text: string): void;
}

export type Scenario = (bench: Bench) => Promise<readonly Row[]>;

/** Runs a garbage collection, of young objects only or of all. */
const gc: (options?: { readonly type: "minor" }) => void = (() => {
  setFlagsFromString("--expose-gc");
  return runInNewContext("gc");
})();

/** Call this before a measurement, so that it does not pay for garbage of earlier ones. */
export function collect(): void {
  // Twice: objects that survive two minor collections are old and cost later ones nothing.
  gc({ type: "minor" });
  gc({ type: "minor" });
}

/** Live heap after a collection. */
export function heapBytes(): number {
  gc();
  return process.memoryUsage().heapUsed;
}

/** Elapsed seconds, never 0. */
export function secondsSince(startMs: number): number {
  return Math.max(performance.now() - startMs, 0.001) / 1000;
}

/** Needs at least one value. */
export function median(values: readonly number[]): number {
  const sorted = [...values].sort((a, b) => a - b);
  const middle = sorted.length >>> 1;
  const upper = sorted[middle] ?? Number.NaN;
  return sorted.length % 2 === 1 ? upper : ((sorted[middle - 1] ?? Number.NaN) + upper) / 2;
}

/** The value below which the fraction `p` (0 … 1) of the values lies. */
export function percentile(values: readonly number[], p: number): number {
  const sorted = [...values].sort((a, b) => a - b);
  return sorted[Math.min(sorted.length - 1, Math.floor(p * sorted.length))] ?? Number.NaN;
}

/**
 * A row with two figures that were measured in turns, where more is better. The goal applies to the median of the
 * ratios.
 */
export function ratioRow(
  scenario: string,
  measured: { readonly ours: readonly number[]; readonly bare: readonly number[]; readonly unit: string },
  goal: number | undefined,
): Row {
  const { ours, bare, unit } = measured;
  const samples = ours.map((value, i) => round(value / (bare[i] ?? Number.NaN)));
  const met = goal === undefined ? null : median(samples) >= goal;
  const text = goal === undefined ? "" : `>= ${goal} x`;
  return { scenario, ours: round(median(ours)), bare: round(median(bare)), unit, goal: text, met, samples };
}

/** A row whose figure must not exceed `max`. */
export function limitRow(
  scenario: string,
  measured: { readonly samples: readonly number[]; readonly unit: string; readonly worst?: boolean },
  max: number,
): Row {
  const { samples, unit, worst } = measured;
  const ours = round(worst === true ? Math.max(...samples) : median(samples));
  return { scenario, ours, bare: null, unit, goal: `<= ${max}`, met: ours <= max, samples: samples.map(round) };
}

/** More than three digits would exceed the accuracy of a run. */
export function round(value: number): number {
  return Math.abs(value) >= 100 ? Math.round(value) : Number(value.toPrecision(3));
}

export function table(rows: readonly Row[]): string {
  const head = ["scenario", "ours", "bare", "unit", "ratio", "spread", "goal", "met"];
  const lines = [head, ...rows.map(cells)];
  const widths = head.map((_, i) => Math.max(...lines.map((line) => (line[i] ?? "").length)));
  return lines
    .map((line) =>
      line
        .map((cell, i) => cell.padEnd(widths[i] ?? 0))
        .join("  ")
        .trimEnd(),
    )
    .join("\n");
}

function cells({ scenario, ours, bare, unit, goal, met, samples }: Row): string[] {
  const spread = samples.length > 1 ? `${text(Math.min(...samples))} … ${text(Math.max(...samples))}` : "";
  const ratio = bare === null ? "" : text(samples.length > 0 ? median(samples) : ours / bare);
  const verdict = met === null ? "" : met ? "yes" : "NO";
  return [scenario, text(ours), bare === null ? "" : text(bare), unit, ratio, spread, goal, verdict];
}

function text(value: number): string {
  return round(value).toLocaleString("en-US", { maximumFractionDigits: 3 });
}

/** Properties of the machine that affect the figures; nothing that identifies it. */
export function describeMachine(directory: string): Readonly<Record<string, string | number>> {
  const threadPool = process.env["UV_THREADPOOL_SIZE"] ?? "4";
  return { ...machine(), kernel: release().split("-")[0] ?? "", disk: diskOf(directory), threadPool };
}

/** File system and mount options of the directory, if known. */
function diskOf(directory: string): string {
  try {
    const mounts = readFileSync("/proc/self/mounts", "utf8")
      .trim()
      .split("\n")
      .map((line) => line.split(" "));
    const fitting = mounts.filter(([, at = "/"]) => at === "/" || directory === at || directory.startsWith(`${at}/`));
    const [device = "", , type = "", options = ""] =
      fitting.sort((a, b) => (b[1] ?? "").length - (a[1] ?? "").length)[0] ?? [];
    return `${type} on ${device.startsWith("/dev/") ? device : "no device"} (${options})`;
  } catch {
    return "unknown";
  }
}
