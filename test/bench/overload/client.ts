/** The client process of one row of the overload benchmark: it measures the capacity, and offers multiples of it. */
import assert from "node:assert/strict";
import { dirname } from "node:path";
import { type Call, callFor, percentile, throughput } from "../workload/calls.js";
import { serveParent, WorkloadProcess } from "../workload/child.js";
import { LONG_TIMEOUT } from "../workload/deployment.js";
import type { Observation } from "./observer.js";
import { findRecoveryMs, OpenLoop, type Period } from "./open-loop.js";
import type { OverloadResult, Step } from "./report.js";
import { findRow } from "./rows.js";
import type { Target } from "./targets.js";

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
  target: Target,
  observe: () => Promise<Observation>,
): Promise<OverloadResult> {
  const row = findRow(id);
  const callRange =
    (range: number, options = { timeoutMs }): Call =>
    (number) =>
      target.call(range, number, options.timeoutMs);
  await callFor(row.callers, WARMUP_MS, callRange(0, LONG_TIMEOUT));
  const capacity = throughput(await callFor(row.callers, measureMs, callRange(0, LONG_TIMEOUT)));
  const loop = new OpenLoop();
  const measured = [];
  for (const [at, load] of LOADS.entries()) {
    // Observations are awaited later, because the load must not pause.
    const before = observe();
    // A lasting overload begins like a burst, which hosts should accept. So the first timeout does not count.
    const { rssMiB: earlierRssMiB } = await loop.offer(load * capacity, row.onsetMs ?? timeoutMs, callRange(0));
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
    const [before, { others, terms, overloadNotes }] = await observations;
    const applied = await target.countApplied?.(at + 1);
    steps.push({ ...step, ...summarize(period, applied), others, overloadNotes, elections: terms - before.terms });
  }
  const { p50Ms, p99Ms } = steps[0] ?? assert.fail();
  const { exitedHosts, failingHosts, newReplicas } = await observe();
  return {
    capacity,
    steps,
    sharesBottleneck: row.hosts?.logBytesPerSecond !== undefined,
    exitedHosts,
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
    const { addresses, httpPorts } = await observer.ask(plan);
    return await measure(plan, await findRow(plan.id).open({ home, addresses, httpPorts }), () => observer.ask(plan));
  } finally {
    await observer.stop();
  }
});
