/** The client process of one row of the overload benchmark: it measures the capacity, and offers multiples of it. */
import assert from "node:assert/strict";
import { dirname } from "node:path";
import { type Call, callFor, percentile, throughput } from "../workload/calls.js";
import { serveParent, WorkloadProcess } from "../workload/child.js";
import { connectKeyspace, type Keyspace, PATIENT } from "../workload/deployment.js";
import type { Observation } from "./observer.js";
import { findRecoveryMs, OpenLoop, type Period } from "./open-loop.js";
import type { OverloadResult, Step } from "./report.js";
import { findRow, type OverloadRow } from "./rows.js";

export interface OverloadPlan {
  readonly id: string;
  readonly timeoutMs: number;
  readonly measureMs: number;
}

const NORMAL_LOAD = 0.7;
const LOADS = [NORMAL_LOAD, 1.5, 3];
/** Hosts whose code V8 has not optimized yet would show only a fraction of their capacity. */
const WARMUP_MS = 10_000;
const RECOVERY_PERIOD_MS = 250;

/** Each measured period calls its own range of objects, so their balances count exactly its applied commands. */
async function countApplied({ account }: Keyspace, { objects }: OverloadRow, range: number): Promise<number> {
  const balances = Array.from({ length: objects }, (_, at) => account(range * objects + at, PATIENT).balance(0));
  return (await Promise.all(balances)).reduce((sum, balance) => sum + balance, 0);
}

function summarize(
  { durationMs, sent, completed, successMs, rejectionMs, errors, rssMiB }: Period,
  applied: number | undefined,
) {
  if (applied !== undefined) {
    const counts = `${applied} of ${sent} commands were applied, ${successMs.length} acknowledged and ${rejectionMs.length} rejected`;
    assert.ok(applied >= successMs.length && applied <= sent - rejectionMs.length, counts);
  }
  return {
    offered: (1_000 * sent) / durationMs,
    goodput: (1_000 * completed) / durationMs,
    p50Ms: percentile(successMs, 50),
    p99Ms: percentile(successMs, 99),
    rejectionMs: percentile(rejectionMs, 50),
    appliedButFailed: applied === undefined ? Number.NaN : 1 - successMs.length / applied,
    errors,
    rssMiB,
  };
}

async function measure(
  { id, timeoutMs, measureMs }: OverloadPlan,
  keyspace: Keyspace,
  observe: () => Promise<Observation>,
): Promise<OverloadResult> {
  const row = findRow(id);
  const callRange =
    (range: number, options = { timeoutMs }): Call =>
    (number) =>
      row.call(keyspace.account(range * row.objects + (number % row.objects), options));
  await callFor(row.callers, WARMUP_MS, callRange(0, PATIENT));
  const capacity = throughput(await callFor(row.callers, measureMs, callRange(0, PATIENT)));
  const loop = new OpenLoop();
  const measured = [];
  for (const [at, load] of LOADS.entries()) {
    // Observations are awaited later, because the load must not pause.
    const before = observe();
    // A lasting overload begins like a burst, which hosts should accept. So the first timeout does not count.
    const { rssMiB: earlierRssMiB } = await loop.offer(load * capacity, timeoutMs, callRange(0));
    void observe();
    const period = await loop.offer(load * capacity, measureMs, callRange(at + 1));
    measured.push({ load, earlierRssMiB, period, observations: Promise.all([before, observe()]) });
  }
  const afterwards: Period[] = [];
  while (afterwards.length * RECOVERY_PERIOD_MS < timeoutMs + measureMs) {
    afterwards.push(await loop.offer(NORMAL_LOAD * capacity, RECOVERY_PERIOD_MS, callRange(0)));
  }
  await loop.drain(timeoutMs);
  const steps: Step[] = [];
  for (const [at, { period, observations, ...step }] of measured.entries()) {
    const [before, { others, terms }] = await observations;
    const applied = row.isQuery === true ? undefined : await countApplied(keyspace, row, at + 1);
    steps.push({ ...step, ...summarize(period, applied), others, elections: terms - before.terms });
  }
  const { p50Ms, p99Ms } = steps[0] ?? assert.fail();
  const { failingHosts, newReplicas } = await observe();
  return {
    capacity,
    steps,
    failingHosts,
    newReplicas,
    recoveryMs: findRecoveryMs(afterwards, Math.max(2 * p50Ms, p99Ms)),
  };
}

serveParent<OverloadPlan>(async (plan, { home, directory }) => {
  const observer = new WorkloadProcess<OverloadPlan, Observation>(new URL("observer.js", import.meta.url), {
    home,
    under: dirname(directory),
  });
  try {
    const { addresses } = await observer.ask(plan);
    return await measure(plan, await connectKeyspace(home, addresses, "main"), () => observer.ask(plan));
  } finally {
    await observer.stop();
  }
});
