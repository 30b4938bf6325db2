/**
 * Large writes of many callers crash no process with a small heap, and do not hold up the small calls of another shard.
 */
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { fileURLToPath } from "node:url";
import { LocalCluster } from "../../deploy/cli/local/local-cluster.js";
import { runProgram } from "../kit/child.js";
import { limitOf, MAIN, tempDir } from "../kit/end-to-end.js";
import { HANG_MS } from "../kit/wait.js";

const PROGRAM = fileURLToPath(new URL("./large-writes-program.js", import.meta.url));
const MODULE = fileURLToPath(new URL("./large-writes-app.js", import.meta.url));
const HEAP = "--max-old-space-size=256";

async function load(t: TestContext, args: readonly string[], isInMemory: boolean): Promise<void> {
  const { code, lines, errors: printed } = await runProgram(args, { cwd: ".", stallMs: 3 * HANG_MS, signal: t.signal });
  assert.equal(code, 0, printed.slice(-2_000));
  t.diagnostic(lines.join());
  const { stored, lost, errors, smallErrors } = JSON.parse(lines.join());
  assert.ok(stored > 200, `only ${stored} writes were stored`);
  assert.equal(lost, 0);
  assert.deepEqual(Object.keys({ ...errors, ...smallErrors }), isInMemory ? ["DL_ERR_HEAP_FULL"] : [], lines.join());
}

for (const storage of ["memory", "disk"]) {
  test(`objects, ${storage}: one process with a small heap survives the large writes of its callers`, async (t) => {
    await load(t, [HEAP, PROGRAM, storage, await tempDir()], storage === "memory");
  });
}

for (const storage of ["memory", "disk", "kv", "kv-disk"]) {
  test(`${storage}: a cluster of three survives large writes, and restarts afterwards`, async (t) => {
    const limit = limitOf(t);
    const cluster = new LocalCluster({
      directory: await tempDir(),
      downAfterMs: 300_000,
      program: MAIN,
      hostFlags: () => ["--app-module", MODULE],
      hostProcess: { env: { NODE_OPTIONS: HEAP } },
    });
    t.after(() => cluster.stop());
    await cluster.startBroker();
    await cluster.startMasters(1);
    await cluster.startHosts(3);
    const drumline = (line: string) =>
      cluster.run([...line.split(" "), "--master", cluster.masters[0]?.apiAddress ?? ""]);
    const create = storage.startsWith("kv")
      ? `shard create --app ${storage} --count 4`
      : `keyspace create main --app large-writes-app --shards 4 --storage ${storage}`;
    await limit.until("all hosts are up", async () => {
      return (await cluster.control.hosts()).filter(({ state }) => state === "up").length === 3;
    });
    await limit.until("the shards are created", () => drumline(`${create} --wait`));
    const seeds = cluster.hosts.map(({ apiAddress }) => apiAddress).join();
    await load(t, [PROGRAM, storage, seeds], !storage.endsWith("disk"));
    assert.equal(cluster.liveHosts.length, 3);

    await Promise.all(cluster.hosts.map((host) => host.process.kill()));
    await Promise.all(cluster.hosts.map((host) => cluster.restartHost(host)));
    await limit.until("all replicas have caught up", async () => /4 healthy/.test(await drumline("status")));
    assert.equal(cluster.liveHosts.length, 3);
  });
}
