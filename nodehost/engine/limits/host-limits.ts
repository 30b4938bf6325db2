/**
 * Gives each replica of this host the limiter for its shard's limits, and exchanges the counts of calls with the hosts
 * of the other members. No master is needed for that. A replica without limits has no limiter, so its calls pay nothing.
 */
import type { Counter, Env } from "../../../shared/env/env.js";
import { createOncePerMinuteLogLimiter } from "../../../shared/env/log-rate-limiter.js";
import type { OpError } from "../../../shared/errors.js";
import type { CallsPulse } from "../../../shared/raft/pulse.js";
import type { HostId, ShardId, Target, TimeMs } from "../../../shared/types/ids.js";
import { type Membership, membersOf } from "../../../shared/types/membership.js";
import type { AssignedLimits } from "../../../shared/types/shard-limits.js";
import type { Hello, Transport } from "../../transport/port.js";
import { type LimitedReplica, ShardLimiter, type ShardLimiterDeps } from "./shard-limiter.js";

/** How often the counts of calls are sent, and sizes are refreshed. */
const INTERVAL_MS = 100;
/**
 * Pulses that follow each other faster than they are sent were held up, by a pause of this process or of the network.
 * After a silence of `silenceMs`, which is as long as a bucket remembers calls, their counts are too old to matter.
 */
const BACKLOG = { silenceMs: 1_000, gapMs: 0.75 * INTERVAL_MS };

interface Replica extends LimitedReplica {
  readonly raft: { readonly membership: Membership };
  limiter: ShardLimiter | undefined;
}

/** The parts of the engine that `HostLimits` uses. */
export interface HostLimitsDeps {
  readonly env: Pick<Env, "now" | "logger" | "metrics">;
  readonly transport: Pick<Transport, "pulse" | "flush">;
  readonly replicas: ReadonlyMap<ShardId, Replica>;
}

/** The limits of the shards on this host. */
export class HostLimits implements ShardLimiterDeps {
  readonly now: () => TimeMs;
  /** Set by the host, which measures the directories. */
  directoryBytesOf: ShardLimiterDeps["directoryBytesOf"] = () => 0;
  readonly #deps: HostLimitsDeps;
  readonly #rejections: Readonly<Record<string, Counter>>;
  readonly #mayLog: (kind: string) => boolean;
  /** The last pulse of each other host. */
  readonly #lastPulses = new Map<HostId, { readonly atMs: TimeMs; readonly mayPrecedeBacklog: boolean }>();
  #assigned: ReadonlyMap<ShardId, AssignedLimits> = new Map();
  #nextMs: TimeMs = Number.NEGATIVE_INFINITY;

  constructor(deps: HostLimitsDeps) {
    const { now, metrics } = deps.env;
    this.#deps = deps;
    this.now = now;
    this.#mayLog = createOncePerMinuteLogLimiter(now);
    this.#rejections = {
      DL_ERR_SIZE_LIMIT: metrics.counter("drumline_size_limit_rejections_total", "Writes refused at maxBytes"),
      DL_ERR_RATE_LIMIT: metrics.counter("drumline_rate_limit_rejections_total", "Calls above maxCallsPerSecond"),
      DL_ERR_ACCESS_LIMIT: metrics.counter("drumline_access_limit_rejections_total", "Calls that access forbids"),
    };
  }

  /** Replaces all limits. They may name shards whose replicas start later. */
  assign(rows: Iterable<AssignedLimits>): void {
    this.#assigned = new Map([...rows].map((row) => [row.shardId, row]));
    for (const replica of this.#deps.replicas.values()) this.attach(replica);
  }

  /** Must be called before a replica gets its first call. */
  attach(replica: Replica): void {
    const assigned = this.#assigned.get(replica.shardId);
    if (assigned === undefined) replica.limiter = undefined;
    else {
      replica.limiter ??= new ShardLimiter(replica, this);
      replica.limiter.assign(assigned);
    }
  }

  onRejected(shardId: ShardId, { code, message }: OpError): void {
    this.#rejections[code]?.add(1);
    if (this.#mayLog(`${shardId} ${code}`))
      this.#deps.env.logger.warn({ shardId, code, error: message }, "a limit of the shard rejects calls");
  }

  /** Called on the host's tick. */
  tick(nowMs: TimeMs): void {
    if (this.#assigned.size === 0 || nowMs < this.#nextMs) return;
    this.#nextMs = nowMs + INTERVAL_MS;
    const { replicas, transport } = this.#deps;
    const byTarget = new Map<Target, CallsPulse["counts"][number][]>();
    for (const shardId of this.#assigned.keys()) {
      const replica = replicas.get(shardId);
      replica?.limiter?.refreshSize();
      const calls = replica?.limiter?.rate?.tell() ?? 0;
      if (replica === undefined || calls === 0) continue;
      for (const [replicaId, target] of membersOf(replica.raft.membership)) {
        if (replicaId === replica.replicaId) continue;
        byTarget.getOrInsert(target, []).push({ shardId, calls });
      }
    }
    for (const [target, counts] of byTarget) transport.pulse(target, { kind: "calls", counts });
    if (byTarget.size > 0) transport.flush();
  }

  /** Counts the calls of another host. A backlog is ignored, or the calls of many seconds would count as one burst. */
  onPulse({ hostId }: Pick<Hello, "hostId">, { counts }: CallsPulse): void {
    const nowMs = this.now();
    const last = this.#lastPulses.get(hostId);
    const gapMs = nowMs - (last?.atMs ?? Number.NEGATIVE_INFINITY);
    const isBacklog = last?.mayPrecedeBacklog === true && gapMs < BACKLOG.gapMs;
    this.#lastPulses.set(hostId, { atMs: nowMs, mayPrecedeBacklog: isBacklog || gapMs >= BACKLOG.silenceMs });
    if (isBacklog) return;
    for (const { shardId, calls } of counts) this.#deps.replicas.get(shardId)?.limiter?.rate?.takeForPeer(calls, nowMs);
  }
}
