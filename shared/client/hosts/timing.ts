/** The durations that several parts of the client share, in milliseconds. */
import { backoffMs } from "../../backoff.js";

export const DEFAULT_TIMEOUT_MS = 10_000;
/** How often open calls are checked. This is the resolution of every timeout. */
export const POLL_MS = 50;
/**
 * The time that a prompt answer may take. The client waits this much longer than the host, so that the host's more
 * specific error arrives first. A call with less time left is not worth sending, and its timeout says nothing about a host.
 */
export const GRACE_MS = 250;
/** A healthy process responds within this time, even when it is busy. */
export const RESPONSE_MS = 1_000;
/** A host that owes an answer and sends nothing for this long is silent. It also limits an attempt that can be repeated. */
export const SILENCE_MS = 2_000;
/** The timeout of connecting, and of a ping. A machine that is down does not refuse connections: it does not respond. */
export const CONNECT_MS = 3_000;
/** The longest time before a host that was unreachable gets another chance. */
export const UNREACHABLE_MS = 5_000;

const RETRY_MS = 20;
const RETRY_MAX_MS = 500;

/** The pause after a round in which no host could serve a request. It doubles with each earlier round. */
export function retryPauseMs(earlierRounds: number, maxMs: number = RETRY_MAX_MS): number {
  return backoffMs(RETRY_MS, maxMs, earlierRounds);
}
