import assert from "node:assert/strict";
import { test } from "node:test";
import { seededRandom } from "../../nodehost/testkit/seeded-random.js";
import { eventually } from "../../test/kit/wait.js";
import { BLOCK_BYTES_MAX, type Block, BlockPool, threadBlockPool } from "./block-pool.js";
import { realHeap } from "./heap.js";

const MIB = 2 ** 20;
const bytesOf = ({ slab, start, length }: Block): Buffer => Buffer.from(slab.buffer, start, length);

test("blocks keep their content while others are allocated, released and moved", () => {
  const [{ int }, pool] = [seededRandom(1), new BlockPool()];
  const live: { block: Block; mark: string }[] = [];
  const release = (at: number): void => {
    for (const { block, mark } of live.splice(at, 1)) {
      assert.ok(bytesOf(block).equals(Buffer.alloc(block.length, mark)), mark);
      pool.release(block);
    }
  };
  for (let step = 0; step < 12_000; step++) {
    if (int(10) < (step % 4_000 < 2_500 ? 3 : 8)) release(int(live.length + 1));
    else {
      const block = pool.allocate([0, 256, 257, BLOCK_BYTES_MAX - int(300)][int(4)] ?? 0);
      bytesOf(block).fill(`${step} `);
      live.push({ block, mark: `${step} ` });
    }
    if (int(200) === 0) pool.compact();
  }
  while (live.length > 0) release(0);
  assert.equal(pool.bytes, 0);
});

test("after nine in ten blocks are released, compaction frees their slabs in bounded steps", () => {
  const pool = new BlockPool();
  const blocks = Array.from({ length: 5_120 }, () => pool.allocate(8_192));
  pool.compact();
  const lastSlab = blocks.at(-1)?.slab.buffer;
  for (const [at, block] of blocks.entries()) if (at % 10 > 0) pool.release(block);
  pool.compact();
  assert.ok(pool.slabBytes > 30 * MIB, `${pool.slabBytes}`);
  for (let step = 0; step < 5; step++) pool.compact();
  assert.deepEqual([pool.bytes / MIB, pool.slabBytes / MIB, lastSlab?.byteLength], [4, 4.25, 0]);
  for (let step = 0; step < 100; step++) pool.compact();
  assert.equal(pool.slabBytes, pool.bytes);
});

test("a pool that has always been small shrinks no buffer", () => {
  const pool = new BlockPool(16 * MIB);
  const blocks = Array.from({ length: 48 }, (_, at) => pool.allocate(256 * (at + 1)));
  const buffers = blocks.map(({ slab }) => slab.buffer);
  for (const block of blocks) pool.release(block);
  for (let step = 0; step < 200; step++) pool.compact();
  assert.ok(buffers.every(({ byteLength }) => byteLength > 0));
});

test("the first buffer shrinks as soon as the pool is large, even if nothing is released", (t) => {
  const { mock } = t.mock.method(ArrayBuffer.prototype as unknown as { resize(bytes: number): void }, "resize");
  const pool = new BlockPool(MIB);
  const counts = [128, 1, 128].map((blocks) => {
    for (let i = 0; i < blocks; i++) pool.allocate(8_192);
    pool.compact();
    return mock.callCount();
  });
  assert.deepEqual(counts, [0, 1, 1]);
});

test("compaction keeps pace while all blocks change their size", () => {
  const pool = new BlockPool();
  const blocks = Array.from({ length: 8_192 }, () => pool.allocate(8_192));
  pool.compact();
  for (let round = 0; round < 4; round++) {
    for (const block of blocks.filter((_, at) => at % 4 === round)) {
      pool.release(block);
      pool.allocate(7_680);
    }
    pool.compact();
    assert.ok(pool.slabBytes < 1.02 * pool.bytes, `${pool.slabBytes} for ${pool.bytes}`);
  }
});

test("a block cannot be released twice", () => {
  const pool = new BlockPool();
  const block = pool.allocate(10);
  pool.release(block);
  assert.equal(pool.bytes, 0);
  assert.throws(() => pool.release(block), { name: "AssertionError" });
});

test("the blocks of the thread count as heap, until their owner is garbage collected", async () => {
  const blocks = Array.from({ length: 8_192 }, () => threadBlockPool.allocate(8_192));
  threadBlockPool.releaseWith({}, blocks);
  assert.ok(Math.min(realHeap.usedBytes?.() ?? 0, realHeap.pageBytes?.() ?? 0) > 64 * MIB);
  await eventually("the release", () => {
    realHeap.collect?.();
    return threadBlockPool.bytes === 0 || undefined;
  });
});
