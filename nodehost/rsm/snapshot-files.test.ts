/** External files of snapshots: storing, checking, sending, resuming a broken transfer, and refusing damaged files. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { crc32 } from "../../shared/codec/crc32.js";
import { OpError } from "../../shared/errors.js";
import { readWholeFile } from "../../shared/files/port.js";
import { LIMITS } from "../../shared/limits.js";
import type { SnapshotMeta } from "../../shared/raft/message.js";
import { emptyMembership } from "../../shared/types/membership.js";
import { FilingMachine, put } from "../../test/kit/rsm/filing-machine.js";
import { block, drain, hasCode, key, NEVER, rig, textOf } from "../../test/kit/rsm/rsm-kit.js";
import { SimDisk } from "../testkit/files/sim-disk.js";
import { decodeFileListBlock, encodeFileListBlock, SnapshotFileCollector } from "./snapshot-files.js";
import { SNAPSHOT_BLOCK_HEADER_BYTES } from "./snapshot-format.js";
import { createSnapshotStore } from "./snapshot-store.js";
import type { SnapshotFileInfo, SnapshotFiles, SnapshotSink } from "./state-machine.js";
import type { SnapshotStore } from "./types.js";

const HEADER = {
  shardId: 7,
  replicaId: 1,
  index: 10,
  term: 2,
  membership: { ...emptyMembership(), voters: new Map([[1, "a"]]) },
};

/** Longer than a chunk, so that reading the header does not also read the list of files. */
const STATE = "state ".repeat(60_000);

type Adding = (files: SnapshotFiles) => Promise<void>;

async function saved(
  disk: SimDisk,
  add: Adding,
): Promise<{ readonly store: SnapshotStore; readonly meta: SnapshotMeta }> {
  const store = createSnapshotStore({ files: disk, directory: "/snapshots", crc32 });
  const save = async (sink: SnapshotSink, files: SnapshotFiles): Promise<void> => {
    await sink.write(Buffer.from(STATE));
    await add(files);
  };
  return { store, meta: await store.create(HEADER, save, NEVER) };
}

/** Three files: a small one, an empty one, and one longer than a chunk. */
async function threeFiles(disk: SimDisk): Promise<{ readonly store: SnapshotStore; readonly meta: SnapshotMeta }> {
  await put(disk, "/machine/a", Buffer.from("first file"));
  await put(disk, "/machine/b", new Uint8Array(0));
  await put(disk, "/machine/c", Buffer.alloc(LIMITS.snapshotChunkBytes + 3, "c"));
  return await saved(disk, async (files) => {
    await files.addFile(9, "/machine/c");
    await files.addFile(2, "/machine/a", Buffer.from("of a"));
    await files.addFile(5, "/machine/b");
    await files.addFile(12, "/machine/b", Buffer.from("again"));
  });
}

async function contents(disk: SimDisk, files: readonly SnapshotFileInfo[]): Promise<[number, string, string][]> {
  const found: [number, string, string][] = [];
  for (const { fileId, path, metadata } of files) {
    const text = Buffer.from(await readWholeFile(disk, path)).toString();
    found.push([fileId, text.length > 20 ? `${text.length} bytes` : text, Buffer.from(metadata).toString()]);
  }
  return found;
}

/** The format version in the header of a snapshot file. */
async function versionOf(disk: SimDisk, { shardId, replicaId, directory }: SnapshotMeta): Promise<number> {
  const bytes = await readWholeFile(disk, `/snapshots/${shardId}-${replicaId}/${directory}/snapshot.dls`);
  return Buffer.from(bytes).readUInt32LE(8);
}

const EXPECTED = [
  [2, "first file", "of a"],
  [5, "", ""],
  [9, "262147 bytes", ""],
  [12, "", "again"],
];

async function* inChunks(bytes: Uint8Array, size: number): AsyncGenerator<Uint8Array> {
  for (let at = 0; at < bytes.length; at += size) yield bytes.subarray(at, at + size);
}

