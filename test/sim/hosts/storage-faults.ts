/**
 * Faults of whole data directories: an older copy is restored, a directory is lost, or a copy runs in a second process.
 * The replica on such a directory must be refused and never take part again; then a replica with a new id replaces it.
 * The fault budget is one directory at a time, of one voter out of three, and the next one only when the shard has
 * recovered. An older copy can be recognized only after the peers have learned the newer state (docs/reference/guarantees.md), so
 * all other faults pause for that time and until the refusal.
 */
import type { Membership, NodeHost } from "../../../nodehost/index.js";
import { FRAME_HEADER_BYTES, FrameKind, FrameReader } from "../../../nodehost/transport/frame.js";
import { MessageDecoder } from "../../../nodehost/transport/message-codec.js";
import { LIMITS } from "../../../shared/limits.js";
import { HostMessageType } from "../../../shared/raft/message.js";
import type { Members } from "./members.js";
import { type MachineImage, SHARD, type SimCluster, type SimMachine } from "./sim-cluster.js";

export const STORAGE_FAULTS = ["staleDisk", "lostDisk", "cloneDisk"] as const;
export type StorageFault = (typeof STORAGE_FAULTS)[number];

const SPREAD_MS = LIMITS.peerBeatMs + LIMITS.peerSequenceLagMs + 500;
const REFUSED_WITHIN_MS = 20_000;
const STEP = { timeoutMs: 1_500 };

/** The parts of the nemesis that storage faults use. */
export interface StorageFaultsOptions {
  readonly cluster: SimCluster;
  readonly members: Members;
  /** Ends all other faults. */
  readonly calm: () => void;
  readonly note: (what: string) => void;
  readonly hostDied: (host: NodeHost | undefined) => void;
}

interface Victim {
  readonly machine: SimMachine;
  readonly replicaId: number;
}

export class StorageFaults {
  readonly #options: StorageFaultsOptions;
  readonly problems: string[] = [];
  /** Faults after which the directory was refused, as it must be. */
  readonly refused: StorageFault[] = [];
  /** While true, no other fault may begin. */
  paused = false;
  #victim: Victim | undefined;
  #work: Promise<void> | undefined;

  constructor(options: StorageFaultsOptions) {
    this.#options = options;
  }

