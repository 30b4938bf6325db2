/** Dashboard query about load: curves of the last hour, for the whole deployment and for its busiest hosts. */

import type { SteppedComputation } from "../../../shared/scheduling/sliced.js";
import type { HostId } from "../../../shared/types/ids.js";
import { type LoadCurves, writeLatencyWeight } from "../../detect/index.js";
import type { PlanView } from "../../plan/index.js";

const HOSTS_MAX = 24;

type Curve = readonly (number | null)[];

interface HostCurves {
  readonly hostId: HostId;
  readonly curves: LoadCurves;
}

/**
 * Returns the load curves of the busiest hosts, and `total` for the deployment. For each time step, `total` has the sum
 * of the write rates, the mean write latency, and the highest CPU and disk usage of any host.
 */
export function* getLoadPanel(view: PlanView): SteppedComputation<object> {
  const hosts: HostCurves[] = [];
  for (const { hostId, removed } of view.db.hosts.values()) {
    yield;
    const curves = removed ? undefined : view.reports.history.of(hostId);
    if (curves !== undefined) hosts.push({ hostId, curves });
  }
  const total = yield* totalOf(hosts);
  const busiest = hosts.map((host) => ({ host, percent: lastOf(host.curves.cpuPercent) }));
  busiest.sort((a, b) => b.percent - a.percent || (a.host.hostId < b.host.hostId ? -1 : 1));
  const shown = busiest.slice(0, HOSTS_MAX).map(({ host }) => host);
  return { total, hosts: shown, more: hosts.length - shown.length };
}

/** Returns the newest value of a curve, skipping time steps that have no value yet. */
function lastOf(curve: Curve): number {
  return curve.findLast((value) => value !== null) ?? 0;
}

function* totalOf(hosts: readonly HostCurves[]): SteppedComputation<LoadCurves | undefined> {
  const [first] = hosts;
  if (first === undefined) return undefined;
  const steps = first.curves.writesPerSecond.length;
  const empty = (): (number | null)[] => new Array<number | null>(steps).fill(null);
  const [writesPerSecond, writeMs, cpuPercent, diskPercent, timed] = [empty(), empty(), empty(), empty(), empty()];
  const add = (sums: (number | null)[], at: number, value: number | null | undefined): void => {
    if (typeof value === "number") sums[at] = (sums[at] ?? 0) + value;
  };
  const raise = (highest: (number | null)[], at: number, value: number | null | undefined): void => {
    if (typeof value === "number") highest[at] = Math.max(highest[at] ?? 0, value);
  };
  for (const { curves } of hosts) {
    yield;
    for (let at = 0; at < steps; at++) {
      add(writesPerSecond, at, curves.writesPerSecond[at]);
      const meanMs = curves.writeMs[at];
      if (typeof meanMs === "number") {
        const weight = writeLatencyWeight(curves.writesPerSecond[at] ?? 0);
        add(writeMs, at, meanMs * weight);
        add(timed, at, weight);
      }
      raise(cpuPercent, at, curves.cpuPercent[at]);
      raise(diskPercent, at, curves.diskPercent[at]);
    }
  }
  const means = writeMs.map((sum, at) => (sum === null ? null : round(sum / (timed[at] ?? 1))));
  const { stepMs } = first.curves;
  return { stepMs, writesPerSecond: writesPerSecond.map(round), writeMs: means, cpuPercent, diskPercent };
}

function round(value: number | null): number | null {
  return value === null ? null : Math.round(value * 100) / 100;
}
