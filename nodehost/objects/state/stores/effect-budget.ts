/**
 * Bounds the memory of a shard's unfinished effects, including results whose `done` handler has yet to run. Each object
 * also has its own limit. Above the shard's budget, the largest users are refused first. New effects are refused:
 * - for objects whose effects use much memory, when the shard is above its budget;
 * - also for effect names that use much memory, when the shard is above 1.5 times its budget;
 * - for everyone, when the shard is above twice its budget.
 */
import { LIMITS } from "../../../../shared/limits.js";

/**
 * While the shard's effects exceed their memory budget, new effects are refused for an object whose effects use more
 * than this many bytes. The value does not shrink with the budget, so that objects with few effects are refused last.
 */
const LARGE_BYTES = 1024 * 1024;
/**
 * Above 1.5 times the shard's budget, new effects are refused if the effects of the same name use more than this
 * fraction of the budget.
 */
const EFFECT_SHARE = 1 / 4;
/**
 * An object's effects start no further attempts while their results exceed this size in total. A result counts until
 * its `done` or `failed` handler has run.
 */
const OBJECT_RESULTS_BYTES = 8 * 1024 * 1024;
/** Like `OBJECT_RESULTS_BYTES`, but for all of the shard's effects that have the same type and name. */
const EFFECT_RESULTS_BYTES = 64 * 1024 * 1024;
/**
 * Tasks get higher limits than callers, so that an effect's `done` handler can still start the next effect while
 * callers are refused.
 */
const TASK_FACTOR = 1.25;

/** The limits that decide whether one command may start effects. */
export interface EffectBudgetCheckInput {
  /** The budget of the shard. */
  readonly bytesMax: number;
  /** The size of the effects that earlier commands have started, counting only outcomes that are not applied yet. */
  readonly proposedBytes: number;
  readonly isTask: boolean;
}

/** Tracks and bounds the memory that a shard's unfinished effects use: in total, per object, and per effect name. */
export class EffectBudget {
  /**
   * Memory use per object and per effect name. A numeric key is an object's incarnation, the id under which its effects
   * are stored. A string key is made of an object type and an effect name.
   */
  readonly #used = new Map<number | string, { bytes: number; resultBytes: number }>();
  #bytes = 0;

  get bytes(): number {
    return this.#bytes;
  }

  /** The number of objects with unfinished effects, plus the number of effect names with unfinished effects. */
  get users(): number {
    return this.#used.size;
  }

  isLarge(effect: string): boolean {
    return (this.#used.get(effect)?.bytes ?? 0) > LARGE_BYTES;
  }

  /** Charges memory to an object and an effect name. Negative sizes release memory. */
  charge(incarnation: number, effect: string, bytes: number, resultBytes: number): void {
    this.#bytes += bytes;
    this.#add(incarnation, bytes, resultBytes);
    this.#add(effect, bytes, resultBytes);
  }

  /** Says why there is no capacity for `bytes` more; undefined if there is. */
  blockReason(incarnation: number, effect: string, bytes: number, limits: EffectBudgetCheckInput): string | undefined {
    const factor = limits.isTask ? TASK_FACTOR : 1;
    const ofObject = (this.#used.get(incarnation)?.bytes ?? 0) + bytes;
    const fullness = (this.#bytes + limits.proposedBytes + bytes) / (factor * limits.bytesMax);
    if (ofObject > (fullness > 1 ? LARGE_BYTES : factor * LIMITS.objectEffectsBytesMax)) {
      return "too many effects of this object are unfinished";
    }
    if (fullness > 2) return "too many effects of this shard are unfinished";
    const isLargest = fullness > 1.5 && (this.#used.get(effect)?.bytes ?? 0) > EFFECT_SHARE * limits.bytesMax;
    return isLargest ? "too many effects of this name are unfinished" : undefined;
  }

  /** True if the results of this object or effect are piling up, for example because `done` throws. */
  isCongested(user: number | string): boolean {
    const bytesMax = typeof user === "number" ? OBJECT_RESULTS_BYTES : EFFECT_RESULTS_BYTES;
    return (this.#used.get(user)?.resultBytes ?? 0) > bytesMax;
  }

  #add(user: number | string, bytes: number, resultBytes: number): void {
    const used = this.#used.get(user);
    if (used === undefined) this.#used.set(user, { bytes, resultBytes });
    else if (used.bytes + bytes === 0) this.#used.delete(user);
    else {
      used.bytes += bytes;
      used.resultBytes += resultBytes;
    }
  }
}
