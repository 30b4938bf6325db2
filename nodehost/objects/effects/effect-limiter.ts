/**
 * Limits how many effects run concurrently on a host, over all its shards, and lets the effects finish when the host
 * stops. An attempt to run an effect takes a concurrency slot when the runner claims the effect. It keeps the slot
 * until it ends or times out. Shards that wait for a slot are served round-robin.
 */
import { type Timers, waitAtMost } from "../../../shared/env/env.js";
import { LIMITS } from "../../../shared/limits.js";
import type { EffectDefinition } from "../../../shared/objects/definition.js";
import type { BackgroundJob } from "../admission/background-job.js";
import type { EffectScopes } from "./effect-scopes.js";
import type { InterruptedAttempts } from "./interrupted-attempts.js";

/**
 * One object may use this fraction of the host's limit for each effect (the lower of `eachMax` and `max`), so that the
 * object's hanging effects do not block other objects.
 */
const OBJECT_SHARE = 1 / 8;

/**
 * The rate limit for each effect's log lines. Effects retry automatically, so an external service that is down could
 * otherwise flood the log.
 */
const LOGGED = { lines: 20, perMs: 10_000 };

/** The settings of an `EffectLimiter`. */
export interface EffectLimiterOptions {
  /** The limit on all running effects. */
  readonly max?: number | undefined;
  /** The limit on the running effects that have the same object type and name. */
  readonly eachMax?: number | undefined;
  /**
   * Catches the errors that effects leave unhandled. If this option is unset, those errors reach the process, which is
   * what tests want.
   */
  readonly scopes?: EffectScopes;
  readonly unsent?: InterruptedAttempts;
  /** The timers for the timeouts of attempts. Default: the replica's timers. */
  readonly timers?: Pick<Timers, "after">;
  /** Replacements for the `run` functions of effects, by object type and effect name. */
  readonly replaced?: ReadonlyMap<string, EffectDefinition["run"]>;
}

type Waiter = Pick<BackgroundJob, "wake">;

/** Limits how many effects run concurrently in all shards of a host, and lets them finish when the host stops. */
export class EffectLimiter {
  readonly options: EffectLimiterOptions;
  /** The maximum number of concurrent attempts per object and effect name. */
  readonly objectMax: number;
  readonly lease = new EffectLease();
  readonly #max: number;
  readonly #eachMax: number;
  /**
   * The concurrency slots in use, by object type and effect name. A replica claims an attempt in the log before it runs
   * the attempt. The attempt occupies a slot from the time of that claim.
   */
  readonly #slots = new Map<string, number>();
  /** The shards that wait for a slot, ordered so that the shard that most recently got one comes last. */
  readonly #waiters = new Set<Waiter>();
  /**
   * For each effect with a `concurrency` limit, records when each shard last got a slot for that effect. The "time" is
   * the value of the counter `#turn`, so the shard with the lowest value has gone longest without a slot.
   */
  readonly #turns = new Map<string, WeakMap<Waiter, number>>();
  #turn = 0;
  /** The current rate-limit period of each effect's log lines. */
  readonly #logged = new Map<string, { endMs: number; lines: number; leftOut: number }>();
  #running = 0;
  /** The number of attempts that are running, or whose end is not committed yet. */
  #open = 0;
  readonly #onIdle: (() => void)[] = [];
  #isFinishing = false;

