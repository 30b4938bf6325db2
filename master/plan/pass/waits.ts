/**
 * Defines every reason why a shard, an operation or the whole planner waits. docs/internals/masters.md lists what ends
 * each kind of wait, and wait-text.ts has the sentences for operators. All waits of one kind end in the same way, and
 * differ only in their data.
 *
 * The planner's rules branch only on the kind of a wait. The strings in a wait are names, stored reasons, or evidence
 * for display.
 */
import type { HostResult } from "../../../shared/types/host-request.js";
import type { HostId, ReplicaId, ShardId } from "../../../shared/types/ids.js";
import type { Role } from "../../../shared/types/membership.js";
import type { MemberProgress } from "../../../shared/types/replica-report.js";
import type { DetectorModeReason, HostState } from "../../detect/index.js";
import type { HostResourceName } from "../costs/resources.js";
import type { MemberCondition } from "./member-condition.js";

type Case<Kind extends string, Data = unknown> = Readonly<{ kind: Kind } & Data>;

interface Replica {
  readonly replicaId: ReplicaId;
  readonly hostId: HostId;
}

/** A reason why a shard, an operation or the whole planner waits, or a note that is shown among those reasons. */
export type WaitReason = PlannerWait | ShardWait | OperationWait | Finding;

/** A shared empty list of waits, so that a healthy shard allocates no list of its own. */
export const NO_WAITS: readonly WaitReason[] = [];

/** A condition that stops or limits all changes by the planner, such as a large outage or a paused scheduler. */
export type PlanningRestriction = DetectorModeReason | Case<"observeOnly" | "paused", { reason: string }>;

type PlannerWait =
  | PlanningRestriction
  /**
   * Repairs are queued behind a limit on concurrent repairs. `usualMax` is the configured limit. `max` is the limit
   * that applies now, which can be lower during an outage.
   */
  | Case<
      "backlog",
      {
        count: number;
        limit: "inAll" | "perHost";
        max: number;
        usualMax: number;
        hasSmallShards?: boolean;
        leftMs?: number;
      }
    >
  | Case<"missingShards", { keyspace: string; shortage: HostShortage }>
  | KeyspaceGrowthWait
  | Case<"relief", { hostId: HostId; obstacles: readonly FullHostReliefObstacle[] }>
  | Case<"balancing", { obstacle: ReplicaBalancePauseReason }>
  | Case<"unevenLeaders", HostCountImbalance & { shards: string; obstacles: readonly LeaderBalanceObstacle[] }>
  | Case<"noLeadersForHost", { hostId: HostId; cause: LeaderlessHostCause }>
  | Case<"unevenReplicas", HostCountImbalance & { obstacles: readonly ReplicaBalanceObstacle[] }>
  | Case<"moduleFailed", { problem: string }>;

/** A wait because a keyspace needs a split for `reason`, but `obstacle` prevents it. */
export type KeyspaceGrowthWait = Case<"growth", { keyspace: string; reason: string; obstacle: SplitObstacle }>;
/** The reason for waiting when an operator has suspended the automatic changes to a shard (`shard hold`). */
export type ShardHoldWait = Case<"held", { reason: string }>;
/**
 * A wait because a membership change would endanger the quorum. `blocked` is set only if this keeps a repair from
 * opening an operation, and says whether that operation would add a member or remove one. Otherwise `blocked` is
 * undefined, for example when a step of an already open operation waits.
 */
export type QuorumGuardWait = Case<
  "quorumGuard",
  { obstacle: QuorumGuardObstacle; blocked?: "add" | { remove: ReplicaId } }
>;

type ShardWait =
  | ShardHoldWait
  | QuorumGuardWait
  | Case<"recordingMembers" | "awaitsRestore" | "quorumLost" | "leaderStill" | "divergedLeader">
  | Case<"noLeader", { at: "creation" | "membership" | "operation" | "step" }>
  | Case<"leaderReport", { hostId: HostId }>
  | Case<"inconsistent", { evidence: string }>
  | Case<"memberNotLive", Replica & { role: Role; condition: MemberCondition; match: number; evidence: string }>
  | Case<"troubleGrace", { graceMs: number }>
  | Case<"stalledRestart", Replica & { state: "requested" | "impossible" | "noQuorum" | { after: ReplicaId } }>
  | Case<"divergedKept" | "restartLimit", Replica>
  | Case<"crashesFollow", { hostIds: readonly HostId[] }>
  | Case<"retryDelay", { operationId: number; reason: string }>
  | Case<"repairLimit", { max: number }>
  | Case<"noHost", { rejected: readonly HostRejectionCount[] }>
  | Case<"betterHost", { hostId: HostId }>
  | Case<"zombieKept", Replica & { doubt: NonMemberReplicaKeptReason }>
  | Case<"noNextLeader" | "transferLimit", { reason: string }>
  | Case<"leaderRequest", Replica & { obstacle: LeaderTransferObstacle }>
  | Case<"moduleStep", { step: BlockedPlannerModuleStep }>;

