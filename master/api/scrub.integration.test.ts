/** Tests the consistency scrub with real masters and hosts: a replica with a wrong state is found and replaced. */
import assert from "node:assert/strict";
import { readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, it } from "node:test";
import { encodeKvCommand, encodeKvText, kvApp } from "../../nodehost/apps/index.js";
import { EXPORT_SNAPSHOT_FILE } from "../../nodehost/backups.js";
import type { App, ConcurrentStateMachine } from "../../nodehost/index.js";
import { MASTER_SERVICE } from "../../shared/wire/index.js";
import { codeIs, Deployment } from "../../test/kit/deployment.js";
import { eventually } from "../../test/kit/wait.js";

const WRONG = encodeKvCommand({ op: "put", key: encodeKvText("key"), value: encodeKvText("a flipped bit") });

/** The app kv, but it stores a wrong value while `lies` returns true. */
function lyingKv(lies: () => boolean): App {
  const kv = kvApp();
  if (kv.kind !== "concurrent") return kv;
  const create = async (shardId: number, replicaId: number): Promise<ConcurrentStateMachine> => {
    const machine = await kv.create(shardId, replicaId);
    const update = machine.update.bind(machine);
    machine.update = (entries) => update(lies() ? entries.map((entry) => ({ ...entry, cmd: WRONG })) : entries);
    return machine;
  };
  return { ...kv, create };
}

describe("consistency scrub", () => {
  it("a diverged leader steps down, stops and is replaced once its data is kept; reads are correct", async (t) => {
    let lying = -1;
    const d = await Deployment.open(t, 4, (i) => lyingKv(() => lying === i));
    await d.call(MASTER_SERVICE.createShard, { app: "kv", voters: 3, key: "k", count: 2 });
    await d.allHealthy();
    for (const shardId of [1, 2]) await d.put(shardId, "other", "value");
    const scrubbed = async (shardIds: number[]) => {
      await d.call(MASTER_SERVICE.scrub, { shardIds, by: "test" });
      return eventually("the run ends", async () => {
        const now = await d.call(MASTER_SERVICE.scrub, { progressOnly: true });
        return now.running ? undefined : now;
      });
    };
    const before = await scrubbed([]);
    assert.deepEqual([before.total, before.checked, before.equal, before.findings], [2, 2, 2, []]);

    const bad = await eventually("shard 1 has a leader", async () => {
      const { replicas } = await d.call(MASTER_SERVICE.getShard, { shardId: 1 });
      return replicas.find((r) => r.isLeader);
    });
    lying = [...d.hosts].find(([, host]) => host.hostId === bad.hostId)?.[0] ?? assert.fail("it runs on a host");
    await d.put(1, "key", "right");
    lying = -1;
    const alerts = async (): Promise<string[]> => {
      const { events } = await d.call(MASTER_SERVICE.listEvents, {});
      return events.filter((e) => e.kind === "shard.diverged" && e.severity === "alert").map((e) => e.text ?? "");
    };
    const masters = [...d.masters.values()].map(({ master }) => master);
    const blockers = masters.map(({ options }) => join(options.dataDir, "diverged"));
    for (const file of blockers) writeFileSync(file, "");
    await scrubbed([1]);
    assert.match((await alerts()).join(), /^replicas \d differ and are not replaced: .* cannot be kept/);
    assert.ok(masters.every(({ store }) => !store.view().quarantines.has(1)));
    for (const file of blockers) rmSync(file);

    const found = await scrubbed([1]);
    assert.deepEqual(
      found.findings.map((f) => [f.shardId, f.verdict, f.replicaIds]),
      [[1, "diverged", [bad.replicaId]]],
    );
    await eventually("it is replaced", async () => {
      const { replicas, state } = await d.call(MASTER_SERVICE.getShard, { shardId: 1 });
      return state === "healthy" && replicas.length === 3 && replicas.every((r) => r.replicaId !== bad.replicaId);
    });
    assert.equal(await d.get(1, "key"), "right");
    const after = await scrubbed([]);
    assert.deepEqual([after.equal, after.findings], [2, []]);
    const [replaced = "", ...more] = (await alerts()).filter((text) => !text.includes("not replaced"));
    assert.deepEqual(more, []);
    const kept = /their data is kept on master \S+ in (.+?); /.exec(replaced)?.[1] ?? assert.fail(replaced);
    assert.deepEqual(readdirSync(kept).sort(), ["backup.json", "shard-0", "shard-1"]);
    assert.ok(readFileSync(join(kept, "shard-1", EXPORT_SNAPSHOT_FILE)).includes("a flipped bit"));
    await assert.rejects(scrubbed([77]), codeIs("DL_ERR_SHARD_NOT_FOUND"));
    await d.call(MASTER_SERVICE.releaseQuarantine, { shardId: 1, by: "test" });
    await assert.rejects(d.call(MASTER_SERVICE.releaseQuarantine, { shardId: 1 }), codeIs("DL_ERR_REJECTED"));
  });
});
