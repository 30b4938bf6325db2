/** Snapshot files of version 4: golden bytes, compressed payloads, and refusal of payloads that expand too much. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { crc32 } from "../../shared/codec/crc32.js";
import { emptyMembership } from "../../shared/types/membership.js";
import { hasCode } from "../../test/kit/rsm/rsm-kit.js";
import { compress, uncompress } from "./snappy.js";
import {
  encodeSnapshotHeader,
  SNAPSHOT_BLOCK_HEADER_BYTES,
  SNAPSHOT_BLOCK_PAYLOAD_BYTES_MAX,
  SNAPSHOT_PAYLOAD_SNAPPY,
  type SnapshotHeader,
  sealSnapshotBlock,
} from "./snapshot-format.js";
import { SnapshotParser } from "./snapshot-parser.js";
import { SnapshotWriter } from "./snapshot-writer.js";

const MAX = SNAPSHOT_BLOCK_PAYLOAD_BYTES_MAX;
const HEADER: SnapshotHeader = {
  shardId: 3,
  replicaId: 2,
  index: 258,
  term: 4,
  membership: { ...emptyMembership(), configChangeIndex: 9, voters: new Map([[1, "a:1"]]) },
  compression: "snappy",
};

async function written(payload: Uint8Array, header = HEADER, sessions?: Uint8Array): Promise<Buffer> {
  const chunks: Uint8Array[] = [];
  const writer = new SnapshotWriter(crc32, async (bytes) => void chunks.push(bytes.slice()));
  await writer.begin(header, sessions);
  await writer.write(payload);
  assert.equal(await writer.finish(), undefined);
  return Buffer.concat(chunks);
}

function parsed(file: Uint8Array, chunkBytes = 4096): { readonly payload: Buffer; readonly header: SnapshotHeader } {
  let header = HEADER;
  const onHeader = (found: SnapshotHeader): void => {
    header = found;
  };
  const parser = new SnapshotParser({ crc32, file: "some/file", code: "DL_ERR_MALFORMED", onHeader });
  const payloads: Uint8Array[] = [];
  for (let at = 0; at < file.length; at += chunkBytes)
    payloads.push(...parser.feed(file.subarray(at, at + chunkBytes)));
  parser.end();
  return { payload: Buffer.concat(payloads), header };
}

function noise(length: number): Uint8Array {
  let state = 1;
  return Uint8Array.from({ length }, () => {
    state = (Math.imul(state, 1664525) + 1013904223) >>> 0;
    return state >>> 24;
  });
}

/** A file with one block whose payload, including its form, is `payload`. */
function fileOf(payload: Uint8Array): Buffer {
  const block = Buffer.concat([Buffer.alloc(SNAPSHOT_BLOCK_HEADER_BYTES), payload]);
  sealSnapshotBlock(block, 0, crc32);
  return Buffer.concat([encodeSnapshotHeader(HEADER, new Uint8Array(0), crc32), block]);
}

const GOLDEN = [
  "444c534e41505348" + "04000000" + "7b000000" + "04000000" + "00000000", // magic, version, length, flags, zero
  "57000000", // meta
  "0300000000000000" + "0200000000000000" + "0201000000000000" + "0400000000000000" + "0000000000000000" + "0000",
  "0000000000000000" + "0900000000000000" + "01000000" + "0100000000000000" + "0300613a31",
  "00000000" + "00000000" + "00000000", // non-votings, witnesses, removed
  "00000000", // session area
].join("");

test("golden bytes of version 4", async () => {
  const text = "snapshot ".repeat(12);
  const file = await written(Buffer.from(text));
  const headerLength = file.readUInt32LE(12);
  assert.equal(file.subarray(0, headerLength - 4).toString("hex"), GOLDEN);
  const at = headerLength + SNAPSHOT_BLOCK_HEADER_BYTES;
  // Form 1; snappy: 108 bytes, a literal of 9, copies of 64 and 35 at distance 9.
  const packed = "01" + "6c" + "20736e617073686f7420" + "fe0900" + "8a0900";
  assert.equal(file.subarray(at, at + packed.length / 2).toString("hex"), packed);
  assert.equal(parsed(file).payload.toString(), text);
  // The trailer counts the uncompressed payload.
  assert.equal(file.readUInt32LE(file.length - 20), text.length);
});

