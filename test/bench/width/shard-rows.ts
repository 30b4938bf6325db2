/** The rows that time the start of a deployment, `kv`, and a state machine in a worker thread. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { open } from "../../../deploy/server/index.js";
import { parseOpenDeploymentOptions } from "../../../deploy/server/open-options.js";
import { startSingleProcess } from "../../../deploy/server/single.js";
import { builtinApps } from "../../../nodehost/apps/index.js";
import { NodeHost, workerMachine } from "../../../nodehost/index.js";
import { KvClient } from "../../../nodehost/kv.js";
import { connect } from "../../../nodehost/objects.js";
import { MasterClient, ShardClient, ShardRegistry } from "../../../shared/client/index.js";
import { silentLogger } from "../../../shared/env/env.js";
import { kvAppend, kvGet } from "../../kit/kv-keyspace.js";
import { eventually } from "../../kit/wait.js";
import { exportOf } from "../accounts/drumline-driver.js";
import { MemorySlots } from "../ours/machine.js";
import { ROOT } from "../programs.js";
import { deploy, LONG_TIMEOUT } from "../workload/deployment.js";
import { Item } from "./app.js";
import { inParallel, type Row, range, type Stage } from "./stage.js";

/** One process with the built-in apps, and its clients. */
async function clientsOf(stage: Stage) {
  const settings = await parseOpenDeploymentOptions({ objects: [Item], data: await stage.directory() });
  const single = await startSingleProcess({
    settings,
    apps: builtinApps(),
    shards: undefined,
    calls: {},
    logger: silentLogger,
    onFatal: assert.ifError,
  });
  stage.defer(() => single.close());
  const { admin, api } = single.addresses;
  const masters = new MasterClient([admin], {}, LONG_TIMEOUT);
  stage.defer(() => masters.close());
  const registry = await ShardRegistry.open([api]);
  const shards = new ShardClient(registry);
  for (const resource of [registry, shards]) stage.defer(() => resource.close());
  return { masters, registry, shards };
}

async function kvOf(stage: Stage, app: string): Promise<KvClient> {
  const { masters, registry, shards } = await clientsOf(stage);
  const shardId = await masters.createShard({ app, voters: 1 });
  await masters.waitForShards([shardId]);
  await registry.waitFor({ app });
  return new KvClient(shards, shardId);
}

/** A keyspace of one shard, with this many pairs of 100 bytes. */
async function keyspaceOf(stage: Stage, app: string, pairs: number) {
  const { masters, shards } = await clientsOf(stage);
  await masters.createKeyspace("pairs", { app, shards: 1, voters: 1 });
  await masters.waitForKeyspace("pairs", LONG_TIMEOUT);
  const keyspace = await shards.keyspace("pairs", LONG_TIMEOUT);
  const kv = new KvClient(shards, keyspace.shardOf(""));
  for (let made = 0; made < pairs;) await inParallel(1_000, () => kv.put(`k${made++}`, "v".repeat(100)));
  return { masters, keyspace, append: (key: string) => keyspace.propose(key, kvAppend(key, "x"), LONG_TIMEOUT) };
}

function keyspaceRows(app: string): [string, Row][] {
  const writes: Row["prepare"] = async (stage, callers) => {
    const { append } = await keyspaceOf(stage, app, 0);
    let made = 0;
    return () => inParallel(callers, () => append(`k${made++ % 10_000}`));
  };
  const watches: Row["prepare"] = async (stage, count) => {
    const { keyspace, append } = await keyspaceOf(stage, app, 0);
    const stop = new AbortController();
    stage.defer(() => stop.abort());
    const watch = (key: string) => keyspace.watch(key, kvGet(key), { ...LONG_TIMEOUT, signal: stop.signal });
    const [busy = assert.fail(), ...idle] = range(count + 1).map((at) => watch(`k${at}`));
    await Promise.all([busy, ...idle].map((one) => one.next()));
    return () => Promise.all([busy.next(), append("k0")]).then(() => 1);
  };
  const split: Row["prepare"] = async (stage, pairs) => {
    const { masters, keyspace } = await keyspaceOf(stage, app, pairs);
    return async () => {
      const { operationId } = await masters.splitShard(keyspace.shardOf(""), { allowPause: true });
      assert.equal((await masters.waitForOperation(operationId, LONG_TIMEOUT)).state, "done");
      return pairs;
    };
  };
  const scrub: Row["prepare"] = async (stage, pairs) => {
    const { masters, keyspace } = await keyspaceOf(stage, app, pairs);
    return () => masters.scrub({ shards: [keyspace.shardOf("")], ...LONG_TIMEOUT }).then(() => pairs);
  };
  const via = ["grpc"] as const;
  return [
    [`${app}-keyspace-writes`, { unit: "write", by: "callers", size: 50, via, prepare: writes }],
    [`${app}-keyspace-watch`, { unit: "delivery", by: "idle watches", size: 500, via, prepare: watches }],
    [`${app}-split`, { unit: "pair", by: "pairs", size: 20_000, via, ...SLOW, prepare: split }],
    [`${app}-scrub`, { unit: "pair", by: "pairs", size: 20_000, via, ...SLOW, prepare: scrub }],
  ];
}

type KvCall = (kv: KvClient, key: string, value: Uint8Array) => Promise<unknown>;

const put: KvCall = (kv, key, value) => kv.put(key, value);
const KV_CALLS: Record<string, { readonly unit: string; readonly call: KvCall }> = {
  put: { unit: "put", call: put },
  get: { unit: "get", call: (kv, key) => kv.get(key) },
  list: { unit: "page of 8", call: (kv, first) => kv.list({ first, limit: 8 }) },
};

