/**
 * The attempts of one call of a ShardClient: rounds over the hosts of a shard, with a pause after each round. A silent
 * host is skipped. What was meant for a host that this client cannot reach goes through another one.
 *
 * Every call passes through here, and under overload most of them are refused. So the steps are callbacks: creating or
 * throwing an error costs more than a whole call.
 */

import { backoffMs } from "../../backoff.js";
import type { ClientEnv } from "../../env/plain-env.js";
import { hasReason, isOpError, OpError } from "../../errors.js";
import { NONE } from "../../lazy-list.js";
import type { ShardId } from "../../types/ids.js";
import { BacklogError, OldHostError, SilenceError } from "../hosts/call-stream.js";
import type { HostClient } from "../hosts/host-client.js";
import type { ReadFrom } from "../hosts/host-order.js";
import { LAST_CHANCE_MS } from "../hosts/liveness.js";
import { type Settler, settleWith } from "../hosts/open-calls.js";
import { isOfShard } from "../hosts/retry.js";

/**
 * Time limit of an attempt that is safe to repeat, so that the client moves on to another host early. An attempt whose
 * bytes are still moving goes on (`CallLimit.endMs`).
 */
export const SAFE_ATTEMPT_MS = 2_000;
/**
 * A shorter attempt that times out tells nothing about its replica. Avoiding a healthy leader after it would send the
 * next impatient calls to followers, which refuse them.
 */
const TELLING_MS = 250;
/** Pause between two rounds over all hosts. Doubles after each round. */
const PAUSE_MS = 20;
const PAUSE_MAX_MS = 500;
/**
 * Pause after a "busy" answer. Doubles after each one, with up to as much again at random: clients that retry at the
 * same time would keep the shard busy.
 */
const BUSY_PAUSE_MS = 50;
const BUSY_PAUSE_MAX_MS = 1_000;
/** After a "busy" answer, only every fourth round also tries the other hosts, in case only the first host is busy. */
const BUSY_ROUNDS = 4;
/** This many retries take a few milliseconds. */
const TURN_RETRIES = 128;
/** Time between two searches for waiting retries whose deadline has passed. */
const SWEEP_MS = 100;

export interface Attempt<T> {
  /** Returns a promise, or ends through `settler`. Never throws. */
  call(host: HostClient, timeoutMs: number, settler: Settler<T>): Promise<T> | undefined;
  /**
   * Makes the call on the host at `address`, through `forwarder`. Omitted for calls that a host without a
   * replica forwards by itself.
   */
  forward?(forwarder: HostClient, address: string, timeoutMs: number, endMs: number): Promise<T>;
  /** Returns the shard for the next round. Default: the same one. */
  locate?(): ShardId;
  again(error: OpError): boolean;
  onAnswer?(answer: T): void;
  onError?(address: string, error: unknown): void;
  /** Turns the error of the last attempt into the error of the whole call. */
  explain?(error: unknown): unknown;
  /** False for a host that is skipped in this round. */
  allows?(address: string): boolean;
  /** True for a host that must answer a ping before it gets the call. */
  needsCheck?(address: string): boolean;
  /** Default: the leader first. */
  readonly from?: ReadFrom;
  /** Share of the remaining time that one host gets while there are others to try. Default 1. */
  readonly share?: number;
  /** Time limit of each attempt. It grows for a call that does not get through the client's own queue in this time. */
  readonly limitMs?: number;
  /** Time limit of the first attempt, if there are other hosts. */
  readonly firstMs?: number;
}

/** The client's knowledge of hosts, which all its calls share. */
export interface Hosts {
  readonly env: ClientEnv;
  isClosed(): boolean;
  /** Rises when the client moves to another deployment. */
  epoch(): number;
  /** The hosts of a shard, in the order in which to try them. */
  of(shardId: ShardId, from: ReadFrom): readonly HostClient[] | Promise<readonly HostClient[]>;
  /**
   * The hosts that can forward a call: the `hosts` that seem reachable, and one more host, which need not have a
   * replica.
   */
  forwarders(hosts: readonly HostClient[]): readonly HostClient[];
  /** The error for a host that does not even answer pings. */
  silenceOf(host: HostClient): OpError | undefined;
  onAnswer(shardId: ShardId, address: string, from: ReadFrom): void;
  onUnreachable(address: string): void;
  onTimeout(shardId: ShardId, address: string): void;
  /** No host served the shard, so its addresses may be outdated. */
  forget(shardId: ShardId): void;
  readonly retries: Retries;
}

/**
 * Begins the retries of a client, a few in each turn of the event loop. A host gets at most one window of calls in a turn.
 * Without the limit, the retries of a backlog make the turns so long that the backlog grows while the hosts are idle.
 */
