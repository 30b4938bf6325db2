/**
 * The load of the append benchmark: turns of 64 entries of 16 bytes over 48 groups, as packed blocks that continue each
 * other. Prepare the next turn while the previous one is being written, as a host does.
 */

import type { LogUpdate } from "../../../nodehost/logdb/port.js";
import type { Crc32 } from "../../../shared/codec/crc32.js";
import { BlockBuilder, type EntryBlock, EntryType, sealBlock } from "../../../shared/raft/block.js";

export const GROUPS = 48;
export const ENTRIES = 64;
export const ENTRY_BYTES = 16;

/** A block and a hard state for each group. */
export type Turn = readonly LogUpdate[];

export class Turns {
  readonly #last = new Array<number>(GROUPS).fill(0);
  readonly #builder = new BlockBuilder();
  readonly #command = new Uint8Array(ENTRY_BYTES).fill(7);
  readonly #crc32: Crc32;
  #sequence = 0;
  #turn = 0;

  constructor(crc32: Crc32) {
    this.#crc32 = crc32;
  }

  /** Last index in a group's log after all turns so far. */
  last(group: number): number {
    return this.#last[group] ?? 0;
  }

  /** Every group gets one entry, and the remaining entries go to different groups each time. */
  next(): Turn {
    const updates: LogUpdate[] = [];
    for (let i = 0; i < GROUPS; i++) {
      const group = (i + this.#turn) % GROUPS;
      const entries = Math.floor(ENTRIES / GROUPS) + (i < ENTRIES % GROUPS ? 1 : 0);
      const block = this.#block(group, entries);
      const hardState = { term: 1, vote: 1, commit: block.first - 1 };
      updates.push({ shardId: group + 1, replicaId: 1, hardState, blocks: [block] });
    }
    this.#turn += 1;
    return updates;
  }

  #block(group: number, entries: number): EntryBlock {
    for (let i = 0; i < entries; i++) {
      this.#sequence += 1;
      this.#builder.add(
        EntryType.Application,
        { replicaId: 1, incarnation: 1, sequence: this.#sequence },
        this.#command,
      );
    }
    const firstIndex = this.last(group) + 1;
    this.#last[group] = this.last(group) + entries;
    return sealBlock(this.#builder.finish(), { shardId: group + 1, firstIndex, term: 1 }, this.#crc32);
  }
}
