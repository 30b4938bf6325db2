/** Injects faults and planned stops into simulated hosts with objects, one after the other, and records them. */
import type { SimCluster } from "./sim-cluster.js";

export const OBJECT_FAULTS = [
  "crash",
  "crashAll",
  "isolate",
  "cutOff",
  "transfer",
  "rollingRestart",
  "killedStop",
  "downtime",
] as const;
export type ObjectFault = (typeof OBJECT_FAULTS)[number];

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
  /** sim-splits.ts adds the splits. */
  readonly fault: ObjectFault | "split";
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
  pause(ms: number): Promise<void>;
  isolate(number: number): void;
  stop(number: number): Promise<void>;
  reopen(number: number): Promise<void>;
}

export class ObjectFaults {
  readonly incidents: Incident[] = [];
  /** The events in order, for the report. */
  readonly log: string[] = [];
  #downtimes = 0;
  readonly #objects: Hosts;
  readonly #shards: readonly number[];
  readonly #hooks: DowntimeHooks | undefined;

  constructor(objects: Hosts, shards: readonly number[], hooks?: DowntimeHooks) {
    this.#hooks = hooks;
    this.#objects = objects;
    this.#shards = shards;
  }

  /** Makes sure that a run meets the first fault of its list, when some work is under way. */
  async injectFirst([fault]: readonly ObjectFault[]): Promise<void> {
    await this.#objects.pause(600);
    if (fault !== undefined) await this.strike(fault);
  }

  /** Resolves when `running` is false and all hosts work again. */
  async inject(faults: readonly ObjectFault[], running: () => boolean): Promise<void> {
    const { random } = this.#objects.cluster.world;
    while (running()) {
      await this.#objects.pause(100 + random.int(500));
      const target = this.#drawTarget();
      await this.strike(faults[random.int(faults.length)] ?? "transfer", target);
    }
  }

  /** Resolves when the fault has ended. */
  async strike(fault: ObjectFault, { shardId, number } = this.#drawTarget()): Promise<void> {
    const objects = this.#objects;
    const { world, network } = objects.cluster;
    const { random } = world;
    if (fault === "downtime") await this.#hooks?.before();
    const fromMs = world.wallClockMs;
    this.#note(`${fault} ${number}`);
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
    else await this.#shutDown();
    this.#note(`end of ${fault}`);
    this.incidents.push({ fault, fromMs, toMs: world.wallClockMs });
    // Otherwise the next fault meets the overdue work.
    if (fault === "downtime" && this.#downtimes++ % 2 === 0) await objects.pause(CATCH_UP_MS);
  }

  /** The host of a leader, because that runs the commands and effects. */
  #drawTarget(): { readonly shardId: number; readonly number: number } {
    const { cluster } = this.#objects;
    const shardId = this.#shards[cluster.world.random.int(this.#shards.length)] ?? 1;
    const leader = cluster.leaderNow(shardId);
    return { shardId, number: leader === -1 ? cluster.world.random.int(HOSTS.length) : leader };
  }

  /** As a deployment does it: the next host stops when the last one is ready. */
  async #restartEach(first: number): Promise<void> {
    const objects = this.#objects;
    for (const offset of HOSTS) {
      const number = (first + offset) % HOSTS.length;
      for (const other of HOSTS) await objects.cluster.host(other).watchReadiness().whenReady;
      this.#note(`host ${number} stops`);
      await objects.stop(number);
      this.#note(`host ${number} has stopped`);
      await objects.pause(objects.cluster.world.random.int(200));
      await objects.reopen(number);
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
