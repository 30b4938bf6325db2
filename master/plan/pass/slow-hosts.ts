/**
 * Detects slow hosts, so that their leaders can be moved away. A host is slow if its log writes or its event loop have
 * been much slower than those of the other hosts for a while. The leaders of a slow host move only to hosts that are
 * known to be faster. Its replicas do not move. After a longer time at normal speed the host is no longer slow, and
 * balance-leaders.ts gives it leaders again. If all hosts are equally slow, none counts as slow.
 *
 * Slow hosts are determined once per pass (PlanContext.slow). They are remembered between passes, so that a host near
 * the limit does not flap between slow and normal. A new leading master starts without this memory.
 */

import type { HostLoad } from "../../../shared/types/host-report.js";
import type { HostId } from "../../../shared/types/ids.js";
import type { CurrentReports, DetectorHostView } from "../../detect/index.js";
import type { PlanMemoryBuilder } from "./memory.js";
import type { PlanView } from "./types.js";

type Pace = Pick<HostLoad, "diskWriteMs" | "loopDelayMs">;

/**
 * The latencies by which hosts are compared. A value below `least` means "not measured", and is left out of the median.
 * For example, a host that has written nothing to its log reports a `diskWriteMs` of 0.
 */
const PACES: readonly { readonly of: keyof Pace; readonly least: number; readonly text: string }[] = [
  { of: "diskWriteMs", least: 1, text: "a write of its log takes" },
  { of: "loopDelayMs", least: 0, text: "its event loop is late by" },
];
/** Below this latency a host is never considered slow. */
const FLOOR_MS = 50;
/**
 * A host is slow if its latency is above `FACTOR` × the median of all hosts. The host has recovered when its latency is
 * below half of that limit.
 */
const FACTOR = 4;
/**
 * Leaders move off slow hosts only if at most 1/`SHARE` of the hosts are slow. With more slow hosts, their leaders
 * would overload the remaining hosts.
 */
const SHARE = 3;

/** The result of `findSlowHosts`: the hosts whose leaders should move away. */
export interface SlowHosts {
  /** Slow hosts, with the reason. */
  readonly hosts: ReadonlyMap<HostId, string>;
  /** A message that says that no leaders are moved because too many hosts are slow. Empty if that is not the case. */
  readonly tooMany: string;
}

/** The part of a planning pass's context that is needed to decide which hosts are slow. */
interface Pass {
  readonly view: PlanView;
  readonly current: CurrentReports;
  host(hostId: HostId): DetectorHostView | undefined;
  readonly memory: PlanMemoryBuilder;
}

/** Determines the hosts whose log writes or event loop have been much slower than those of the other hosts. */
export function findSlowHosts(ctx: Pass): SlowHosts {
  const loads = new Map<HostId, HostLoad>();
  for (const { hostId, load } of ctx.current.all()) if (ctx.host(hostId)?.state === "Up") loads.set(hostId, load);
  const middles = PACES.map((pace) => ({
    ...pace,
    middleMs: middleOf(
      [...loads.values()].map((l) => l[pace.of]),
      pace.least,
    ),
  }));
  const hosts = new Map<HostId, string>();
  for (const [hostId, load] of loads) {
    const limitOf = (middleMs: number): number => Math.max(FLOOR_MS, FACTOR * middleMs);
    const worst = middles.find(({ of, middleMs }) => load[of] >= limitOf(middleMs));
    const well = middles.every(({ of, middleMs }) => load[of] < limitOf(middleMs) / 2);
    if (!staysSlow(ctx, hostId, { slow: worst !== undefined, well })) continue;
    const why = worst === undefined ? "it was slow a moment ago" : `${worst.text} ${load[worst.of]} ms`;
    hosts.set(hostId, worst === undefined ? why : `${why}, ${worst.middleMs} ms elsewhere`);
  }
  if (hosts.size * SHARE <= loads.size) return { hosts, tooMany: "" };
  return { hosts: new Map(), tooMany: `${hosts.size} of ${loads.size} hosts are slow: leaders stay where they are` };
}

/**
 * True if the host counts as slow. It becomes slow after `slowMs` above the limit (`now.slow`), and recovers after
 * `slowWellMs` below half of the limit (`now.well`).
 */
function staysSlow(ctx: Pass, hostId: HostId, now: { readonly slow: boolean; readonly well: boolean }): boolean {
  const { slowMs, slowWellMs } = ctx.view.config;
  const timers = ctx.memory.host(hostId);
  const stays = timers.wasRunning("slow")
    ? !(now.well && timers.hasLasted("fastAgain", slowWellMs))
    : now.slow && timers.hasLasted("aboveSlowLimit", slowMs);
  if (stays) timers.run("slow");
  return stays;
}

/**
 * Returns the median of the values that are at least `least`. For an even number of values it is the lower of the two
 * middle values. If the higher value were used and there were only two hosts, the slower host would be compared with
 * itself, and could never count as slow.
 */
function middleOf(values: readonly number[], least: number): number {
  const known = values.filter((value) => value >= least).sort((a, b) => a - b);
  return known[Math.floor((known.length - 1) / 2)] ?? 0;
}

/** True if the host is known to be faster than the slow host `than` in all measurements. */
export function isHostFaster({ reports }: PlanView, hostId: HostId, than: HostId): boolean {
  const load = reports.of(hostId)?.load;
  const slow = reports.of(than)?.load;
  if (load === undefined || slow === undefined) return false;
  return PACES.every(({ of }) => 2 * load[of] <= slow[of] || load[of] < FLOOR_MS) && load.diskWriteMs > 0;
}
