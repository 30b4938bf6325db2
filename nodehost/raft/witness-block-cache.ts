/** The blocks that a leader sends to witnesses: index and term of every entry, without its data. */

import type { Crc32 } from "../../shared/codec/crc32.js";
import { buildWitnessBlockBody, type EntryBlock, sealBlock } from "../../shared/raft/block.js";
import type { ShardId } from "../../shared/types/ids.js";

interface Sealing {
  readonly shardId: ShardId;
  readonly crc32: Crc32;
}

/**
 * A cache of the metadata version of each block, which is what witnesses receive. In that version, only membership
 * changes keep their data. A block's metadata version is created only once for all witnesses and retries, and is kept
 * while the block is in memory.
 */
export class WitnessBlockCache {
  /** Created lazily, because most shards have no witness. */
  #reduced: WeakMap<Uint8Array, EntryBlock> | undefined;

  of({ shardId, crc32 }: Sealing, block: EntryBlock): EntryBlock {
    this.#reduced ??= new WeakMap();
    let reduced = this.#reduced.get(block.bytes);
    if (reduced === undefined) {
      const at = { shardId, firstIndex: block.baseIndex, term: block.term };
      reduced = sealBlock(buildWitnessBlockBody(block), at, crc32);
      this.#reduced.set(block.bytes, reduced);
    }
    return reduced.clip(block.first, block.last);
  }
}
