/**
 * The planner world for seeded runs of balancing. Its hosts differ in zone, disk size and speed, and report only as often
 * as real ones, so the master sees the two ends of a leader transfer at different times.
 */
import type { ShardSpec } from "../../../master/db/index.js";
import { deriveDetectorTiming } from "../../../master/detect/index.js";
import { derivePlanConfig, type Plan } from "../../../master/plan/index.js";
import type { HostRequest, HostResult } from "../../../shared/types/host-request.js";
import type { HostId, ShardId } from "../../../shared/types/ids.js";
import { WorldHost, type WorldShard } from "./planner-data-plane.js";
import { World } from "./planner-world.js";

export const APPS = ["kv", "queue"] as const;
const LARGE_SHARD_BYTES = 2 ** 30;
const IDLE_PERCENT = 3;
/** The CPU use that one write per second causes on the leader's host, in percent of a core. */
const PERCENT_PER_WRITE = 0.01;

export interface Machine {
  /** Empty for a host without a zone. */
  readonly zone: string;
  /** The number of large shards that fill its disk. */
  readonly diskShards: number;
  /** The CPU time that it needs for a write, as a multiple of a normal machine's. */
  readonly slowness: number;
  /** Further labels. With `machine`, the host shares a machine with others. */
  readonly labels?: Readonly<Record<string, string>>;
  /** The value of the label `pool` for which the host is reserved at its first start. */
  readonly pool?: string | undefined;
}

export class BalanceHost extends WorldHost {
  readonly machine: Machine;
  reportedMs = Number.NEGATIVE_INFINITY;
  /** The manual promises the host no leaders before this time. */
  backoffUntilMs = 0;
  /** True while the host is drained, in maintenance or removed. */
  isOutOfUse = false;
  hasCrashed = false;
  /** A defect that lasts until the host restarts: transfers to the host fail, or it gives each leader back. */
  defect: "refuses" | "returns" | undefined;

  constructor(hostId: HostId, machine: Machine) {
    super(hostId);
    this.machine = machine;
    this.apps = APPS;
    this.labels = { machine: hostId, ...(machine.zone !== "" && { zone: machine.zone }), ...machine.labels };
    if (machine.pool !== undefined) this.reserveFor(machine.pool);
  }

  reserveFor(pool: string): void {
    this.labels = { ...this.labels, pool };
    this.reserved = `pool=${pool}`;
  }
}

export class BalanceWorld extends World {
  readonly machines: BalanceHost[] = [];
  readonly log: string[] = [];
  /** All requested transfers, including those that a defect has undone. */
  readonly attempts: { readonly atMs: number; readonly shardId: ShardId; readonly to: HostId }[] = [];
  /** Until these times, an operator's choice keeps the leader of a shard in place. */
  readonly pinnedUntilMs = new Map<ShardId, number>();
  readonly #shardBytes: number;
  #undo: (() => void)[] = [];

  constructor(downAfterMs: number, hasLargeShards: boolean) {
    super(0, undefined, derivePlanConfig(deriveDetectorTiming(downAfterMs)));
    this.#shardBytes = hasLargeShards ? LARGE_SHARD_BYTES : 1_000;
    this.stepMs = 1_000;
    this.comparesPlans = false;
    // One standby master is enough for a failover.
    this.masters.pop();
    this.raiseFeatureLevel();
  }

  note(text: string): void {
    this.log.push(`${this.nowMs} ${text}`);
  }

  addHost(machine: Machine): BalanceHost {
    const host = new BalanceHost(`h${this.machines.length + 1}`, machine);
    host.startedMs = this.nowMs;
    this.machines.push(host);
    this.hosts.set(host.hostId, host);
    this.note(`${host.hostId} joins: ${JSON.stringify(machine)}`);
    return host;
  }

  numberOf(host: BalanceHost): number {
    return this.machines.indexOf(host) + 1;
  }

  get hostsInUse(): BalanceHost[] {
    return this.machines.filter((host) => host.up && !host.stopping && !host.isOutOfUse);
  }

