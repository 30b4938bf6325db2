/**
 * Reads the log of one replica, for auditing and for feeding other systems.
 *
 * Invariants: a reader only returns committed and durable entries, and it stops working when its replica stops, even if
 * the replica is started again.
 *
 * A reader does not keep entries from being compacted: a reader that falls too far behind gets DL_ERR_OUT_OF_RANGE. The
 * allowed lag should be a known number of entries, whatever their size. So once a replica has a reader, the size of its
 * log in bytes no longer triggers snapshots.
 */

import type { Env } from "../../../shared/env/env.js";
import { OpError } from "../../../shared/errors.js";
import { CALL_OPTIONS, SIGNAL_OPTIONS } from "../../../shared/input/option-table.js";
import { type Entry, EntryType } from "../../../shared/raft/block.js";
import type { Index, ReplicaId, ShardId, Term } from "../../../shared/types/ids.js";
import type { Membership } from "../../../shared/types/membership.js";
import { type LogQueryResult, readableLogRangeOf } from "../../engine/index.js";
import type { LogDb } from "../../logdb/port.js";
import type { CallOptions } from "../options/call-options.js";
import { DEFAULT_RTT_MS } from "../options/options.js";
import type { ShardCalls } from "./shard-calls.js";
import { sleepUnlessCanceled } from "./waiting.js";

const FOLLOW_BYTES = 1024 * 1024;

/** The durable Raft state of a replica, and its applied membership. */
export interface LogState {
  readonly term: Term;
  /** The replica that this replica voted for in `term`; 0 if none. */
  readonly vote: ReplicaId;
  readonly commitIndex: Index;
  readonly membership: Membership;
}

/** The newest snapshot of a replica. */
export interface SnapshotInfo {
  readonly index: Index;
  readonly term: Term;
  readonly membership: Membership;
  readonly sizeBytes: number;
}

export interface LogReaderContext {
  readonly calls: ShardCalls;
  readonly logDb: Pick<LogDb, "term">;
  readonly env: Env;
  /** Interval at which `follow` checks for new entries. */
  readonly rttMs: number | undefined;
}

/** Reads the committed and durable log entries of one replica. */
export class LogReader {
  readonly shardId: ShardId;
  readonly replicaId: ReplicaId;
  readonly #context: LogReaderContext;

  /** @internal Throws DL_ERR_SHARD_NOT_FOUND or DL_ERR_REPLICA_FENCED. */
  constructor(context: LogReaderContext, shardId: ShardId) {
    const replica = context.calls.running(shardId);
    replica.snapshotter.hasLogReader = true;
    this.shardId = shardId;
    this.replicaId = replica.replicaId;
    this.#context = { ...context, calls: context.calls.only(replica) };
  }

  /** The log has the entries from `firstIndex` (inclusive) to `lastIndex` (exclusive). */
  range(): { readonly firstIndex: Index; readonly lastIndex: Index } {
    return readableLogRangeOf(this.#replica);
  }

  /** The durable Raft state of the replica, and its applied membership. */
  state(): LogState {
    const { term, vote, commit: commitIndex, membership } = this.#replica.raft.status();
    return { term, vote, commitIndex, membership };
  }

  /**
   * Returns the term of the entry at `index`, or undefined if the entry is not in the log. This also works for the
   * entry just before `firstIndex`.
   */
  term(index: Index): Term | undefined {
    const { firstIndex, lastIndex } = this.range();
    return index < firstIndex - 1 || index >= lastIndex ? undefined : this.#context.logDb.term(this, index);
  }

  /** Like `NodeHost.queryRaftLog`. */
  async entries(firstIndex: Index, lastIndex: Index, maxBytes: number, options?: CallOptions): Promise<LogQueryResult> {
    CALL_OPTIONS.check("entries", options);
    return await this.#context.calls.queryLog(this.shardId, { firstIndex, lastIndex, maxBytes }, options);
  }

  /** The newest snapshot of the replica; undefined if it has none. */
  snapshot(): SnapshotInfo | undefined {
    const { newest } = this.#replica.snapshotter;
    if (newest === undefined) return undefined;
    const { index, term, membership, sizeBytes } = newest;
    return { index, term, membership, sizeBytes };
  }

  /**
   * Yields every entry from `firstIndex` on as soon as this replica has applied it, until `signal` aborts
   * (DL_ERR_CANCELED) or the caller leaves the loop. Only the commands that the state machine got have the type
   * `Application`. A session's other entries, such as a retry of an applied command, are yielded as empty no-ops.
   *
   * Throws DL_ERR_OUT_OF_RANGE if the next entry is compacted: continue from a snapshot, or query the state machine.
   * Throws DL_ERR_SHARD_NOT_FOUND when the replica was stopped.
   */
  async *follow(firstIndex: Index, options: Pick<CallOptions, "signal"> = {}): AsyncGenerator<Entry, void, undefined> {
    SIGNAL_OPTIONS.check("follow", options);
    const { env, rttMs = DEFAULT_RTT_MS } = this.#context;
    for (let next = firstIndex; ;) {
      const { firstIndex: first, lastIndex } = this.range();
      const last = Math.min(lastIndex, Math.max(first, this.#replica.rsm.applied + 1));
      if (next >= last) {
        await sleepUnlessCanceled(env, rttMs, options.signal);
        continue;
      }
      const { code, entries } = await this.entries(next, last, FOLLOW_BYTES, options);
      if (code === "outOfRange" && next < this.range().firstIndex) {
        const what = `index ${next} of shard ${this.shardId} is compacted, the log begins at ${first}`;
        throw new OpError("DL_ERR_OUT_OF_RANGE", what);
      }
      yield* entries.map((entry) => this.#asApplied(entry));
      next = (entries.at(-1)?.index ?? next - 1) + 1;
    }
  }

  #asApplied(entry: Entry): Entry {
    const { seal, skipped } = this.#replica.rsm;
    if (entry.type !== EntryType.Application) return entry;
    const isAfterSeal = seal.sealedAt !== 0 && entry.index > seal.sealedAt;
    if (entry.session === undefined && seal.split === undefined && !isAfterSeal) return entry;
    const isSkipped = isAfterSeal || skipped?.has(entry.index);
    if (isSkipped === undefined) {
      const what = `this replica no longer knows whether index ${entry.index} of shard ${this.shardId} was applied`;
      throw new OpError("DL_ERR_OUT_OF_RANGE", `${what}: continue from its newest snapshot`);
    }
    return isSkipped ? { ...entry, type: EntryType.Noop, session: undefined, cmd: new Uint8Array(0) } : entry;
  }

  get #replica() {
    return this.#context.calls.running(this.shardId);
  }
}
