/** Interface to the host's durable records about the replicas on other hosts. */
import type { ErrorCode } from "../../../shared/errors.js";
import type { DataSetId, ReplicaId, ShardId } from "../../../shared/types/ids.js";

/** The data directory of a replica on another host. Within one lineage, a replica never moves to another directory. */
export interface ReplicaDataDirRecord {
  readonly dataSetId: DataSetId;
  /**
   * The shard's lineage, as given in the replica's membership when this record was made. The replica may appear on
   * another directory only with a higher lineage. That happens when an import, or a recovery from a lost quorum, forces
   * a new membership on the shard.
   */
  readonly lineage: number;
  /** True once this record is durable. The replica's messages are accepted only then. */
  readonly saved: boolean;
}

/**
 * A host's durable records about replicas. They say which data directory each replica on another host uses, and which
 * local replicas still await their identity check.
 */
export interface PeerRecordStore {
  /** Returns the data directory recorded for the replica; undefined if this host never got a message from it. */
  originOf(shardId: ShardId, replicaId: ReplicaId): ReplicaDataDirRecord | undefined;
  /**
   * Records the replica's data directory, and resolves when the record is durable. Rejects with DL_ERR_SYSTEM_BUSY if
   * too many replicas are recorded, with DL_ERR_DISK_FULL, or with an error of the disk. The call can then be repeated.
   */
  setOrigin(shardId: ShardId, replicaId: ReplicaId, dataSetId: DataSetId, lineage: number): Promise<void>;
  /**
   * True if a replica of this host was started as new, and may not take part in Raft until enough other members
   * confirm that they never knew it (identity-check.ts).
   */
  isUnproven(shardId: ShardId, replicaId: ReplicaId): boolean;
  /** Resolves when the change is durable. */
  setUnproven(shardId: ShardId, replicaId: ReplicaId, unproven: boolean): Promise<void>;
}

/**
 * Formats the fault that is reported for a replica that must not take part, because its data directory was refused or
 * its data is lost.
 */
export function formatDirectoryRefusal(refusal: DirectoryRefusal): string {
  return `refused: ${refusal.code}: ${refusal.detail}`;
}

/** Peers refuse this data directory: it is an old copy, or another process uses it as well. */
export interface DirectoryRefusal {
  readonly code: ErrorCode;
  /** Text that names the refusing host, the reason, and the remedy. */
  readonly detail: string;
}
