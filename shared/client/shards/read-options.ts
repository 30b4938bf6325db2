/** The options of reads and watches, which ShardClient and its keyspaces share. */

import { BOOLEAN, CALL_RULES, NUMBER, OptionTable, oneOf } from "../../input/option-table.js";
import type { ClientCallOptions } from "../hosts/host-client.js";
import type { ReadFrom } from "../hosts/host-ranking.js";

/** Options of a read. */
export interface ShardReadOptions extends ClientCallOptions {
  /** Reads what the replica has applied so far, however old, without a quorum. Default false: a linearizable read. */
  readonly stale?: boolean;
  /**
   * Allows an answer that is stale by at most this many milliseconds. Normally a replica confirms with a quorum that it
   * is up to date before it answers. With `maxAgeMs: 1000`, for example, it does so only once per second. Default 0.
   */
  readonly maxAgeMs?: number;
  /**
   * Which replica to ask first. `nearest` uses measured round trip times. Default: `nearest` for reads with `stale` or
   * `maxAgeMs`. For other reads, the default depends on how the client finds hosts: with a registry it is `random`, to
   * spread the load, and with a `Route` function it is `leader`.
   */
  readonly from?: ReadFrom;
}

/** The options of a watch. */
export const SHARD_WATCH_OPTIONS = new OptionTable({ ...CALL_RULES, from: oneOf("leader", "nearest", "random") });
/** The options of a read. */
export const SHARD_READ_OPTIONS = new OptionTable<ShardReadOptions>({
  ...SHARD_WATCH_OPTIONS.rules,
  stale: BOOLEAN,
  maxAgeMs: NUMBER,
});
