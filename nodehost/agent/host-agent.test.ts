/** The loop between a host and its masters: it reports despite errors, and announces the end of the host. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Logger, silentLogger } from "../../shared/env/env.js";
import { OpError } from "../../shared/errors.js";
import type { NodeHostInfo } from "../../shared/types/host-report.js";
import type { ClusterInfo } from "../../shared/types/replica-report.js";
import { info, replica } from "../../test/kit/detect/detect-fixtures.js";
import { VirtualWorld } from "../../test/kit/virtual-world.js";
import type { IMasterClient } from "../api/options/imaster-client.js";
import { HostAgent } from "./host-agent.js";

interface Rig {
  readonly world: VirtualWorld;
  readonly agent: HostAgent;
  readonly pace: { reportIntervalMs: number };
  /** Virtual times of the reports, and whether they announced the end of the host. */
  readonly reports: { readonly atMs: number; readonly sequence: number; readonly stopping: boolean }[];
  readonly logged: string[];
  readonly state: { answer: () => Promise<void>; handle: () => Promise<void>; handled: number; stopped: number };
}

function rig(fields: Partial<NodeHostInfo> = {}): Rig {
  const world = new VirtualWorld(1);
  const reports: Rig["reports"] = [];
  const logged: string[] = [];
  const note = (_fields: object, message: string): void => {
    logged.push(message);
  };
  const logger: Logger = { ...silentLogger, info: note, warn: note, error: note, child: () => logger };
  const state: Rig["state"] = { answer: async () => {}, handle: async () => {}, handled: 0, stopped: 0 };
  const client: IMasterClient = {
    name: "test",
    stop: async () => {
      state.stopped += 1;
    },
    getDeploymentId: async () => 1,
    sendNodeHostInfo: async (_url, { sequence, stopping }) => {
      reports.push({ atMs: world.nowMs, sequence, stopping });
      await state.answer();
    },
    handleMasterRequests: async () => {
      state.handled += 1;
      await state.handle();
    },
  };
  const { env } = world.hostEnv(logger);
  const report = async (sequence: number, stopping: boolean) => info("", sequence, { ...fields, stopping });
  const pace = { client, url: "", env, reportIntervalMs: 1_000, info: report };
  return { world, agent: new HostAgent(pace), pace, reports, logged, state };
}

const never = (): Promise<void> => new Promise(() => {});

test("the first report is sent immediately, the next ones around the interval, with rising sequence", async () => {
  const { world, agent, reports, state } = rig();
  agent.start();
  await world.run(10_500);
  assert.equal(reports[0]?.atMs, 0);
  assert.ok(reports.length >= 9 && reports.length <= 12, `${reports.length}`);
  for (let i = 1; i < reports.length; i++) {
    const gapMs = (reports[i]?.atMs ?? 0) - (reports[i - 1]?.atMs ?? 0);
    assert.ok(gapMs >= 900 && gapMs <= 1_100, `${gapMs}`);
    assert.equal(reports[i]?.sequence, i + 1);
  }
  assert.equal(state.handled, reports.length);
});

test("a poke triggers a report immediately; pokes during a report trigger one more", async () => {
  const { world, agent, reports, state } = rig();
  agent.start();
  await world.run(100);
  let answer = (): void => {};
  state.answer = () =>
    new Promise((resolve) => {
      answer = resolve;
    });
  for (let i = 0; i < 5; i++) agent.poke();
  await world.run(1);
  assert.equal(reports.length, 2);
  state.answer = async () => {};
  answer();
  await world.run(1);
  assert.equal(reports.length, 3);
});

test("without masters it keeps trying, and logs the loss and the return once", async () => {
  const { world, agent, reports, logged, state } = rig();
  state.answer = () => Promise.reject(new Error("nobody"));
  agent.start();
  await world.run(5_500);
  assert.ok(reports.length >= 5);
  assert.equal(logged.length, 1);
  assert.equal(state.handled, reports.length, "what was pushed is carried out nevertheless");
  state.answer = async () => {};
  await world.run(1_500);
  assert.deepEqual(logged.slice(1), ["masters answer again"]);
});

test("a bus that is not connected is logged from the second report on", async () => {
  const { world, agent, logged, state } = rig();
  state.answer = () => Promise.reject(new OpError("DL_ERR_BUS_LOST"));
  agent.start();
  await world.run(500);
  assert.deepEqual(logged, []);
  await world.run(1_000);
  assert.deepEqual(logged, ["no master answers; still serving, and retrying"]);
});

test("a slow request does not delay reports, because the host would be taken for dead", async () => {
  const { world, agent, reports, state } = rig();
  state.handle = never;
  agent.start();
  await world.run(5_500);
  assert.ok(reports.length >= 5, `${reports.length}`);
});

test("a failed request is logged and does not end the loop", async () => {
  const { world, agent, reports, logged, state } = rig();
  state.handle = () => Promise.reject(new Error("bug"));
  agent.start();
  await world.run(2_500);
  assert.ok(reports.length >= 2 && logged.length === reports.length);
});

test("stop sends a last report, stops the client even if nobody answers, and reports no more", async () => {
  for (const answer of [async () => {}, () => Promise.reject(new Error("nobody"))]) {
    const { world, agent, reports, state } = rig();
    agent.start();
    await world.run(100);
    state.answer = answer;
    await world.until(agent.stop());
    assert.equal(reports.at(-1)?.stopping, true);
    assert.equal(reports.filter((report) => report.stopping).length, 1);
    assert.equal(state.stopped, 1);
    agent.poke();
    await world.run(5_000);
    assert.equal(reports.length, 2);
  }
});

test("a shorter report interval applies immediately", async () => {
  const { world, agent, pace, reports } = rig();
  agent.start();
  pace.reportIntervalMs = 100;
  agent.schedule();
  await world.run(450);
  assert.ok(reports.length >= 4, `${reports.length} reports`);
  await agent.stop();
});

test("sender and receiver report the end of a snapshot transfer immediately, and send no extra reports before it", async () => {
  const row = {
    shardId: 1,
    fault: "",
    leaderId: 1,
    commit: 9_000,
    pending: false,
    progress: [],
  } as unknown as ClusterInfo;
  const membership = { nonVotings: new Map([[4, "h4"]]) } as unknown as ClusterInfo["membership"];
  const leading = (match: number): ClusterInfo => ({
    ...row,
    membership,
    progress: [{ replicaId: 4, match, silentMs: 0 }],
  });
  for (const [before, after] of [
    [{ ...row, pending: true }, row],
    [leading(0), leading(8_900)],
  ] as const) {
    const { world, agent, pace, reports } = rig();
    let now = before;
    Object.assign(pace, {
      rowOf: () => now,
      info: async (sequence: number) => info("", sequence, { clusterInfo: [now] }),
    });
    agent.start();
    await world.run(450);
    assert.equal(reports.length, 1);
    now = after;
    await world.run(400);
    assert.deepEqual(
      reports.map(({ atMs }) => atMs),
      [0, 500],
    );
  }
});

test("a host with thousands of replicas pauses between the reports that a stream of requests causes", async () => {
  const clusterInfo = Array.from({ length: 2_500 }, (_, at) => replica(at + 1, 1, { leaderId: 2 }));
  const { world, agent, reports } = rig({ clusterInfo });
  agent.start();
  for (let request = 0; request < 25; request++) {
    await world.run(10);
    agent.poke();
  }
  await world.run(400);
  assert.equal(reports.length, 4);
});
