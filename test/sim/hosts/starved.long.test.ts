/**
 * Hosts without enough CPU time for all their shards: each turn takes longer than an election timeout. After a restart
 * every shard must still elect a leader and keep it. Real engine, virtual time.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { KV, SimCluster, type SimMachine } from "./sim-cluster.js";

const SHARDS = 24;
/**
 * CPU time of one replica in a turn, and of one message. All shards together keep a host busy for six seconds.
 */
const STEP_MS = 250;
const MESSAGE_MS = 25;

/** Freezes the process of a machine for as long as its work would take. */
class Work {
  readonly #machine: SimMachine;
  #untilMs = 0;
  #steps = 0;
  #messages = 0;

  constructor(machine: SimMachine) {
    this.#machine = machine;
  }

  charge(nowMs: number): void {
    const { host, transport } = this.#machine;
    const stats = transport?.stats();
    const steps = host?.engineStats().steps ?? 0;
    const messages = stats === undefined ? 0 : stats.messagesSent + stats.messagesReceived;
    const workMs = (steps - this.#steps) * STEP_MS + (messages - this.#messages) * MESSAGE_MS;
    this.#steps = steps;
    this.#messages = messages;
    if (workMs <= 0) return;
    this.#untilMs = Math.max(nowMs, this.#untilMs) + workMs;
    this.#machine.stall(this.#untilMs - nowMs);
  }
}

test("starved hosts that restart find a leader for every shard and keep it", async () => {
  const cluster = await SimCluster.open({ seed: 7, rttMs: 50, memoryLog: () => ({}) });
  const { world, machines } = cluster;
  const shards = Array.from({ length: SHARDS }, (_, i) => i + 1);
  for (const shardId of shards) await cluster.startKv(3, {}, shardId);
  for (const shardId of shards) await cluster.leader(shardId);
  for (const { number } of machines) cluster.crash(number);
  for (const { number } of machines) await world.until(cluster.openHost(number));
  const works = machines.map((machine) => new Work(machine));
  cluster.onBytes = () => {
    for (const work of works) work.charge(world.nowMs);
  };
  const starts = shards.flatMap((shardId) =>
    machines.map(({ number }) =>
      cluster.host(number).startApp(cluster.members(3), false, KV, { shardId, replicaId: number + 1 }),
    ),
  );
  await world.until(Promise.all(starts));
  const isLed = (): boolean => shards.every((shardId) => cluster.leaderNow(shardId) !== -1);
  await world.when("all shards have a leader", isLed, 300_000);
  await world.run(60_000);
  assert.ok(isLed(), "and keep it");
});
