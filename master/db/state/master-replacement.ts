/**
 * Records that the leading master is replacing another master, so that the next leader can continue. Shard 0 has two
 * such records:
 * - `masterReplacement`: a master has lost its data, and a new one takes its address (master/members/empty-master-replacer.ts).
 *   Once the old member is removed, only this record says that a member at this address must be added.
 * - `requestedReplacement`: an operator has asked for a master at another address
 *   (master/members/requested-master-replacer.ts).
 */
import type { ByteReader, ByteWriter } from "../../../shared/codec/bytes.js";
import type { ReplicaId } from "../../../shared/types/ids.js";

/** The record of a replacement of one master by another. */
export interface MasterReplacement {
  /** The address of the new master. */
  readonly raftAddress: string;
  /** The member that is replaced. */
  readonly oldId: ReplicaId;
  /**
   * The id for the new master: the next unused replica id at the time when the replacement began. The replacement of a
   * master without data is over as soon as this id is used, that is, once a current or former member has it. That holds
   * even if the id went to a master at another address.
   */
  readonly newId: ReplicaId;
  /** The lineage of shard 0 when the replacement began. A recovery of shard 0 ends the replacement. */
  readonly lineage: number;
}

export function writeMasterReplacement(w: ByteWriter, { raftAddress, oldId, newId, lineage }: MasterReplacement): void {
  w.text(raftAddress).u64(oldId).u64(newId).u64(lineage);
}

export function readMasterReplacement(r: ByteReader): MasterReplacement {
  return { raftAddress: r.text(), oldId: r.u64(), newId: r.u64(), lineage: r.u64() };
}