async function streamed(store: SnapshotStore, meta: SnapshotMeta): Promise<Buffer> {
  const chunks: Uint8Array[] = [];
  for await (const chunk of store.readFile(meta)) chunks.push(chunk);
  return Buffer.concat(chunks);
}

test("files are copied next to the snapshot, listed by id, sent and received", async () => {
  const disk = new SimDisk();
  const { store, meta } = await threeFiles(disk);
  // The snapshot has copies, so the machine may remove its own files.
  for (const name of ["a", "b", "c"]) await disk.remove(`/machine/${name}`);
  assert.deepEqual(await contents(disk, await store.files(meta)), EXPECTED);
  assert.equal(await versionOf(disk, meta), 4);
  const stream = await streamed(store, meta);
  assert.equal(stream.length, meta.sizeBytes);
  for (const size of [1000, 65_537, 1_000_000]) {
    const landed = await store.receive({ replicaId: size, onDisk: false }, meta, inChunks(stream, size));
    assert.deepEqual(landed, { ...meta, replicaId: size });
    assert.deepEqual(await contents(disk, await store.files(landed)), EXPECTED);
    assert.equal(await textOf(store.load(landed)), STATE);
  }
  const again = await store.receive({ replicaId: 1000, onDisk: false }, meta, inChunks(stream, 4096));
  assert.equal(again.sizeBytes, meta.sizeBytes, "what is there already has the size of all");
  await store.removeAll(7, 1000);
  assert.deepEqual(await disk.list("/snapshots"), ["7-1", "7-1000000", "7-65537"]);
});

test("a snapshot without files uses the older format version", async () => {
  const disk = new SimDisk();
  const { store, meta } = await saved(disk, async () => {});
  assert.equal(await versionOf(disk, meta), 1);
  assert.deepEqual(await store.files(meta), []);
});

test("damage of a list or a file, and a missing file, are detected and named", async () => {
  const disk = new SimDisk();
  const { store, meta } = await threeFiles(disk);
  const directory = `/snapshots/7-1/${meta.directory}`;
  const flipped = async (name: string, at: number): Promise<void> => {
    const path = `${directory}/${name}`;
    const bytes = Buffer.from(await readWholeFile(disk, path));
    const index = at < 0 ? bytes.length + at : at;
    bytes[index] = (bytes[index] ?? 0) ^ 4;
    await put(disk, path, bytes);
  };
  for (const [name, at, what] of [
    ["external-0000000000000002", 3, /external-0000000000000002: checksum of bytes 0 to 10/],
    ["external-0000000000000009", 262_146, /external-0000000000000009: checksum/],
    ["snapshot.dls", -40, /snapshot\.dls at its end: checksum of the list/],
    ["snapshot.dls", -36, /snapshot\.dls at its end/],
  ] as const) {
    await flipped(name, at);
    await assert.rejects(store.files(meta), what);
    await assert.rejects(store.files(meta), hasCode("DL_ERR_LOGDB_CORRUPT"));
    await flipped(name, at);
  }
  await disk.remove(`${directory}/external-0000000000000005`);
  await assert.rejects(store.files(meta), /external-0000000000000005: the file is missing/);
});

test("a stream that ends early, continues too long, or has another file is refused", async () => {
  const disk = new SimDisk();
  const { store, meta } = await threeFiles(disk);
  const stream = await streamed(store, meta);
  const replica = { replicaId: 3, onDisk: false };
  const refused = (bytes: Uint8Array, what: RegExp, sizeBytes = bytes.length): Promise<void> =>
    assert.rejects(store.receive(replica, { ...meta, sizeBytes }, inChunks(bytes, 10_000)), what);
  await refused(stream.subarray(0, -1), /ends 1 bytes before its external file does/);
  await refused(Buffer.concat([stream, Uint8Array.of(1)]), /has extra bytes after its last external file/);
  await refused(stream, /longer than the/, stream.length - 1);
  const other = Buffer.from(stream);
  other[other.length - 5] = 0;
  await refused(other, /checksum of external file 9 does not match/);
  assert.deepEqual(await disk.list("/snapshots/7-3"), [], "nothing is left of them");
});

