/** Tests which outages the masters derive from the gaps that hosts report, and how queries find them in the log. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { LeaderGap } from "../../shared/types/replica-report.js";
import { info, replica } from "../../test/kit/detect/detect-fixtures.js";
import { STEP_MS, TIMING, World } from "../../test/sim/planner/planner-world.js";
import { type MasterStateView, OUTAGE_BEGUN_EVENT, OUTAGE_ENDED_EVENT, type ShardRecord } from "../db/index.js";
import { ReportStore } from "../detect/index.js";
import { buildEventListReply, type EventQuery } from "../views/event-views.js";
import { OutageEvents } from "./outage-events.js";
import { OutageEvidence } from "./outage-evidence.js";

/** A planner's world with three hosts. Its hosts report no gaps, so the evidence gets reports of its own. */
class Rig {
  readonly world = World.ready(3, [{ name: "acme" }]);
  readonly #reports = new ReportStore(TIMING.reportIntervalMs);
  readonly #evidence = new OutageEvidence(this.#reports, TIMING.reportIntervalMs);
  /** Copies of the world's only shard. */
  readonly #shards = new Map<number, ShardRecord>();
  #events = new OutageEvents(this.#evidence);

  constructor(count = 1) {
    this.world.raiseFeatureLevel();
    const shard = this.world.view().db.shards.get(1) ?? assert.fail();
    for (let shardId = 1; shardId <= count; shardId++) this.#shards.set(shardId, { ...shard, shardId });
    for (const hostId of ["h1", "h2", "h3"]) this.report(hostId, []);
    this.world.run(20_000);
  }

