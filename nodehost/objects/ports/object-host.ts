/** The interface between objects and the host that runs them. A NodeHost implements all of it. */
import type { HostCalls } from "../../api/host-calls.js";

/** The calls and properties of a host that objects use. */
export interface ObjectHost
  extends Pick<
    HostCalls,
    | "attachObjects"
    | "options"
    | "hostId"
    // Events of the host and its replicas
    | "observe"
    | "leaderUpdates"
    | "onReportDue"
    // Replicas
    | "machineOf"
    | "getShardInfo"
    | "getLeaderId"
    | "awaitsSuccessor"
    | "capacity"
    | "limiterOf"
    | "slicer"
    | "requestSnapshot"
    // Writes and reads
    | "getNoOPSession"
    | "propose"
    | "syncRead"
    | "staleRead"
    | "watch"
    // The time and the feature level of the deployment
    | "time"
    | "clock"
    | "level"
    | "featureLevelOf"
  > {
  /** The address of the host's gRPC API. Message delivery and the HTTP gateway discover the other shards through it. */
  readonly apiAddress: string;
  /** The registry that the masters have published; undefined on a host without masters. @internal */
  readonly registry?:
    | { keyspaceOf(shardId: number): string | undefined; apiAddresses(): readonly string[] }
    | undefined;
}
