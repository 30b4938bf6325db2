/** A mistake in a state machine is visible: the host logs the stack of an exception, and names an invalid value. */
import assert from "node:assert/strict";
import * as path from "node:path";
import { type TestContext, test } from "node:test";
import type { Logger } from "../../../shared/env/env.js";
import { createSteadyEnv } from "../../../test/kit/steady.js";
import { tempDir } from "../../../test/kit/temp.js";
import { eventually, HANG_MS } from "../../../test/kit/wait.js";
import { appFromModule } from "../../apps/index.js";
import { type App, NodeHost, noOpSession, type SmEntry, workerMachine } from "../../index.js";

const LONG_TIMEOUT = { timeoutMs: HANG_MS };
const KINDS = ["memory", "concurrent", "onDisk"] as const;

function lineWithTheMistake(): never {
  throw new TypeError("a mistake");
}

/** A machine without state, with all methods of its kind. */
function machineOf(kind: App["kind"]): object {
  const result = { value: 0 };
  const nothing = async (): Promise<void> => {};
  const memory = {
    update: () => result,
    lookup: nothing,
    saveSnapshot: nothing,
    recoverFromSnapshot: nothing,
    close: nothing,
  };
  const concurrent = { ...memory, update: (entries: SmEntry[]) => entries.map(() => result), prepareSnapshot: () => 0 };
  return { memory, concurrent, onDisk: { ...concurrent, open: async () => 0, sync: nothing } }[kind];
}

function appOf(kind: App["kind"], methods: object): App {
  return { name: "app", kind, create: () => ({ ...machineOf(kind), ...methods }) } as unknown as App;
}

async function openHost(t: TestContext) {
  const lines: { readonly message: string; readonly method?: string; readonly err?: Error }[] = [];
  const note = (fields: object, message: string): void => void lines.push({ ...fields, message });
  const logger: Logger = { debug: () => {}, info: () => {}, warn: note, error: note, child: () => logger };
  const env = { ...createSteadyEnv(), logger };
  const host = await NodeHost.open({ raftAddress: "127.0.0.1:0", dataDir: await tempDir(), rttMs: 5, env });
  t.after(() => host.close());
  let lastShardId = 0;
  const start = async (app: App): Promise<number> => {
    const shardId = ++lastShardId;
    await host.startApp(new Map([[1, host.raftAddress]]), false, app, { shardId, replicaId: 1 });
    await host.waitReady(shardId, LONG_TIMEOUT);
    return shardId;
  };
  const stacksOf = (method: string): string[] =>
    lines.splice(0).flatMap((line) => (line.method === method ? [line.err?.stack ?? ""] : []));
  return { host, lines, start, stacksOf };
}

test("the log has the stack of an exception in each method, once", async (t) => {
  const { host, start, stacksOf } = await openHost(t);
  const directory = await tempDir();
  const methods = ["open", "update", "getHash", "sync", "prepareSnapshot", "saveSnapshot", "close"];
  const use = async (app: App): Promise<void> => {
    const shardId = await start(app);
    const steps = [
      () => host.syncPropose(noOpSession(shardId), "a", LONG_TIMEOUT),
      async () => host.getNodeHostInfo(),
      async () => host.getNodeHostInfo(),
      () => host.syncRequestSnapshot(shardId, {}, LONG_TIMEOUT),
      () => host.syncRequestSnapshot(shardId, { exportPath: path.join(directory, `${shardId}`) }, LONG_TIMEOUT),
      () => host.stopReplica(shardId, 1),
    ];
    for (const step of steps) await step().catch(() => {});
  };
  for (const kind of KINDS) {
    for (const method of methods.filter((name) => name === "getHash" || name in machineOf(kind))) {
      const throwing =
        method === "prepareSnapshot" ? [lineWithTheMistake] : [lineWithTheMistake, async () => lineWithTheMistake()];
      for (const mistake of throwing) {
        await use(appOf(kind, { [method]: mistake })).catch(() => {});
        const stacks = stacksOf(method);
        assert.equal(stacks.length, 1, `${kind} ${method}`);
        assert.match(stacks[0] ?? "", /lineWithTheMistake/);
      }
    }
  }
});

test("the log has the stack of a factory, of a recovery, and of an update in a worker thread", async (t) => {
  const { host, start, stacksOf } = await openHost(t);
  const app = { name: "app", kind: "memory", create: lineWithTheMistake } as const;
  for (const failing of [app, appFromModule({ app }, "app.js")]) {
    await assert.rejects(start(failing), /a mistake/);
    assert.match(stacksOf("create").join(), /lineWithTheMistake/);
  }

  const unrecoverable = appOf("memory", { recoverFromSnapshot: lineWithTheMistake });
  const shardId = await start(unrecoverable);
  await host.syncRequestSnapshot(shardId, {}, LONG_TIMEOUT);
  await host.stopReplica(shardId, 1);
  await assert.rejects(host.restartReplica(shardId, 1, new Map([["app", unrecoverable]])), /a mistake/);
  assert.match(stacksOf("recoverFromSnapshot").join(), /lineWithTheMistake/);

  const create = workerMachine(new URL("../../../test/kit/workers/worker-machines.js", import.meta.url), {
    threads: 1,
  });
  const threaded = await start({ name: "list", kind: "memory", create });
  await assert.rejects(host.syncPropose(noOpSession(threaded), "boom", LONG_TIMEOUT), /boom/);
  assert.match(await eventually("a stack", () => stacksOf("update")[0]), /performCommand/);
});

test("a machine that does not fit its kind is refused or warned about", async (t) => {
  const { lines, start } = await openHost(t);
  await assert.rejects(start({ ...appOf("memory", {}), kind: "onDisk" } as App), {
    code: "DL_ERR_APP_INVALID",
    message: /kind "onDisk" needs open, sync, prepareSnapshot; its methods are those of kind "memory"/,
  });
  const cannotRestart = { code: "DL_ERR_APP_INVALID", message: /needs recoverFromSnapshot/ };
  await assert.rejects(start(appOf("memory", { recoverFromSnapshot: undefined })), cannotRestart);
  for (let replicas = 0; replicas < 2; replicas++) await start(appOf("onDisk", { sync: undefined }));
  await start({ ...appOf("concurrent", {}), kind: "memory" } as App);
  for (const kind of KINDS) await start(appOf(kind, {}));
  assert.deepEqual(
    lines.map(({ message }) => message).filter((message) => message.includes("kind")),
    [
      'a state machine of kind "onDisk" needs sync; its methods are those of kind "concurrent"',
      'a state machine is started as kind "memory"; its methods are those of kind "concurrent"',
    ],
  );
});

test("a bigint is named as such", async (t) => {
  const { host, start } = await openHost(t);
  await assert.rejects(start(appOf("onDisk", { open: async () => 0n })), {
    code: "DL_ERR_APP_INVALID",
    message: /open returned the bigint 0n, expected a number/,
  });
  const shardId = await start(appOf("memory", { update: () => ({ value: 1n }), getHash: () => 2n }));
  assert.throws(() => host.getNodeHostInfo(), /getHash returned the bigint 2n, expected a string/);
  await assert.rejects(host.syncPropose(noOpSession(shardId), "a", LONG_TIMEOUT), /value is the bigint 1n/);
});
