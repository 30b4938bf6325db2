/**
 * Blocks in the apply queue that cannot be read: a wrong checksum, or a compressed block that cannot be expanded. The
 * queue reports the index, returns nothing after it, and continues only behind a snapshot that covers the damage.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { crc32 } from "../../shared/codec/crc32.js";
import { EntryBlock, parseForwardedBlockBody, sealBlock } from "../../shared/raft/block.js";
import { compressBlockBody } from "../../shared/raft/compressed-block.js";
import { block, commands, SHARD } from "../../test/kit/rsm/rsm-kit.js";
import { ApplyQueue } from "./apply-queue.js";
import { compress } from "./snappy.js";

/** The same block with changed bytes, and with a matching checksum unless `checksumFits` is false. */
function tampered(of: EntryBlock, change: (bytes: Uint8Array) => void, checksumFits = true): EntryBlock {
  const bytes = of.bytes.slice();
  change(bytes);
  if (checksumFits) new DataView(bytes.buffer).setUint32(0, crc32(bytes.subarray(4)), true);
  const { term, hasConfigChange, baseIndex: index, baseCount: count, first, last } = of;
  return new EntryBlock(bytes, term, hasConfigChange, { index, count }, { first, last });
}

function threeAt(firstIndex: number): EntryBlock {
  return block(firstIndex, [{ cmd: "a".repeat(40) }, { cmd: "a".repeat(40) }, { cmd: "c" }]);
}

function compressed(of: EntryBlock): EntryBlock {
  const { term, baseIndex: firstIndex } = of;
  return sealBlock(compressBlockBody(parseForwardedBlockBody(of.bytes), compress), {
    shardId: SHARD,
    firstIndex,
    term,
  });
}

function taken(queue: ApplyQueue): number[] {
  const indexes: number[] = [];
  while (queue.peek() !== undefined) indexes.push(queue.take().index);
  return indexes;
}

const lastByte = (bytes: Uint8Array): void => {
  bytes[bytes.length - 1] = (bytes.at(-1) ?? 0) ^ 1;
};
/** Changes the decompressed length with which the snappy stream begins. */
const announced = (bytes: Uint8Array): void => {
  bytes[64] = (bytes[64] ?? 0) ^ 1;
};
/** Gives a block of plain bytes the version of a compressed one. */
const claimsCompression = (bytes: Uint8Array): void => {
  bytes[8] = 2;
};

const DAMAGES: readonly [string, EntryBlock, RegExp][] = [
  ["a wrong checksum", tampered(threeAt(3), lastByte, false), /^block checksum is \d+, expected \d+$/],
  ["a block that expands to nothing", tampered(compressed(threeAt(3)), announced), /^block cannot be expanded: /],
  [
    "a block that is compressed by its version only",
    tampered(threeAt(3), claimsCompression),
    /^block cannot be expanded: /,
  ],
];

for (const [what, damaged, message] of DAMAGES) {
  test(`${what} is reported, and nothing behind it is returned`, () => {
    const queue = new ApplyQueue(crc32);
    for (const each of [...commands(1, 2), damaged, ...commands(6, 7)]) queue.push(each);
    const damageOf = () => queue.damage;
    assert.equal(damageOf(), undefined, "nobody has checked yet");
    assert.deepEqual(taken(queue), [1, 2]);
    assert.equal(damageOf()?.index, 3);
    assert.match(damageOf()?.message ?? "", message);
    assert.equal(queue.peek(), undefined);
    assert.throws(() => queue.take(), /empty apply queue/);
    // Only a snapshot that covers the damaged block gets past it.
    queue.dropTo(2);
    assert.equal(queue.peek(), undefined);
    assert.equal(damageOf()?.index, 3);
    queue.dropTo(5);
    assert.deepEqual(taken(queue), [6, 7]);
    assert.equal(damageOf(), undefined);
  });
}

test("compressed and plain blocks return the same, each entry once, with any overlap", () => {
  const queue = new ApplyQueue(crc32);
  for (const each of [threeAt(1), threeAt(1), compressed(threeAt(2)), threeAt(5)]) queue.push(each);
  assert.throws(
    () => queue.push(threeAt(9)),
    /up to 7 are queued, the next block is 9/,
    "a gap is a bug of the caller",
  );
  assert.deepEqual(taken(queue), [1, 2, 3, 4, 5, 6, 7]);
});

test("entries that are put back come out before all others, except those that a snapshot covers", () => {
  for (const covered of [0, 1, 3, 4, 5]) {
    const queue = new ApplyQueue(crc32);
    for (const each of [threeAt(1), threeAt(4)]) queue.push(each);
    const first = [1, 2, 3, 4].map(() => queue.take());
    assert.equal(queue.peek()?.index, 5);
    queue.putBack(first.slice(1));
    assert.equal(queue.take().index, 2);
    queue.putBack(first.slice(1, 2));
    if (covered > 0) queue.dropTo(covered);
    assert.deepEqual(
      taken(queue),
      [2, 3, 4, 5, 6].filter((index) => index > covered),
    );
  }
});