test("an interrupted transfer resumes, but only with the same file of the same sender", async () => {
  const disk = new SimDisk();
  const { store, meta } = await threeFiles(disk);
  const stream = await streamed(store, meta);
  const replica = { replicaId: 3, onDisk: false };
  const lost = new OpError("DL_ERR_UNREACHABLE", "the link broke");
  async function* broken(from: number, to: number, error: OpError = lost): AsyncGenerator<Uint8Array> {
    yield* inChunks(stream.subarray(from, to), 65_536);
    throw error;
  }
  const left = (): Promise<string[]> => disk.list("/snapshots/7-3");
  const fileBytes = stream.length - 10 - (LIMITS.snapshotChunkBytes + 3);
  for (const at of [
    1,
    100,
    200_000,
    fileBytes - 1,
    fileBytes,
    fileBytes + 3,
    fileBytes + 10,
    fileBytes + 11,
    stream.length,
  ]) {
    let asked = -1;
    const resumeAt = (offset: number): void => {
      asked = offset;
    };
    const half = Math.floor(at / 2);
    await assert.rejects(store.receive(replica, meta, broken(0, half), resumeAt), lost);
    assert.equal(asked, -1, "nothing to continue with");
    await assert.rejects(store.receive(replica, meta, broken(half, at), resumeAt), lost);
    assert.equal(asked, half === 0 ? -1 : half);
    async function* rest(): AsyncGenerator<Uint8Array> {
      yield* store.readFile(meta, at);
    }
    const landed = await store.receive(replica, meta, rest(), resumeAt);
    assert.equal(asked, at, `broke at ${at}`);
    assert.deepEqual(await contents(disk, await store.files(landed)), EXPECTED);
    assert.equal(await textOf(store.load(landed)), STATE);
    assert.deepEqual(await left(), [meta.directory]);
    await store.removeAll(7, 3);
  }

  const breakAt = (to: number, error?: OpError): Promise<void> =>
    assert.rejects(
      store.receive(replica, meta, broken(0, to, error), () => {}),
      error ?? lost,
    );
  const never = (): void => assert.fail("resumed");
  // With another sender, another snapshot, or a sender that cannot resume, the transfer starts over and the partial
  // file is removed.
  for (const [other, canResume] of [
    [{ ...meta, replicaId: 2 }, true],
    [{ ...meta, sizeBytes: meta.sizeBytes + 1 }, true],
    [meta, false],
  ] as const) {
    await breakAt(100_000);
    assert.equal((await left()).length, 1);
    const again = store.receive(replica, other, inChunks(stream, 65_536), canResume ? never : undefined);
    if (other.sizeBytes === meta.sizeBytes) await again;
    else await assert.rejects(again, hasCode("DL_ERR_MALFORMED"));
    assert.ok((await left()).every((name) => name === meta.directory));
    await store.removeAll(7, 3);
  }
  // A refused transfer leaves no partial file; an obsolete partial file is removed by the next prune.
  await breakAt(100_000, new OpError("DL_ERR_FENCED", "an old leader"));
  assert.deepEqual(await left(), []);
  await breakAt(100_000);
  await store.prune(7, 3, { ...meta, index: 9 }, 1);
  assert.equal((await left()).length, 1);
  await store.prune(7, 3, meta, 1);
  assert.deepEqual(await left(), []);
  // Bytes that were damaged on disk meanwhile are detected, and the partial file is removed.
  await breakAt(100_000);
  const [name] = await left();
  disk.flip(`/snapshots/7-3/${name}/snapshot.dls`, 5_000);
  const damaged = store.receive(replica, meta, inChunks(stream.subarray(100_000), 65_536), () => {});
  await assert.rejects(damaged, hasCode("DL_ERR_MALFORMED"));
  assert.deepEqual(await left(), []);
});

