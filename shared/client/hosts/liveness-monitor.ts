/**
 * Detects that a host is silent: its machine is gone, its process hangs, or the network drops packets. The connection
 * itself reveals the failure only after 10 to 20 s. So the client pings a host if it expects an answer and the host
 * sends nothing. On a slow link the ping waits behind large messages, so traffic also counts as a sign of life.
 *
 * A host is silent after two seconds without a message. It is silent earlier if a ping is overdue and one of its leaders
 * has been replaced since its last message, because its peers have then given it up too. Neither sign is enough alone: a
 * busy host answers late, and the masters move the leaders of healthy hosts.
 *
 * A host is called "blocked" if it misses a ping while its kernel still accepts connections. This file only observes,
 * and fate.ts decides what happens to the calls.
 *
 * Invariant: a pause of the client's process never makes a host count as silent. That is why silence is measured by
 * counting timer ticks, and not in elapsed time: no ticks fire during a pause.
 */
import type { TimerHandle } from "../../env/env.js";
import type { ClientEnv } from "../../env/plain-env.js";
import { type HostLivenessState, NEVER_TIMESTAMP_MS } from "./fate.js";
import {
  HEALTHY_RESPONSE_MAX_MS,
  HOST_CONNECT_TIMEOUT_MS,
  HOST_SILENCE_TIMEOUT_MS,
  OPEN_CALL_POLL_MS,
} from "./timing.js";

const TICK_MS = 250;
/** A host is pinged after this many ticks without a message. */
const PING_TICKS = 3;
/** Like `PING_TICKS`, while a call waits that could move to another host. */
const EARLY_PING_TICKS = 2;
/** A ping is overdue when it takes this much longer than the previous one, and after `OVERDUE_MAX_MS` at the latest. */
const OVERDUE_MS = 150;
const OVERDUE_MAX_MS = 500;
/** How long the replacement of a leader counts against a host that has sent nothing since. */
const REPLACED_MS = 5_000;

/** Something that depends on the host, such as a stream of calls or a watch. */
export interface LivenessListener {
  /** True for a watch, which waits permanently, so that its host is pinged less often. */
  readonly isPatient?: boolean;
  isWaiting(): boolean;
  onSilent(): void;
}

/** The functions with which `HostLivenessMonitor` probes a host and reports its silence. None of them rejects. */
interface Probes {
  /** Resolves to true if the host has answered. */
  readonly ping: () => Promise<boolean>;
  /** True if a substantial amount of data was transferred since the previous call; see `HostChannel.watchTraffic`. */
  readonly hadTraffic: () => boolean;
  /** Called when the host becomes silent. This callback is set only if the caller can use other hosts. */
  readonly onSilent?: (() => void) | undefined;
  readonly acceptsConnection?: (() => Promise<boolean>) | undefined;
}

/** The source of the calls of `onLeaderReplaced`. It may get its news from the very host that is frozen. */
interface LeaderNews {
  /** Called when the host is pinged because a call waits. */
  onQuiet(): void;
  /** Called when the answer to a ping is overdue. */
  onOverdue(): void;
}

/** Detects that one host has stopped responding, by pinging it when it sends nothing while an answer is expected. */
export class HostLivenessMonitor {
  readonly #env: ClientEnv;
  readonly #ping: () => Promise<boolean>;
  readonly #hadTraffic: () => boolean;
  readonly #onSilent: (() => void) | undefined;
  readonly #acceptsConnection: (() => Promise<boolean>) | undefined;
  readonly #dependants = new Set<LivenessListener>();
  /** Callers of `check` that wait for its result. */
  readonly #checks = new Set<() => void>();
  #timer: TimerHandle | undefined;
  #quietTicks = 0;
  #trafficMs = NEVER_TIMESTAMP_MS;
  #isSilent = false;
  /**
   * Counts the signs of life from the host. If the count changes while a probe is in flight, the probe's result is
   * outdated.
   */
  #heard = 0;
  #isBlocked = false;
  #tickedMs = 0;
  #blockedFromMs = NEVER_TIMESTAMP_MS;
  #blockedToMs = NEVER_TIMESTAMP_MS;
  #pausedMs = NEVER_TIMESTAMP_MS;
  #isPinging = false;
  #pingedMs = NEVER_TIMESTAMP_MS;
  #pingTimer: TimerHandle | undefined;
  #isOverdue = false;
  /** When a leader of the host was replaced, if that happened after the host's last message. */
  #replacedMs = NEVER_TIMESTAMP_MS;
  #succeededMs = NEVER_TIMESTAMP_MS;
  /** How long the last answered ping took. */
  #roundTripMs = 0;
  /** Without it, a host is never silent early. */
  leaderNews: LeaderNews | undefined;