export class Retries {
  /** A turn is scheduled unless this is empty. */
  #due: Retry[] = [];
  #sweptMs = 0;
  readonly #env: ClientEnv;

  constructor(env: ClientEnv) {
    this.#env = env;
  }

  after(pauseMs: number, retry: Retry): void {
    this.#env.timers.after(pauseMs, () => this.#enqueue(retry));
  }

  readonly #enqueue = (retry: Retry): void => {
    if (this.#due.push(retry) === 1) this.#env.timers.soon(this.#run);
  };

  readonly #run = (): void => {
    const nowMs = this.#env.now();
    if (nowMs - this.#sweptMs >= SWEEP_MS) {
      this.#sweptMs = nowMs;
      for (const { endMs, begin } of this.#due) if (endMs <= nowMs) begin();
      this.#due = this.#due.filter(({ endMs }) => endMs > nowMs);
    }
    for (const { begin } of this.#due.splice(0, TURN_RETRIES)) begin();
    if (this.#due.length > 0) this.#env.timers.soon(this.#run);
  };
}

interface Retry {
  /** The deadline of its call. After that it waits for no turn, because it only has to fail. */
  readonly endMs: number;
  /** Must not throw. */
  readonly begin: () => void;
}

/** As a `Settler` it takes the end of the attempt in progress. */
export class Attempts<T> implements Settler<T> {
  readonly #hosts: Hosts;
  readonly #epoch: number;
  #shardId: ShardId;
  readonly #signal: AbortSignal | undefined;
  readonly #attempt: Attempt<T>;
  readonly #from: ReadFrom;
  /** Takes the end of the whole call. */
  #caller: Settler<T> | undefined;
  /**
   * The attempt in progress: the hosts of its round, the position of its host, and whether the attempt has all
   * remaining time.
   */
  #asked: readonly HostClient[] = NONE;
  #position = 0;
  #hasAllTime = false;
  /** The time limit of the last attempt. */
  #attemptMs = 0;
  #endMs = 0;
  #last: OpError | undefined;
  #rounds = 0;
  #busyRounds = 0;
  /** Attempts that ended in this client's queue. */
  #backlogs = 0;
  /** State of the current round. `#isBusy`: a host was busy. `#isDenied`: every host so far denied access or is too old. */
  #isBusy = false;
  #isDenied = false;
  /** Hosts that were not reached in this round. */
  #unreached = 0;
  /** A host's refusal of an object that is too new, and whether another host of this round may serve it later. */
  #tooNew: OpError | undefined;
  #mayBeServed = false;

  constructor(hosts: Hosts, shardId: ShardId, signal: AbortSignal | undefined, attempt: Attempt<T>) {
    this.#hosts = hosts;
    this.#epoch = hosts.epoch();
    this.#shardId = shardId;
    this.#signal = signal;
    this.#attempt = attempt;
    this.#from = attempt.from ?? "leader";
  }

  get endMs(): number {
    return this.#endMs;
  }

  run(timeoutMs: number): Promise<T> {
    return new Promise((resolve, reject) => this.start(timeoutMs, { resolve, reject }));
  }

  /** Like `run`, without a promise. */
  start(timeoutMs: number, caller: Settler<T>): void {
    this.#caller = caller;
    this.#endMs = this.#hosts.env.now() + timeoutMs;
    this.#beginRound(timeoutMs);
  }

  resolve(answer: T): void {
    const host = this.#asked[this.#position];
    if (host !== undefined) this.#onAnswer(host, answer);
  }

  /** Goes on later, because the stream that reports the error may be in the middle of changing its lists. */
  reject(error: unknown): void {
    void Promise.resolve().then(() => {
      const host = this.#asked[this.#position];
      if (host !== undefined && isUnreached(error)) this.#hosts.onUnreachable(host.address);
      this.#onError(this.#asked, this.#position, error, this.#hasAllTime);
    });
  }

  #reject(error: unknown): void {
    this.#takeCaller()?.reject(this.#attempt.explain?.(error) ?? error);
  }

  /** Unlike a promise, a settler relies on being called once. */
  #takeCaller(): Settler<T> | undefined {
    const caller = this.#caller;
    this.#caller = undefined;
    return caller;
  }

