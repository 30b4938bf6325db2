/**
 * Replays the frames (writes of the log) that wal-scanner.ts finds, and decides for each replica whether its log is
 * complete.
 *
 * Each record points back to the frame that holds the same replica's previous record. Replay has two kinds of doubt:
 * - A replica is "broken" if one of its records is missing. For example, its record in frame 9 points back to frame 7,
 *   but its last replayed record was in frame 5.
 * - If frames of unknown content are lost, every replica is "unproven" until a later record or checkpoint shows that it
 *   lost nothing.
 *
 * A later checkpoint frame repairs a replica if the replica's lost records precede the checkpoint and are not needed
 * any more.
 */
import { MalformedError } from "../../shared/codec/bytes.js";
import type { ReplicaKey } from "./port.js";
import type { RecoveredBlocks } from "./recovered-blocks.js";
import { FrameKind, type FrameTocEntry } from "./wal-format.js";
import {
  type DecodedUpdate,
  decodeBootstrap,
  decodeSnapshotMeta,
  decodeUpdate,
  type ReplicaCheckpoint,
  readReplicaCheckpoint,
} from "./wal-record.js";
import { type RemovedReplicaSet, WalReplica, WalReplicaTable, type WalSegment } from "./wal-replica.js";

/** A frame (one write of the log) with valid checksums. */
export interface VerifiedFrame {
  readonly kind: FrameKind;
  readonly sequence: number;
  readonly segment: WalSegment;
  /** The bytes of the whole segment, which are valid only during the call. */
  readonly bytes: Uint8Array;
  /** The offset of the frame's body in `bytes`. */
  readonly bodyAt: number;
  readonly toc: readonly FrameTocEntry[];
}

/** Frames (writes of the log) that were durable once and cannot be read. */
export interface LostFrames {
  readonly what: string;
  /** The tables of contents of the lost frames, as far as they are still readable. */
  readonly named: readonly { readonly kind: FrameKind; readonly toc: readonly FrameTocEntry[] }[];
  /** True if some of the lost frames could not be identified. */
  readonly unknown: boolean;
}

interface Doubt {
  broken: string | undefined;
  unproven: string | undefined;
}

/** Rebuilds the state of all replicas from the log's frames during recovery, and decides which replicas are damaged. */
export class WalReplay {
  readonly table = new WalReplicaTable();
  /** Removed replicas, from the checkpoint store and from the frames. */
  readonly removed: RemovedReplicaSet;
  /** Removed replicas whose removal is so far recorded only in frames, and not yet in the checkpoint store. */
  readonly removedNow: ReplicaKey[] = [];
  /**
   * Set if a whole replica may be missing from `table`, because its only record may have been in lost frames. The
   * string describes those frames. A later checkpoint frame clears it, because a checkpoint lists all replicas.
   */
  incomplete: string | undefined;
  readonly #copies: RecoveredBlocks | undefined;
  readonly #doubts = new Map<WalReplica, Doubt>();

  constructor(removed: RemovedReplicaSet, copies?: RecoveredBlocks) {
    this.#copies = copies;
    this.removed = removed;
  }

  frame(frame: VerifiedFrame): void {
    if (frame.kind === FrameKind.Data) for (const entry of frame.toc) this.#record(frame, entry);
    if (frame.kind === FrameKind.Checkpoint) this.#checkpoint(frame);
  }

  lost(lost: LostFrames): void {
    for (const { kind, toc } of lost.named) {
      for (const key of toc) {
        // A lost checkpoint does not matter to a replica whose state is known from other frames.
        if (this.removed.has(key) || (kind === FrameKind.Checkpoint && this.table.get(key) !== undefined)) continue;
        this.#doubt(this.#replica(key)).broken = `its record is lost in ${lost.what}`;
      }
    }
    if (!lost.unknown) return;
    this.incomplete = lost.what;
    for (const replica of this.table.values()) {
      this.#doubt(replica).unproven = `a record of it may be lost in ${lost.what}`;
    }
  }

  /**
   * Decides which replicas are damaged. Damaged replicas drop their entries, so that they do not block the reuse of
   * segments.
   */
  finish(): void {
    for (const replica of [...this.table.values()]) {
      if (this.removed.has(replica)) {
        this.table.remove(replica);
        continue;
      }
      const damage = replica.damage ?? this.#judge(replica);
      if (damage === undefined) continue;
      replica.damage = damage;
      const { first, last, precedingTerm } = replica.log;
      replica.log.adopt(first, last, precedingTerm);
    }
  }

