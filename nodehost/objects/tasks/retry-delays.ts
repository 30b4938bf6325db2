/**
 * The pause before a task or an effect runs again. The pause has jitter, so that work that has failed together is not
 * retried together. `TestObjects` relies on the pause having no jitter if the random number is 0.
 */

import { hashKeyToSlot, KEYSPACE_SLOT_COUNT } from "../../../shared/codec/slots.js";
import type { Random } from "../../../shared/env/env.js";
import type { EffectOptions } from "../../../shared/objects/definition.js";
import { backoffMs } from "../../../shared/retries/backoff.js";
import { STOPPED_TASK_DUE_MS } from "../state/stores/task-store.js";

type RandomInts = Pick<Random, "int">;

/** The shortest and the longest delay before a retry. */
export interface Backoff {
  readonly minMs: number;
  readonly maxMs: number;
}

const TASK_BACKOFF: Backoff = { minMs: 1_000, maxMs: 3_600_000 };
const EFFECT_BACKOFF: Backoff = { minMs: 1_000, maxMs: 300_000 };
/** The range of the jitter: for a given number of failures, the longest pause is this many times the shortest. */
const SPREAD = 1.5;
/**
 * The jitter for a delay that an effect has requested with `RetryAfter`: up to `share` of that delay is added, but at
 * most a minute.
 */
const NAMED_JITTER = { share: 0.1, maxMs: 60_000 };

/**
 * Returns an effect's backoff bounds. If the effect sets only one bound, the other bound's default is adjusted to fit.
 */
export function effectBackoffOf({ retry = {} }: EffectOptions = {}): Backoff {
  const { minMs = Math.min(EFFECT_BACKOFF.minMs, retry.maxMs ?? Number.POSITIVE_INFINITY) } = retry;
  return { minMs, maxMs: retry.maxMs ?? Math.max(EFFECT_BACKOFF.maxMs, minMs) };
}

/**
 * Returns the delay before a retry. It doubles with each earlier failure, and never leaves the bounds. Jitter usually
 * lengthens the delay. Once the delay has reached `maxMs`, jitter shortens it instead.
 */
export function jitteredRetryDelayMs({ minMs, maxMs }: Backoff, failures: number, random: RandomInts): number {
  const exactMs = backoffMs(minMs, maxMs, failures);
  const longestMs = Math.min(Math.floor(exactMs * SPREAD), maxMs);
  const shortestMs = Math.max(minMs, Math.min(exactMs, Math.ceil(longestMs / SPREAD)));
  const choices = longestMs - shortestMs + 1;
  return shortestMs + ((exactMs - shortestMs + random.int(choices)) % choices);
}

/**
 * Returns the delay before a task's retry. All tasks of one object get the same jitter, so that messages that have
 * failed together run again in their order.
 */
export function taskRetryDelayMs(key: string, failures: number, random: RandomInts): number {
  const hasJitter = random.int(2 ** 30) > 0;
  const share = hasJitter ? hashKeyToSlot(`${failures} ${key}`) / KEYSPACE_SLOT_COUNT : 0;
  return jitteredRetryDelayMs(TASK_BACKOFF, failures, { int: (count) => Math.floor(share * count) });
}

/**
 * Returns the time at which the next attempt is due after a `RetryAfter`. That time is always before
 * `STOPPED_TASK_DUE_MS`, which marks a stopped task.
 */
export function retryAfterDueMs(now: number, ms: number, random: RandomInts): number {
  const jitterMs = random.int(Math.floor(Math.min(ms * NAMED_JITTER.share, NAMED_JITTER.maxMs)) + 1);
  return Math.min(now + Math.ceil(ms) + jitterMs, STOPPED_TASK_DUE_MS - 1);
}
