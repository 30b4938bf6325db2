/**
 * Counts the runs of one replica's methods, until the host takes the counts (keyspace-meter.ts). Every call passes
 * through here, so a run costs two lookups and three additions, and allocates nothing.
 */
import {
  emptyRunCounts,
  type HotKey,
  RUN_DURATION_BUCKET_BOUNDS_MS,
  type RunCounts,
} from "../../../shared/types/object-reports.js";

/** Runs of one method, with the sum of their durations. */
export interface TimedRunCounts extends RunCounts {
  sumMs: number;
}

/** The runs of a replica since the last `take`. */
export interface MethodRunCounts {
  /** The counts by object type and method name. */
  readonly runs: ReadonlyMap<string, ReadonlyMap<string, TimedRunCounts>>;
  readonly hotKeys: readonly HotKey[];
}

/**
 * The size of the table of hot keys, which counts the runs of the busiest objects. An object with more than 1 /
 * `COUNTED_KEYS` of its replica's runs is sure to be in the table.
 */
const COUNTED_KEYS = 64;

/** Returns zeroed counts. */
export function emptyTimedRunCounts(): TimedRunCounts {
  const { outcomes, durations } = emptyRunCounts();
  return { outcomes, durations, sumMs: 0 };
}

/** Counts the runs of one replica's methods by outcome and duration, until the host takes the counts. */
export class MethodCounters {
  #runs = new Map<string, Map<string, TimedRunCounts>>();
  /** The run counts of the busiest objects, by type and key. Undefined unless the option `showKeys` is set. */
  readonly #keys: Map<string, { readonly type: string; readonly key: string; runs: number }> | undefined;

  constructor(countsKeys: boolean) {
    this.#keys = countsKeys ? new Map() : undefined;
  }

  /**
   * Counts one run that took `ms`. `kind` is an `AnswerKind`, whose values are the positions in `METHOD_RUN_OUTCOMES`.
   */
  count({ type, name }: { readonly type: string; readonly name: string }, key: string, kind: number, ms: number): void {
    const runs = this.#runs.get(type)?.get(name) ?? this.#begin(type, name);
    let at = 0;
    while (at < RUN_DURATION_BUCKET_BOUNDS_MS.length && ms > (RUN_DURATION_BUCKET_BOUNDS_MS[at] ?? 0)) at += 1;
    runs.durations[at] = (runs.durations[at] ?? 0) + 1;
    runs.outcomes[kind] = (runs.outcomes[kind] ?? 0) + 1;
    runs.sumMs += ms;
    if (this.#keys !== undefined) this.#countKey(type, key);
  }

  take(): MethodRunCounts {
    const taken = { runs: this.#runs, hotKeys: [...(this.#keys?.values() ?? [])] };
    this.#runs = new Map();
    this.#keys?.clear();
    return taken;
  }

  #begin(type: string, name: string): TimedRunCounts {
    const runs = emptyTimedRunCounts();
    this.#runs.set(type, (this.#runs.get(type) ?? new Map<string, TimedRunCounts>()).set(name, runs));
    return runs;
  }

  /**
   * Counts a key with the Misra-Gries algorithm: when the table is full and a new key arrives, all counts go down by
   * one.
   */
  #countKey(type: string, key: string): void {
    const keys = this.#keys;
    if (keys === undefined) return;
    const object = `${type} ${key}`;
    const known = keys.get(object);
    if (known !== undefined) known.runs += 1;
    else if (keys.size < COUNTED_KEYS) keys.set(object, { type, key, runs: 1 });
    else {
      for (const [name, other] of keys) {
        other.runs -= 1;
        if (other.runs === 0) keys.delete(name);
      }
    }
  }
}
