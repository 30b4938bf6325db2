/** The options of reads and watches, which ShardClient and its keyspaces share. */
import type { ClientCallOptions } from "../hosts/host-client.js";
import type { ReadFrom } from "../hosts/host-ranking.js";

/** Options of a read. */
export interface ShardReadOptions extends ClientCallOptions {
  /** Reads what the replica has applied so far, however old, without a quorum. Default false: a linearizable read. */
  readonly stale?: boolean;
  /**
   * Allows an answer that is stale by at most this many milliseconds. A replica must confirm with a quorum that it is
   * up to date, but with this option it does so only once in this interval. Default 0.
   */
  readonly maxAgeMs?: number;
  /**
   * Which replica to ask first. `nearest` uses measured round trip times. Default: `nearest` for reads with `stale` or
   * `maxAgeMs`. For other reads, the default is `random`, to spread the load, if the client uses a registry. It is
   * `leader` if the client uses a `Route`.
   */
  readonly from?: ReadFrom;
}
