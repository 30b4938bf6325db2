/**
 * The state that the log keeps in memory for each replica: its term, vote and indexes, small encoded records, and the
 * positions of its blocks. Records are decoded only on request, because a host may have tens of thousands of replicas.
 *
 * Invariant: this state changes only after the frame with the change is durable.
 */
import { assert } from "../../shared/assert.js";
import type { FileHandle } from "../../shared/files/port.js";
import type { HardState, SnapshotMeta } from "../../shared/raft/message.js";
import type { ReplicaId, ShardId } from "../../shared/types/ids.js";
import { emptyMembership } from "../../shared/types/membership.js";
import type { BootstrapRecord, FenceReason, RecoveredReplica, ReplicaKey } from "./port.js";
import type { ProjectedRaftState } from "./raft-invariants.js";
import { type LogRange, ReplicaLog } from "./replica-log.js";
import type { SegmentIdentity } from "./wal-format.js";
import { decodeBootstrap, type ReplicaCheckpoint } from "./wal-record.js";

/** One segment file in use. */
export interface WalSegment extends SegmentIdentity {
  readonly fileName: string;
  readonly length: number;
  /** undefined if the file is missing, which recovery reports. */
  readonly handle: FileHandle | undefined;
  /**
   * Number of the segment's ranges (stored blocks) that have live entries. An entry is live while it is in a replica's
   * log. The segment may be released when this number is 0 and all older segments are released.
   */
  liveRanges: number;
  /** Total size of the blocks with live entries. */
  liveBytes: number;
  /** Total size of all blocks ever stored in the segment. */
  placedBytes: number;
  /** The part of `placedBytes` that was moved into this segment from older segments. */
  movedBytes: number;
  /** True if part of the segment could not be read. The segment then gets no more frames, and is not reused. */
  damaged: boolean;
}

/** One stored block of a replica's entries, with its position in a segment file. */
export interface WalBlockLocation extends LogRange {
  readonly segment: WalSegment;
  /** Position of the block's bytes in the segment. */
  readonly offset: number;
  /** Position of the block in `RecoveredBlocks`. */
  readonly copyAt?: number | undefined;
}

const NO_BYTES = new Uint8Array(0);

const NO_BOOTSTRAP: BootstrapRecord = {
  join: true,
  kind: "memory",
  app: "",
  initial: emptyMembership(),
  config: "",
};

/** The state that the write-ahead log keeps in memory for one replica, including the positions of its blocks. */
export class WalReplica implements ReplicaKey {
  readonly shardId: ShardId;
  readonly replicaId: ReplicaId;
  bootstrapBytes: Uint8Array = NO_BYTES;
  hardState: HardState = { term: 0, vote: 0, commit: 0 };
  snapshot: SnapshotMeta | undefined;
  snapshotBytes: Uint8Array = NO_BYTES;
  readonly log: ReplicaLog<WalBlockLocation>;
  /** Sequence of the frame with the replica's newest record. */
  lastSequence = 0;
  damage: string | undefined;
  fence: FenceReason | undefined;
  /** Scratch state for preparing one append (see update-check.ts); `planSerial` identifies that append. */
  readonly plan: ProjectedRaftState = {
    exists: false,
    removed: false,
    damage: undefined,
    first: 1,
    last: 0,
    hardState: this.hardState,
    snapshotIndex: 0,
  };
  planSerial = 0;

  constructor(key: ReplicaKey) {
    this.shardId = key.shardId;
    this.replicaId = key.replicaId;
    this.log = new ReplicaLog((range) => this.#rangeDropped(range));
  }

  /** Total size of the blocks in the replica's log. */
  get liveBytes(): number {
    return this.log.bytes;
  }

  addRange(range: WalBlockLocation): void {
    this.#rangePlaced(range);
    this.log.append(range);
  }

  /** Records the new position of entries that have been moved. Returns false if the log has no such range. */
  placeRange(range: WalBlockLocation): boolean {
    const placed = this.log.place(range);
    if (!placed) return false;
    this.#rangePlaced(range);
    range.segment.movedBytes += range.length;

    return true;
  }

  get bootstrap(): BootstrapRecord {
    return this.bootstrapBytes.length === 0 ? NO_BOOTSTRAP : decodeBootstrap(this.bootstrapBytes);
  }

  /** Returns the replica's current state. Its bootstrap record is decoded only when the caller reads `bootstrap`. */
  recovered(): RecoveredReplica {
    const { shardId, replicaId, hardState, snapshot, damage, fence } = this;
    const { first, last, precedingTerm } = this.log;
    const bootstrap = (): BootstrapRecord => this.bootstrap;
    const found: RecoveredReplica = {
      shardId,
      replicaId,
      get bootstrap() {
        return bootstrap();
      },
      hardState,
      snapshot,
      first,
      last,
      precedingTerm,
      damage,
    };
    return fence === undefined ? found : Object.assign(found, { fence });
  }

  row(): ReplicaCheckpoint {
    const { first, last, precedingTerm } = this.log;
    const { hardState, bootstrapBytes: bootstrap, snapshotBytes: snapshot, damage, fence } = this;
    return { hardState, first, last, precedingTerm, bootstrap, snapshot, damage, fence };
  }

  #rangePlaced({ segment, length }: WalBlockLocation): void {
    segment.liveRanges += 1;
    segment.liveBytes += length;
    segment.placedBytes += length;
  }

  #rangeDropped({ segment, length }: WalBlockLocation): void {
    // A count that is too low would release a segment that still has live entries.
    assert(segment.liveRanges > 0 && segment.liveBytes >= length, "a dropped block was counted as live");
    segment.liveRanges -= 1;
    segment.liveBytes -= length;
  }
}

/** Replicas by shard and id. The list per shard is short, because a host rarely runs two replicas of one shard. */
export class WalReplicaTable {
  readonly #shards = new Map<ShardId, WalReplica[]>();
  #count = 0;

  get count(): number {
    return this.#count;
  }

  get(key: ReplicaKey): WalReplica | undefined {
    const list = this.#shards.get(key.shardId);
    if (list === undefined) return undefined;
    for (const replica of list) if (replica.replicaId === key.replicaId) return replica;
    return undefined;
  }

  add(replica: WalReplica): void {
    this.#shards.getOrInsert(replica.shardId, []).push(replica);
    this.#count += 1;
  }

  /** Removes the replica with all its entries. */
  remove(replica: WalReplica): void {
    const list = this.#shards.get(replica.shardId);
    if (list?.includes(replica) !== true) return;
    const rest = list.filter((r) => r !== replica);
    if (rest.length > 0) this.#shards.set(replica.shardId, rest);
    else this.#shards.delete(replica.shardId);
    this.#count -= 1;
    replica.log.reset(0, 0);
  }

  *values(): Generator<WalReplica> {
    for (const list of this.#shards.values()) yield* list;
  }
}

/** The set of replicas whose data was removed from the log. */
export class RemovedReplicaSet {
  readonly #keys = new Map<string, ReplicaKey>();

  get size(): number {
    return this.#keys.size;
  }

  has(key: ReplicaKey): boolean {
    return this.#keys.has(replicaMapKey(key));
  }

  add(key: ReplicaKey): void {
    this.#keys.set(replicaMapKey(key), { shardId: key.shardId, replicaId: key.replicaId });
  }

  list(): ReplicaKey[] {
    return [...this.#keys.values()];
  }
}

/** Formats a replica's ids as "shard/replica", for use as the key of a Map. */
export function replicaMapKey(key: ReplicaKey): string {
  return `${key.shardId}/${key.replicaId}`;
}
