/**
 * Decides what happens to an unanswered attempt, which is one try of a call on one host. The same rules apply to an
 * attempt that waits for a connection, waits in the queue, is on a call stream, is a separate gRPC call, or waits for
 * the first value of a watch.
 *
 * A frozen host and a host that runs a slow call look the same: both are silent, and their kernel accepts connections.
 * Quick calls must move from such a host to another host. The slow call must stay, because it would block the next host
 * too. Two blocked hosts leave a shard without a quorum if they run two of its three replicas.
 *
 * The functions in this file have no side effects. All times are milliseconds on the client's clock.
 */
import { LIMITS } from "../../limits.js";
import { DEFAULT_TIMEOUT_MS, HEALTHY_RESPONSE_MAX_MS, HOST_SILENCE_TIMEOUT_MS } from "./timing.js";

/**
 * What to do with an unanswered attempt of a call:
 * - `wait`: nothing is wrong yet.
 * - `hold`: the host is unresponsive, but the attempt keeps waiting there, because it may be what blocks the host, or
 *   because it cannot be repeated.
 * - `move`: the attempt ends, and the call continues on another host.
 * - `fail`: the call has no time left.
 */
export type AttemptDecision = "wait" | "hold" | "move" | "fail";

/** The timestamp of an event that has not happened. It is earlier than every real time. */
export const NEVER_TIMESTAMP_MS = Number.NEGATIVE_INFINITY;

/** The progress and the time limits of one attempt of a call. This is an input of `decideAttemptAction`. */
export interface AttemptState {
  readonly isSent: boolean;
  /** When the attempt was sent, or when it began to wait if it is not sent yet. */
  readonly startedMs: number;
  /**
   * How long the attempt may go without progress. A call that cannot be repeated has no second attempt, so its limit is
   * all the time until `endMs`.
   */
  readonly limitMs: number;
  /** The deadline of the whole call. */
  readonly endMs: number;
  /** The latest time until which the attempt may keep waiting on a blocked host. See `blockedHostWaitDeadlineMs`. */
  readonly holdUntilMs: number;
}

/** What the client has observed about the responsiveness of an attempt's host, and about pauses of its own process. */
export interface HostLivenessState {
  /** True if the host does not answer pings and the caller can use other hosts. */
  readonly isSilent: boolean;
  /** The start of the most recent period in which the host's process existed but did not answer. */
  readonly blockedFromMs: number;
  /** The end of the period that began at `blockedFromMs`. */
  readonly blockedToMs: number;
  /** The end of the most recent pause of the client's own process. */
  readonly pausedMs: number;
}

/**
 * Decides whether an unanswered attempt keeps waiting, moves to another host, or fails.
 *
 * `progressMs` is when the attempt last came closer to its answer: the host served a call ahead of it in the queue, or
 * data was transferred. An attempt that makes progress is not overdue, because moving it would only lose its position
 * in the queue, or transfer the same data again.
 */
export function decideAttemptAction(
  attempt: AttemptState,
  host: HostLivenessState,
  progressMs: number,
  nowMs: number,
): AttemptDecision {
  const { startedMs, endMs } = attempt;
  if (nowMs >= endMs) return "fail";
  const isOverdue = nowMs - Math.max(startedMs, progressMs) >= attempt.limitMs;
  if (!isOverdue && !host.isSilent) return "wait";
  // This process was paused during the attempt, so wait a little longer. The answer may have arrived without being read
  // yet, and a host in the same process was paused too.
  if (
    startedMs < host.pausedMs &&
    nowMs < Math.min(host.pausedMs + HOST_SILENCE_TIMEOUT_MS, endMs - HEALTHY_RESPONSE_MAX_MS)
  )
    return "wait";
  if (!attempt.isSent || attempt.holdUntilMs === NEVER_TIMESTAMP_MS) return "move";
  if (!isOverdue) return "hold";
  if (startedMs > host.blockedFromMs) return "move";
  // The answer is due shortly after the host stops being blocked. If this call is what blocks the host, that lasts at
  // most `objectCommandMs` by default, because a watchdog then terminates the host. `HOST_SILENCE_TIMEOUT_MS` is added
  // because a host that was blocked may need to find the new leader before it can answer.
  const answerDueMs = Math.min(host.blockedToMs, startedMs + LIMITS.objectCommandMs) + HOST_SILENCE_TIMEOUT_MS;
  return nowMs < Math.min(answerDueMs, attempt.holdUntilMs) ? "hold" : "move";
}

/**
 * Describes a call that runs application code only on the host that receives it, and so may block that host's event
 * loop. Repeating the call elsewhere may block another host. A proposal is not such a call: every replica applies it,
 * whichever host receives it.
 */
export interface PossiblyHostBlockingCall {
  readonly timeoutMs: number;
  readonly endMs: number;
  /** The recent calls of the same method were answered quickly. */
  readonly isKnownQuick: boolean;
  /** A host became unresponsive during an earlier attempt of this call. */
  readonly isSuspect: boolean;
  readonly hasOtherHosts: boolean;
}

/**
 * Returns the latest time until which an attempt of this call may keep waiting on a blocked host. Waiting can be better
 * than moving, because the call may itself be what blocks the host, and would then block the next host too.
 * `NEVER_TIMESTAMP_MS` means that the attempt moves to another host as soon as its host is silent.
 */
export function blockedHostWaitDeadlineMs({
  timeoutMs,
  endMs,
  isKnownQuick,
  isSuspect,
  hasOtherHosts,
}: PossiblyHostBlockingCall): number {
  // A call that may have blocked two hosts (one in an earlier attempt, and now this one) must not block a third.
  if (isSuspect || !hasOtherHosts) return Number.POSITIVE_INFINITY;
  // A call of a quick method is unlikely to be what blocks the host, so it moves immediately. The exception is a
  // timeout above the default, which shows that the caller expects a slow call.
  if (isKnownQuick && timeoutMs <= DEFAULT_TIMEOUT_MS) return NEVER_TIMESTAMP_MS;
  // Stop waiting shortly before the deadline and try another host, because this host may be frozen permanently.
  return endMs - HEALTHY_RESPONSE_MAX_MS;
}
