/**
 * Compressed snapshots, and a memory state machine with a part of its state in files. They are restarted, sent to a new
 * member, exported and imported, on real hosts.
 */
import assert from "node:assert/strict";
import { readdirSync, statSync } from "node:fs";
import { mkdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { APPS, Hosts, KV, kvPut, SHARD } from "../../../test/kit/hosts.js";
import { tempDir } from "../../../test/kit/temp.js";
import { eventually, insist } from "../../../test/kit/wait.js";
import { noOpSession, type ReplicaConfig } from "../../index.js";
import type {
  App,
  SnapshotFileInfo,
  SnapshotFiles,
  SnapshotSink,
  SnapshotSource,
  StateMachine,
} from "../../rsm/index.js";
import { importSnapshot } from "../../tools/index.js";

/** Only a broken run takes this long. */
const SLOW = { timeoutMs: 30_000 };

/** Counts commands in memory, and stores all of them in a file that belongs to its snapshots. */
class Archive implements StateMachine {
  readonly #directory: string;
  #count = 0;
  #filed: Buffer[] = [];

  constructor(directory: string) {
    this.#directory = directory;
  }

  update({ cmd }: { readonly cmd: Uint8Array }): { value: number } {
    this.#count += 1;
    this.#filed.push(Buffer.from(cmd));
    return { value: this.#count };
  }

  lookup(): string {
    return `${this.#count}: ${Buffer.concat(this.#filed).length}`;
  }

  async saveSnapshot(sink: SnapshotSink, _signal: AbortSignal, files: SnapshotFiles): Promise<void> {
    await mkdir(this.#directory, { recursive: true });
    await writeFile(join(this.#directory, "filed"), Buffer.concat(this.#filed));
    await files.addFile(3, join(this.#directory, "filed"), Buffer.from(String(this.#count)));
    await sink.write(Buffer.from(String(this.#count)));
  }

  async recoverFromSnapshot(
    source: SnapshotSource,
    _signal: AbortSignal,
    files: readonly SnapshotFileInfo[],
  ): Promise<void> {
    const chunks: Uint8Array[] = [];
    for await (const chunk of source) chunks.push(chunk);
    this.#count = Number(Buffer.concat(chunks).toString());
    const [filed] = files;
    assert.deepEqual([filed?.fileId, Buffer.from(filed?.metadata ?? []).toString()], [3, String(this.#count)]);
    this.#filed = [await readFile(filed?.path ?? "")];
  }

  close(): void {}
}

function archiveApp(directory: string): App {
  return { name: "archive", kind: "memory", create: (_, replicaId) => new Archive(join(directory, String(replicaId))) };
}

async function add(cluster: Hosts, i: number, count: number): Promise<void> {
  for (let n = 0; n < count; n++) {
    // Retries only if the command certainly had no effect.
    await eventually("a command is taken", async () => {
      const command = Buffer.alloc(1000, "x");
      const { completed } = cluster.host(i).propose(noOpSession(SHARD), command, { timeoutMs: 10_000 });
      const { code } = await completed;
      assert.notEqual(code, "timeout");
      return code === "completed";
    });
  }
}

async function join4(cluster: Hosts, app: App, config: Partial<ReplicaConfig>): Promise<void> {
  const at = await cluster.leader();
  await cluster.openHost(3);
  const target = cluster.addresses[3] ?? "";
  await insist(() => cluster.host(at).syncRequestAddNonVoting(SHARD, 4, target, 0, SLOW));
  await cluster.host(3).startApp(new Map(), true, app, { shardId: SHARD, replicaId: 4, ...config });
}

function snapshotBytes(cluster: Hosts, i: number, replicaId: number): number {
  const directory = join(cluster.dataDir(i), "snapshots", `${SHARD}-${replicaId}`);
  const names = readdirSync(directory);
  return Math.max(...names.map((name) => statSync(join(directory, name, "snapshot.dls")).size));
}

async function archive(t: TestContext, config: Partial<ReplicaConfig>): Promise<{ cluster: Hosts; app: App }> {
  const cluster = await Hosts.open(t, 3);
  const app = archiveApp(await tempDir());
  const members = cluster.members(3);
  for (let i = 0; i < 3; i++) {
    await cluster.host(i).startApp(members, false, app, { shardId: SHARD, replicaId: i + 1, ...config });
  }
  await add(cluster, 0, 20);
  return { cluster, app };
}

test("compressed snapshots of a shard: stored, sent, and restored after a restart", async (t) => {
  const cluster = await Hosts.open(t, 3);
  const config = { compactionOverhead: 0, snapshotEntries: 0, snapshotCompression: "snappy" } as const;
  await cluster.startKv(3, config);
  for (let i = 0; i < 8; i++) await cluster.put(0, `key-${i}`, "value ".repeat(5_000));
  for (let i = 0; i < 3; i++) await cluster.get(i, "key-7");
  for (let i = 0; i < 3; i++) await cluster.host(i).syncRequestSnapshot(SHARD, {}, SLOW);
  assert.ok(snapshotBytes(cluster, 0, 1) < 60_000, "240 KB of repeated text are less when compressed");
  await join4(cluster, KV, { snapshotCompression: "none" });
  await eventually("the new member has all", () => cluster.staleGet(3, "key-7"));
  assert.equal(
    snapshotBytes(cluster, 3, 4),
    snapshotBytes(cluster, await cluster.leader(), (await cluster.leader()) + 1),
  );
  await cluster.host(1).close();
  const again = await cluster.openHost(1);
  await again.restartReplica(SHARD, 2, APPS);
  assert.equal(await cluster.get(1, "key-3"), "value ".repeat(5_000));
  const bad = { shardId: 2, replicaId: 1, snapshotCompression: "zip" } as unknown as ReplicaConfig;
  await assert.rejects(again.startApp(new Map([[1, again.raftAddress]]), false, KV, bad), {
    code: "DL_ERR_INVALID_CONFIG",
    message: /snapshotCompression is zip, expected none or snappy/,
  });
});

test("external files survive a restart and reach new members, exports and snapshots", async (t) => {
  const { cluster, app } = await archive(t, { compactionOverhead: 0, snapshotEntries: 0 });
  const apps = new Map([[app.name, app]]);
  for (let i = 0; i < 3; i++) await cluster.host(i).syncRead(SHARD, "", SLOW);
  for (let i = 0; i < 3; i++) await cluster.host(i).syncRequestSnapshot(SHARD, {}, SLOW);
  await join4(cluster, app, {});
  await eventually("the new member has all", async () => (await cluster.host(3).staleRead(SHARD, "")) === "20: 20000");
  await cluster.host(0).close();
  await (await cluster.openHost(0)).restartReplica(SHARD, 1, apps);
  await add(cluster, 0, 1);
  assert.equal(await cluster.host(0).syncRead(SHARD, "", SLOW), "21: 21000");

  const from = join(await tempDir(), "export");
  await cluster.host(0).syncRequestSnapshot(SHARD, { exportPath: from }, SLOW);
  const directory = join(cluster.dataDir(0), "snapshots", `${SHARD}-1`);
  const newest = readdirSync(directory).sort().at(-1) ?? "";
  assert.deepEqual(readdirSync(join(directory, newest)), ["external-0000000000000003", "snapshot.dls"]);
  for (let round = 0; round < 2; round++) {
    await add(cluster, 0, 1);
    await cluster.host(0).syncRequestSnapshot(SHARD, {}, SLOW);
  }
  await eventually("it went with its snapshot", () => !readdirSync(directory).includes(newest));
  await cluster.close();

  const host = await cluster.openHost(4);
  const members = new Map([[11, host.raftAddress]]);
  await host.close();
  await importSnapshot({ dataDir: cluster.dataDir(4), from, replicaId: 11, members });
  await (await cluster.openHost(4)).restartReplica(SHARD, 11, apps);
  const read = eventually("it leads", () => cluster.host(4).syncRead(SHARD, "", SLOW));
  assert.equal(await read, "21: 21000");
});

test("automatic snapshots of equally busy shards are spread over different indexes", async (t) => {
  const first = new Map<number, number>();
  const snapshotCreated = ({ shardId, index }: { shardId: number; index: number }): void => {
    if (!first.has(shardId)) first.set(shardId, index);
  };
  const cluster = await Hosts.open(t, 1, { listeners: { snapshotCreated } });
  const host = cluster.host(0);
  const shards = [1, 2, 3, 4, 5, 6, 7, 8];
  for (const shardId of shards) {
    await host.startApp(cluster.members(1), false, KV, { shardId, replicaId: 1, snapshotEntries: 100 });
    await host.waitReady(shardId, SLOW);
    for (let n = 0; n < 130; n++) await host.syncPropose(noOpSession(shardId), kvPut("key", "value"), SLOW);
  }
  await eventually("every shard has a snapshot", () => first.size === shards.length);
  // Each snapshot is due at a random entry from 75 to 125. Eight such values almost certainly span five or more.
  const indexes = [...first.values()];
  assert.ok(Math.min(...indexes) >= 75, `${indexes}`);
  assert.ok(Math.max(...indexes) - Math.min(...indexes) >= 5, `${indexes}`);
});
