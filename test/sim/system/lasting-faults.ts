/**
 * Faults that never end, and the choice of the machines that get them. The other machines are the healthy core: a
 * majority of the masters, and so many hosts that the faulty ones are no large outage.
 */
import { encodeKvQuery, encodeKvText } from "../../../nodehost/apps/index.js";
import { seededRandom } from "../../../nodehost/testkit/seeded-random.js";
import { isOpError } from "../../../shared/errors.js";
import type { Ledger } from "./ledger.js";
import { LAST_FIXED_SEED } from "./options.js";
import type { SimSystem } from "./system.js";

/** These alternate between `wellMs` without the fault and `illMs` with it. */
const PERIODIC = ["crashLoop", "freezes", "flappingLink", "flappingBus"] as const;
const STEADY = ["dead", "deaf", "mute", "noBus", "noSubscription", "slowDisk"] as const;
const OF_HOSTS = ["crashLoop", "freezes", "thinLine", "thinLine", "crashesInCopies", "stalled", "damaged"] as const;
/** The host loses only NATS, or only the other hosts. */
const PARTIAL = ["noBus", "noBus", "noSubscription", "noPeers"] as const;
const PARTIAL_STREAM = 0x9a27;

export type Lasting =
  | { readonly kind: (typeof PERIODIC)[number]; readonly wellMs: number; readonly illMs: number }
  /** `deaf`: no Raft message reaches the machine. `mute`: none leaves it. */
  | { readonly kind: "dead" | "deaf" | "mute" | "noBus" | "noSubscription" | "crashesInCopies" | "stalled" }
  /** The host reaches the masters and NATS, but no other host. */
  | { readonly kind: "noPeers" }
  /** The replicas that the host has at first. Those that it gets later are healthy. */
  | { readonly kind: "damaged" }
  | { readonly kind: "slowDisk"; readonly rtts: number }
  | { readonly kind: "thinLine"; readonly bytesPerSecond: number };

export type LastingByMachine = ReadonlyMap<number, Lasting>;

/** The part of a run that the faults act on. */
export interface FaultyRun {
  readonly system: SimSystem;
  readonly ledger: Ledger;
  readonly nemesis: { readonly gone: number | undefined };
  note(what: string): void;
  kill(number: number): void;
}

/** The arrival of a declared size takes this many times as long behind a slow link. */
const SLOW_LINK_FACTOR = 1_000;
const SETS_TRIED = 4;

/** True if the fault leaves the host's replicas working, so that they count towards their quorums. */
export function affectsOnlyBus(fault: Lasting | undefined): boolean {
  return fault?.kind === "noBus" || fault?.kind === "noSubscription";
}

/** A third of the seeds have partial partitions. They use a stream of their own, so the others keep their histories. */
function hasPartialFaults({ options: { seed } }: SimSystem): boolean {
  return seed > LAST_FIXED_SEED && seededRandom(seed ^ PARTIAL_STREAM).next() < 1 / 3;
}

/** Tries a few sets of hosts, and takes the one with which the promise covers the most shards that need a repair. */
export function drawLasting({ system, nemesis, ledger }: FaultyRun): Map<number, Lasting> {
  const { random } = system.world;
  const { hosts, masters } = system.options;
  const isPartial = hasPartialFaults(system);
  const worthOf = (faults: LastingByMachine): number =>
    [...ledger.shards].filter((shardId) => {
      const voters = [...(ledger.newest(shardId)?.voters.values() ?? [])];
      const found = voters.flatMap((hostId) => faults.get(system.numberOf(hostId)) ?? []);
      const faulty = found.filter((fault) => !(isPartial && affectsOnlyBus(fault))).length;
      return faulty > 0 && 2 * faulty < voters.length && (!isPartial || faulty < found.length);
    }).length;
  const count = 1 + Math.min(random.int(4) + Number(isPartial), Math.ceil(hosts / 2) - 2);
  const sets = Array.from({ length: SETS_TRIED }, () => drawHosts(system, count, nemesis.gone));
  const [faults = new Map<number, Lasting>()] = sets.sort((a, b) => worthOf(b) - worthOf(a));
  if (random.next() < 0.5) return faults;
  const master = (random.next() < 0.7 ? system.leader()?.number : undefined) ?? hosts + random.int(masters);
  return faults.set(master, drawFault(system, [...PERIODIC, ...STEADY]));
}

function drawHosts(system: SimSystem, count: number, gone: number | undefined): Map<number, Lasting> {
  const { random } = system.world;
  const ranked = system.hostMachines.map(({ number }) => ({ number, rank: number === gone ? -1 : random.next() }));
  const faults = new Map<number, Lasting>();
  for (const { number } of ranked.sort((a, b) => a.rank - b.rank).slice(0, count)) {
    // Beside a dead host, the other faulty ones are tried as the targets of its repairs.
    const isDead = number === gone || (count > 1 && faults.size === 0 && random.next() < 0.5);
    const isPartial = hasPartialFaults(system) && faults.size === count - 1;
    const kinds = isPartial ? PARTIAL : [...PERIODIC, ...STEADY, ...OF_HOSTS];
    faults.set(number, isDead ? { kind: "dead" } : drawFault(system, kinds));
  }
  return faults;
}

function drawFault({ world: { random }, timing }: SimSystem, kinds: readonly Lasting["kind"][]): Lasting {
  const kind = kinds[random.int(kinds.length)] ?? "dead";
  // Each factor is equally likely, so periods fall on both sides of every timeout.
  const between = (from: number, to: number): number => Math.round(from * (to / from) ** random.next());
  const { downMs } = timing;
  switch (kind) {
    case "crashLoop":
    case "freezes":
    case "flappingLink":
    case "flappingBus":
      return { kind, wellMs: between(downMs / 20, 2 * downMs), illMs: between(downMs / 20, 2 * downMs) };
    case "slowDisk":
      return { kind, rtts: between(2, 40) };
    case "thinLine":
      return { kind, bytesPerSecond: between(500, 20_000) };
    default:
      return { kind };
  }
}

