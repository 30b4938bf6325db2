/**
 * Sorts the hosts that a ShardClient tries for a call: the leader's host first, the nearest host first, or randomly.
 * Hosts that were recently unreachable come last, because trying a dead machine takes seconds. A replica on which a
 * call has timed out also comes last, because its state machine may hang. Round-trip times are measured in the
 * background and never delay a call.
 */

import type { Random } from "../../env/env.js";
import type { ClientEnv } from "../../env/plain-env.js";
import type { ShardId } from "../../types/ids.js";
import type { ClientCallOptions } from "./host-client.js";
import { HOST_SILENCE_TIMEOUT_MS, UNREACHABLE_RETRY_MAX_MS } from "./timing.js";

/** Which replica a read tries first. The other replicas are tried if that replica does not answer. */
export type ReadFrom = "leader" | "nearest" | "random";

/**
 * A host's round-trip time is measured again when it is needed and the last measurement is this old. This interval
 * varies randomly by ± 25 %, so that clients do not all measure at the same time.
 */
const REFRESH_MS = 10_000;
/** Weight of a new measurement in the moving average, so that one slow answer changes little. */
const NEWEST = 0.3;
/**
 * After a call to a replica has timed out, the replica stays at the end of the order for this long. The time is long,
 * because a caller loses seconds if it tries a replica that still hangs.
 */
const LATE_MS = 30_000;

/** The part of HostClient that is needed here. */
interface Host {
  readonly address: string;
  ping(options: ClientCallOptions): Promise<number>;
}

interface Distance {
  /** The moving average of the round-trip time, or undefined before the first answer. */
  readonly roundTripMs: number | undefined;
  /** Time of the next measurement. */
  readonly dueMs: number;
}

/** Decides in which order a client tries the hosts of a shard, from their round-trip times and recent failures. */
export class HostRanking {
  readonly #distances = new Map<string, Distance>();
  readonly #avoidedUntilMs = new Map<string, number>();
  /**
   * The replicas on which a call has timed out. Maps the shard id and the host's address to the time until which the
   * replica is avoided.
   */
  readonly #late = new Map<ShardId, Map<string, number>>();
  readonly #env: ClientEnv;

  constructor(env: ClientEnv) {
    this.#env = env;
  }

  /** Returns all of `hosts`, in the order in which to try them. The leader's host must be the first of `hosts`. */
  of<H extends Host>(hosts: readonly H[], from: ReadFrom, shardId: ShardId = 0): readonly H[] {
    const wanted =
      from === "nearest" ? this.#byDistance(hosts) : from === "random" ? shuffled(hosts, this.#env.random) : hosts;
    const late = this.#late.get(shardId);
    if (this.#avoidedUntilMs.size === 0 && late === undefined) return wanted;
    const nowMs = this.#env.now();
    for (const [address, untilMs] of late ?? []) if (untilMs <= nowMs) this.#forgetTimeout(address, shardId);
    // Delete expired entries, because the early return above needs an empty map. A host that is gone permanently never
    // clears its entry by answering, so every later call would have to sort its hosts.
    for (const [address, untilMs] of this.#avoidedUntilMs) if (untilMs <= nowMs) this.#avoidedUntilMs.delete(address);
    const rank = ({ address }: Host): number => late?.get(address) ?? (this.isAvoided(address) ? 1 : 0);
    return [...wanted].sort((a, b) => rank(a) - rank(b));
  }

  /** True if the host was recently unreachable. */
  isAvoided(address: string): boolean {
    return (this.#avoidedUntilMs.get(address) ?? 0) > this.#env.now();
  }

  onAnswer(address: string, shardId: ShardId = 0): void {
    if (this.#avoidedUntilMs.size > 0) this.#avoidedUntilMs.delete(address);
    if (this.#late.size > 0) this.#forgetTimeout(address, shardId);
  }

  onTimeout(address: string, shardId: ShardId): void {
    const late = this.#late.get(shardId) ?? new Map<string, number>();
    this.#late.set(shardId, late.set(address, this.#env.now() + LATE_MS));
  }

  onUnreachable(address: string): void {
    this.#avoidedUntilMs.set(address, this.#env.now() + UNREACHABLE_RETRY_MAX_MS);
  }

  #forgetTimeout(address: string, shardId: ShardId): void {
    const late = this.#late.get(shardId);
    if (late?.delete(address) === true && late.size === 0) this.#late.delete(shardId);
  }

  /** Sorts the hosts by round-trip time. Hosts without a measurement come last, in random order. */
  #byDistance<H extends Host>(hosts: readonly H[]): H[] {
    for (const host of hosts) this.#refresh(host);
    const far = ({ address }: Host): number => this.#distances.get(address)?.roundTripMs ?? Number.MAX_VALUE;
    return shuffled(hosts, this.#env.random).sort((a, b) => far(a) - far(b));
  }

  #refresh(host: Host): void {
    const { address } = host;
    const known = this.#distances.get(address);
    const nowMs = this.#env.now();
    if (known !== undefined && nowMs < known.dueMs) return;
    const dueMs = nowMs + REFRESH_MS * (0.75 + this.#env.random.next() / 2);
    const oldMs = known?.roundTripMs;
    this.#distances.set(address, { roundTripMs: oldMs, dueMs });
    host.ping({ timeoutMs: HOST_SILENCE_TIMEOUT_MS }).then(
      (newMs) => {
        const roundTripMs = oldMs === undefined ? newMs : oldMs + NEWEST * (newMs - oldMs);
        this.#distances.set(address, { roundTripMs, dueMs });
      },
      () => this.onUnreachable(address),
    );
  }
}

/** Returns a shuffled copy. */
export function shuffled<T>(items: readonly T[], random: Random): T[] {
  const result: T[] = [];
  for (const item of items) {
    const at = random.int(result.length + 1);
    result.push(result[at] ?? item);
    result[at] = item;
  }
  return result;
}
