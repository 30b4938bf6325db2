/** Requests and events on the diagnostics channels. */
import assert from "node:assert/strict";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { test } from "node:test";
import { kvPut, SHARD, SimCluster } from "../../../test/sim/hosts/sim-cluster.js";
import { noOpSession } from "../../index.js";

test("subscribers get every request once when it settles, and every event when it happens", async () => {
  const seen: string[] = [];
  const note = (message: unknown, name: string | symbol): void => {
    assert.ok(typeof message === "object" && message !== null);
    const { kind, type, code, error, durationMs = 0 }: Record<string, unknown> = { ...message };
    assert.ok(typeof durationMs === "number" && durationMs >= 0);
    seen.push([name, kind ?? type, code, error].filter((part) => part !== undefined).join(" "));
  };
  const names = ["propose", "read", "snapshot", "request", "event"].map((name) => `drumline:${name}`);
  const cluster = await SimCluster.open({ hosts: 1 });
  const { world } = cluster;
  await cluster.startKv(1);
  await cluster.put(0, "a", "1");
  const host = cluster.host(0);
  for (const name of names) subscribe(name, note);
  try {
    await world.until(host.syncPropose(noOpSession(SHARD), kvPut("a", "2")));
    await world.until(host.readIndex(SHARD).completed);
    await world.until(host.barrier(SHARD));
    await world.until(host.propose(noOpSession(77), kvPut("a", "2")).completed);
    await world.until(host.syncRequestSnapshot(SHARD));
  } finally {
    for (const name of names) unsubscribe(name, note);
  }
  await world.until(host.syncPropose(noOpSession(SHARD), kvPut("a", "3")));
  assert.deepEqual(
    seen.filter((line) => !line.startsWith("drumline:event")),
    [
      "drumline:propose propose completed",
      "drumline:read readIndex completed",
      "drumline:request barrier completed",
      "drumline:propose propose rejected DL_ERR_SHARD_NOT_FOUND",
      "drumline:snapshot snapshot completed",
    ],
  );
  assert.ok(seen.includes("drumline:event snapshotCreated"));
  await cluster.close();
});
