/**
 * Gives the shards of a simulated system sizes, and its hosts finite disks and heaps. The bytes are declared, not
 * stored, so that a seed with gigabytes costs little more than one without: a state machine says how large it is, a disk
 * counts that as used, and the snapshot of a large shard takes long to arrive.
 *
 * Every host could hold all shards. It is short of space while other programs fill its disk, or its application its
 * heap.
 */
import type { NodeHost } from "../../../nodehost/index.js";
import type { App } from "../../../nodehost/rsm/index.js";
import type { SimOperation } from "../../../nodehost/testkit/files/sim-disk.js";
import { seededRandom } from "../../../nodehost/testkit/seeded-random.js";
import type { DiskSpace } from "../../../shared/files/port.js";
import { reservedFreeBytes } from "../../../shared/types/disk-state.js";
import { MEMORY_USE, type MemoryReportingStateMachine } from "../../../shared/types/heap.js";
import type { ShardId } from "../../../shared/types/ids.js";
import { ESTIMATE_STATE_BYTES } from "../../../shared/types/storage.js";
import type { SimMachine } from "../hosts/sim-cluster.js";
import type { SimHeap } from "../hosts/sim-heap.js";
import type { HostSize, SizeOptions, SystemOptions } from "./options.js";

const GB = 1e9;
/** Bytes on disk for each byte in the heap. Real heaps of gigabytes would be collected too rarely for a short run. */
const DISK_PER_HEAP = 1_000;
/** A shard grows by this part of its first size at most. */
const GROWTH_MAX = 1 / 8;
/** The size of the shards that a run creates later. */
const NEW_SHARD = { bytes: 1e6, growth: 0 };
const STREAM = 0x512e5;

/** Half of the seeds have sizes. They are drawn from a stream of their own, so the other seeds keep their histories. */
export function drawSizes({ seed, hosts, downAfterMs }: SystemOptions): Partial<SystemOptions> {
  const random = seededRandom(seed ^ STREAM);
  if (random.next() < 0.5) return {};
  const between = (from: number, to: number): number => from + random.next() * (to - from);
  const shards = Array.from({ length: 4 + random.int(5) }, () => {
    return { bytes: Math.round(random.next() < 0.2 ? 1e6 : between(1, 8) * GB), growth: between(0, 2e-4) };
  });
  const largest = (1 + GROWTH_MAX) * Math.max(GB, ...shards.map(({ bytes }) => bytes));
  const all = shards.reduce((sum, { bytes }) => sum + (1 + GROWTH_MAX) * bytes, GB);
  const [shortPart, fullHost] = [[0, 0.5, 1][random.int(3)] ?? 0, random.int(hosts + 1)];
  const hostSizes = Array.from({ length: hosts }, (_, number): HostSize => {
    const short = random.next() < 0.5 ? "disk" : "heap";
    const full = short === "disk" ? 1 : 0.87;
    const share = number === fullHost ? full : random.next() < shortPart ? full - between(0.02, 0.2) : 0;
    const diskBytes = Math.round(between(1.5, 2) * (all + 2 * largest));
    return { diskBytes, heapBytes: Math.round((between(2.2, 2.7) * all) / DISK_PER_HEAP), short, share };
  });
  const sizes = { shards, hosts: hostSizes, copyBytesPerMs: largest / (between(0.1, 0.5) * downAfterMs) };
  return {
    sizes,
    shards: shards.length,
    zones: random.next() < 0.7 ? 3 : 0,
    heapBytes: hostSizes.map(({ heapBytes }) => heapBytes),
  };
}

/** Tells the host how much free space it has. Only a host on a real directory checks by itself. */
export function showDisk(host: NodeHost, { freeBytes, sizeBytes }: DiskSpace): void {
  const roomBytes = Math.max(0, freeBytes - reservedFreeBytes(sizeBytes));
  host.capacity.setDisk({ reserve: roomBytes > 0 ? "whole" : "inUse", roomBytes, logRoomBytes: roomBytes });
}

/** The declared bytes on one machine. */
class SimStore {
  /** The state machines that run. */
  readonly machines = new Map<ShardId, () => number>();
  /** The last size of each replica, which stays on the disk while the replica does not run. */
  readonly stored = new Map<ShardId, number>();
  /** Time until which a snapshot of the shard arrives. */
  readonly arrivesUntilMs = new Map<ShardId, number>();
  otherDiskBytes = 0;
  otherHeapBytes = 0;
}

export class SimSizes {
  readonly #options: SizeOptions;
  readonly #now: () => number;
  readonly #stores: readonly SimStore[];
  readonly #sizes = new Map<ShardId, number>();

  constructor(options: SizeOptions, now: () => number) {
    this.#options = options;
    this.#now = now;
    this.#stores = options.hosts.map(() => new SimStore());
  }

  /** The hosts that are short of free space for some time. */
  get shortHosts(): number[] {
    return this.#options.hosts.flatMap(({ share }, number) => (share > 0 ? number : []));
  }

