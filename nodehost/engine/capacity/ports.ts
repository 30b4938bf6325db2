/** The interfaces that this folder needs from the engine and its replicas. */
import type { OpError } from "../../../shared/errors.js";
import type { CallDeadline } from "../../../shared/types/capacity.js";
import type { ReplicaId, ShardId, TimeMs } from "../../../shared/types/ids.js";
import type { RaftCore, RaftStatus } from "../../raft/types.js";
import type { ReplicaStateMachine } from "../../rsm/types.js";
import type { FullReplicaConfig } from "../ports/config.js";
import type { ReplicaDeps } from "../ports/ports.js";
import type { Snapshotter } from "../snapshots/snapshotter.js";

/** The part of a replica that the capacity checks need. See `Replica` in replica.ts for the meaning of each field. */
export interface CapacityGuardReplica {
  readonly shardId: ShardId;
  readonly replicaId: ReplicaId;
  readonly app: string;
  readonly config: FullReplicaConfig;
  readonly raft: RaftCore;
  readonly rsm: ReplicaStateMachine;
  readonly snapshotter: Snapshotter;
  readonly working: boolean;
  readonly isRestoring: boolean;
  readonly isStateStuck: boolean;
  readonly lacksRoom: boolean;
  readonly electionTimeoutMs: number;
  readonly admission: {
    fitsInLog(call: CallDeadline, count: number, bytes: number, nowMs: TimeMs): boolean;
    reserveLog(count: number, bytes: number): void;
  };
  readonly limiter?: { isFull(): boolean; sizeError(): OpError } | undefined;
  cannotFollowError(): OpError;
  status(): RaftStatus;
  ready(): void;
}

/** The parts of the engine that `CapacityGuard` and its monitors use. */
export interface CapacityGuardDeps extends Pick<ReplicaDeps, "env" | "logDb" | "wal" | "transport"> {
  readonly replicas: ReadonlyMap<ShardId, CapacityGuardReplica>;
  readonly handovers: { begin(replica: CapacityGuardReplica): void };
  /** Stops a new replica that does not fit on this host, and reports `error` as the replica's fault. */
  readonly giveUp: (replica: CapacityGuardReplica, error: OpError) => void;
}
