/** The figures that workloads report, and the rule that decides whether one build is clearly worse than another. */
import { mean, meanRatio } from "../accounts/paired.js";

interface FigureRule {
  readonly title: string;
  /** A ratio up to this one is never marked, however small its error. */
  readonly tolerance: number;
  /** Added to both values before dividing, so that a step such as 1 ms to 2 ms does not count as a doubling. */
  readonly offset?: number;
  readonly higherIsBetter?: boolean;
}

export const FIGURES = {
  perSecond: { title: "calls/s", tolerance: 1.1, higherIsBetter: true },
  // Applying each write once may cost 30 % of the throughput of writes without a session.
  kvPerSecond: { title: "KvClient puts/s", tolerance: 1 / 0.7, higherIsBetter: true },
  kvCpuUs: { title: "all CPU µs/put", tolerance: 1 / 0.7, offset: 1 },
  serverUs: { title: "server CPU µs/call", tolerance: 1.1, offset: 1 },
  memoryMiB: { title: "private MiB", tolerance: 1.1, offset: 1 },
  tookMs: { title: "duration ms", tolerance: 1.2, offset: 2 },
  medianMs: { title: "median ms", tolerance: 1.25, offset: 10 },
  // Election timeouts are random, between one and two times their minimum.
  longestMs: { title: "longest call ms", tolerance: 1.3, offset: 100 },
  diskWaits: { title: "major page faults", tolerance: 1.5, offset: 10 },
  failed: { title: "failed calls", tolerance: 1.1, offset: 1 },
} satisfies Record<string, FigureRule>;

export type Figure = keyof typeof FIGURES;
export type Figures = Partial<Record<Figure, number>>;

/** Runs one turn of a workload that has been set up. */
export type Turn = () => Promise<Figures>;

/** Two consecutive turns, one of each build. */
export interface Pair {
  readonly base: Figures;
  readonly changed: Figures;
}

export interface Comparison {
  readonly figure: Figure;
  readonly base: number;
  readonly changed: number;
  readonly ratio: number;
  readonly error: number;
  /** "noisy" means worse than the tolerance, but within twice the error. */
  readonly verdict: "WORSE" | "noisy" | "better" | "";
}

/** `starts` holds the pairs of each start of the processes. */
export function compare(starts: readonly (readonly Pair[])[]): Comparison[] {
  const pairs = starts.flat();
  return (Object.keys(pairs[0]?.base ?? {}) as Figure[]).map((figure) => {
    const { tolerance, offset = Number.EPSILON, higherIsBetter = false }: FigureRule = FIGURES[figure];
    const value = (figures: Figures): number => figures[figure] ?? 0;
    const divide = (pair: Pair): number => (value(pair.changed) + offset) / (value(pair.base) + offset);
    const { ratio, error } = meanRatio(starts.map((start) => start.map(divide)));
    const base = mean(pairs.map((pair) => value(pair.base)));
    const changed = mean(pairs.map((pair) => value(pair.changed)));
    const hasNewFailures = figure === "failed" && base === 0 && changed > 0;
    const verdict = hasNewFailures ? "WORSE" : judge(higherIsBetter ? 1 / ratio : ratio, error / ratio, tolerance);
    return { figure, base, changed, ratio, error, verdict };
  });
}

function judge(costRatio: number, relativeError: number, tolerance: number): Comparison["verdict"] {
  const isClear = Math.abs(Math.log(costRatio)) > 2 * relativeError;
  if (costRatio > tolerance) return isClear ? "WORSE" : "noisy";
  return isClear && costRatio < 1 / tolerance ? "better" : "";
}

/** A cold client must not fail calls either, so the failures of the warm-up are added to the first measured turn. */
export function dropWarmups(pairs: readonly Pair[], warmups: number): Pair[] {
  const addFailures = (side: keyof Pair): Figures => ({
    ...pairs[warmups]?.[side],
    failed: pairs.slice(0, warmups + 1).reduce((sum, pair) => sum + (pair[side].failed ?? 0), 0),
  });
  return [{ base: addFailures("base"), changed: addFailures("changed") }, ...pairs.slice(warmups + 1)];
}
