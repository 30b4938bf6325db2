/**
 * Detects stalls of the event loop while one shard's effects are running. It reports the effect that blocked the loop,
 * and extends the lease. The lease is how long the host of an attempt may be silent (effect-limiter.ts).
 *
 * An effect is known to block if the synchronous call of its `run` takes long, or if the watchdog interrupts it. If no
 * effect is known to block, the process may merely have been paused, which is no reason to extend the lease. Such a
 * stall extends the lease only if a running attempt is a retry, because the same kind of stall may have ended the
 * previous attempt.
 */
import type { TimerHandle } from "../../../shared/env/env.js";
import { LIMITS } from "../../../shared/limits.js";
import { type AppInvoker, failedAnswer } from "../commands/app-invoker.js";
import { type ReplicaPort, shardTime } from "../ports/replica-port.js";
import type { EventLoopStall } from "../state/formats/task-changes.js";
import { effectBackoffOf } from "../tasks/retry-delays.js";
import { EFFECT_LEASE_MS, type EffectLimiter } from "./effect-limiter.js";
import type { EffectAttemptDeps, RunningAttempt } from "./running-attempt.js";

const CHECK_MS = 250;
/**
 * The shortest event loop stall that is reported. A shorter stall cannot make the lease of a running attempt
 * (`EFFECT_LEASE_MS`) expire, even with the heartbeat interval added.
 */
const STALL_MS = 2_000;
const REMEDY = "move the computation to a worker thread";

/** Detects stalls of the event loop while a shard's effects run, and reports the effect that has blocked it. */
export class EffectStallDetector {
  /** The longest stall that is not in the log yet. */
  unannounced: EventLoopStall | undefined;
  /**
   * The end of a grace period after a stall. While it was stalled, this host neither sent nor received the heartbeats
   * of effect attempts, so silence proves nothing. The host therefore treats no lease as expired before this time.
   */
  graceEndMs = Number.NEGATIVE_INFINITY;
  readonly #replica: ReplicaPort;
  readonly #application: AppInvoker;
  readonly #limiter: EffectLimiter;
  readonly #attempts: ReadonlySet<RunningAttempt>;
  readonly #onStall: () => void;
  /** The attempts that have blocked the event loop since the last check. */
  readonly #blockers = new Set<RunningAttempt>();
  #timer: TimerHandle | undefined;
  #checkedMs = 0;

  /** `attempts` is the live set of running attempts. */
  constructor(
    replica: ReplicaPort,
    { application, limiter }: Pick<EffectAttemptDeps, "application" | "limiter">,
    attempts: ReadonlySet<RunningAttempt>,
    onStall: () => void,
  ) {
    this.#replica = replica;
    this.#application = application;
    this.#limiter = limiter;
    this.#attempts = attempts;
    this.#onStall = onStall;
  }

  /** Starts checking for stalls periodically, until no attempt is running. */
  start(): void {
    // Do not watch under a test's timers, because their clock jumps.
    if (this.#timer !== undefined || this.#limiter.options.timers !== undefined) return;
    const { env } = this.#replica;
    this.#checkedMs = env.now();
    this.#timer = env.timers.every(CHECK_MS, () => {
      this.check();
      if (this.#attempts.size === 0) this.stop();
    });
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  blame(attempt: RunningAttempt): void {
    if (this.#timer === undefined) return;
    this.#blockers.add(attempt);
    this.#limiter.lease.blockedAtMs = this.#replica.env.now();
  }

  /**
   * Checks for a stall. Call it before ending or giving up an effect attempt: when the event loop resumes after a
   * stall, the caller may run before the periodic timer has noticed the stall.
   */
  check(): void {
    if (this.#timer === undefined) return;
    const nowMs = this.#replica.env.now();
    const ms = Math.ceil(nowMs - this.#checkedMs);
    this.#checkedMs = nowMs;
    if (ms >= STALL_MS) this.#noticed(ms, nowMs);
    if (this.#blockers.size > 0) this.#blockers.clear();
  }

  /**
   * Extends the lease of running attempts after a replica has announced a stall in the log. The log entry may be an old
   * one that is replayed, so the extension lasts only until the entry's `untilMs`.
   */
  onAnnounced({ ms, untilMs }: EventLoopStall): void {
    this.#limiter.lease.grow(ms, untilMs - shardTime(this.#replica), this.#replica.env.now());
  }

  #noticed(ms: number, nowMs: number): void {
    const attempts = [...this.#blockers, ...this.#attempts];
    const hasSuspect = this.#limiter.lease.blockedAtMs > nowMs - ms;
    const isRepeated = attempts.some(({ number }) => number > 1);
    this.graceEndMs = nowMs + EFFECT_LEASE_MS;
    for (const attempt of this.#blockers)
      this.#name(attempt, `${attempt.what} blocked the event loop, which stood still for ${ms} ms: ${REMEDY}`);
    if (!hasSuspect && !isRepeated) return;
    for (const attempt of hasSuspect ? [] : new Map(attempts.map((one) => [one.what, one])).values())
      this.#name(attempt, `the event loop stood still for ${ms} ms while ${attempt.what} ran: if it blocks, ${REMEDY}`);
    // Extend the lease for long enough to cover the next attempt. That attempt begins within the longest backoff, and
    // may block at any time before its timeout.
    const spans = attempts.map(
      ({ effect }) => effectBackoffOf(effect).maxMs + (effect.timeoutMs ?? LIMITS.objectEffectMs),
    );
    const untilMs = shardTime(this.#replica) + spans.reduce((a, b) => Math.max(a, b), 0);
    const earlier = this.unannounced ?? { ms, untilMs };
    this.unannounced = { ms: Math.max(ms, earlier.ms), untilMs: Math.max(untilMs, earlier.untilMs) };
    this.onAnnounced(this.unannounced);
    this.#onStall();
  }

  #name({ task, what, key }: RunningAttempt, text: string): void {
    const { env, shardId } = this.#replica;
    this.#application.failures.remember(shardId, task, failedAnswer(text), shardTime(this.#replica));
    if (this.#limiter.takeLogLine(`stall of ${what}`, env.now()) !== undefined)
      env.logger.warn({ method: what, key, id: task.label }, text);
  }
}
