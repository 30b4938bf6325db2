/**
 * M22: no master asks for a joint configuration below feature level 10, and none reaches a host of an older version.
 * Such a host would count a different quorum than its peers.
 */
import { textOf } from "../ledger.js";
import { textOfRequest } from "../tap.js";
import type { Invariant, Sight } from "./invariant.js";

export const JOINT_LEVEL = 10;

export function m22({ system, fail }: Sight): Invariant {
  const checkOlderHosts = (): void => {
    for (const number of system.olderHosts) {
      const info = system.cluster.machine(number).host?.getNodeHostInfo({ skipLogInfo: true, skipStateHash: true });
      for (const { shardId, membership } of info?.clusterInfo ?? []) {
        if (membership?.joint !== undefined)
          fail(`M22: old host ${number} has ${textOf(membership)} of shard ${shardId}`);
      }
    }
  };
  return {
    sample: checkOlderHosts,
    onMembership: checkOlderHosts,
    onRequest: ({ master, request }) => {
      const { action, fence } = request;
      if (!("replaces" in action) || action.replaces === undefined) return;
      const level = system.masters.get(master)?.store.featureLevel ?? JOINT_LEVEL;
      if (level < JOINT_LEVEL) fail(`M22: ${textOfRequest(request)} at feature level ${level}`);
      const host = system.host(fence.hostId);
      if (
        system.olderHosts.has(system.numberOf(fence.hostId)) &&
        host?.identity.incarnation.counter === fence.incarnation
      )
        fail(`M22: ${textOfRequest(request)} goes to an old host`);
    },
    onMasterMembership: (membership) => {
      const level = Math.max(...[...system.masters.values()].map(({ store }) => store.featureLevel));
      if (membership.joint !== undefined && level < JOINT_LEVEL)
        fail(`M22: the masters have ${textOf(membership)} at feature level ${level}`);
    },
  };
}
