/** Tests dashboard queries: correct answers, limited size for any deployment, and errors that explain what is wrong. */
import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { isOpError } from "../../../shared/errors.js";
import { runAllSteps, type SteppedComputation } from "../../../shared/scheduling/sliced.js";
import { bigDeployment, hostIdOf } from "../../../test/kit/big-deployment.js";
import type { LoadCurves, ReportStore } from "../../detect/index.js";
import { describeWaitReasons, type PlanView, runPlanningPass } from "../../plan/index.js";
import { toHostMessages } from "../../views/views.js";
import { answerDashboardQuery } from "./dashboard-queries.js";

const ABOUT = { deploymentId: 7, masterId: 1, masters: [], downAfterMs: 10_000 };
const SIZE = { hosts: 2_100, shards: 6_000, silent: 2, zones: 7 };

interface Answer {
  readonly head: { readonly healthyShards: number; readonly operationsOpen: number; readonly mode: string };
  readonly names: Readonly<Record<string, string>>;
  readonly hosts: readonly { readonly hostId: string; readonly state: string; readonly leaders: number }[];
  readonly more: number;
  readonly writesPerSecond: number;
  readonly found: number;
  readonly before: number;
  readonly shards: readonly { readonly shardId: number; readonly state: string; readonly reason: string }[];
  readonly shardCounts: Readonly<Record<string, number>>;
  readonly hostCounts: Readonly<Record<string, number>>;
  readonly shard: { readonly state: string; readonly reason: string };
  readonly notDone: readonly string[];
  readonly total: LoadCurves;
  readonly verdict: { readonly level: string };
  readonly events: readonly { readonly kind: string }[];
}

describe("dashboard queries with 2,100 hosts", () => {
  const big = bigDeployment(SIZE);
  let pauses = 0;
  const run = async <T>(work: SteppedComputation<T>): Promise<T> => {
    for (let step = work.next(); ; step = work.next()) {
      if (step.done === true) return step.value;
      pauses += 1;
    }
  };
  const ask = async (question: string): Promise<Answer> =>
    JSON.parse(await answerDashboardQuery({ ...big, slicer: { run }, about: ABOUT }, question));
  const refused = (question: string, code: string, words: RegExp): Promise<void> =>
    assert.rejects(ask(question), (error) => {
      assert.ok(isOpError(error) && error.code === code, String(error));
      assert.match(error.message, words);
      return true;
    });

  it("overview: counts everything, shows the worst", async () => {
    const { hosts, more, shards, shardCounts, hostCounts, names, head, writesPerSecond } = await ask("overview");
    assert.equal(hosts.length + more, SIZE.hosts);
    assert.equal(hosts.length, 2_000);
    assert.deepEqual(hostCounts, { up: SIZE.hosts - SIZE.silent, down: SIZE.silent });
    assert.deepEqual(
      hosts.filter((host) => host.state === "down").map((host) => [host.hostId, host.leaders]),
      [0, 1].map((i) => [hostIdOf(i), 0]),
    );
    const [silent] = toHostMessages(
      big.view,
      [...big.view.db.hosts.values()].filter((host) => host.hostId === hostIdOf(0)),
    );
    assert.deepEqual([silent?.load?.leaders, silent?.load?.replicas], [0, silent?.members]);
    assert.equal(writesPerSecond, 40 * (SIZE.hosts - SIZE.silent));
    assert.equal(names[hostIdOf(0)], "host-0:7500");
    // Each host has a member of every shard whose first member is on it or on one of the two hosts before it.
    const troubled = big.plan.shards.length;
    assert.ok(troubled > 0 && shards.length === troubled, `${shards.length} of ${troubled}`);
    assert.ok(shards.every((shard) => shard.state !== "healthy" && shard.reason !== ""));
    const sum = Object.values(shardCounts).reduce((a, b) => a + b, 0);
    assert.equal(sum, SIZE.shards);
    assert.equal(shardCounts["healthy"], head.healthyShards);
  });

  it("hosts: sorted by name across zones and pages, with numbers in numeric order", async () => {
    for (const after of [0, 100]) {
      const { hosts, names } = await ask(`hosts?after=${after}`);
      assert.deepEqual(
        hosts.map(({ hostId }) => names[hostId]),
        Array.from({ length: 100 }, (_, i) => `host-${after + i}:7500`),
      );
    }
  });

  it("shards: pages in the order of ids contain every shard once", async () => {
    const seen: number[] = [];
    for (let after = 0; ; after = seen.at(-1) ?? 0) {
      const { shards, found, before } = await ask(`shards?limit=200&after=${after}&search=name-1`);
      assert.equal(before, seen.length);
      if (shards.length === 0) {
        assert.equal(found, seen.length);
        break;
      }
      seen.push(...shards.map((shard) => shard.shardId));
    }
    const expected = Array.from({ length: SIZE.shards }, (_, i) => i + 1).filter((id) => String(id).startsWith("1"));
    assert.deepEqual(seen, expected);
    assert.ok(pauses > 0, "a search gives way to others");
  });

  it("shards: by state and by host", async () => {
    const troubled = await ask("shards?state=trouble&limit=200");
    assert.deepEqual(
      troubled.shards.map((shard) => shard.shardId),
      big.plan.shards.map((status) => status.shardId),
    );
    const healthy = await ask("shards?state=healthy");
    assert.equal(healthy.found + troubled.found, SIZE.shards);
    const onHost = await ask(`shards?host=${hostIdOf(5)}`);
    assert.deepEqual(
      onHost.shards.map((shard) => shard.shardId),
      [4, 5, 6, 2_104, 2_105, 2_106, 4_204, 4_205, 4_206],
    );
  });

  it("hosts: found by label, by state, in pages", async () => {
    assert.equal((await ask("hosts?search=zone%3Dzone-3")).found, 300);
    assert.equal((await ask("hosts?state=trouble")).found, SIZE.silent);
    const last = await ask("hosts?after=2050");
    assert.deepEqual([last.hosts.length, last.found], [50, SIZE.hosts]);
  });

  it("one shard in trouble: the same explanation as `shard show`", async () => {
    const [{ shardId } = { shardId: 0 }] = big.plan.shards;
    const { shard, notDone } = await ask(`shard/${shardId}`);
    assert.notEqual(shard.state, "healthy");
    assert.match(shard.reason, /silent, not live/);
    const planned = big.plan.notDone.filter((reason) => reason.shardId === shardId || reason.shardId === 0);
    assert.deepEqual(
      notDone,
      planned.map((reason) => describeWaitReasons(reason.waits)),
    );
  });

  it("load: sums over all hosts, and the curves of the busiest", async () => {
    const { history } = big.view.reports as ReportStore;
    for (const { hostId, load } of big.view.reports.all()) {
      history.note(hostId, { ...load, cpuPercent: hostId === hostIdOf(9) ? 80 : 5 }, 0);
    }
    const { total, hosts, more } = await ask("load");
    assert.equal(total.writesPerSecond.at(-1), 40 * SIZE.hosts);
    assert.equal(total.cpuPercent.at(-1), 80);
    assert.equal(hosts[0]?.hostId, hostIdOf(9));
    assert.equal(hosts.length + more, SIZE.hosts);

    const [busy, idle] = big.view.reports.all();
    assert.ok(busy !== undefined && idle !== undefined);
    history.note(busy.hostId, { ...busy.load, writesPerSecond: 990, writeMicros: 1_000 }, 30_000);
    history.note(idle.hostId, { ...idle.load, writesPerSecond: 10, writeMicros: 101_000 }, 30_000);
    assert.equal((await ask("load")).total.writeMs.at(-1), 2, "the mean of all writes, not of the hosts");
  });

  it("shards by load or size, the highest first", async () => {
    const idsBy = async (query: string): Promise<number[]> => {
      return (await ask(`shards?limit=3&${query}`)).shards.map((shard) => shard.shardId);
    };
    assert.deepEqual(await idsBy("sort=writes"), [43, 93, 143]);
    assert.deepEqual(await idsBy("sort=size&search=name-5"), [55, 503, 510]);
    await refused("shards?sort=heat", "DL_ERR_INVALID_ARGUMENT", /writes, reads or size/);
  });

  it("refuses unknown queries, and names the valid ones", async () => {
    await refused("shard/999999", "DL_ERR_SHARD_NOT_FOUND", /999999/);
    await refused("shard/__proto__", "DL_ERR_SHARD_NOT_FOUND", /no shard has the name/);
    await refused("host/nobody", "DL_ERR_HOST_NOT_FOUND", /nobody/);
    await refused("shards?limit=100000", "DL_ERR_INVALID_ARGUMENT", /1 to 200/);
    await refused("shards?after=-1", "DL_ERR_INVALID_ARGUMENT", /"-1"/);
    await refused("secrets", "DL_ERR_INVALID_ARGUMENT", /overview/);
    await refused(`shards?search=${"a".repeat(2_000)}`, "DL_ERR_INVALID_ARGUMENT", /2000 characters/);
  });
});

