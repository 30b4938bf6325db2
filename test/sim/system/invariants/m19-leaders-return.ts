/**
 * M19: a host that returns from a graceful restart gets its share of the leaders within ten seconds. After that, no
 * shard with a voter on the host is led by a host that has two leaders more. The time runs while all machines are up
 * and the masters may balance. A crash suspends the invariant, because it makes the masters back off.
 */
import type { Invariant, Sight } from "./invariant.js";

export const LEADERS_RETURN_MS = 10_000;

export function m19({ system, ledger, fail }: Sight): Invariant {
  const restarted = new Set<number>();
  let hasCrashed = false;
  let calmSinceMs = 0;

  const check = (number: number): void => {
    const leaders = [...ledger.shards].map((shardId) => ({ shardId, leader: ledger.leaderOf(shardId) }));
    const countOf = (host: number): number => leaders.filter(({ leader }) => leader === host).length;
    for (const { shardId, leader } of leaders) {
      const isVoter = [...(ledger.newest(shardId)?.voters.values() ?? [])].includes(system.hostIdOf(number));
      if (!isVoter || leader === undefined || countOf(leader) - countOf(number) < 2) continue;
      const counts = system.hostMachines.map((machine) => countOf(machine.number));
      fail(`M19: host ${number} could lead shard ${shardId} after its restart, but the hosts lead ${counts} shards`);
    }
  };

  return {
    onCrash: (number) => {
      if (system.isMaster(number)) return;
      if (system.leader()?.master.reports.of(system.hostIdOf(number))?.stopping === true) restarted.add(number);
      else hasCrashed = true;
      calmSinceMs = system.world.nowMs;
    },
    sample: () => {
      if (hasCrashed || restarted.size === 0) return;
      const { nowMs } = system.world;
      const view = system.leader()?.master.loop.view();
      const mayBalance = view?.detector.mayPlan && !view.db.scheduler.paused && view.wallClockMs < view.balanceUntilMs;
      if (!mayBalance || system.deadSince.size + system.isolatedSince.size + system.unlinkedSince.size > 0)
        calmSinceMs = nowMs;
      if (nowMs - calmSinceMs < LEADERS_RETURN_MS) return;
      for (const number of restarted) check(number);
      restarted.clear();
    },
  };
}
