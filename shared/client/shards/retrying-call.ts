/**
 * Retries one call of a ShardClient. An attempt is one try on one host, and a round is one pass over the hosts of the
 * shard. There is a pause after each round, which ends early when the shard gets a new leader. A silent host is
 * skipped. If this client cannot reach a host, another host forwards the attempt to it.
 *
 * Every call passes through here, and under overload most calls are rejected. So the code uses callbacks instead of
 * exceptions: creating or throwing an error costs more than a whole call.
 */

import { EMPTY_LIST } from "../../collections/lazy-list.js";
import type { ClientEnv } from "../../env/plain-env.js";
import { hasErrorReason, isOpError, OpError } from "../../errors.js";
import { backoffMs } from "../../retries/backoff.js";
import { isErrorFromReplica } from "../../retries/retry.js";
import type { ShardId } from "../../types/ids.js";
import { BacklogError, SilenceError } from "../hosts/call-stream.js";
import { blockedHostWaitDeadlineMs, NEVER_TIMESTAMP_MS } from "../hosts/fate.js";
import type { HostClient } from "../hosts/host-client.js";
import type { ReadFrom } from "../hosts/host-ranking.js";
import { type RepeatableCall, type Settler, settleWith } from "../hosts/open-calls.js";
import { ANSWER_GRACE_MS, HEALTHY_RESPONSE_MAX_MS, OPEN_CALL_POLL_MS, retryPauseMs } from "../hosts/timing.js";
import type { OverloadedShards } from "./overloaded-shards.js";
import type { MethodName, QuickMethods } from "./quick-methods.js";
import type { RetryScheduler } from "./retry-scheduler.js";

/**
 * The first pause after a "busy" answer. It doubles after each further "busy" answer, and up to 100 % of jitter is
 * added, because clients that retry at the same time would keep the shard busy.
 */
const BUSY_PAUSE_MS = 50;
/**
 * After a "busy" answer, retries go only to the first host in the shard's list, usually the leader. Only every fourth
 * round of retries also tries the other hosts, in case only the first host is busy.
 */
const BUSY_ROUNDS = 4;
/**
 * The first pauses of a call that has met an unreachable host. The client may notice a crash a moment before the other
 * hosts do. Once they have noticed it, they hold the call until the successor is elected.
 */
const FAILOVER_PAUSES_MS = [2, 5, 10];

/** Tells a `RetryingCall` how to make one attempt of its call, and when and where to retry. */
export interface AttemptPolicy<T> {
  /**
   * Makes one attempt on `host`. Either it returns a promise of the result, or it returns undefined and passes the
   * result to `settler`. It never throws.
   */
  call(host: HostClient, timeoutMs: number, settler: Settler<T>): Promise<T> | undefined;
  /**
   * Makes the call on the host at `address`, through `forwarder`. A policy omits this method if any host without a
   * replica forwards this kind of call automatically. When no replica is reachable, the client then simply calls such a
   * host.
   */
  forward?(forwarder: HostClient, address: string, timeoutMs: number, parent: RepeatableCall): Promise<T>;
  /**
   * Called before each further round over the hosts. Returns the shard to call in that round, because the key may have
   * moved to another shard. Default: the shard stays the same.
   */
  locate?(): ShardId;
  /** True if the call may be retried after this error. */
  again(error: OpError): boolean;
  onAnswer?(answer: T): void;
  onError?(address: string, error: unknown): void;
  /** Turns the error of the last attempt into the error of the whole call. */
  explain?(error: unknown): unknown;
  /**
   * True if the call's final error depends on late answers. A late answer is the answer to an attempt that the client
   * has abandoned, and it may show that the attempt had no effect. Hosts send these answers at the call's deadline, so
   * the call then waits slightly past its deadline.
   */
  awaitsLateAnswers?(): boolean;
  /** Returns false for a host that must be skipped in this round. */
  allows?(address: string): boolean;
  /** True for a host that must answer a ping before it gets the call. */
  needsCheck?(address: string): boolean;
  /**
   * The application method that the call runs. The method runs only on the host that receives the call, and may block
   * that host, so a retry on another host could block that one too. This field is omitted for proposals: every replica
   * applies them anyway, so repeating a proposal blocks no further host.
   */
  readonly method?: MethodName | undefined;
  /** Replaces `ClientViewOfHosts.deletionOf` for a call that follows a key, because its shard may have a successor. */
  readonly keys?: { deletionOf(shardId: ShardId, canWait: boolean): OpError | undefined } | undefined;
  /** Which replica is tried first. Default: the leader. */
  readonly from?: ReadFrom;
  /** The fraction of the call's remaining time that one host gets while there are other hosts to try. Default 1. */
  readonly share?: number;
  /** The longest time that an attempt may wait without making progress. */
  readonly limitMs?: number;
  /** Replaces `limitMs` whenever it returns more, even for an attempt in flight. */
  readonly stallMs?: (() => number) | undefined;
  /** Time limit of the first attempt, if there are other hosts. */
  readonly firstMs?: number;
}

