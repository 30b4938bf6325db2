/**
 * The attempts of one call of a ShardClient: rounds over the hosts of a shard, with a pause after each round.
 *
 * Every call passes through here, and under overload most of them are refused. So the steps are callbacks: creating or
 * throwing an error costs more than a whole call.
 */
import { performance } from "node:perf_hooks";
import { isOpError, OpError } from "../errors.js";
import type { ShardId } from "../types/ids.js";
import { BacklogError } from "./call-stream.js";
import type { HostClient } from "./host-client.js";
import type { ReadFrom } from "./host-order.js";
import { isOfShard } from "./retry.js";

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

export interface Attempt<T> {
  /** Rejects instead of throwing. */
  call(host: HostClient, timeoutMs: number): Promise<T>;
  again(error: OpError): boolean;
  onAnswer?(answer: T): void;
  onError?(address: string, error: unknown): void;
  /** Turns the last error into that of the whole call. */
  explain?(error: unknown): unknown;
  /** False for a host that is skipped in this round. */
  allows?(address: string): boolean;
  /** Default: the leader first. */
  readonly from?: ReadFrom;
  /** Share of the remaining time that one host gets while there are others to try. Default 1. */
  readonly share?: number;
  /** Time limit of each attempt. It grows for a call that does not get through the client's own queue in this time. */
  readonly limitMs?: number;
}

/** The client's knowledge of hosts, which all its calls share. */
export interface Hosts {
  isClosed(): boolean;
  /** The hosts of a shard, in the order in which to try them. */
  of(shardId: ShardId, from: ReadFrom): readonly HostClient[] | Promise<readonly HostClient[]>;
  onAnswer(shardId: ShardId, address: string, from: ReadFrom): void;
  onUnreachable(address: string): void;
  /** No host served the shard, so its addresses may be outdated. */
  forget(shardId: ShardId): void;
}

export class Attempts<T> {
  readonly #hosts: Hosts;
  readonly #shardId: ShardId;
  readonly #signal: AbortSignal | undefined;
  readonly #attempt: Attempt<T>;
  readonly #from: ReadFrom;
  #resolve: (answer: T) => void = ignore;
  #reject: (error: unknown) => void = ignore;
  #endMs = 0;
  #last: OpError | undefined;
  #rounds = 0;
  #busyRounds = 0;
  /** Attempts that ended in this client's queue. */
  #backlogs = 0;
  /** State of the current round. `#isBusy`: a host was busy. `#isDenied`: every host so far denied access. */
  #isBusy = false;
  #isDenied = false;

  constructor(hosts: Hosts, shardId: ShardId, signal: AbortSignal | undefined, attempt: Attempt<T>) {
    this.#hosts = hosts;
    this.#shardId = shardId;
    this.#signal = signal;
    this.#attempt = attempt;
    this.#from = attempt.from ?? "leader";
  }

  run(timeoutMs: number): Promise<T> {
    return new Promise((resolve, reject) => {
      this.#resolve = resolve;
      const { explain } = this.#attempt;
      this.#reject = explain === undefined ? reject : (error) => reject(explain(error));
      this.#endMs = performance.now() + timeoutMs;
      this.#beginRound(timeoutMs);
    });
  }