/** What the size of a `kv` row counts. */
const KV_SIZES = {
  keys: { by: "keys", size: 2_000, shapeOf: (keys: number) => ({ keys, bytes: 100, callers: 32 }) },
  bytes: { by: "bytes of a value", size: 10_000, shapeOf: (bytes: number) => ({ keys: 200, bytes, callers: 8 }) },
  callers: { by: "callers", size: 50, shapeOf: (callers: number) => ({ keys: 500, bytes: 100, callers }) },
};

function kvRow(app: string, method: string, dimension: keyof typeof KV_SIZES): [string, Row] {
  const { by, size, shapeOf } = KV_SIZES[dimension];
  const { unit, call } = KV_CALLS[method] ?? assert.fail();
  const prepare: Row["prepare"] = async (stage, actualSize) => {
    const { keys, bytes, callers } = shapeOf(actualSize);
    const [kv, value] = [await kvOf(stage, app), Buffer.alloc(bytes, "value")];
    let made = 0;
    const nextKey = (): string => `k${(made++ * 7_919) % keys}`;
    while (made < keys) await inParallel(Math.min(keys / 10, 500), () => put(kv, nextKey(), value));
    return () => inParallel(callers, () => call(kv, nextKey(), value));
  };
  return [`${app}-${method}-${dimension}`, { unit, by, size, via: ["grpc"], prepare }];
}

function reads(isInWorker: boolean): Row {
  const prepare: Row["prepare"] = async (stage, callers) => {
    const host = await NodeHost.open({ raftAddress: "127.0.0.1:0", dataDir: await stage.directory() });
    stage.defer(() => host.close());
    const module = new URL("../ours/worker-slots.js?payloadBytes=16", import.meta.url);
    const create = isInWorker ? workerMachine(module) : () => new MemorySlots(16);
    await host.startReplica(new Map([[1, host.raftAddress]]), false, create, { shardId: 1, replicaId: 1 });
    await host.waitReady(1, LONG_TIMEOUT);
    return () => inParallel(callers, () => host.syncRead(1, "count", LONG_TIMEOUT));
  };
  return { unit: "read", by: "callers", size: 25, via: ["host"], prepare };
}

/** Starts `drumline dev` on a module with this many types, and resolves when it is ready. */
async function startDev(stage: Stage, types: number) {
  const file = join(await stage.directory(), "app.mjs");
  const save = (answer: number): Promise<void> => {
    const definition = `{ initial: () => ({}), commands: {}, queries: { answer: () => ${answer} } }`;
    const lines = range(types).map((at) => `export const T${at} = defineObject("t${at}", ${definition});`);
    return writeFile(file, `import { defineObject } from "${exportOf(ROOT, "drumline/objects")}";${lines.join("\n")}`);
  };
  await save(0);
  const args = [join(ROOT, "deploy", "drumline.cjs"), "dev", file, "--ports", "0", "--json"];
  const child = spawn(process.execPath, args, { stdio: ["ignore", "pipe", "ignore"] });
  const exited = once(child, "exit");
  stage.defer(() => child.kill() && exited);
  for await (const line of createInterface(child.stdout)) {
    const { event, hosts } = JSON.parse(line);
    if (event === "ready") return { hosts: String(hosts), save };
  }
  throw new Error("drumline dev has exited before it was ready");
}

const SLOW = { isElapsed: true, rounds: 1 };

export const SHARD_ROWS: Record<string, Row> = {
  ...Object.fromEntries(
    ["kv", "kv-disk"].flatMap((app) => [
      ...Object.keys(KV_CALLS).flatMap((method) => [kvRow(app, method, "keys"), kvRow(app, method, "bytes")]),
      kvRow(app, "put", "callers"),
      ...keyspaceRows(app),
    ]),
  ),
  "inline-reads": reads(false),
  "worker-reads": reads(true),
  open: {
    unit: "first open",
    by: "shards",
    size: 12,
    via: ["open"],
    isElapsed: true,
    rounds: 2,
    prepare: async (stage, shards) => async () => {
      const [data, startMs] = [await stage.directory(), performance.now()];
      const drumline = await open({ objects: [Item], data, shards, ...LONG_TIMEOUT });
      const tookMs = performance.now() - startMs;
      await drumline.close();
      return { units: 1, tookMs };
    },
  },
  "dev-start": {
    unit: "start",
    by: "types",
    size: 5,
    via: ["command"],
    ...SLOW,
    prepare: async (stage, types) => () => startDev(stage, types).then(() => 1),
  },
  "dev-reload": {
    unit: "reload",
    by: "types",
    size: 5,
    via: ["command"],
    ...SLOW,
    async prepare(stage, types) {
      const { hosts, save } = await startDev(stage, types);
      const client = await connect(hosts, LONG_TIMEOUT);
      stage.defer(() => client.close());
      return async () => {
        await save(1);
        await eventually("the new code", async () => (await Reflect.get(client.object("t0", "k"), "answer")()) === 1);
        return 1;
      };
    },
  },
  "create-shards": {
    unit: "shard",
    by: "shards on 3 hosts",
    size: 100,
    via: ["grpc"],
    ...SLOW,
    async prepare(stage, count) {
      const { cluster } = await deploy({ home: ROOT, directory: await stage.directory() });
      // This client has the default timeout, so the row fails if the call needs longer.
      const masters = new MasterClient(cluster.masters.map(({ apiAddress }) => apiAddress));
      stage.defer(() => cluster.kill());
      stage.defer(() => masters.close());
      await eventually("the master accepts shards", () => masters.createShard({ app: "kv", key: "first" }));
      return async () => (await masters.createShards(count, { app: "kv" })).length;
    },
  },
};