  constructor(env: ClientEnv, { ping, hadTraffic, onSilent, acceptsConnection }: Probes) {
    this.#env = env;
    this.#acceptsConnection = acceptsConnection;
    this.#ping = ping;
    this.#hadTraffic = hadTraffic;
    this.#onSilent = onSilent;
  }

  /**
   * True from when the host is found silent until it responds again.
   *
   * As a side effect, this method pings a silent host to find out whether the host is back. The only other pings are
   * sent while an answer is expected. So a silent host that nobody asks about or waits for is not pinged at all.
   */
  isSilent(): boolean {
    if (this.#isSilent && this.#env.now() - this.#pingedMs >= OPEN_CALL_POLL_MS) this.#startPing();
    return this.#isSilent;
  }

  /** True for a short time after the host was found silent with the evidence that its peers have given it up. */
  get isSucceeded(): boolean {
    return this.#isSilent && this.#env.now() - this.#succeededMs < HOST_SILENCE_TIMEOUT_MS;
  }

  get isPinging(): boolean {
    return this.#isPinging;
  }

  /** The beginning of the last tick in which data was transferred. */
  get trafficMs(): number {
    return this.#trafficMs;
  }

  /** True if data was transferred within the last `HOST_SILENCE_TIMEOUT_MS`, so the host cannot count as silent. */
  get hasTraffic(): boolean {
    return this.#tickedMs - this.#trafficMs <= HOST_SILENCE_TIMEOUT_MS;
  }

  /**
   * Returns a function that is true if the host has shown a sign of life since `watchResponse` was called, and has not
   * fallen silent again.
   */
  watchResponse(): () => boolean {
    const heard = this.#heard;
    return () => this.#heard !== heard && !this.#isSilent;
  }

  get state(): HostLivenessState {
    const nowMs = this.#env.now();
    return {
      isSilent: this.#isSilent && this.#onSilent !== undefined,
      blockedFromMs: this.#blockedFromMs,
      blockedToMs: this.#blockedToMs,
      // `pausedMs` is when a pause of this process was last noticed. After a pause, other timers may fire before the
      // tick that records it, so an overdue tick counts as a pause that ends now.
      pausedMs: this.#isTickLate(nowMs) ? nowMs : this.#pausedMs,
    };
  }

  /** Records a sign of life. Call it for every message from the host. */
  onHeard(): void {
    this.#heard = (this.#heard + 1) | 0;
    this.#isBlocked = false;
    this.#quietTicks = 0;
    this.#isSilent = false;
    this.#isOverdue = false;
    this.#replacedMs = NEVER_TIMESTAMP_MS;
  }

  /** Records that a shard which this host led has another leader now. */
  onLeaderReplaced(): void {
    this.#replacedMs = this.#env.now();
    // Decide at the next poll, because an answer of the host may have arrived together with this news.
    if (this.#isOverdue) this.#pollPing(1);
  }

  /**
   * Monitors the host whenever `dependant` waits for an answer, and tells `dependant` if the host falls silent. Returns
   * the function that removes `dependant` again.
   */
  add(dependant: LivenessListener): () => void {
    this.#dependants.add(dependant);
    this.#startTicks();
    return () => void this.#dependants.delete(dependant);
  }

  /**
   * Pings the host. Resolves when the host has answered, has refused the connection or is silent. Resolves after
   * `timeoutMs` at the latest.
   */
  check(timeoutMs = HOST_CONNECT_TIMEOUT_MS): Promise<void> {
    if (this.isSilent()) return Promise.resolve();
    return new Promise((resolve) => {
      const done = (): void => {
        timer.cancel();
        this.#checks.delete(done);
        resolve();
      };
      const timer = this.#env.timers.after(Math.min(timeoutMs, HOST_CONNECT_TIMEOUT_MS), done);
      this.#checks.add(done);
      this.#quietTicks = Math.max(this.#quietTicks, PING_TICKS);
      this.#startTicks();
      this.#startPing();
    });
  }

  #startTicks(): void {
    if (this.#timer !== undefined) return;
    // Reset the traffic detector, because traffic from before the first tick may be arbitrarily old.
    this.#hadTraffic();
    this.#tickedMs = this.#env.now();
    this.#timer = this.#env.timers.every(TICK_MS, () => this.#tick());
  }

  #isTickLate(nowMs: number): boolean {
    return this.#timer !== undefined && nowMs - this.#tickedMs > HEALTHY_RESPONSE_MAX_MS;
  }

  #tick(): void {
    const nowMs = this.#env.now();
    if (this.#isTickLate(nowMs)) this.#pausedMs = nowMs;
    if (this.#isBlocked) this.#blockedToMs = nowMs;
    this.#tickedMs = nowMs;
    if (this.#hadTraffic()) {
      this.#trafficMs = nowMs - TICK_MS;
      this.onHeard();
    }
    if (!this.#isAwaited()) {
      this.#quietTicks = 0;
      if (this.#dependants.size > 0) return;
      this.#timer?.cancel();
      this.#timer = undefined;
      return;
    }
    this.#quietTicks += 1;
    const isEarly = this.#quietTicks === EARLY_PING_TICKS && this.leaderNews !== undefined && this.#isAwaited(true);
    if (isEarly) this.leaderNews?.onQuiet();
    if (isEarly || this.#quietTicks >= PING_TICKS) this.#startPing();
    if (this.#quietTicks === PING_TICKS + 1) this.#probe();
    if (this.#quietTicks * TICK_MS >= HOST_SILENCE_TIMEOUT_MS && !this.#isSilent) this.#fallSilent();
  }

  /** Marks the ping as overdue if the host sends nothing for this many polls. A pause of this process is one poll. */
  #pollPing(polls: number, heard = this.#heard): void {
    if (this.#isSilent) return;
    this.#pingTimer ??= this.#env.timers.after(OPEN_CALL_POLL_MS, () => {
      this.#pingTimer = undefined;
      if (heard !== this.#heard || this.#isSilent) return;
      if (polls > 1) this.#pollPing(polls - 1, heard);
      else this.#onPingOverdue();
    });
  }

  #onPingOverdue(): void {
    const nowMs = this.#env.now();
    this.#isOverdue = true;
    this.leaderNews?.onOverdue();
    if (nowMs - this.#replacedMs > REPLACED_MS) return;
    this.#succeededMs = nowMs;
    this.#fallSilent();
  }

  #fallSilent(): void {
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
      this.#blockedFromMs = sinceMs;
    });
  }

  #isAwaited(byCall = false): boolean {
    for (const dependant of this.#dependants)
      if (!(byCall && dependant.isPatient === true) && dependant.isWaiting()) return true;
    return this.#checks.size > 0;
  }

  #startPing(): void {
    if (this.leaderNews !== undefined && !this.#isOverdue)
      this.#pollPing(Math.round(Math.min(OVERDUE_MS + this.#roundTripMs, OVERDUE_MAX_MS) / OPEN_CALL_POLL_MS));
    if (this.#isPinging) return;
    this.#isPinging = true;
    this.#pingedMs = this.#env.now();
    void this.#ping().then((isAnswered) => {
      this.#isPinging = false;
      this.#isOverdue = false;
      this.#pingTimer?.cancel();
      this.#pingTimer = undefined;
      if (isAnswered) this.#roundTripMs = this.#env.now() - this.#pingedMs;
      if (isAnswered) this.onHeard();
      this.#endChecks();
    });
  }

  #endChecks(): void {
    for (const done of this.#checks) done();
  }
}