  /** Begins the fault, unless another one is in progress. */
  strike(fault: StorageFault): void {
    if (this.#work !== undefined) return;
    this.#work = this.#run(fault)
      .catch((error: unknown) => {
        this.problems.push(`${fault}: ${error instanceof Error ? error.message : String(error)}`);
      })
      .finally(() => {
        this.paused = false;
        this.#victim = undefined;
        this.#work = undefined;
      });
  }

  /** Resolves when the shard has recovered. */
  async finish(): Promise<void> {
    await this.#work;
  }

  /** True if the present fault explains that this replica stops. */
  expects(machine: SimMachine, fault: string): boolean {
    const { spare } = this.#options.cluster;
    const struck = machine === this.#victim?.machine || machine === spare;
    return struck && fault.startsWith("refused: ");
  }

  async #run(fault: StorageFault): Promise<void> {
    const { random } = this.#options.cluster.world;
    const victim = this.#choose();
    if (victim === undefined) return;
    const { machine, replicaId } = victim;
    this.#options.note(`${fault} ${machine.number}: replica ${replicaId}`);
    const image = machine.image();
    const sequence = machine.logDb?.durableSequence() ?? 0;
    await this.#sleep(500 + random.int(1_500));
    if (!(await this.#quiet())) return;
    if ((machine.logDb?.durableSequence() ?? 0) <= sequence || this.#voterOn(machine) !== replicaId) return;
    if (fault === "cloneDisk") {
      await this.#clone(victim, image);
      return;
    }
    this.#victim = victim;
    if (fault === "staleDisk") await this.#age(victim, image);
    else await this.#lose(victim);
    this.#options.note(`host ${machine.number}: ${this.#faultOn(machine)}`);
    this.refused.push(fault);
    await this.#start(machine);
    this.paused = false;
    await this.#replace(victim);
  }

  /**
   * Restarts the host on an older copy of its disk, sometimes while the leader, which knows the newest state, is
   * unreachable.
   */
  async #age({ machine }: Victim, image: MachineImage): Promise<void> {
    const { cluster } = this.#options;
    const leader = cluster.leaderNow();
    this.#stop(machine);
    machine.restore(image);
    if (leader !== machine.number && this.#chance(0.4)) this.#isolate(cluster.machine(leader));
    await cluster.openHost(machine.number);
    await this.#whenRefused(machine);
    cluster.network.heal();
    if (this.#chance(0.5)) return;
    // The refusal is permanent, even when no host that knows the reason is reachable.
    this.#stop(machine);
    this.#isolate(machine);
    await cluster.openHost(machine.number);
    await this.#sleep(500);
    if (!this.#isRefused(machine)) this.problems.push(`host ${machine.number} has forgotten that it was refused`);
    cluster.network.heal();
  }

  /** Restarts the host on an empty directory, and starts its replica as if nothing had happened. */
  async #lose({ machine, replicaId }: Victim): Promise<void> {
    const { cluster } = this.#options;
    this.#stop(machine);
    machine.restore();
    const initial = cluster.members(3);
    const isInitial = initial.has(replicaId);
    if (isInitial) this.#listenTo(machine);
    const isAlone = this.#chance(0.5);
    if (isAlone) this.#isolate(machine);
    const host = await cluster.openHost(machine.number);
    const config = { shardId: SHARD, replicaId, snapshotEntries: 40, compactionOverhead: 5 };
    await host.startApp(isInitial ? initial : new Map(), !isInitial, cluster.appOf(machine.number), config);
    if (isAlone) await this.#sleep(500 + cluster.world.random.int(1_500));
    cluster.network.heal();
    await this.#whenRefused(machine);
    cluster.onBytes = undefined;
  }

  /**
   * Runs two processes on copies of one directory: either the original keeps running, or both start at the same time.
   */
  async #clone(victim: Victim, image: MachineImage): Promise<void> {
    const { cluster } = this.#options;
    const { machine, replicaId } = victim;
    const { spare } = cluster;
    const areTwins = this.#chance(0.5);
    if (areTwins) {
      this.#victim = victim;
      this.#stop(machine);
      spare.restore(machine.image());
      const numbers = this.#chance(0.5) ? [machine.number, spare.number] : [spare.number, machine.number];
      await Promise.all(numbers.map((number) => cluster.openHost(number)));
    } else {
      spare.restore(image);
      await cluster.openHost(spare.number);
    }
    await this.#when("a copy is refused", () => this.#isRefused(spare) || (areTwins && this.#isRefused(machine)));
    await this.#sleep(SPREAD_MS);
    this.refused.push("cloneDisk");
    this.#stop(spare);
    spare.restore();
    if (areTwins && this.#isRefused(machine)) {
      await this.#start(machine);
      this.paused = false;
      await this.#replace(victim);
    } else if (this.#faultOn(machine) !== "") {
      this.problems.push(`host ${machine.number} replica ${replicaId}, of which a copy ran: ${this.#faultOn(machine)}`);
    }
  }

  /** Reports every Raft message that a replica on a lost directory sends before it is refused. */
  #listenTo({ address }: SimMachine): void {
    const { cluster } = this.#options;
    const { crc32 } = cluster.env;
    const decoder = new MessageDecoder(crc32);
    const onFrame = (kind: number, frame: Uint8Array): boolean => {
      // A pulse is about hosts, not about replicas.
      if (kind !== FrameKind.Messages) return true;
      for (const message of decoder.decode(frame, FRAME_HEADER_BYTES)) {
        if (message.type < HostMessageType.IdentityQuery)
          this.problems.push(`${address} said a message of type ${message.type}`);
      }
      return true;
    };
    cluster.onBytes = (from, bytes) => {
      if (from === address) new FrameReader(crc32, { onFrame }, bytes.length).push(bytes);
    };
  }

  #isolate(machine: SimMachine): void {
    const { machines, network } = this.#options.cluster;
    const others = machines.map((m) => m.address).filter((address) => address !== machine.address);
    network.partition([machine.address], others);
  }

  /** Restarts the machine as a new host with an empty disk. */
  async #start(machine: SimMachine): Promise<void> {
    this.#stop(machine);
    machine.restore();
    await this.#options.cluster.openHost(machine.number);
  }

