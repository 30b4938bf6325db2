/** The masters' requests to hosts as plain types. Their encoding is in proto/control.proto and shared/wire. */

import type { DataSetId, HostId, Index, ReplicaId, ShardId, Target, Term } from "./ids.js";
import type { RegistryHost } from "./registry.js";
import type { LogEnd } from "./replica-report.js";
import type { AssignedLimits } from "./shard-limits.js";
import type { ChildSlots, NewChild } from "./split.js";

/** Settings with which a host must run the replicas of a shard. */
export interface ReplicaSettings {
  readonly electionTicks: number;
  readonly heartbeatTicks: number;
  /** Number of applied entries between automatic snapshots; 0 turns them off. */
  readonly snapshotEntries: number;
  readonly compactionOverhead: number;
}

/**
 * The values that a host checks before it executes a master's request. The check rejects requests that are outdated, or
 * that are meant for another host or incarnation. On a mismatch the host answers DL_ERR_FENCED.
 */
export interface RequestFence {
  readonly deploymentId: number;
  /**
   * The lineage of shard 0. A host remembers the highest pair of `masterLineage` and `masterTerm` that it has seen, and
   * refuses requests with a lower pair.
   */
  readonly masterLineage: number;
  /** The term of shard 0. */
  readonly masterTerm: Term;
  readonly hostId: HostId;
  readonly incarnation: number;
  readonly dataSetId: DataSetId;
  /** Time after receipt within which the host may start the request, in milliseconds. */
  readonly ttlMs: number;
}

/**
 * Tells the masters which kinds of requests a host understands. Hosts report this value as `controlLevel`.
 *
 * A host cannot decode an unknown kind of request. So adding a kind requires raising this level, and masters must send
 * the new kind only to hosts that report the new level. At present the levels do not differ: all older versions that
 * may run alongside this version report this value too.
 */
export const HOST_REQUEST_PROTOCOL_LEVEL = 5;

/** What a master asks a host to do with a replica. */
export type HostAction =
  /** First start of an initial member. */
  | {
      readonly kind: "create";
      readonly replicaId: ReplicaId;
      readonly app: string;
      readonly settings: ReplicaSettings;
      readonly initial: ReadonlyMap<ReplicaId, Target>;
    }
  /** First start of a member that was added later. */
  | { readonly kind: "join"; readonly replicaId: ReplicaId; readonly app: string; readonly settings: ReplicaSettings }
  /**
   * Restarts a replica that has data on this host. A running replica is not affected, unless its state machine hangs in
   * an update and can be replaced (`ApplyTrouble.canRestart`). In that case the replica is stopped, and started again.
   */
  | { readonly kind: "restart"; readonly replicaId: ReplicaId }
  /** First start of a witness. */
  | { readonly kind: "joinWitness"; readonly replicaId: ReplicaId; readonly settings: ReplicaSettings }
  /**
   * Recovers from a loss of quorum: the replica becomes the only member, with lineage + 1. The request is refused if
   * the replica's log does not end at `logEnd`, because a changed log shows that the shard has had a quorum again.
   */
  | {
      readonly kind: "goOnAlone";
      readonly replicaId: ReplicaId;
      readonly lineage: number;
      readonly logEnd: LogEnd;
    }
  /** Recovers from the loss of all members: creates the replica from an exported snapshot, as the only member. */
  | {
      readonly kind: "restore";
      readonly replicaId: ReplicaId;
      /** Directory of the export, as this host sees it. */
      readonly from: string;
      /** Minimum lineage of the new membership. */
      readonly lineage: number;
    }
  /**
   * Steps in the split of a shard (docs/internals/splitting.md). The replica proposes the step to its shard.
   */
  | { readonly kind: "freeze" | "thaw"; readonly replicaId: ReplicaId; readonly splitId: number }
  | {
      readonly kind: "retire";
      readonly replicaId: ReplicaId;
      readonly splitId: number;
      readonly children: readonly ChildSlots[];
    }
  /**
   * Creates this host's replicas of the new shards of a split, from its replica of the original shard. That replica is
   * in the phase "sealed", and no longer changes.
   *
   * The request's shard id and `replicaId` name the first new shard, not the original shard. The reason is that a host
   * runs the requests for one shard in order: if this request named the original shard, other requests to that shard
   * would have to wait behind it.
   */
  | {
      readonly kind: "createChildren";
      readonly replicaId: ReplicaId;
      readonly parentShardId: ShardId;
      readonly splitId: number;
      readonly settings: ReplicaSettings;
      readonly children: readonly NewChild[];
    }
  /** Transfers the leadership from this host's replica to another voter. */
  | { readonly kind: "transferLeader"; readonly replicaId: ReplicaId }
  | {
      readonly kind: "addNonVoting" | "addWitness";
      readonly replicaId: ReplicaId;
      readonly target: Target;
      readonly configChangeIndex: Index;
      /** Only for `addWitness`: the witness that the new one replaces by joint consensus. */
      readonly replaces?: ReplicaId;
    }
  /** Promotes a non-voting member that has caught up. */
  | {
      readonly kind: "promote";
      readonly replicaId: ReplicaId;
      readonly target: Target;
      readonly configChangeIndex: Index;
      /** The voter that the member replaces by joint consensus. */
      readonly replaces?: ReplicaId;
    }
  | { readonly kind: "remove"; readonly replicaId: ReplicaId; readonly configChangeIndex: Index }
  /** Stops a replica that is not a member any more. Its data stays until `removeData`. */
  | {
      readonly kind: "stop";
      readonly replicaId: ReplicaId;
      /**
       * The shard's lineage, if the replica has an older one. The host then keeps reporting the end of the replica's
       * log, for another recovery. Hosts before 0.11 only stop the replica.
       */
      readonly supersededBy?: number;
    }
  /** Deletes the data of a replica that is not a member. If the replica still runs, it is stopped first. */
  | { readonly kind: "removeData"; readonly replicaId: ReplicaId };

/** A request of a master to one host. It is delivered at least once, is idempotent, and is checked against `fence`. */
export interface HostRequest {
  /**
   * Unique per operation, step and attempt. If a host receives a request that it has already executed, it repeats its
   * answer and does not execute the request again.
   */
  readonly requestId: string;
  readonly operationId: number;
  readonly shardId: ShardId;
  readonly fence: RequestFence;
  readonly action: HostAction;
  /**
   * If the action starts a new replica: the hosts of the other members. The host stores their addresses before it
   * starts the replica, so that the replica can reach these members even if the masters fail immediately afterwards.
   */
  readonly peers?: readonly RegistryHost[];
  /** The limits of the shards that the action may start. The host stores them first, for the same reason. */
  readonly limits?: readonly AssignedLimits[];
}

/**
 * The host's answer to a request. It is only a hint for the master: a step is complete when reports show its effect.
 */
export interface HostResult {
  readonly requestId: string;
  readonly hostId: HostId;
  readonly ok: boolean;
  /** An error code if not `ok`. */
  readonly code: string;
  readonly detail: string;
}
