/** Finds the hosts of a shard by asking the masters, and chooses among them. */
import { HostClient, type MasterClient, type Route } from "../../../shared/client/index.js";
import { OpError } from "../../../shared/errors.js";
import type { CliContext } from "./call.js";

/** Once one replica has answered, the others get this long. A frozen host must not use up the command's timeout. */
const STRAGGLER_MS = 1_000;

/** Returns a function that looks up the API addresses of the hosts that run a shard, the leader's first. */
export function createShardRouter(admin: MasterClient): Route {
  return async (shardId) => {
    const [shard, hosts] = await Promise.all([admin.shard(String(shardId)), admin.hosts()]);
    const replicas = [...shard.replicas].sort((a, b) => Number(b.isLeader) - Number(a.isLeader));
    const addresses = replicas.map((r) => hosts.find((h) => h.hostId === r.hostId)?.apiAddress ?? "");
    return addresses.filter((address) => address !== "");
  };
}

/**
 * Returns the API address of one host that answers and has the shard's data: the leader's host, or else the host whose
 * replica has applied the most. It asks the hosts themselves, because the masters' last reports may be from dead hosts.
 */
export async function findLiveHost(
  { admin, access, timeoutMs }: Pick<CliContext, "admin" | "access" | "timeoutMs">,
  shardId: number,
): Promise<string> {
  const addresses = await createShardRouter(admin)(shardId);
  const stragglers = new AbortController();
  let timer: NodeJS.Timeout | undefined;
  const answers = await Promise.allSettled(
    addresses.map(async (address) => {
      const client = new HostClient(address, access);
      const info = await client.info({ timeoutMs, signal: stragglers.signal }).finally(() => client.close());
      const replica = info.clusterInfo.find((one) => one.shardId === shardId && one.role !== "witness");
      if (replica === undefined) return [];
      timer ??= setTimeout(() => stragglers.abort(), STRAGGLER_MS);
      return [{ address, isLeader: replica.isLeader, applied: replica.applied }];
    }),
  );
  clearTimeout(timer);
  const live = answers.flatMap((answer) => (answer.status === "fulfilled" ? answer.value : []));
  const [best] = live.sort((a, b) => Number(b.isLeader) - Number(a.isLeader) || b.applied - a.applied);
  if (best !== undefined) return best.address;
  const failure = answers.find((answer) => answer.status === "rejected");
  throw failure?.reason ?? new OpError("DL_ERR_SHARD_NOT_FOUND", `no host with an API runs shard ${shardId}`);
}
