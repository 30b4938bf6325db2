/** A host's answer on its API port, when the masters probe it because it is silent on NATS. */

import type { NodeHostInfo } from "./host-report.js";
import type { ClusterInfo } from "./replica-report.js";

export type RunningReplica = Pick<ClusterInfo, "shardId" | "replicaId" | "isLeader">;

/** A host's answer to a probe of its API port: its identity, and the replicas that it runs. */
export interface HostProbeAnswer extends Pick<NodeHostInfo, "deploymentId" | "hostId" | "dataSetId"> {
  readonly replicas: readonly RunningReplica[];
}

interface HostFacts extends Omit<HostProbeAnswer, "replicas"> {
  readonly directoryFault: string;
  readonly clusterInfo: readonly ClusterInfo[];
}

/**
 * Builds the answer to a probe, which lists only running replicas. A replica with a fault does not run, and no replica
 * runs if the data directory has a fault.
 */
export function buildHostProbeAnswer({
  deploymentId,
  hostId,
  dataSetId,
  directoryFault,
  clusterInfo,
}: HostFacts): HostProbeAnswer {
  const running = directoryFault === "" ? clusterInfo.filter(({ fault }) => fault === "") : [];
  const replicas = running.map(({ shardId, replicaId, isLeader }) => ({ shardId, replicaId, isLeader }));
  return { deploymentId, hostId, dataSetId, replicas };
}
