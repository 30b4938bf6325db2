/**
 * Finds the objects of a shard whose queries are expensive, so that the queries of other objects need not wait for the
 * expensive ones.
 */
import type { TimeMs } from "../../../shared/types/ids.js";
import type { ObjectName } from "../state/expiry.js";
import { objectIdOf } from "../state/stores/task-store.js";

/** The length of one period in which each object's query time is added up. */
const PERIOD_MS = 1_000;
/**
 * An object becomes hot once its queries have taken this long within one period. It stays hot for the rest of that
 * period and for the whole following period.
 */
const HOT_MS = 50;
/**
 * Queries that take less time than this are not counted. That spares fast queries the cost of counting, and bounds the
 * number of objects that are tracked per period.
 */
export const EXPENSIVE_QUERY_MS_MIN = 0.2;

/** Tracks which objects of a shard are "hot", which means that their queries have recently taken much time. */
export class HotObjects {
  readonly #spentMs = new Map<string, number>();
  #hot = new Set<string>();
  #periodEndMs: TimeMs = 0;

  hasAny(nowMs: TimeMs): boolean {
    this.#advance(nowMs);
    return this.#hot.size > 0;
  }

  has(object: ObjectName): boolean {
    return this.#hot.has(objectIdOf(object));
  }

  charge(object: ObjectName, tookMs: number, nowMs: TimeMs): void {
    this.#advance(nowMs);
    const name = objectIdOf(object);
    const spentMs = (this.#spentMs.get(name) ?? 0) + tookMs;
    this.#spentMs.set(name, spentMs);
    if (spentMs >= HOT_MS) this.#hot.add(name);
  }

  #advance(nowMs: TimeMs): void {
    if (nowMs < this.#periodEndMs) return;
    this.#hot = new Set([...this.#hot].filter((name) => (this.#spentMs.get(name) ?? 0) >= HOT_MS));
    this.#spentMs.clear();
    this.#periodEndMs = nowMs + PERIOD_MS;
  }
}
