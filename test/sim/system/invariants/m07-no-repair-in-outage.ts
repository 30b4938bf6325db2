/**
 * M7: masters repair nothing during an outage that is probably their own. While
 * half of the hosts, or the broker, have been silent for longer than the time allowed for a host, no operation starts
 * that replaces missing replicas. And no host counts as dead while its peers hear it, however long the masters do not.
 * Nor is a host replaced as failing unless it has really crashed, frozen, or had a bad link or disk.
 */
import type { Operation } from "../../../../master/db/index.js";
import type { Invariant, Sight } from "./invariant.js";

const REPAIRS: readonly string[] = ["replace", "makeUp", "move"];
/** A host that is replaced as down must have been unreachable for a peer within `RECENT_FACTOR` × `downMs`. */
const RECENT_FACTOR = 3;
/** The same for a host that is replaced as failing. */
const RECENT_FAILURE_FACTOR = 4;

export function m7({ system, fail }: Sight): Invariant {
  let known = 0;
  /** Time since which half of the hosts have been silent. */
  let outageSinceMs: number | undefined;
  /** Last time at which each host was unreachable for a peer. */
  const awayMs = new Map<number, number>();

  /** The host is in maintenance according to a master, so its silence is expected. */
  const isExcused = (number: number): boolean => {
    const hostId = system.hostIdOf(number);
    return [...system.masters.values()].some(
      ({ store }) => (store.view().hosts.get(hostId)?.maintenanceUntilMs ?? 0) > system.world.nowMs,
    );
  };

  /** A master has no member on the host, or has recorded it as lost, so its silence is no part of an outage. */
  const isDispensable = (number: number): boolean => {
    const hostId = system.hostIdOf(number);
    return [...system.masters.values()].some(({ store }) => {
      const { placedCounts, hosts } = store.view();
      return !placedCounts.get(hostId) || (hosts.get(hostId)?.acknowledgedAtMs ?? 0) > 0;
    });
  };

  const noteHosts = (): void => {
    const { nowMs } = system.world;
    const { disconnectedMs, reportIntervalMs, outageWindowMs } = system.timing;
    const silences: number[] = [];
    // Several hosts that were cut off together may contain a leader with a quorum, which then misses all other hosts.
    const isSplit = system.hostMachines.filter(({ number }) => system.isolatedSince.has(number)).length > 1;
    for (const { number } of system.hostMachines) {
      if (isSplit || system.awaySince(number) !== undefined) awayMs.set(number, nowMs);
      if (isExcused(number) || (system.silentSince(number) !== undefined && isDispensable(number))) continue;
      silences.push(nowMs - (system.silentSince(number) ?? nowMs));
    }
    // Hosts that have been silent for very long are not part of the outage.
    const counted = silences.filter((ms) => ms < outageWindowMs - disconnectedMs);
    const silent = counted.filter((ms) => ms > disconnectedMs + 2 * reportIntervalMs);
    if (2 * silent.length < counted.length || counted.length === 0) outageSinceMs = undefined;
    else outageSinceMs ??= nowMs;
  };

  const check = ({ operationId, kind, createdAtMs, reason, steps }: Operation): void => {
    const text = `operation ${operationId} (${kind}: ${reason})`;
    const begun = outageSinceMs !== undefined && createdAtMs >= outageSinceMs;
    if (begun && REPAIRS.includes(kind) && /lost|leaving|balance/.test(reason)) {
      fail(`M7: ${text} while half of the hosts are silent`);
    }
    const victim = steps.find((step) => step.kind === "remove")?.targets[0];
    const isFailing = reason.includes("keeps failing");
    if (victim === undefined || !(isFailing || reason.includes("(down)"))) return;
    const number = system.numberOf(victim.hostId);
    if (isFailing && (system.copyFactors.has(number) || system.slowRtts.has(number))) return;
    const lastMs = awayMs.get(number) ?? Number.NEGATIVE_INFINITY;
    if (createdAtMs - lastMs > (isFailing ? RECENT_FAILURE_FACTOR : RECENT_FACTOR) * system.timing.downMs)
      fail(`M7: ${text}, which its peers heard all the time`);
  };

  return {
    // A short crash may fall between two samples.
    onCrash: (number) => void awayMs.set(number, system.world.nowMs),
    sample: () => {
      noteHosts();
      let last = known;
      for (const { store } of system.masters.values()) {
        const view = store.view();
        if (view.nextOperationId - 1 <= known) continue;
        last = Math.max(last, view.nextOperationId - 1);
        for (const operation of view.operations.values()) if (operation.operationId > known) check(operation);
      }
      known = last;
    },
  };
}
