/**
 * The invariant for unhealthy hosts: once all other faults have ended, a shard with a working quorum serves again in
 * bounded time, although the state machine of one voter still hangs. Serving means that the host of the leader answers
 * a write, because clients go there.
 */
import { noOpSession } from "../../../nodehost/index.js";
import { kvPut, SHARD, type SimCluster } from "./sim-cluster.js";

/** Elections and restarts after the other faults, a stall of 3.5 s, and one attempt to hand over that fails. */
const BOUND_MS = 12_000;

/** Returns the violation, if there is one. */
export async function whyNotServed(cluster: SimCluster): Promise<string[]> {
  const { world } = cluster;
  for (const endMs = world.nowMs + BOUND_MS; world.nowMs < endMs; await world.run(50)) {
    const leader = cluster.leaderNow();
    if (leader === -1) continue;
    const request = cluster.host(leader).propose(noOpSession(SHARD), kvPut("served", "yes"), { timeoutMs: 500 });
    await world.when("the write ends", () => request.settled);
    if (request.outcome?.code === "completed") return [];
  }
  return [`the shard has not served for ${BOUND_MS} ms, while one state machine hangs`];
}
