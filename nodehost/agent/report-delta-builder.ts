/**
 * Reduces a full report to a delta, the difference from the previous report. A report has one row per replica. A delta
 * has the rows that have changed, and checksums with which the masters detect lost deltas.
 *
 * A row is skipped if only its log indexes have changed, its load is the same, and all members respond and are nearly
 * caught up. So idle or healthy replicas cost nothing, lagging members are always reported, and silent members are
 * reported periodically.
 *
 * Skipped rows are refreshed in rotation: the shards are divided into 64 buckets, and each delta contains all rows of
 * one bucket. So the log indexes that the masters know are at most 64 reports old. In addition, each delta has a few of
 * the rows whose applied index has been outdated for longest, and says how old the others may be (`appliedAgeMs`).
 */

import type { HostDelta, NodeHostInfo } from "../../shared/types/host-report.js";
import type { ShardId } from "../../shared/types/ids.js";
import type { ClusterInfo, LogInfo } from "../../shared/types/replica-report.js";
import { hasSameUnchecksummedFields, isEquivalentReplicaStatus, isSameLoad } from "../../shared/types/report-rows.js";
import {
  REPORT_BUCKET_COUNT,
  ReportChecksums,
  reportBucketOf,
  storedReplicasChecksum,
} from "../../shared/types/report-sums.js";

/**
 * How often a row is sent again while one of its members stays silent:
 * - At first, whenever the silence has grown by `intervals` report intervals. That is less than the time between two
 *   regular reports.
 * - After a silence of `longIntervals` report intervals, the masters no longer count the member as live. It is then
 *   enough to send the row whenever the silence has grown by the fraction `longShare`, for example from 40 s to 50 s.
 */
const SILENCE_STEP = { intervals: 0.8, longIntervals: 4, longShare: 1 / 4 };

/** The most rows that a delta contains only because their applied index has changed. */
const REFRESHED_MAX = 16;

/** The shards that one delta refreshes, and how many it may refresh. */
interface Refreshed {
  readonly shardIds: Set<ShardId>;
  readonly max: number;
}

/** The last row that was sent for a shard, in its form before `#shorten`. */
interface Sent {
  row: ClusterInfo;
  /** The number of the last report for which the host had a row for this shard, even if the row was not sent. */
  seenIn: number;
}

/**
 * Removes the membership from the report row of a follower that knows its leader, because that leader reports the
 * membership too. The membership is the largest part of a report, and of what the masters store.
 */
export function omitFollowerMembership(row: ClusterInfo): ClusterInfo {
  if (row.isLeader || row.leaderId === 0 || row.membership === undefined) return row;
  return { ...row, membership: undefined, incomplete: true };
}

/** Builds a host's delta reports, which contain only the rows that have changed since its previous report. */
export class ReportDeltaBuilder {
  /** A member that has responded within this time, one report interval, counts as responding. */
  readonly #heardMs: number;
  /**
   * The rows of the last report, by shard. Undefined before the first full report. Also undefined if the last report
   * had two rows for one shard, in which case the next report must be a full one.
   */
  #rows: Map<ShardId, Sent> | undefined;
  #reports = 0;
  readonly #shorten: (row: ClusterInfo) => ClusterInfo;
  /** True after the first full report. */
  #begun = false;
  #sums = new ReportChecksums();
  #logSum = 0;
  #turn = 0;
  readonly #asked = new Set<number>();
  /**
   * The shards whose rows have a change that the report's checksums do not cover. The masters would not notice if the
   * report with that change were lost, so these rows are sent again until a master has replied.
   */
  readonly #unconfirmed = new Set<ShardId>();
  /** For each skipped row with a new applied index, the host's uptime when the sent one was last true. Oldest first. */
  readonly #outdatedSinceMs = new Map<ShardId, number>();
  /** The host's uptime at the previous report. */
  #uptimeMs = 0;