test("compressible blocks are compressed, others stay unchanged, and all are restored", async () => {
  const zeros = await written(new Uint8Array(3 * MAX + 17));
  assert.ok(zeros.length < MAX / 4, `${zeros.length} bytes`);
  const mixed = Buffer.concat([noise(MAX + 5), Buffer.alloc(MAX, "drumline"), noise(10)]);
  const sessions = Buffer.from("sessions as they are");
  for (const [payload, area] of [
    [new Uint8Array(3 * MAX + 17), undefined],
    [mixed, sessions],
    [Uint8Array.of(7), undefined],
    [new Uint8Array(0), sessions],
  ] as const) {
    const file = await written(payload, HEADER, area);
    assert.ok(file.length < payload.length + 1000, "nothing grows by more than its headers");
    for (const chunkBytes of payload.length > 1000 ? [65_536, 999_999] : [1, 3, 4096]) {
      const found = parsed(file, chunkBytes);
      assert.equal(Buffer.compare(found.payload, payload), 0);
      assert.deepEqual(found.header, HEADER);
    }
  }
  const disk = { machineIndex: 257, shrunk: false };
  assert.deepEqual(parsed(await written(mixed, { ...HEADER, disk })).header, { ...HEADER, disk });
});

test("without compression the older versions are written unchanged", async () => {
  const file = await written(Buffer.from("x"), { ...HEADER, compression: "none" });
  assert.equal(file.readUInt32LE(8), 1);
});

test("every flipped bit of a compressed file is detected and located", async () => {
  const file = await written(Buffer.from("snapshot ".repeat(12)), HEADER, Uint8Array.of(1, 2, 3));
  for (let at = 0; at < file.length; at++) {
    for (const bit of [1, 16, 128]) {
      const damaged = Buffer.from(file);
      damaged[at] = (damaged[at] ?? 0) ^ bit;
      assert.throws(() => parsed(damaged), /DL_ERR_MALFORMED|some\/file|DL_ERR_VERSION|version/, `byte ${at}`);
    }
  }
});

test("a payload above the block size is refused before memory is allocated for it", () => {
  const bomb = compress(new Uint8Array(MAX + 1));
  assert.throws(
    () => parsed(fileOf(Uint8Array.of(SNAPSHOT_PAYLOAD_SNAPPY, ...bomb))),
    /262145 bytes when decompressed/,
  );
  const claims = Buffer.from("ffffffff0f", "hex");
  assert.throws(
    () => parsed(fileOf(Buffer.concat([Uint8Array.of(SNAPSHOT_PAYLOAD_SNAPPY), claims]))),
    /4294967295 bytes when/,
  );
  assert.throws(() => parsed(fileOf(Uint8Array.of(2, 1))), hasCode("DL_ERR_MALFORMED"));
  const most = fileOf(Uint8Array.of(SNAPSHOT_PAYLOAD_SNAPPY, ...compress(new Uint8Array(MAX))));
  assert.throws(() => parsed(most), /ends within its blockHeader/);
});

test("snappy: invalid, too long and empty input is malformed", () => {
  for (const hex of ["", "80", "ffffffffff01", "ffffffff0f0102", "05" + "10616263", "0a" + "0400"]) {
    assert.throws(() => uncompress(Buffer.from(hex, "hex"), MAX), { name: "MalformedError" }, hex);
  }
  assert.equal(uncompress(compress(new Uint8Array(0)), 0).length, 0);
  assert.throws(() => uncompress(compress(new Uint8Array(11)), 10), /11 bytes when decompressed, at most 10/);
});
