/**
 * The ranges of a simulated keyspace over time, and the client with which its hosts reach each other. Every host learns
 * of new ranges at its own time, and some clients never do.
 */
import { isOpError, OpError } from "../../../nodehost/index.js";
import type { ObjectPeers } from "../../../nodehost/objects/ports/replica-port.js";
import { defined } from "../../../shared/assert.js";
import { hashKeyToSlot, KEYSPACE_SLOT_COUNT } from "../../../shared/codec/slots.js";
import { copyError } from "../../../shared/errors.js";
import { type ObjectAnswer, type ObjectCall, stripOnBehalfTypePrefix } from "../../../shared/objects/port.js";
import { decodeWatchQuery, encodeWatchQuery } from "../../../shared/objects/watch-codec.js";
import type { WatchedValue } from "../../../shared/types/watched-value.js";
import type { SimObjects } from "./sim-objects.js";

const POLL_MS = 50;
const WATCH_MS = 400;

export interface Range {
  readonly shardId: number;
  readonly firstSlot: number;
  readonly lastSlot: number;
}

const FIRST_RANGES: readonly Range[] = [
  { shardId: 1, firstSlot: 0, lastSlot: KEYSPACE_SLOT_COUNT / 2 - 1 },
  { shardId: 2, firstSlot: KEYSPACE_SLOT_COUNT / 2, lastSlot: KEYSPACE_SLOT_COUNT - 1 },
];

export function shardIn(ranges: readonly Range[], key: string): number {
  const slot = hashKeyToSlot(key);
  const range = ranges.find(({ firstSlot, lastSlot }) => firstSlot <= slot && slot <= lastSlot);
  return defined(range, "the range of a slot").shardId;
}

export class SimRegistry {
  readonly #objects: SimObjects;
  /** Oldest first. */
  readonly #maps: (readonly Range[])[] = [FIRST_RANGES];
  /** Position of the map that each host has. */
  readonly #known = [0, 0, 0];

  constructor(objects: SimObjects) {
    this.#objects = objects;
  }

  get ranges(): readonly Range[] {
    return this.#maps.at(-1) ?? [];
  }

  /** The map of a client: the newest, or any that there ever was. */
  anyRanges(): readonly Range[] {
    const { random } = this.#objects.cluster.world;
    return random.int(2) === 0 ? this.ranges : (this.#maps[random.int(this.#maps.length)] ?? []);
  }

  publish(parent: Range, children: readonly Range[]): void {
    const { random } = this.#objects.cluster.world;
    const version = this.#maps.push(this.ranges.flatMap((range) => (range === parent ? children : range))) - 1;
    for (const number of this.#known.keys()) {
      void this.#objects.pause(random.int(random.int(4) === 0 ? 600 : 60)).then(() => {
        this.#known[number] = Math.max(this.#known[number] ?? 0, version);
      });
    }
  }

  peersOf(number: number): ObjectPeers {
    const mapVersion = (): number => this.#known[number] ?? 0;
    const known = (): readonly Range[] => this.#maps[mapVersion()] ?? [];
    const isIn = (from: number) => (ranges: readonly Range[]) => ranges.some(({ shardId }) => shardId === from);
    return {
      mapVersion,
      shardOf: (from, key) => (isIn(from)(known()) ? shardIn(known(), key) : undefined),
      successorOf: (from, key) =>
        this.#maps.slice(0, mapVersion()).some(isIn(from)) ? shardIn(known(), key) : undefined,
      call: (call, { timeoutMs = 10_000, signal }) => this.#call(unmarked(call), timeoutMs, signal),
      watch: (shardId, query, { signal }) =>
        this.watch(shardId, encodeWatchQuery(unmarked(decodeWatchQuery(query))), signal),
    };
  }

  /** Continues with another host when one ends the watch or dies, as a client does. */
  async *watch(shardId: number, query: Uint8Array, signal?: AbortSignal): AsyncGenerator<WatchedValue<unknown>> {
    const { cluster } = this.#objects;
    const isLeft = (): boolean => signal?.aborted === true;
    for (let after = 0; !isLeft(); await this.#objects.pause(20)) {
      const machine = cluster.machine(cluster.world.random.int(3));
      const { host } = machine;
      let values: AsyncIterator<WatchedValue<unknown>> | undefined;
      try {
        values = host?.objects?.watch(shardId, query, { after, timeoutMs: WATCH_MS })[Symbol.asyncIterator]();
        while (values !== undefined) {
          const step = await this.unless(() => machine.host !== host || isLeft(), values.next());
          if (step.done === true) break;
          after = step.value.index;
          yield step.value;
        }
      } catch (error) {
        if (!mayRepeat(error)) throw error;
      } finally {
        values?.return?.().catch(() => {});
      }
    }
  }

  /** The work of a host that has crashed never ends, so this rejects once `isOver` is true. */
  async unless<T>(isOver: () => boolean, work: Promise<T>): Promise<T> {
    const { timers } = this.#objects.cluster.env;
    const over = new Promise<never>((_, reject) => {
      const timer = timers.every(POLL_MS, () => {
        if (!isOver()) return;
        timer.cancel();
        reject(new OpError("DL_ERR_UNREACHABLE"));
      });
      work.finally(() => timer.cancel()).catch(() => {});
    });
    return await Promise.race([work, over]);
  }

  async #call(call: ObjectCall, timeoutMs: number, signal: AbortSignal | undefined): Promise<ObjectAnswer> {
    const { world } = this.#objects.cluster;
    let isInDoubt = false;
    for (const endMs = world.nowMs + timeoutMs; world.nowMs < endMs && signal?.aborted !== true;) {
      try {
        return await this.#objects.deliver(call);
      } catch (error) {
        if (!isOpError(error)) throw error;
        // As in the real client, a rejection says nothing about an earlier attempt, which may still arrive.
        const isHidden = isInDoubt && error.outcome === "rejected";
        if (!mayRepeat(error)) throw isHidden ? copyError(error, { outcome: "unknown" }) : error;
        isInDoubt ||= error.outcome === "unknown";
      }
      await this.#objects.pause(1 + world.random.int(10));
    }
    throw new OpError("DL_ERR_TIMEOUT");
  }
}

export function mayRepeat(error: unknown): boolean {
  return isOpError(error) && (error.retryable || error.code === "DL_ERR_SHARD_NOT_FOUND");
}

/** As the gRPC service of a host without TLS does it, which believes only the caller of a marked call. */
function unmarked<Call extends Omit<ObjectCall, "shardId">>(call: Call): Call {
  const type = stripOnBehalfTypePrefix(call.type);
  return type === undefined ? { ...call, caller: undefined } : { ...call, type };
}
