/**
 * `ObjectShards` whose shard 1 has all slots and can be split, step by step. The key "elsewhere"
 * always belongs to shard 99.
 */
import { ChildRows } from "../../nodehost/objects/splits/child-rows.js";
import { deriveChildSnapshot } from "../../nodehost/objects/splits/split.js";
import { Splitter } from "../../nodehost/objects/splits/splitter.js";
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
  readonly splits = new Splitter(
    { machineOf: (shardId) => this.machine(shardId), slicer: { nextStep: () => undefined } },
    (shardId) => this.replica(shardId),
  );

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
    const split = await this.prepare(shardId);
    await this.complete(split);
    this.publish(split);
    await this.finish(split);
  }

  /** Makes the children while the parent stays open. */
  async prepare(shardId: number): Promise<Split> {
    const split = this.#begin(shardId);
    await this.world.until(this.splits.prepare(shardId, split.splitId));
    const payload: Uint8Array[] = [];
    const sink = { write: async (bytes: Uint8Array) => void payload.push(new Uint8Array(bytes)) };
    await this.machine(shardId).saveSnapshot(this.splits.prepareSnapshot(shardId), sink, new AbortController().signal);
    for (const child of split.children) {
      const request = { parentShardId: shardId, splitId: split.splitId };
      const snapshot = await Array.fromAsync(this.splits.childPayload(streamOf(payload), request, child));
      await this.restart(child.shardId, { snapshot });
    }
    return split;
  }

  /** Seals a prepared parent, and gives its changes to the children. */
  async complete(split: Split): Promise<void> {
    await this.freeze(split);
    await this.world.until(this.splits.completeChildren(split.parent.shardId));
  }

  /** The first step below feature level 12, after which `createChildren` follows. */
  async seal(shardId: number): Promise<Split> {
    const split = this.#begin(shardId);
    await this.freeze(split);
    return split;
  }

  async freeze({ splitId, parent: { shardId } }: Split): Promise<void> {
    await this.operate(shardId, "freeze", { splitId });
    await this.world.when("the parent is sealed", () => this.machine(shardId).split.sealedIndex > 0);
  }

  #begin(shardId: number): Split {
    const splitId = ++this.#splitId;
    const parent = defined(
      this.#ranges.find((range) => range.shardId === shardId),
      "the slots of a parent",
    );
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
  { firstSlot, lastSlot, ...options }: Omit<Parameters<typeof deriveChildSnapshot>[1], "rows"> & Omit<Range, "shardId">,
): Promise<Uint8Array[]> {
  const rows = new ChildRows((slot) => firstSlot <= slot && slot <= lastSlot);
  return await Array.fromAsync(deriveChildSnapshot(streamOf(chunks), { ...options, rows }));
}

export async function* streamOf(chunks: readonly Uint8Array[]): AsyncGenerator<Uint8Array> {
  yield* chunks;
}
