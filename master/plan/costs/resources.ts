/**
 * Defines the resources of a host: its disks and its heap. The definition of a resource says how much a host uses,
 * where the thresholds (`CapacityThresholdName`) are, and how much a replica needs. capacity-tracker.ts does the arithmetic for
 * all resources.
 *
 * Invariant: the thresholds are ordered `balance` < `relief` < `repair`. An optional move fills a host only up to
 * `balance`, or up to `relief` if the move spreads a shard better. Replicas are moved off a host only above `relief`.
 * So an optional move never forces another move, and a replica that was moved off a nearly full host does not move
 * back.
 */

import { reservedFreeBytes } from "../../../shared/types/disk-state.js";
import { HEAP_USE_THRESHOLDS, heapUseText } from "../../../shared/types/heap.js";
import type { HostLoad } from "../../../shared/types/host-report.js";
import type { ClusterInfo } from "../../../shared/types/replica-report.js";
import { storageOfApp } from "../../../shared/types/storage.js";

/**
 * A threshold for the use of a resource:
 * - balance: an optional move, such as one for balancing, may fill its target host up to here.
 * - relief: above it, replicas are moved away. A move that spreads a shard's replicas better may fill a host up to
 *   here.
 * - repair: the limit for repairs and drains, and for the peak usage during every automatic transfer.
 * - admin: above it, an admin request is refused. Between `repair` and this threshold, the request gets a warning.
 */
export type CapacityThresholdName = "balance" | "relief" | "repair" | "admin";
export type HostResourceName = "disk" | "heap";

/** How much of one resource a host uses, according to its report. */
export interface HostResourceUsage {
  /** The bytes in use, including those used by other programs or by the application. */
  readonly usedBytes: number;
  readonly limitBytes: number;
  /** Shards use at most this much of `usedBytes`. */
  readonly dataBytes: number;
  /**
   * The bytes that any replica frees when it leaves, in addition to its own size. For a disk, this is the size of the
   * host's log (`diskUsedBytes`) divided by the number of replicas on the host. For the heap it is 0.
   */
  readonly overheadBytes: number;
  /** True if the host refuses writes because it has run out of the resource. */
  readonly isFull: boolean;
  /** A warning for operators if the resource is full or nearly full; otherwise empty. */
  readonly warning: string;
}

/** How much of a resource a replica uses after its transfer, and at the peak during the transfer. */
export interface ReplicaResourceNeed {
  readonly restBytes: number;
  readonly peakBytes: number;
}

/** A resource of hosts that replicas use up: a disk, or the heap. */
export interface HostResource {
  readonly name: HostResourceName;
  /** Undefined if the host does not report the resource. */
  gaugeOf(load: HostLoad): HostResourceUsage | undefined;
  /**
   * Returns the usage, in bytes, at which the host reaches the threshold `mark`. For the heap, that depends on how much
   * the host's shards use, so `addedBytes` says by how much they would grow.
   */
  bytesAt(mark: CapacityThresholdName, gauge: HostResourceUsage, addedBytes: number): number;
  /**
   * Estimates how much a new replica of the shard needs, from the leader's report. Undefined if the shard does not use
   * the resource.
   */
  needOf(leader: ClusterInfo): ReplicaResourceNeed | undefined;
}

/** The need that is assumed for a replica whose size is not known. */
export const UNKNOWN_RESOURCE_NEED: ReplicaResourceNeed = { restBytes: 0, peakBytes: 0 };

const DISK_SHARES = { balance: 0.75, relief: 0.9, repair: 0.95, admin: Number.POSITIVE_INFINITY };
/**
 * The maximum size of a host's log, and the most free space that a repair has to leave on the target's disk. A repair
 * normally leaves 5 % of the disk's limit free (`DISK_SHARES`). On a large disk it may fill more: with a limit of 100
 * GiB, it has to leave 1 GiB and not 5 GiB.
 */
const LOG_BYTES_MAX = 2 ** 30;

function diskGauge(load: HostLoad, freeBytes: number, sizeBytes: number): HostResourceUsage | undefined {
  if (sizeBytes === 0) return undefined;
  const [usedBytes, limitBytes] = [sizeBytes - freeBytes, Math.max(1, sizeBytes - reservedFreeBytes(sizeBytes))];
  const { diskFull: isFull, diskUsedBytes, replicas } = load;
  const isHigh = usedBytes > DISK_SHARES.relief * limitBytes;
  const high = isHigh ? `disk nearly full: ${Math.floor((100 * freeBytes) / sizeBytes)} % free` : "";
  const warning = isFull ? "disk full: only its reserve is left" : freeBytes === 0 ? "disk full" : high;
  const overheadBytes = diskUsedBytes / Math.max(1, replicas);
  return { usedBytes, limitBytes, dataBytes: usedBytes, overheadBytes, isFull, warning };
}

