/**
 * M28: once a host has enforced the limits of a shard, each replica of that shard that starts later enforces them from
 * its start, on any host and without masters. It holds as long as nobody removes limits, which no scenario does.
 */
import type { ShardId } from "../../../../shared/types/ids.js";
import type { Invariant, Sight } from "./invariant.js";

export function m28({ system, ledger, fail }: Sight): Invariant {
  /** The shards whose running replicas have all had a limiter at the same time. */
  const limited = new Set<ShardId>();
  return {
    sample: () => {
      if (limited.size === 0 && !system.leader()?.master.store.view().ownLimits.size) return;
      const hosts = system.hostMachines.flatMap(({ number }) => system.host(system.hostIdOf(number)) ?? []);
      for (const shardId of ledger.shards) {
        const running = hosts.filter((host) => host.machineOf(shardId) !== undefined);
        const open = running.find((host) => host.limiterOf(shardId) === undefined);
        if (open === undefined && running.length > 0) limited.add(shardId);
        if (open !== undefined && limited.has(shardId))
          fail(`M28: host ${open.hostId} runs shard ${shardId} without its limits`);
      }
    },
  };
}
