/** Tests `open` in this process: what it keeps, what it refuses, and what it leaves behind. */
import assert from "node:assert/strict";
import { cpSync, existsSync, mkdirSync, readlinkSync, renameSync, rmSync, statSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { connect, defineObject } from "../../nodehost/objects.js";
import { MasterClient } from "../../shared/client/index.js";
import { SCHEMAS } from "../../shared/config/index.js";
import { type Logger, silentLogger } from "../../shared/env/env.js";
import { FEATURE_LEVEL_MAX } from "../../shared/types/features.js";
import { tempDir } from "../../test/kit/temp.js";
import { eventually, HANG_MS } from "../../test/kit/wait.js";
import { writeServeFile } from "./directory.js";
import { type OpenDeployment, type OpenDeploymentOptions, open } from "./index.js";
import { SINGLE_PROCESS_DEFAULTS } from "./settings.js";
import { resolveMasterSocketAddress } from "./sockets.js";

const Counter = defineObject("counter", {
  initial: () => ({ count: 0 }),
  commands: {
    add: ({ state }, by: number) => {
      state.count += by;
      return state.count;
    },
    fail: (): void => {
      throw new TypeError("the text of a bug");
    },
  },
  queries: { count: ({ state }) => state.count },
});

async function opened(
  t: TestContext,
  data: string,
  more: Partial<OpenDeploymentOptions> = {},
): Promise<OpenDeployment> {
  const drumline = await open({ objects: [Counter], data, shards: 2, timeoutMs: HANG_MS, ...more });
  t.after(() => drumline.close());
  return drumline;
}

function adminOf(t: TestContext, address: string): MasterClient {
  const admin = new MasterClient([address], {}, { timeoutMs: HANG_MS });
  t.after(() => admin.close());
  return admin;
}

/** A logger that keeps warnings and errors. */
function recording(lines: string[]): Logger {
  const keep = (_fields: object, text: string): void => void lines.push(text);
  const logger: Logger = { ...silentLogger, warn: keep, error: keep, child: () => logger };
  return logger;
}

/** A closed directory whose counter "a" is 1. */
const used = join(await tempDir(), "used");
{
  const drumline = await open({ objects: [Counter], data: used, shards: 2, timeoutMs: HANG_MS });
  await drumline.object(Counter, "a").add(1);
  await drumline.close();
}

async function copyOfUsed(): Promise<string> {
  const data = join(await tempDir(), "data");
  cpSync(used, data, { recursive: true });
  return data;
}

test("a new directory becomes a deployment with one voter, no TCP port and no handlers on the process", async (t) => {
  const data = join(await tempDir(), "new", "my däta");
  const handlers = (): unknown => ["SIGINT", "SIGTERM", "uncaughtException"].map((name) => process.listenerCount(name));
  const before = handlers();
  const drumline = await opened(t, data, { shards: undefined });
  assert.equal(await drumline.object(Counter, "a").add(2), 2);
  assert.equal(await drumline.object<typeof Counter>("counter", "a").count(), 2);
  for await (const key of drumline.keys(Counter)) assert.equal(key, "a");
  await assert.rejects(drumline.object(Counter, "a").fail(), /the text of a bug/);
  assert.deepEqual(
    process.getActiveResourcesInfo().filter((kind) => kind.startsWith("TCP")),
    [],
  );
  assert.deepEqual(handlers(), before);
  assert.equal(statSync(join(data, "run")).mode & 0o777, 0o700);
  const admin = adminOf(t, resolveMasterSocketAddress(data));
  const { app, voters, shards } = await admin.waitForKeyspace("main");
  assert.deepEqual([app, voters, shards.length], ["main", 1, 12]);
  assert.equal((await admin.status()).featureLevel, FEATURE_LEVEL_MAX);
  await Promise.all([drumline.close(), drumline.close()]);
  await assert.rejects(drumline.object(Counter, "a").count(), { code: "DL_ERR_CLOSED" });
  assert.throws(() => resolveMasterSocketAddress(data), /no deployment of one process runs/);
});

test("a directory cannot be opened twice, also after it has moved, and a restart raises no alarm", async (t) => {
  const data = await copyOfUsed();
  const lines: string[] = [];
  const drumline = await opened(t, data, { shards: 3, logger: recording(lines) });
  await assert.rejects(opened(t, data), {
    code: "DL_ERR_DIRECTORY_LOCKED",
    message: new RegExp(`process ${process.pid}`),
  });
  assert.equal(await drumline.object(Counter, "a").add(1), 2);
  const admin = adminOf(t, resolveMasterSocketAddress(data));
  await admin.waitForKeyspace("main");
  const next = "change that with drumline keyspace change main --shards 3";
  assert.ok(lines.includes(`shards is 3, but keyspace main keeps the 2 shards of its first start: ${next}`));
  assert.ok(!lines.includes("shard.unavailable"), lines.join());
});

test("automatic shards begin with one, can be turned on later, and do not override a number that an operator has set", async (t) => {
  const start = async (data: string, change?: { readonly shards: number }) => {
    const lines: string[] = [];
    const drumline = await opened(t, data, { shards: "auto", logger: recording(lines) });
    const admin = adminOf(t, resolveMasterSocketAddress(data));
    const { shards, wantedShards } = await admin.keyspace("main");
    if (change !== undefined) await admin.changeKeyspace("main", change);
    await drumline.close();
    return [shards.length, wantedShards, ...lines.filter((line) => line.startsWith("shards is"))];
  };
  assert.deepEqual(await start(join(await tempDir(), "data")), [1, "auto"]);
  const used = await copyOfUsed();
  assert.deepEqual(await start(used, { shards: 2 }), [2, "auto"]);
  const next = "change that with drumline keyspace change main --shards auto";
  assert.deepEqual(await start(used), [2, 2, `shards is auto, but keyspace main was set to 2 shards: ${next}`]);
});

test("the storage of the first start stays, and another one is warned about", async (t) => {
  const data = join(await tempDir(), "data");
  const first = await opened(t, data, { storage: "disk" });
  await first.object(Counter, "a").add(1);
  await first.close();
  const lines: string[] = [];
  const second = await opened(t, data, { storage: "memory", logger: recording(lines) });
  assert.equal(await second.object(Counter, "a").add(1), 2);
  assert.equal((await adminOf(t, resolveMasterSocketAddress(data)).waitForKeyspace("main")).app, "main:disk");
  assert.match(lines.join("\n"), /^storage is memory, but keyspace main keeps the storage disk/m);
});

test("a path that cannot hold a socket works, and its temporary directory is removed", async (t) => {
  const data = join(await tempDir(), `a,b ${"x".repeat(120)}`);
  renameSync(await copyOfUsed(), data);
  const drumline = await opened(t, data);
  const folder = readlinkSync(join(data, "run"));
  const other = await connect(drumline.addresses.api, { timeoutMs: HANG_MS });
  t.after(() => other.close());
  assert.equal(await other.object(Counter, "a").count(), 1);
  assert.equal((await adminOf(t, resolveMasterSocketAddress(data)).hosts()).length, 1);
  await drumline.close();
  assert.equal(existsSync(folder), false);
});

test("with ports, other programs call it; a port in use is refused and leaves the directory free", async (t) => {
  const data = await copyOfUsed();
  const taken = createServer().listen(0, "127.0.0.1");
  t.after(() => taken.close());
  const { port } = await eventually("a port", () => (taken.address() as { port: number } | null) ?? undefined);
  await assert.rejects(opened(t, data, { objectsPort: port }), { code: "DL_ERR_ADDRESS_IN_USE" });
  const { addresses } = await opened(t, data, { ports: 0, objectsPort: 0 });
  const other = await connect(addresses.api, { timeoutMs: HANG_MS });
  t.after(() => other.close());
  assert.equal(await other.object(Counter, "a").add(1), 2);
  await assert.rejects(other.object(Counter, "a").fail(), (error: Error) => !/the text of a bug/.test(error.message));
  assert.equal(await (await fetch(`http://${addresses.objects}/main/counter/a/count`)).json(), 2);
  const page = async (path: string): Promise<string> => await (await fetch(`http://${addresses.http}${path}`)).text();
  assert.equal(await page("/readyz"), "ok\n");
  assert.match(await page("/"), /<title>Drumline<\/title>/);
  assert.match(await page("/metrics"), /^drumline_master_term \d+$/m);
  assert.match(await page("/metrics"), /^drumline_wal_write_seconds_count [1-9]/m);
  assert.equal((await adminOf(t, addresses.admin).status()).masters[0]?.apiAddress, addresses.admin);
});

test("a directory that lost a part, or is another kind of directory, is refused", async (t) => {
  const cases: [(data: string) => unknown, string, RegExp][] = [
    [(data) => rmSync(join(data, "master"), { recursive: true }), "DL_ERR_DATA_LOST", /master is gone/],
    [(data) => rmSync(join(data, "host"), { recursive: true }), "DL_ERR_SHARD_NOT_READY", /host that is gone/],
    [(data) => rmSync(join(data, "serve.json")), "DL_ERR_INVALID_CONFIG", /no serve\.json/],
    [(data) => writeFileSync(join(data, "serve.json"), "{"), "DL_ERR_LOGDB_CORRUPT", /serve\.json is not readable/],
    [(data) => writeFileSync(join(data, "serve.json"), '{"version":2}'), "DL_ERR_VERSION", /version 2/],
    [(data) => writeServeFile(data, { deploymentId: 7, mode: "cluster" }), "DL_ERR_INVALID_CONFIG", /several machines/],
    [(data) => mkdirSync(join(data, "run", "mine"), { recursive: true }), "DL_ERR_INVALID_CONFIG", /holds other files/],
  ];
  for (const [spoil, code, message] of cases) {
    const data = await copyOfUsed();
    await spoil(data);
    await assert.rejects(opened(t, data), { code, message });
  }
  await assert.rejects(opened(t, join(used, "host")), { message: /the directory of one master or host/ });
  await assert.rejects(opened(t, join(used, "serve.json")), { code: "DL_ERR_STORAGE_FAILED" });
});

test("a keyspace that an operator has deleted is not created again", async (t) => {
  const data = await copyOfUsed();
  const drumline = await opened(t, data);
  await adminOf(t, drumline.addresses.admin).deleteKeyspace("main", { deleteShards: true });
  await drumline.close();
  await assert.rejects(opened(t, data), { message: /keyspace main was deleted/ });
});

test("wrong options are all named, before anything is created", async () => {
  const data = join(await tempDir(), "data");
  const refused = (options: object | undefined, message: RegExp): Promise<void> =>
    assert.rejects(open(options as OpenDeploymentOptions), { code: "DL_ERR_INVALID_CONFIG", message });
  const good = { objects: [Counter], data };
  await refused(undefined, /open needs options/);
  await refused({ dat: data }, /did you mean data\?/);
  await refused({}, /objects is missing.*; data is missing/);
  await refused({ ...good, objects: [Counter, undefined] }, /objects is \[counter, undefined\]/);
  await refused({ ...good, data: " " }, /data is " "/);
  await refused({ ...good, shards: 1_025, commandLimitMs: -1 }, /shards is 1025.*commandLimitMs is -1/);
  await refused({ ...good, data: join(data, "$USER") }, /\$USER is not replaced/);
  await refused({ ...good, ports: "x" }, /ports is "x"/);
  await refused({ ...good, ports: "0" }, /ports is "0", expected a number/);
  for (const insecure of ["false", "true", 1]) await refused({ ...good, insecure }, /insecure is .*true or false/);
  await refused({ ...good, dataCheckInterval: "1d", shards: 0 }, /valid: shards is 0[^;]*$/);
  await refused({ ...good, ports: 65_533 }, /at most 65532/);
  await refused({ ...good, tlsDir: "certs", backupKeep: 3 }, /tlsDir needs ports; backupKeep needs backupDir/);
  await refused({ ...good, backupDir: "/b", backupSchedule: "61 * * * *" }, /backupSchedule/);
  await refused({ ...good, logger: console }, /logger is an object, expected/);
  assert.equal(existsSync(data), false);
});

test("open and serve have the same defaults", () => {
  const values: Readonly<Record<string, unknown>> = SCHEMAS.serve.parse({ data: "data" });
  for (const [key, value] of Object.entries(SINGLE_PROCESS_DEFAULTS)) assert.equal(value, values[key], key);
});
