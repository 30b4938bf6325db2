/** Input and output types of the planner. They are values only; the planner keeps no state between calls. */

import { LIMITS } from "../../../shared/limits.js";
import type { HostRequest, HostResult } from "../../../shared/types/host-request.js";
import type { HostId, ReplicaId, ShardId, Term } from "../../../shared/types/ids.js";
import type { ShardPlacement } from "../../../shared/types/placement.js";
import type { MasterCommand, MasterStateView } from "../../db/index.js";
import type { DetectorTiming, DetectorView, ReportView } from "../../detect/index.js";
import type { HostResourceName } from "../costs/resources.js";
import type { PlanMemory } from "./memory.js";
import type { WaitReason } from "./waits.js";

/** Durations and limits of repair and balancing. */
export interface PlanConfig {
  readonly timing: DetectorTiming;
  /** A replica is caught up if its match index is within this many entries of the leader's commit index. */
  readonly catchUpEntries: number;
  /** A member is not live if its leader has not heard from it for longer than this. */
  readonly memberSilentMs: number;
  /**
   * Delay before an operation retries a step that has had no effect. The delay doubles with each attempt, up to
   * `retryMaxMs`.
   */
  readonly retryMs: number;
  readonly retryMaxMs: number;
  /** Number of attempts after which a step fails its operation. Removals are retried without limit. */
  readonly attemptsMax: number;
  /**
   * The masters give up on a member that makes no progress for this long, if another host can take its replica
   * (facts/progress.ts).
   */
  readonly progressMs: number;
  /**
   * A new member's catch-up fails if the member receives no further entries or snapshot bytes for this long. Unlike
   * `progressMs`, this limit applies even if no other host could take the replica.
   */
  readonly catchUpStallMs: number;
  readonly requestTtlMs: number;
  /** Maximum number of concurrent leadership transfers in the deployment. */
  readonly transfersMax: number;
  /** Maximum number of concurrent leadership transfers away from one host. */
  readonly transfersPerHostMax: number;
  /** Maximum number of concurrent moves in the deployment, for balance or better placement. */
  readonly movesMax: number;
  /** Maximum number of concurrent moves from or to one host, for balance or better placement. */
  readonly movesPerHostMax: number;
  /** All hosts must have been healthy for this long before anything is moved for balance. */
  readonly calmMs: number;
  /** After a move or a leadership transfer for balance, a shard is not balanced again for this long. */
  readonly coolMs: number;
  /** A host that is slow for this long loses its leaders. */
  readonly slowMs: number;
  /** A host that was slow can get leaders again after it has run at normal speed for this long. */
  readonly slowWellMs: number;
  /** A host's process counts as cold (not yet optimized) for this long after its start. See `PlanContext.isCold`. */
  readonly coldMs: number;
  /** The record of a deleted shard is removed from shard 0 when no host has had its data for this long. */
  readonly forgetMs: number;
  /** A host that has been down and empty for this long is removed (dead-hosts.ts); 0 = never. */
  readonly removeDownMs: number;
}

/** Even with the shortest `downAfter`, a busy host needs some seconds to start a replica and receive its first bytes. */
const PROGRESS_MS_MIN = 10_000;

/** Builds the planner's durations and limits. Most durations follow from the timing of the failure detector. */
export function derivePlanConfig(timing: DetectorTiming): PlanConfig {
  return {
    timing,
    catchUpEntries: 1_000,
    memberSilentMs: timing.suspectMs,
    retryMs: Math.max(1_000, 2 * timing.reportIntervalMs),
    retryMaxMs: Math.min(300_000, 6 * timing.downMs),
    attemptsMax: 8,
    progressMs: Math.max(PROGRESS_MS_MIN, 2 * timing.downMs),
    catchUpStallMs: Math.max(120_000, 2 * timing.downMs),
    requestTtlMs: Math.min(30_000, 2 * timing.downMs),
    transfersMax: 256,
    transfersPerHostMax: 64,
    movesMax: 16,
    movesPerHostMax: 4,
    calmMs: Math.min(300_000, 2 * timing.downMs),
    coolMs: Math.min(600_000, 2 * timing.downMs),
    slowMs: Math.min(60_000, 2 * timing.downMs),
    slowWellMs: Math.min(600_000, 6 * timing.downMs),
    coldMs: Math.min(LIMITS.coldProcessMs, 2 * timing.downMs),
    forgetMs: Math.max(600_000, 2 * timing.downMs),
    removeDownMs: 0,
  };
}

/** The latest result of the planner module, in which an operator implements a custom placement policy. */
export interface PlannerModuleResult {
  /** The placements that the module wants, at most one for each shard. */
  readonly placements: readonly ShardPlacement[];
  /** Why the module gave no valid answer; empty if its answer was valid. */
  readonly problem: string;
}

