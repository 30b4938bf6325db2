/**
 * Records that the leading master is replacing another master, so that the next leader can continue. Shard 0 has two
 * such records:
 * - `masterReplacement`: a master has lost its data, and a new one takes its address (master/members/empty-master-replacer.ts).
 *   Once the old member is removed, only this record says that a member at this address must be added.
 * - `requestedReplacement`: an operator has asked for a master at another address
 *   (master/members/requested-master-replacer.ts).
 */
import { type Infer, record, text, u64 } from "../../../shared/codec/record.js";

/** The record of a replacement of one master by another. */
export const MasterReplacement = record({
  /** The address of the new master. */
  raftAddress: text,
  /** The member that is replaced. */
  oldId: u64,
  /**
   * The id for the new master: the next unused replica id at the time when the replacement began. The replacement of a
   * master without data is over as soon as this id is used, that is, once a current or former member has it. That holds
   * even if the id went to a master at another address.
   */
  newId: u64,
  /** The lineage of shard 0 when the replacement began. A recovery of shard 0 ends the replacement. */
  lineage: u64,
});
export type MasterReplacement = Infer<typeof MasterReplacement>;
