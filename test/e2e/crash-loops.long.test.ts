/**
 * Real processes under writes: hosts that keep crashing or freezing lose their replicas, and graceful restarts move
 * none.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import type { LocalClusterNode } from "../../deploy/cli/local/local-cluster.js";
import { awaitWrites, checkAll, limitOf } from "../kit/end-to-end.js";
import { LoadedCluster } from "./kit-cluster.js";

const DOWN_AFTER_MS = 15_000;

test("graceful restarts move no replicas; a crash loop and repeated freezes move them to other hosts", async (t) => {
  const limit = limitOf(t);
  const loaded = await LoadedCluster.start(t, { limit, hosts: 5, shards: 5, downAfterMs: DOWN_AFTER_MS });
  const { cluster, load } = loaded;
  const [crashing, freezing] = cluster.hosts;
  assert.ok(crashing !== undefined && freezing !== undefined);
  const restart = async (host: LocalClusterNode): Promise<void> => {
    await cluster.restartHost(host);
  };
  const repairs = async (): Promise<string[]> => {
    const operations = await cluster.control.operations({ finished: true });
    return operations.filter(({ kind }) => kind === "replace").map(({ reason }) => reason);
  };
  const holds = async ({ hostId }: LocalClusterNode): Promise<boolean> =>
    (await cluster.control.shards()).some(({ replicas }) => replicas.some((replica) => replica.hostId === hostId));

  for (let count = 0; count < 5; count++) {
    await crashing.process.stop();
    await restart(crashing);
    await awaitWrites(load, limit, 5);
  }
  assert.deepEqual(await repairs(), []);

  const status = (): Promise<string> => cluster.run(["status", "--config", cluster.configPath]);
  // If its restarts are slow, the host loses its replicas for lagging before it has crashed often enough.
  await limit.until("the host that crashes has no replica, and `status` says that it crashes", async () => {
    await crashing.process.kill();
    await restart(crashing);
    await awaitWrites(load, limit, 5);
    return !(await holds(crashing)) && /: crashed \d+ times/.test(await status());
  });

  await limit.until("the host that freezes has no replica", async () => {
    freezing.process.signal("SIGSTOP");
    await sleep(DOWN_AFTER_MS / 3);
    freezing.process.signal("SIGCONT");
    await sleep(DOWN_AFTER_MS / 15);
    return !(await holds(freezing));
  });
  // A replica of such a host may stay behind for long enough before its host counts as failing.
  const expected = `(${crashing.hostId}|${freezing.hostId}).*(its host keeps failing|it does not catch up)`;
  const reasons = await repairs();
  for (const reason of reasons) assert.match(reason, new RegExp(expected));
  assert.match(reasons.join("\n"), /its host keeps failing/);
  await checkAll(loaded);
});