/** The input of a planning pass: the state of shard 0, the failure detector's view, the reports, and the settings. */
export interface PlanView {
  readonly db: MasterStateView;
  readonly detector: DetectorView;
  readonly reports: ReportView;
  readonly config: PlanConfig;
  /** The lineage of shard 0. Together with `masterTerm`, it is the fencing token of this master. */
  readonly masterLineage: number;
  /** The Raft term in which this master leads shard 0. */
  readonly masterTerm: Term;
  readonly memory: PlanMemory;
  /**
   * The shards to check (see dirty-shards.ts), sorted by `compareByTableOrder`. If undefined, all shards are checked.
   */
  readonly shardsToCheck?: readonly ShardId[] | undefined;
  /**
   * The shards for which the last plan could do nothing but wait (`Plan.waiting`). `shardsToCheck` leaves these shards
   * out, so this field must be passed whenever `shardsToCheck` is.
   */
  readonly waiting?: ReadonlyMap<ShardId, WaitingShard> | undefined;
  /**
   * If not empty, the reason why this master only observes and records, and sends no requests (see
   * SplitBrainGuard in master/loop).
   */
  readonly observeOnly: string;
  /** Wall-clock time at which the current window for balancing ends. Infinity: balancing is always allowed. */
  readonly balanceUntilMs: number;
  /**
   * The error replies from hosts, by request id. They are used only to explain a status. A host's reply never proves
   * that a step of an operation is done.
   */
  readonly refusals: ReadonlyMap<string, HostResult>;
  /** For each shard, the replica that an operator has requested as the shard's leader. Default: none. */
  readonly requestedLeaders?: ReadonlyMap<ShardId, ReplicaId> | undefined;
  /**
   * For each shard in recovery, the hosts that the operator has chosen to abandon although their replicas still run.
   * Default: none.
   *
   * Only the master that received the operator's request knows this choice. If another master becomes the leader, it
   * finds members that still run, and therefore cancels the recovery.
   */
  readonly givenUp?: ReadonlyMap<ShardId, ReadonlySet<HostId>> | undefined;
  readonly planner?: PlannerModuleResult | undefined;
  /** The shards that are not spread as well as the hosts allow (`SpreadTracker.crowded`). Default: none. */
  readonly crowded?: ReadonlyMap<ShardId, Crowding> | undefined;
  /**
   * When the hosts' clocks make a large jump, the time that objects see does not follow immediately
   * (detect/deployment-clock.ts). This is the size of the jump that has not been followed yet. Default 0.
   */
  readonly clockStepMs?: number | undefined;
  /** True while this master is making a backup, during which no split may begin. Default false. */
  readonly isBackingUp?: boolean | undefined;
  /**
   * The wall-clock time. It is used for timestamps that people read, and for deadlines such as the end of a host's
   * maintenance.
   */
  readonly wallClockMs: number;
}

/** One thing that the planner wants done: a command for shard 0, or a request to a host. */
export type PlannedAction =
  /** A command to propose to shard 0. */
  | { readonly kind: "commit"; readonly shardId: ShardId; readonly command: MasterCommand; readonly reason: string }
  /** A request to send to a host, possibly again. `request.requestId` makes it idempotent. */
  | {
      readonly kind: "request";
      readonly shardId: ShardId;
      readonly hostId: HostId;
      readonly request: HostRequest;
      readonly reason: string;
    };

/** The condition of a shard, as the planner classifies it. */
export type ShardHealth =
  /** The wanted number of members is live and caught up, and there is nothing to do. */
  | "healthy"
  | "creating"
  /** The wanted number of members is live and caught up, but one is leaving its host, or is not needed any more. */
  | "moving"
  /** The shard has a quorum, but is under-replicated or otherwise unhealthy. `doing` and `waits` say what happens. */
  | "degraded"
  /** No leader is known at the moment. The shard may recover by itself. */
  | "noLeader"
  /** Too few voters are live or restartable to form a quorum. Only an operator may accept the loss of writes. */
  | "quorumLost"
  /** A new replica is needed, but no host can take it. */
  | "unplaceable"
  /**
   * Two replicas failed with the same fault, or the leader's membership differs from the confirmed one at the same
   * index. An operator must decide.
   */
  | "inconsistent"
  | "deleting"
  | "deleted";

/**
 * A leadership transfer that the masters request through the API port of the leader's host, `hostId`, instead of over
 * NATS. `replicaId` is the new leader.
 */
export interface LeaderTransferViaApiPort {
  readonly hostId: HostId;
  readonly replicaId: ReplicaId;
}