describe("the overview of a small deployment", () => {
  const small = bigDeployment({ hosts: 4, shards: 6, silent: 3, zones: 1 });
  const slicer = { run: async <T>(work: SteppedComputation<T>): Promise<T> => runAllSteps(work) };
  const overviewOf = async (view: PlanView): Promise<Answer> => {
    const plan = runPlanningPass(view, view.detector.effectiveMs, 1);
    return JSON.parse(await answerDashboardQuery({ view, plan, slicer, about: ABOUT }, "overview"));
  };

  it("without NATS, every host and shard is unknown", async () => {
    const detector = { ...small.view.detector, connected: false };
    const { verdict, hosts, shards, shardCounts, writesPerSecond } = await overviewOf({ ...small.view, detector });
    assert.deepEqual(new Set([...hosts, ...shards].map(({ state }) => state)), new Set(["unknown"]));
    assert.deepEqual(
      [verdict.level, shardCounts["unknown"], shardCounts["healthy"], writesPerSecond],
      ["bad", 6, 0, 0],
    );
  });

  it("the events of many shards do not push out the failure of their host", async () => {
    const event = { sequence: 1, atMs: 0, severity: "warning", subject: "", text: "" } as const;
    const kinds = [
      "host.down",
      ...Array.from({ length: 100 }, (_, at) => (at % 2 ? "operation.done" : "operation.failed")),
    ];
    const events = kinds.map((kind, at) => ({ ...event, kind, sequence: at + 1 }));
    const overview = await overviewOf({ ...small.view, db: { ...small.view.db, events } });
    assert.deepEqual([overview.events.length, overview.events[0]?.kind], [20, "host.down"]);
  });
});
