/**
 * The first start of a deployment with no setting at all: the first call of a new keyspace succeeds as soon as
 * `keyspace create --wait` has returned, and a second keyspace is created after a failover of the masters. Times are
 * only printed; test/sim/system/warm-up.long.test.ts checks them on virtual time.
 */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { fetchDeploymentStatus } from "../../deploy/cli/local/local-cluster.js";
import { freePortTriples } from "../../deploy/cli/local/ports.js";
import { MasterClient } from "../../shared/client/index.js";
import { connect } from "../../shared/client/objects/index.js";
import { limitOf, tempDir } from "../kit/end-to-end.js";
import { Terminals } from "../kit/terminal.js";
import { HANG_MS } from "../kit/wait.js";

const OFTEN = { everyMs: 100 };
const MODULE = `import { defineObject } from ${JSON.stringify(import.meta.resolve("drumline/objects"))};
export const Counter = defineObject("counter", { initial: () => ({ n: 0 }), commands: { add: ({ state }) => ++state.n } });`;

test("a deployment with default settings answers after its first start, and plans after a failover", async (t) => {
  const limit = limitOf(t);
  const directory = await tempDir();
  const terminals = new Terminals(directory);
  t.after(() => terminals.close());
  writeFileSync(join(directory, "counter.mjs"), MODULE);
  const [broker, ...ports] = await freePortTriples(7);
  const [masterPorts, hostPorts] = [ports.slice(0, 3), ports.slice(3)];
  const apiOf = (port: number): string => `127.0.0.1:${port + 1}`;
  assert.equal((await terminals.run(`init --masters ${masterPorts} --nats nats://127.0.0.1:${broker}`)).code, 0);
  terminals.open(`broker --port ${broker}`);
  const masters = masterPorts.map((port) => terminals.open(`master --data m${port} --ports ${port}`));
  const hosts = hostPorts.map((port) =>
    terminals.open(`nodehost --data h${port} --ports ${port} --app-module ./counter.mjs`),
  );
  await Promise.all(hosts.map((host) => host.ready(limit)));

  const readyMs = performance.now();
  const created = await terminals.run(`keyspace create main --app counter --shards 2 --wait --timeout ${HANG_MS}ms`);
  assert.equal(created.code, 0, created.stderr);
  const admin = new MasterClient(masterPorts.map(apiOf), {}, { timeoutMs: HANG_MS });
  t.after(() => admin.close());
  const states = async (name: string) => (await admin.keyspace(name)).shards.map(({ state }) => state);
  assert.ok(!(await states("main")).includes("creating"));
  const drumline = await connect(hostPorts.map(apiOf).join(), { timeoutMs: HANG_MS });
  t.after(() => drumline.close());
  assert.equal(await drumline.object("counter", "a")["add"]?.(), 1);
  t.diagnostic(`from ready hosts to the first answer: ${Math.round(performance.now() - readyMs)} ms`);

  const { leaderId } = await admin.detailed.status();
  masters[leaderId - 1]?.signal("SIGKILL");
  const killedMs = performance.now();
  const survivor = apiOf(masterPorts[leaderId % 3] ?? 0);
  await limit.until(
    "another master plans",
    async () => (await fetchDeploymentStatus(survivor, 1_000)).mode === "running",
    OFTEN,
  );
  t.diagnostic(
    `from the end of the leading master until another plans: ${Math.round(performance.now() - killedMs)} ms`,
  );
  const second = await terminals.run(`shard create --app kv --count 2 --wait --timeout ${HANG_MS}ms`);
  assert.equal(second.code, 0, second.stderr);
  assert.deepEqual(
    (await admin.shards()).filter(({ state }) => state === "creating"),
    [],
  );
});
