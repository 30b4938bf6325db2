/**
 * `ObjectShards` whose shard 1 has all slots and can be split, step by step. The key "elsewhere"
 * always belongs to shard 99.
 */
import { deriveChildSnapshot } from "../../nodehost/objects/splits/split.js";
import { defined } from "../../shared/assert.js";
import { hashKeyToSlot, KEYSPACE_SLOT_COUNT } from "../../shared/codec/slots.js";
import type { ObjectDefinition } from "../../shared/objects/define.js";
import { ObjectShards } from "./object-shards.js";

export const ELSEWHERE = { key: "elsewhere", shardId: 99 } as const;

interface Range {
  readonly shardId: number;
  readonly firstSlot: number;
  readonly lastSlot: number;
}

export interface Split {
  readonly splitId: number;
  readonly parent: Range;
  readonly children: readonly Range[];
}

export class SplitShards extends ObjectShards {
  #ranges: readonly Range[] = [{ shardId: 1, firstSlot: 0, lastSlot: KEYSPACE_SLOT_COUNT - 1 }];
  #splitId = 0;

  constructor(definitions: readonly ObjectDefinition[]) {
    super(definitions);
    this.mapVersion = 0;
    this.shardOf = (key) => {
      if (key === ELSEWHERE.key) return ELSEWHERE.shardId;
      const slot = hashKeyToSlot(key);
      return this.#ranges.find(({ firstSlot, lastSlot }) => firstSlot <= slot && slot <= lastSlot)?.shardId ?? 0;
    };
  }

  /** All steps. Split 1 has the children 2 and 3, split 2 has 4 and 5. */
  async split(shardId: number): Promise<void> {
    const split = await this.seal(shardId);
    await this.createChildren(split);
    this.publish(split);
    await this.finish(split);
  }

  async seal(shardId: number): Promise<Split> {
    const splitId = ++this.#splitId;
    const parent = defined(
      this.#ranges.find((range) => range.shardId === shardId),
      "the slots of a parent",
    );
    await this.operate(shardId, "freeze", { splitId });
    await this.world.when("the parent is sealed", () => this.machine(shardId).split.sealedIndex > 0);
    const middle = Math.ceil((parent.firstSlot + parent.lastSlot) / 2);
    const children = [
      { ...parent, shardId: 2 * splitId, lastSlot: middle - 1 },
      { ...parent, shardId: 2 * splitId + 1, firstSlot: middle },
    ];
    return { splitId, parent, children };
  }

  async createChildren({ splitId, parent, children }: Split): Promise<void> {
    const payload = await this.snapshot(parent.shardId);
    for (const child of children) {
      await this.restart(child.shardId, { snapshot: await childOf(payload, { splitId, ...child }) });
    }
  }

  publish({ parent, children }: Split): void {
    this.#ranges = this.#ranges.flatMap((range) => (range === parent ? children : range));
    this.mapVersion = (this.mapVersion ?? 0) + 1;
  }

  async finish({ splitId, parent, children }: Split): Promise<void> {
    for (const { shardId } of children) await this.operate(shardId, "thaw", { splitId });
    await this.operate(parent.shardId, "retire", { splitId, children });
  }
}

/** `deriveChildSnapshot` for chunks in memory. */
export async function childOf(
  chunks: readonly Uint8Array[],
  options: Parameters<typeof deriveChildSnapshot>[1],
): Promise<Uint8Array[]> {
  const made: Uint8Array[] = [];
  for await (const chunk of deriveChildSnapshot(streamOf(chunks), options)) made.push(chunk);
  return made;
}

export async function* streamOf(chunks: readonly Uint8Array[]): AsyncGenerator<Uint8Array> {
  yield* chunks;
}
