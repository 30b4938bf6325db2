/**
 * Measures the load of a host for its reports: duration of durable log writes, event loop delay, and CPU use. All are
 * moving averages over some seconds. The masters use them to find slow hosts (master/plan/pass/slow-hosts.ts).
 */
import type { Env, TimerHandle } from "../../shared/env/env.js";
import type { HostLoad } from "../../shared/types/host-report.js";
import type { Index, ShardId } from "../../shared/types/ids.js";
import type { ClusterInfo } from "../../shared/types/replica-report.js";
import type { LogDb, LogDbMetrics } from "../logdb/port.js";

/** The moving averages of a host's log write time, event loop delay, CPU use and proposal latency. */
export type HostLoadAverages = Pick<HostLoad, "diskWriteMs" | "loopDelayMs" | "cpuPercent" | "writeMicros">;

/**
 * A function that returns the number of proposals that this host has timed since its start, and the sum of their
 * latencies. The host times only a sample of its proposals.
 */
export type ProposalLatencySource = () => { readonly count: number; readonly sum: number };

const SAMPLE_MS = 500;
/** Weight of the newest sample in the moving averages. A change shows after about ten samples. */
const WEIGHT = 0.1;
/**
 * The average log write time is discarded after this many consecutive samples without a log write. Likewise, the
 * average proposal latency is discarded after this many samples without a timed proposal.
 */
const FORGET_SAMPLES = 120;
/**
 * Minimum time over which `writesPerSecond` is measured, because a rate over a shorter time is inaccurate. The rate is
 * requested for each report, and an extra report can follow a regular report very closely.
 */
const RATE_MS_MIN = 1_000;

/** Samples the load of this host periodically, and keeps the averages for its reports. */
export class LoadMeter {
  readonly #env: Pick<Env, "now" | "timers" | "cpuMs">;
  readonly #logDb: Pick<LogDb, "metrics" | "appendAgeMs">;
  #timer: TimerHandle | undefined;
  #atMs: number;
  #cpuMs: number;
  #log: Pick<LogDbMetrics, "durableWrites" | "writeMs">;
  #diskWriteMs: number | undefined;
  #idle = 0;
  readonly #proposalTimes: ProposalLatencySource;
  #proposals: ReturnType<ProposalLatencySource>;
  #proposeMs: number | undefined;
  #unusedSamples = 0;
  #loopDelayMs = 0;
  #cpuPercent = 0;
  /** The commit index of each shard whose leader is on this host, as of the time `#countedMs`. */
  #commits: ReadonlyMap<ShardId, Index> = new Map();
  #countedMs: number;
  #writesPerSecond = 0;

  constructor(
    env: Pick<Env, "now" | "timers" | "cpuMs">,
    logDb: Pick<LogDb, "metrics" | "appendAgeMs">,
    proposalTimes: ProposalLatencySource,
  ) {
    this.#env = env;
    this.#logDb = logDb;
    this.#proposalTimes = proposalTimes;
    this.#proposals = proposalTimes();
    this.#atMs = env.now();
    this.#countedMs = this.#atMs;
    this.#cpuMs = env.cpuMs?.() ?? 0;
    this.#log = logDb.metrics();
  }

  start(): void {
    this.#atMs = this.#env.now();
    this.#timer = this.#env.timers.every(SAMPLE_MS, () => this.#sample());
  }

  stop(): void {
    this.#timer?.cancel();
  }

  /**
   * Returns the current averages. `diskWriteMs` is at least the time for which the current log write has been running.
   * A hanging disk is thus reported although no write finishes.
   */
  effort(): HostLoadAverages {
    const diskWriteMs = Math.max(this.#diskWriteMs ?? 0, this.#logDb.appendAgeMs());
    return {
      diskWriteMs: Math.ceil(diskWriteMs),
      loopDelayMs: Math.round(this.#loopDelayMs),
      cpuPercent: Math.round(this.#cpuPercent),
      writeMicros: Math.ceil(1_000 * (this.#proposeMs ?? 0)),
    };
  }

  /**
   * Returns the entries committed per second since the previous measurement, in the shards whose leaders are on this
   * host. A shard that was not in the previous measurement counts as 0.
   */
  writesPerSecond(replicas: readonly Pick<ClusterInfo, "shardId" | "isLeader" | "commit">[]): number {
    const nowMs = this.#env.now();
    const passedMs = nowMs - this.#countedMs;
    if (passedMs < RATE_MS_MIN) return this.#writesPerSecond;
    const commits = new Map<ShardId, Index>();
    let written = 0;
    for (const { shardId, isLeader, commit } of replicas) {
      if (!isLeader) continue;
      commits.set(shardId, commit);
      written += commit - (this.#commits.get(shardId) ?? commit);
    }
    this.#commits = commits;
    this.#countedMs = nowMs;
    this.#writesPerSecond = Math.max(0, Math.round((1_000 * written) / passedMs));
    return this.#writesPerSecond;
  }

  #sample(): void {
    const nowMs = this.#env.now();
    const passedMs = Math.max(1, nowMs - this.#atMs);
    this.#atMs = nowMs;
    this.#loopDelayMs = mean(this.#loopDelayMs, Math.max(0, passedMs - SAMPLE_MS));
    const cpuMs = this.#env.cpuMs?.() ?? 0;
    this.#cpuPercent = mean(this.#cpuPercent, (100 * (cpuMs - this.#cpuMs)) / passedMs);
    this.#cpuMs = cpuMs;
    this.#sampleProposals();
    const log = this.#logDb.metrics();
    const writes = log.durableWrites - this.#log.durableWrites;
    const tookMs = log.writeMs - this.#log.writeMs;
    this.#log = log;
    if (writes > 0) {
      this.#idle = 0;
      this.#diskWriteMs = mean(this.#diskWriteMs ?? tookMs / writes, tookMs / writes);
      return;
    }
    this.#idle += 1;
    if (this.#idle >= FORGET_SAMPLES) this.#diskWriteMs = undefined;
  }

  #sampleProposals(): void {
    const { count, sum } = this.#proposalTimes();
    const answered = count - this.#proposals.count;
    const tookMs = sum - this.#proposals.sum;
    this.#proposals = { count, sum };
    this.#unusedSamples = answered > 0 ? 0 : this.#unusedSamples + 1;
    if (answered > 0) this.#proposeMs = mean(this.#proposeMs ?? tookMs / answered, tookMs / answered);
    else if (this.#unusedSamples >= FORGET_SAMPLES) this.#proposeMs = undefined;
  }
}

function mean(before: number, now: number): number {
  return before + (now - before) * WEIGHT;
}
