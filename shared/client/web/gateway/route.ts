/** The interfaces by which the gateway reaches the hosts, and the context that its connections share. */
import type { Env } from "../../../env/env.js";
import type { FollowTransport } from "../../../objects/follow.js";
import type { Message } from "../../../objects/message.js";
import type { CallId, ObjectAnswer } from "../../../objects/port.js";
import type { ShardId } from "../../../types/ids.js";
import type { GatewayMonitor } from "./monitor.js";
import type { GatewaySettings } from "./options.js";

/** Reaches the hosts in the name of one user. */
export interface PerCallerHostTransport extends FollowTransport {
  call(call: Message, id: CallId, limit: { timeoutMs: number; signal: AbortSignal }): Promise<ObjectAnswer>;
}

/** Resolves to the shard that has an object's key. */
export type FindShard = (key: string) => Promise<ShardId>;

/** The gateway's access to the hosts. `as` returns a route that makes calls in the name of one user. */
export interface GatewayHostTransport {
  /** The time of the hosts in milliseconds since 1970. */
  time(): number;
  as(caller: string, shardOf?: FindShard): PerCallerHostTransport;
  /**
   * Returns a `shardOf` for one `follow`, which rejects with DL_ERR_OBJECT_REPLACED once its keyspace is replaced.
   * Absent if nothing can replace the keyspace.
   */
  pin?(): FindShard;
}

/** What all connections of one `attach` share. */
export interface GatewayContext {
  readonly settings: GatewaySettings;
  readonly route: GatewayHostTransport;
  readonly monitor: GatewayMonitor;
  readonly env: Pick<Env, "now" | "timers" | "random">;
}
