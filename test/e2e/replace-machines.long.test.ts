/** Replaces all machines of a deployment under load on real processes, by the recipe in docs/operate/machines.md. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { DrumlineProcess } from "../../deploy/cli/local/drumline-process.js";
import { LocalCluster } from "../../deploy/cli/local/local-cluster.js";
import { freePortTriples } from "../../deploy/cli/local/ports.js";
import { connect, defineObject, type ObjectClient } from "../../nodehost/objects.js";
import { MasterClient } from "../../shared/client/index.js";
import { errorText } from "../../shared/errors.js";
import { callFor, throughput } from "../bench/workload/calls.js";
import { exportUrl } from "../compat/build.js";
import { MAIN, ROOT, tempDir } from "../kit/end-to-end.js";
import { eventually, HANG_MS } from "../kit/wait.js";

const MACHINES = 3;
const SHARDS = 12;
const KEYS = 600;
const COMMAND_MS = 20;
const DOWN_AFTER_MS = 10_000;

/** The command blocks without using CPU time, so each host behaves as if it had its own core. */
const APP = `import { defineObject } from "${exportUrl(ROOT, "drumline/objects")}";
  const cell = new Int32Array(new SharedArrayBuffer(4));
  export const Counter = defineObject("counter", {
    initial: () => ({ n: 0 }),
    commands: { add({ state }) { Atomics.wait(cell, 0, 0, ${COMMAND_MS}); return ++state.n; } },
    queries: { count: ({ state }) => state.n },
  });`;

/** The callers' view of the type in `APP`. */
const Counter = defineObject("counter", {
  initial: () => ({ n: 0 }),
  commands: { add: ({ state }) => ++state.n },
  queries: { count: ({ state }) => state.n },
});

/** Sends calls at a fixed rate, and retries none. */
function startLoad(client: ObjectClient, perSecond: number) {
  const calls: Promise<unknown>[] = [];
  const failures: string[] = [];
  const startMs = performance.now();
  const timer = setInterval(() => {
    while (calls.length < ((performance.now() - startMs) * perSecond) / 1_000) {
      const call = client.object(Counter, `load-${calls.length % KEYS}`).add();
      calls.push(call.catch((error: unknown) => failures.push(errorText(error))));
    }
  }, COMMAND_MS);
  return async () => {
    clearInterval(timer);
    await Promise.all(calls);
    return { calls: calls.length, failures };
  };
}

test("all machines are replaced at half of the capacity, and no call fails", { timeout: 2 * HANG_MS }, async (t) => {
  const cleanups: (() => unknown)[] = [];
  // Hooks run in order, so the processes end before their directory is removed.
  t.after(async () => {
    for (const cleanup of cleanups.reverse()) await cleanup();
  });
  const directory = await tempDir();
  const app = join(directory, "counter.mjs");
  writeFileSync(app, APP);
  const hostFlags = (number: number) => ["--app-module", app, "--label", `machine=m${number}`];
  const cluster = new LocalCluster({ directory, downAfterMs: DOWN_AFTER_MS, program: MAIN, hostFlags });
  cleanups.push(() => cluster.stop());
  await cluster.startBroker();
  await cluster.startMasters(MACHINES);
  await cluster.startHosts(MACHINES);
  const masters = cluster.masters.map(({ ports }) => ports);
  const addresses = (offset: number): string[] => masters.map((port) => `127.0.0.1:${port + offset}`);
  const drumline = (line: string) => cluster.run(["--master", addresses(1).join(), ...line.split(" ")]);

  await eventually("all hosts are up", async () => {
    return (await cluster.control.hosts()).filter(({ state }) => state === "up").length === MACHINES;
  });
  await drumline(`keyspace create main --app counter --shards ${SHARDS} --wait`);
  const client = await connect(cluster.hosts.map(({ apiAddress }) => apiAddress));
  cleanups.push(() => client.close());
  const measure = (at: number) => client.object(Counter, `capacity-${at % KEYS}`).add();
  await callFor(20 * MACHINES, 3_000, measure);
  const capacity = throughput(await callFor(20 * MACHINES, 5_000, measure));
  const stopLoad = startLoad(client, capacity / 2);
  cleanups.push(stopLoad);

  for (const [at, port] of (await freePortTriples(MACHINES)).entries()) {
    const [oldHost = assert.fail(), oldMaster = assert.fail()] = [cluster.hosts[at], cluster.masters[at]];
    await cluster.startHosts(1);

    const replacing = drumline(`master replace ${oldMaster.raftAddress} 127.0.0.1:${port} --yes --timeout 2m`);
    await eventually("the new master is added", async () => (await drumline("master status")).includes(`:${port} `));
    masters[at] = port;
    const name = `master-${port}`;
    const flags = `--masters ${addresses(0)} --data ${name} --ports ${port} --down-after ${DOWN_AFTER_MS}ms --json`;
    const args = [MAIN, "master", ...flags.split(" ")];
    const newMaster = new DrumlineProcess({ name, args, cwd: directory, logPath: join(directory, `${name}.log`) });
    cleanups.push(() => newMaster.stop());
    await replacing;

    await drumline(`host drain --machine m${at + 1} --wait`);
    await Promise.all([oldHost.process.stop(), oldMaster.process.stop()]);
    await drumline(`host remove --machine m${at + 1} --yes`);
  }

  const { calls, failures } = await stopLoad();
  t.diagnostic(`${calls} calls at half of ${Math.round(capacity)} per second`);
  assert.deepEqual(failures.slice(0, 5), []);
  const counts = Array.from({ length: KEYS }, (_, key) => client.object(Counter, `load-${key}`).count());
  const applied = (await Promise.all(counts)).reduce((sum, count) => sum + count);
  assert.equal(applied, calls);
  const admin = new MasterClient(addresses(1));
  cleanups.push(() => admin.close());
  const inUse = (await admin.hosts()).filter(({ state }) => state !== "removed").map(({ hostId }) => hostId);
  assert.deepEqual(new Set(inUse), new Set(cluster.hosts.slice(MACHINES).map(({ hostId }) => hostId)));
});
