/**
 * Decides whether a history is linearizable. Each key is searched separately (search.ts). The keys take turns with a
 * budget of steps that doubles in every round, so that a violation in one key is found quickly even if another key is
 * hard.
 *
 * The verdict "unknown" means that the steps were used up. Tests must treat it as a failure.
 */
import { checkHistory, type Model, type Operation } from "./history.js";
import { Search } from "./search.js";

export type Verdict = "linearizable" | "violation" | "unknown";

export interface KeyVerdict<I, O> {
  readonly key: string;
  readonly verdict: Verdict;
  readonly steps: number;
  readonly operations: readonly Operation<I, O>[];
  /** The longest valid order found, as indexes into `operations`. */
  readonly longest: readonly number[];
}

export interface CheckResult<I, O> {
  readonly verdict: Verdict;
  readonly steps: number;
  /** In the order of their first call. After a violation the other keys may be "unknown". */
  readonly keys: readonly KeyVerdict<I, O>[];
}

export interface CheckOptions {
  /**
   * Maximum number of steps for all keys together. The default of 10 million takes some seconds and some hundred MB.
   */
  readonly stepsMax?: number;
}

const FIRST_ROUND_STEPS = 1000;
const STEPS_MAX = 10_000_000;

/** Throws RangeError if the history is malformed. */
export function checkLinearizable<S extends string | number | null, I, O>(
  model: Model<S, I, O>,
  history: readonly Operation<I, O>[],
  options: CheckOptions = {},
): CheckResult<I, O> {
  checkHistory(history);
  const searches = partitions(history).map(([key, operations]) => ({
    key,
    search: new Search(model, operations),
    verdict: "unknown" as Verdict,
  }));
  let left = options.stepsMax ?? STEPS_MAX;
  let open = searches;
  for (let budget = FIRST_ROUND_STEPS; open.length > 0 && left > 0; budget *= 2) {
    for (const one of open) {
      const before = one.search.steps;
      const found = one.search.advance(Math.min(budget, left));
      left -= one.search.steps - before;
      if (found !== undefined) one.verdict = found ? "linearizable" : "violation";
      if (found === false) {
        open = [];
        break;
      }
    }
    open = open.filter((one) => one.verdict === "unknown");
  }
  const keys = searches.map(({ key, search, verdict }) => {
    const { steps, operations, longest } = search;
    return { key, verdict, steps, operations, longest };
  });
  return { verdict: worst(keys.map((one) => one.verdict)), steps: keys.reduce((sum, one) => sum + one.steps, 0), keys };
}

function partitions<I, O>(history: readonly Operation<I, O>[]): [string, Operation<I, O>[]][] {
  const byKey = new Map<string, Operation<I, O>[]>();
  for (const op of [...history].sort((a, b) => a.callMs - b.callMs)) {
    const list = byKey.get(op.key);
    if (list === undefined) byKey.set(op.key, [op]);
    else list.push(op);
  }
  return [...byKey];
}

function worst(verdicts: readonly Verdict[]): Verdict {
  if (verdicts.includes("violation")) return "violation";
  return verdicts.includes("unknown") ? "unknown" : "linearizable";
}
