/**
 * Notices that a host has fallen silent: its machine vanished, its process hangs, or the network drops packets. The
 * connection itself shows that only after 10 to 20 s. So a host that owes an answer and sends nothing is pinged. On a slow
 * line that ping waits behind large messages, so a host also counts as heard while their bytes move.
 *
 * A host that runs a slow call answers no ping either, but its kernel still accepts connections. Such a host is blocked.
 * It keeps the calls that it has, because the slow one would block the next host too, and with it a quorum.
 *
 * Invariant: a pause of this process makes no host silent. That is why ticks are counted, and not time.
 */
import type { TimerHandle } from "../../env/env.js";
import type { ClientEnv } from "../../env/plain-env.js";
import { LIMITS } from "../../limits.js";

const TICK_MS = 250;
/** Ticks without a message of the host after which it is pinged, and after which it is silent. */
const PING_TICKS = 3;
const SILENT_TICKS = 8;
/** Shortest time between two pings of a silent host. */
const PING_AGAIN_MS = 100;
/** Time after the end of a block in which the host can still answer. It may have to find a new leader first. */
const RECOVERY_MS = 2_000;
/** The longest time for which a blocked host keeps a call. Its watchdog has ended a slower command by then. */
const KEEP_MAX_MS = LIMITS.objectCommandMs + RECOVERY_MS;
/** The end of a call's time belongs to another host, because the blocked one may be frozen for good. */
export const LAST_CHANCE_MS = 1_000;
/** A longer gap between two ticks is a pause of this process, which may itself be the host. */
const PAUSE_MS = 1_000;

/** Something that depends on the host, such as a stream of calls or a watch. */
export interface Dependant {
  isWaiting(): boolean;
  onSilent(): void;
}

interface Probes {
  readonly ping: () => Promise<boolean>;
  readonly hasMoved: () => boolean;
  readonly onSilent?: (() => void) | undefined;
  readonly acceptsConnection?: (() => Promise<boolean>) | undefined;
}

export class Liveness {
  readonly #env: ClientEnv;
  readonly #ping: () => Promise<boolean>;
  readonly #hasMoved: () => boolean;
  readonly #onSilent: (() => void) | undefined;
  readonly #acceptsConnection: (() => Promise<boolean>) | undefined;
  readonly #dependants = new Set<Dependant>();
  /** Callers of `check` that wait for its result. */
  readonly #checks = new Set<() => void>();
  #timer: TimerHandle | undefined;
  #quietTicks = 0;
  /** Ticks since the beginning of the last one in which data has moved. */
  #stillTicks = Number.POSITIVE_INFINITY;
  #isSilent = false;
  /** Counts the times that the host was heard, to recognize an outdated probe. */
  #heard = 0;
  #isBlocked = false;
  /** The last tick, and the last one at which the host was blocked. */
  #tickedMs = 0;
  #blockedMs = Number.NEGATIVE_INFINITY;
  /** A call that began later cannot be the cause of the last block. */
  #blockedSinceMs = Number.NEGATIVE_INFINITY;
  #isPinging = false;
  #pingedMs = Number.NEGATIVE_INFINITY;

  /**
   * `ping` resolves to true if the host has answered. `hasMoved` is of `GrpcClient.watchLine`. Neither `ping` nor
   * `acceptsConnection` rejects.
   */
  constructor(env: ClientEnv, { ping, hasMoved, onSilent, acceptsConnection }: Probes) {
    this.#env = env;
    this.#acceptsConnection = acceptsConnection;
    this.#ping = ping;
    this.#hasMoved = hasMoved;
    this.#onSilent = onSilent;
  }

