/**
 * Computes the membership of a stopped replica at the end of its log. It starts from the membership in the replica's
 * snapshot, or from its initial members, and applies all later membership changes, committed or not.
 */
import { EntryType, entriesOf } from "../../../shared/raft/block.js";
import { decodeConfigChange } from "../../../shared/raft/membership-codec.js";
import type { Membership } from "../../../shared/types/membership.js";
import type { LogDb, RecoveredReplica } from "../../logdb/port.js";
import { applyConfigChange } from "../../rsm/index.js";

const READ_BYTES = 4 * 1024 * 1024;

/** Resolves to a stopped replica's membership after all changes in its log, committed or not. */
export async function readMembershipAtLogEnd(logDb: LogDb, replica: RecoveredReplica): Promise<Membership> {
  let membership = replica.snapshot?.membership ?? replica.bootstrap.initial;
  let next = Math.max(replica.first, (replica.snapshot?.index ?? 0) + 1);
  while (next <= replica.last) {
    for (const block of await logDb.read(replica, next, replica.last, READ_BYTES)) {
      next = block.last + 1;
      if (!block.hasConfigChange) continue;
      for (const entry of entriesOf(block)) {
        if (entry.type !== EntryType.ConfigChange) continue;
        membership = applyConfigChange(membership, decodeConfigChange(entry.cmd), entry.index).membership;
      }
    }
  }
  return membership;
}