test("addFile refuses a duplicate id, too much metadata, and a missing file", async () => {
  const disk = new SimDisk();
  await put(disk, "/machine/a", Buffer.from("a"));
  const refusing = (add: Adding, what: object | RegExp): Promise<void> => assert.rejects(saved(disk, add), what);
  await refusing(async (files) => {
    await files.addFile(1, "/machine/a");
    await files.addFile(1, "/machine/a");
  }, /fileId 1 was added already/);
  await refusing((files) => files.addFile(-1, "/machine/a"), hasCode("DL_ERR_INVALID_ARGUMENT"));
  await refusing(
    (files) => files.addFile(1, "/machine/a", new Uint8Array(4097)),
    /metadata of 4097 bytes, at most 4096/,
  );
  await refusing((files) => files.addFile(1, "/machine/none"), /ENOENT|missing|none/);
  await refusing(async (files) => void files.addFile(1, "/machine/a"), /await addFile\(1\)/);
  assert.deepEqual(await disk.list("/snapshots/7-1"), [], "nothing is left of them");
});

test("a machine may reuse the buffer of a file's metadata", async () => {
  const disk = new SimDisk();
  await put(disk, "/machine/a", Buffer.from("a"));
  const collector = new SnapshotFileCollector(disk, "/machine", crc32);
  const reused = Buffer.alloc(1);
  await Promise.all([1, 2].map((fileId) => collector.addFile(fileId, "/machine/a", reused.fill(fileId))));
  assert.deepEqual(
    collector.list().map(({ metadata }) => metadata[0]),
    [1, 2],
  );
});

test("golden bytes of the list, and malformed lists", () => {
  const file = { fileId: 2, sizeBytes: 10, crc: 0x01020304, metadata: Uint8Array.of(7) };
  const { bytes } = encodeFileListBlock([file], 1, crc32);
  const payload = "01000000" + "0200000000000000" + "0a00000000000000" + "04030201" + "01000000" + "07" + "2d000000";
  assert.equal(Buffer.from(bytes).toString("hex").slice(8), `21000080${"01000000"}${payload}`);
  const listed = bytes.subarray(SNAPSHOT_BLOCK_HEADER_BYTES);
  assert.deepEqual(decodeFileListBlock(listed), [file]);
  const bad = (at: number, value: number): void => {
    const copy = Buffer.from(listed);
    copy[at] = value;
    assert.throws(() => decodeFileListBlock(copy), { name: "MalformedError" }, `byte ${at} is ${value}`);
  };
  bad(0, 0);
  bad(0, 2);
  bad(2, 1);
  bad(24, 200);
  bad(29, 9);
  const twice = encodeFileListBlock([file, file], 0, crc32).bytes.subarray(SNAPSHOT_BLOCK_HEADER_BYTES);
  assert.throws(() => decodeFileListBlock(twice), /out of order/);
});

test("a machine in memory saves and recovers with its files; a damaged one stops the replica", async () => {
  const disk = new SimDisk();
  const one = rig({ kind: "memory", machine: new FilingMachine(disk, "/one") }, disk);
  one.rsm.enqueue([
    block(
      1,
      ["a", "b", "c", "d"].map((cmd, i) => ({ cmd, key: key(i + 1) })),
    ),
  ]);
  await drain(one.rsm);
  const meta = await one.rsm.saveSnapshot(NEVER);
  const two = rig({ kind: "memory", machine: new FilingMachine(disk, "/two") }, disk);
  await two.rsm.restore(meta, NEVER);
  assert.equal(two.rsm.lookup(""), "ac/bd");
  await put(disk, `/snapshots/7-1/${meta.directory}/external-0000000000000001`, Buffer.from("bx"));
  const three = rig({ kind: "memory", machine: new FilingMachine(disk, "/three") }, disk);
  await assert.rejects(three.rsm.restore(meta, NEVER), hasCode("DL_ERR_LOGDB_CORRUPT"));
});