/** The client's knowledge of hosts, which all its calls share. */
export interface ClientViewOfHosts {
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
  /** Returns the error with which to skip a host that does not even answer pings, or undefined for any other host. */
  silenceOf(host: HostClient): OpError | undefined;
  /** See `HostLivenessMonitor.isSucceeded`. */
  isSucceeded(host: HostClient): boolean;
  onAnswer(shardId: ShardId, address: string, from: ReadFrom): void;
  onUnreachable(address: string): void;
  onTimeout(shardId: ShardId, address: string): void;
  /** Called when a shard says that it is sealed, so that the registry should soon show its replacement. */
  onSealed?(shardId: ShardId): void;
  /**
   * Drops the cached addresses of the shard. It is called when no host served the shard, because the addresses may then
   * be outdated.
   */
  forget(shardId: ShardId): void;
  /** Returns the error for a shard that is known to be deleted. */
  deletionOf?(shardId: ShardId, canWait: boolean): OpError | undefined;
  readonly retries: RetryScheduler;
  readonly quickMethods: QuickMethods;
  readonly overloaded: OverloadedShards;
}

/**
 * Runs the attempts of one call until it succeeds or fails. As a `Settler`, it receives the result of the attempt in
 * flight.
 */
export class RetryingCall<T> implements Settler<T>, RepeatableCall {
  readonly #hosts: ClientViewOfHosts;
  readonly #epoch: number;
  #shardId: ShardId;
  readonly #signal: AbortSignal | undefined;
  readonly #attempt: AttemptPolicy<T>;
  readonly #from: ReadFrom;
  /** Receives the result of the whole call. */
  #caller: Settler<T> | undefined;
  /** The hosts of the current round. */
  #asked: readonly HostClient[] = EMPTY_LIST;
  /** The index in `#asked` of the host that has the attempt in flight. */
  #position = 0;
  #isForwarded = false;
  /** The time limit of the last attempt. */
  #attemptMs = 0;
  remainingMs = 0;
  #endMs = 0;
  #last: OpError | undefined;
  #rounds = 0;
  #roundStartMs = 0;
  #failoverRounds = 0;
  #busyRounds = 0;
  #timeoutMs = 0;
  /**
   * True if an attempt kept waiting on a silent host instead of moving on to the next host. An attempt waits like this
   * because the call's own application code may have blocked that host. A late answer also sets this flag
   * (`onLateAnswer`).
   */
  #wasHeld = false;
  /** True if a host became unresponsive during an earlier attempt, so this call may have blocked it (hosts/fate.ts). */
  #isSuspect = false;
  /** True if a host was busy in the current round. */
  #isBusy = false;
  /** True if every host so far in the current round has denied access or is too old. */
  #isDenied = false;
  /** The number of hosts that were not reached in this round. */
  #unreached = 0;
  /** A host's error from this round, which says that the object's version is newer than that host's code. */
  #tooNew: OpError | undefined;
  /**
   * True if a host in this round was reached and has returned a retryable error other than `#tooNew`. That host may
   * serve the call later.
   */
  #mayBeServed = false;
  /**
   * An overload error that makes the current round the call's last. It is set if this client's queue for a host rejects
   * a read, or if a host rejects a call to a shard that is already known to be overloaded (`#onOverloaded`).
   */
  #overload: OpError | undefined;
  /** A host has rejected an attempt for overload. */
  #wasOverloaded = false;

