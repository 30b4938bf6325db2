/**
 * Injects faults and operator requests into a simulated system, drawn from its seed. Processes die and freeze, racks
 * fail, links and the broker fail, disks are lost, old requests arrive again, and the leading master dies at a chosen
 * step of its loop. A disk is lost only if every shard can spare it and the previously lost one has been replaced.
 */
import { LEADER_LOOP_STEPS, type LeaderLoopStep } from "../../../master/loop/index.js";
import { spreadFalseEvidence } from "../hosts/false-evidence.js";
import type { SimMachine } from "../hosts/sim-cluster.js";
import { AdminRequests } from "./admin-requests.js";
import type { SimKeyspace } from "./keyspace.js";
import type { Ledger } from "./ledger.js";
import type { Fault } from "./options.js";
import type { SimSystem } from "./system.js";
import type { Tap } from "./tap.js";

const OPENINGS: readonly Fault[] = ["longCrash", "longCrash", "lostDisk", "drain"];
const DURING_SPLITS: readonly Fault[] = ["crash", "crashAll", "killLeaderAtStep", "killLeaderAtStep", "stallLeader"];

export interface NemesisOptions {
  readonly system: SimSystem;
  readonly ledger: Ledger;
  readonly tap: Tap;
  readonly keyspace: SimKeyspace | undefined;
  readonly note: (what: string) => void;
  /** Ends the process of a machine as a power loss does. */
  readonly kill: (number: number) => void;
}

export class Nemesis {
  readonly #options: NemesisOptions;
  readonly #system: SimSystem;
  readonly #admin: AdminRequests;
  /** Number of times each fault happened. */
  readonly counts = new Map<Fault, number>();
  /** The machine that stays dead until the end of the run. */
  gone: number | undefined;
  /** The hosts that have been unhealthy. */
  readonly unhealthyHosts = new Set<number>();
  #running = true;
  #generation = 0;
  #killAt: LeaderLoopStep | undefined;
  /** The host that lost its disk, until no shard has a member whose data was on it. */
  #wiped: number | undefined;

  constructor(options: NemesisOptions) {
    this.#options = options;
    this.#system = options.system;
    this.#admin = new AdminRequests(options);
  }

