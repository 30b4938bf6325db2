/** When an attempt without an answer moves to another host or fails. */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  type AttemptState,
  blockedHostWaitDeadlineMs,
  decideAttemptAction,
  type HostLivenessState,
  NEVER_TIMESTAMP_MS,
  type PossiblyHostBlockingCall,
} from "./fate.js";

const HEALTHY: HostLivenessState = {
  isSilent: false,
  blockedFromMs: NEVER_TIMESTAMP_MS,
  blockedToMs: NEVER_TIMESTAMP_MS,
  pausedMs: NEVER_TIMESTAMP_MS,
};
const gone = (nowMs: number): HostLivenessState => ({ ...HEALTHY, isSilent: nowMs >= 2_000 });
const frozen = (nowMs: number): HostLivenessState => ({ ...gone(nowMs), blockedFromMs: 750, blockedToMs: nowMs });
const recovered = (nowMs: number): HostLivenessState =>
  nowMs < 4_000 ? frozen(nowMs) : { ...frozen(4_000), isSilent: false };
const paused = (nowMs: number): HostLivenessState => ({ ...HEALTHY, pausedMs: Math.min(nowMs, 5_000) });

type Case = Partial<AttemptState & PossiblyHostBlockingCall> & {
  readonly host?: (nowMs: number) => HostLivenessState;
  readonly progressUntilMs?: number;
};

/** By default, an attempt of 3 s is sent at time 0, for a call with the default timeout and an unknown method. */
function endOf({
  host = () => HEALTHY,
  progressUntilMs = NEVER_TIMESTAMP_MS,
  timeoutMs = 10_000,
  ...given
}: Case): string {
  const call = { timeoutMs, endMs: timeoutMs, isKnownQuick: false, isSuspect: false, hasOtherHosts: true, ...given };
  const attempt = { isSent: true, startedMs: 0, limitMs: 3_000, holdUntilMs: blockedHostWaitDeadlineMs(call), ...call };
  for (let nowMs = attempt.startedMs; ; nowMs += 50) {
    const fate = decideAttemptAction(attempt, host(nowMs), Math.min(nowMs, progressUntilMs), nowMs);
    if (fate === "move" || fate === "fail") return `${fate} at ${nowMs}`;
  }
}

const CASES: readonly (readonly [string, Case, string])[] = [
  ["no progress", {}, "move at 3000"],
  ["progress that stops", { progressUntilMs: 4_000 }, "move at 7000"],
  ["progress until the deadline", { progressUntilMs: 60_000 }, "fail at 10000"],
  ["a pause of the client", { host: paused }, "move at 7000"],
  ["a machine that is gone", { host: gone }, "move at 3000"],
  ["a sent call that cannot be repeated", { host: gone, limitMs: 10_000 }, "fail at 10000"],
  ["an unsent call on a frozen host", { host: frozen, isSent: false, limitMs: 10_000 }, "move at 2000"],
  ["a quick method on a frozen host", { host: frozen, isKnownQuick: true }, "move at 2000"],
  ["an unknown method on a frozen host", { host: frozen }, "move at 9000"],
  ["a quick method with a long timeout", { host: frozen, isKnownQuick: true, timeoutMs: 30_000 }, "move at 12000"],
  ["a quick method on its second silent host", { host: frozen, isKnownQuick: true, isSuspect: true }, "fail at 10000"],
  ["a quick method on the only host", { host: frozen, isKnownQuick: true, hasOtherHosts: false }, "fail at 10000"],
  ["a call that was sent after the block began", { host: frozen, startedMs: 1_000 }, "move at 4000"],
  ["a host that recovers but does not answer", { host: recovered }, "move at 6000"],
];

for (const [name, given, expected] of CASES)
  test(`${name}: ${expected} ms`, () => assert.equal(endOf(given), expected));