  /** The largest size that a replica of the shard has had on disk. */
  bytesOf(shardId: ShardId): number {
    return this.#sizes.get(shardId) ?? 0;
  }

  /** What the replica of the shard takes on the disk of the machine now. */
  storedOn(number: number, shardId: ShardId): number {
    const store = this.#stores[number];
    if (store === undefined) return 0;
    const isArriving = (store.arrivesUntilMs.get(shardId) ?? 0) > this.#now();
    // A snapshot lies beside the state that is made from it.
    return isArriving ? 2 * this.bytesOf(shardId) : (store.stored.get(shardId) ?? 0);
  }

  /** Makes the machines of the app in a new process declare their sizes. */
  declaring(number: number, app: App, heap: SimHeap | undefined): App {
    const store = this.#stores[number];
    if (app.kind !== "concurrent" || store === undefined) throw new TypeError("only concurrent machines of hosts");
    store.machines.clear();
    if (heap !== undefined) heap.otherBytes += store.otherHeapBytes;
    const create: typeof app.create = (shardId, replicaId) => {
      const machine = app.create(shardId, replicaId);
      if (machine instanceof Promise) throw new TypeError("only machines that are created synchronously are supported");
      const realUse = (machine as MemoryReportingStateMachine)[MEMORY_USE]?.bind(machine);
      const realBytes = (): number => realUse?.().heapBytes ?? 0;
      const emptyBytes = realBytes();
      const { bytes, growth } = this.#options.shards[shardId - 1] ?? NEW_SHARD;
      const sizeOf = (): number => {
        const written = realBytes() - emptyBytes;
        const size = written === 0 ? 0 : Math.round(bytes * (1 + Math.min(GROWTH_MAX, growth * written)));
        if (size > this.bytesOf(shardId)) this.#sizes.set(shardId, size);
        return size;
      };
      store.machines.set(shardId, sizeOf);
      const use = () => ({ heapBytes: sizeOf() / DISK_PER_HEAP, gapBytes: 0, outsideBytes: 0 });
      return Object.assign(machine, { [ESTIMATE_STATE_BYTES]: sizeOf, [MEMORY_USE]: use });
    };
    return { ...app, create };
  }

  /** Makes the disk of a host count the declared bytes. The host learns of them with each of its reports. */
  mount(machine: SimMachine): void {
    const space = machine.disk.space.bind(machine.disk);
    machine.disk.space = async (path) => {
      await space(path);
      const declared = this.spaceOf(machine);
      if (machine.host !== undefined) showDisk(machine.host, declared);
      return declared;
    };
  }

  spaceOf({ number, disk, host, logDb }: SimMachine): DiskSpace {
    const [store, sizeBytes = 0] = [this.#stores[number], this.#options.hosts[number]?.diskBytes];
    if (store === undefined) throw new TypeError("only hosts have sizes");
    for (const [shardId, sizeOf] of store.machines)
      store.stored.set(shardId, sizeOf() || (store.stored.get(shardId) ?? 0));
    const present = host && logDb?.list().present.map(({ shardId }) => shardId);
    let usedBytes = disk.usedBytes + store.otherDiskBytes;
    for (const shardId of store.stored.keys()) {
      if (present?.includes(shardId) === false) store.stored.delete(shardId);
      else usedBytes += this.storedOn(number, shardId);
    }
    return { freeBytes: Math.max(0, sizeBytes - usedBytes), sizeBytes };
  }

  /** How long a disk operation takes because it stores an arriving snapshot; 0 for all others. */
  copyMs(number: number, { kind, path }: SimOperation, factor = 1): number {
    const [, digits] = (kind === "open" && /\/(\d+)-\d+\/[^/]+\.receiving-/.exec(path)) || [];
    if (digits === undefined) return 0;
    const forMs = (factor * this.bytesOf(Number(digits))) / this.#options.copyBytesPerMs;
    this.#stores[number]?.arrivesUntilMs.set(Number(digits), this.#now() + forMs);
    return forMs;
  }

  /** Others take so much of the host's disk or heap that its drawn share is used. */
  fill(machine: SimMachine, heap: SimHeap | undefined): void {
    const [store, size] = [this.#stores[machine.number], this.#options.hosts[machine.number]];
    if (store === undefined || size === undefined || heap === undefined) return;
    const { freeBytes, sizeBytes } = this.spaceOf(machine);
    if (size.short === "disk") store.otherDiskBytes = Math.max(0, Math.round(freeBytes - (1 - size.share) * sizeBytes));
    else store.otherHeapBytes = Math.max(0, size.share * size.heapBytes - heap.liveBytes);
    heap.otherBytes += store.otherHeapBytes;
    heap.collect();
  }

  /** Undoes `fill`. */
  free(number: number, heap: SimHeap | undefined): void {
    const store = this.#stores[number];
    if (store === undefined) return;
    if (heap !== undefined) heap.otherBytes -= store.otherHeapBytes;
    heap?.collect();
    store.otherDiskBytes = 0;
    store.otherHeapBytes = 0;
  }
}