export class LastingFaults {
  readonly #run: FaultyRun;
  readonly #system: SimSystem;

  constructor(run: FaultyRun) {
    this.#run = run;
    this.#system = run.system;
  }

  begin(number: number, fault: Lasting): void {
    const system = this.#system;
    this.#run.note(`machine ${number} keeps ${JSON.stringify(fault)}`);
    if ("wellMs" in fault) this.#alternate(number, fault);
    else if (fault.kind === "deaf" || fault.kind === "mute") this.#cut(number, fault.kind);
    else if (fault.kind === "noPeers") this.#cutFromHosts(number);
    else if (fault.kind === "damaged") this.#damage(number);
    else if (fault.kind === "noSubscription") system.broker.denySubscriptions(system.busNameOf(number) ?? "");
    else if (fault.kind === "slowDisk") {
      system.slowRtts.set(number, fault.rtts);
      system.slowUntilMs.set(number, Number.POSITIVE_INFINITY);
    } else if (fault.kind === "thinLine") {
      system.copyFactors.set(number, SLOW_LINK_FACTOR);
      system.cluster.network.throttle(system.cluster.machine(number).address, fault.bytesPerSecond);
    } else {
      // Repeated, because a process that starts again would be rid of the fault.
      this.#renew(number, fault.kind);
      system.cluster.env.timers.every(system.options.rttMs, () => this.#renew(number, fault.kind));
    }
  }

  #renew(number: number, kind: Lasting["kind"]): void {
    const system = this.#system;
    if (!system.isUp(number)) return;
    if (kind === "dead") this.#run.kill(number);
    else if (kind === "noBus") system.unlink(number);
    else if (kind === "crashesInCopies") this.#crashInCopy(number);
    else if (kind === "stalled") system.cluster.machine(number).appFaults.updateMs = Number.POSITIVE_INFINITY;
  }

  /** The reads stand for the background check, which finds the damage before a client or a copy does. */
  #damage(number: number): void {
    const { cluster, timing } = this.#system;
    const machine = cluster.machine(number);
    const shardIds = [...this.#run.ledger.shards];
    for (const shardId of shardIds) machine.appFaults.damage(shardId);
    cluster.env.timers.every(timing.downMs, () => {
      for (const shardId of shardIds) {
        try {
          machine.host?.staleRead(shardId, encodeKvQuery({ op: "get", key: encodeKvText("x") }));
        } catch (error) {
          if (!isOpError(error)) throw error;
        }
      }
    });
  }

  #alternate(number: number, fault: Extract<Lasting, { readonly wellMs: number }>): void {
    const { timers } = this.#system.cluster.env;
    this.#run.note(`${fault.kind} ${number}`);
    const end = this.#strike(number, fault);
    timers.after(fault.illMs, end);
    timers.after(fault.illMs + fault.wellMs, () => this.#alternate(number, fault));
  }

  /** Returns the function that ends this occurrence. */
  #strike(number: number, { kind, illMs }: Extract<Lasting, { readonly wellMs: number }>): () => void {
    const system = this.#system;
    switch (kind) {
      case "crashLoop":
        this.#run.kill(number);
        return () => system.start(number);
      case "freezes":
        system.freeze(number, illMs);
        return () => {};
      case "flappingLink":
        this.#cut(number, "deaf");
        this.#cut(number, "mute");
        return () => this.#heal(number);
      case "flappingBus":
        system.unlink(number);
        return () => system.relink(number);
    }
  }

  #peersOf(number: number): string[] {
    return this.#system.cluster.machines.flatMap((other) => (other.number === number ? [] : other.address));
  }

  #cut(number: number, direction: "deaf" | "mute"): void {
    const { cluster, isolatedSince, world } = this.#system;
    const { address } = cluster.machine(number);
    for (const peer of this.#peersOf(number)) {
      if (direction === "deaf") cluster.network.block(peer, address);
      else cluster.network.block(address, peer);
    }
    isolatedSince.set(number, world.nowMs);
  }

  #cutFromHosts(number: number): void {
    const { cluster, hostMachines, isolatedSince, world } = this.#system;
    const others = hostMachines.flatMap((other) => (other.number === number ? [] : other.address));
    cluster.network.partition([cluster.machine(number).address], others);
    isolatedSince.set(number, world.nowMs);
  }

  /** The links to another machine with a link fault stay cut. */
  #heal(number: number): void {
    const { cluster, isolatedSince } = this.#system;
    const { address } = cluster.machine(number);
    isolatedSince.delete(number);
    for (const other of cluster.machines.filter((machine) => !isolatedSince.has(machine.number))) {
      cluster.network.unblock(address, other.address);
      cluster.network.unblock(other.address, address);
    }
  }

  /** The process dies whenever it has a replica that waits for its first data, and starts again soon after. */
  #crashInCopy(number: number): void {
    const system = this.#system;
    const rows = system.cluster.machine(number).host?.getNodeHostInfo({ skipLogInfo: true, skipStateHash: true });
    if (rows?.clusterInfo.some(({ pending }) => pending) !== true) return;
    this.#run.note(`machine ${number} dies in a copy`);
    this.#run.kill(number);
    system.cluster.env.timers.after(system.timing.reportIntervalMs, () => system.start(number));
  }
}