  #judge(replica: WalReplica): string | undefined {
    const doubt = this.#doubts.get(replica);
    if (doubt?.broken !== undefined) return doubt.broken;
    const { commit } = replica.hardState;
    if (commit > replica.log.last) return `commit ${commit} is above the last index ${replica.log.last}`;
    const hole = replica.log.hole();
    if (hole !== undefined) return `entry ${hole} is in no readable frame`;
    if (replica.bootstrapBytes.length === 0) return "its bootstrap record is in no readable frame";
    return doubt?.unproven;
  }

  #doubt(replica: WalReplica): Doubt {
    return this.#doubts.getOrInsertComputed(replica, () => ({ broken: undefined, unproven: undefined }));
  }

  #replica(key: ReplicaKey): WalReplica {
    const found = this.table.get(key);
    if (found !== undefined) return found;
    const replica = new WalReplica(key);
    this.table.add(replica);
    return replica;
  }

  #record(frame: VerifiedFrame, entry: FrameTocEntry): void {
    if (this.removed.has(entry)) return;
    const replica = this.#replica(entry);
    const doubt = this.#doubts.get(replica);
    if (entry.previousSequence !== replica.lastSequence) {
      const expected = `after frame ${replica.lastSequence}, frame ${frame.sequence} follows`;
      this.#doubt(replica).broken ??= `${expected} on frame ${entry.previousSequence} in its chain`;
    } else if (doubt !== undefined) doubt.unproven = undefined;
    replica.lastSequence = frame.sequence;
    try {
      this.#apply(replica, decodeUpdate(frame.bytes, frame.bodyAt + entry.offset, entry.length), frame);
    } catch (error) {
      if (!(error instanceof MalformedError)) throw error;
      this.#doubt(replica).broken ??= `its record in frame ${frame.sequence} does not parse: ${error.message}`;
    }
  }

  #apply(replica: WalReplica, update: DecodedUpdate, { segment, sequence, bytes }: VerifiedFrame): void {
    if (update.remove) {
      this.#remove(replica);
      return;
    }
    if (update.relocated) {
      for (const { first, last, term, offset, length } of update.blocks) {
        if (replica.placeRange({ first, last, term, segment, offset, length })) continue;
        this.#doubt(replica).broken ??= `frame ${sequence} moves entries [${first}, ${last}], which it does not have`;
      }
      return;
    }
    if (update.bootstrap !== undefined) {
      // Decode the record first, which throws if it is invalid, so that an invalid record is not stored. Then store a
      // copy, because the next segment overwrites these bytes.
      decodeBootstrap(update.bootstrap);
      replica.bootstrapBytes = Buffer.from(update.bootstrap);
    }
    if (update.snapshot !== undefined) {
      const meta = decodeSnapshotMeta(update.snapshot);
      replica.snapshot = meta;
      replica.snapshotBytes = Buffer.from(update.snapshot);
      if (update.reset) replica.log.reset(meta.index, meta.term);
    }
    for (const { first, last, term, offset, length } of update.blocks) {
      replica.addRange({
        first,
        last,
        term,
        segment,
        offset,
        length,
        copyAt: this.#copies?.add(bytes, offset, length),
      });
    }
    if (update.hardState !== undefined) replica.hardState = update.hardState;
    if (update.compactTo !== undefined) replica.log.compact(update.compactTo, update.compactTerm);
    if (update.fence !== undefined) replica.fence = update.fence;
  }

  #remove(replica: WalReplica): void {
    this.removed.add(replica);
    this.removedNow.push({ shardId: replica.shardId, replicaId: replica.replicaId });
    this.table.remove(replica);
    this.#doubts.delete(replica);
  }

  #checkpoint(frame: VerifiedFrame): void {
    this.incomplete = undefined;
    const listed = new Set<WalReplica>();
    for (const entry of frame.toc) {
      if (this.removed.has(entry)) continue;
      const replica = this.#replica(entry);
      listed.add(replica);
      const row = readReplicaCheckpoint(frame.bytes, frame.bodyAt + entry.offset, entry.length);
      const doubt = this.#doubts.get(replica);
      const same = replica.lastSequence === entry.previousSequence && doubt?.broken === undefined;
      if (same && agrees(replica, row)) {
        if (doubt !== undefined) doubt.unproven = undefined;
      } else this.#adopt(replica, row, entry.previousSequence);
      replica.damage = row.damage;
    }
    for (const replica of [...this.table.values()]) {
      if (listed.has(replica)) continue;
      // The checkpoint does not list this replica, and only a removal takes a replica out of the log. If the replica
      // may have lost records, its removal must have been in a lost frame. Otherwise the replica is broken.
      if (this.#doubts.get(replica) !== undefined) this.#remove(replica);
      else this.#doubt(replica).broken = `the checkpoint in frame ${frame.sequence} does not know it`;
    }
  }

  /**
   * Replaces the replica's replayed state, which is incomplete, by the checkpoint's state. Replay continues from there.
   */
  #adopt(replica: WalReplica, row: ReplicaCheckpoint, lastSequence: number): void {
    if (row.bootstrap.length > 0) decodeBootstrap(row.bootstrap);
    replica.bootstrapBytes = row.bootstrap;
    replica.hardState = row.hardState;
    replica.snapshot = row.snapshot.length === 0 ? undefined : decodeSnapshotMeta(row.snapshot);
    replica.snapshotBytes = row.snapshot;
    replica.fence = row.fence;
    replica.log.adopt(row.first, row.last, row.precedingTerm);
    replica.lastSequence = lastSequence;
    this.#doubts.delete(replica);
  }
}

function agrees(replica: WalReplica, row: ReplicaCheckpoint): boolean {
  const { log, hardState } = replica;
  return (
    replica.fence === row.fence &&
    log.first === row.first &&
    log.last === row.last &&
    log.precedingTerm === row.precedingTerm &&
    hardState.term === row.hardState.term &&
    hardState.vote === row.hardState.vote &&
    hardState.commit === row.hardState.commit
  );
}
