import assert from "node:assert/strict";
import { test } from "node:test";
import { createRealEnv } from "../../shared/env/real-env.js";
import { fc } from "../../test/kit/fast-check.js";
import { SnapshotReader } from "./snapshot-reader.js";
import { SnapshotWriter } from "./snapshot-writer.js";

const { crc32 } = createRealEnv();
const members = {
  voters: new Map([[1, "a:1"]]),
  nonVotings: new Map(),
  witnesses: new Map(),
  removed: new Set<number>(),
};
const HEADER = {
  shardId: 7,
  replicaId: 1,
  index: 9,
  term: 2,
  membership: { lineage: 0, configChangeIndex: 1, ...members },
};
const JOINT = {
  ...HEADER.membership,
  voters: new Map([...members.voters, [2, "b:1"]]),
  joint: { outgoing: 1, incoming: 2 },
};

const anySnapshot = fc.record({
  payload: fc.uint8Array({ maxLength: 300 }),
  sessions: fc.uint8Array({ maxLength: 20 }),
  files: fc.array(fc.uint8Array({ maxLength: 30 }), { maxLength: 3 }),
  compression: fc.constantFrom("none" as const, "snappy" as const),
  membership: fc.constantFrom(HEADER.membership, JOINT),
});
type Snapshot = typeof anySnapshot extends fc.Arbitrary<infer T> ? T : never;

async function collect(write: (output: (bytes: Uint8Array) => Promise<void>) => Promise<unknown>): Promise<Buffer> {
  const parts: Uint8Array[] = [];
  await write(async (bytes) => void parts.push(new Uint8Array(bytes)));
  return Buffer.concat(parts);
}

function bytesOf({ payload, sessions, files, ...header }: Snapshot, shardId: number): Promise<Buffer> {
  return collect(async (output) => {
    const writer = new SnapshotWriter(crc32, output);
    await writer.begin({ ...HEADER, ...header, shardId, hasFiles: files.length > 0 }, sessions);
    await writer.write(payload);
    const metadata = new Uint8Array(0);
    await writer.finish(files.map((file, fileId) => ({ fileId, sizeBytes: file.length, crc: crc32(file), metadata })));
    for (const file of files) await output(file);
  });
}

function readerOf(bytes: Uint8Array, size: number): SnapshotReader {
  async function* chunks(): AsyncGenerator<Uint8Array> {
    for (let at = 0; at < bytes.length; at += size) yield bytes.subarray(at, at + size);
  }
  return new SnapshotReader(chunks(), crc32, "the file");
}

const anySize = fc.integer({ min: 1, max: 600 });

test("copyTo writes what a replica of the other shard would have written, with sessions and external files", async () => {
  const property = fc.property(anySnapshot, anySize, async (snapshot, size) => {
    const reader = readerOf(await bytesOf(snapshot, 7), size);
    const copy = await collect((output) => reader.copyTo(output, { header: { shardId: 8 }, payload: (same) => same }));
    assert.deepEqual(copy, await bytesOf(snapshot, 8));
    assert.equal((await readerOf(copy, size).verify()).sizeBytes, copy.length);
  });
  await fc.assert(property, { seed: 1, numRuns: 100 });
});

test("every changed, missing or added byte is found", async () => {
  const property = fc.property(anySnapshot, anySize, fc.nat(), async (snapshot, size, place) => {
    const bytes = await bytesOf(snapshot, 7);
    const at = place % bytes.length;
    for (const harmed of [
      bytes.with(at, (bytes[at] ?? 0) ^ 4),
      bytes.subarray(0, at),
      Buffer.concat([bytes, Buffer.of(0)]),
    ]) {
      await assert.rejects(readerOf(harmed, size).verify(), { code: /^DL_ERR_(MALFORMED|VERSION)$/ });
    }
  });
  await fc.assert(property, { seed: 1, numRuns: 200 });
});
