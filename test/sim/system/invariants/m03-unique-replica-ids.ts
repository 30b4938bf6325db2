/**
 * M3: a replica id belongs to one shard and one host for ever. Two members of a shard are never on one host. A host
 * never runs two replicas of a shard, nor a replica id that belongs to another host.
 */
import type { HostId, ReplicaId, ShardId } from "../../../../shared/types/ids.js";
import { membersOf } from "../../../../shared/types/membership.js";
import { textOf } from "../ledger.js";
import type { Invariant, Sight } from "./invariant.js";

export function m3({ system, fail }: Sight): Invariant {
  const homes = new Map<ReplicaId, { readonly shardId: ShardId; readonly hostId: HostId }>();
  return {
    onMembership: ({ shardId, before, now }) => {
      const hosts = new Set<HostId>();
      for (const [replicaId, hostId] of membersOf(now)) {
        if (hosts.has(hostId)) fail(`M3: two members of shard ${shardId} on one host: ${textOf(now)}`);
        hosts.add(hostId);
        const home = homes.get(replicaId) ?? { shardId, hostId };
        homes.set(replicaId, home);
        if (home.shardId !== shardId || home.hostId !== hostId) {
          fail(`M3: replica ${replicaId} of shard ${home.shardId} on ${home.hostId} is in ${shardId} on ${hostId}`);
        }
        if (before?.removed.has(replicaId)) fail(`M3: replica ${replicaId} of shard ${shardId} is back`);
      }
    },
    sample: () => {
      for (const { number, host } of system.hostMachines) {
        const ids = new Map<ShardId, ReplicaId>();
        for (const { shardId, replicaId } of host?.getNodeHostInfo().logInfo ?? []) {
          const other = ids.get(shardId);
          if (other !== undefined) fail(`M3: host ${number} holds replicas ${other} and ${replicaId} of ${shardId}`);
          ids.set(shardId, replicaId);
          const home = homes.get(replicaId);
          if (home === undefined || system.numberOf(home.hostId) === number) continue;
          fail(`M3: host ${number} holds replica ${replicaId}, which is ${home.hostId}'s`);
        }
      }
    },
  };
}
