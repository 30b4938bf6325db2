/**
 * Hosts of 0.5 keep objects as trees, which take several times the heap of current hosts. While both run, a shard is
 * split and a host is lost, and the only spare host is one of 0.5 that has capacity for only a part of the data.
 */
import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { LocalCluster, type LocalClusterNode } from "../../deploy/cli/local/local-cluster.js";
import { connect } from "../../nodehost/objects.js";
import { HostClient } from "../../shared/client/index.js";
import { application } from "../bench/accounts/drumline-servers.js";
import { homeOf, ROOT } from "../bench/programs.js";
import { recordOf } from "../bench/steady/subject.js";
import { limitOf, tempDir } from "../kit/end-to-end.js";
import { HANG_MS } from "../kit/wait.js";

const RELEASE = "5b8cd093";
const OBJECTS = 100_000;
const CALLERS = 8;
const SPARE_HEAP_MIB = 80;
const LONG_TIMEOUT = { timeoutMs: HANG_MS };

interface Account {
  deposit(amount: number): Promise<number>;
}

test("a rolling upgrade from 0.5 under load survives a split, and a repair while an old host is nearly full", async (t) => {
  const [limit, directory] = [limitOf(t), await tempDir()];
  const [old, present] = [await homeOf(RELEASE), ROOT].map((home, at) => {
    const module = join(directory, `build-${at}`, "accounts.mjs");
    mkdirSync(dirname(module));
    writeFileSync(module, application(home));
    return { program: join(home, "deploy", "drumline.cjs"), hostFlags: () => ["--app-module", module] };
  });
  // The cluster reads its options at each start of a process.
  const options = { directory, downAfterMs: 10_000, fixedHostPorts: true, hostProcess: {}, ...old };
  const cluster = new LocalCluster(options);
  t.after(() => cluster.stop());
  await cluster.startBroker();
  await cluster.startMasters(1);
  await cluster.startHosts(3);
  const { control, hosts, masters } = cluster;
  const status = () => cluster.run(["status", "--master", masters[0]?.apiAddress ?? ""]);
  const says = (line: RegExp) => limit.until(`status says ${line}`, async () => line.test(await status()));
  await limit.until(
    "all hosts are up",
    async () => (await control.hosts()).filter((h) => h.state === "up").length === 3,
  );
  await limit.until("the keyspace", () => control.createKeyspace("main", { app: "accounts", shards: 2 }));
  await control.waitForKeyspace("main", LONG_TIMEOUT);
  const client = await connect(
    hosts.map(({ apiAddress }) => apiAddress),
    LONG_TIMEOUT,
  );
  t.after(() => client.close());
  await client.import(
    Array.from({ length: OBJECTS }, (_, n) => ({ type: "account", key: `a${n}`, state: recordOf(n) })),
  );

  const balances = new Uint32Array(OBJECTS);
  let isStopped = false;
  const callers = Array.from({ length: CALLERS }, async (_, caller) => {
    for (let n = caller; !isStopped; n = (n + 997 * CALLERS) % OBJECTS) {
      const account = client.object("account", `a${n}`) as unknown as Account;
      assert.equal(await account.deposit(1), (balances[n] ?? 0) + 1);
      balances[n] = (balances[n] ?? 0) + 1;
      await pause(100);
    }
  });
  const calling = Promise.all(callers);
  calling.catch(() => {}); // It is awaited in the end.
  const upgrade = async (host: LocalClusterNode | undefined): Promise<void> => {
    Object.assign(options, present, { hostProcess: {} });
    await host?.process.stop();
    await cluster.restartHost(host ?? assert.fail());
    await says(/ 0 degraded, 0 unavailable/);
  };

  Object.assign(options, present);
  await masters[0]?.process.stop();
  await cluster.restartMaster(masters[0] ?? assert.fail());
  for (const host of hosts.slice(0, 2)) await upgrade(host);
  const split = await limit.until("a split begins", () => control.splitShard(1, { allowPause: true }));
  const { state, detail } = await control.waitForOperation(split.operationId, LONG_TIMEOUT);
  assert.equal(state, "done", detail);

  Object.assign(options, old, { hostProcess: { env: { NODE_OPTIONS: `--max-old-space-size=${SPARE_HEAP_MIB}` } } });
  await cluster.startHosts(1);
  Object.assign(options, present, { hostProcess: {} });
  const spare = hosts[3] ?? assert.fail();
  await hosts[1]?.process.kill();
  await says(
    /^memory +no host has free space in its heap[\s\S]*operations 0 open|operations 0 open[\s\S]*no host has free space in its heap/m,
  );
  await cluster.startHosts(1);
  await says(/ 0 degraded, 0 unavailable[\s\S]*operations 0 open/);
  const spareClient = new HostClient(spare.apiAddress);
  const { load, clusterInfo } = await spareClient.info(LONG_TIMEOUT).finally(() => spareClient.close());
  t.diagnostic(
    `the spare host has ${clusterInfo.length} replicas, and ${load.heapLiveBytes} of ${load.heapLimitBytes} bytes`,
  );
  assert.deepEqual([spare.process.running, load.heapFull ?? false], [true, false]);
  assert.ok((load.heapDataBytes ?? 0) > 10e6, "it has taken the shard that fits");

  for (const host of [hosts[2], spare]) await upgrade(host);
  isStopped = true;
  await calling;
  const found = new Uint32Array(OBJECTS).fill(2 ** 31);
  for await (const record of client.export()) {
    if ("state" in record) found[Number(record.key.slice(1))] = (record.state as { balance: number }).balance;
  }
  assert.deepEqual(found, balances);
});
