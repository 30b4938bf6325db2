/** Interface to the host's durable records about the replicas on other hosts. */
import type { ErrorCode } from "../../../shared/errors.js";
import type { DataSetId, ReplicaId, ShardId } from "../../../shared/types/ids.js";

/** The data directory of a replica on another host. A replica never moves to another directory. */
export interface ReplicaOrigin {
  readonly dataSetId: DataSetId;
  /**
   * Lineage of the replica's membership when it was recorded. Only a forced membership, which has a higher lineage, can
   * place the replica on another directory.
   */
  readonly lineage: number;
  /** The record is durable. Only then do the messages of the replica count. */
  readonly saved: boolean;
}

export interface PeerMemory {
  /** Undefined if this host never got a message from the replica. */
  originOf(shardId: ShardId, replicaId: ReplicaId): ReplicaOrigin | undefined;
  /**
   * Resolves when the record is durable. Can be repeated after a rejection: DL_ERR_SYSTEM_BUSY if too many replicas are
   * recorded, DL_ERR_DISK_FULL, or an error of the disk.
   */
  setOrigin(shardId: ShardId, replicaId: ReplicaId, dataSetId: DataSetId, lineage: number): Promise<void>;
  /** True if a replica of this host was started as new and may not take part yet (see identity-check.ts). */
  isUnproven(shardId: ShardId, replicaId: ReplicaId): boolean;
  /** Resolves when the change is durable. */
  setUnproven(shardId: ShardId, replicaId: ReplicaId, unproven: boolean): Promise<void>;
}

/** The fault that is reported for a replica that must not take part. */
export function refusedFault(refusal: DirectoryRefusal): string {
  return `refused: ${refusal.code}: ${refusal.detail}`;
}

/** Peers refuse this data directory: it is an old copy, or another process uses it as well. */
export interface DirectoryRefusal {
  readonly code: ErrorCode;
  /** The host that refused it, the reason, and the remedy. */
  readonly detail: string;
}
