/** Real hosts freeze, and the event log tells for each shard when it was unavailable. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { awaitWrites, limitOf } from "../kit/end-to-end.js";
import { LoadedCluster } from "./kit-cluster.js";

const FREEZE_MS = 10_000;
const TOLERANCE_MS = 2_000;

test("after two of three hosts froze for ten seconds, events has each shard's outage to within two seconds", async (t) => {
  const limit = limitOf(t);
  const loaded = await LoadedCluster.start(t, { limit, hosts: 3, shards: 6, downAfterMs: 300_000 });
  const { cluster } = loaded;
  const { control } = cluster;
  // These shards get no calls, so they are quiesced or about to be.
  const idle = await control.createShards(30, { key: "idle", app: "kv", voters: 3 });
  const named = await control.createShard({ key: "acme", name: "acme", app: "kv", voters: 3 });
  await loaded.awaitCalm();
  await awaitWrites(loaded.load, limit, 30);

  const frozen = cluster.hosts.slice(1);
  const frozenAtMs = Date.now();
  for (const host of frozen) host.process.signal("SIGSTOP");
  await sleep(FREEZE_MS);
  for (const host of frozen) host.process.signal("SIGCONT");
  const thawedAtMs = Date.now();

  let worstMs = 0;
  for (const shard of [...loaded.shardIds, ...idle, named]) {
    const outages = await limit.until(`the outage of shard ${shard} is recorded`, async () => {
      const events = await control.events({ shard, since: new Date(frozenAtMs) });
      const ended = events.filter(({ kind }) => kind === "shard.outage").flatMap((event) => event.outages ?? []);
      return ended.length > 0 ? ended : undefined;
    });
    const [{ beganAt = "", endedAt = "" } = {}] = outages;
    const errorMs = Math.max(Math.abs(Date.parse(beganAt) - frozenAtMs), Math.abs(Date.parse(endedAt) - thawedAtMs));
    assert.ok(outages.length === 1 && errorMs <= TOLERANCE_MS, `${errorMs} ms off: ${JSON.stringify(outages)}`);
    worstMs = Math.max(worstMs, errorMs);
  }
  const all = (await control.events()).filter(({ kind }) => kind === "shard.outage" || kind === "shard.unavailable");
  t.diagnostic(`${all.length} events, at most ${worstMs} ms off`);
  assert.ok(all.length <= 6, JSON.stringify(all.map(({ text }) => text)));
  const printed = await cluster.run(["events", "--shard", "acme", "--host", frozen[0]?.hostId ?? "", "--since", "5m"]);
  assert.match(printed, /shard\.outage +acme \(shard \d+\) +unavailable for [\d.]+ s, from \S+ to \S+/);
});
