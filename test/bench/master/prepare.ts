/**
 * Prepares the directories of masters that already know all hosts and shards, as after months of operation. Three
 * masters in this process write them, with the commands that hosts and operators would cause.
 */
import { join } from "node:path";
import type { MasterCommand, ShardToAdopt } from "../../../master/db/index.js";
import { type MasterMember, MasterStore } from "../../../master/members/index.js";
import { createRealEnv } from "../../../shared/env/real-env.js";
import { eventually } from "../../kit/wait.js";
import { APP, DEPLOYMENT, membershipOf, type Size } from "./layout.js";

const BATCH = 256;
/** High, because one process does the work of three masters, and a busy one must not cause elections. */
const RTT_MS = 500;
const SETTINGS = { electionTicks: 10, heartbeatTicks: 1, snapshotEntries: 10_000, compactionOverhead: 1_000 };

export interface PreparedMaster extends MasterMember {
  readonly dataDir: string;
  /** The Raft port; the other ports follow it. */
  readonly ports: number;
}

export async function prepareMasters(directory: string, ports: readonly number[], size: Size) {
  const masters: PreparedMaster[] = ports.map((port, at) => ({
    replicaId: at + 1,
    raftAddress: `127.0.0.1:${port}`,
    apiAddress: `127.0.0.1:${port + 1}`,
    dataDir: join(directory, `master-${at + 1}`),
    ports: port,
  }));
  const options = {
    env: createRealEnv(),
    deploymentId: DEPLOYMENT,
    members: masters,
    onChange: () => {},
    rttMs: RTT_MS,
  };
  const known = async () => undefined;
  const stores = await Promise.all(
    masters.map(({ raftAddress, dataDir }) => MasterStore.open({ ...options, known, raftAddress, dataDir })),
  );
  try {
    const leader = await eventually("a master leads", () => stores.find((store) => store.leadership().leading));
    await fill(leader, size);
    await eventually("all masters have all of it", () => {
      const { revision } = leader.view();
      return stores.every((store) => store.view().revision === revision) || undefined;
    });
  } finally {
    await Promise.all(stores.map((store) => store.close()));
  }
  return masters;
}

async function fill(leader: MasterStore, size: Size): Promise<void> {
  for (const command of fillCommands(size, Date.now())) await leader.commit(command);
}

/** The commands that register all shards in shard 0. */
export function* fillCommands(size: Size, atMs: number): Generator<MasterCommand> {
  yield { kind: "initDeployment", deploymentId: DEPLOYMENT, atMs };
  const sizes = { voters: 3, nonVotings: 0, witnesses: 0 };
  const spec = { name: "", app: APP, ...sizes, placement: [], settings: SETTINGS, region: "" };
  for (let first = 1; first <= size.shards; first += BATCH) {
    const count = Math.min(BATCH, size.shards + 1 - first);
    const entries: ShardToAdopt[] = Array.from({ length: count }, (_, i) => {
      return { shardId: first + i, spec, membership: membershipOf(size, first + i) };
    });
    yield { kind: "adoptShards", entries, highestShardId: size.shards, atMs };
  }
}
