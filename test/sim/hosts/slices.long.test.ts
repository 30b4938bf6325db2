/** Sliced work on busy hosts gets its share, and costs no leader its term. Real engine; rounds and steps take virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { KvMachine } from "../../../nodehost/apps/kv/kv-machine.js";
import { hostEnvOrDefault } from "../../../nodehost/objects/host-objects.js";
import { HASH_IN_STEPS, type SteppedComputation, type StepScheduler } from "../../../shared/scheduling/sliced.js";
import { SimCluster, type SimMachine } from "./sim-cluster.js";

const SHARDS = [1, 2, 3, 4, 5, 6];
const ELECTION_TIMEOUTS = 30;

/** Messages wait, as they do in a socket, until the returned function reads them. */
function holdMessages({ transport }: SimMachine): () => void {
  const handler = transport?.core.handler ?? assert.fail();
  const { onMessages, onPulse } = handler;
  const held: (() => void)[] = [];
  handler.onMessages = (...args) => void held.push(() => onMessages.apply(handler, args));
  handler.onPulse = (...args) => void held.push(() => onPulse.apply(handler, args));
  return () => {
    for (const deliver of held.splice(0)) deliver();
  };
}

/** The length of the rounds of both hosts, and the least share of the first. */
const CASES = [
  { rttMs: 50, electionTicks: 10, roundsMs: [20, 20], least: 0.45 },
  { rttMs: 50, electionTicks: 10, roundsMs: [200, 200], least: 0.38 },
  { rttMs: 50, electionTicks: 10, roundsMs: [200, 88], least: 0.38 },
  // From here on, half of the time would take an election timeout or more.
  { rttMs: 50, electionTicks: 10, roundsMs: [300, 55], least: 0.1 },
  { rttMs: 10, electionTicks: 10, roundsMs: [55, 10], least: 0.15 },
  { rttMs: 50, electionTicks: 5, roundsMs: [70, 30], least: 0.2 },
];

for (const { rttMs, electionTicks, roundsMs, least } of CASES) {
  const electionMs = rttMs * electionTicks;
  test(`event loop rounds of ${roundsMs.join(" and ")} ms beside urgent work change no term, with an election timeout of ${electionMs} ms`, async () => {
    const cluster = await SimCluster.open({ rttMs });
    const { world } = cluster;
    for (const shardId of SHARDS) await cluster.startKv(3, { electionTicks, quiesce: shardId === 1 }, shardId);
    // As during a repair: each leader needs the answers of its only follower.
    cluster.crash(2);
    await world.run(10 * electionMs);
    const hosts = [0, 1];
    const leaderships = () => hosts.flatMap((host) => SHARDS.map((shardId) => cluster.host(host).getLeaderId(shardId)));
    const before = leaderships();
    assert.ok(before.every((one) => one?.leaderId === 1 || one?.leaderId === 2));

    const [beganMs, endMs] = [world.nowMs, world.nowMs + ELECTION_TIMEOUTS * electionMs];
    const shares = roundsMs.map((roundMs, number) => {
      const machine = cluster.machine(number);
      const { now, timers } = hostEnvOrDefault(cluster.host(number));
      const read = holdMessages(machine);
      const round = (): void => {
        read();
        // The hosts drift against each other.
        machine.block(roundMs * (0.95 + 0.1 * world.random.next()));
        timers.soon(round);
      };
      function* work(): SteppedComputation<number> {
        let usedMs = 0;
        for (; now() < endMs; usedMs += 1) yield machine.block(1);
        return usedMs / (endMs - beganMs);
      }
      timers.soon(round);
      return cluster.host(number).slicer.run(work(), "urgent");
    });
    const [share = 0] = await world.until(Promise.all(shares));
    assert.deepEqual(leaderships(), before);
    assert.ok(share > least && share < 0.55, `${share}`);
  });
}

test("the hash at a mark is urgent work, because updates wait for it; the hash for an info is background work", async (t) => {
  const cluster = await SimCluster.open({ hosts: 1 });
  const hashInSteps = async (nextStep: StepScheduler): Promise<string> => {
    await nextStep();
    return "in steps";
  };
  const create = () => Object.assign(new KvMachine(), { [HASH_IN_STEPS]: hashInSteps });
  await cluster.startKv(1, {}, 1, { name: "kv", kind: "concurrent", create });
  const host = cluster.host(await cluster.leader());
  const { mock } = t.mock.method(host.slicer, "nextStep");
  const priorities = () => mock.calls.map((call) => call.arguments[0]);
  const index = await cluster.world.until(host.markState(1));
  assert.deepEqual([host.stateAt(1, index).hash, priorities()], ["in steps", ["urgent"]]);
  host.getShardInfo(1);
  assert.deepEqual(priorities(), ["urgent", "background"]);
  await cluster.close();
});