  #chance(rate: number): boolean {
    return this.#options.cluster.world.random.next() < rate;
  }

  #isRefused(machine: SimMachine): boolean {
    return this.#faultOn(machine).startsWith("refused: ");
  }

  #whenRefused(machine: SimMachine): Promise<void> {
    return this.#when(`host ${machine.number} is refused`, () => this.#isRefused(machine));
  }

  /**
   * Waits until other faults have ended, all hosts run, and they have told each other their log positions. Returns
   * false if that takes too long.
   */
  async #quiet(): Promise<boolean> {
    const { cluster, calm } = this.#options;
    this.paused = true;
    for (let tries = 0; tries < 20; tries++) {
      calm();
      await this.#sleep(SPREAD_MS);
      const isUp = (machine: SimMachine): boolean => machine.host !== undefined && machine.opening === undefined;
      if (cluster.machines.every(isUp) && cluster.leaderNow() !== -1) return true;
    }
    return false;
  }

  #choose(): Victim | undefined {
    const { machines, world } = this.#options.cluster;
    const first = world.random.int(machines.length);
    for (let i = 0; i < machines.length; i++) {
      const machine = machines[(first + i) % machines.length];
      const replicaId = machine === undefined ? undefined : this.#voterOn(machine);
      if (machine !== undefined && replicaId !== undefined) return { machine, replicaId };
    }
    return undefined;
  }

  /** The replica id of the voter on this machine, if the shard has three voters and one of them runs here. */
  #voterOn(machine: SimMachine): number | undefined {
    const voters = this.#membership()?.voters;
    if (voters?.size !== 3) return undefined;
    for (const [replicaId, target] of voters) {
      const runs = machine.host?.getNodeHostInfo().clusterInfo.some((info) => info.replicaId === replicaId);
      if (target === machine.address && runs === true) return replicaId;
    }
    return undefined;
  }

  #membership(): Membership | undefined {
    const { cluster } = this.#options;
    const at = cluster.leaderNow();
    if (at === -1) return undefined;
    return cluster
      .host(at)
      .getNodeHostInfo()
      .clusterInfo.find((info) => info.shardId === SHARD)?.membership;
  }

  #faultOn(machine: SimMachine): string {
    return machine.host?.getNodeHostInfo().clusterInfo.find((info) => info.shardId === SHARD)?.fault ?? "";
  }

  /** Replaces the member as a careful operator would: removes the old one, adds a new one. Repeats steps that fail. */
  async #replace({ replicaId }: Victim): Promise<void> {
    const { cluster, members, note } = this.#options;
    for (;;) {
      const at = cluster.leaderNow();
      const membership = this.#membership();
      try {
        if (at === -1 || membership === undefined) await this.#sleep(100);
        else if (membership.voters.has(replicaId)) {
          const { configChangeIndex } = membership;
          await members.inTime(cluster.host(at).syncRequestDeleteReplica(SHARD, replicaId, configChangeIndex, STEP));
          note(`removed ${replicaId}, which lost its directory`);
        } else if (membership.voters.size >= 3) return;
        else note(await members.replaceOne());
      } catch (error) {
        note(`replacing ${replicaId}: ${String(error)}`);
      }
      await this.#sleep(100);
    }
  }

  #stop(machine: SimMachine): void {
    const { cluster, hostDied } = this.#options;
    const { host } = machine;
    cluster.crash(machine.number);
    hostDied(host);
  }

  async #when(what: string, holds: () => boolean): Promise<void> {
    const { world } = this.#options.cluster;
    const endMs = world.nowMs + REFUSED_WITHIN_MS;
    while (!holds()) {
      if (world.nowMs > endMs) throw new Error(`did not happen: ${what}`);
      await this.#sleep(20);
    }
  }

  #sleep(forMs: number): Promise<void> {
    return new Promise((resolve) => {
      this.#options.cluster.env.timers.after(forMs, resolve);
    });
  }
}
