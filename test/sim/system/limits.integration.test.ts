/** The limits of shards in the whole system, on virtual time. M28 checks that no replica runs without them. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { withLimits } from "../../../master/db/index.js";
import { seedsOf } from "../../kit/volume.js";
import { drawOptions } from "./options.js";
import { SystemRun } from "./seeded-run.js";

const DOWN_MS = 5_000;
const CALM = { hosts: 4, zones: 0, shards: 3, voters: 3, faults: [], goneForever: false, balance: false, rttMs: 200 };

test("limits hold through a repair, and when all hosts restart without masters", async () => {
  for (const seed of seedsOf(1, 10)) {
    const run = new SystemRun(drawOptions(seed, { ...CALM, downAfterMs: DOWN_MS }));
    const { system } = run;
    const { world } = system;
    await run.begin();
    run.clients.stop();
    const { store } = (system.leader() ?? assert.fail()).master;
    await world.when("level 11", () => store.featureLevel >= 11, 6 * DOWN_MS);
    for (const { shardId, spec, specRevision: revision } of store.view().shards.values()) {
      const change = { shardId, spec: withLimits(spec, { access: "none" }), revision, reason: "", atMs: 0 };
      await world.until(store.commit({ kind: "changeSpec", ...change }));
    }
    await world.run(DOWN_MS);

    const lostId = system.hostIdOf(0);
    run.kill(0);
    await world.when("the host is replaced", () => !store.view().placedCounts.get(lostId), 12 * DOWN_MS);
    const others = system.hostMachines.slice(1);
    for (const { number } of [...system.masterMachines, ...others]) run.kill(number);
    for (const { number } of others) system.start(number);
    await world.run(DOWN_MS);

    for (const { number } of others) {
      const host = system.host(system.hostIdOf(number)) ?? assert.fail();
      for (const { shardId } of store.view().shards.values())
        assert.throws(() => host.staleRead(shardId, new Uint8Array(0)), { code: "DL_ERR_ACCESS_LIMIT" });
    }
    assert.equal(run.result().problem, "");
  }
});
