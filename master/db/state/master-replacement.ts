/**
 * The record with which a leading master announces that it replaces a master at the same address
 * (master/members/empty-masters.ts). Between the removal of the old member and the addition of the new one, only this
 * record tells the next leader that the address is wanted.
 */
import type { ByteReader, ByteWriter } from "../../../shared/codec/bytes.js";
import type { ReplicaId } from "../../../shared/types/ids.js";

export interface MasterReplacement {
  readonly raftAddress: string;
  /** The member whose data is lost. */
  readonly oldId: ReplicaId;
  /**
   * The next unused replica id when the replacement began. Once any member has had it, the new master has been added.
   */
  readonly newId: ReplicaId;
  /** Lineage of shard 0. A recovery ends the replacement. */
  readonly lineage: number;
}

export function writeReplacement(w: ByteWriter, { raftAddress, oldId, newId, lineage }: MasterReplacement): void {
  w.text(raftAddress).u64(oldId).u64(newId).u64(lineage);
}

export function readReplacement(r: ByteReader): MasterReplacement {
  return { raftAddress: r.text(), oldId: r.u64(), newId: r.u64(), lineage: r.u64() };
}
