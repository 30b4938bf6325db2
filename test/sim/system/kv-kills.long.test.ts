/** No write of KvClient fails when the leader is killed five times: at a limit, with large values, or beside a patient write. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { withLimits } from "../../../master/db/index.js";
import { KvClient } from "../../../nodehost/kv.js";
import { defined } from "../../../shared/assert.js";
import { ShardClient, ShardRegistry } from "../../../shared/client/index.js";
import { pause } from "../../../shared/env/env.js";
import { seedsOf } from "../../kit/volume.js";
import { drawOptions } from "./options.js";
import { SystemRun } from "./seeded-run.js";

const SHARD = 1;
const CALM = { hosts: 3, masters: 1, zones: 0, shards: 1, voters: 3, faults: [], goneForever: false, balance: false };
const TIMING = { rttMs: 100, downAfterMs: 60_000, snapshotEntries: 0, catchUpEntries: 1_000 };
const LARGE = new Uint8Array(300_000);

/** What each round of small writes is accompanied by. */
const NEIGHBOURS: Record<string, (kv: KvClient, round: number) => Promise<unknown> | undefined> = {
  "a write above maxBytes": (kv) => assert.rejects(kv.put("new", "x"), { code: "DL_ERR_SIZE_LIMIT" }),
  "large values": (kv, round) => (round % 4 === 0 ? kv.put("large", LARGE) : undefined),
  "a write with a long timeout": (kv) => kv.put("patient", "x", { timeoutMs: 3_600_000 }),
};

for (const [name, neighbour] of Object.entries(NEIGHBOURS)) {
  test(`beside ${name}, each write is applied once through five kills`, async () => {
    for (const seed of seedsOf(1, 2)) {
      const run = new SystemRun(drawOptions(seed, { ...CALM, ...TIMING }));
      const { system, ledger } = run;
      const { world } = system;
      system.cluster.segmentSizes = { firstBytes: 256 * 1024, maxBytes: 16 * 1024 * 1024 };
      run.clients.stop();
      await run.begin();
      const registry = await world.until(ShardRegistry.open(system.apiAddresses, system.clientAccess()));
      const kv = new KvClient(new ShardClient(registry), SHARD);
      const keys = ["a", "b", "c", "d"];
      const textOf = (round: number): string => `${round}`.padStart(6);
      await world.until(Promise.all(keys.map((key) => kv.put(key, textOf(0)))));
      if (name.endsWith("maxBytes")) await limitSize(run, kv);
      let isRunning = true;
      const write = async (): Promise<void> => {
        for (let round = 0; isRunning; round++) {
          const swaps = keys.map((key) => kv.compareAndSet(key, textOf(round), textOf(round + 1)));
          const [swapped] = await Promise.all([Promise.all(swaps), neighbour(kv, round)]);
          assert.deepEqual(swapped, [true, true, true, true], `seed ${seed}, round ${round}`);
        }
      };
      const kill = async (): Promise<void> => {
        for (let kills = 0; kills < 5; kills++) {
          const leader = defined(ledger.leaderOf(SHARD), "a leader");
          await pause(system.cluster.env.timers, 200 + world.random.int(200));
          run.kill(leader);
          await pause(system.cluster.env.timers, 1_000);
          system.start(leader);
          await pause(system.cluster.env.timers, 3_000);
        }
        isRunning = false;
      };
      await world.until(Promise.all([write(), kill()]));
      assert.equal(run.result().problem, "");
    }
  });
}

/** Gives the shard a limit that it has already reached. */
async function limitSize({ system }: SystemRun, kv: KvClient): Promise<void> {
  const { store } = defined(system.leader(), "a leading master").master;
  const { spec, specRevision: revision } = defined(store.view().shards.get(SHARD), "the shard");
  await system.world.until(kv.put("fill", LARGE));
  const change = { shardId: SHARD, spec: withLimits(spec, { maxBytes: LARGE.length }), revision, reason: "", atMs: 0 };
  await system.world.until(store.commit({ kind: "changeSpec", ...change }));
  await system.world.run(3 * system.timing.reportIntervalMs);
}
