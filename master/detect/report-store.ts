/**
 * ReportStore keeps the last report of every host, indexed by shard. It is kept in memory only, and every master has
 * one. It trusts every report that it gets, so FailureDetector.onReport must accept the report first. A stored report
 * counts as current for as long as the detector's view of its host is `fresh`.
 *
 * Performance: a report costs one pass over its entries, and nothing unchanged is copied.
 */

import type { HostDelta, NodeHostInfo } from "../../shared/types/host-report.js";
import type { HostId, ReplicaId, ShardId } from "../../shared/types/ids.js";
import { isSameMembership, type Membership } from "../../shared/types/membership.js";
import type { ClusterInfo } from "../../shared/types/replica-report.js";
import { isEquivalentReplicaStatus } from "../../shared/types/report-rows.js";
import { ReportChecksums, reportBucketOf, storedReplicasChecksum } from "../../shared/types/report-sums.js";
import type { ShardRecord } from "../db/index.js";
import { LoadHistory } from "./load-history.js";
import { StoredReplicas } from "./stored-replicas.js";

/**
 * A host's report that one of its replicas leads a shard. If several current reports claim the same shard, the newest
 * claim wins. Claims are compared by lineage, then term, then config change index.
 */
export interface LeaderClaim {
  readonly hostId: HostId;
  readonly info: ClusterInfo;
  /** Undefined if the report omits the membership to save bandwidth. */
  readonly membership: Membership | undefined;
}

/** A replica that a host runs or stores, according to that host's last report. */
export interface ReplicaObservation {
  readonly hostId: HostId;
  readonly replicaId: ReplicaId;
  /** Undefined if the host stores the replica's data, but does not run the replica. */
  readonly info: ClusterInfo | undefined;
}

/** The part of a report that is about the host itself. */
export type HostLevelReport = Omit<NodeHostInfo, "clusterInfo" | "logInfo" | "logInfoIncluded">;

/**
 * The parts of a host's report that the master must request again, because its stored copy does not match the checksums
 * in a delta (a partial report with the changes).
 *
 * The running replicas are grouped by shard into buckets, and each bucket has one checksum. The master requests either
 * the `buckets` that differ, or everything (`all`). For example, it requests everything if the list of replicas that
 * have data on the host differs.
 */
export interface ReportChecksumMismatch {
  readonly buckets: readonly number[];
  readonly all: boolean;
}

/**
 * The highest fencing token that a host has seen in a master's request and obeyed. The token is that master's lineage
 * and term.
 */
export type HighestSeenFencingToken = Pick<HostLevelReport, "hostId" | "highestMasterLineage" | "highestMasterTerm">;

/** The read-only interface of the ReportStore, for the planner. */
export interface ReportView {
  readonly highestReplicaId: ReplicaId;
  /** Grows whenever a replica reports that it has become the leader. */
  readonly leaderChanges: number;
  /** Load of the hosts during the last hour, for the dashboard. */
  readonly history: Pick<LoadHistory, "of">;
  /**
   * Returns the highest fencing token (a master's lineage and term) that each host has obeyed. The result includes
   * hosts that have sent only deltas (partial reports) and no full report.
   */
  obeyedFences(): Iterable<HighestSeenFencingToken>;
  all(): IterableIterator<HostLevelReport>;
  /** The latest report of a host. */
  of(hostId: HostId): HostLevelReport | undefined;
  /** Replicas that the host runs, in no particular order. */
  replicasOn(hostId: HostId): Iterable<ClusterInfo>;
  /** Shards of which the host runs or stores a replica. */
  shardsOn(hostId: HostId): Iterable<ShardId>;
  /** Shards of which any host runs or stores a replica. */
  shardIds(): Iterable<ShardId>;
  /** All replicas of the shard that any host runs or stores. */
  replicasOf(shardId: ShardId): readonly ReplicaObservation[];
  /** Returns the same number as `replicasOf(shardId).length`, but is cheaper. */
  countOf(shardId: ShardId): number;
  /** The replica as reported by this host. */
  replicaOn(hostId: HostId, shardId: ShardId, replicaId: ReplicaId): ClusterInfo | undefined;
  /**
   * Returns the ids of the shard's replicas that have data on the host, or undefined if the host has not listed its
   * data yet.
   */
  dataOn(hostId: HostId, shardId: ShardId): readonly ReplicaId[] | undefined;
  /** Returns the shard's leader, considering only the reports of hosts for which `fresh` returns true. */
  leaderOf(shardId: ShardId, fresh: (hostId: HostId) => boolean): LeaderClaim | undefined;
  /**
   * Returns the last reported leader, even if its host is silent or it no longer leads. Use it to find a shard's size,
   * which only leaders report.
   */
  lastLeaderOf(shardId: ShardId): LeaderClaim | undefined;
}

