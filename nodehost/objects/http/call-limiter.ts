/**
 * Bounds the HTTP calls that are in progress on a host.
 *
 * Any object may use all of the ordinary limit, so that a burst to one object succeeds. Beyond that limit there are two
 * reserves of the same size. The first reserve is closed to hot objects, which are those with many open calls. The
 * second reserve is closed to both hot objects and hot shards. So an overloaded object or shard cannot crowd out the
 * calls to other objects or shards.
 */
import { OpError } from "../../../shared/errors.js";
import type { ObjectCall } from "../../../shared/objects/port.js";
import type { OverloadMeter } from "../../../shared/scheduling/overload-meter.js";
import type { ShardId } from "../../../shared/types/ids.js";
import { objectIdOf } from "../state/stores/task-store.js";

/**
 * The ordinary limit of HTTP calls in progress on a host. On top of it come two reserves of the same size, which are
 * only for objects that have few open calls. The second reserve also requires that the object's shard has few open
 * calls.
 */
export const OPEN_HTTP_CALLS_MAX = 1_024;
/** An object or a shard is hot while it has this many open calls. */
const HOT_OBJECT_CALLS = 64;
const HOT_SHARD_CALLS = 128;
const ARGUMENT_BYTES_MAX = 64 * 1024 * 1024;
/** Arguments up to this size are always accepted, because the number of calls bounds their memory. */
const SMALL_BYTES = 4_096;

/** Counts the HTTP calls in progress on a host, and rejects those that exceed the limits. */
export class HttpCallLimiter {
  readonly #meter: Pick<OverloadMeter, "addRejected">;
  readonly #byShard = new Map<ShardId, number>();
  readonly #byObject = new Map<string, number>();
  /** All requests, including those whose shard is not known yet. */
  #requests = 0;
  #calls = 0;
  #argumentBytes = 0;

  constructor(meter: Pick<OverloadMeter, "addRejected">) {
    this.#meter = meter;
  }

  /** Counts a request until the returned function is called. Throws DL_ERR_SYSTEM_BUSY. */
  addRequest(argumentBytes: number): () => void {
    if (this.#requests >= 3 * OPEN_HTTP_CALLS_MAX) throw busy(`${this.#requests} requests are open`);
    if (argumentBytes > SMALL_BYTES && this.#argumentBytes + argumentBytes > ARGUMENT_BYTES_MAX)
      throw busy(`the open requests have ${this.#argumentBytes} bytes of arguments`);
    this.#requests += 1;
    this.#argumentBytes += argumentBytes;
    return () => {
      this.#requests -= 1;
      this.#argumentBytes -= argumentBytes;
    };
  }

  /** Like `addRequest`, for the call that a request makes once its shard is known. */
  addCall(call: Pick<ObjectCall, "shardId" | "type" | "key">): () => void {
    const { shardId } = call;
    const object = `${shardId} ${objectIdOf(call)}`;
    const isHotObject = this.#calls >= OPEN_HTTP_CALLS_MAX && (this.#byObject.get(object) ?? 0) >= HOT_OBJECT_CALLS;
    const isHotShard = this.#calls >= 2 * OPEN_HTTP_CALLS_MAX && (this.#byShard.get(shardId) ?? 0) >= HOT_SHARD_CALLS;
    if (isHotObject || isHotShard) {
      this.#meter.addRejected(shardId, 1, "host");
      throw busy(
        `${this.#calls} requests are open, many of them for this ${isHotObject ? "object" : "object's shard"}`,
      );
    }
    this.#count(shardId, object, 1);
    return () => this.#count(shardId, object, -1);
  }

  #count(shardId: ShardId, object: string, change: 1 | -1): void {
    this.#calls += change;
    addTo(this.#byShard, shardId, change);
    addTo(this.#byObject, object, change);
  }
}

function addTo<Key>(counts: Map<Key, number>, key: Key, change: number): void {
  const count = (counts.get(key) ?? 0) + change;
  if (count === 0) counts.delete(key);
  else counts.set(key, count);
}

function busy(problem: string): OpError {
  return new OpError("DL_ERR_SYSTEM_BUSY", `${problem}: retry later, or send fewer calls`);
}