  constructor(options: EffectLimiterOptions) {
    this.options = options;
    this.#max = options.max ?? LIMITS.objectRunningEffects;
    this.#eachMax = options.eachMax ?? LIMITS.objectRunningEffectsEach;
    this.objectMax = Math.ceil(Math.min(this.#max, this.#eachMax) * OBJECT_SHARE);
  }

  /** True once the host has begun to stop. */
  get isFinishing(): boolean {
    return this.#isFinishing;
  }

  hasSlot(effect: string, concurrency = this.#eachMax): boolean {
    const eachMax = Math.min(concurrency, this.#eachMax);
    return !this.#isFinishing && this.#running < this.#max && (this.#slots.get(effect) ?? 0) < eachMax;
  }

  /** Takes a concurrency slot for an attempt. The caller must later call `release` and `close`, once each. */
  take(effect: string, taker: Waiter, concurrency?: number): void {
    if (concurrency !== undefined) {
      this.#turn += 1;
      this.#turns.set(effect, (this.#turns.get(effect) ?? new WeakMap<Waiter, number>()).set(taker, this.#turn));
    }
    this.#slots.set(effect, (this.#slots.get(effect) ?? 0) + 1);
    this.#running += 1;
    this.#open += 1;
    this.#waiters.delete(taker);
    this.options.scopes?.watch(this.#isBusy);
  }

  release(effect: string): void {
    this.#slots.set(effect, (this.#slots.get(effect) ?? 0) - 1);
    this.#running -= 1;
    // If this effect has a `concurrency` limit, first wake the shard that has gone longest without a slot for it. The
    // order of `#waiters` is not enough: a shard that keeps getting slots for other effects is always last there, and
    // would starve for this effect.
    const turns = this.#turns.get(effect);
    const waiters = turns
      ? [...this.#waiters].sort((a, b) => (turns.get(a) ?? 0) - (turns.get(b) ?? 0))
      : this.#waiters;
    for (const waiter of waiters) waiter.wake();
  }

  /** Records that the end of an attempt is committed, or never will be. */
  close(): void {
    this.#open -= 1;
    if (this.#open === 0) for (const resolve of this.#onIdle.splice(0)) resolve();
  }

  /** Adds or removes a waiter. Waiters are woken whenever a slot becomes free. */
  setWaiting(waiter: Waiter, waits: boolean): void {
    if (waits) this.#waiters.add(waiter);
    else this.#waiters.delete(waiter);
  }

  /**
   * Applies the effect's log rate limit. Returns undefined if this line must be suppressed, and otherwise the number of
   * lines that were suppressed before it.
   */
  takeLogLine(what: string, nowMs: number): number | undefined {
    const period = this.#logged.getOrInsert(what, { endMs: 0, lines: 0, leftOut: 0 });
    if (nowMs >= period.endMs) Object.assign(period, { endMs: nowMs + LOGGED.perMs, lines: 0 });
    period.lines += 1;
    const { leftOut } = period;
    period.leftOut = period.lines > LOGGED.lines ? leftOut + 1 : 0;
    return period.lines > LOGGED.lines ? undefined : leftOut;
  }

  /**
   * Resolves when all attempts have ended and been committed or abandoned. Returns undefined if there is nothing to
   * wait for.
   */
  idle(): Promise<void> | undefined {
    return this.#open === 0 ? undefined : new Promise((resolve) => this.#onIdle.push(resolve));
  }

  /** Begins the host's shutdown: no further attempts start. Then waits like `idle`, for at most `timeoutMs`. */
  finish(timers: Pick<Timers, "after">, timeoutMs: number): Promise<void> | undefined {
    this.#isFinishing = true;
    const idle = this.idle();
    return idle && waitAtMost(timers, timeoutMs, idle).then(() => {});
  }

  readonly #isBusy = (): boolean => this.#running > 0;
}

/**
 * How long the host of an effect attempt may be silent before the attempt is given up, unless `EffectLease` extends
 * this time.
 */
export const EFFECT_LEASE_MS = 3_000;
/**
 * Extra lease time for an effect attempt that began before its shard was split. The replica that runs the attempt can
 * report to the child shard only after the split has retired the parent shard, and the lease must last until then.
 */
export const EFFECT_LEASE_SPLIT_EXTRA_MS = 7_000;
/**
 * The lease (`EFFECT_LEASE_MS`) grows by this multiple of the longest stall of the event loop, because the next attempt
 * may block for longer than the previous attempt did.
 */
const STALL_FACTOR = 2;

/**
 * The lease: how long the host that runs an attempt of an effect may be silent before the attempt is given up.
 *
 * A host whose event loop is blocked is as silent as a dead one. So an effect that computes for longer than the lease
 * would lose the lease on one host after the other, and so would all other effects on those hosts. To prevent that, a
 * host announces such a stall in the log, and the lease grows for a while on every host that applies the entry. The
 * lease is not part of the replicated state: only the speed of a takeover depends on it.
 */
export class EffectLease {
  /** When an effect was last found to block the event loop of this host. */
  blockedAtMs = Number.NEGATIVE_INFINITY;
  /**
   * The recent stalls. Each stall lasted `ms`, and extends the lease until `untilMs`. A stall is dropped if another
   * stall has at least the same `ms` and at least the same `untilMs`.
   */
  #stalls: { readonly ms: number; readonly untilMs: number }[] = [];

  /** The time by which the lease is longer than `EFFECT_LEASE_MS`. */
  extraMs(nowMs: number): number {
    let longestMs = 0;
    for (const { ms, untilMs } of this.#stalls) if (untilMs > nowMs) longestMs = Math.max(longestMs, ms);
    return STALL_FACTOR * longestMs;
  }

  /** Extends the lease to tolerate stalls of `ms` during the next `forMs`. */
  grow(ms: number, forMs: number, nowMs: number): void {
    const untilMs = nowMs + forMs;
    if (forMs <= 0 || this.#stalls.some((other) => other.ms >= ms && other.untilMs >= untilMs)) return;
    const kept = this.#stalls.filter((other) => other.untilMs > nowMs && (other.ms > ms || other.untilMs > untilMs));
    this.#stalls = [...kept, { ms, untilMs }];
  }
}