export const DISK_RESOURCE: HostResource = {
  name: "disk",
  gaugeOf: (load) =>
    diskGauge(load, load.dataFreeBytes ?? load.diskFreeBytes, load.dataSizeBytes ?? load.diskSizeBytes),
  bytesAt: (mark, { limitBytes }) =>
    Math.max(DISK_SHARES[mark] * limitBytes, mark === "repair" ? limitBytes - LOG_BYTES_MAX : 0),
  needOf({ load }) {
    // At the peak, a replica needs twice the shard's size. A replica of an on-disk shard (no `heapBytes`) briefly holds
    // both the received snapshot and its state, and afterwards only the state. A replica of an in-memory shard always
    // keeps two snapshots on disk, so its need stays at the peak.
    const peakBytes = 2 * (load?.sizeBytes ?? 0);
    return { restBytes: load?.heapBytes === undefined ? peakBytes / 2 : peakBytes, peakBytes };
  },
};

/** The log's disk, if it is separate from the data disk. It stores no snapshots, so a shard's size does not matter. */
const LOG_DISK: HostResource = {
  ...DISK_RESOURCE,
  gaugeOf: (load) => (load.dataSizeBytes ? diskGauge(load, load.diskFreeBytes, load.diskSizeBytes) : undefined),
  needOf: () => UNKNOWN_RESOURCE_NEED,
};

const { nearlyFull, relieved, planned } = HEAP_USE_THRESHOLDS;
const HEAP_MARKS = { balance: nearlyFull, relief: relieved, repair: planned, admin: planned };
/**
 * A safety factor for the heap that a new replica needs: a shard's reported heap use may be outdated by up to 1/16, and
 * the estimate itself may be too low by another 1/16.
 */
const HEAP_ERROR = 9 / 8;

export const HEAP_RESOURCE: HostResource = {
  name: "heap",
  gaugeOf({ heapLiveBytes: usedBytes = 0, heapLimitBytes: limitBytes = 0, heapDataBytes, heapFull: isFull = false }) {
    if (limitBytes === 0) return undefined;
    const used = (): string => heapUseText(usedBytes, limitBytes);
    const high = usedBytes >= nearlyFull * limitBytes ? `heap nearly full (${used()})` : "";
    const warning = isFull ? `heap full (${used()}): its shards in memory take only deletions` : high;
    return { usedBytes, limitBytes, dataBytes: heapDataBytes ?? usedBytes, overheadBytes: 0, isFull, warning };
  },
  bytesAt(mark, { limitBytes, dataBytes }, addedBytes) {
    // If the shards use only a small part of the heap limit, then the application is what fills the heap, and the host
    // never refuses writes. Running out of memory is then the only risk, so every threshold is set to `exhausted`.
    const isMinor = dataBytes + addedBytes < HEAP_USE_THRESHOLDS.data * limitBytes;
    return (isMinor ? HEAP_USE_THRESHOLDS.exhausted : HEAP_MARKS[mark]) * limitBytes;
  },
  needOf(leader) {
    const restBytes = leader.load?.heapBytes ?? 0;
    if (restBytes === 0) return refusesWritesOnFullHeap(leader) ? UNKNOWN_RESOURCE_NEED : undefined;
    return { restBytes, peakBytes: HEAP_ERROR * restBytes };
  },
};

export const HOST_RESOURCES: readonly HostResource[] = [DISK_RESOURCE, LOG_DISK, HEAP_RESOURCE];

/** True for the shards that refuse writes while the heap of a member is full: `kv`, and objects in memory. */
function refusesWritesOnFullHeap({ app, split }: ClusterInfo): boolean {
  return app === "kv" || (split !== undefined && split.machine === undefined && storageOfApp(app) === "memory");
}

/** Returns a warning for operators if the host's resource is full or nearly full, and otherwise an empty string. */
export function capacityWarning(name: HostResourceName, load: HostLoad | undefined): string {
  const warnings = HOST_RESOURCES.map((resource) => load && resource.name === name && resource.gaugeOf(load)?.warning);
  return warnings.find(Boolean) || "";
}
