/**
 * The shard of each slot of one keyspace. Only the first slot of each run is stored, because every client and every
 * host keeps this for all keyspaces, and a deployment may have one keyspace for each of thousands of tenants.
 *
 * Invariants: the first run begins at slot 0, and neighbouring runs have different shards.
 */
import { KEYSPACE_SLOT_COUNT } from "../../codec/slots.js";
import type { ShardId } from "../../types/ids.js";

/** Maps the slots of a keyspace to shard ids. The id 0 means that the shard is unknown. */
export class SlotRanges {
  readonly #firstSlots: number[] = [0];
  readonly #shardIds: ShardId[] = [0];

  /** True if the shard of some slot is unknown. */
  get hasGaps(): boolean {
    return this.#shardIds.includes(0);
  }

  at(slot: number): ShardId {
    return this.#shardIds[this.#runOf(slot)] ?? 0;
  }

  /** True if the shard has every slot from `firstSlot` to `lastSlot`. */
  holds(shardId: ShardId, firstSlot: number, lastSlot: number): boolean {
    const run = this.#runOf(firstSlot);
    return this.#shardIds[run] === shardId && this.#endOf(run) > lastSlot;
  }

  /** Gives the slots from `firstSlot` to `lastSlot` to the shard. */
  assign(shardId: ShardId, firstSlot: number, lastSlot: number): void {
    const [from, to] = [this.#splitAt(firstSlot), this.#splitAt(lastSlot + 1)];
    this.#firstSlots.splice(from, to - from, firstSlot);
    this.#shardIds.splice(from, to - from, shardId);
    for (const run of [from + 1, from]) {
      if (this.#shardIds[run] !== this.#shardIds[run - 1]) continue;
      this.#firstSlots.splice(run, 1);
      this.#shardIds.splice(run, 1);
    }
  }

  /** Lets a run begin at `slot`, and returns the position of that run. */
  #splitAt(slot: number): number {
    if (slot >= KEYSPACE_SLOT_COUNT) return this.#firstSlots.length;
    const run = this.#runOf(slot);
    if (this.#firstSlots[run] === slot) return run;
    this.#shardIds.splice(run + 1, 0, this.at(slot));
    this.#firstSlots.splice(run + 1, 0, slot);
    return run + 1;
  }

  #endOf(run: number): number {
    return this.#firstSlots[run + 1] ?? KEYSPACE_SLOT_COUNT;
  }

  #runOf(slot: number): number {
    const firstSlots = this.#firstSlots;
    let low = 0;
    let high = firstSlots.length - 1;
    while (low < high) {
      const middle = (low + high + 1) >>> 1;
      if ((firstSlots[middle] ?? 0) <= slot) low = middle;
      else high = middle - 1;
    }
    return low;
  }
}
