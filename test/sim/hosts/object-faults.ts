/** Injects faults and planned stops into simulated hosts with objects, and records them. */
import type { SimCluster } from "./sim-cluster.js";

/** These follow each other, so that a quorum returns. */
export const HOST_FAULTS = [
  // One host loses power, or with `crashAll` all of them.
  "crash",
  "crashAll",
  // A host loses its network, with `cutOff` for longer than the lease of its attempts.
  "isolate",
  "cutOff",
  // A leadership moves.
  "transfer",
  // Each host stops as on SIGTERM, and the next one waits until all are ready.
  "rollingRestart",
  // A host loses power while it stops.
  "killedStop",
  // All hosts stop or crash, and start 12 to 24 hours later.
  "downtime",
  // Like `rollback`, a rolling restart to another version, with other faults between the hosts.
  "release",
  "rollback",
] as const;
/** The faults after `HOST_FAULTS` repeat beside them. object-run.ts carries out the last seven. */
export const OBJECT_FAULTS = [
  ...HOST_FAULTS,
  // The clock of one machine is 12 hours ahead. A stand-in for the masters tells a starting host the time.
  "clock",
  // One disk takes no more bytes.
  "fullDisk",
  // All hosts are told that one heap is full.
  "fullHeap",
  "split",
  // The keyspace is saved. The last backup is restored at the end, into shards without Raft or faults.
  "backup",
  // An import replaces an object whose effect may be under way.
  "import",
  // The change log is on, and two readers keep mirrors. Six of seven seeds above 100 have it.
  "feed",
  // An import with overdue timers is killed and repeated. Every seed above 100 has this and the next two.
  "recovery",
  // An import with `keepWork` changes objects that have open effects, asks and timers.
  "correction",
  // Calls with idempotency keys are repeated after their deadline, and their refused messages are retried.
  "webhook",
] as const;
export type ObjectFault = (typeof OBJECT_FAULTS)[number];

/** A proposal that a fault has lost is noticed within this time. */
export const RECOVERY_MS = 2_000;
/** These may strike between two restarts of a release. */
const BRIEF: readonly ObjectFault[] = ["crash", "isolate", "transfer", "killedStop"];
/** Faults that count as another one in pairs. */
const ALIKE: Partial<Record<ObjectFault, ObjectFault>> = { crashAll: "crash", killedStop: "crash", cutOff: "isolate" };
const FEATURES = OBJECT_FAULTS.filter(
  (one) =>
    !(one in ALIKE) && !["transfer", "rollingRestart", "feed", "recovery", "correction", "webhook"].includes(one),
);
export const PAIRS: readonly string[] = FEATURES.flatMap((a, at) => FEATURES.slice(at + 1).map((b) => `${a} + ${b}`));

/** Two features meet if one begins before the hosts have recovered from the other. */
export function pairsOf(incidents: readonly Incident[]): string[] {
  const pairs = incidents.flatMap((a) =>
    incidents
      .filter((b) => a.fromMs <= b.toMs + RECOVERY_MS && b.fromMs <= a.toMs + RECOVERY_MS)
      .map((b) => `${ALIKE[a.fault] ?? a.fault} + ${ALIKE[b.fault] ?? b.fault}`),
  );
  return pairs.filter((pair) => PAIRS.includes(pair));
}

const HOSTS = [0, 1, 2];
/** A downtime takes between one and two of these. */
export const DOWNTIME_MS = 12 * 3_600_000;
export const FIRST_CHILD = 101;
const CATCH_UP_MS = 1_500;

/** The replica of a shard on a host. As with masters, those of the shards that splits make have new ids. */
export function replicaIdOf(shardId: number, number: number): number {
  return (shardId < FIRST_CHILD ? 0 : 10 * shardId) + number + 1;
}

/** With times of day. */
export interface Incident {
  readonly fault: ObjectFault;
  readonly fromMs: number;
  readonly toMs: number;
}

/** Lets the clients of a run prepare for a downtime, and be the first callers after it. */
export interface DowntimeHooks {
  before(): Promise<void>;
  /** The time has jumped, and the hosts are about to start. */
  after(): void;
}

/** The part of `SimObjects` that faults need. */
interface Hosts {
  readonly cluster: SimCluster;
  readonly versions: number[];
  pause(ms: number): Promise<void>;
  isolate(number: number): void;
  stop(number: number): Promise<void>;
  reopen(number: number): Promise<void>;
}

interface Target {
  readonly shardId: number;
  readonly number: number;
}

export class ObjectFaults {
  readonly incidents: Incident[] = [];
  /** The events in order, for the report. */
  readonly log: string[] = [];
  #downtimes = 0;
  #fullHostId = "";
  /** The highest version of the application so far. */
  #newest = 1;
  readonly #objects: Hosts;
  readonly #shards: readonly number[];
  readonly #hooks: DowntimeHooks | undefined;

  constructor(objects: Hosts, shards: readonly number[], hooks?: DowntimeHooks) {
    this.#hooks = hooks;
    this.#objects = objects;
    this.#shards = shards;
  }

