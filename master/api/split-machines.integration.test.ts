/** Tests splits of custom and key-value state machines, with real masters and hosts. The system simulator has the faults. */
import assert from "node:assert/strict";
import { existsSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { type TestContext, test } from "node:test";
import { kvApp } from "../../nodehost/apps/index.js";
import { type App, type KeyFilter, type StateMachine, workerMachine } from "../../nodehost/index.js";
import { checkStateMachine, kitDirectories } from "../../nodehost/testing.js";
import { MasterClient, ShardClient, ShardRegistry } from "../../shared/client/index.js";
import { codeIs, Deployment } from "../../test/kit/deployment.js";
import { kvAppend, kvGet, readText } from "../../test/kit/kv-keyspace.js";
import { tempDir } from "../../test/kit/temp.js";
import { eventually, HANG_MS } from "../../test/kit/wait.js";

const TIMEOUT = { timeoutMs: HANG_MS };
const KEYS = Array.from({ length: 24 }, (_, i) => `schlüssel-${i}`);
const WORKERS = new URL("../../test/kit/workers/worker-machines.js", import.meta.url);

/** A keyspace "main" of the app "kv", in which each key has had one "x" appended. */
async function open(t: TestContext, hosts: number, app: (i: number) => App, options: object = {}) {
  const d = await Deployment.open(t, hosts, (i) => ({ ...app(i), name: "kv" }));
  const masters = new MasterClient(
    d.members.map(({ apiAddress }) => apiAddress),
    {},
    TIMEOUT,
  );
  t.after(() => masters.close());
  await eventually("a keyspace", () =>
    masters.createKeyspace("main", { app: "kv", shards: 2, voters: hosts, ...options }),
  );
  await masters.waitForKeyspace("main", TIMEOUT);
  const registry = await ShardRegistry.open(
    [...d.hosts.values()].map(({ apiAddress }) => apiAddress),
    {},
    TIMEOUT,
  );
  const client = new ShardClient(registry);
  t.after(() => [client, registry].map((one) => one.close()));
  const keyspace = await client.keyspace("main", TIMEOUT);
  const appendAll = () => Promise.all(KEYS.map((key) => keyspace.propose(key, kvAppend(key, "x"), TIMEOUT)));
  const readAll = async () => new Set(await Promise.all(KEYS.map((key) => readText(keyspace, key))));
  await appendAll();
  /** Resolves to the operation when the split has ended. */
  const split = async (shardId: number) => {
    const { operationId } = await eventually("the masters begin the split", () => masters.splitShard(shardId));
    return await eventually("the split ends", async () =>
      (await masters.operations({ finished: true })).find(
        (one) => one.operationId === operationId && one.state !== "open",
      ),
    );
  };
  return { d, masters, client, keyspace, appendAll, readAll, split };
}

function kvWith(change: (machine: Pick<StateMachine, "retain">) => void): App {
  const { create, ...app } = kvApp() as Extract<App, { kind: "concurrent" }>;
  return {
    ...app,
    create: async (shardId: number, replicaId: number) => {
      const machine = await create(shardId, replicaId);
      change(machine);
      return machine;
    },
  };
}

test("a state machine on disk in a worker thread is split, and the retired shard frees its files", async (t) => {
  const create = workerMachine(WORKERS, { kind: "onDisk", exportName: "createKvDisk", threads: 1 });
  const app: App = { name: "kv", kind: "onDisk", create };
  const { d, client, keyspace, appendAll, readAll, split } = await open(t, 1, () => app);
  const commands = KEYS.slice(0, 8).map((key) => kvAppend(key, "x"));
  assert.deepEqual(await checkStateMachine(app, commands, kitDirectories(await tempDir())), []);
  const session = await client.withSession("main-1", TIMEOUT);
  const [operation] = await Promise.all([split(1), appendAll()]);
  assert.equal(operation.state, "done", operation.detail);
  assert.deepEqual(await readAll(), new Set(["xx"]));
  assert.deepEqual(keyspace.shardIds, [3, 4, 2]);
  const wasSplit = codeIs("DL_ERR_SHARD_SEALED", /shard 1 was split: call its keyspace/);
  for (const shard of [1, "main-1"]) {
    await assert.rejects(client.propose(shard, kvAppend("a", "x"), TIMEOUT), wasSplit);
    await assert.rejects(client.read(shard, kvGet("a"), TIMEOUT), wasSplit);
    await assert.rejects(client.watch(shard, kvGet("a"), TIMEOUT).next(), wasSplit);
  }
  await assert.rejects(session.propose(kvAppend("a", "x"), TIMEOUT), wasSplit);
  const hasFiles = (shardId: number): boolean =>
    readdirSync(d.pathOf("h0/machines")).some((name) => name.startsWith(`${shardId}-`));
  await eventually("the parent's files are gone", () => !hasFiles(1));
  assert.ok(hasFiles(3));
  await d.closeHost(0);
  const host = await d.openHost(0, app);
  await host.waitReady(1, TIMEOUT);
  assert.deepEqual([host.splitOf(1)?.phase, hasFiles(1)], ["retired", false]);
});

test("a pair that was routed by another key aborts the split, and the shard keeps everything", async (t) => {
  const { keyspace, appendAll, readAll, split } = await open(t, 1, () => kvApp());
  const [own = "", foreign = ""] = [1, 2].map((shardId) => KEYS.find((key) => keyspace.shardOf(key) === shardId));
  await keyspace.propose(own, kvAppend(foreign, "misrouted"), TIMEOUT);
  const { state, detail } = await split(1);
  assert.equal(state, "failed");
  assert.match(detail, new RegExp(`has the key "${foreign}", which belongs to another shard.*keeps its data`));
  await appendAll();
  assert.deepEqual(await readAll(), new Set(["xx"]));
  assert.match(
    String(await keyspace.read(own, kvGet(foreign), TIMEOUT).then((bytes) => Buffer.from(bytes ?? []))),
    /misrouted/,
  );
});

test("a retain that throws aborts the split, and whileLeader continues, later in both children", async (t) => {
  let isBroken = true;
  const runs: { shardId: number; term: number; signal: AbortSignal }[] = [];
  const app = kvWith((machine) => {
    const retain = machine.retain?.bind(machine);
    machine.retain = (keeps, signal) => (isBroken ? assert.fail("no luck") : retain?.(keeps, signal));
  });
  const { appendAll, readAll, split } = await open(t, 1, () => ({ ...app, whileLeader: (run) => void runs.push(run) }));
  const running = () => runs.filter(({ signal }) => !signal.aborted);
  assert.match((await split(1)).detail, /retain threw: .*no luck/);
  await appendAll();
  await eventually("the parent's leader works again", () => running().length === 2);
  isBroken = false;
  assert.equal((await split(1)).state, "done");
  await eventually("the children's leaders work", () => running().length === 3);
  assert.deepEqual(
    running()
      .map(({ shardId }) => shardId)
      .sort(),
    [2, 5, 6],
  );
  const parentTerm = runs.findLast(({ shardId }) => shardId === 1)?.term ?? assert.fail();
  assert.ok(
    running().every(({ shardId, term }) => shardId === 2 || term > parentTerm),
    "the terms keep rising",
  );
  assert.deepEqual(await readAll(), new Set(["xx"]));
});

test("the masters refuse a split while the code of one host lacks retain", async (t) => {
  const old = kvWith((machine) => Reflect.set(machine, "retain", undefined));
  const { d, masters } = await open(t, 2, (i) => (i === 1 ? old : kvApp()));
  const lacking = new RegExp(`on host ${d.hosts.get(1)?.hostId} has no method retain`);
  await eventually("the refusal", () =>
    assert.rejects(masters.splitShard(1), codeIs("DL_ERR_REJECTED", lacking)).then(() => true),
  );
});

test("the children get the files of the parent's snapshot", async (t) => {
  const directory = await tempDir();
  const create = (_shardId: number, replicaId: number): StateMachine => {
    let keys = new Set<string>();
    return {
      update: ({ cmd }) => ({ value: keys.add(KEYS.findLast((key) => Buffer.from(cmd).includes(key)) ?? "").size }),
      lookup: () => JSON.stringify([...keys]),
      saveSnapshot(_sink, _signal, files) {
        writeFileSync(`${directory}/${replicaId}`, JSON.stringify([...keys]));
        return files.addFile(7, `${directory}/${replicaId}`);
      },
      async recoverFromSnapshot(_source, _signal, [file]) {
        assert.ok(file !== undefined && existsSync(file.path));
        keys = new Set(JSON.parse(readFileSync(file.path, "utf8")));
      },
      retain(keeps: KeyFilter) {
        keys = new Set(keys.values().filter(keeps));
      },
      close() {},
    };
  };
  const { client, keyspace, split } = await open(t, 1, () => ({ name: "kv", kind: "memory", create }));
  assert.equal((await split(1)).state, "done");
  await eventually("the client knows the children", () => keyspace.shardIds.length === 3);
  for (const shardId of keyspace.shardIds) {
    const found = JSON.parse(new TextDecoder().decode(await client.read(shardId, "", TIMEOUT)));
    assert.deepEqual(found.sort(), KEYS.filter((key) => keyspace.shardOf(key) === shardId).sort());
  }
});
