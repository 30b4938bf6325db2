/**
 * HTTP callers that hang up under overload. The gateways are the real `CallerTimeoutEstimator` in front of real
 * clients.
 */
import assert from "node:assert/strict";
import { PassThrough } from "node:stream";
import { test } from "node:test";
import { CallerTimeoutEstimator } from "../../../nodehost/objects/http/caller-timeout-estimator.js";
import { connectWithAccess } from "../../../shared/client/objects/connect.js";
import { type defineJournal, tagOf } from "./load-apps.js";
import { LoadRun } from "./load-run.js";

interface Request {
  readonly startedMs: number;
  result: "open" | "answered" | "failed" | "hung up";
  latencyMs: number;
}

const COST_MS = 25;
/** Callers hang up after this time. */
const WAIT_MS = 2_000;

async function openGateway(run: LoadRun): Promise<(number: number, waitMs?: number) => Request> {
  const { world, apiAddresses, cluster } = run.system;
  const client = await connectWithAccess(run.system.clientAccess(), apiAddresses, {});
  const hangUps = new CallerTimeoutEstimator(() => world.nowMs, { droppedHttpCalls: 0 }, 10_000);
  return (number, waitMs = WAIT_MS) => {
    const key = `key${number}`;
    const connection = new PassThrough();
    const request: Request = { startedMs: world.nowMs, result: "open", latencyMs: 0 };
    const end = (result: Request["result"]): void => {
      if (request.result !== "open") return;
      Object.assign(request, { result, latencyMs: world.nowMs - request.startedMs });
      if (result === "hung up") connection.destroy().emit("close");
    };
    cluster.env.timers.after(waitMs, () => end("hung up"));
    hangUps
      .call(1, connection, ({ timeoutMs, signal }) =>
        client
          .object<ReturnType<typeof defineJournal>>("journal", key, { timeoutMs, ...(signal && { signal }) })
          .append(tagOf(number, COST_MS)),
      )
      .then(
        () => end("answered"),
        () => end("failed"),
      );
    return request;
  };
}

test("callers that hang up while commits are slow fail no call, and their commands run", async (t) => {
  const run = await LoadRun.open(1, { hosts: 3, rttMs: 200 });
  const { world, hostMachines } = run.system;
  // A command would run again if the masters moved its leader, so wait until they have evened out the leaders.
  await world.run(12_000);
  const send = await world.until(openGateway(run));
  for (const { disk } of hostMachines) disk.durableWriteMs = () => 500;
  const block = t.mock.method(run.system, "block");
  const requests: Request[] = [];
  for (; requests.length < 120; await world.run(80))
    requests.push(send(requests.length, requests.length % 5 === 0 ? 30_000 : 300));
  await world.run(10_000);
  assert.equal(block.mock.callCount(), 120);
  assert.deepEqual(new Set(requests.filter((_, i) => i % 5 === 0).map(({ result }) => result)), new Set(["answered"]));
});

test("callers that hang up are rejected early under a lasting overload, and no work is wasted", async (t) => {
  const run = await LoadRun.open(1, { hosts: 3 });
  const { world } = run.system;
  const gateways = await world.until(Promise.all([0, 1, 2].map(() => openGateway(run))));
  const block = t.mock.method(run.system, "block");
  let made = 0;
  /** Offers three times the capacity. */
  const offer = async (forMs: number): Promise<Request[]> => {
    const requests: Request[] = [];
    for (const endMs = world.nowMs + forMs; world.nowMs < endMs; await world.run(COST_MS))
      for (const send of gateways) requests.push(send(made++));
    return requests;
  };
  // The overload begins when calls have waited for 80 % of the gateway's timeout, which takes 12 s.
  await offer(10 * WAIT_MS);
  const runsBefore = block.mock.callCount();
  const lasting = await offer(3 * WAIT_MS);
  const runs = block.mock.callCount() - runsBefore;
  await offer(WAIT_MS);
  const [answered = [], failed = [], hungUp = []] = ["answered", "failed", "hung up"].map((wanted) =>
    lasting.filter(({ result }) => result === wanted),
  );
  const medianMs = failed.map(({ latencyMs }) => latencyMs).sort((a, b) => a - b)[failed.length >> 1] ?? Number.NaN;
  const figures = `${runs} runs, ${answered.length} answered, ${hungUp.length} hung up, median rejection ${medianMs} ms`;
  assert.ok(answered.length * COST_MS >= 0.9 * 3 * WAIT_MS, figures);
  assert.ok(hungUp.length <= 0.01 * runs && medianMs <= 0.15 * WAIT_MS, figures);
});
