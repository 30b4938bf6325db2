/**
 * Asserts that an update keeps what a Raft replica has promised to its peers. The Raft core follows these rules itself,
 * but the engine queues and merges its updates, and the offline tools write updates without a core. This is the last
 * place that sees an update before it becomes durable.
 *
 * Recovery does not assert anything. It reports a log that breaks a rule as damaged (wal-replay.ts).
 */
import { AssertionError } from "../../shared/assert.js";
import type { HardState } from "../../shared/raft/message.js";
import type { Index } from "../../shared/types/ids.js";
import type { LogUpdate } from "./port.js";
import { describeReplicaKey, type ProjectedLogState } from "./update-check.js";

/** The state of a replica after the updates of an append that were checked so far. */
export interface ProjectedRaftState extends ProjectedLogState {
  hardState: HardState;
  /** The index of the newest snapshot, or 0 if there is none. */
  snapshotIndex: Index;
}

/**
 * Throws an AssertionError if the update breaks a rule, and otherwise applies it to `plan`. The bounds in `plan` must
 * already include the update (see `checkAndProjectLogUpdate`).
 */
export function assertAndProjectRaftState(plan: ProjectedRaftState, update: LogUpdate): void {
  const before = plan.hardState;
  const { hardState = before, snapshot, blocks } = update;
  if (hardState.term < before.term) throw violation(update, "the stored term never decreases");
  if (hardState.term === before.term && before.vote !== 0 && hardState.vote !== before.vote) {
    throw violation(update, "a stored vote never changes within its term");
  }
  // A snapshot contains only committed entries, and it may be recorded before their commit index is.
  const committed = Math.max(before.commit, plan.snapshotIndex);
  if (snapshot?.reset === true && snapshot.meta.index < committed) {
    throw violation(update, "a snapshot that replaces the log covers all committed entries");
  }
  if (blocks !== undefined) {
    for (const block of blocks) {
      if (block.first <= committed) throw violation(update, "committed entries are never overwritten");
      if (block.term > hardState.term) throw violation(update, "no entry is stored before its term");
    }
  }
  if (hardState.commit > plan.last) throw violation(update, "the commit index is within the log");
  plan.hardState = hardState;
  if (snapshot === undefined && update.compactTo === undefined) return;
  plan.snapshotIndex = snapshot?.meta.index ?? plan.snapshotIndex;
  if (plan.first > plan.snapshotIndex + 1) throw violation(update, "a snapshot covers all compacted entries");
}

function violation(update: LogUpdate, rule: string): AssertionError {
  return new AssertionError(`${rule} (${describeReplicaKey(update)})`);
}