/** Status of one shard. Answers the question "why is nothing happening?". */
export interface ShardStatus {
  readonly shardId: ShardId;
  readonly health: ShardHealth;
  /** The shard serves no requests: it has no leader or no quorum, or its leader applies nothing. */
  readonly unavailable: boolean;
  /** Number of live, caught-up voters and witnesses minus the quorum. */
  readonly margin: number;
  /** Describes what the planner is doing for the shard; empty if nothing. */
  readonly doing: string;
  /**
   * The reasons why the planner does not take steps that may be wanted. The list also contains notes that only explain
   * the shard's condition and delay nothing (`createNonBlockingNote` in waits.ts).
   */
  readonly waits: readonly WaitReason[];
  /**
   * One line for each replica that has trouble applying entries: it is stalled, slow or stuck (see `ApplyTrouble`). The
   * lines are part of `waits`, too.
   */
  readonly troubles?: readonly string[];
  /** Why the shard refuses writes (see `ShardAssessment.refusal`). It is part of `waits`, too. */
  readonly refusal?: string;
  /** Describes a new member that is not catching up with the log; otherwise empty. It is part of `waits`, too. */
  readonly lag?: string;
  /** Set if the leadership must move because the leader's host is cut off from NATS (repair/cut-off-leaders.ts). */
  readonly apiTransfer?: LeaderTransferViaApiPort | undefined;
  /**
   * Set if the shard needs another replica, but the hosts that could take the replica lack resources. Lists those
   * resources.
   */
  readonly lacks?: readonly HostResourceName[];
}

/**
 * An entry in the repair queue. It belongs to a shard that needs an operation, but has not been able to open it yet.
 */
export interface RepairQueueEntry {
  readonly sinceMs: number;
  /**
   * The hosts that would take the replica if they were below their limit of incoming repairs. Undefined if no placement
   * was attempted.
   */
  readonly busyHosts: readonly HostId[] | undefined;
}

/** A shard for which the planner can do nothing but wait, with the result of the planner's last check of it. */
export interface WaitingShard {
  readonly status: ShardStatus;
  readonly checkedMs: number;
  /** The shard's entry in the repair queue; undefined if the shard needs no operation. */
  readonly place: RepairQueueEntry | undefined;
}

/** Why an action is not taken. A `shardId` of 0 means that the waits concern the whole deployment. */
export interface ShardWaitReasons {
  readonly shardId: ShardId;
  readonly waits: readonly WaitReason[];
}

/** A line about a shard in the answer to an admin request. */
export interface ShardExplanationLine {
  readonly shardId: ShardId;
  readonly text: string;
}

/** The result of one planning pass: the actions to carry out, the reasons for waiting, and the status of the shards. */
export interface Plan {
  readonly actions: readonly PlannedAction[];
  readonly notDone: readonly ShardWaitReasons[];
  /** All shards that are not healthy. */
  readonly shards: readonly ShardStatus[];
  readonly healthyShards: number;
  /** The number of shards that are not healthy. */
  readonly unhealthyShards: number;
  /** The number of unhealthy shards that serve no requests (see `ShardStatus.unavailable`). */
  readonly unavailableShards: number;
  /**
   * Shards that were checked and must be checked again in the next pass. All others stay as they are until one of their
   * inputs changes. Undefined: this pass checked nothing.
   */
  readonly open: readonly ShardId[] | undefined;
  /**
   * Shards for which the planner can do nothing but wait. They are not in `open`; shard-checker.ts decides when they are
   * checked again.
   */
  readonly waiting?: ReadonlyMap<ShardId, WaitingShard>;
  /**
   * Tells a new leading master whether it has heard from enough shard leaders to end its warm-up. Both numbers are
   * passed to `FailureDetector.onCoverage`.
   *
   * `shards` is the number of existing shards. A shard counts towards `led` if a current report shows its leader, or if
   * its leader's report is not worth waiting for (shard-checker.ts).
   */
  readonly coverage: { readonly led: number; readonly shards: number };
  readonly memory: PlanMemory;
  /** The nearly full hosts from which no replica can be moved away, each with the reasons. */
  readonly unrelieved?: ReadonlyMap<HostId, string>;
}

/** Why a shard is not spread, and what to expect. */
export interface Crowding {
  /** Too many members of the shard have the same value for this label. */
  readonly label: string;
  /**
   * Why balancing will not spread the shard: it has a `balance` rule, the better hosts are down, or no move that
   * balancing may make leads to a better layout. Undefined if balancing will.
   */
  readonly obstacle: "balanceRule" | "hostsDown" | "noMove" | undefined;
}
