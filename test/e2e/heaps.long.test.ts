/** Real processes with small heaps: neither clients nor repairs crash one. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { loseHostOfFullDeployment, openHeaps, STEP_ROWS } from "./kit-heaps.js";

test("a repair of objects waits for free heap, and finishes when a host joins", (t) =>
  loseHostOfFullDeployment(t, "logs"));

test("a keyspace that keeps growing refuses writes when its smallest heap is full, also after all hosts restart", async (t) => {
  const sizes = [200, 80, 128];
  const heaps = await openHeaps(t, sizes, "logs");
  const { cluster, limit, drumline } = heaps;
  const full = { code: "DL_ERR_HEAP_FULL", outcome: "rejected", message: /of 80 MiB.*delete data.*--max-old-space/ };
  let log = await heaps.logs();
  let count = 0;
  const fill = async (): Promise<void> => {
    for (; ; count++) await log(count).add(STEP_ROWS);
  };
  await assert.rejects(fill(), full);
  t.diagnostic(`at the first refusal: ${(await heaps.shares()).map((share) => share.toFixed(3))}`);
  await limit.until("status warns", async () =>
    /^memory +host \S+: heap (nearly )?full/m.test(await drumline("status")),
  );

  assert.equal(cluster.liveHosts.length, 3);
  await Promise.all(cluster.hosts.map((host) => host.process.kill()));
  await Promise.all(cluster.hosts.map((host, i) => heaps.restart(host, sizes[i] ?? 0)));
  log = await heaps.logs();
  for (let i = 0; i < count; i++) assert.equal(await log(i).size(), STEP_ROWS);
  await assert.rejects(fill(), full);
  for (let i = 0; i < count / 3; i++) await log(i).clear();
  await limit.until("writes resume", async () => (await log(count).add(STEP_ROWS)) ?? true);
  assert.equal(cluster.liveHosts.length, 3);
});
