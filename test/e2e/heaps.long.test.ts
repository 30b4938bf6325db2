/** Real processes with small heaps: neither clients nor repairs crash one. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../nodehost/objects.js";
import { HANG_MS } from "../kit/wait.js";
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

test("small objects, which are stored outside of V8's heap, fill the heap limit too, and deletions free it", async (t) => {
  const { cluster, limit, shares } = await openHeaps(t, [80, 200, 200], "logs");
  const seeds = cluster.liveHosts.map(({ apiAddress }) => apiAddress);
  const client = await connect(seeds, { timeoutMs: HANG_MS });
  t.after(() => client.close());
  const state = { texts: ["x".repeat(200), "y".repeat(200)] };
  let count = 0;
  const add = () =>
    client.import(Array.from({ length: 2_000 }, (_, n) => ({ type: "note", key: `${count + n}`, state })));
  const fill = async (): Promise<void> => {
    // This many objects are larger than the whole heap.
    for (; count < 200_000; count += 2_000) await add();
  };
  await assert.rejects(fill(), { code: "DL_ERR_HEAP_FULL" });
  t.diagnostic(`${count} objects at the first refusal: ${(await shares()).map((share) => share.toFixed(3))}`);
  assert.ok(count > 40_000, `${count}`);
  const erase = (key: number) => (client.object("note", `${key}`) as unknown as { erase(): Promise<void> }).erase();
  for (let first = 0; first < count; first += 1_000)
    await Promise.all(Array.from({ length: 250 }, (_, n) => erase(first + 4 * n)));
  await limit.until("writes resume", add);
  assert.equal(cluster.liveHosts.length, 3);
});
