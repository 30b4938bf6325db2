/**
 * Reduces a full report to the difference from the previous one: the rows that have changed, and checksums with which
 * the masters detect lost deltas.
 *
 * A row is skipped if only log positions have changed, its load is the same, and all members respond and are close
 * behind. So idle or healthy replicas cost nothing, and lagging or silent members are always reported. Each report also
 * contains all rows of one of the 64 buckets, so no position is older than 64 reports.
 */
import type { ClusterInfo, HostDelta, LogInfo, NodeHostInfo } from "../../shared/types/control.js";
import type { ShardId } from "../../shared/types/ids.js";
import { isSameLoad, saysTheSame } from "../../shared/types/report-rows.js";
import { bucketOf, logSumOf, REPORT_BUCKETS, ReportSums } from "../../shared/types/report-sums.js";

export class DeltaMaker {
  /** A member that responded within one report interval counts as responding. */
  readonly #heardMs: number;
  /** Rows of the last report. Undefined if they cannot be sent as deltas. */
  #rows: Map<ShardId, ClusterInfo> | undefined;
  /** True after the first full report. */
  #begun = false;
  #sums = new ReportSums();
  #logSum = 0;
  #turn = 0;
  readonly #asked = new Set<number>();

  constructor(reportIntervalMs: number) {
    this.#heardMs = reportIntervalMs;
  }

  /** Must be called when `info` is sent as a full report. Later deltas are based on it. */
  whole(info: NodeHostInfo): void {
    this.#begun = true;
    this.#asked.clear();
    this.#sums = new ReportSums();
    this.#logSum = logSumOf(info.logInfo);
    this.#rows = new Map();
    for (const row of info.clusterInfo) {
      if (this.#rows.has(row.shardId)) {
        this.#rows = undefined;
        return;
      }
      this.#rows.set(row.shardId, row);
      this.#sums.add(row);
    }
  }

  /** The next delta will contain all rows of these buckets. */
  ask(buckets: readonly number[]): void {
    for (const bucket of buckets) this.#asked.add(bucket);
  }

  /**
   * Returns the difference between the last report and `info`. Before the first full report it only says that the host
   * is up; masters ask for the rest when they have capacity. Undefined if a full report is needed, because there are
   * two replicas of one shard here (one of them is about to be removed).
   */
  next(info: NodeHostInfo): HostDelta | undefined {
    const rows = this.#rows;
    if (!this.#begun) {
      const head = { ...info, clusterInfo: [], logInfoIncluded: false, logInfo: [] };
      return { info: head, gone: [], buckets: [], sums: this.#sums.toArray(), logSum: 0 };
    }
    if (rows === undefined) return undefined;
    const now = new Map(info.clusterInfo.map((row) => [row.shardId, row]));
    if (now.size < info.clusterInfo.length) return undefined;
    const gone: LogInfo[] = [];
    for (const [shardId, was] of rows) {
      if (now.get(shardId)?.replicaId === was.replicaId) continue;
      gone.push({ shardId, replicaId: was.replicaId });
      this.#forget(rows, was);
    }
    this.#turn = (this.#turn + 1) % REPORT_BUCKETS;
    this.#asked.add(this.#turn);
    const changed: ClusterInfo[] = [];
    for (const row of info.clusterInfo) {
      const was = rows.get(row.shardId);
      const isAsked = this.#asked.has(bucketOf(row.shardId));
      if (was !== undefined && !isAsked && saysTheSame(was, row, this.#heardMs) && isSameLoad(was, row)) continue;
      if (was !== undefined) this.#forget(rows, was);
      rows.set(row.shardId, row);
      this.#sums.add(row);
      changed.push(row);
    }
    const buckets = [...this.#asked];
    this.#asked.clear();
    return { info: this.#head(info, changed), gone, buckets, sums: this.#sums.toArray(), logSum: this.#logSum };
  }

  #forget(rows: Map<ShardId, ClusterInfo>, row: ClusterInfo): void {
    rows.delete(row.shardId);
    this.#sums.remove(row);
  }

  /** Includes the list of stored replicas only if it has changed. */
  #head(info: NodeHostInfo, clusterInfo: readonly ClusterInfo[]): NodeHostInfo {
    const before = this.#logSum;
    this.#logSum = logSumOf(info.logInfo);
    if (this.#logSum !== before) return { ...info, clusterInfo };
    return { ...info, clusterInfo, logInfoIncluded: false, logInfo: [] };
  }
}
