/** The durations that several parts of the client share, in milliseconds. */
import { backoffMs } from "../../retries/backoff.js";

export const DEFAULT_TIMEOUT_MS = 10_000;
/** How often open calls are checked. This is the resolution of every timeout. */
export const OPEN_CALL_POLL_MS = 50;
/**
 * A short allowance for an answer to arrive. It has two uses:
 * - The client waits this much longer than the timeout that it sends to the host. So the host's more specific error
 *   arrives before the client gives up.
 * - A call with less than this time left is not worth sending. If such a call times out, that says nothing about the
 *   health of the host.
 */
export const ANSWER_GRACE_MS = 250;
/** A healthy process responds within this time, even when it is busy. */
export const HEALTHY_RESPONSE_MAX_MS = 1_000;
/**
 * A host counts as silent if it sends nothing for this long while an answer is expected. For an object call or a
 * proposal in a session, this is also how long one attempt may make no progress. If there are other hosts, this
 * duration also limits the first attempt to open a watch.
 */
export const HOST_SILENCE_TIMEOUT_MS = 2_000;
/**
 * The timeout for connecting and for a ping. It is needed because a machine that is down does not refuse connections:
 * it does not respond at all.
 */
export const HOST_CONNECT_TIMEOUT_MS = 3_000;
/** The longest time before a host that was unreachable is tried again. */
export const UNREACHABLE_RETRY_MAX_MS = 5_000;

const RETRY_MS = 20;
const RETRY_MAX_MS = 500;

/**
 * Returns the pause before the hosts are tried again, after none of them could serve a request. `earlierRounds` is the
 * number of earlier failed passes over the hosts, and each of them doubles the pause.
 */
export function retryPauseMs(earlierRounds: number, maxMs: number = RETRY_MAX_MS): number {
  return backoffMs(RETRY_MS, maxMs, earlierRounds);
}
