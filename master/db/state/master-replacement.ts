/**
 * Records that the leading master is replacing another master with a new one at the same address
 * (master/members/empty-masters.ts). If the leadership changes after the old member is removed and before the new
 * member is added, only this record tells the next leader that a member at this address must be added.
 */
import type { ByteReader, ByteWriter } from "../../../shared/codec/bytes.js";
import type { ReplicaId } from "../../../shared/types/ids.js";

/** The record of a replacement: a master has lost its data, and a new master at the same address takes its place. */
export interface MasterReplacement {
  readonly raftAddress: string;
  /** The member whose data is lost. */
  readonly oldId: ReplicaId;
  /**
   * The id for the new master: the next unused replica id at the time when the replacement began. The replacement is
   * over as soon as this id is used, that is, once a current or former member has it. That holds even if the id went to
   * a master at another address.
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
