/**
 * A watched query of a ShardClient. It continues with another replica when the current replica ends the watch, or when
 * its host stops responding.
 *
 * Invariant: a reader never gets an older value than before. To ensure that, each new watch sends the log index of the
 * last value to its replica.
 */

import { pause } from "../../env/env.js";
import type { ClientEnv } from "../../env/plain-env.js";
import { isOpError, type OpError } from "../../errors.js";
import type { Index } from "../../types/ids.js";
import type { WatchedValue } from "../../types/watched-value.js";
import { GRPC_CHANNEL_OPTIONS } from "../../wire/channel.js";
import { SilentHostError } from "../hosts/monitored-connection.js";
import { retryPauseMs } from "../hosts/timing.js";

type Value = WatchedValue<Uint8Array | undefined>;

/** A watch that is open on one replica: the replica's first answer, and the generator of its further answers. */
export interface EstablishedWatch {
  readonly values: AsyncGenerator<Value>;
  readonly first: IteratorResult<Value>;
}

/** What `watchShard` needs from its ShardClient to open a watch, and to reopen it after an error. */
export interface WatchOpener {
  readonly env: ClientEnv;
  /** Tries one host after the other until one answers. */
  open(after: Index): Promise<EstablishedWatch>;
  /** True if another replica may serve the watch. */
  again(error: OpError): boolean;
}

/**
 * How long a watch keeps trying to reopen after its host fell silent, before the watch fails. The outage may be in the
 * client's own network, and then no host answers for a while. So the watch keeps trying for this long even if its
 * timeout is shorter.
 *
 * The value is the longest time that gRPC's keepalive takes to close a silent connection. A watch that had stayed
 * on its connection could have survived an outage of up to this length.
 */
const OUTAGE_MS = GRPC_CHANNEL_OPTIONS["grpc.keepalive_time_ms"] + GRPC_CHANNEL_OPTIONS["grpc.keepalive_timeout_ms"];

/** Yields the values of a watched query whenever they change, and reopens the watch when its replica ends it. */
export async function* watchShard({ env, open, again }: WatchOpener, signal?: AbortSignal): AsyncGenerator<Value> {
  const isAborted = (): boolean => signal?.aborted === true;
  let last: Value | undefined;
  let outageEndMs = 0;
  while (!isAborted()) {
    let watch: EstablishedWatch | undefined;
    try {
      watch = await open(last?.index ?? 0);
      outageEndMs = 0;
      for (let next = watch.first; next.done !== true; next = await watch.values.next()) {
        const isNew = last === undefined || !isSameValue(next.value.value, last.value);
        last = next.value;
        if (isNew) yield last;
      }
    } catch (error) {
      if (isAborted()) return;
      if (!isOpError(error) || !again(error) || (error.code === "DL_ERR_CLOSED" && watch === undefined)) throw error;
      // If `open` itself failed, it has already tried all hosts. So give up, unless a host fell silent less than
      // `OUTAGE_MS` ago.
      if (watch === undefined && env.now() >= outageEndMs) throw error;
      if (watch !== undefined && error instanceof SilentHostError) outageEndMs = env.now() + OUTAGE_MS;
    } finally {
      void watch?.values.return(undefined);
    }
    // Pause before reopening, to avoid a tight loop if a replica ends every watch immediately.
    await pause(env.timers, retryPauseMs(0), signal);
  }
}

/** True if two answers of a query are equal. */
export function isSameValue(a: Uint8Array | undefined, b: Uint8Array | undefined): boolean {
  return a === undefined || b === undefined ? a === b : Buffer.compare(a, b) === 0;
}
