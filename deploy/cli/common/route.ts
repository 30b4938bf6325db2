/** Finds the hosts of a shard by asking the masters. */
import type { MasterClient, Route } from "../../../shared/client/index.js";

/** Returns a function that looks up the API addresses of the hosts that run a shard, the leader's first. */
export function createShardRouter(admin: MasterClient): Route {
  return async (shardId) => {
    const [shard, hosts] = await Promise.all([admin.shard(String(shardId)), admin.hosts()]);
    const replicas = [...shard.replicas].sort((a, b) => Number(b.isLeader) - Number(a.isLeader));
    const addresses = replicas.map((r) => hosts.find((h) => h.hostId === r.hostId)?.apiAddress ?? "");
    return addresses.filter((address) => address !== "");
  };
}
