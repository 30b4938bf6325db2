/**
 * Draws the options of a simulated system from its seed: size, timing, and the faults that it may meet. About half of
 * the fault classes are off in a run (swarm testing), so that frequent faults do not hide rare combinations.
 */
import { seededRandom } from "../../../nodehost/testkit/seeded-random.js";
import type { ObjectStorage } from "../../../shared/types/storage.js";

export const FAULTS = [
  // Hosts.
  "crash",
  "longCrash",
  "crashAll",
  "rack",
  "stall",
  "isolate",
  "split",
  "badLinks",
  "lostDisk",
  "slowDisk",
  // The control channel.
  "brokerDown",
  "unlinkHost",
  "badBus",
  "lateRequest",
  // Masters.
  "killLeaderAtStep",
  "crashMaster",
  "stallLeader",
  "isolateMaster",
  "unlinkMaster",
  // Operator requests.
  "drain",
  "resize",
  "createShard",
  "deleteShard",
  "maintenance",
  "move",
  "changeMany",
  "settings",
  "planner",
  // The state machines of one host hang or are slow.
  "sickHost",
] as const;
export type Fault = (typeof FAULTS)[number];

export interface SystemOptions {
  readonly seed: number;
  /** Number of hosts, 4 to 7. */
  readonly hosts: number;
  readonly masters: number;
  /** 0 = hosts have no zones. */
  readonly zones: number;
  /** The label `machine` of each host. Default: none. */
  readonly machineLabels?: readonly string[];
  /** Number of shards at the start. */
  readonly shards: number;
  /** Voters of each new shard. By default most have 3, and some have 1. */
  readonly voters?: number;
  /** Witnesses of each new shard. Default: 0. */
  readonly witnesses?: number;
  /** The share of new shards that get a witness, beside two, three or four voters. Default: 0. */
  readonly witnessShare?: number;
  readonly rttMs: number;
  readonly downAfterMs: number;
  /** Length of the phase with faults, in events: timers, deliveries, disk operations. */
  readonly events: number;
  readonly faults: readonly Fault[];
  /** Mean time between two faults. */
  readonly faultEveryMs: number;
  /** A member that lags by at most this many entries counts as caught up; small, so that the limit matters. */
  readonly catchUpEntries: number;
  readonly snapshotEntries: number;
  /** Replicas and leaders are moved for balance. Rare, because that needs a long time without other events. */
  readonly balance: boolean;
  /** One host dies permanently, in runs where another host can take its replicas. */
  readonly goneForever: boolean;
  /** The masters know two spare masters: one that does not exist, and the spare machine, which a scenario starts. */
  readonly spareMaster?: boolean;
  /** The setting `removeDownAfter`. Default: off. */
  readonly removeDownMs?: number;
  /** The limit of the heap of each host. Default: heaps are not known. */
  readonly heapBytes?: readonly number[];
  /** Default: shards are nearly empty, and disks unlimited. */
  readonly sizes?: SizeOptions;
  /** There is also a keyspace of objects with this storage, and its shards are split. */
  readonly keyspace?: ObjectStorage;
  /** The keyspace has a custom state machine instead of objects. */
  readonly isCustom?: boolean;
  /** After the phase with faults, some machines keep a permanent fault, and no operator acts (lasting.ts). */
  readonly isLasting?: boolean;
}

export interface SizeOptions {
  /** The first shards: their size on disk, and the part of it by which they grow with each byte that clients write. */
  readonly shards: readonly { readonly bytes: number; readonly growth: number }[];
  readonly hosts: readonly HostSize[];
  readonly copyBytesPerMs: number;
}

export interface HostSize {
  readonly diskBytes: number;
  readonly heapBytes: number;
  /** Before the faults begin, others fill this resource up to `share`. */
  readonly short: "disk" | "heap";
  readonly share: number;
}

/** Few other shards, so that the events of a run go to the splits. */
export function keyspaceOptions(seed: number): Partial<SystemOptions> {
  return { keyspace: seed % 2 === 0 ? "memory" : "disk", shards: 1 };
}

export function machineKeyspaceOptions(seed: number): Partial<SystemOptions> {
  return { ...keyspaceOptions(seed), isCustom: true };
}

const STREAM = 0x513a7e;
const UNHEALTHY_HOST_STREAM = 0x51c4;
const WITNESS_STREAM = 0x717e55;
/** Tests rely on the histories of the seeds up to this one. */
export const LAST_FIXED_SEED = 100;

/** Half of the seeds have witnesses. They are drawn from a stream of their own, so the others keep their histories. */
export function drawWitnesses(seed: number): Partial<SystemOptions> {
  const random = seededRandom(seed ^ WITNESS_STREAM);
  if (seed <= LAST_FIXED_SEED || random.next() < 0.5) return {};
  return { witnessShare: random.next() < 0.5 ? 0.5 : 1 };
}

export function drawOptions(seed: number, given: Partial<SystemOptions> = {}): SystemOptions {
  const random = seededRandom(seed ^ STREAM);
  const hosts = 4 + random.int(4);
  // The fault `sickHost` has a random stream of its own, so that the other draws of a seed do not depend on it.
  const hasUnhealthyHost = seededRandom(seed ^ UNHEALTHY_HOST_STREAM).next() < 0.3;
  const faults = FAULTS.filter((fault) => (fault === "sickHost" ? hasUnhealthyHost : random.next() < 0.5));
  const rttMs = 150 + 50 * random.int(3);
  return {
    seed,
    hosts,
    masters: 3,
    zones: random.next() < 0.5 ? 0 : 3,
    shards: 2 + random.int(7),
    rttMs,
    downAfterMs: 25 * rttMs,
    events: 10_000,
    faults: faults.length === 0 ? ["longCrash"] : faults,
    faultEveryMs: (4 + random.int(30)) * rttMs,
    catchUpEntries: [1, 5, 20][random.int(3)] ?? 5,
    snapshotEntries: [0, 20, 60][random.int(3)] ?? 0,
    balance: random.next() < 0.2,
    goneForever: hosts > 4 && random.next() < 0.3,
    ...given,
  };
}
