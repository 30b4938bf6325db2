/** Object shards on disk: the same state as in memory, crashes, damage, and the way from memory to disk and back. */

import assert from "node:assert/strict";
import { cpSync, existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { open as openLmdb } from "lmdb";
import { silentLogger } from "../../../shared/env/env.js";
import { UncommittedChangeBudget } from "../../../shared/types/change-budget.js";
import { FEATURE_LEVEL_MAX } from "../../../shared/types/features.js";
import { VERIFY_CHECKSUMS } from "../../../shared/types/storage.js";
import { ObjectHosts } from "../../../test/kit/object-hosts.js";
import { ObjectShards } from "../../../test/kit/object-shards.js";
import { tempDir } from "../../../test/kit/temp.js";
import { eventually } from "../../../test/kit/wait.js";
import { buildLmdbOpenOptions, verifyLmdbInChildProcess } from "../../lmdb/index.js";
import { collection, defineObject } from "../../objects.js";
import { DiskStore } from "../table/disk-store.js";
import { LmdbRecordStore, RecordNameReader } from "../table/records.js";
import { TableCache } from "../table/table-cache.js";
import { DiskObjectMachine } from "./disk-machine.js";
import { encodeFeatureLevelEntry } from "./formats/entry.js";
import { type BaseObjectMachine, ObjectMachine } from "./machine.js";

const NEVER = new AbortController().signal;

const Note = defineObject("note", {
  initial: () => ({ text: "" }),
  collections: { lines: collection<string>() },
  indexes: { length: (state) => state.text.length },
  commands: {
    write({ state, collections, wakeAt, send, now }, text: string, lines = 1) {
      state.text = text;
      for (let i = 0; i < lines; i++) collections.lines.append(text.padEnd(2_000));
      wakeAt(now + 1e9);
      // Shard 2 is away, so the message stays in the outbox.
      send(Note, "2", "erase");
    },
    erase: ({ remove }) => remove(),
    copy({ state, collections }) {
      try {
        state.text = collections.lines.get(2)?.trim() ?? "";
      } catch {
        state.text = "lost";
      }
    },
  },
  queries: { read: ({ state }) => state.text },
  alarm() {},
});

async function opened(t: TestContext, directory: string): Promise<DiskObjectMachine> {
  const machine = new DiskObjectMachine(1, new Map(), { directory, cache: new TableCache(20_000) });
  t.after(() => machine.close());
  await machine.open(NEVER);
  return machine;
}

/** The log of a shard with objects, rows, answers of many clients, alarms and messages. It begins at level 2. */
async function logOf(t: TestContext, commands: number) {
  const shards = new ObjectShards([Note]);
  shards.away.add(2);
  const [old = []] = await shards.replay("notes, level 2");
  const update = t.mock.method(shards.machine(), "update");
  for (let n = 8; n < commands; n++) {
    if (n % 40 === 39) shards.aheadMs += 60_000;
    const id = { client: `client ${n % 13}`, number: n + 1, latestMs: shards.now + 40_000, confirmed: n >> 1 };
    const [name, ...args] = n % 7 === 6 ? ["erase"] : ["write", `text ${n}`, n % 25];
    await shards.call(`k${n % 20}`, String(name), args, { id });
  }
  return [...old.map((cmd, at) => ({ index: at + 1, cmd })), ...update.mock.calls.flatMap((call) => call.arguments[0])];
}

/** Everything that a machine holds, in a form that does not depend on its storage. */
async function contentOf(machine: BaseObjectMachine): Promise<unknown> {
  const copy = new ObjectMachine(1, new Map());
  await copy.recoverFromSnapshot(snapshotOf(machine), NEVER);
  const { answers, tasks, sent } = copy.prepareSnapshot();
  const clients = answers.map((client) => JSON.stringify(client)).sort();
  return { hashes: [await machine.getHash(), await copy.getHash()], clients, tasks, sent };
}

async function* snapshotOf(
  machine: BaseObjectMachine,
  failsAfter = Number.POSITIVE_INFINITY,
): AsyncGenerator<Uint8Array> {
  const chunks: Uint8Array[] = [];
  await machine.saveSnapshot(
    machine.prepareSnapshot(),
    { write: async (bytes) => void chunks.push(new Uint8Array(bytes)) },
    NEVER,
  );
  yield* chunks.slice(0, failsAfter);
  if (chunks.length > failsAfter) throw new Error("the source broke off");
}

test("after each restart, clean or not, a machine on disk has the state that one in memory has", async (t) => {
  const log = await logOf(t, 200);
  const memory = new ObjectMachine(1, new Map());
  let directory = await tempDir();
  let disk = await opened(t, directory);
  for (const [at, entry] of log.entries()) {
    assert.deepEqual(await disk.update([entry]), memory.update([entry]));
    if (at % 23 === 5) await disk.sync();
    if (at % 70 === 69) {
      // The files of a table that was not closed, which the next start checks.
      const crashed = await tempDir();
      await disk.sync();
      cpSync(directory, crashed, { recursive: true });
      directory = crashed;
    } else if (at % 35 !== 7) continue;
    await disk.close();
    disk = await opened(t, directory);
    assert.equal(disk.index, entry.index);
    assert.deepEqual(await contentOf(disk), await contentOf(memory), `at entry ${at}`);
  }
});

test("after an entry has thrown, nothing more is stored, so the next start applies the entry again", async (t) => {
  const log = await logOf(t, 30);
  const [stored, later] = [log.slice(0, 20), log.slice(20)];
  const index = log.at(-1)?.index ?? 0;
  for (const [failing, error] of [
    [{ index, cmd: encodeFeatureLevelEntry(3) }, /rising indexes/],
    [{ index: index + 1, cmd: encodeFeatureLevelEntry(FEATURE_LEVEL_MAX + 1) }, /install version/],
  ] as const) {
    const directory = await tempDir();
    const disk = await opened(t, directory);
    await disk.update(stored);
    await disk.sync();
    assert.throws(() => disk.update([...later, failing]), error);
    await assert.rejects(disk.sync(), error);
    await disk.close();
    assert.equal((await opened(t, directory)).index, stored.at(-1)?.index);
  }
});

test("a snapshot from memory replaces a state on disk, and one that breaks off leaves an empty machine", async (t) => {
  const log = await logOf(t, 100);
  const memory = new ObjectMachine(1, new Map());
  memory.update(log);
  const directory = await tempDir();
  let disk = await opened(t, directory);
  await disk.update(log.slice(0, 40));
  await assert.rejects(disk.recoverFromSnapshot(snapshotOf(memory, 10), NEVER), /broke off/);
  await disk.close();
  disk = await opened(t, directory);
  assert.deepEqual([disk.index, disk.counts().size], [0, 0]);
  await disk.update(log.slice(0, 60));
  await disk.recoverFromSnapshot(snapshotOf(memory), NEVER);
  await disk.close();
  assert.deepEqual(await contentOf(await opened(t, directory)), await contentOf(memory));
});

test("a snapshot that takes several transactions has the right totals, also after a crash and later entries", async (t) => {
  const shards = new ObjectShards([Note]);
  shards.away.add(2);
  const update = t.mock.method(shards.machine(), "update");
  for (let n = 0; n < 60; n++) await shards.call(`k${n % 50}`, "write", [`text ${n}`, 80]);
  const log = update.mock.calls.flatMap((call) => call.arguments[0]);
  const [memory, directory, crashed] = [new ObjectMachine(1, new Map()), await tempDir(), await tempDir()];
  memory.update(log.slice(0, -5));
  const disk = await opened(t, directory);
  // It breaks off while a transaction is in flight.
  await assert.rejects(disk.recoverFromSnapshot(snapshotOf(memory, 28), NEVER), /broke off/);
  await disk.recoverFromSnapshot(snapshotOf(memory), NEVER);
  cpSync(directory, crashed, { recursive: true });
  const copy = await opened(t, crashed);
  for (const machine of [memory, disk, copy]) await machine.update(log.slice(-5));
  for (const machine of [disk, copy]) assert.deepEqual(await contentOf(machine), await contentOf(memory));
});

test("a record that is missing after a crash is found at the start, and a clean start reads none", async (t) => {
  const directory = await tempDir();
  const disk = await opened(t, directory);
  await disk.update(await logOf(t, 20));
  await disk.close();
  const db = openLmdb<Buffer, Buffer>({ ...buildLmdbOpenOptions(directory), keyEncoding: "binary" });
  for (const key of [...db.getKeys({ start: Buffer.of(1), limit: 1 })]) await db.remove(key);
  await db.close();
  const clean = await opened(t, directory);
  await assert.rejects(clean[VERIFY_CHECKSUMS](NEVER), {
    code: "DL_ERR_LOGDB_CORRUPT",
    message: /records are missing/,
  });
  await assert.rejects(contentOf(clean), { code: "DL_ERR_LOGDB_CORRUPT" }, "no snapshot spreads the loss");
  await clean.close();
  const mark = join(directory, "in-use");
  assert.ok(!existsSync(mark), "a replica that has served on starts again");
  writeFileSync(mark, "");
  await assert.rejects(opened(t, directory), { code: "DL_ERR_LOGDB_CORRUPT", message: /records are missing/ });
});

test("a damaged page of a table is an error after a crash, and does not crash the process", async (t) => {
  const directory = await tempDir();
  const disk = await opened(t, directory);
  await disk.update(await logOf(t, 60));
  await disk.close();
  writeFileSync(join(directory, "in-use"), "");
  const file = join(directory, "data.mdb");
  const intact = readFileSync(file);
  await verifyLmdbInChildProcess(directory);
  const db = openLmdb<Buffer, Buffer>({ ...buildLmdbOpenOptions(directory), keyEncoding: "binary", readOnly: true });
  const keys = [...db.getKeys()];
  await db.close();
  // A page in the middle, with its older copies: a check that reads no record still passes the first or the last one.
  const middle = keys[keys.length >> 1] ?? assert.fail();
  const pages = Array.from({ length: intact.length / 4096 }, (_, page) => page * 4096);
  const isLeaf = (at: number): boolean => intact.readUInt16LE(at + 18) === 2;
  const leaves = pages.filter((at) => isLeaf(at) && intact.subarray(at, at + 4096).includes(middle));
  for (const byte of [0, 0xff]) {
    const damaged = Buffer.from(intact);
    for (const at of leaves) damaged.fill(byte, at, at + 4096);
    writeFileSync(file, damaged);
    await assert.rejects(opened(t, directory), { code: "DL_ERR_LOGDB_CORRUPT", message: /LMDB damaged/ });
  }
});

test("a damaged row makes its replica yield, and a command that catches the error runs again elsewhere", async (t) => {
  // The log stays whole: a snapshot from the leader would replace the damaged row.
  const objects = await ObjectHosts.open(t, Note, "disk", { snapshotEntries: 10_000 });
  // The damaged row lies between intact ones, because the scans at a start also verify the records beside their ranges.
  await objects.call("a", "write", "the first");
  await objects.call("a", "write", "a precious text");
  await objects.call("a", "write", "another");
  await objects.settle([2]);
  await objects.stop(0);
  const file = objects.tableFile(0, 2);
  writeFileSync(file, readFileSync(file, "latin1").replaceAll("a precious text  ", "a damaged text!  "), "latin1");
  await objects.restart(0);
  const info = () => objects.hosts.host(0).getShardInfo(2, { skipStateHash: true });
  // Until then it would hand the leadership back, and another replica would run the command.
  await eventually("the damaged replica is ready", () => objects.hosts.host(0).whyNotReady() === "");
  await eventually("the damaged replica leads", async () => {
    const leader = await objects.hosts.leader(2);
    objects.hosts.host(leader).requestLeaderTransfer(2, 1);
    return leader === 0;
  });
  await objects.call("a", "copy");
  assert.equal(await objects.call("a", "read"), "a precious text");
  await eventually("the damage is reported", () => info().trouble?.kind === "damaged");
  assert.match(info().trouble?.damage ?? "", /data.mdb: a record does not have its checksum/);
  assert.deepEqual([info().fault, info().isLeader, info().trouble?.servesOn], ["", false, false]);
  assert.throws(() => objects.hosts.host(0).staleRead(2, () => 1), { code: "DL_ERR_SHARD_NOT_READY" });
});

test("a replica that hits damage while applying stops applying, and keeps voting", async (t) => {
  const objects = await ObjectHosts.open(t, Note, "disk", { snapshotEntries: 10_000 });
  await objects.call("a", "write", "a precious text", 0);
  await objects.settle([2]);
  await objects.stop(0);
  const file = objects.tableFile(0, 2);
  writeFileSync(file, readFileSync(file, "latin1").replaceAll("a precious text", "a damaged text!"), "latin1");
  await objects.restart(0);
  await objects.call("a", "write", "second", 0);
  const info = () => objects.hosts.host(0).getShardInfo(2, { skipStateHash: true });
  await eventually("the damage is reported", () => info().trouble?.kind === "damaged");
  const { applied } = info();
  await objects.stop(1);
  await objects.call("a", "write", "third", 0);
  assert.equal(await objects.call("a", "read"), "third");
  assert.deepEqual([info().fault, info().applied], ["", applied]);
});

test("a read that hits damage fails alone, and a change that hits it is never written", async (t) => {
  const directory = await tempDir();
  const first = await opened(t, directory);
  const shards = new ObjectShards([Note]);
  shards.away.add(2);
  const update = t.mock.method(shards.machine(), "update");
  const entries = () => update.mock.calls.flatMap((call) => call.arguments[0]);
  for (const key of ["a", "b"]) await shards.call(key, "write", [`the text of ${key}`, 0]);
  await first.update(entries());
  await first.sync();
  await first[VERIFY_CHECKSUMS](NEVER);
  const copy = await tempDir();
  const file = join(copy, "data.mdb");
  writeFileSync(
    file,
    readFileSync(join(directory, "data.mdb"), "latin1").replaceAll("text of a", "test of a"),
    "latin1",
  );
  const machine = await opened(t, copy);
  await assert.rejects(machine[VERIFY_CHECKSUMS](NEVER), { code: "DL_ERR_LOGDB_CORRUPT", message: /checksum/ });
  const find = (key: string) => () => machine.lookup(() => machine.find("note", key)?.key);
  assert.throws(find("a"), { code: "DL_ERR_LOGDB_CORRUPT" });
  assert.equal(find("b")(), "b");
  await shards.call("a", "write", ["more", 0]);
  assert.throws(() => machine.update(entries().filter(({ index }) => index > first.index)), /checksum/);
  assert.throws(find("b"), { code: "DL_ERR_LOGDB_CORRUPT" });
  await assert.rejects(machine.sync(), { code: "DL_ERR_LOGDB_CORRUPT" });
});

test("an entry reads no object, row or index entry that its prefetch has left out", async (t) => {
  const shards = new ObjectShards([Note]);
  shards.away.add(2);
  const update = t.mock.method(shards.machine(), "update");
  const entriesOf = async (text: string) => {
    update.mock.resetCalls();
    for (const key of ["a", "b", "c"]) await shards.call(key, "write", [text, 2]);
    return update.mock.calls.flatMap((call) => call.arguments[0]);
  };
  const directory = await tempDir();
  const first = await opened(t, directory);
  await first.update(await entriesOf("short"));
  await first.close();
  const [disk, entries] = [await opened(t, directory), await entriesOf("a longer text")];
  t.mock.getter(LmdbRecordStore.prototype, "isCold", () => true);
  const [fetched, read] = [
    t.mock.method(LmdbRecordStore.prototype, "prefetch"),
    t.mock.method(LmdbRecordStore.prototype, "get"),
  ];
  const hash = await disk.getHash();
  await disk.prefetchEntries([{ index: 0, cmd: new Uint8Array(0) }, ...entries]);
  assert.equal(await disk.getHash(), hash);
  await disk.update(entries);
  const names = new RecordNameReader();
  const [a, b] = [fetched, read].map(({ mock }) =>
    mock.calls.map((call) => `${names.read(call.arguments[0])} ${names.prefix}`).sort(),
  );
  assert.equal(a?.length, 3 * (1 + 2 + 2));
  assert.deepEqual(a, b);
});

test("among many shards, a replay is committed in small transactions", async (t) => {
  const [log, changes, memory] = [await logOf(t, 60), new UncommittedChangeBudget(), new ObjectMachine(1, new Map())];
  for (let others = 0; others < 100; others++) changes.open();
  const disk = new DiskObjectMachine(1, new Map(), { directory: await tempDir(), cache: new TableCache(20_000) });
  t.after(() => disk.close());
  disk.useHostEnv({ logger: silentLogger, now: () => 0, changes });
  await disk.open(NEVER);
  const write = t.mock.method(DiskStore.prototype, "write");
  const results: unknown[] = [];
  while (results.length < log.length) results.push(...(await disk.partialUpdate.apply(log.slice(results.length))));
  assert.ok(write.mock.callCount() >= 6, `${write.mock.callCount()} commits`);
  assert.deepEqual(results, memory.update(log));
  assert.deepEqual(await contentOf(disk), await contentOf(memory));
});

test("without time left, a replay applies one entry per call, in memory and on disk", async (t) => {
  const [log, whole] = [await logOf(t, 10), new ObjectMachine(1, new Map())];
  const expected = whole.update(log);
  const disk = new DiskObjectMachine(1, new Map(), { directory: await tempDir(), cache: new TableCache(20_000) });
  t.after(() => disk.close());
  await disk.open(NEVER);
  for (const machine of [disk, new ObjectMachine(1, new Map())]) {
    assert.equal(machine.partialUpdate.replaces, machine.update);
    for (const [at, result] of expected.entries())
      assert.deepEqual(await machine.partialUpdate.apply(log.slice(at), () => true), [result]);
    assert.deepEqual(await contentOf(machine), await contentOf(whole));
  }
});

test("update applies its whole batch, even beyond the shard's share of memory", async (t) => {
  const [log, changes] = [await logOf(t, 60), new UncommittedChangeBudget()];
  for (let others = 0; others < 100; others++) changes.open();
  const disk = new DiskObjectMachine(1, new Map(), { directory: await tempDir(), cache: new TableCache(20_000) });
  t.after(() => disk.close());
  disk.useHostEnv({ logger: silentLogger, now: () => 0, changes });
  await disk.open(NEVER);
  assert.deepEqual(await disk.update(log), new ObjectMachine(1, new Map()).update(log));
});