interface HostEntry {
  info: HostLevelReport;
  readonly byShard: Map<ShardId, ClusterInfo>;
  /**
   * Extra replicas: `byShard` already holds another replica of the same shard. They are rare, because it is always an
   * error for a host to report two replicas of one shard.
   */
  readonly doubles: readonly ClusterInfo[];
  /** The checksums of `byShard`. They are compared with the checksums that the host sends. */
  readonly sums: ReportChecksums;
  /** Checksum of the last list of stored replicas. */
  logSum: number;
  /** Stored replicas; undefined until the host has listed them since its start. */
  readonly stored: StoredReplicas | undefined;
}

/** The parts of a shard record that also appear in host reports. */
export type ReportedShardFields = Pick<ShardRecord, "confirmed" | "spec">;

const NO_HOSTS: readonly HostId[] = [];
const NO_IDS: readonly ReplicaId[] = [];
const NOTHING = new StoredReplicas();

/** Keeps the last report of every host in memory, indexed by shard. */
export class ReportStore implements ReportView {
  readonly history = new LoadHistory();
  leaderChanges = 0;
  readonly #hosts = new Map<HostId, HostEntry>();
  /** Hosts that have not sent a full report. */
  readonly #deltaOnlyHosts = new Map<HostId, HighestSeenFencingToken>();
  readonly #shardHosts = new Map<ShardId, readonly HostId[]>();
  /**
   * The shards that have ever had more than one replica on the same host. Such shards are rare. For these shards,
   * `countOf` cannot simply count hosts.
   */
  readonly #crowded = new Set<ShardId>();
  /**
   * Leaders that have stepped down, or have disappeared from their host's reports. Each entry is kept until the shard's
   * next leader reports.
   */
  readonly #formerLeaders = new Map<ShardId, LeaderClaim>();
  #highestReplicaId = 0;
  readonly #heardMs: number;
  #changed = new Set<ShardId>();
  readonly #known: (shardId: ShardId) => ReportedShardFields | undefined;

  /**
   * `reportIntervalMs` is the threshold for a silent member: if a shard's leader has not heard from a member for longer
   * than this, `takeChanged` includes the shard even if its report is otherwise unchanged.
   *
   * `known` looks up a shard's record in shard 0. The lookup only serves to save memory: where a report equals the
   * record, the store keeps the record's objects instead of the report's.
   */
  constructor(
    reportIntervalMs: number,
    known: (shardId: ShardId) => ReportedShardFields | undefined = () => undefined,
  ) {
    this.#heardMs = reportIntervalMs;
    this.#known = known;
  }

