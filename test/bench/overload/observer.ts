/**
 * The process that runs the deployment, calls the shards beside the overloaded ones, and polls the masters. It is
 * separate from the overloading client, whose busy event loop would distort these latencies.
 */
import assert from "node:assert/strict";
import { FixedLoad, type Times } from "../steady/load.js";
import { serveParent } from "../workload/child.js";
import { deploy, LONG_TIMEOUT, type Site } from "../workload/deployment.js";
import { findRow } from "./rows.js";

const PROBES_PER_SECOND = 50;
const POLL_MS = 500;

export interface Observation {
  readonly addresses: readonly string[];
  readonly httpPorts: readonly number[];
  /** How often `status` has named an overload since the previous observation. */
  readonly overloadNotes: number;
  /** The calls to the other shards since the previous observation. */
  readonly others: Times;
  /** The sum of the Raft terms of the other shards. */
  readonly terms: number;
  /** These three count from the start of the deployment. */
  readonly exitedHosts: number;
  readonly failingHosts: number;
  readonly newReplicas: number;
}

async function startObserving(site: Site, id: string): Promise<() => Promise<Observation>> {
  const { hosts: options, keyspace } = findRow(id);
  const { cluster, addresses, httpPorts, createKeyspace } = await deploy(site, options);
  const { control } = cluster;
  if (keyspace !== undefined) await createKeyspace("main", keyspace);
  const { account, client } = await createKeyspace("others", { shards: 3 });
  const otherIds = (await client.status()).map(({ shardId }) => shardId);
  const [failing, replicas] = [new Set<string>(), new Set<string>()];
  let notes = 0;
  const poll = async (): Promise<number> => {
    const [hosts, shards, status] = await Promise.all([
      control.hosts(LONG_TIMEOUT),
      control.shards(LONG_TIMEOUT),
      control.detailed.status(LONG_TIMEOUT),
    ]);
    if (status.overloadNotes?.length) notes += 1;
    for (const { hostId, state } of hosts) if (state === "failing") failing.add(hostId);
    for (const shard of shards)
      for (const { replicaId } of shard.replicas) replicas.add(`${shard.shardId}/${replicaId}`);
    return shards.reduce((sum, { shardId, leaderTerm }) => sum + (otherIds.includes(shardId) ? leaderTerm : 0), 0);
  };
  await poll();
  const initialReplicas = replicas.size;
  assert.ok(initialReplicas > 0);
  // The spare host gives the masters a target for replacements. They balance replicas onto it only after five minutes.
  await cluster.startHosts(1);
  setInterval(poll, POLL_MS);
  let probes = 0;
  const load = new FixedLoad(PROBES_PER_SECOND, async () => void (await account(probes++ % 100).deposit(0)));
  return async () => {
    const overloadNotes = notes;
    notes = 0;
    const [others, terms] = await Promise.all([load.take(), poll()]);
    const exitedHosts = cluster.hosts.length - cluster.liveHosts.length;
    const newReplicas = replicas.size - initialReplicas;
    return { addresses, httpPorts, overloadNotes, others, terms, exitedHosts, failingHosts: failing.size, newReplicas };
  };
}

let observe: (() => Promise<Observation>) | undefined;

serveParent<{ readonly id: string }>(async ({ id }, site) => {
  observe ??= await startObserving(site, id);
  return await observe();
});
