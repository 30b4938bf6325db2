/** The phases and the new shards of a split, as hosts and masters exchange them. */
import { OpError, type Outcome } from "../errors.js";
import type { ReplicaId, ShardId } from "./ids.js";
import type { Membership } from "./membership.js";

/**
 * The phases of a shard in a split. A phase is stored and sent as its position in this list, so new phases must be
 * added at the end.
 */
export const SPLIT_PHASES = ["open", "draining", "sealed", "retired", "born", "preparing", "incomplete"] as const;

/** A shard's phase in a split; see docs/internals/splitting.md. A shard accepts commands only in the phases "open" and "preparing". */
export type SplitPhase = (typeof SPLIT_PHASES)[number];

/**
 * Where a custom or key-value state machine keeps its state. "diskOfUnknownSize" means that it lacks `getSizeBytes`. The size
 * of its directory does not fall when it drops keys, so it is not split for its size. The position in this list is sent.
 */
export const SPLIT_MACHINES = [undefined, "memory", "disk", "diskOfUnknownSize"] as const;

/** A shard's role in a split, according to the entries that a replica has applied. */
export interface SplitReport {
  /**
   * The id of the latest split that this replica knows of; 0 if there was none. That is either the split that created
   * the shard, or a split of this shard of which the replica has applied a step (freeze, thaw or retire).
   */
  readonly splitId: number;
  readonly phase: SplitPhase;
  /**
   * The new shards. Set only in the phase "retired", so that the masters can rebuild their record of the split if they
   * lose that record.
   */
  readonly children?: readonly ChildSlots[];
  /** Where the state machine keeps its state. Absent for objects. */
  readonly machine?: (typeof SPLIT_MACHINES)[number];
}

/**
 * One of the new shards of a split. Keys are hashed to slots, and this shard gets the original shard's slots from
 * `firstSlot` up to the `firstSlot` of the next child.
 */
export interface ChildSlots {
  readonly shardId: ShardId;
  readonly firstSlot: number;
}

/** The replica of a new shard that a split makes on one host. */
export interface NewChild {
  readonly shardId: ShardId;
  readonly replicaId: ReplicaId;
  readonly membership: Membership;
  /** The new shard's range of slots, including both ends. */
  readonly firstSlot: number;
  readonly lastSlot: number;
  /** True if this replica starts an election immediately. The other replicas wait for an election timeout. */
  readonly leadsFirst: boolean;
}

/**
 * The error of a retired shard of a custom or key-value state machine. With this code, a client's keyspace looks for the key's
 * new shard.
 */
export function shardWasSplitError(shardId: ShardId, outcome: Outcome = "rejected"): OpError {
  const what = `shard ${shardId} was split: call its keyspace, with a key`;
  return new OpError("DL_ERR_SHARD_SEALED", what, { outcome, fields: { reason: "wasSplit" } });
}
