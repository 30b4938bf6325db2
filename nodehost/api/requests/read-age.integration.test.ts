/** Reads with `maxAgeMs`, on simulated hosts with virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { SHARD, SimCluster } from "../../../test/sim/hosts/sim-cluster.js";
import { decodeKvAnswer, encodeKvQuery, encodeKvText } from "../../apps/index.js";

const GET = encodeKvQuery({ op: "get", key: encodeKvText("a") });
const AGE_MS = 1_000;
const refused = { code: /^DL_ERR_(TIMEOUT|SHARD_NOT_READY)$/ };

test("a partitioned replica answers reads until its state is older than `maxAgeMs`", async () => {
  const sim = await SimCluster.open({ hosts: 3 }, 3);
  const follower = ((await sim.leader()) + 1) % 3;
  const read = async (maxAgeMs: number): Promise<string> => {
    const answer = await sim.world.until(sim.host(follower).syncRead(SHARD, GET, { maxAgeMs, timeoutMs: 300 }));
    assert.ok(answer instanceof Uint8Array);
    return Buffer.from(decodeKvAnswer(answer).bytes).toString();
  };
  await sim.put(0, "a", "1");
  assert.equal(await read(AGE_MS), "1");
  const { address } = sim.machine(follower);
  const others = sim.machines.flatMap((machine) => (machine.address === address ? [] : machine.address));
  sim.network.partition([address], others);
  await sim.put(await sim.leader(), "a", "2");
  assert.equal(await read(AGE_MS), "1");
  await assert.rejects(read(0), refused);
  await sim.world.run(AGE_MS);
  await assert.rejects(read(AGE_MS), refused);
  await assert.rejects(read(AGE_MS), refused, "a read without an answer makes nothing fresher");
  sim.network.heal();
  await sim.world.run(AGE_MS);
  assert.equal(await read(AGE_MS), "2", "the old answer has become too old");
  assert.throws(() => sim.host(follower).readIndex(SHARD, { maxAgeMs: Number.NaN }), /maxAgeMs is NaN/);
  await sim.close();
});
