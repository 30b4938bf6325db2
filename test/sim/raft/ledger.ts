/**
 * The global truth of a run, outside of all nodes: which entries are committed, the state hash at each index, which
 * snapshots exist, which requests were made and answered. Nodes crash and forget; the ledger never does.
 */
import type { PromotionResult } from "../../../nodehost/raft/types.js";
import type { Index, ReplicaId, Term } from "../../../shared/types/ids.js";
import { emptyMembership, type Membership } from "../../../shared/types/membership.js";
import { FaultCounts, type JointEvent } from "./fault-counts.js";
import type { MachineState } from "./machine.js";

export class Ledger {
  /** Highest index that any leader ever committed. */
  commit: Index = 0;
  /** Term of each committed entry; the slot is the index. */
  readonly terms: number[] = [0];
  /** Term of the leader that first committed the entry; the slot is the index. Never decreases. */
  readonly committedIn: number[] = [0];
  /** State hash after each applied index; the slot is the index. */
  readonly hashes: number[] = [0];
  /** Number of application entries that changed the machine up to each applied index; the slot is the index. */
  readonly updates: number[] = [0];
  /** Digest of an on-disk machine after each entry that it was given. */
  readonly digests = new Map<Index, number>();
  /** Index of the entry that carries a request key. */
  readonly keyIndex = new Map<number, Index>();
  /** Highest index whose request was answered. */
  acked: Index = 0;
  ackedCount = 0;
  readCount = 0;
  /** Sessions opened, session entries answered from the session table, and session entries refused. */
  sessions = 0;
  sessionRepeats = 0;
  sessionRefusals = 0;
  crashes = 0;
  readonly faults = new FaultCounts();
  readonly joint = new Map<JointEvent, number>();
  /** Index of the entry that makes every state machine fail. */
  poisonedAt: Index | undefined;
  /** Number of times a leader became quiescent. */
  rests = 0;
  /** Number of snapshots from other replicas that were restored. */
  installs = 0;
  /** Commits that needed a witness for their quorum, and empty snapshots that witnesses restored. */
  witnessCommits = 0;
  witnessInstalls = 0;
  transfersDone = 0;
  transfersAborted = 0;
  /** Non-voting members promoted by policy, and promotions that a leader gave up. */
  promoted = 0;
  promotionsGivenUp = 0;
  /** Runs that ended with the only remaining voter waiting for the vote of a removed replica (liveness.ts). */
  stranded = 0;
  /** The newest membership applied on any node. */
  membership: Membership = emptyMembership();
  /** Membership text at each config change index. */
  readonly membershipAt = new Map<Index, string>();
  readonly leaders = new Map<Term, ReplicaId>();
  /** Number of snapshots that nodes began to take of their own state. */
  snapshotCount = 0;
  /** Snapshot contents by directory name (model-disk.ts). */
  readonly snapshots = new Map<string, MachineState>();

  promotionsEnded(ends: readonly PromotionResult[]): void {
    for (const { reason } of ends) {
      if (reason === undefined) this.promoted += 1;
      else this.promotionsGivenUp += 1;
    }
  }

  get applied(): Index {
    return this.hashes.length - 1;
  }

  /**
   * Highest committed index that a leader of `term` must hold: the newest one committed by a leader of a lower term.
   */
  mustHold(term: Term): Index {
    let index = this.commit;
    while (index > 0 && (this.committedIn[index] ?? 0) >= term) index -= 1;
    return index;
  }
}
