/**
 * Delivery of events: in order, outside of the engine's turn, limited and counted. Listeners, filters and readers do
 * not affect each other.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger } from "../../../shared/env/env.js";
import { LIMITS } from "../../../shared/limits.js";
import { VirtualWorld } from "../../../test/kit/virtual-world.js";
import type { HostEvent } from "../../engine/index.js";
import { EventHub, type HostListeners } from "./event-hub.js";

function leader(shardId: number, term: number): HostEvent {
  return { type: "leaderUpdated", shardId, replicaId: 1, leaderId: 1, term };
}

function hubOf(listeners?: HostListeners) {
  const world = new VirtualWorld(1);
  const errors: string[] = [];
  const logger = { ...silentLogger, error: (_fields: object, message: string) => void errors.push(message) };
  const hub = new EventHub({ timers: world.hostEnv(silentLogger).env.timers, logger, listeners });
  return { world, hub, errors };
}

test("listeners are called asynchronously, in order, in small groups, each with its own events", async () => {
  const seen: string[] = [];
  const { world, hub } = hubOf({
    leaderUpdated: ({ term }) => seen.push(`leader ${term}`),
    replicaReady: ({ shardId }) => seen.push(`ready ${shardId}`),
  });
  hub.publish(leader(1, 1));
  hub.publish({ type: "replicaReady", shardId: 1, replicaId: 1 });
  hub.publish({ type: "replicaUnloaded", shardId: 1, replicaId: 1 });
  hub.publish(leader(1, 2));
  assert.deepEqual(seen, [], "not within the turn that publishes");
  await world.run(0);
  assert.deepEqual(seen, ["leader 1", "ready 1", "leader 2"]);
  assert.deepEqual(hub.stats(), { delivered: 3, dropped: 0, queued: 0, observers: 0 });
});

test("a flood of events is bounded: the newest are kept, others are counted, and other work continues", async () => {
  const terms: number[] = [];
  const { world, hub } = hubOf({ leaderUpdated: ({ term }) => terms.push(term) });
  const count = LIMITS.eventQueueMax + 100;
  for (let term = 1; term <= count; term++) hub.publish(leader(1, term));
  assert.deepEqual([hub.stats().queued, hub.stats().dropped], [LIMITS.eventQueueMax, 100]);
  let turns = 0;
  const { env } = world.hostEnv(silentLogger);
  const turn = (): void => {
    turns += 1;
    if (terms.length < LIMITS.eventQueueMax) env.timers.soon(turn);
  };
  env.timers.soon(turn);
  await world.run(1);
  assert.equal(terms.length, LIMITS.eventQueueMax);
  assert.deepEqual([terms[0], terms.at(-1)], [101, count]);
  assert.ok(turns >= LIMITS.eventQueueMax / LIMITS.eventsPerDelivery, `${turns} turns`);
});

test("a listener that throws or publishes does not affect the others", async () => {
  const seen: number[] = [];
  const { world, hub, errors } = hubOf({
    leaderUpdated: ({ term }) => {
      if (term === 1) hub.publish(leader(1, 3));
      if (term === 2) throw new Error("of the application");
      seen.push(term);
    },
  });
  hub.publish(leader(1, 1));
  hub.publish(leader(1, 2));
  await world.run(0);
  assert.deepEqual(seen, [1, 3]);
  assert.deepEqual(errors, ["a listener threw"]);
});

test("close delivers waiting events once; afterwards nothing is delivered", async () => {
  const seen: number[] = [];
  const { world, hub } = hubOf({ leaderUpdated: ({ term }) => seen.push(term) });
  hub.publish(leader(1, 1));
  hub.close();
  assert.deepEqual(seen, [1]);
  hub.publish(leader(1, 2));
  hub.close();
  await world.run(1);
  assert.deepEqual(seen, [1]);
});

test("observers get the events they chose by type, shard and filter, and count separately", async () => {
  const { hub, errors } = hubOf();
  const all = hub.observe();
  const ready = hub.observe({ types: ["replicaReady"] });
  const second = hub.observe({ shardId: 2 });
  const odd = hub.observe({ filter: (event) => event.type === "leaderUpdated" && event.term % 2 === 1 });
  const bad = hub.observe({
    filter: () => {
      throw new Error("of the application");
    },
  });
  hub.publish(leader(1, 1));
  hub.publish(leader(2, 2));
  hub.publish({ type: "replicaReady", shardId: 1, replicaId: 1 });
  hub.publish({ type: "hostShuttingDown" });
  assert.deepEqual(
    [all, ready, second, odd, bad].map(({ observed }) => observed),
    [4, 1, 1, 1, 0],
  );
  assert.equal((await second.next()).value?.type, "leaderUpdated");
  assert.equal(new Set(errors).size, 1);
  assert.equal(hub.stats().observers, 5);
});

test("a slow observer loses the oldest events and knows how many; the rest arrives in order", async () => {
  const { hub } = hubOf();
  const observer = hub.observe({ capacity: 3 });
  for (let term = 1; term <= 10; term++) hub.publish(leader(1, term));
  assert.deepEqual([observer.observed, observer.dropped], [10, 7]);
  hub.close();
  const terms: number[] = [];
  for await (const event of observer) if (event.type === "leaderUpdated") terms.push(event.term);
  assert.deepEqual(terms, [8, 9, 10]);
});

test("an observer ends with break, close, its signal, or the host; waiting readers are answered", async () => {
  const { hub } = hubOf();
  const broken = hub.observe();
  hub.publish(leader(1, 1));
  for await (const event of broken) {
    assert.equal(event.type, "leaderUpdated");
    break;
  }
  const controller = new AbortController();
  const aborted = hub.observe({ signal: controller.signal });
  const closed = hub.observe();
  const open = hub.observe();
  const waiting = [aborted, closed, open].map((observer) => observer.next());
  assert.equal(hub.stats().observers, 3);
  controller.abort();
  closed.close();
  assert.equal(hub.stats().observers, 1);
  hub.close();
  for (const { done } of await Promise.all(waiting)) assert.equal(done, true);
  assert.equal((await hub.observe().next()).done, true, "of a host that is closed");
  assert.equal((await hub.observe({ signal: AbortSignal.abort() }).next()).done, true);
});

test("a capacity out of range is refused", () => {
  const { hub } = hubOf();
  for (const capacity of [0, -1, 1.5, Number.NaN, 65_537]) {
    assert.throws(() => hub.observe({ capacity }), { code: "DL_ERR_INVALID_ARGUMENT" });
  }
});
