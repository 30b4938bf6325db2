/** A host's answer on its API port, when the masters probe it because it is silent on NATS. */
import type { ClusterInfo, NodeHostInfo } from "./control.js";

export type RunningReplica = Pick<ClusterInfo, "shardId" | "replicaId" | "isLeader">;

export interface HostAnswer extends Pick<NodeHostInfo, "deploymentId" | "hostId" | "dataSetId"> {
  readonly replicas: readonly RunningReplica[];
}

interface HostFacts extends Omit<HostAnswer, "replicas"> {
  readonly directoryFault: string;
  readonly clusterInfo: readonly ClusterInfo[];
}

/** A replica that has a fault does not run, and neither does one in a directory that is refused. */
export function hostAnswerOf({ deploymentId, hostId, dataSetId, directoryFault, clusterInfo }: HostFacts): HostAnswer {
  const running = directoryFault === "" ? clusterInfo.filter(({ fault }) => fault === "") : [];
  const replicas = running.map(({ shardId, replicaId, isLeader }) => ({ shardId, replicaId, isLeader }));
  return { deploymentId, hostId, dataSetId, replicas };
}
