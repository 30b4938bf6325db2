/**
 * Measures replication lag as a time, for the members of shards whose leaders are on this host. A lag in entries says
 * little: under heavy writes a thousand entries take a moment, and over a slow link ten large entries take an hour.
 */

import type { Index, TimeMs } from "../../shared/types/ids.js";
import type { ClusterInfo, MemberProgress } from "../../shared/types/replica-report.js";

/** A commit index that a member had not reached at the time `atMs`. The member's lag is counted from that time. */
interface Mark {
  readonly index: Index;
  readonly atMs: TimeMs;
  /** True if the member had no log entries at all at that time. */
  readonly isFirst: boolean;
}

/**
 * Measures for how long each member has been behind its leader, in the shards whose leaders are on this host. It does
 * so by comparing successive reports.
 */
export class MemberLags {
  /**
   * For each member, the commit index and time from which its lag is counted. The key consists of shard, term and
   * replica id. The map contains only members that were behind at the last report.
   */
  #marks = new Map<string, Mark>();

  /**
   * Takes the rows of one report, one per replica, and adds to each lagging member how long it has been behind
   * (`behindMs`). A lag of up to `usualMs` is normal and is left out. The exception is a new member that had no log
   * entries when its lag began: any lag of such a member is reported.
   */
  measure(rows: readonly ClusterInfo[], nowMs: TimeMs, usualMs: number): readonly ClusterInfo[] {
    const before = this.#marks;
    this.#marks = new Map();
    const withLag = ({ shardId, term, commit }: ClusterInfo, member: MemberProgress): MemberProgress => {
      if (member.match >= commit) return member;
      const key = `${shardId}.${term}.${member.replicaId}`;
      const last = before.get(key);
      const isReached = last === undefined || member.match >= last.index;
      const mark = isReached ? { index: commit, atMs: nowMs, isFirst: member.match === 0 } : last;
      this.#marks.set(key, mark);
      const behindMs = Math.round(nowMs - mark.atMs);
      return behindMs > (mark.isFirst ? 0 : usualMs) ? { behindMs, ...member } : member;
    };
    return rows.map((row) => {
      if (row.progress.every(({ match }) => match >= row.commit)) return row;
      return { ...row, progress: row.progress.map((member) => withLag(row, member)) };
    });
  }
}
