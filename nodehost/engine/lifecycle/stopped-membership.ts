/**
 * Computes the membership with which a recovery continues from a stopped replica. It starts from the membership in the
 * replica's snapshot, or from its initial members, and applies all later membership changes, committed or not.
 *
 * The exception is a removal of the replica itself that it does not know to be committed. Such a replica may have the
 * longest log that is left, so a recovery drops that one change, and keeps every other entry.
 */
import type { Crc32 } from "../../../shared/codec/crc32.js";
import {
  buildSingleEntryBlockBody,
  type EntryBlock,
  EntryType,
  entriesOf,
  sealBlock,
} from "../../../shared/raft/block.js";
import { decodeConfigChange } from "../../../shared/raft/membership-codec.js";
import type { Index } from "../../../shared/types/ids.js";
import type { Membership } from "../../../shared/types/membership.js";
import type { LogDb, RecoveredReplica } from "../../logdb/port.js";
import { applyConfigChange } from "../../rsm/index.js";

const READ_BYTES = 4 * 1024 * 1024;

/** The membership at the end of a stopped replica's log. */
export interface StoppedMembership {
  readonly membership: Membership;
  /** The index of the replica's uncommitted removal of itself, which `membership` leaves out. */
  readonly ownRemovalIndex: Index | undefined;
  /** True if the last change in the log is not known to be committed. */
  readonly hasOpenChange: boolean;
}

/** Reads a stopped replica's membership from its snapshot and its log. */
export async function readStoppedMembership(logDb: LogDb, replica: RecoveredReplica): Promise<StoppedMembership> {
  let membership = replica.snapshot?.membership ?? replica.bootstrap.initial;
  let previous = membership;
  let changedAt = 0;
  for await (const block of blocksFrom(logDb, replica, Math.max(replica.first, (replica.snapshot?.index ?? 0) + 1))) {
    if (!block.hasConfigChange) continue;
    for (const entry of entriesOf(block)) {
      if (entry.type !== EntryType.ConfigChange) continue;
      [previous, changedAt] = [membership, entry.index];
      membership = applyConfigChange(membership, decodeConfigChange(entry.cmd), entry.index).membership;
    }
  }
  // A leader appends a change only after the one before it is committed, so only the last change can be open.
  const hasOpenChange = changedAt > replica.hardState.commit;
  const removesItself = membership.removed.has(replica.replicaId) && !previous.removed.has(replica.replicaId);
  // A replica is also fenced when another member tells it that its removal is committed.
  if (hasOpenChange && removesItself && replica.fence === undefined)
    return { membership: previous, ownRemovalIndex: changedAt, hasOpenChange };
  return { membership, ownRemovalIndex: undefined, hasOpenChange };
}

/**
 * Returns the blocks that replace the log from the replica's own removal on: an empty entry in its place, and then the
 * later entries unchanged, because they may have been acknowledged. Returns no blocks if there is no such removal.
 *
 * The empty entry has the index and term of the removal, which other replicas may hold. So these blocks must be written
 * in one append with a change that begins a new lineage, which none of those replicas can join.
 */
export async function buildLogWithoutOwnRemoval(
  logDb: LogDb,
  replica: RecoveredReplica,
  { ownRemovalIndex: firstIndex }: StoppedMembership,
  crc32: Crc32,
): Promise<EntryBlock[]> {
  if (firstIndex === undefined) return [];
  const key = { replicaId: 0, incarnation: 0, sequence: 0 };
  const body = buildSingleEntryBlockBody(EntryType.Noop, key, new Uint8Array(0));
  const term = logDb.term(replica, firstIndex) ?? 0;
  const blocks = [sealBlock(body, { shardId: replica.shardId, firstIndex, term }, crc32)];
  for await (const block of blocksFrom(logDb, replica, firstIndex + 1)) blocks.push(block);
  return blocks;
}

async function* blocksFrom(logDb: LogDb, replica: RecoveredReplica, first: Index): AsyncGenerator<EntryBlock> {
  let next = first;
  while (next <= replica.last) {
    for (const block of await logDb.read(replica, next, replica.last, READ_BYTES)) {
      next = block.last + 1;
      yield block;
    }
  }
}
