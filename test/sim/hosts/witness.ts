/**
 * Seeded runs with a witness: chooses which runs have one, starts it, and checks it. The witness never leads, follows
 * to the end, and its host stores nothing that a client wrote, anywhere on its disk.
 */
import { type ClusterInfo, isOpError } from "../../../nodehost/index.js";
import { SimDirectory } from "../../../nodehost/testkit/files/sim-node.js";
import { seededRandom } from "../../../nodehost/testkit/seeded-random.js";
import { SHARD, type SimCluster, type SimMachine } from "./sim-cluster.js";

/** Voters run on the first hosts, the witness on the next one, and one more host is free. */
export interface Shape {
  readonly voters: number;
  readonly witness: boolean;
  readonly hosts: number;
}

/** Part of every value that clients write in a run with a witness, so that a search of the disk finds it. */
export const MARK = "written-by-a-client-";

const WITNESS_ID = 50;
const STREAM = 7_000_000;
/** Seeds below this have no witness, so that regression seeds keep reproducing the same runs. */
const FIRST_SEED = 10_000;
const POLL_MS = 50;

/**
 * From `FIRST_SEED` on, 35% of the seeds have a witness: with two voters, or with three for an even number of votes.
 */
export function drawShape(seed: number): Shape {
  const random = seededRandom(seed + STREAM);
  if (seed < FIRST_SEED || random.next() >= 0.35) return { voters: 3, witness: false, hosts: 4 };
  return random.next() < 0.7 ? { voters: 2, witness: true, hosts: 4 } : { voters: 3, witness: true, hosts: 5 };
}

export class WitnessWatch {
  readonly problems: string[] = [];
  /** Number of checks that found new commits while only one voter was running. */
  commitsBesideIt = 0;
  readonly #cluster: SimCluster;
  readonly #number: number;
  #commit = 0;

  constructor(cluster: SimCluster, shape: Shape) {
    this.#cluster = cluster;
    this.#number = shape.voters;
  }

  /** Adds the witness and starts it. From then on it restarts with its host. */
  async start(): Promise<void> {
    const { world } = this.#cluster;
    const { address } = this.#machine;
    // A new leader refuses changes until it has committed an entry in its term.
    for (let added = false; !added;) {
      const leader = this.#cluster.host(await this.#cluster.leader());
      const adding = leader.syncRequestAddWitness(SHARD, WITNESS_ID, address, 0);
      added = await world.until(adding.then(() => true, mayBeAskedAgain));
      if (!added) await world.run(50);
    }
    const config = {
      shardId: SHARD,
      replicaId: WITNESS_ID,
      isWitness: true,
      snapshotEntries: 40,
      compactionOverhead: 5,
    };
    await world.until(this.#cluster.host(this.#number).startReplica(new Map(), true, undefined, config));
    this.#poll();
  }

  /** True if the witness has caught up with the leader. */
  keepsUpWith(leader: ClusterInfo): boolean {
    const info = this.#info(this.#machine);
    return info?.role === "witness" && info.fault === "" && info.applied === leader.applied;
  }

  /** Call this once at the end: searches all files for client data. */
  finish(): void {
    const { machines } = this.#cluster;
    const holders = machines.filter(({ disk }) => fileWith(disk.image(), Buffer.from(MARK)) !== undefined);
    if (holders.length === 0) this.problems.push("nobody holds what clients wrote: this would find nothing");
    if (holders.includes(this.#machine)) {
      const where = fileWith(this.#machine.disk.image(), Buffer.from(MARK));
      this.problems.push(`the host of the witness holds what clients wrote, in ${where}`);
    }
  }

  get #machine(): SimMachine {
    return this.#cluster.machine(this.#number);
  }

  #info({ host }: SimMachine): ClusterInfo | undefined {
    return host?.getNodeHostInfo({ skipLogInfo: true }).clusterInfo.find((info) => info.shardId === SHARD);
  }

  #poll(): void {
    this.#cluster.env.timers.after(POLL_MS, () => {
      const infos = this.#cluster.machines.map((machine) => this.#info(machine));
      if (infos[this.#number]?.isLeader === true) this.problems.push("the witness leads");
      const voters = infos.filter((info) => info?.role === "voter");
      const leader = voters.find((info) => info?.isLeader === true);
      const commit = leader?.commit ?? this.#commit;
      if (voters.length === 1 && commit > this.#commit) this.commitsBesideIt += 1;
      this.#commit = commit;
      this.#poll();
    });
  }
}

/** Returns false if the request may be repeated; throws any other error. */
function mayBeAskedAgain(error: unknown): false {
  if (isOpError(error) && error.outcome === "rejected" && error.retryable) return false;
  throw error;
}

/** Path of a file that contains `bytes`. */
function fileWith(directory: SimDirectory, bytes: Buffer, at = ""): string | undefined {
  for (const [name, entry] of directory.names) {
    const path = `${at}/${name}`;
    if (entry instanceof SimDirectory) {
      const found = fileWith(entry, bytes, path);
      if (found !== undefined) return found;
    } else {
      const content = Buffer.alloc(entry.size);
      entry.read(content, 0);
      if (content.includes(bytes)) return path;
    }
  }
  return undefined;
}
