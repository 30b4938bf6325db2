/**
 * Interface between a NodeHost and its masters, with the methods of Dragonboat's IMasterClient. The default
 * implementation uses NATS. Masters are optional: a host without a reachable master continues to serve.
 */

import type { Ancestry } from "../../../shared/types/deployment.js";
import type { NodeHostInfo } from "../../../shared/types/host-report.js";
import type { HostRequest, HostResult } from "../../../shared/types/host-request.js";
import type { ShardId } from "../../../shared/types/ids.js";
import type { PresenceQuery, RegistryView } from "../../../shared/types/registry.js";
import type { AssignedLimits } from "../../../shared/types/shard-limits.js";
import type { CallOptions } from "./call-options.js";

/**
 * How a host reaches its masters. If your masters do not use NATS, implement it and pass a factory as `master.client`.
 */
export interface IMasterClient {
  /** Name of this type of client. */
  readonly name: string;
  /** Closes connections. Idempotent. */
  stop(): Promise<void>;
  /**
   * Returns the deployment id of the masters at `url`. The id never changes. Rejects with DL_ERR_UNREACHABLE or
   * DL_ERR_TIMEOUT.
   */
  getDeploymentId(url: string, options?: CallOptions): Promise<number>;
  /**
   * Sends a report; called periodically. Requests in the masters' reply are queued for `handleMasterRequests`. If the
   * call rejects (DL_ERR_BUS_LOST, DL_ERR_TIMEOUT, DL_ERR_UNREACHABLE), only this report is lost.
   */
  sendNodeHostInfo(url: string, info: NodeHostInfo, options?: CallOptions): Promise<void>;
  /** Carries out the queued requests; called periodically. Never rejects because of a single request. */
  handleMasterRequests(options?: CallOptions): Promise<void>;
  /**
   * Returns one page of the registry, which is the masters' list of where the shards run. The page has the shards after
   * `afterShardId`. Without this optional method, the host and its clients know only the shards that `learnRegistry`
   * has reported.
   */
  readRegistry?(afterShardId: ShardId, options?: CallOptions): Promise<RegistryView>;
  /**
   * Asks whether a shard or keyspace exists, and returns a view with `presence`. Without this optional method, calls to
   * an unknown shard wait for their timeout.
   */
  queryRegistry?(query: PresenceQuery, options?: CallOptions): Promise<RegistryView>;
}

/** The functions of a host that a master client may call. */
export interface MasterClientHost {
  readonly hostId: string;
  /**
   * Carries out one request. It first checks the request's `fence`: the request must be meant for this host's current
   * incarnation, must not have expired, and must not come from an outdated master. A request runs at most once per
   * requestId, and the requests of a shard run in order. Never rejects.
   */
  execute(request: HostRequest): Promise<HostResult>;
  /**
   * Called when the masters report that this host's directory is an outdated copy or used twice. Stops all replicas
   * permanently. Only accepts the codes DL_ERR_DATA_STALE, DL_ERR_HOST_CLONED and DL_ERR_HOST_REMOVED.
   */
  refuseDirectory(code: string, detail: string): void;
  /** Records the address of a host from the registry. The highest incarnation wins. */
  learnAddress(hostId: string, raftAddress: string, incarnation: number): void;
  /** Passes a part of the registry to the host. The host uses it to answer clients that ask where a shard runs. */
  learnRegistry(view: RegistryView): void;
  /**
   * Sets the time on which the hosts agree, in milliseconds since 1970. The masters sent that time in reply to a
   * request. `askedMs` is when this host sent the request, on its monotonic clock (`env.now()`).
   */
  learnTime?(timeMs: number, askedMs: number): void;
  /**
   * Tells the host that the masters replace its replicas after `downAfterMs` milliseconds without a report. The host
   * shortens its report interval if the configured interval is too long for that limit.
   */
  learnDownAfter?(downAfterMs: number): void;
  /**
   * Sets the rate limit for sending and receiving snapshots, also for transfers in progress. 0 restores the `limits` of
   * the host.
   */
  setSnapshotRate?(bytesPerSecond: number): void;
  /**
   * Tells the host the deployment's current feature level. From level 3 on, the host permanently refuses hosts of older
   * versions, and its objects use the features that the level allows. Resolves when the host has stored the level;
   * never rejects.
   */
  learnFeatureLevel?(level: number): Promise<void>;
  /**
   * Replaces the limits of all shards on the host by those in a reply. `askedMs` is the time of `env.now()` at which the
   * report was sent.
   */
  learnLimits?(limits: readonly AssignedLimits[], askedMs: number): void;
  /** Tells the host which clients it may serve. @internal */
  learnAncestry?(ancestry: Ancestry): void;
}

/**
 * Creates the master client of a host. If the data directory is new and no `deploymentId` is configured, the factory is
 * called one extra time, before the host opens. That extra client only asks for the deployment id.
 */
export type MasterClientFactory = (host: MasterClientHost) => IMasterClient;