  #beginRound(leftMs: number): void {
    if (this.#endIfOver(leftMs)) return;
    this.#isBusy = false;
    this.#isDenied = true;
    try {
      const hosts = this.#hosts.of(this.#shardId, this.#from);
      if (hosts instanceof Promise) hosts.then((found) => this.#ask(found, 0, this.#leftMs())).catch(this.#reject);
      else this.#ask(hosts, 0, leftMs);
    } catch (error) {
      this.#reject(error);
    }
  }

  #ask(hosts: readonly HostClient[], i: number, leftMs: number): void {
    const host = hosts[i];
    // Other hosts would only forward to the same busy leader.
    if (host === undefined || (this.#isBusy && (this.#busyRounds + 1) % BUSY_ROUNDS !== 0)) {
      if (i > 0 && this.#isDenied) this.#reject(this.#last);
      else this.#pause();
      return;
    }
    if (this.#endIfOver(leftMs)) return;
    const attempt = this.#attempt;
    if (attempt.allows?.(host.address) === false) {
      this.#isDenied = false;
      this.#ask(hosts, i + 1, leftMs);
      return;
    }
    const { share = 1 } = attempt;
    const limitMs = this.#limitMs(leftMs);
    const givenMs = Math.ceil(Math.min(limitMs, i === hosts.length - 1 ? leftMs : leftMs * share));
    attempt.call(host, givenMs).then(
      (answer) => {
        this.#hosts.onAnswer(this.#shardId, host.address, this.#from);
        attempt.onAnswer?.(answer);
        this.#resolve(answer);
      },
      (error: unknown) => {
        attempt.onError?.(host.address, error);
        if (this.#mayRetry(host, error, givenMs >= leftMs)) this.#ask(hosts, i + 1, this.#leftMs());
        else this.#reject(error);
      },
    );
  }

  /**
   * The limit includes the wait in this client's queue. If it stayed the same, all calls of a large burst would leave
   * the queue and join it again every few seconds, at a cost that grows with the square of their number. Half of the
   * remaining time is kept for another host.
   */
  #limitMs(leftMs: number): number {
    const { limitMs = leftMs } = this.#attempt;
    return this.#backlogs === 0 ? limitMs : Math.max(limitMs, Math.min(limitMs * 2 ** this.#backlogs, leftMs / 2));
  }

  #mayRetry(host: HostClient, error: unknown, hadAllTime: boolean): boolean {
    if (!isOpError(error)) return false;
    if (error.code === "DL_ERR_UNREACHABLE") this.#hosts.onUnreachable(host.address);
    if (!this.#attempt.again(error)) return false;
    if (error instanceof BacklogError) {
      // A retry would join the same queue with less time, and multiply the overload.
      if (hadAllTime) return false;
      this.#backlogs += 1;
    }
    // An error of a replica of the shard says more than an error of a host without a replica.
    if (this.#last === undefined || isOfShard(error) || !isOfShard(this.#last)) this.#last = error;
    this.#isDenied &&= error.code === "DL_ERR_PERMISSION_DENIED";
    this.#isBusy ||= error.code === "DL_ERR_SYSTEM_BUSY" && this.#from === "leader";
    return true;
  }

  #pause(): void {
    const pauseMs = this.#isBusy
      ? Math.min(BUSY_PAUSE_MS * 2 ** this.#busyRounds, BUSY_PAUSE_MAX_MS) * (1 + Math.random())
      : Math.min(PAUSE_MS * 2 ** this.#rounds, PAUSE_MAX_MS);
    this.#rounds += 1;
    this.#busyRounds = this.#isBusy ? this.#busyRounds + 1 : 0;
    if (!this.#isBusy) this.#hosts.forget(this.#shardId);
    setTimeout(() => this.#beginRound(this.#leftMs()), pauseMs);
  }

  /** No attempt is in progress here, so an abort has the outcome `rejected`. */
  #endIfOver(leftMs: number): boolean {
    if (this.#signal?.aborted === true) this.#reject(new OpError("DL_ERR_ABORTED"));
    else if (this.#hosts.isClosed()) this.#reject(new OpError("DL_ERR_CLOSED", "the client is closed", REJECTED));
    else if (leftMs <= 0) {
      this.#reject(
        this.#last ?? new OpError("DL_ERR_UNREACHABLE", `no host known for shard ${this.#shardId}`, REJECTED),
      );
    } else return false;
    return true;
  }

  #leftMs(): number {
    return this.#endMs - performance.now();
  }
}

const REJECTED = { outcome: "rejected" } as const;

function ignore(): void {}