type OperationWait =
  | Case<"requestLimit" | "copyLoading" | "firstElection">
  | Case<"refused", { result: HostResult }>
  | Case<"targetSilent", { hostId: HostId }>
  | Case<"targetStart", { hostId: HostId; awaits: "list" | "restart" }>
  | Case<"leaderFirst", { before: "copy" | "removal" }>
  | Case<"copy", Replica & { match: number; commit: number; reported: MemberProgress | undefined }>
  | Case<"newcomerBehind", { replicaId: ReplicaId }>
  | Case<"newcomerNotApplied", { replicaId: ReplicaId; index: number }>
  | Case<"oldVoterUnheard", Replica>
  /** `isHopeless` is true if the initial members that can still start are too few for a quorum. */
  | Case<"initialMembers", { members: readonly PendingInitialMember[]; isHopeless: boolean }>
  | Case<"lossUnproven", { evidence: string }>
  | Case<"splitPrepare", { awaits: AwaitedSplitStep }>
  | Case<"splitEnd", { awaits: "retire" | "thaw" | { child: ShardId } }>
  | Case<"unknownSplit", { state: UnknownSplitState }>;

/**
 * A note that is shown among the waits, but delays nothing. A `wanted` finding says why an operation is needed, and the
 * next wait in the list says what delays that operation.
 */
type Finding = Case<
  "finding",
  {
    about:
      | "wanted"
      | "joint"
      | "trouble"
      | "refusal"
      | "lag"
      | "leaderWork"
      | "rule"
      | "leaderRule"
      | "slowHost"
      | "isolatedHost";
    text: string;
  }
>;

/** Creates a note about a shard that is shown among its reasons for waiting, but delays nothing. */
export function createNonBlockingNote(about: Finding["about"], text: string): WaitReason {
  return { kind: "finding", about, text };
}

/** Why a host cannot take a replica. Two obstacles are the same if they have the same `kind` and `name`. */
export type HostPlacementObstacle =
  | Case<"taken" | "notAdmitted" | "draining" | "tooOld" | "otherDataSet" | "notCovered", { name?: never }>
  | Case<"reserved" | "busy" | "filling" | "clearing", { name?: never }>
  | Case<"state", { name: HostState }>
  | Case<"noRoom", { name: HostResourceName }>
  | Case<"noApp" | "otherRegion" | "filters" | "noLabel" | "sameLabel", { name: string }>;

/** How many hosts a placement has rejected because of the same obstacle. */
export interface HostRejectionCount {
  readonly obstacle: HostPlacementObstacle;
  readonly hosts: number;
}

/**
 * Describes a new shard for which there are too few hosts: the shard needs `voters` voters, but only `placed` of them
 * have a host.
 */
export interface HostShortage {
  readonly placed: number;
  readonly voters: number;
  readonly waits: readonly WaitReason[];
}

/** Why a membership change is not safe for the shard's quorum at the moment. */
export type QuorumGuardObstacle =
  | Case<"noLeader" | "noLiveVoter" | "lastVoter" | "joint">
  | Case<"noQuorum", { live: number; quorum: number }>
  | Case<"notLive" | "votes", { replicaId: ReplicaId }>
  | Case<"noQuorumAfter", { live: number; voters: number; quorum: number }>;

/** Why a replica that does not seem to be a member (a zombie) is not stopped or removed yet. */
export type NonMemberReplicaKeptReason =
  "unconfirmed" | "noLeader" | "leaderUnconfirmed" | "memberElsewhere" | "newerMembership";

/** Why an initial member of a new shard does not count as running yet. */
export type InitialMemberState =
  | Case<"hostRemoved" | "dataSetLost" | "hostDown" | "hostRefused" | "dataGone">
  | Case<"unlisted" | "restarting" | "inContact" | "notStarted">
  | Case<"hostSilent", { state: HostState }>
  | Case<"faulty" | "isolated", { evidence: string }>;

/** One of the members with which a new shard is created, and why it does not count as running yet. */
export interface PendingInitialMember extends Replica {
  readonly state: InitialMemberState;
}

/**
 * What a split waits for before it can be published. Publishing gives the parent's slots (its share of the object keys)
 * to its children.
 */
export type AwaitedSplitStep =
  | Case<"freeze" | "messages">
  | Case<"leader", { shardId: ShardId | undefined }>
  | Case<"replica", Replica & { shardId: ShardId }>;

/** The state of a split that shards report, but that shard 0 does not know (split/unknown-split.ts). */
export type UnknownSplitState =
  | Case<"frozenChild" | "frozenParent", { splitId: number }>
  | Case<"noKeyspace" | "notRecorded", { children: readonly ShardId[] }>
  | Case<"childMissing", { children: readonly ShardId[]; shardId: ShardId }>;

/** Why balancing must skip a shard: an operator's hold, or a `balance` placement rule. */
export type BalancingExclusion = ShardHoldWait | Case<"balanceRule", { balance: "off" | "planner" }>;

