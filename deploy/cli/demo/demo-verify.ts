/**
 * Verifies the deployment by asking the hosts instead of the masters: memberships, values read through every replica,
 * and state hashes.
 */

import { KvClient } from "../../../nodehost/apps/index.js";
import { HostClient } from "../../../shared/client/index.js";
import { errorText } from "../../../shared/errors.js";
import type { NodeHostInfo } from "../../../shared/types/host-report.js";
import type { ClusterInfo } from "../../../shared/types/replica-report.js";
import type { Deadline } from "../local/deadline.js";
import { ClusterFailure } from "../local/deadline.js";
import {
  checkShardWrites,
  compareHashes,
  parseAppendedValues,
  type ShardValuesFromHost,
  sumWriteCheckResults,
  type WriteCheckResult,
} from "./demo-check.js";
import { KEY_PREFIX, type ShardLedger } from "./demo-load.js";

const READ_TIMEOUT_MS = 5_000;
const READ_LIMIT_MS = 60_000;

/** Fetches the state of hosts directly from their APIs, and caches a client for each host. */
export class HostInfoFetcher {
  readonly #clients = new Map<string, HostClient>();

  /** Rejects if one of the hosts does not answer. */
  async infos(addresses: readonly string[]): Promise<NodeHostInfo[]> {
    return await Promise.all(addresses.map((address) => this.client(address).info({ timeoutMs: 3_000 })));
  }

  client(address: string): HostClient {
    return this.#clients.getOrInsertComputed(address, () => new HostClient(address));
  }

  close(): void {
    for (const client of this.#clients.values()) client.close();
    this.#clients.clear();
  }
}

/** A voter of a shard, with the host that runs it. */
export interface RunningVoter {
  readonly address: string;
  readonly hostId: string;
  readonly raftAddress: string;
  readonly replica: ClusterInfo;
}

/**
 * Returns the voters of a shard if it is fully replicated: there is a leader, its membership consists of exactly
 * `voters` voters, and each of them runs without fault on a host that answered. Otherwise returns the reason as a
 * string.
 */
export function votersIfFullyReplicated(
  shardId: number,
  voters: number,
  infos: readonly NodeHostInfo[],
): RunningVoter[] | string {
  const placed = infos.flatMap((info) =>
    info.clusterInfo
      .filter((replica) => replica.shardId === shardId)
      .map((replica) => ({ address: info.apiAddress, hostId: info.hostId, raftAddress: info.raftAddress, replica })),
  );
  const leader = placed.filter((one) => one.replica.isLeader).sort((a, b) => b.replica.term - a.replica.term)[0];
  const membership = leader?.replica.membership;
  if (membership === undefined) return `shard ${shardId} has no leader`;
  const others = membership.nonVotings.size + membership.witnesses.size;
  if (membership.voters.size !== voters || others > 0) {
    return `shard ${shardId} has ${membership.voters.size} voters and ${others} others`;
  }
  const found: RunningVoter[] = [];
  for (const [replicaId, target] of membership.voters) {
    const isIt = (p: RunningVoter): boolean => p.replica.replicaId === replicaId && p.replica.fault === "";
    const one = placed.find((p) => isIt(p) && (p.hostId === target || p.raftAddress === target));
    if (one === undefined) return `shard ${shardId}: voter ${replicaId} does not run on ${target}`;
    found.push(one);
  }
  return found;
}

/** Checks every write of every shard, through every host with a replica. */
export async function checkWrites(
  ledgers: readonly ShardLedger[],
  views: HostInfoFetcher,
  where: ReplicaLocator,
): Promise<WriteCheckResult> {
  const checks: WriteCheckResult[] = [];
  for (const ledger of ledgers) {
    const { shardId } = ledger;
    // The masters may move a replica at any time, so each attempt looks up the replicas again.
    const read = async (): Promise<ShardValuesFromHost[]> => {
      const addresses = await where.addressesOf(shardId);
      // The host that has acknowledged a write must not be its only witness.
      if (addresses.length < 2) throw new ClusterFailure(`shard ${shardId} cannot be read through two hosts`);
      return await Promise.all(addresses.map((address) => readShard(views.client(address), shardId)));
    };
    const what = `linearizable reads of shard ${shardId} through each replica`;
    checks.push(checkShardWrites(ledger, await where.limit.until(what, read, { limitMs: READ_LIMIT_MS })));
  }
  return sumWriteCheckResults(checks);
}

/** Tells `checkWrites` where a shard's replicas run, and how long it may keep trying to read them. */
export interface ReplicaLocator {
  readonly limit: Deadline;
  /** API addresses of the hosts that run the shard's replicas. */
  addressesOf(shardId: number): Promise<readonly string[]> | readonly string[];
}

/** Reads all keys of one shard linearizably, through one host. */
async function readShard(host: HostClient, shardId: number): Promise<ShardValuesFromHost> {
  const values = new Map<string, readonly number[]>();
  const entries = new KvClient(host, shardId).entries({ prefix: KEY_PREFIX, timeoutMs: READ_TIMEOUT_MS });
  const text = new TextDecoder();
  for await (const { key, value } of entries) values.set(text.decode(key), parseAppendedValues(text.decode(value)));
  return { address: host.address, values };
}

/**
 * True if the replicas of every shard have the same state hash at the same index. False as soon as two hashes differ at
 * one index, or if the replicas do not reach the same index in time.
 */
export async function waitAndCompareReplicaHashes(
  shardIds: readonly number[],
  views: HostInfoFetcher,
  options: ReplicaComparisonOptions,
): Promise<boolean> {
  let open = [...shardIds];
  const probe = async (): Promise<boolean | undefined> => {
    const infos = await views.infos(options.addresses());
    const states = open.map((shardId) => ({ shardId, state: hashState(shardId, options.voters, infos) }));
    const different = states.find(({ state }) => state === "different");
    if (different !== undefined) throw new ClusterFailure(`replicas of shard ${different.shardId} differ`);
    open = states.filter(({ state }) => state !== "equal").map(({ shardId }) => shardId);
    return open.length === 0 ? true : undefined;
  };
  try {
    return await options.limit.until("replicas at one index", probe, { limitMs: options.limitMs, everyMs: 100 });
  } catch (error) {
    options.problem(`${errorText(error)}; shards ${open.join(", ")}`);
    return false;
  }
}

/** Options of `waitAndCompareReplicaHashes`. */
export interface ReplicaComparisonOptions {
  readonly voters: number;
  readonly limit: Deadline;
  readonly limitMs: number;
  /** API addresses of all live hosts. */
  addresses(): readonly string[];
  /** Called with the reason if `waitAndCompareReplicaHashes` resolves to false. */
  problem(text: string): void;
}

function hashState(shardId: number, voters: number, infos: readonly NodeHostInfo[]): "equal" | "different" | "waiting" {
  const placed = votersIfFullyReplicated(shardId, voters, infos);
  if (typeof placed === "string") return "waiting";
  return compareHashes(placed.map(({ replica }) => replica.stateHash));
}
