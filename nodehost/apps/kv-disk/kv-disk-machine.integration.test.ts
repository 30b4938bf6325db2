/**
 * The machine of kv-disk: it answers like kv, keeps synced data, and saves the state of one moment while updates
 * continue.
 */
import assert from "node:assert/strict";
import { cp, readdir, readFile, writeFile } from "node:fs/promises";
import * as path from "node:path";
import { type TestContext, test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { open } from "lmdb";
import { encodeCommandBatch } from "../../../shared/codec/command-batch.js";
import { silentLogger } from "../../../shared/env/env.js";
import { fc } from "../../../test/kit/fast-check.js";
import { tempDir } from "../../../test/kit/temp.js";
import type { Result } from "../../rsm/index.js";
import { kitDirectories } from "../../testkit/kit-directories.js";
import { checkStateMachine } from "../../testkit/machine-kit.js";
import {
  decodeKvAnswer,
  decodeKvNumber,
  encodeKvCommand,
  encodeKvQuery,
  encodeKvText,
  type KvCommand,
  KvStatus,
} from "../kv/kv-codec.js";
import { KvMachine } from "../kv/kv-machine.js";
import { KvDiskMachine, kvDiskApp } from "./kv-disk-machine.js";
import { KV_DISK_KEY_BYTES_MAX } from "./pair-codec.js";

const NEVER = new AbortController().signal;

interface Opened {
  readonly machine: KvDiskMachine;
  readonly index: number;
  readonly directory: string;
}

async function opened(t: TestContext, at?: string): Promise<Opened> {
  const directory = at ?? (await tempDir());
  const machine = new KvDiskMachine(directory);
  const index = await machine.open();
  t.after(() => machine.close());
  return { machine, index, directory };
}

function put(key: string, value: string): Uint8Array {
  return encodeKvCommand({ op: "put", key: encodeKvText(key), value: encodeKvText(value) });
}

async function apply(
  machine: KvDiskMachine | KvMachine,
  from: number,
  cmds: readonly Uint8Array[],
): Promise<readonly Result[]> {
  return machine.update(cmds.map((cmd, i) => ({ index: from + i, cmd })));
}

/** Writes enough keys that several layers are flushed. */
async function fill(machine: KvDiskMachine, from: number, count: number, value: string): Promise<void> {
  for (let at = 0; at < count; at += 100) {
    const cmds = Array.from({ length: Math.min(100, count - at) }, (_, i) => put(`key${at + i}`, `${value}${at + i}`));
    await apply(machine, from + at, cmds);
  }
}

function get(machine: KvDiskMachine, key: string): string | undefined {
  const { found, bytes } = decodeKvAnswer(machine.lookup(encodeKvQuery({ op: "get", key: encodeKvText(key) })));
  return found ? Buffer.from(bytes).toString() : undefined;
}

function count(machine: KvDiskMachine, prefix: string): number {
  return decodeKvNumber(
    decodeKvAnswer(machine.lookup(encodeKvQuery({ op: "count", prefix: encodeKvText(prefix) }))).bytes,
  );
}

async function saved(machine: KvDiskMachine, prepared = machine.prepareSnapshot()): Promise<Buffer> {
  const chunks: Uint8Array[] = [];
  await machine.saveSnapshot(prepared, { write: async (bytes) => void chunks.push(new Uint8Array(bytes)) }, NEVER);
  return Buffer.concat(chunks);
}

async function* chunksOf(bytes: Uint8Array, size: number): AsyncGenerator<Uint8Array> {
  for (let at = 0; at < bytes.length; at += size) yield bytes.subarray(at, at + size);
}

const text = fc.constantFrom("a", "b", "ab", "", "long key", "\u00ff");
const command: fc.Arbitrary<KvCommand> = fc
  .oneof(
    fc.record({ op: fc.constantFrom("put" as const, "append" as const), key: text, value: text }),
    fc.record({ op: fc.constant("delete" as const), key: text }),
    fc.record({ op: fc.constant("compareAndSet" as const), key: text, expected: fc.option(text), value: text }),
  )
  .map((c) => {
    const key = encodeKvText(c.key);
    if (c.op === "delete") return { op: c.op, key };
    if (c.op !== "compareAndSet") return { op: c.op, key, value: encodeKvText(c.value) };
    return {
      op: c.op,
      key,
      expected: c.expected === null ? undefined : encodeKvText(c.expected),
      value: encodeKvText(c.value),
    };
  });

test("returns the same results and hash as kv, whether data is in memory or on disk", async (t) => {
  const steps = fc.array(
    fc.oneof(command.map(encodeKvCommand), fc.uint8Array({ maxLength: 6 }), fc.constant("sync" as const)),
  );
  await fc.assert(
    fc.property(steps, async (list) => {
      const { machine } = await opened(t);
      const model = new KvMachine();
      let index = 0;
      for (const step of list) {
        if (step === "sync") {
          await machine.sync();
          continue;
        }
        index += 1;
        assert.deepEqual(await apply(machine, index, [step]), await apply(model, index, [step]));
        assert.equal(machine.getHash(), model.getHash());
      }
      for (const key of ["a", "b", "", "zz"]) {
        const query = encodeKvQuery({ op: "get", key: encodeKvText(key) });
        assert.deepEqual(machine.lookup(query), model.lookup(query));
      }
      for (const prefix of ["", "a", "zz"]) {
        const query = encodeKvQuery({ op: "count", prefix: encodeKvText(prefix) });
        assert.deepEqual(machine.lookup(query), model.lookup(query));
      }
      await machine.close();
    }),
    { numRuns: 40 },
  );
});

test("a key that is too long for LMDB is refused as too large and changes nothing", async (t) => {
  const { machine } = await opened(t);
  const key = "k".repeat(KV_DISK_KEY_BYTES_MAX);
  const results = await apply(machine, 1, [put(key, "1"), put(`${key}k`, "2")]);
  assert.deepEqual(
    results.map(({ value }) => value),
    [KvStatus.Ok, KvStatus.TooBig],
  );
  await machine.sync();
  assert.equal(get(machine, key), "1");
  assert.equal(count(machine, ""), 1);
});

test("synced data is there after a restart, with its index; later updates may be", async (t) => {
  const first = await opened(t);
  await fill(first.machine, 1, 3000, "a");
  await first.machine.sync();
  const hash = first.machine.getHash();
  await first.machine.close();
  const second = await opened(t, first.directory);
  assert.equal(second.index, 3000);
  assert.equal(second.machine.getHash(), hash);
  assert.equal(get(second.machine, "key2999"), "a2999");
  // Commands without effect must advance the index too.
  await apply(second.machine, 3001, [Uint8Array.of(99), encodeKvCommand({ op: "delete", key: encodeKvText("none") })]);
  await second.machine.sync();
  await second.machine.close();
  assert.equal((await opened(t, first.directory)).index, 3002);
});

test("a crash at any moment leaves the state of the returned index", async (t) => {
  const { machine, directory } = await opened(t);
  const hashes = new Map<number, string>([[0, machine.getHash()]]);
  for (let at = 0; at < 4000; at += 100) {
    const cmds = Array.from({ length: 100 }, (_, i) => put(`key${(at + i) % 700}`, `${at + i}`));
    for (const [i, cmd] of cmds.entries()) {
      await apply(machine, at + i + 1, [cmd]);
      hashes.set(at + i + 1, machine.getHash());
    }
    if (at % 1000 === 500) await machine.sync();
  }
  await machine.sync();
  await fill(machine, 4001, 500, "later");
  // No write is running, so the copy equals what a killed process leaves.
  const image = path.join(await tempDir(), "image");
  await cp(directory, image, { recursive: true });
  const after = await opened(t, image);
  assert.equal(after.index, 4000);
  assert.equal(after.machine.getHash(), hashes.get(4000));
});

test("a snapshot has the state of the moment it was prepared, despite later updates and flushes", async (t) => {
  const { machine } = await opened(t);
  await fill(machine, 1, 2500, "old");
  await machine.sync();
  await apply(machine, 2501, [
    put("key0", "not flushed"),
    encodeKvCommand({ op: "delete", key: encodeKvText("key1") }),
  ]);
  const hash = machine.getHash();
  const [one, two] = [machine.prepareSnapshot(), machine.prepareSnapshot()];
  await fill(machine, 2503, 2500, "new");
  await machine.sync();
  const bytes = await saved(machine, one);
  await fill(machine, 5003, 2500, "newer");
  for (const size of [7, 100_000]) {
    const other = await opened(t);
    await fill(other.machine, 1, 100, "replaced");
    await other.machine.recoverFromSnapshot(chunksOf(bytes, size), NEVER);
    await other.machine.sync();
    assert.equal(other.machine.getHash(), hash);
    assert.equal(get(other.machine, "key0"), "not flushed");
    await other.machine.close();
    const again = await opened(t, other.directory);
    assert.deepEqual([again.index, again.machine.getHash()], [2502, hash]);
  }
  assert.deepEqual(await saved(machine, two), bytes);
  assert.equal(get(machine, "key0"), "newer0");
});

test("data frozen for a view during a flush is not lost with that flush", async (t) => {
  const { machine } = await opened(t);
  await fill(machine, 1, 200, "a");
  const flushing = machine.sync();
  await apply(machine, 201, [put("key0", "b")]);
  const view = machine.prepareSnapshot();
  await apply(machine, 202, [put("key1", "c")]);
  await flushing;
  assert.deepEqual(
    ["key0", "key1", "key2"].map((key) => get(machine, key)),
    ["b", "c", "a2"],
  );
  view.close();
  await machine.sync();
  assert.deepEqual(
    ["key0", "key1", "key2"].map((key) => get(machine, key)),
    ["b", "c", "a2"],
  );
});

test("flushed data is readable immediately, also for a reader with an earlier view", async (t) => {
  const { machine } = await opened(t);
  let reading = true;
  const reader = async (): Promise<void> => {
    while (reading) {
      get(machine, "key");
      await new Promise((resolve) => setImmediate(resolve));
    }
  };
  const done = reader();
  for (let i = 1; i <= 100; i++) {
    await apply(machine, i, [put("key", `${i}`)]);
    await machine.sync();
    assert.equal(get(machine, "key"), `${i}`);
  }
  reading = false;
  await done;
});

test("a canceled save releases its view; an incomplete stream is refused", async (t) => {
  const { machine } = await opened(t);
  await fill(machine, 1, 2500, "a");
  const prepared = machine.prepareSnapshot();
  const stopped = machine.saveSnapshot(prepared, { write: async () => {} }, AbortSignal.abort(new Error("stop")));
  await assert.rejects(stopped, /stop/);
  const bytes = await saved(machine);
  const other = await opened(t);
  const changed = Buffer.from(bytes);
  changed[bytes.length - 1] = (changed[bytes.length - 1] ?? 0) ^ 1;
  await assert.rejects(other.machine.recoverFromSnapshot(chunksOf(changed, 1000), NEVER), /hash is/);
  await assert.rejects(other.machine.recoverFromSnapshot(chunksOf(bytes.subarray(1), 1000), NEVER), /not a kv-disk/);
  const short = chunksOf(bytes.subarray(0, bytes.length - 1), 1000);
  await assert.rejects(other.machine.recoverFromSnapshot(short, NEVER), /ends within/);
  // The incomplete restore must be dropped at the next start.
  await other.machine.close();
  const again = await opened(t, other.directory);
  assert.equal(again.index, 0);
  assert.deepEqual([count(again.machine, ""), count(again.machine, "k")], [0, 0]);
  await again.machine.recoverFromSnapshot(chunksOf(bytes, 1000), NEVER);
  assert.equal(again.machine.getHash(), machine.getHash());
});

test("passes the conformance check", async () => {
  const commands = Array.from({ length: 40 }, (_, i) => {
    const key = encodeKvText(`k${i % 7}`);
    if (i % 5 === 3) return encodeKvCommand({ op: "delete", key });
    if (i % 5 === 4)
      return encodeKvCommand({ op: "compareAndSet", key, expected: undefined, value: encodeKvText("c") });
    return encodeKvCommand({ op: i % 2 === 0 ? "put" : "append", key, value: encodeKvText(`v${i}`) });
  });
  const problems = await checkStateMachine(kvDiskApp(), commands, kitDirectories(await tempDir()));
  assert.deepEqual(problems, []);
});

interface RawDb {
  get(key: Buffer): Buffer | undefined;
  put(key: Buffer, value: Buffer): Promise<unknown>;
  remove(key: Buffer): Promise<unknown>;
}

/** Changes the stored data without the machine's knowledge. */
async function changed(directory: string, change: (db: RawDb) => Promise<unknown>): Promise<void> {
  const db = open<Buffer, Buffer>({ path: directory, noSubdir: false, encoding: "binary", keyEncoding: "binary" });
  await change(db);
  await db.close();
}

function flipped(bytes: Buffer | undefined, at: number): Buffer {
  const copy = Buffer.from(bytes ?? []);
  copy[at] = (copy[at] ?? 0) ^ 4;
  return copy;
}

const ROW = Buffer.from([0]);

function keyBytes(key: string): Buffer {
  return Buffer.from(`\u0001${key}`, "latin1");
}

async function closedWith(t: TestContext, count: number): Promise<string> {
  const { machine, directory } = await opened(t);
  await fill(machine, 1, count, "a");
  await machine.sync();
  await machine.close();
  return directory;
}

test("P48: damage in a table is reported with file and key, and never returned as data", async (t) => {
  const damages: readonly (readonly [(db: RawDb) => Promise<unknown>, RegExp])[] = [
    [(db) => db.put(keyBytes("key7"), flipped(db.get(keyBytes("key7")), 9)), /data\.mdb: the pair of key "key7" fails/],
    [(db) => db.put(keyBytes("key7"), flipped(db.get(keyBytes("key7")), 3)), /data\.mdb: the pair of key "key7" fails/],
    [(db) => db.put(keyBytes("key7"), Buffer.from([1, 2])), /data\.mdb: the pair of key "key7" fails/],
    [(db) => db.put(keyBytes("other"), db.get(keyBytes("key7")) ?? ROW), /data\.mdb: the pair of key "other" fails/],
    [(db) => db.remove(keyBytes("key7")), /data\.mdb: pairs are missing or changed: 19 are there, 20 should be/],
    [(db) => db.remove(ROW), /data\.mdb: the kv-disk metadata record is missing/],
    [(db) => db.put(ROW, flipped(db.get(ROW), 4)), /data\.mdb: the kv-disk metadata record is damaged/],
  ];
  for (const [change, message] of damages) {
    const directory = await closedWith(t, 20);
    await changed(directory, change);
    await assert.rejects(new KvDiskMachine(directory).open(), { code: "DL_ERR_LOGDB_CORRUPT", message });
  }
});

test("P48: reads, updates and snapshots refuse a pair that was damaged while the table was open", async (t) => {
  const directory = await closedWith(t, 20);
  const { machine } = await opened(t, directory);
  await changed(directory, (db) => db.put(keyBytes("key7"), flipped(db.get(keyBytes("key7")), 9)));
  const corrupt = { code: "DL_ERR_LOGDB_CORRUPT", message: /data\.mdb: the pair of key "key7" fails its checksum/ };
  assert.throws(() => get(machine, "key7"), corrupt);
  const append = encodeKvCommand({ op: "append", key: encodeKvText("key7"), value: encodeKvText("x") });
  assert.throws(() => machine.update([{ index: 21, cmd: append }]), corrupt);
  await assert.rejects(saved(machine), corrupt);
  assert.equal(get(machine, "key8"), "a8");
});

test("a pair with a damaged key does not count as absent, in any query or command", async (t) => {
  const directory = await closedWith(t, 20);
  const { machine } = await opened(t, directory);
  await changed(directory, async (db) => {
    await db.put(keyBytes("key7!"), db.get(keyBytes("key7")) ?? ROW);
    await db.remove(keyBytes("key7"));
  });
  const corrupt = { code: "DL_ERR_LOGDB_CORRUPT" };
  const [key, value] = [encodeKvText("key7"), encodeKvText("x")];
  assert.throws(() => get(machine, "key7"), corrupt);
  assert.throws(() => count(machine, "key7"), corrupt);
  const list = { op: "list", prefix: encodeKvText("key"), first: encodeKvText(""), limit: 100, values: false } as const;
  assert.throws(() => machine.lookup(encodeKvQuery(list)), corrupt);
  const commands: KvCommand[] = [
    { op: "put", key, value },
    { op: "append", key, value },
    { op: "delete", key },
    { op: "compareAndSet", key, expected: undefined, value },
  ];
  for (const command of commands)
    assert.throws(() => machine.update([{ index: 21, cmd: encodeKvCommand(command) }]), corrupt);
  assert.equal(get(machine, "key3!"), undefined);
});

test("P48: damaged pages are found before they are used, also if they may have crashed the last process", async (t) => {
  const { machine, directory } = await opened(t);
  await fill(machine, 1, 20, "a");
  await machine.sync();
  const image = path.join(await tempDir(), "image");
  await cp(directory, image, { recursive: true });
  const file = path.join(image, "data.mdb");
  const isValid = await readFile(file);
  // Fields of the first meta page, such as the page size. LMDB crashes the process on such a file.
  await writeFile(file, Buffer.from(isValid).fill(0x5a, 24, 48));
  const message = /LMDB damaged: .*data\.mdb: reading it ended with/;
  await assert.rejects(new KvDiskMachine(image).open(), { code: "DL_ERR_LOGDB_CORRUPT", message });
  await writeFile(file, isValid);
  const again = await opened(t, image);
  assert.equal(get(again.machine, "key19"), "a19");
  await again.machine.close();
  assert.ok(!(await readdir(image)).includes("in-use"), "closed well: the next start checks no pages first");
});

test("a directory of a later version, or with damaged metadata, is refused", async () => {
  const rows = [
    { metadata: Buffer.from([9]), error: { code: "DL_ERR_VERSION" } },
    { metadata: Buffer.from([2, 0, 0]), error: { code: "DL_ERR_LOGDB_CORRUPT" } },
    { metadata: Buffer.concat([Buffer.from([1]), Buffer.alloc(25)]), error: { code: "DL_ERR_LOGDB_CORRUPT" } },
  ];
  for (const { metadata, error } of rows) {
    const directory = await tempDir();
    const db = open<Buffer, Buffer>({ path: directory, noSubdir: false, encoding: "binary", keyEncoding: "binary" });
    await db.put(Buffer.from([0]), metadata);
    await db.close();
    await assert.rejects(new KvDiskMachine(directory).open(), error);
  }
});

test("update applies a batch that exceeds the memory budget; only the host's partial update stops early", async (t) => {
  const machine = new KvDiskMachine(await tempDir());
  machine.useHostEnv({ logger: silentLogger, now: () => 0 });
  await machine.open();
  t.after(() => machine.close());
  const entries = Array.from({ length: 400 }, (_, n) => ({ index: n + 1, cmd: put(`${n}`, "v".repeat(5_000)) }));
  const has = (n: number) =>
    decodeKvAnswer(machine.lookup(encodeKvQuery({ op: "get", key: encodeKvText(`${n}`) }))).found;
  assert.equal((await machine.update(entries.slice(0, 200))).length, 200);
  assert.ok(has(199));
  const { length } = await machine.partialUpdate.apply(entries.slice(200));
  assert.ok(length < 200, `${length} results`);
  assert.deepEqual([has(199 + length), has(200 + length)], [true, false]);
  assert.equal(machine.partialUpdate.replaces, machine.update);
});

function list(machine: KvDiskMachine | KvMachine, first: string, limit: number): Uint8Array {
  const range = { prefix: encodeKvText(""), first: encodeKvText(first) };
  return machine.lookup(encodeKvQuery({ op: "list", ...range, limit, values: true }));
}

/** Counts the calls of a built-in method during `work`. A mock would record a stack for each call. */
function countCalls(owner: object, name: string, work: () => void): number {
  const original = Reflect.get(owner, name);
  let calls = 0;
  Reflect.set(owner, name, function (this: unknown, ...args: unknown[]) {
    calls += 1;
    return Reflect.apply(original, this, args);
  });
  try {
    work();
  } finally {
    Reflect.set(owner, name, original);
  }
  return calls;
}

for (const valueBytes of [1_000, 5_000]) {
  test(`a list verifies each stored value of ${valueBytes} bytes once`, async (t) => {
    const { machine } = await opened(t);
    await fill(machine, 1, 20, "v".repeat(valueBytes));
    await machine.sync();
    const products = countCalls(Math, "imul", () => list(machine, "", 20));
    // The hash takes two products for each byte.
    assert.equal(Math.round(products / (2 * 20 * valueBytes)), 1);
  });
}

test("lists between changes answer like kv, and sort the changed keys only once after each flush", async (t) => {
  const [{ machine }, model] = [await opened(t), new KvMachine()];
  let sorts = 0;
  for (let index = 1; index <= 300; index++) {
    const key = `key${(index * 7) % 23}`;
    const cmd = index % 3 === 0 ? encodeKvCommand({ op: "delete", key: encodeKvText(key) }) : put(key, `${index}`);
    for (const each of [machine, model]) await apply(each, index, [cmd]);
    if (index % 40 === 0) await machine.sync();
    const first = `key${index % 11}`;
    const expected = list(model, first, 9);
    sorts += countCalls(Array.prototype, "sort", () => assert.deepEqual(list(machine, first, 9), expected));
  }
  assert.equal(sorts, 8);
});

test("a batch that reads large values yields to the event loop, and a sync meanwhile stores no part of it", async (t) => {
  const { machine, directory } = await opened(t);
  const memory = new KvMachine();
  const keys = ["a", "b", "c", "d"];
  const large = keys.map((key) => put(key, "x".repeat(1024 * 1024)));
  const deletions = keys.map((key) => encodeKvCommand({ op: "delete", key: encodeKvText(key) }));
  const batch = encodeCommandBatch([...deletions, ...deletions]);
  await apply(machine, 1, large);
  await machine.sync();
  await apply(machine, 5, [put("small", "1")]);
  await apply(memory, 1, [...large, put("small", "1")]);

  const updating = apply(machine, 6, [batch]);
  const syncing = machine.sync();
  const first = await Promise.race([updating, nextTurn("another task")]);
  assert.equal(first, "another task");
  assert.deepEqual(await updating, await apply(memory, 6, [batch]));
  await syncing;
  await machine.close();
  const again = await opened(t, directory);
  assert.deepEqual([again.index, again.machine.getHash()], [6, memory.getHash()]);
});
