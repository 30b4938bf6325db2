/**
 * The process that runs the deployment, calls the shards beside the overloaded ones, and polls the masters. It is
 * separate from the overloading client, whose busy event loop would distort these latencies.
 */
import assert from "node:assert/strict";
import { FixedLoad, type Times } from "../steady/load.js";
import { serveParent } from "../workload/child.js";
import { deploy, PATIENT, type Site } from "../workload/deployment.js";
import { findRow } from "./rows.js";

const PROBES_PER_SECOND = 50;
const POLL_MS = 500;

export interface Observation {
  readonly addresses: readonly string[];
  /** The calls to the other shards since the previous observation. */
  readonly others: Times;
  /** The sum of the Raft terms of the other shards. */
  readonly terms: number;
  /** These two count from the start of the deployment. */
  readonly failingHosts: number;
  readonly newReplicas: number;
}

async function startObserving(site: Site, id: string): Promise<() => Promise<Observation>> {
  const { cluster, createKeyspace } = await deploy(site);
  const { control } = cluster;
  await createKeyspace("main", findRow(id).keyspace);
  const { account, client } = await createKeyspace("others", { shards: 3 });
  const otherIds = (await client.status()).map(({ shardId }) => shardId);
  const [failing, replicas] = [new Set<string>(), new Set<string>()];
  const poll = async (): Promise<number> => {
    const [hosts, shards] = await Promise.all([control.hosts(PATIENT), control.shards(PATIENT)]);
    for (const { hostId, state } of hosts) if (state === "failing") failing.add(hostId);
    for (const shard of shards)
      for (const { replicaId } of shard.replicas) replicas.add(`${shard.shardId}/${replicaId}`);
    return shards.reduce((sum, { shardId, leaderTerm }) => sum + (otherIds.includes(shardId) ? leaderTerm : 0), 0);
  };
  await poll();
  const initialReplicas = replicas.size;
  assert.ok(initialReplicas > 0);
  const addresses = cluster.hosts.map(({ apiAddress }) => apiAddress);
  // The spare host gives the masters a target for replacements. They balance replicas onto it only after five minutes.
  await cluster.startHosts(1);
  setInterval(poll, POLL_MS);
  let probes = 0;
  const load = new FixedLoad(PROBES_PER_SECOND, async () => void (await account(probes++ % 100).deposit(0)));
  return async () => {
    const [others, terms] = await Promise.all([load.take(), poll()]);
    return { addresses, others, terms, failingHosts: failing.size, newReplicas: replicas.size - initialReplicas };
  };
}

let observe: (() => Promise<Observation>) | undefined;

serveParent<{ readonly id: string }>(async ({ id }, site) => {
  observe ??= await startObserving(site, id);
  return await observe();
});