  /** Restarts all hosts at once if `crashes` says so, or if they lack the newest version, for which work may wait. */
  async end(crashes: boolean): Promise<void> {
    const { versions } = this.#objects;
    const isBehind = versions.some((version) => version < this.#newest);
    versions.fill(this.#newest);
    if (crashes || isBehind) await this.strike("crashAll");
  }

  async record(fault: ObjectFault, work: () => Promise<void>, what: string = fault): Promise<void> {
    const { world } = this.#objects.cluster;
    const fromMs = world.wallClockMs;
    this.#note(what);
    await work();
    this.#note(`end of ${fault}`);
    this.incidents.push({ fault, fromMs, toMs: world.wallClockMs });
  }

  /** Resolves when `running` is false and all hosts work again. */
  async inject(faults: readonly ObjectFault[], running: () => boolean): Promise<void> {
    const { random } = this.#objects.cluster.world;
    while (running()) {
      await this.#objects.pause(100 + random.int(500));
      const target = this.#drawTarget();
      await this.strike(faults[random.int(faults.length)] ?? "transfer", [], target);
    }
  }

  /** Resolves when the fault has ended. `others` are the faults of the run. */
  async strike(fault: ObjectFault, others: readonly ObjectFault[] = [], target = this.#drawTarget()): Promise<void> {
    if (fault === "downtime") await this.#hooks?.before();
    if (fault === "rollback" && this.#objects.versions[0] === 1) await this.strike("release", others);
    await this.record(fault, () => this.#carryOut(fault, others, target), `${fault} ${target.number}`);
    // Otherwise the next fault meets the overdue work.
    if (fault === "downtime" && this.#downtimes++ % 2 === 0) await this.#objects.pause(CATCH_UP_MS);
  }

  async #carryOut(fault: ObjectFault, others: readonly ObjectFault[], { shardId, number }: Target): Promise<void> {
    const objects = this.#objects;
    const { world, network } = objects.cluster;
    const { random } = world;
    if (fault === "crashAll") {
      for (const each of HOSTS) objects.cluster.crash(each);
      for (const each of HOSTS) await objects.reopen(each);
    } else if (fault === "crash" || fault === "killedStop") {
      if (fault === "killedStop") await Promise.race([objects.stop(number), objects.pause(random.int(150))]);
      objects.cluster.crash(number);
      await objects.pause(random.int(600));
      await objects.reopen(number);
    } else if (fault === "isolate" || fault === "cutOff") {
      objects.isolate(number);
      // A host that is cut off loses the lease of its attempts.
      await objects.pause((fault === "cutOff" ? 3_300 : 300) + random.int(900));
      network.heal();
    } else if (fault === "transfer")
      objects.cluster.host(number).requestLeaderTransfer(shardId, replicaIdOf(shardId, random.int(3)));
    else if (fault === "rollingRestart") await this.#restartEach(number);
    else if (fault === "downtime") await this.#shutDown();
    else if (fault === "release" || fault === "rollback") {
      const version = fault === "release" ? ++this.#newest : Math.min(...objects.versions) - 1;
      await this.#restartEach(
        number,
        version,
        BRIEF.filter((one) => others.includes(one)),
      );
      // The new version must get to write something, and the old one to refuse it.
      await objects.pause(2_000);
    } else {
      this.#afflict(fault, number, true);
      await objects.pause(300 + random.int(900));
      this.#afflict(fault, number, false);
    }
  }

  /** A full heap is the pulse with which a host tells of it. test/sim/hosts/heaps.integration.test.ts has the measurement. */
  #afflict(fault: ObjectFault, number: number, isOn: boolean): void {
    const { cluster } = this.#objects;
    const machine = cluster.machine(number);
    if (fault === "clock") machine.clockAheadMs = isOn ? DOWNTIME_MS : 0;
    else if (fault === "fullDisk") machine.disk.capacityBytes = isOn ? machine.disk.usedBytes : Number.MAX_SAFE_INTEGER;
    else {
      this.#fullHostId = (isOn && machine.host?.hostId) || this.#fullHostId;
      const hello = { hostId: this.#fullHostId, raftAddress: machine.address };
      for (const { host } of cluster.machines)
        host?.capacity.heap.onPulse(hello, { kind: "heap", isFull: isOn, liveBytes: 9, limitBytes: 10 });
    }
  }

  /** The host of a leader, because that runs the commands and effects. */
  #drawTarget(): Target {
    const { cluster } = this.#objects;
    const shardId = this.#shards[cluster.world.random.int(this.#shards.length)] ?? 1;
    const leader = cluster.leaderNow(shardId);
    return { shardId, number: leader === -1 ? cluster.world.random.int(HOSTS.length) : leader };
  }

  /** As a deployment does it: the next host stops when the last one is ready. */
  async #restartEach(first: number, version?: number, between: readonly ObjectFault[] = []): Promise<void> {
    const objects = this.#objects;
    for (const offset of HOSTS) {
      const number = (first + offset) % HOSTS.length;
      for (const other of HOSTS) await objects.cluster.host(other).watchReadiness().whenReady;
      this.#note(`host ${number} stops`);
      await objects.stop(number);
      this.#note(`host ${number} has stopped`);
      await objects.pause(objects.cluster.world.random.int(200));
      if (version !== undefined) objects.versions[number] = version;
      await objects.reopen(number);
      const fault = between[objects.cluster.world.random.int(3 * between.length + 1)];
      if (fault !== undefined) await this.strike(fault);
    }
  }

  /** All hosts stop or lose power at once, and start again many hours later. */
  async #shutDown(): Promise<void> {
    const objects = this.#objects;
    const { world } = objects.cluster;
    const isPlanned = world.random.int(2) === 0;
    await Promise.all(HOSTS.map((number) => (isPlanned ? objects.stop(number) : objects.cluster.crash(number))));
    world.skip(DOWNTIME_MS + world.random.int(DOWNTIME_MS));
    this.#note(`all hosts have ${isPlanned ? "stopped" : "crashed"}`);
    this.#hooks?.after();
    const start = async (number: number): Promise<void> => {
      await objects.pause(world.random.int(300));
      await objects.reopen(number);
    };
    await Promise.all(HOSTS.map(start));
  }

  #note(what: string): void {
    this.log.push(`${this.#objects.cluster.world.wallClockMs} ${what}`);
  }
}
