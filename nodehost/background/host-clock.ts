/**
 * The time of a host in milliseconds since 1970. Masters tell all hosts the same time (master/detect), so hosts agree
 * even if the clocks of their machines do not. Without masters, the host reads the machine's wall clock when it starts,
 * and advances that time with the monotonic clock. Later jumps of the wall clock therefore have no effect.
 *
 * A host may have masters that have provided no time yet. Each shard then derives a time from the clocks of its voters'
 * machines.
 *
 * Invariant: in a deployment of several machines, no timeout makes a shard fall back to this machine's clock alone,
 * however long the shard has to wait for the masters' time or for its voters' clocks.
 */

import type { Env } from "../../shared/env/env.js";
import { createOncePerMinuteLogLimiter } from "../../shared/env/log-rate-limiter.js";
import { type HostLocation, machineOf } from "../../shared/input/host-port.js";
import type { ReplicaId, ShardId } from "../../shared/types/ids.js";
import type { Membership } from "../../shared/types/membership.js";
import type { PeerClocks } from "../peers/peer-clocks.js";
import type { HelloClock } from "../transport/index.js";

/**
 * How many samples of the masters' time the host keeps. It uses the sample with the shortest round trip, which is the
 * most accurate.
 */
const SAMPLES = 8;
/** A warning is logged if the machine's clock differs from the agreed time by more than this. */
const DIFFERENCE_MS = 1_000;
/**
 * After the host's start, shards wait this long for the masters' time before they derive a time from their voters. The
 * masters' time is preferred because it is based on more clocks.
 */
const WAIT_MAX_MS = 5_000;

interface Sample {
  readonly offsetMs: number;
  readonly roundTripMs: number;
}

/** What a host needs in order to derive a time while its masters provide none. */
export interface ClockFallbackSources {
  readonly host: HostLocation & { readonly raftAddress: string };
  readonly peers: PeerClocks;
  replica(
    shardId: ShardId,
  ): { readonly replicaId: ReplicaId; readonly raft: { readonly membership: Membership } } | undefined;
}

/** The clock that one replica uses. */
export interface ReplicaClock {
  /** Milliseconds since 1970. Nothing irreversible may depend on this time until `knowsTime` returns true. */
  time(): number;
  /** True if `time` can be relied on. Once it is true, it stays true. */
  knowsTime(): boolean;
}

/** A host's wall-clock time, corrected by the time that the masters send in their replies. */
export class HostClock {
  readonly #env: Pick<Env, "now" | "wallClockMs" | "logger">;
  readonly #mayLog: (kind: string) => boolean;
  #samples: readonly Sample[] = [];
  #offsetMs: number;
  readonly #settlesMs: number;
  readonly #fallback: ClockFallbackSources | undefined;
  /**
   * True if the shards may use this host's time as it is: the host has learned the time from the masters, or does not
   * expect them to send a time. Until then, a shard may derive a time from its voters' clocks.
   */
  #isTrusted: boolean;

  /** `fallback` is undefined for a host without masters. */
  constructor(env: Pick<Env, "now" | "wallClockMs" | "logger">, fallback?: ClockFallbackSources) {
    this.#settlesMs = env.now() + (fallback === undefined ? 0 : WAIT_MAX_MS);
    this.#fallback = fallback;
    this.#isTrusted = fallback === undefined;
    this.#env = env;
    this.#mayLog = createOncePerMinuteLogLimiter(env.now);
    this.#offsetMs = env.wallClockMs() - env.now();
  }

  /** Wall clock of the machine, without the masters' correction. */
  get machineMs(): number {
    return Math.max(0, Math.floor(this.#env.wallClockMs()));
  }

  /** The current time if it was learned from the masters, and otherwise 0. */
  get learnedMs(): number {
    return this.#samples.length > 0 ? Math.max(0, this.now()) : 0;
  }

  /** False just after the host has started, while the masters may still correct its time. */
  get isSettled(): boolean {
    return this.#samples.length > 0 || this.#env.now() >= this.#settlesMs;
  }

  /** Milliseconds since 1970, corrected by the masters' replies. It can go back after a correction. */
  now(): number {
    return Math.floor(this.#env.now() + this.#offsetMs);
  }

  /** Returns the clock reading that this host sends to its peers in a handshake. Undefined without masters. */
  hello(): HelloClock | undefined {
    return this.#fallback && { timeMs: Math.max(0, this.now()), machine: machineOf(this.#fallback.host) };
  }

  /**
   * Returns the clock of the shard's local replica. While the masters provide no time, that clock is derived by
   * comparing the voters' clocks. Every object call reads the clock, so the result is cached: the comparison is
   * repeated only after the membership or a peer's clock has changed.
   */
  ofReplica(shardId: ShardId): ReplicaClock {
    const fallback = this.#fallback;
    let counted: { readonly membership: Membership; readonly changes: number } | undefined;
    let votedMs: number | undefined;
    const offsetMs = (): number | undefined => {
      if (this.#isTrusted || fallback === undefined) return this.#offsetMs;
      const { host, peers } = fallback;
      const replica = fallback.replica(shardId);
      if (replica === undefined) return votedMs;
      const { membership } = replica.raft;
      if (counted?.membership === membership && counted.changes === peers.changes) return votedMs;
      counted = { membership, changes: peers.changes };
      const own = { machine: machineOf(host), raftAddress: host.raftAddress, offsetMs: this.#offsetMs };
      votedMs = peers.offsetOf(replica.replicaId, membership, own) ?? votedMs;
      return votedMs;
    };
    return {
      time: () => Math.floor(this.#env.now() + (offsetMs() ?? this.#offsetMs)),
      knowsTime: () => this.isSettled && offsetMs() !== undefined,
    };
  }

  /** Lets the shards use this host's time as it is. Call it if the masters answer, but never send a time. */
  expectNoTime(): void {
    this.#isTrusted = true;
  }

  /**
   * Adds a sample: a master answered a request with the time `timeMs`. `askedMs` is when the request was sent, on this
   * host's monotonic clock.
   */
  learn(timeMs: number, askedMs: number): void {
    const nowMs = this.#env.now();
    const roundTripMs = nowMs - askedMs;
    const sample = { offsetMs: timeMs + roundTripMs / 2 - nowMs, roundTripMs };
    // Drop the samples that contradict the new sample. Otherwise, after the masters have corrected their time, an older
    // sample with a shorter round trip would keep the wrong time in use.
    const fits = (old: Sample): boolean =>
      Math.abs(old.offsetMs - sample.offsetMs) <= (old.roundTripMs + roundTripMs) / 2 + DIFFERENCE_MS;
    this.#samples = [...this.#samples.filter(fits), sample].slice(-SAMPLES);
    this.#isTrusted = true;
    this.#offsetMs = this.#samples.reduce((a, b) => (b.roundTripMs <= a.roundTripMs ? b : a)).offsetMs;
    const differenceMs = this.machineMs - this.now();
    if (Math.abs(differenceMs) <= DIFFERENCE_MS || !this.#mayLog("clock")) return;
    this.#env.logger.warn({ differenceMs }, "the clock of this machine differs from the time of the deployment");
  }
}