  /**
   * True until the host is heard again. Only this call pings a silent host, so a host that nobody needs costs nothing.
   */
  isSilent(): boolean {
    if (this.#isSilent && this.#env.now() - this.#pingedMs >= PING_AGAIN_MS) this.#startPing();
    return this.#isSilent;
  }

  /** True if data has certainly moved within this time, and too recently for the host to count as silent. */
  isMoving(withinMs = Number.POSITIVE_INFINITY): boolean {
    return this.#stillTicks <= SILENT_TICKS && (this.#stillTicks + 1) * TICK_MS <= withinMs;
  }

  /** True if an attempt that began at `sinceMs` must not be given up yet. Its whole call ends at `endMs`. */
  mayBeRunning(sinceMs: number, endMs: number): boolean {
    const nowMs = this.#env.now();
    if (this.#timer === undefined || nowMs >= Math.min(sinceMs + KEEP_MAX_MS, endMs - LAST_CHANCE_MS)) return false;
    if (nowMs - this.#tickedMs > PAUSE_MS) return true;
    return sinceMs <= this.#blockedSinceMs && nowMs - this.#blockedMs < RECOVERY_MS;
  }

  /** Call it for every message of the host. */
  onHeard(): void {
    this.#heard = (this.#heard + 1) | 0;
    this.#isBlocked = false;
    this.#quietTicks = 0;
    this.#isSilent = false;
  }

  /** Returns the function that removes the dependant. */
  add(dependant: Dependant): () => void {
    this.#dependants.add(dependant);
    this.#startTicks();
    return () => void this.#dependants.delete(dependant);
  }

  /** Pings the host. Resolves when it has answered, has refused the connection or is silent, or after `timeoutMs`. */
  check(timeoutMs = 2 * SILENT_TICKS * TICK_MS): Promise<void> {
    if (this.isSilent()) return Promise.resolve();
    return new Promise((resolve) => {
      const done = (): void => {
        timer.cancel();
        this.#checks.delete(done);
        resolve();
      };
      const timer = this.#env.timers.after(Math.min(timeoutMs, 2 * SILENT_TICKS * TICK_MS), done);
      this.#checks.add(done);
      this.#quietTicks = Math.max(this.#quietTicks, PING_TICKS);
      this.#startTicks();
      this.#startPing();
    });
  }

  #startTicks(): void {
    if (this.#timer !== undefined) return;
    // What has moved while nobody looked says nothing about the present.
    this.#hasMoved();
    this.#stillTicks = Number.POSITIVE_INFINITY;
    this.#tickedMs = this.#env.now();
    this.#timer = this.#env.timers.every(TICK_MS, () => this.#tick());
  }

  #tick(): void {
    const nowMs = this.#env.now();
    const hasPaused = nowMs - this.#tickedMs > PAUSE_MS;
    if (hasPaused) this.#blockedSinceMs = nowMs;
    if (hasPaused || this.#isBlocked) this.#blockedMs = nowMs;
    this.#tickedMs = nowMs;
    if (this.#hasMoved()) {
      this.#stillTicks = 0;
      this.onHeard();
    }
    this.#stillTicks += 1;
    if (!this.#isAwaited()) {
      this.#quietTicks = 0;
      if (this.#dependants.size > 0) return;
      this.#timer?.cancel();
      this.#timer = undefined;
      return;
    }
    this.#quietTicks += 1;
    if (this.#quietTicks >= PING_TICKS) this.#startPing();
    if (this.#quietTicks === PING_TICKS + 1) this.#probe();
    if (this.#quietTicks < SILENT_TICKS || this.#isSilent) return;
    this.#isSilent = true;
    for (const dependant of [...this.#dependants]) dependant.onSilent();
    this.#endChecks();
    this.#onSilent?.();
  }

  #probe(): void {
    const [heard, sinceMs] = [this.#heard, this.#pingedMs];
    void this.#acceptsConnection?.().then((isAccepted) => {
      if (!isAccepted || heard !== this.#heard) return;
      this.#isBlocked = true;
      this.#blockedSinceMs = sinceMs;
    });
  }

  #isAwaited(): boolean {
    for (const dependant of this.#dependants) if (dependant.isWaiting()) return true;
    return this.#checks.size > 0;
  }

  #startPing(): void {
    if (this.#isPinging) return;
    this.#isPinging = true;
    this.#pingedMs = this.#env.now();
    void this.#ping().then((isAnswered) => {
      this.#isPinging = false;
      if (isAnswered) this.onHeard();
      this.#endChecks();
    });
  }

  #endChecks(): void {
    for (const done of this.#checks) done();
  }
}
