/**
 * Determines whether a deployment survives the loss of any one machine, and what it still lacks for that. The
 * assessment counts the voting members that are running now, not the configured number of members.
 */
import type {
  DetailedStatus,
  ManagedHost,
  ManagedKeyspace,
  ManagedShard,
  MasterClient,
} from "../../../../shared/client/index.js";
import { pluralize } from "../../../../shared/text/count.js";
import { FAULT_TOLERANT_VOTERS_MIN, machineOfAddress } from "./machines.js";

type Host = Pick<ManagedHost, "hostId" | "state" | "raftAddress" | "labels">;
type Shard = Pick<ManagedShard, "shardId" | "state" | "reason" | "voters"> & {
  readonly replicas: readonly Pick<ManagedShard["replicas"][number], "hostId" | "role" | "running">[];
};

/** The state of the deployment, as the leading master reports it. */
export interface DeploymentFacts {
  readonly masters: readonly Pick<DetailedStatus["masters"][number], "raftAddress" | "role" | "reachable">[];
  /**
   * Describes what the replacement of a lost master is waiting for. If spare masters are configured, it also describes
   * a pending addition of a master. Empty otherwise.
   */
  readonly replacement?: string;
  readonly hosts: readonly Host[];
  readonly shards: readonly Shard[];
  readonly keyspaces: readonly Pick<ManagedKeyspace, "name" | "shards">[];
}

/** How far a deployment is from surviving the loss of a machine. */
export interface FaultToleranceStatus {
  readonly complete: boolean;
  readonly masters: { readonly voting: number; readonly wanted: number };
  readonly shards: { readonly safe: number; readonly total: number };
  /** One sentence for each thing that is missing; empty if `complete` is true. */
  readonly waiting: readonly string[];
}

const SHARDS_SHOWN = 3;

/** Fetches the state of the deployment from the masters. Rejects if no master leads. */
export async function fetchDeploymentFacts(admin: MasterClient): Promise<DeploymentFacts> {
  const [hosts, shards, keyspaces] = await Promise.all([admin.hosts(), admin.shards(), admin.keyspaces()]);
  const { masters, replacement } = await admin.detailed.status();
  return { masters, replacement, hosts, shards: shards.filter(({ state }) => state !== "tombstoned"), keyspaces };
}

/** Returns the masters' machines on which no host is up. `listed` has the Raft addresses of the masters. */
export function findMasterMachinesWithNoHostUp(listed: readonly string[], hosts: readonly Host[]): string[] {
  const up = new Set(
    hosts.filter(({ state }) => state === "up").map(({ raftAddress }) => machineOfAddress(raftAddress)),
  );
  return listed.map(machineOfAddress).filter((machine) => !up.has(machine));
}

/**
 * Works out whether the deployment survives the loss of a machine, and what is missing. `listed` is the value of the
 * setting `masters`, a list of Raft addresses.
 */
export function assessFaultTolerance(listed: readonly string[], facts: DeploymentFacts): FaultToleranceStatus {
  const voting = facts.masters.filter(({ role, reachable }) => role === "voter" && reachable).length;
  const wanted = Math.max(FAULT_TOLERANT_VOTERS_MIN, listed.length, facts.masters.length);
  const hosts = new Map(facts.hosts.map((host) => [host.hostId, host]));
  const unsafe = facts.shards.flatMap((shard) => whyUnsafe(shard, hosts) ?? []);
  const missing = facts.keyspaces.flatMap(({ name, shards }) =>
    shards.filter(({ shardId }) => shardId === 0).map(({ reason }) => `keyspace ${name} lacks a shard: ${reason}`),
  );
  const shards = [...missing, ...unsafe];
  const more = shards.length > SHARDS_SHOWN ? [pluralize(shards.length - SHARDS_SHOWN, "more shard")] : [];
  const lacking = [...(voting < wanted ? whyFewMasters(listed, facts) : []), ...shards.slice(0, SHARDS_SHOWN), ...more];
  const absent = findMasterMachinesWithNoHostUp(listed, facts.hosts).map(
    (machine) => `no host is up on machine ${machine}`,
  );
  return {
    complete: lacking.length === 0,
    masters: { voting, wanted },
    shards: { safe: facts.shards.length - unsafe.length, total: facts.shards.length + missing.length },
    waiting: lacking.length === 0 ? [] : [...absent, ...lacking],
  };
}

function whyFewMasters(listed: readonly string[], { masters, replacement = "" }: DeploymentFacts): string[] {
  const strangers = listed.filter((address) => !masters.some(({ raftAddress }) => raftAddress === address));
  const reasons = strangers.map((address) => `master ${address} is not added yet`);
  for (const { raftAddress, role, reachable } of masters) {
    if (!reachable) reasons.push(`master ${raftAddress} does not answer`);
    else if (role !== "voter") reasons.push(`master ${raftAddress} is catching up`);
  }
  if (replacement !== "") reasons.push(replacement);
  return reasons.length > 0
    ? reasons
    : [
        `${FAULT_TOLERANT_VOTERS_MIN} masters are needed, and there ${masters.length === 1 ? "is" : "are"} only ${masters.length}`,
      ];
}

function whyUnsafe(shard: Shard, hosts: ReadonlyMap<string, Host>): string | undefined {
  const votes = shard.replicas.filter(({ role }) => role === "voter" || role === "witness");
  const machines = votes.flatMap(({ hostId, running }) => {
    const host = hosts.get(hostId);
    return running && host?.state === "up" ? [host.labels["machine"] || machineOfAddress(host.raftAddress)] : [];
  });
  const name = `shard ${shard.shardId}`;
  const vital = machines.find((lost) => 2 * machines.filter((machine) => machine !== lost).length <= votes.length);
  if (shard.state !== "healthy") return `${name} is ${shard.state}: ${shard.reason.split("\n")[0]}`;
  if (machines.length === 0) return `${name} has no voter that runs`;
  if (vital === undefined) return undefined;
  return `${name} needs machine ${vital}: ${machines.length} of ${pluralize(shard.voters, "voter runs", "voters run")}, on ${machines.join(", ")}`;
}

/** Formats the fault tolerance status as one line for the operator. */
export function formatFaultTolerance({ complete, masters, shards }: FaultToleranceStatus): string {
  const counts = `${masters.voting} of ${masters.wanted} masters vote, ${shards.safe} of ${pluralize(shards.total, "shard is", "shards are")} safe`;
  return `${complete ? "complete: any one machine may be lost" : "not complete"}; ${counts}`;
}