  /** The shards that have started and are not deleted. */
  livingShards(): { readonly shardId: ShardId; readonly spec: ShardSpec; readonly shard: WorldShard }[] {
    return [...this.shards].flatMap(([shardId, shard]) => {
      const record = this.state.shards.get(shardId);
      return record === undefined || record.tombstone ? [] : [{ shardId, spec: record.spec, shard }];
    });
  }

  /** The part of the host's disk that would be used with one more replica. */
  diskShareWithOneMore(host: BalanceHost): number {
    return ((host.replicas.size + 1) * this.#shardBytes) / (host.machine.diskShards * LARGE_SHARD_BYTES);
  }

  override step(): Plan {
    for (const undo of this.#undo.splice(0)) undo();
    this.#measure();
    const plan = super.step();
    for (const action of plan.actions) {
      if (action.kind === "commit" && action.command.kind === "openOperation")
        this.note(`shard ${action.shardId}: ${action.reason}`);
    }
    return plan;
  }

  override execute(host: WorldHost, request: HostRequest): HostResult {
    const { action, shardId } = request;
    const shard = this.shards.get(shardId);
    const target = this.machines.find(({ hostId }) => hostId === shard?.membership.voters.get(action.replicaId));
    if (action.kind !== "transferLeader" || shard === undefined || target === undefined) {
      this.#reportSoon(host);
      return super.execute(host, request);
    }
    this.note(`the leader of shard ${shardId} goes from ${host.hostId} to ${target.hostId}`);
    this.attempts.push({ atMs: this.nowMs, shardId, to: target.hostId });
    const { leader } = shard;
    const giveBack = (): void => void Object.assign(shard, { leader, term: shard.term + 1 });
    const result = super.execute(host, request);
    if (target.defect === "refuses") giveBack();
    if (target.defect === "returns") this.#undo.push(() => this.#undo.push(giveBack));
    // A new leader reports immediately, while the old one waits for its next regular report.
    this.#reportSoon(target);
    return result;
  }

  /** Like a real host, it calls a peer silent only if it hears none of that peer's replicas. */
  override reportOf(host: WorldHost): ReturnType<World["reportOf"]> {
    const report = super.reportOf(host);
    const isHeard = (peer: WorldHost | undefined): boolean =>
      peer?.up === true && [...this.replicasOn(peer)].some(({ running }) => running);
    return { ...report, silentPeers: report.silentPeers.filter(({ target }) => !isHeard(this.hosts.get(target))) };
  }

  protected override isReportDue(host: WorldHost): boolean {
    if (!(host instanceof BalanceHost)) return true;
    const isDue = host.stopping || this.nowMs - host.reportedMs >= this.config.timing.reportIntervalMs;
    if (isDue) host.reportedMs = this.nowMs;
    return isDue;
  }

  #reportSoon(host: WorldHost): void {
    if (host instanceof BalanceHost) host.reportedMs = Number.NEGATIVE_INFINITY;
  }

  /** Derives the CPU and disk use of each host from the shards that it leads and stores. */
  #measure(): void {
    const writes = new Map<HostId | undefined, number>();
    for (const shard of this.shards.values()) {
      shard.sizeBytes = this.#shardBytes;
      shard.writesPerSecond ??= 0;
      writes.set(leaderHostOf(shard), (writes.get(leaderHostOf(shard)) ?? 0) + shard.writesPerSecond);
    }
    for (const { hostId, machine, replicas, disk } of this.machines) {
      disk.cpuPercent = Math.round(IDLE_PERCENT + (writes.get(hostId) ?? 0) * PERCENT_PER_WRITE * machine.slowness);
      disk.diskSizeBytes = machine.diskShards * LARGE_SHARD_BYTES;
      disk.diskUsedBytes = replicas.size * this.#shardBytes;
      disk.diskFreeBytes = disk.diskSizeBytes - disk.diskUsedBytes;
    }
  }
}

export function leaderHostOf({ membership, leader }: WorldShard): HostId | undefined {
  return membership.voters.get(leader);
}