  get db(): MasterStateView {
    const { db } = this.world.view();
    return { ...db, shards: this.#shards as unknown as MasterStateView["shards"] };
  }

  /** The host reports these gaps for all shards. It was started at `startMs`. */
  report(hostId: string, leaderGaps: readonly LeaderGap[], startMs = 0): void {
    const { nowMs } = this.world;
    const [replicaId = 0] = [...(this.#shards.get(1)?.confirmed?.voters ?? [])].find(([, on]) => on === hostId) ?? [];
    const clusterInfo = [...this.#shards.keys()].map((shardId) => replica(shardId, replicaId, { leaderGaps }));
    const incarnation = { counter: 1, nonce: `${startMs}` };
    const report = info(hostId, 1, { clusterInfo, incarnation, uptimeMs: nowMs - startMs });
    this.#evidence.onReport(report, nowMs);
    this.#reports.onReport(report);
  }

  /** These hosts report a gap of `forMs` that has just ended. Returns its times. */
  freeze(hostIds: readonly string[], forMs: number): { fromMs: number; toMs: number } {
    const gap = { fromMs: this.world.nowMs - forMs, toMs: this.world.nowMs };
    for (const hostId of hostIds) this.report(hostId, [gap]);
    return gap;
  }

  run(forMs: number): void {
    for (let passed = 0; passed < forMs; passed += STEP_MS) {
      const plan = this.world.step();
      const view = { ...this.world.view(), db: this.db };
      for (const command of this.#events.of(view, plan, this.world.nowMs)) this.world.commit(command);
    }
  }

  removeVoter(hostId: string): void {
    const { confirmed = assert.fail(), ...shard } = this.#shards.get(1) ?? assert.fail();
    const voters = new Map([...confirmed.voters].filter(([, on]) => on !== hostId));
    this.#shards.set(1, { ...shard, confirmed: { ...confirmed, voters } });
  }

  changeMaster(): void {
    this.#events = new OutageEvents(this.#evidence);
  }

  list(query: Partial<EventQuery> = {}) {
    const { events } = buildEventListReply({ db: this.db }, { after: 0, limit: 0, ...query });
    return events.filter(({ kind }) => kind === OUTAGE_BEGUN_EVENT || kind === OUTAGE_ENDED_EVENT);
  }
}

test("an outage that the planner never saw is recorded once, with the hosts' times and the shard's name", () => {
  const rig = new Rig();
  const { fromMs, toMs } = rig.freeze(["h1", "h2"], 10_000);
  rig.run(3_000);
  rig.changeMaster();
  rig.report("h1", [{ fromMs, toMs }]);
  rig.run(10_000);
  const [event, ...others] = rig.list();
  assert.deepEqual(others, []);
  const outage = { shardId: 1, shardName: "acme", beganAtMs: fromMs, endedAtMs: toMs, isUpperBound: false };
  assert.deepEqual([event?.shardName, event?.outages], ["acme", [outage]]);
  assert.match(event?.text ?? "", /^unavailable for 10(\.0)? s, from \S+ to \S+$/);
});

test("a gap of a minority, and a short gap of all members, are no outage", () => {
  const rig = new Rig();
  rig.freeze(["h1"], 10_000);
  rig.run(10_000);
  rig.freeze(["h1", "h2", "h3"], 2_000);
  rig.run(10_000);
  assert.deepEqual(rig.list(), []);
});

test("a lasting outage is announced, and another master records its end after the hosts have restarted", () => {
  const rig = new Rig();
  const beganAtMs = rig.world.nowMs;
  for (const hostId of ["h1", "h2"]) rig.report(hostId, []);
  for (const i of [1, 2]) rig.world.kill(i);
  rig.report("h3", [{ fromMs: beganAtMs }]);
  rig.run(TIMING.suspectMs + 5_000);
  rig.changeMaster();
  rig.run(6_000);
  assert.deepEqual(
    rig.list().map(({ kind }) => kind),
    [OUTAGE_BEGUN_EVENT],
  );
  const startMs = rig.world.nowMs;
  for (const i of [1, 2]) rig.world.start(i);
  rig.run(500);
  for (const hostId of ["h1", "h2"]) rig.report(hostId, [{ fromMs: 0, toMs: 500 }], startMs);
  rig.report("h3", [{ fromMs: beganAtMs, toMs: startMs + 500 }]);
  rig.run(15_000);
  const times = rig.list().flatMap(({ outages }) => outages.map((one) => [one.beganAtMs, one.endedAtMs]));
  assert.deepEqual(times, [
    [beganAtMs, 0],
    [beganAtMs, startMs + 500],
  ]);
  assert.equal(rig.list({ sinceMs: startMs + 1_000 }).length, 0, "the announcement does not outlast the outage");
});

test("the outage of 5,000 shards takes two events, and each shard finds its own by shard, host and time", () => {
  const rig = new Rig(5_000);
  const { fromMs, toMs } = rig.freeze(["h1", "h2"], 10_000);
  rig.run(2_500);
  assert.deepEqual(
    rig.list().map(({ shardCount }) => shardCount),
    [4_096, 904],
  );
  assert.match(rig.list()[1]?.text ?? "", /^904 shards were unavailable for 10.* and 899 more$/);
  const own = rig.list({ shardId: 4_321 });
  assert.deepEqual(
    own.map(({ shardId, outages }) => [shardId, outages.length]),
    [[4_321, 1]],
  );
  assert.match(own[0]?.text ?? "", /^unavailable for 10/);
  const queries = [
    { hostId: "h1" },
    { hostId: "h9" },
    { untilMs: fromMs + 1 },
    { untilMs: fromMs - 1 },
    { sinceMs: toMs + 1 },
  ];
  assert.deepEqual(
    queries.map((query) => rig.list(query).length),
    [2, 0, 2, 0, 0],
  );
});

test("old gaps prove no outage after a change of the voters, also to a new master", () => {
  const rig = new Rig();
  const gap = { fromMs: rig.world.nowMs - 7_000, toMs: rig.world.nowMs };
  // At that time, h2 was a non-voting member.
  const report = (): void => {
    rig.report("h1", [{ ...gap, votes: 3 }]);
    rig.report("h2", [{ ...gap, votes: 0 }]);
    rig.run(10_000);
  };
  report();
  rig.removeVoter("h3");
  rig.changeMaster();
  report();
  assert.deepEqual(rig.list(), []);
});