  /**
   * `shorten` converts a row to the form in which it is sent. Most rows are not sent, so to save work, `shorten` is
   * applied only after the rows have been selected.
   */
  constructor(reportIntervalMs: number, shorten = (row: ClusterInfo): ClusterInfo => row) {
    this.#shorten = shorten;
    this.#heardMs = reportIntervalMs;
  }

  /**
   * Returns the full report to send. Later deltas build on this report: each delta has the changes since the previous
   * report.
   */
  whole(info: NodeHostInfo): NodeHostInfo {
    this.#begun = true;
    this.#asked.clear();
    this.#outdatedSinceMs.clear();
    this.#uptimeMs = info.uptimeMs ?? 0;
    this.#sums = new ReportChecksums();
    this.#logSum = storedReplicasChecksum(info.logInfo);
    const rows = new Map<ShardId, Sent>();
    for (const row of info.clusterInfo) {
      const was = this.#rows?.get(row.shardId)?.row;
      if (was !== undefined && !hasSameUnchecksummedFields(was, row)) this.#unconfirmed.add(row.shardId);
      rows.set(row.shardId, { row, seenIn: this.#reports });
    }
    this.#rows = rows.size === info.clusterInfo.length ? rows : undefined;
    const clusterInfo = info.clusterInfo.map(this.#shorten);
    for (const row of clusterInfo) this.#sums.add(row);
    return { ...info, clusterInfo };
  }

  /** Call it when a master has replied to the last report. */
  confirm(): void {
    this.#unconfirmed.clear();
  }

  /**
   * Makes the next report contain all rows of these buckets, even the unchanged rows. A bucket is a fixed group of
   * shards (`reportBucketOf`).
   */
  ask(buckets: readonly number[]): void {
    for (const bucket of buckets) this.#asked.add(bucket);
  }

  /**
   * Returns a delta: the difference between the last report and `info`. Before the first full report, the delta only
   * says that the host is up; the masters ask for the rest when they have capacity.
   *
   * Returns undefined if a full report is needed, because this host has two replicas of one shard (one is about to be
   * removed). The caller must then call `whole`.
   */
  next(info: NodeHostInfo): HostDelta | undefined {
    const rows = this.#rows;
    if (!this.#begun) {
      const head = { ...info, clusterInfo: [], logInfoIncluded: false, logInfo: [] };
      return { info: head, gone: [], buckets: [], sums: this.#sums.toArray(), logSum: 0 };
    }
    if (rows === undefined) return undefined;
    this.#reports += 1;
    this.#turn = (this.#turn + 1) % REPORT_BUCKET_COUNT;
    this.#asked.add(this.#turn);
    const gone: LogInfo[] = [];
    const changed: ClusterInfo[] = [];
    const refreshed = this.#longestOutdated();
    for (const row of info.clusterInfo) {
      const sent = rows.get(row.shardId);
      if (sent?.seenIn === this.#reports) return undefined;
      if (sent === undefined) rows.set(row.shardId, { row, seenIn: this.#reports });
      else {
        const was = sent.row;
        sent.seenIn = this.#reports;
        if (!hasSameUnchecksummedFields(was, row)) this.#unconfirmed.add(row.shardId);
        const isAsked = this.#asked.has(reportBucketOf(row.shardId)) || this.#unconfirmed.has(row.shardId);
        const maySkip = !isAsked && isSameLoad(was, row) && this.#isUnchanged(was, row);
        if (maySkip && (was.applied === row.applied || !this.#refreshes(row.shardId, refreshed))) continue;
        this.#outdatedSinceMs.delete(row.shardId);
        if (was.replicaId !== row.replicaId) gone.push({ shardId: was.shardId, replicaId: was.replicaId });
        this.#sums.remove(this.#shorten(was));
        sent.row = row;
      }
      const short = this.#shorten(row);
      this.#sums.add(short);
      changed.push(short);
    }
    if (rows.size > info.clusterInfo.length) this.#forgetUnseen(rows, gone);
    const buckets = [...this.#asked];
    this.#asked.clear();
    return { info: this.#head(info, changed), gone, buckets, sums: this.#sums.toArray(), logSum: this.#logSum };
  }

  /** While the masters do not reply, the rows that are sent again take the place of further ones. */
  #longestOutdated(): Refreshed {
    const [shardIds, max] = [new Set<ShardId>(), REFRESHED_MAX - this.#unconfirmed.size];
    for (const shardId of this.#outdatedSinceMs.keys()) {
      if (shardIds.size >= max) break;
      shardIds.add(shardId);
    }
    return { shardIds, max };
  }

  /** Decides whether this delta contains a row of which only the applied index has changed. */
  #refreshes(shardId: ShardId, { shardIds, max }: Refreshed): boolean {
    if (shardIds.size < max) shardIds.add(shardId);
    if (shardIds.has(shardId)) this.#unconfirmed.add(shardId);
    else if (!this.#outdatedSinceMs.has(shardId)) this.#outdatedSinceMs.set(shardId, this.#uptimeMs);
    return shardIds.has(shardId);
  }

  /**
   * True if the row need not be sent again.
   *
   * A member that was already silent and has only been silent a little longer is no change (`SILENCE_STEP`). During a
   * repair the host reports many times per second, and the rows of the shards that await repair differ only in such a
   * silence. Sending all of those rows each time would make the masters' work grow with the backlog.
   */
  #isUnchanged(was: ClusterInfo, row: ClusterInfo): boolean {
    if (isEquivalentReplicaStatus(was, row, this.#heardMs)) return true;
    const isStillSilent = (at: number): boolean => {
      const [before, now] = [was.progress[at], row.progress[at]];
      if (before === undefined || now?.replicaId !== before.replicaId || now.match !== before.match) return false;
      // A member may be silent while it receives a snapshot. The bytes sent are then its only sign of progress, so a
      // change in them must be reported.
      if (now.copy?.sentBytes !== before.copy?.sentBytes) return false;
      const addedMs = now.silentMs - before.silentMs;
      const isLong = before.silentMs >= SILENCE_STEP.longIntervals * this.#heardMs;
      const stepMs = isLong ? SILENCE_STEP.longShare * before.silentMs : SILENCE_STEP.intervals * this.#heardMs;
      return before.silentMs > this.#heardMs && addedMs >= 0 && addedMs < stepMs;
    };
    const withoutSilent = (one: ClusterInfo): ClusterInfo => ({
      ...one,
      progress: one.progress.filter((_, at) => !isStillSilent(at)),
    });
    return isEquivalentReplicaStatus(withoutSilent(was), withoutSilent(row), this.#heardMs);
  }

  #forgetUnseen(rows: Map<ShardId, Sent>, gone: LogInfo[]): void {
    for (const [shardId, { row, seenIn }] of rows) {
      if (seenIn === this.#reports) continue;
      gone.push({ shardId, replicaId: row.replicaId });
      rows.delete(shardId);
      this.#outdatedSinceMs.delete(shardId);
      this.#sums.remove(this.#shorten(row));
    }
  }

  /**
   * Builds the `info` of a delta (a report that contains only changes). The `info` includes the list of stored replicas
   * only if that list has changed.
   */
  #head(info: NodeHostInfo, clusterInfo: readonly ClusterInfo[]): NodeHostInfo {
    const before = this.#logSum;
    this.#logSum = storedReplicasChecksum(info.logInfo);
    this.#uptimeMs = info.uptimeMs ?? 0;
    const [sinceMs = this.#uptimeMs] = this.#outdatedSinceMs.values();
    const head = { ...info, clusterInfo, ...(sinceMs < this.#uptimeMs && { appliedAgeMs: this.#uptimeMs - sinceMs }) };
    return this.#logSum === before ? { ...head, logInfoIncluded: false, logInfo: [] } : head;
  }
}