  start(): void {
    const { options, world, cluster } = this.#system;
    spreadFalseEvidence(cluster, { seed: options.seed, everyMs: options.faultEveryMs }, () => this.#running);
    if (options.goneForever) this.#after(this.#pick(40) * options.rttMs, () => this.#bury());
    // Begins with a fault that needs a repair, so that the other faults happen during it.
    else this.#try(OPENINGS[world.random.int(OPENINGS.length)] ?? "longCrash");
    if (options.faults.includes("planner")) this.#try("planner");
    this.#next();
    if (this.#options.keyspace !== undefined) this.#nextSplit(this.#options.keyspace);
  }

  /** A split takes seconds and needs a healthy shard, so most get a fault of their own at a random step. */
  #nextSplit(keyspace: SimKeyspace): void {
    this.#after(this.#time(2, 20), () => {
      this.#nextSplit(keyspace);
      void keyspace.requestSplit().then((isTaken) => {
        const { faults } = this.#system.options;
        const fault = [...DURING_SPLITS, faults[this.#pick(faults.length)], "cancel" as const][this.#pick(9)];
        if (!isTaken || fault === undefined) return;
        this.#after(this.#time(0, 15), () => (fault === "cancel" ? keyspace.cancelSplit() : this.#try(fault)));
      });
    });
  }

  /** The host that is being drained. */
  get drained(): number | undefined {
    return this.#admin.drained;
  }

  /** Ends all faults and restarts every machine except the one that is permanently gone. */
  async stop(): Promise<void> {
    this.end();
    await this.#admin.calm();
    if (this.gone !== undefined) await this.#admin.acknowledge(this.gone);
  }

  /** Like `stop`, but no operator acts, and the machines in `dead` are not restarted either. */
  end(dead: ReadonlySet<number> = new Set()): void {
    this.#running = false;
    this.#generation += 1;
    this.#killAt = undefined;
    this.#note("calm");
    const system = this.#system;
    system.cluster.network.heal();
    this.#calmLinks();
    this.#calmBus();
    if (system.brokerDownSince !== undefined) this.#brokerUp();
    for (const { number } of system.cluster.machines) {
      system.relink(number);
      system.isolatedSince.delete(number);
      system.slowUntilMs.delete(number);
      system.cluster.machine(number).appFaults.clear();
      if (number !== this.gone && !dead.has(number)) system.start(number);
    }
  }

  /** Called by the loop of a master after each step; may kill the master there. */
  masterStep(number: number, step: LeaderLoopStep): void {
    if (this.#killAt !== step) return;
    this.#killAt = undefined;
    this.#note(`master ${number} dies after ${step}`);
    this.#crash(number, this.#time(5, 60));
  }

  #next(): void {
    const { random } = this.#system.world;
    this.#after(random.next() * 2 * this.#system.options.faultEveryMs, () => {
      const { faults } = this.#system.options;
      const fault = faults[random.int(faults.length)] ?? "crash";
      this.#try(fault);
      this.#next();
    });
  }

  #try(fault: Fault): void {
    if (this.#strike(fault)) this.counts.set(fault, (this.counts.get(fault) ?? 0) + 1);
  }

  /** Returns false if the fault is not possible at the moment. */
  #strike(fault: Fault): boolean {
    const system = this.#system;
    const { world, options } = system;
    const host = world.random.int(options.hosts);
    const forMs = this.#time(2, 60);
    this.#note(`${fault} ${host}`);
    switch (fault) {
      case "crash":
        return this.#crash(host, this.#time(1, 10));
      case "longCrash":
        return this.#crash(host, system.timing.downMs * (1 + 2 * world.random.next()));
      case "crashAll":
        for (const { number } of system.hostMachines) this.#crash(number, this.#time(1, 30));
        return true;
      case "rack":
        return this.#rack(host);
      case "stall":
        return system.freeze(host, forMs);
      case "isolate":
        return this.#isolate(host, forMs);
      case "split":
        return this.#split(forMs);
      case "badLinks":
        return this.#badLinks(forMs);
      case "lostDisk":
        return this.#loseDisk(host);
      case "sickHost":
        return this.#makeUnhealthy(host);
      case "slowDisk":
        system.slowUntilMs.set(host, world.nowMs + forMs);
        return true;
      default:
        return this.#strikeControl(fault, { host, forMs });
    }
  }

  #strikeControl(fault: Fault, { host, forMs }: { readonly host: number; readonly forMs: number }): boolean {
    const system = this.#system;
    const { world, options } = system;
    const master = options.hosts + world.random.int(options.masters);
    switch (fault) {
      case "brokerDown":
        return this.#brokerDown(world.random.next() < 0.3 ? 3 * system.timing.downMs : forMs);
      case "unlinkHost":
        return this.#unlink(host, forMs);
      case "badBus":
        return this.#badBus(forMs);
      case "lateRequest":
        return this.#lateRequest();
      case "killLeaderAtStep":
        this.#killAt = LEADER_LOOP_STEPS[world.random.int(LEADER_LOOP_STEPS.length)];
        return true;
      case "crashMaster":
        return this.#crash(master, forMs);
      case "stallLeader": {
        const leader = system.leader();
        return leader !== undefined && system.freeze(leader.number, this.#time(5, 100));
      }
      case "isolateMaster":
        return this.#isolate(master, forMs);
      case "unlinkMaster":
        return this.#unlink(master, forMs);
      default:
        return this.#admin.send(fault, host);
    }
  }

  #crash(number: number, backAfterMs: number): boolean {
    const system = this.#system;
    if (!system.isUp(number)) return false;
    this.#options.kill(number);
    this.#note(`machine ${number} is dead`);
    this.#after(backAfterMs, () => this.#bring(number));
    return true;
  }

  #bring(number: number): void {
    if (number === this.gone) return;
    this.#note(`machine ${number} starts`);
    this.#system.start(number);
  }

  /** A process ended with an error, and its supervisor starts it again. */
  failed({ number }: SimMachine, error: unknown): void {
    this.#note(`machine ${number} failed: ${String(error)}`);
    this.#system.cluster.env.timers.after(1, () => {
      this.#options.kill(number);
      this.#system.cluster.env.timers.after(this.#time(1, 5), () => this.#bring(number));
    });
  }

  #bury(): void {
    const { options, world } = this.#system;
    const number = world.random.int(options.hosts);
    if (this.#wiped !== undefined || !this.#canSpare(number)) return;
    this.gone = number;
    this.#note(`machine ${number} is gone for good`);
    this.#crash(number, 0);
  }

  #rack(host: number): boolean {
    const zone = this.#system.zoneOf(host);
    if (zone === "") return false;
    const forMs = this.#system.timing.downMs * (0.5 + 2 * this.#system.world.random.next());
    for (const { number } of this.#system.hostMachines)
      if (this.#system.zoneOf(number) === zone) this.#crash(number, forMs);
    return true;
  }

  /** Lasts until the process ends, or for up to six times `downMs`. */
  #makeUnhealthy(number: number): boolean {
    const { cluster, world, timing } = this.#system;
    const { appFaults, host } = cluster.machine(number);
    if (host === undefined || appFaults.updateMs > 0) return false;
    appFaults.updateMs = world.random.next() < 0.8 ? Number.POSITIVE_INFINITY : 800;
    this.unhealthyHosts.add(number);
    this.#after(6 * timing.downMs * world.random.next(), () => appFaults.clear());
    return true;
  }

  #isolate(number: number, forMs: number): boolean {
    const system = this.#system;
    const { network, machines } = system.cluster;
    const { address } = system.cluster.machine(number);
    const others = machines.map((m) => m.address).filter((other) => other !== address);
    const oneWay = system.world.random.next() < 0.3;
    if (oneWay) for (const other of others) network.block(address, other);
    else network.partition([address], others);
    system.isolatedSince.set(number, system.world.nowMs);
    this.#healAfter(forMs);
    return true;
  }

  #split(forMs: number): boolean {
    const system = this.#system;
    const { random, nowMs } = system.world;
    const side = system.cluster.machines.filter(() => random.next() < 0.5);
    const rest = system.cluster.machines.filter((machine) => !side.includes(machine));
    const addresses = (of: readonly SimMachine[]): string[] => of.map((machine) => machine.address);
    system.cluster.network.partition(addresses(side), addresses(rest));
    for (const { number } of side.length < rest.length ? side : rest) system.isolatedSince.set(number, nowMs);
    this.#healAfter(forMs);
    return true;
  }

  #healAfter(forMs: number): void {
    this.#after(forMs, () => {
      this.#system.cluster.network.heal();
      this.#system.isolatedSince.clear();
      this.#note("heal");
    });
  }

  #badLinks(forMs: number): boolean {
    const { world, cluster, options } = this.#system;
    const { random } = world;
    cluster.network.setKnobs({
      dropRate: random.next() * 0.1,
      duplicateRate: random.next() * 0.3,
      reorderRate: random.next() * 0.3,
      delayMaxMs: random.next() * 2 * options.rttMs,
    });
    this.#after(forMs, () => this.#calmLinks());
    return true;
  }

  #calmLinks(): void {
    const { cluster, options } = this.#system;
    cluster.network.setKnobs({ dropRate: 0, duplicateRate: 0, reorderRate: 0, delayMaxMs: options.rttMs / 4 });
  }

  #calmBus(): void {
    const { broker, options } = this.#system;
    broker.setFaults({ lossRate: 0, duplicateRate: 0, reorderRate: 0, maxDelayMs: options.rttMs / 4 });
  }

  #loseDisk(number: number): boolean {
    const system = this.#system;
    if (this.#wiped !== undefined && this.#holdsMember(this.#wiped)) return false;
    this.#wiped = undefined;
    if (!system.isUp(number) || this.gone !== undefined || !this.#canSpare(number)) return false;
    if (this.#isToBegin(number)) return false;
    this.#wiped = number;
    this.#crash(number, this.#time(2, 20));
    system.wipe(number);
    this.#note(`machine ${number} lost its disk`);
    return true;
  }

  #holdsMember(number: number): boolean {
    const hostId = this.#system.hostIdOf(number);
    for (const shardId of this.#options.ledger.shards) {
      const m = this.#options.ledger.newest(shardId);
      // Only members that do not run count: a member that joined after the disk loss has its data.
      for (const [id, target] of m === undefined ? [] : [...m.voters, ...m.witnesses]) {
        if (target === hostId && this.#options.ledger.stats(hostId, shardId, id) === undefined) return true;
      }
    }
    return false;
  }

  /**
   * True if a new shard that has not started yet needs this host for its first quorum; without it the shard would never
   * start.
   */
  #isToBegin(number: number): boolean {
    const { masters, wipedMs } = this.#system;
    const shards = [...masters.values()].flatMap(({ store }) => [...store.view().shards.values()]);
    return shards.some(({ confirmed, tombstone, bootstrap, createdAtMs }) => {
      if (confirmed !== undefined || tombstone) return false;
      const numbers = bootstrap.map(({ hostId }) => this.#system.numberOf(hostId));
      const left = numbers.filter((each) => each !== number && (wipedMs.get(each) ?? 0) < createdAtMs);
      return numbers.includes(number) && left.length < Math.floor(numbers.length / 2) + 1;
    });
  }

  /** True if every shard has a quorum without this machine that runs and holds all committed entries. */
  #canSpare(number: number): boolean {
    const { ledger } = this.#options;
    const hostId = this.#system.hostIdOf(number);
    for (const shardId of ledger.shards) {
      const m = ledger.newest(shardId);
      // An only voter may be moving there, and the promotion in flight would make this machine half of the quorum.
      if (m?.voters.size === 1 && [...m.nonVotings.values()].includes(hostId)) return false;
      if (m === undefined) continue;
      const voting = [...m.voters, ...m.witnesses];
      const others = new Map(voting.filter(([, target]) => target !== hostId));
      if (others.size === voting.length) continue;
      // The quorum of all present members, not only of the remaining ones: a resize in progress may enlarge it by one.
      if (ledger.caughtUp(shardId, others) < Math.floor(voting.length / 2) + 1) return false;
      if (m.witnesses.size > 0 && !ledger.hasVoterWithLongestLog(shardId, (at) => at !== hostId)) return false;
    }
    return true;
  }

  #brokerDown(forMs: number): boolean {
    const system = this.#system;
    if (system.brokerDownSince !== undefined) return false;
    system.brokerDownSince = system.world.nowMs;
    system.broker.down();
    this.#after(forMs, () => this.#brokerUp());
    return true;
  }

  #brokerUp(): void {
    this.#note("the broker is back");
    this.#system.broker.up();
    this.#system.brokerDownSince = undefined;
  }

  #unlink(number: number, forMs: number): boolean {
    const system = this.#system;
    if (!system.isUp(number) || system.unlinkedSince.has(number)) return false;
    system.unlink(number, system.world.random.next() < 0.5 ? { noticedAfterMs: forMs / 2 } : {});
    this.#after(forMs, () => system.relink(number));
    return true;
  }

  #badBus(forMs: number): boolean {
    const { broker, world, options } = this.#system;
    const { random } = world;
    broker.setFaults({
      lossRate: random.next() * 0.3,
      duplicateRate: random.next() * 0.3,
      reorderRate: random.next() * 0.3,
      maxDelayMs: random.next() * 20 * options.rttMs,
    });
    this.#after(forMs, () => this.#calmBus());
    return true;
  }

  /** Delivers an old request again, possibly one from a former leading master. */
  #lateRequest(): boolean {
    const { sent } = this.#options.tap;
    const old = sent[this.#pick(sent.length)];
    if (old === undefined || this.#system.brokerDownSince !== undefined) return false;
    this.#system.replay(old.subject, old.payload);
    return true;
  }

  #time(fromRtts: number, toRtts: number): number {
    return this.#system.options.rttMs * (fromRtts + this.#system.world.random.next() * (toRtts - fromRtts));
  }

  #pick(bound: number): number {
    return this.#system.world.random.int(bound);
  }

  #note(what: string): void {
    this.#options.note(what);
  }

  /** Calls later, unless all faults have ended by then. */
  #after(ms: number, call: () => void): void {
    const generation = this.#generation;
    this.#system.cluster.env.timers.after(ms, () => {
      if (this.#running && generation === this.#generation) call();
    });
  }
}