  constructor(hosts: ClientViewOfHosts, shardId: ShardId, signal: AbortSignal | undefined, attempt: AttemptPolicy<T>) {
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

  get parent(): RepeatableCall {
    return this;
  }

  get isRetry(): boolean {
    return this.#last !== undefined && this.#overload === undefined;
  }

  get stallMs(): number {
    return this.#attempt.stallMs?.() ?? 0;
  }

  get holdUntilMs(): number {
    const { method } = this.#attempt;
    // The call cannot have blocked its host if it has no `method`, as with a proposal, or if the host only forwards it
    // and so runs no application code for it.
    if (method === undefined || this.#isForwarded) return NEVER_TIMESTAMP_MS;
    return blockedHostWaitDeadlineMs({
      timeoutMs: this.#timeoutMs,
      endMs: this.#endMs,
      isKnownQuick: this.#hosts.quickMethods.has(method),
      isSuspect: this.#isSuspect,
      hasOtherHosts: this.#asked.length > 1,
    });
  }

  onAbandoned(): void {
    this.#isSuspect = true;
  }

  onHeld(): void {
    this.#wasHeld = true;
  }

  /**
   * Completes the call with the answer to an attempt that was already abandoned. This is safe, because any attempt of a
   * repeatable call gives a valid answer.
   *
   * For example, a slow call makes its host look unresponsive, so the call moves to a second host. The second host
   * starts too late to finish before the deadline, and only the first host's answer can still complete the call.
   */
  onLateAnswer(answer: unknown): void {
    if (this.#caller === undefined) return;
    this.#wasHeld = true;
    this.#succeed(answer as T);
  }

  run(timeoutMs: number): Promise<T> {
    return new Promise((resolve, reject) => this.start(timeoutMs, { resolve, reject }));
  }

  /** Like `run`, without a promise. */
  start(timeoutMs: number, caller: Settler<T>): void {
    this.#caller = caller;
    this.#timeoutMs = timeoutMs;
    this.#endMs = this.#hosts.env.now() + timeoutMs;
    this.#beginRound(timeoutMs);
  }

  resolve(answer: T): void {
    const host = this.#asked[this.#position];
    if (host !== undefined) this.#onAnswer(host, answer);
  }

  /**
   * Handles a failed attempt. The work is deferred to a microtask, because the error may be reported by a gRPC stream
   * of calls that is in the middle of updating its own lists.
   */
  reject(error: unknown): void {
    void Promise.resolve().then(() => {
      const host = this.#asked[this.#position];
      if (host !== undefined && isUnreached(error)) this.#hosts.onUnreachable(host.address);
      if (isOpError(error) && error.code === "DL_ERR_SHARD_SEALED") this.#hosts.onSealed?.(this.#shardId);
      this.#onError(this.#asked, this.#position, error);
    });
  }

  #reject(error: unknown): void {
    if (this.#wasOverloaded && (this.#overload !== undefined || this.#leftMs() <= ANSWER_GRACE_MS))
      this.#hosts.overloaded.onFailure(this.#shardId, this.#timeoutMs, this.#hosts.env.now());
    this.#takeCaller()?.reject(this.#attempt.explain?.(error) ?? error);
  }

  /** Returns the caller's callbacks and clears them. Unlike a promise's callbacks, they must not be called twice. */
  #takeCaller(): Settler<T> | undefined {
    const caller = this.#caller;
    this.#caller = undefined;
    return caller;
  }

  #beginRound(leftMs: number): void {
    if (this.#endIfOver(leftMs)) return;
    this.#roundStartMs = this.#endMs - leftMs;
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
    // After a "busy" answer, skip the other hosts, which would only forward to the same busy leader. Exceptions:
    // - The other hosts are still asked every `BUSY_ROUNDS` rounds.
    // - They are asked if an overload error has made this round the call's last (`#overload`), because they can answer
    //   a query themselves.
    const skipsOthers = this.#isBusy && this.#overload === undefined && (this.#busyRounds + 1) % BUSY_ROUNDS !== 0;
    // If the leader is overloaded, do not send a proposal to a follower. The follower would forward the proposal, which
    // would then bypass the leader's queue of waiting proposals and make the leader's log too long.
    const wouldJumpQueue = this.#isBusy && this.#wasOverloaded && this.#attempt.method === undefined;
    if (host === undefined || skipsOthers || wouldJumpQueue) {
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
    if (silence !== undefined) this.#onError(hosts, i, silence);
    else if (!isChecked && attempt.needsCheck?.(host.address) === true) {
      void host.connection.liveness.check(leftMs).then(() => this.#ask(hosts, i, this.#leftMs(), true));
    } else {
      const givenMs = this.#givenMs(hosts, i, leftMs);
      this.#asked = hosts;
      this.#position = i;
      this.#isForwarded = false;
      this.#attemptMs = givenMs;
      this.remainingMs = Math.ceil(leftMs);
      const promise = attempt.call(host, givenMs, this);
      if (promise !== undefined) settleWith(this, promise);
    }
  }

  #endRound(hosts: readonly HostClient[], asked: number, leftMs: number): void {
    const isCutOff = asked > 0 && this.#unreached === asked && this.#attempt.forward === undefined;
    const outsider = isCutOff ? this.#hosts.forwarders(hosts).find((host) => !hosts.includes(host)) : undefined;
    const deletion = this.#deletion(true);
    if (deletion !== undefined) this.#reject(deletion);
    else if (outsider !== undefined) this.#ask([...hosts, outsider], asked, leftMs);
    else if (asked > 0 && this.#isDenied) this.#reject(this.#last);
    else if (this.#tooNew !== undefined && !this.#mayBeServed) this.#reject(this.#tooNew);
    else if (this.#overload !== undefined) this.#reject(this.#overload);
    else this.#pause();
  }

  #onAnswer(host: HostClient, answer: T): void {
    this.#hosts.onAnswer(this.#shardId, host.address, this.#from);
    this.#attempt.onAnswer?.(answer);
    this.#succeed(answer);
  }

  #succeed(answer: T): void {
    const { method } = this.#attempt;
    if (method !== undefined) this.#hosts.quickMethods.onAnswer(method, this.#wasHeld);
    // Any replica may answer a listing, so its answer says nothing about a replica on which another call times out.
    else if (this.#from === "leader") this.#hosts.overloaded.onAnswer(this.#shardId, this.#hosts.env.now());
    this.#takeCaller()?.resolve(answer);
  }

  #onError(hosts: readonly HostClient[], i: number, error: unknown): void {
    const host = hosts[i];
    if (host === undefined || !this.#handleError(host, error)) return;
    if (isUnreached(error)) this.#unreached += 1;
    // Forward only an attempt that was never sent. A host that stopped responding after it got the call has probably
    // died, so forwarding to it would not help. In that case, continue with the next host of the round.
    const isForwarded = isOpError(error) && error.code === "DL_ERR_UNREACHABLE" && error.outcome === "rejected";
    if (!isForwarded || !this.#forward(hosts, i, host)) this.#ask(hosts, i + 1, this.#leftMs());
  }

  /**
   * Sends the attempt to `target` through another host. Returns false if no host can forward the call. Each round uses
   * a different forwarder, because a forwarder may be cut off from the target, too.
   */
  #forward(hosts: readonly HostClient[], i: number, target: HostClient): boolean {
    const attempt = this.#attempt;
    // A host that its peers have just given up would not answer the forwarder either.
    if (attempt.forward === undefined || this.#hosts.isSucceeded(target)) return false;
    const forwarders = this.#hosts.forwarders(hosts).filter((host) => host !== target);
    const forwarder = forwarders[(this.#shardId + this.#rounds) % forwarders.length];
    const leftMs = this.#leftMs();
    if (forwarder === undefined) return false;
    if (this.#endIfOver(leftMs)) return true;
    // The target host rejects a forwarded attempt if the host's backlog is too long for the attempt's time limit. So
    // after an overload error, give the attempt all the time that the call has left.
    const givenMs = this.#wasOverloaded ? Math.ceil(leftMs) : this.#givenMs(hosts, i, leftMs);
    this.#attemptMs = givenMs;
    this.remainingMs = Math.ceil(leftMs);
    this.#isForwarded = true;
    attempt.forward(forwarder, target.address, givenMs, this).then(
      (answer) => this.#onAnswer(target, answer),
      (error: unknown) => {
        if (this.#handleError(target, error)) this.#ask(hosts, i + 1, this.#leftMs());
      },
    );
    return true;
  }

  /** Handles the error of an attempt. Returns false if the call has failed. */
  #handleError({ address }: HostClient, error: unknown): boolean {
    if (this.#endIfMoved()) return false;
    this.#attempt.onError?.(address, error);
    // The timeout of a very short attempt does not count against the host. Otherwise the client could start to avoid a
    // healthy leader, and would send the next calls to followers, which reject them.
    const isLate = isOpError(error) && error.code === "DL_ERR_TIMEOUT" && this.#attemptMs >= ANSWER_GRACE_MS;
    this.#isSuspect ||= this.#wasHeld;
    // Under overload, a proposal's timeout does not count against the host. Otherwise the client would send proposals
    // through another host. That would only bypass the leader's queue: they would still end up in the same log.
    const isQueued = this.#attempt.method === undefined && (this.#wasOverloaded || (isLate && this.#hasBacklog()));
    if (isLate && !isQueued) this.#hosts.onTimeout(this.#shardId, address);
    if (this.#mayRetry(error)) return true;
    this.#reject(error);
    return false;
  }

  #givenMs(hosts: readonly HostClient[], i: number, leftMs: number): number {
    const { share = 1, firstMs = leftMs, limitMs = leftMs } = this.#attempt;
    // The previous host has become unresponsive, perhaps because this call has blocked it, and little time is left.
    // Give all of that time to this host. Saving some of it for a third host would only block that host too.
    if (leftMs <= HEALTHY_RESPONSE_MAX_MS && this.#last instanceof SilenceError) return Math.ceil(leftMs);
    const sharedMs = Math.min(leftMs * share, this.#rounds + i === 0 ? firstMs : leftMs);
    return Math.ceil(Math.min(limitMs, i === hosts.length - 1 ? leftMs : sharedMs));
  }

  #mayRetry(error: unknown): boolean {
    if (!isOpError(error)) return false;
    if (!this.#attempt.again(error)) return false;
    if (error instanceof BacklogError && !error.isStalled) {
      // This client's own queue for the host is too long. A retry would join the same queue with less time, and
      // multiply the overload. So retry only a read that other replicas can serve. Such a read is recognized by `share`
      // in its attempt policy, which object calls do not set.
      if (this.#attempt.share === undefined) return false;
      this.#overload = error;
    } else if (hasErrorReason(error, "overloaded")) this.#onOverloaded(error);
    if (this.#last === undefined || !isMoreInformative(this.#last, error)) this.#last = error;
    this.#isDenied &&= error.code === "DL_ERR_PERMISSION_DENIED";
    if (hasErrorReason(error, "tooNew")) this.#tooNew = error;
    else this.#mayBeServed ||= isErrorFromReplica(error);
    this.#isBusy ||= error.code === "DL_ERR_SYSTEM_BUSY" && this.#from === "leader";
    return true;
  }

  #onOverloaded(error: OpError): void {
    // Even if the shard is known to be overloaded, keep retrying in two cases:
    // - `#isSuspect` is set, so an abandoned attempt may still be answered.
    // - This is the call's first overload error, and it comes from a forwarded attempt. That attempt did not have the
    //   call's whole timeout. The next forwarded attempt gets all the remaining time (`#forward`).
    const mayStillSucceed = this.#isSuspect || (this.#isForwarded && !this.#wasOverloaded);
    this.#wasOverloaded = true;
    if (!mayStillSucceed && this.#isShardOverloaded()) this.#overload = error;
  }

  /**
   * True if a backlog explains why the attempt has timed out: the shard is overloaded, or it has answered another
   * proposal in the second half of the attempt. A replica that hangs answers none.
   */
  #hasBacklog(): boolean {
    const { overloaded, env } = this.#hosts;
    return this.#isShardOverloaded() || overloaded.hasAnsweredSince(this.#shardId, env.now() - this.#attemptMs / 2);
  }

  #isShardOverloaded(): boolean {
    return this.#hosts.overloaded.has(this.#shardId, this.#timeoutMs, this.#hosts.env.now());
  }

  #pause(): void {
    const failoverMs = this.#unreached > 0 && this.#mayBeServed ? FAILOVER_PAUSES_MS[this.#failoverRounds] : undefined;
    const pauseMs = this.#isBusy
      ? backoffMs(BUSY_PAUSE_MS, HEALTHY_RESPONSE_MAX_MS, this.#busyRounds) * (1 + this.#hosts.env.random.next())
      : (failoverMs ?? retryPauseMs(this.#rounds - this.#failoverRounds));
    if (failoverMs !== undefined) this.#failoverRounds += 1;
    this.#rounds += 1;
    this.#busyRounds = this.#isBusy ? this.#busyRounds + 1 : 0;
    if (!this.#isBusy) this.#hosts.forget(this.#shardId);
    const leftMs = this.#leftMs();
    // If the pause lasts until the deadline, treat the time as used up. A timer may fire slightly early, and an attempt
    // in that moment could only end with an unknown outcome.
    const begin = (): void => {
      const nowLeftMs = this.#leftMs();
      this.#beginRound(pauseMs < leftMs || nowLeftMs > OPEN_CALL_POLL_MS ? nowLeftMs : Math.min(0, nowLeftMs));
    };
    const [retry, waitMs] = [{ endMs: this.#endMs, begin }, Math.min(pauseMs, Math.max(0, leftMs))];
    if (this.#isBusy || leftMs <= OPEN_CALL_POLL_MS) this.#hosts.retries.after(waitMs, retry);
    else this.#hosts.retries.afterNewLeader(this.#shardId, this.#roundStartMs, waitMs, retry);
  }

  /**
   * Returns true if no further attempt may start. Fails the call in these cases: the call was aborted, its time is up,
   * the client was closed, or the client has moved to another deployment. No attempt is in flight here, so an abort has
   * the outcome `rejected`.
   */
  #endIfOver(leftMs: number): boolean {
    if (this.#caller === undefined || this.#endIfMoved()) return true;
    if (this.#signal?.aborted === true) this.#reject(new OpError("DL_ERR_ABORTED"));
    else if (this.#hosts.isClosed()) this.#reject(clientClosedError());
    else if (leftMs <= 0 && leftMs > -ANSWER_GRACE_MS && this.#attempt.awaitsLateAnswers?.() === true)
      this.#hosts.env.timers.after(ANSWER_GRACE_MS + leftMs, () => this.#endIfOver(-ANSWER_GRACE_MS));
    else if (leftMs <= 0) this.#reject(this.#deletion(false) ?? this.#last ?? noHostError(this.#shardId));
    else return false;
    return true;
  }

  #endIfMoved(): boolean {
    if (this.#hosts.epoch() === this.#epoch) return false;
    this.#reject(deploymentChangedError());
    return true;
  }

  #deletion(canWait: boolean): OpError | undefined {
    return (this.#attempt.keys ?? this.#hosts).deletionOf?.(this.#shardId, canWait);
  }

  #leftMs(): number {
    return this.#endMs - this.#hosts.env.now();
  }
}

const REJECTED = { outcome: "rejected" } as const;

export function noHostError(shardId: ShardId): OpError {
  return new OpError("DL_ERR_UNREACHABLE", `no host known for shard ${shardId}`, REJECTED);
}

export function clientClosedError(): OpError {
  return new OpError("DL_ERR_CLOSED", "the client is closed", REJECTED);
}

/** Returns the error for the calls and watches that are in flight when the client switches to another deployment. */
export function deploymentChangedError(): OpError {
  const what = "the client has moved to another deployment while this call was open";
  return new OpError("DL_ERR_DEPLOYMENT_MISMATCH", what, { outcome: "unknown" });
}

/** True if the error says that nothing answered at the address, or that a host of another deployment answered. */
function isUnreached(error: unknown): boolean {
  return isOpError(error) && (error.code === "DL_ERR_UNREACHABLE" || error.code === "DL_ERR_DEPLOYMENT_MISMATCH");
}

/** True if the caller learns more from the earlier of two errors. */
function isMoreInformative(earlier: OpError, later: OpError): boolean {
  // While a leader is overloaded or its disk is full, its followers can only say that they do not lead.
  const isLeaderFull = earlier.code === "DL_ERR_DISK_FULL" || hasErrorReason(earlier, "overloaded");
  if (isLeaderFull && later.code === "DL_ERR_NOT_LEADER") return true;
  // A replica of the shard knows more than a host without one.
  return isErrorFromReplica(earlier) && !isErrorFromReplica(later);
}
