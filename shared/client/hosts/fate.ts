/**
 * Decides what happens to an attempt that has no answer yet. The same rules apply while the attempt waits for a
 * connection or in the queue, on a call stream, as a separate gRPC call, and before the first value of a watch.
 *
 * A frozen host and a host that runs a slow call look the same: both are silent, and their kernel accepts connections.
 * Quick calls must leave such a host. The slow call must stay, because it would block the next host too, and two blocked
 * hosts cost every shard on them its quorum.
 *
 * This file is pure. All times are milliseconds on the client's clock.
 */
import { LIMITS } from "../../limits.js";
import { DEFAULT_TIMEOUT_MS, RESPONSE_MS, SILENCE_MS } from "./timing.js";

/**
 * - `wait`: nothing is wrong yet.
 * - `hold`: the host is unresponsive, but the attempt stays, because it may be the cause or cannot be repeated.
 * - `move`: the attempt ends, and the call continues on another host.
 * - `fail`: the call has no time left.
 */
export type Fate = "wait" | "hold" | "move" | "fail";

/** A time before every other. */
export const NEVER = Number.NEGATIVE_INFINITY;

export interface AttemptState {
  readonly isSent: boolean;
  /** When the attempt was sent, or when it began to wait if it is not sent yet. */
  readonly startedMs: number;
  /** How long the attempt may make no progress. For a call that cannot be repeated, this reaches `endMs`. */
  readonly limitMs: number;
  /** The deadline of the whole call. */
  readonly endMs: number;
  /** See `holdUntilMs`. */
  readonly holdUntilMs: number;
}

export interface HostState {
  /** The host does not answer pings, and the caller can use other hosts. */
  readonly isSilent: boolean;
  /** The most recent period in which the host's process existed but did not answer. */
  readonly blockedFromMs: number;
  readonly blockedToMs: number;
  /** The end of the most recent pause of the client's own process. */
  readonly pausedMs: number;
}

/**
 * `progressMs` is when the attempt last came closer to its answer: the host served a call ahead of it in the queue, or
 * data was transferred. Moving would only lose the place in the queue, or transfer the same data again.
 */
export function decideFate(attempt: AttemptState, host: HostState, progressMs: number, nowMs: number): Fate {
  const { startedMs, endMs } = attempt;
  if (nowMs >= endMs) return "fail";
  const isOverdue = nowMs - Math.max(startedMs, progressMs) >= attempt.limitMs;
  if (!isOverdue && !host.isSilent) return "wait";
  // The answer may be unread, and a host in the same process was paused too.
  if (startedMs < host.pausedMs && nowMs < Math.min(host.pausedMs + SILENCE_MS, endMs - RESPONSE_MS)) return "wait";
  if (!attempt.isSent || attempt.holdUntilMs === NEVER) return "move";
  if (!isOverdue) return "hold";
  if (startedMs > host.blockedFromMs) return "move";
  // The watchdog ends a longer command. After a block, the host may need to find the new leader before it can answer.
  const answerDueMs = Math.min(host.blockedToMs, startedMs + LIMITS.objectCommandMs) + SILENCE_MS;
  return nowMs < Math.min(answerDueMs, attempt.holdUntilMs) ? "hold" : "move";
}

/** A call that runs application code on the one host that receives it. */
export interface BlockingCall {
  readonly timeoutMs: number;
  readonly endMs: number;
  /** The recent calls of the same method were answered quickly. */
  readonly isKnownQuick: boolean;
  /** A host became unresponsive during an earlier attempt of this call. */
  readonly isSuspect: boolean;
  readonly hasOtherHosts: boolean;
}

/** Until when a blocked host may keep an attempt of this call. `NEVER` if the attempt leaves a silent host. */
export function holdUntilMs({ timeoutMs, endMs, isKnownQuick, isSuspect, hasOtherHosts }: BlockingCall): number {
  // A call that may have blocked two hosts must not block a third.
  if (isSuspect || !hasOtherHosts) return Number.POSITIVE_INFINITY;
  // A timeout above the default is how a caller announces a slow call.
  if (isKnownQuick && timeoutMs <= DEFAULT_TIMEOUT_MS) return NEVER;
  // Another host gets the last moments of the call, because this host may be frozen permanently.
  return endMs - RESPONSE_MS;
}
