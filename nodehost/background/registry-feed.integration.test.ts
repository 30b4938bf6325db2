/**
 * A host's copy of the registry: it is read once from the masters, then updated; older updates do not replace newer
 * ones.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger } from "../../shared/env/env.js";
import type { RegistryShard, RegistryView } from "../../shared/types/registry.js";
import { RegistryFeed } from "./registry-feed.js";

function shard(shardId: number, name = ""): RegistryShard {
  const replicas = [{ replicaId: 1, hostId: "a", role: "voter" as const }];
  return { shardId, name, app: "kv", configChangeIndex: 1, leaderReplicaId: 0, leaderTerm: 0, replicas };
}

function view(revision: number, shards: readonly RegistryShard[], nextShardId = 0): RegistryView {
  const nothing = { hosts: [], removedHostIds: [], afterShardId: 0, throughShardId: 0 };
  return { revision, shards, nextShardId, ...nothing };
}

async function now(feed: RegistryFeed): Promise<{ names: string[]; isComplete: boolean }> {
  for await (const { shards, isComplete } of await feed.watch())
    return { names: shards.map((s) => s.name), isComplete };
  throw new Error("closed");
}

test("the first client makes the host read all pages, once; without masters it gets the known state", async () => {
  const feed = new RegistryFeed({ logger: silentLogger });
  feed.take(view(5, [shard(1, "heard")]));
  assert.deepEqual(await now(feed), { names: ["heard"], isComplete: false });
  const asked: number[] = [];
  const state = { isAway: true };
  feed.connect(async (afterShardId) => {
    asked.push(afterShardId);
    if (state.isAway) throw new Error("nobody answers");
    return afterShardId === 0 ? view(6, [shard(1, "one")], 1) : view(6, [shard(2, "two")]);
  });
  assert.equal((await now(feed)).isComplete, false);
  state.isAway = false;
  assert.deepEqual(await now(feed), { names: ["one", "two"], isComplete: true });
  await now(feed);
  assert.deepEqual(asked, [0, 0, 1]);
});

test("a registry page that does not advance is refused, so that no reader loops", async () => {
  const feed = new RegistryFeed({ logger: silentLogger });
  feed.connect(async () => view(1, [], 7));
  assert.equal((await now(feed)).isComplete, false);
});

test("an update of a deposed master is skipped; masters restored from a backup are accepted", async () => {
  const feed = new RegistryFeed({ logger: silentLogger });
  feed.take(view(100, [shard(1, "new")]));
  for (let i = 0; i < 5; i++) feed.take(view(90, [shard(1, "old")]));
  assert.deepEqual((await now(feed)).names, ["new"]);
  feed.take(view(90, [shard(1, "restored")]));
  feed.take(view(91, [shard(2, "goes on")]));
  assert.deepEqual((await now(feed)).names, ["restored", "goes on"]);
});
