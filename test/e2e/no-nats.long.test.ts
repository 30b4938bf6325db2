/**
 * The data plane works without the control plane. With the broker down, and then with broker and masters down, shards
 * accept writes, elect a new leader after a kill, and take the killed host back. A lost connection is not a dead host:
 * after broker and masters return, nothing has been or is repaired.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { sleep } from "../../shared/env/real-env.js";
import { awaitFullReplication, awaitWrites, checkAll, describeLoad, limitOf } from "../kit/end-to-end.js";
import { LoadedCluster } from "./kit-cluster.js";

const DOWN_AFTER_MS = 4_000;
/** Long enough that every host would count as down. */
const CUT_MS = 1.5 * DOWN_AFTER_MS;

test("writes, elections and restarts continue without broker and masters; no repair follows", async (t) => {
  const limit = limitOf(t);
  const plan = { limit, hosts: 4, shards: 6, downAfterMs: DOWN_AFTER_MS };
  const loaded = await LoadedCluster.start(t, plan);
  const { cluster, load } = loaded;
  await loaded.awaitCalm();
  const known = new Set((await cluster.control.operations({ finished: true })).map((row) => row.operationId));
  const repairs = async (): Promise<unknown[]> =>
    (await cluster.control.operations({ finished: true })).filter((row) => !known.has(row.operationId));

  // The masters hear no host for longer than downAfter, and must attribute that to the broken link.
  await cluster.killBroker();
  const cutMs = performance.now();
  await awaitWrites(load, limit, 50);
  await sleep(CUT_MS - (performance.now() - cutMs));
  await cluster.startBroker();
  await loaded.awaitCalm();
  assert.deepEqual(await repairs(), []);

  // Only the hosts remain.
  await cluster.killBroker();
  await cluster.killMasters();
  await awaitWrites(load, limit, 50);
  const victim = await loaded.leadingHost();
  await victim.process.kill();
  await awaitWrites(load, limit, 50);
  await cluster.restartHost(victim);
  await awaitFullReplication(loaded.shardIds, loaded);
  await awaitWrites(load, limit, 50);

  await cluster.startBroker();
  await Promise.all(cluster.masters.map((master) => cluster.restartMaster(master)));
  await loaded.awaitCalm();
  await sleep(DOWN_AFTER_MS);
  await loaded.awaitCalm();
  assert.deepEqual(await repairs(), []);
  await checkAll(loaded);
  t.diagnostic(describeLoad(load));
});