/** Why replica balancing does not run at all at the moment, or does not move a shard that violates a placement rule. */
export type ReplicaBalancePauseReason =
  | Case<"repairs" | "window" | "hostsMissing" | "hostsFailing">
  | Case<"hostAway", { hostId: HostId; state: HostState }>
  | Case<"movedRecently" | "noBetterHost">
  | Case<"balanceRule", { balance: "off" | "planner" }>
  | Case<"notCalm", { calmMs: number; leftMs: number }>;

/** The two hosts whose numbers of leaders or replicas differ the most. */
export type HostCountImbalance = Readonly<
  Record<"most" | "fewest", { readonly hostId: HostId; readonly count: number }>
>;

/** Why balancing skips the transfer of a leader, or all transfers. */
export type LeaderBalanceObstacle =
  | "window"
  | "hostsFailing"
  | "limit"
  | "held"
  | "chosen"
  | "failed"
  | "changing"
  | "notReady"
  | "logOverloaded"
  | "hot";

/** Why balancing gives a running host no leaders. */
export type LeaderlessHostCause = "hostCrashed" | "hostNew" | "diskFull" | "unhealthy" | "transfersFailed";

/** Why balancing does not move a replica between two hosts. */
export type ReplicaBalanceObstacle = "placement" | "capacity" | "heldBack" | "movedRecently" | "changing" | "moveLimit";

/** Why no replica is moved away from a nearly full host (balance/relief.ts). */
export type FullHostReliefObstacle =
  | Case<"restrained", { restraint: PlanningRestriction }>
  | Case<"heldBack", { by: BalancingExclusion }>
  | Case<"window" | "repairs" | "noPlace" | "unknownShard" | "movedLately" | "notSettled" | "moveLimit">;

/** Why an operator or the planner module cannot move a replica to a host. */
export type MoveObstacle =
  | Case<"unsafe", { guard: QuorumGuardWait }>
  | Case<"manualWitness" | "repairs" | "justLeft" | "lowRoom" | "moveLimit">
  | Case<"lostVoter", Replica>
  | Case<"voterCount", { voters: number; wanted: number }>
  | Case<"taken" | "noSlot", { hostId: HostId }>
  | Case<"unfit", { hostId: HostId; obstacle: HostPlacementObstacle }>
  | Case<"failed", { reason: string }>;

/** Why a host is taken out of use. */
export type HostEvacuationReason = "removed" | "draining" | "in maintenance" | "stopping" | "failing";

/** Why an operator or the planner module cannot make a member the leader. */
export type LeaderTransferObstacle =
  | Case<"notLive", { condition: MemberCondition; match: number }>
  | Case<"trouble" | "slow", { evidence: string }>
  | Case<"host", { state: HostEvacuationReason | HostState }>
  | Case<"rule", { filters: string }>
  | Case<"diskFull" | "noVoter" | "chosenLately" | "justLeft" | "transferLimit">;

/** A step that the operator's custom planner module asks for, with the reason why it is not taken. */
export type BlockedPlannerModuleStep =
  | Case<"count", { role: string; wanted: number; members: number }>
  | Case<"move", { hostId: HostId; obstacle: MoveObstacle }>
  | Case<"lead", { hostId: HostId; obstacle: LeaderTransferObstacle }>;

/** Why a split does not begin. */
export type SplitObstacle =
  | Case<"backup" | "fewObjects" | "window" | "paused" | "repairs">
  | Case<"isCopy", { keyspace: string }>
  | Case<"noObjects", { app: string }>
  | Case<"shardsMax", { max: number }>
  | Case<"creating" | "oneSlot" | "sizeUnknown", { shardId: ShardId }>
  | Case<"held", { shardId: ShardId; hold: ShardHoldWait }>
  | Case<"changing" | "siblingSplit", { shardId: ShardId; operationId: number }>
  | Case<"unhealthy", { shardId: ShardId; health: string; doing: string; waits: readonly WaitReason[] }>
  | Case<"noRoom", { shardId: ShardId; hostId: HostId; evidence: string }>
  | Case<"lowRoom", { shardId: ShardId; hostId: HostId; resource: HostResourceName }>
  | Case<"hostSplitting", { shardId: ShardId; hostId: HostId }>
  /**
   * The split would pause the shard for so long that an operator must consent. The two kinds differ in who wants the
   * split:
   * - `longPause`: an operator has requested it, and consents by repeating the request with `--allow-pause`.
   * - `oversized`: `--shards auto` wants it. There is no request to repeat, so an operator splits the shard manually.
   */
  | Case<"longPause" | "oversized", { shardId: ShardId; pauseMs: number }>
  | Case<"restrained", { restraints: readonly PlanningRestriction[] }>
  | Case<"mode", { restraint: PlanningRestriction | undefined }>
  | Case<"noLeader", { keyspace: string; firstSlot: number }>
  | Case<"aborted", { failures: number; waitMs: number }>
  | Case<"newHost", { calmMs: number }>
  | Case<"hostAway", { hostId: HostId; state: HostState }>;
