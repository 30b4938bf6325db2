/** Compressed blocks: golden bytes, round trips, and refusal of blocks that do not expand to what their header says. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { compress, uncompress } from "../../nodehost/rsm/index.js";
import { MalformedError } from "../codec/bytes.js";
import { crc32 } from "../codec/crc32.js";
import {
  BLOCK_BYTES_MAX,
  BlockBuilder,
  buildWitnessBlockBody,
  EntryType,
  entriesOf,
  parseBlock,
  parseForwardedBlockBody,
  sealBlock,
} from "./block.js";
import { compressBlockBody, isCompressedBlock, uncompressBlock, uncompressBlockBytes } from "./compressed-block.js";

const key = (sequence: number) => ({ replicaId: 3, incarnation: 7, sequence });
const AT = { shardId: 5, firstIndex: 10, term: 2 };

function body(commands: readonly string[]) {
  const builder = new BlockBuilder();
  for (const [i, command] of commands.entries()) builder.add(EntryType.Application, key(100 + i), Buffer.from(command));
  return builder.finish();
}

const LONG = ["ab".repeat(20), "ab".repeat(20), "x"];

test("golden bytes", () => {
  const sealed = sealBlock(compressBlockBody(body(["ab".repeat(20)]), compress), AT);
  assert.equal(
    Buffer.from(sealed.bytes).toString("hex"),
    [
      "174ef3014d0000000200000001000000",
      "05000000000000000a00000000000000",
      "02000000000000000300000000000000",
      "070000006e0000006400000000000000",
      // 46 bytes: a literal of 8, then a copy of 38 at distance 2.
      "2e" + "1c" + "2800000001006162" + "960200",
    ].join(""),
  );
  const [entry] = entriesOf(uncompressBlock(parseBlock(sealed.bytes, 5), uncompress));
  assert.equal(Buffer.from(entry?.cmd ?? []).toString(), "ab".repeat(20));
});

test("entries are restored unchanged, from complete and from clipped blocks", () => {
  const plain = sealBlock(body(LONG), AT);
  const sealed = sealBlock(compressBlockBody(body(LONG), compress), AT);
  assert.ok(sealed.isCompressed && !plain.isCompressed);
  assert.ok(sealed.bytes.length < plain.bytes.length);
  const opened = parseBlock(sealed.bytes, 5);
  assert.deepEqual([opened.first, opened.last, opened.term, opened.hasConfigChange], [10, 12, 2, false]);
  assert.throws(() => [...entriesOf(opened)], /entries of a compressed block/);
  assert.deepEqual([...entriesOf(uncompressBlock(opened, uncompress))], [...entriesOf(plain)]);
  const clipped = opened.clip(11, 11);
  assert.deepEqual([...entriesOf(uncompressBlock(clipped, uncompress))], [...entriesOf(plain.clip(11, 11))]);
  assert.equal(uncompressBlock(plain, uncompress), plain);
  // The metadata for a witness can be created without expanding the entries.
  const metadata = [...entriesOf(sealBlock(buildWitnessBlockBody(opened), AT))];
  assert.deepEqual(
    metadata.map(({ type, cmd }) => [type, cmd.length]),
    [
      [EntryType.Metadata, 0],
      [EntryType.Metadata, 0],
      [EntryType.Metadata, 0],
    ],
  );
});

test("incompressible blocks, and those that the core must read, stay uncompressed", () => {
  const short = body(["q"]);
  assert.equal(compressBlockBody(short, compress), short);
  const builder = new BlockBuilder();
  builder.add(EntryType.ConfigChange, key(1), Buffer.from("ab".repeat(50)));
  const change = builder.finish();
  assert.equal(compressBlockBody(change, compress), change);
  const once = compressBlockBody(body(LONG), compress);
  assert.equal(compressBlockBody(once, compress), once);
  assert.ok(isCompressedBlock(parseForwardedBlockBody(once.bytes).bytes));
});

test("every flipped byte of a compressed block is refused or harmless", () => {
  const sealed = Buffer.from(sealBlock(compressBlockBody(body(LONG), compress), AT).bytes);
  for (let at = 0; at < sealed.length; at++) {
    for (const bit of [1, 64, 128]) {
      const damaged = Buffer.from(sealed);
      damaged[at] = (damaged[at] ?? 0) ^ bit;
      assert.throws(() => parseBlock(damaged, 5), MalformedError, `byte ${at}`);
      // The same damage with a valid checksum, as from a malicious peer.
      damaged.writeUInt32LE(crc32(damaged.subarray(4)), 0);
      try {
        for (const entry of entriesOf(uncompressBlock(parseBlock(damaged, 5), uncompress))) assert.ok(entry.index >= 0);
      } catch (error) {
        assert.ok(error instanceof MalformedError, String(error));
      }
    }
  }
});

test("a block that exceeds the block size after decompression is refused", () => {
  const whole = compressBlockBody(body(LONG), compress);
  const changed = (change: (bytes: Buffer) => Buffer): Buffer => {
    const bytes = change(Buffer.from(whole.bytes));
    bytes.writeUInt32LE(bytes.length, 4);
    return bytes;
  };
  const claiming = (length: number) =>
    changed((bytes) => {
      bytes.writeUInt32LE(length, 52);
      return bytes;
    });
  assert.throws(
    () => parseForwardedBlockBody(claiming(BLOCK_BYTES_MAX + 1)),
    /invalid decompressed size of 8388609 bytes/,
  );
  assert.throws(
    () => parseForwardedBlockBody(claiming(64 + 17)),
    /block of 3 entries has an invalid decompressed size of 81 bytes/,
  );
  const bomb = changed((bytes) => Buffer.concat([bytes.subarray(0, 64), compress(new Uint8Array(20 * 1024 * 1024))]));
  assert.throws(() => uncompressBlockBytes(bomb, uncompress), /20971520 bytes when decompressed, at most/);
  const other = changed((bytes) => Buffer.concat([bytes.subarray(0, 64), compress(new Uint8Array(40))]));
  assert.throws(() => uncompressBlockBytes(other, uncompress), MalformedError);
  const flagged = changed((bytes) => {
    bytes.writeUInt8(1, 9);
    return bytes;
  });
  assert.throws(() => parseForwardedBlockBody(flagged), /compressed block with invalid flags 1/);
});

test("a config change within a compressed block is refused", () => {
  const builder = new BlockBuilder();
  builder.add(EntryType.ConfigChange, key(1), Buffer.from("ab".repeat(50)));
  const { bytes, ...rest } = builder.finish();
  const hidden = Buffer.from(bytes);
  hidden.writeUInt8(0, 9);
  const packed = compressBlockBody({ ...rest, bytes: hidden, hasConfigChange: false }, compress);
  assert.throws(() => uncompressBlockBytes(packed.bytes, uncompress), /config change flag does not match/);
});