  #kept(row: ClusterInfo): ClusterInfo {
    const { membership } = row;
    const shard = membership === undefined ? undefined : this.#known(row.shardId);
    if (shard?.confirmed === undefined || membership === undefined) return row;
    const { confirmed, spec } = shard;
    if (!isSameMembership(membership, confirmed)) return row;
    return { ...row, membership: confirmed, app: row.app === spec.app ? spec.app : row.app };
  }

  /** Shards whose reports have changed since the last call. */
  takeChanged(): ReadonlySet<ShardId> {
    const changed = this.#changed;
    this.#changed = new Set();
    return changed;
  }

  /**
   * Counts the hosts that have sent a full report (`reported`), and the hosts that have sent only deltas, which are
   * partial reports (`deltaOnlyHosts`).
   */
  get counts(): { readonly reported: number; readonly deltaOnlyHosts: number } {
    return { reported: this.#hosts.size, deltaOnlyHosts: this.#deltaOnlyHosts.size };
  }

  get hasChanged(): boolean {
    return this.#changed.size > 0;
  }

  #note(hostId: HostId, was: ClusterInfo | undefined, row: ClusterInfo): void {
    if (was === undefined || !isEquivalentReplicaStatus(was, row, this.#heardMs)) this.#changed.add(row.shardId);
    if (row.isLeader && (was?.isLeader !== true || was.pending !== row.pending)) this.leaderChanges += 1;
    if (row.isLeader) this.#formerLeaders.delete(row.shardId);
    else if (was !== undefined) this.#keepIfLastLeader(hostId, was);
  }

  #noteGone(hostId: HostId, was: ClusterInfo): void {
    this.#changed.add(was.shardId);
    this.#keepIfLastLeader(hostId, was);
  }

  #keepIfLastLeader(hostId: HostId, info: ClusterInfo): void {
    if (info.isLeader && this.leaderOf(info.shardId, (other) => other !== hostId) === undefined)
      this.#formerLeaders.set(info.shardId, { hostId, info, membership: info.membership });
  }

  get highestReplicaId(): ReplicaId {
    return this.#highestReplicaId;
  }

  /** Replaces the host's last report. The detector must have accepted the new report. */
  onReport(info: NodeHostInfo): void {
    this.#deltaOnlyHosts.delete(info.hostId);
    const before = this.#hosts.get(info.hostId);
    const byShard = new Map<ShardId, ClusterInfo>();
    const doubles: ClusterInfo[] = [];
    const sums = new ReportChecksums();
    for (const row of info.clusterInfo) {
      const replica = this.#kept(row);
      if (byShard.has(replica.shardId)) {
        doubles.push(replica);
        this.#changed.add(replica.shardId);
      } else {
        byShard.set(replica.shardId, replica);
        sums.add(replica);
        if (before !== undefined) this.#note(info.hostId, before.byShard.get(replica.shardId), replica);
      }
      if (replica.replicaId > this.#highestReplicaId) this.#highestReplicaId = replica.replicaId;
    }
    for (const was of before?.byShard.values() ?? []) if (!byShard.has(was.shardId)) this.#noteGone(info.hostId, was);
    const stored = this.#stored(info, before);
    const logSum = info.logInfoIncluded ? storedReplicasChecksum(info.logInfo) : (before?.logSum ?? 0);
    const { clusterInfo: _rows, logInfo: _log, logInfoIncluded: _included, ...own } = info;
    const entry: HostEntry = { info: own, byShard, doubles, sums, logSum, stored };
    this.#hosts.set(info.hostId, entry);
    if (before === undefined) this.#indexFirst(info.hostId, entry);
    else for (const shardIds of [shardsOf(entry), shardsOf(before)]) this.#index(info.hostId, entry, shardIds);
  }

  /**
   * Indexes a host's first report. This is a faster `#index`, because all of the shards are new and count as changed.
   */
  #indexFirst(hostId: HostId, entry: HostEntry): void {
    for (const shardId of shardsOf(entry)) {
      if (countIn(entry, shardId) > 1) this.#crowded.add(shardId);
      this.#changed.add(shardId);
      this.#shardHosts.set(shardId, withHost(this.#shardHosts.get(shardId) ?? NO_HOSTS, hostId));
    }
  }

  /**
   * True if a delta (a partial report) from this host can be applied. That requires a stored full report from the same
   * start of the host. The full report must not list two running replicas of one shard.
   */
  takesDelta(info: NodeHostInfo): boolean {
    const before = this.#hosts.get(info.hostId);
    return before !== undefined && before.doubles.length === 0 && isSameStart(info, before.info);
  }

  /**
   * Handles a delta (a partial report) that cannot be applied, which means that `takesDelta` is false. Only one thing
   * is kept from it: the highest fencing token (a master's lineage and term) that the host has obeyed. That token is
   * safe to use without a full report, because it never decreases.
   */
  onDeltaOnlyHost({ hostId, highestMasterLineage, highestMasterTerm }: NodeHostInfo): void {
    this.#deltaOnlyHosts.set(hostId, { hostId, highestMasterLineage, highestMasterTerm });
  }

  /**
   * Applies an accepted delta (a partial report) from a host for which `takesDelta` is true. If the checksums show that
   * earlier messages were missed, returns the parts that must be requested again. Otherwise returns undefined.
   */
  onDelta(delta: HostDelta): ReportChecksumMismatch | undefined {
    const { info } = delta;
    const entry = this.#hosts.get(info.hostId);
    if (entry === undefined) return { buckets: [], all: true };
    const touched = new Set<ShardId>();
    const lose = (row: ClusterInfo): void => {
      entry.byShard.delete(row.shardId);
      entry.sums.remove(row);
      touched.add(row.shardId);
      this.#noteGone(info.hostId, row);
    };
    for (const { shardId, replicaId } of delta.gone) {
      const row = entry.byShard.get(shardId);
      if (row?.replicaId === replicaId) lose(row);
    }
    for (const reported of info.clusterInfo) {
      const row = this.#kept(reported);
      const was = entry.byShard.get(row.shardId);
      this.#note(info.hostId, was, row);
      if (was !== undefined) entry.sums.remove(was);
      entry.byShard.set(row.shardId, row);
      entry.sums.add(row);
      // Only a new replica id changes the index by shard; most entries update a known replica.
      if (was?.replicaId !== row.replicaId) touched.add(row.shardId);
      if (row.replicaId > this.#highestReplicaId) this.#highestReplicaId = row.replicaId;
    }
    // Each checksum covers one bucket (group) of shards. For the buckets in `delta.buckets`, the delta contains all
    // entries. If the checksum of such a bucket still does not match, this store has extra entries that the delta
    // lacks. Those extra entries are outdated, so remove them.
    const wrong = entry.sums.differing(delta.sums).filter((bucket) => delta.buckets.includes(bucket));
    if (wrong.length > 0) {
      const given = new Set(info.clusterInfo.map((row) => row.shardId));
      for (const row of entry.byShard.values()) {
        if (wrong.includes(reportBucketOf(row.shardId)) && !given.has(row.shardId)) lose(row);
      }
    }
    const { clusterInfo: _rows, logInfo, logInfoIncluded, ...own } = info;
    if (logInfoIncluded) {
      // This is rare: the list of stored replicas changes only when replicas are created or removed.
      const next = { ...entry, info: own, stored: this.#stored(info, entry), logSum: storedReplicasChecksum(logInfo) };
      this.#hosts.set(info.hostId, next);
      for (const shardIds of [touched, shardsOf(next), shardsOf(entry)]) this.#index(info.hostId, next, shardIds);
      return mismatch(next, delta);
    }
    entry.info = own;
    this.#index(info.hostId, entry, touched);
    return mismatch(entry, delta);
  }

  /**
   * Returns the replicas whose data the host stores. If the report does not list them, uses the last list from the same
   * start of the host, plus the replicas that have been running since.
   */
  #stored(info: NodeHostInfo, before: HostEntry | undefined): StoredReplicas | undefined {
    const stored = info.logInfoIncluded ? new StoredReplicas() : sameStart(info, before);
    if (stored === undefined) return undefined;
    for (const log of info.logInfoIncluded ? info.logInfo : []) {
      stored.add(log.shardId, log.replicaId);
      if (log.replicaId > this.#highestReplicaId) this.#highestReplicaId = log.replicaId;
    }
    if (!info.logInfoIncluded) {
      // A running replica has data, even if it is not in the last list.
      for (const replica of info.clusterInfo) stored.add(replica.shardId, replica.replicaId);
    } else if (before !== undefined) {
      for (const shardId of stored.differing(before.stored ?? NOTHING)) this.#changed.add(shardId);
    }
    return stored;
  }

  /** Updates the index of these shards for this host. */
  #index(hostId: HostId, entry: HostEntry, shardIds: Iterable<ShardId>): void {
    for (const shardId of shardIds) {
      const count = countIn(entry, shardId);
      if (count > 1) this.#crowded.add(shardId);
      const held = count > 0;
      const hosts = this.#shardHosts.get(shardId) ?? NO_HOSTS;
      if (held === hosts.includes(hostId)) continue;
      this.#changed.add(shardId);
      const left = held ? withHost(hosts, hostId) : hosts.filter((h) => h !== hostId);
      if (left.length > 0) this.#shardHosts.set(shardId, left);
      else for (const byShard of [this.#shardHosts, this.#formerLeaders]) byShard.delete(shardId);
    }
  }

  *obeyedFences(): Generator<HighestSeenFencingToken> {
    for (const { info } of this.#hosts.values()) yield info;
    yield* this.#deltaOnlyHosts.values();
  }

  all(): IterableIterator<HostLevelReport> {
    return [...this.#hosts.values()].map((entry) => entry.info).values();
  }

  of(hostId: HostId): HostLevelReport | undefined {
    return this.#hosts.get(hostId)?.info;
  }

  *replicasOn(hostId: HostId): Generator<ClusterInfo> {
    const entry = this.#hosts.get(hostId);
    if (entry === undefined) return;
    yield* entry.byShard.values();
    yield* entry.doubles;
  }

  shardsOn(hostId: HostId): Iterable<ShardId> {
    const entry = this.#hosts.get(hostId);
    return entry === undefined ? [] : shardsOf(entry);
  }

  shardIds(): Iterable<ShardId> {
    return this.#shardHosts.keys();
  }

  replicasOf(shardId: ShardId): readonly ReplicaObservation[] {
    const found: ReplicaObservation[] = [];
    for (const hostId of this.#shardHosts.get(shardId) ?? NO_HOSTS) {
      const entry = this.#hosts.get(hostId);
      if (entry === undefined) continue;
      for (const info of infosOf(entry, shardId)) found.push({ hostId, replicaId: info.replicaId, info });
      for (const replicaId of entry.stored?.of(shardId) ?? []) {
        if (infoOf(entry, shardId, replicaId) === undefined) found.push({ hostId, replicaId, info: undefined });
      }
    }
    return found;
  }

  countOf(shardId: ShardId): number {
    const hosts = this.#shardHosts.get(shardId) ?? NO_HOSTS;
    if (!this.#crowded.has(shardId)) return hosts.length;
    let count = 0;
    for (const hostId of hosts) {
      const entry = this.#hosts.get(hostId);
      if (entry !== undefined) count += countIn(entry, shardId);
    }
    return count;
  }

  replicaOn(hostId: HostId, shardId: ShardId, replicaId: ReplicaId): ClusterInfo | undefined {
    const entry = this.#hosts.get(hostId);
    return entry === undefined ? undefined : infoOf(entry, shardId, replicaId);
  }

  dataOn(hostId: HostId, shardId: ShardId): readonly ReplicaId[] | undefined {
    const entry = this.#hosts.get(hostId);
    return entry?.stored === undefined ? undefined : entry.stored.of(shardId);
  }

  leaderOf(shardId: ShardId, fresh: (hostId: HostId) => boolean): LeaderClaim | undefined {
    let best: LeaderClaim | undefined;
    for (const hostId of this.#shardHosts.get(shardId) ?? NO_HOSTS) {
      const entry = this.#hosts.get(hostId);
      const first = entry?.byShard.get(shardId);
      if (entry === undefined || first === undefined) continue;
      for (const info of entry.doubles.length === 0 ? [first] : infosOf(entry, shardId)) {
        if (!info.isLeader || info.pending || info.fault !== "" || !fresh(hostId)) continue;
        if (best === undefined || compareClaims(info, best.info) > 0)
          best = { hostId, info, membership: info.membership };
      }
    }
    return best;
  }

  lastLeaderOf(shardId: ShardId): LeaderClaim | undefined {
    return this.leaderOf(shardId, () => true) ?? this.#formerLeaders.get(shardId);
  }
}

/**
 * Returns the list with the host appended. It uses `toSpliced`, because a spread would reserve memory for 16 more
 * hosts, and `concat` is slow.
 */
function withHost(hosts: readonly HostId[], hostId: HostId): HostId[] {
  return hosts.toSpliced(hosts.length, 0, hostId);
}

function compareClaims(a: ClusterInfo, b: ClusterInfo): number {
  return a.lineage - b.lineage || a.term - b.term || a.configChangeIndex - b.configChangeIndex;
}

function sameStart(info: NodeHostInfo, before: HostEntry | undefined): StoredReplicas | undefined {
  return before !== undefined && isSameStart(info, before.info) ? before.stored : undefined;
}

function isSameStart(info: HostLevelReport, was: HostLevelReport): boolean {
  return (
    was.dataSetId === info.dataSetId &&
    was.incarnation.counter === info.incarnation.counter &&
    was.incarnation.nonce === info.incarnation.nonce
  );
}

function mismatch({ sums, logSum }: HostEntry, delta: HostDelta): ReportChecksumMismatch | undefined {
  const all = logSum !== delta.logSum;
  const buckets = all ? [] : sums.differing(delta.sums);
  return all || buckets.length > 0 ? { buckets, all } : undefined;
}

function infoOf(entry: HostEntry, shardId: ShardId, replicaId: ReplicaId): ClusterInfo | undefined {
  const first = entry.byShard.get(shardId);
  if (first === undefined || first.replicaId === replicaId) return first;
  return entry.doubles.find((i) => i.shardId === shardId && i.replicaId === replicaId);
}

function infosOf(entry: HostEntry, shardId: ShardId): readonly ClusterInfo[] {
  const first = entry.byShard.get(shardId);
  return first === undefined ? [] : [first, ...entry.doubles.filter((i) => i.shardId === shardId)];
}

/** Number of the shard's replicas that the host runs or stores. */
function countIn(entry: HostEntry, shardId: ShardId): number {
  const first = entry.byShard.get(shardId);
  let count = first === undefined ? 0 : 1;
  for (const double of entry.doubles) if (double.shardId === shardId) count += 1;
  if (first !== undefined && entry.stored?.hasOnly(shardId, first.replicaId) === true) return count;
  for (const id of entry.stored?.of(shardId) ?? NO_IDS) if (infoOf(entry, shardId, id) === undefined) count += 1;
  return count;
}

function* shardsOf(entry: HostEntry): Generator<ShardId> {
  yield* entry.byShard.keys();
  for (const shardId of entry.stored?.shardIds() ?? []) if (!entry.byShard.has(shardId)) yield shardId;
}