  #beginRound(leftMs: number): void {
    if (this.#endIfOver(leftMs)) return;
    this.#isBusy = false;
    this.#isDenied = true;
    this.#unreached = 0;
    this.#tooNew = undefined;
    this.#mayBeServed = false;
    try {
      if (this.#rounds > 0) this.#shardId = this.#attempt.locate?.() ?? this.#shardId;
      const hosts = this.#hosts.of(this.#shardId, this.#from);
      if (hosts instanceof Promise)
        hosts.then((found) => this.#ask(found, 0, this.#leftMs())).catch((error) => this.#reject(error));
      else this.#ask(hosts, 0, leftMs);
    } catch (error) {
      this.#reject(error);
    }
  }

  #ask(hosts: readonly HostClient[], i: number, leftMs: number, isChecked = false): void {
    const host = hosts[i];
    // Other hosts would only forward to the same busy leader.
    if (host === undefined || (this.#isBusy && (this.#busyRounds + 1) % BUSY_ROUNDS !== 0)) {
      this.#endRound(hosts, i, leftMs);
      return;
    }
    if (this.#endIfOver(leftMs)) return;
    const attempt = this.#attempt;
    if (attempt.allows?.(host.address) === false) {
      this.#isDenied = false;
      this.#ask(hosts, i + 1, leftMs);
      return;
    }
    const silence = this.#hosts.silenceOf(host);
    if (silence !== undefined) this.#onError(hosts, i, silence, false);
    else if (!isChecked && attempt.needsCheck?.(host.address) === true) {
      void host.connection.liveness.check(leftMs).then(() => this.#ask(hosts, i, this.#leftMs(), true));
    } else {
      const givenMs = this.#givenMs(hosts, i, leftMs);
      this.#asked = hosts;
      this.#position = i;
      this.#hasAllTime = givenMs >= leftMs;
      this.#attemptMs = givenMs;
      const promise = attempt.call(host, givenMs, this);
      if (promise !== undefined) settleWith(this, promise);
    }
  }

  #endRound(hosts: readonly HostClient[], asked: number, leftMs: number): void {
    const isCutOff = asked > 0 && this.#unreached === asked && this.#attempt.forward === undefined;
    const outsider = isCutOff ? this.#hosts.forwarders(hosts).find((host) => !hosts.includes(host)) : undefined;
    if (outsider !== undefined) this.#ask([...hosts, outsider], asked, leftMs);
    else if (asked > 0 && this.#isDenied) this.#reject(this.#last);
    else if (this.#tooNew !== undefined && !this.#mayBeServed) this.#reject(this.#tooNew);
    else this.#pause();
  }

  #onAnswer(host: HostClient, answer: T): void {
    this.#hosts.onAnswer(this.#shardId, host.address, this.#from);
    this.#attempt.onAnswer?.(answer);
    this.#takeCaller()?.resolve(answer);
  }

  #onError(hosts: readonly HostClient[], i: number, error: unknown, hadAllTime: boolean): void {
    const host = hosts[i];
    if (host === undefined || !this.#goesOn(host, error, hadAllTime)) return;
    if (isUnreached(error)) this.#unreached += 1;
    // A host that fell silent with the call has probably died, so the others are asked first.
    const isForwarded = isOpError(error) && error.code === "DL_ERR_UNREACHABLE" && error.outcome === "rejected";
    if (!isForwarded || !this.#forward(hosts, i, host)) this.#ask(hosts, i + 1, this.#leftMs());
  }

  /** False if no host can forward the call. Each round takes another one, because it may be cut off, too. */
  #forward(hosts: readonly HostClient[], i: number, target: HostClient): boolean {
    const attempt = this.#attempt;
    if (attempt.forward === undefined) return false;
    const forwarders = this.#hosts.forwarders(hosts).filter((host) => host !== target);
    const forwarder = forwarders[(this.#shardId + this.#rounds) % forwarders.length];
    const leftMs = this.#leftMs();
    if (forwarder === undefined) return false;
    if (this.#endIfOver(leftMs)) return true;
    const givenMs = this.#givenMs(hosts, i, leftMs);
    this.#attemptMs = givenMs;
    attempt.forward(forwarder, target.address, givenMs, this.#endMs).then(
      (answer) => this.#onAnswer(target, answer),
      (error: unknown) => {
        if (this.#goesOn(target, error, givenMs >= leftMs)) this.#ask(hosts, i + 1, this.#leftMs());
      },
    );
    return true;
  }

  /** Takes the error of an attempt. False if it has ended the call. */
  #goesOn({ address }: HostClient, error: unknown, hadAllTime: boolean): boolean {
    if (this.#endIfMoved()) return false;
    this.#attempt.onError?.(address, error);
    const isLate = isOpError(error) && error.code === "DL_ERR_TIMEOUT" && this.#attemptMs >= TELLING_MS;
    if (isLate) this.#hosts.onTimeout(this.#shardId, address);
    if (this.#mayRetry(error, hadAllTime)) return true;
    this.#reject(error);
    return false;
  }

  #givenMs(hosts: readonly HostClient[], i: number, leftMs: number): number {
    const { share = 1, firstMs = leftMs } = this.#attempt;
    // The call may be what has silenced the last host. Sharing its last moments would only block a third one.
    if (leftMs <= LAST_CHANCE_MS && this.#last instanceof SilenceError) return Math.ceil(leftMs);
    const sharedMs = Math.min(leftMs * share, this.#rounds + i === 0 ? firstMs : leftMs);
    return Math.ceil(Math.min(this.#limitMs(leftMs), i === hosts.length - 1 ? leftMs : sharedMs));
  }

  /**
   * The limit includes the wait in this client's queue. If it stayed the same, all calls of a large burst would leave
   * the queue and join it again every few seconds, at a cost that grows with the square of their number. Half of the
   * remaining time is kept for another host.
   */
  #limitMs(leftMs: number): number {
    const { limitMs = leftMs } = this.#attempt;
    return this.#backlogs === 0 ? limitMs : Math.max(limitMs, backoffMs(limitMs, leftMs / 2, this.#backlogs));
  }

  #mayRetry(error: unknown, hadAllTime: boolean): boolean {
    if (!isOpError(error)) return false;
    if (!this.#attempt.again(error)) return false;
    if (error instanceof BacklogError) {
      // A retry would join the same queue with less time, and multiply the overload.
      if (hadAllTime) return false;
      this.#backlogs += 1;
    }
    if (this.#last === undefined || !saysMore(this.#last, error)) this.#last = error;
    this.#isDenied &&= error.code === "DL_ERR_PERMISSION_DENIED" || error instanceof OldHostError;
    if (hasReason(error, "tooNew")) this.#tooNew = error;
    else this.#mayBeServed ||= isOfShard(error);
    this.#isBusy ||= error.code === "DL_ERR_SYSTEM_BUSY" && this.#from === "leader";
    return true;
  }

  #pause(): void {
    const pauseMs = this.#isBusy
      ? backoffMs(BUSY_PAUSE_MS, BUSY_PAUSE_MAX_MS, this.#busyRounds) * (1 + this.#hosts.env.random.next())
      : backoffMs(PAUSE_MS, PAUSE_MAX_MS, this.#rounds);
    this.#rounds += 1;
    this.#busyRounds = this.#isBusy ? this.#busyRounds + 1 : 0;
    if (!this.#isBusy) this.#hosts.forget(this.#shardId);
    this.#hosts.retries.after(pauseMs, { endMs: this.#endMs, begin: () => this.#beginRound(this.#leftMs()) });
  }

  /** No attempt is in progress here, so an abort has the outcome `rejected`. */
  #endIfOver(leftMs: number): boolean {
    if (this.#endIfMoved()) return true;
    if (this.#signal?.aborted === true) this.#reject(new OpError("DL_ERR_ABORTED"));
    else if (this.#hosts.isClosed()) this.#reject(new OpError("DL_ERR_CLOSED", "the client is closed", REJECTED));
    else if (leftMs <= 0) {
      this.#reject(
        this.#last ?? new OpError("DL_ERR_UNREACHABLE", `no host known for shard ${this.#shardId}`, REJECTED),
      );
    } else return false;
    return true;
  }

  #endIfMoved(): boolean {
    if (this.#hosts.epoch() === this.#epoch) return false;
    this.#reject(movedError());
    return true;
  }

  #leftMs(): number {
    return this.#endMs - this.#hosts.env.now();
  }
}

const REJECTED = { outcome: "rejected" } as const;

/** Ends the calls and watches that are open when the client moves to another deployment. */
export function movedError(): OpError {
  const what = "the client has moved to another deployment while this call was open";
  return new OpError("DL_ERR_DEPLOYMENT_MISMATCH", what, { outcome: "unknown" });
}

/** True if the host of the client's deployment did not answer at its address. */
function isUnreached(error: unknown): boolean {
  return isOpError(error) && (error.code === "DL_ERR_UNREACHABLE" || error.code === "DL_ERR_DEPLOYMENT_MISMATCH");
}

/** True if the caller learns more from the earlier of two errors. */
function saysMore(earlier: OpError, later: OpError): boolean {
  // While the disk of a leader is full, its followers can only say that they do not lead.
  if (earlier.code === "DL_ERR_DISK_FULL" && later.code === "DL_ERR_NOT_LEADER") return true;
  // A replica of the shard knows more than a host without one.
  return isOfShard(earlier) && !isOfShard(later);
}
