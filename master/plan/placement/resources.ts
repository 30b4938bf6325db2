/**
 * The resources of a host: disks and heap. Each resource says how much of it a host uses, where its marks are, and what a replica
 * needs. capacity.ts does the arithmetic for all of them.
 *
 * Invariant: the marks rise from `balance` over `relief` to `repair`. So no optional move starts a relief, and a replica
 * that relief has moved does not move back.
 */
import type { ClusterInfo, HostLoad } from "../../../shared/types/control.js";
import { keptFreeBytes } from "../../../shared/types/disk-state.js";
import { HEAP_SHARES, heapText } from "../../../shared/types/heap.js";
import { storageOf } from "../../../shared/types/storage.js";

/**
 * - balance: the most that an optional move may leave on its target.
 * - relief: above it, replicas are moved away. A move for a better spread may fill a host up to it.
 * - repair: the limit for repairs and drains, and for the peak of every automatic copy.
 * - order: above it, the order of an operator is refused. Between `repair` and this mark it gets a warning.
 */
export type Mark = "balance" | "relief" | "repair" | "order";
export type ResourceName = "disk" | "heap";

export interface Gauge {
  /** Includes what other programs, or the application, use. */
  readonly usedBytes: number;
  readonly limitBytes: number;
  /** The part of `usedBytes` that shards take, at most. */
  readonly dataBytes: number;
  /** Freed by any replica that leaves, beside its own size. */
  readonly overheadBytes: number;
  /** The host refuses writes. */
  readonly isFull: boolean;
  /** For operators; empty = none. */
  readonly warning: string;
}

/** The use of a replica when its copy is done, and its highest use on the way. */
export interface Need {
  readonly restBytes: number;
  readonly peakBytes: number;
}

export interface Resource {
  readonly name: ResourceName;
  /** Undefined if the host does not report the resource. */
  gaugeOf(load: HostLoad): Gauge | undefined;
  /** The use at the mark, for a host whose shards grow by `addedBytes`. */
  bytesAt(mark: Mark, gauge: Gauge, addedBytes: number): number;
  /** From the row of the shard's leader, and the versions of both hosts. Undefined if the shard takes none. */
  needOf(leader: ClusterInfo, fromVersion: string, toVersion: string): Need | undefined;
}

export const UNKNOWN_NEED: Need = { restBytes: 0, peakBytes: 0 };

const DISK_SHARES = { balance: 0.75, relief: 0.9, repair: 0.95, order: Number.POSITIVE_INFINITY };
/** The largest size of a log. A repair need not leave more than this, however large the disk is. */
const LOG_BYTES_MAX = 2 ** 30;

function diskGauge(load: HostLoad, freeBytes: number, sizeBytes: number): Gauge | undefined {
  if (sizeBytes === 0) return undefined;
  const [usedBytes, limitBytes] = [sizeBytes - freeBytes, Math.max(1, sizeBytes - keptFreeBytes(sizeBytes))];
  const { diskFull: isFull, diskUsedBytes, replicas } = load;
  const isHigh = usedBytes > DISK_SHARES.relief * limitBytes;
  const high = isHigh ? `disk nearly full: ${Math.floor((100 * freeBytes) / sizeBytes)} % free` : "";
  const warning = isFull ? "disk full: only its reserve is left" : freeBytes === 0 ? "disk full" : high;
  const overheadBytes = diskUsedBytes / Math.max(1, replicas);
  return { usedBytes, limitBytes, dataBytes: usedBytes, overheadBytes, isFull, warning };
}

export const DISK: Resource = {
  name: "disk",
  gaugeOf: (load) =>
    diskGauge(load, load.dataFreeBytes ?? load.diskFreeBytes, load.dataSizeBytes ?? load.diskSizeBytes),
  bytesAt: (mark, { limitBytes }) =>
    Math.max(DISK_SHARES[mark] * limitBytes, mark === "repair" ? limitBytes - LOG_BYTES_MAX : 0),
  needOf({ load }) {
    // A shard on disk has the received snapshot beside its state for a while. A shard in memory keeps two snapshots.
    const peakBytes = 2 * (load?.sizeBytes ?? 0);
    return { restBytes: load?.heapBytes === undefined ? peakBytes / 2 : peakBytes, peakBytes };
  },
};

/** A log on a disk of its own. It takes no snapshots, so the size of a shard does not matter there. */
const LOG_DISK: Resource = {
  ...DISK,
  gaugeOf: (load) => (load.dataSizeBytes ? diskGauge(load, load.diskFreeBytes, load.diskSizeBytes) : undefined),
  needOf: () => UNKNOWN_NEED,
};

const { nearlyFull, relieved, planned } = HEAP_SHARES;
const HEAP_MARKS = { balance: nearlyFull, relief: relieved, repair: planned, order: planned };
/** A report lags behind the heap of a shard by up to 1/16, and an estimate may be too low by as much. */
const HEAP_ERROR = 9 / 8;
/**
 * Hosts before 0.6 keep objects as trees of JavaScript values, and later ones keep them encoded. A tree takes `factor`
 * times the encoded size with `itemBytes` added, so that a tiny object does not seem to be free.
 */
const TREES = { versions: /^0\.[0-5](\.|$)/, factor: 4, itemBytes: 80 };

export const HEAP: Resource = {
  name: "heap",
  gaugeOf({ heapLiveBytes: usedBytes = 0, heapLimitBytes: limitBytes = 0, heapDataBytes, heapFull: isFull = false }) {
    if (limitBytes === 0) return undefined;
    const used = (): string => heapText(usedBytes, limitBytes);
    const high = usedBytes >= nearlyFull * limitBytes ? `heap nearly full (${used()})` : "";
    const warning = isFull ? `heap full (${used()}): its shards in memory take only deletions` : high;
    return { usedBytes, limitBytes, dataBytes: heapDataBytes ?? usedBytes, overheadBytes: 0, isFull, warning };
  },
  bytesAt(mark, { limitBytes, dataBytes }, addedBytes) {
    // A host whose heap is mostly its application's refuses no writes, so only the end of its process is to be feared.
    const isMinor = dataBytes + addedBytes < HEAP_SHARES.data * limitBytes;
    return (isMinor ? HEAP_SHARES.exhausted : HEAP_MARKS[mark]) * limitBytes;
  },
  needOf(leader, fromVersion, toVersion) {
    const { heapBytes: bytes = 0, sizeBytes = 0, items = 0 } = leader.load ?? {};
    if (bytes === 0) return obeysHeap(leader) ? UNKNOWN_NEED : undefined;
    const expands = leader.split !== undefined && !TREES.versions.test(fromVersion) && TREES.versions.test(toVersion);
    const restBytes = expands ? TREES.factor * Math.max(bytes, sizeBytes + TREES.itemBytes * items) : bytes;
    return { restBytes, peakBytes: HEAP_ERROR * restBytes };
  },
};

export const RESOURCES: readonly Resource[] = [DISK, LOG_DISK, HEAP];

/** True for the shards that refuse writes while the heap of a member is full: `kv`, and objects in memory. */
export function obeysHeap({ app, split }: ClusterInfo): boolean {
  return app === "kv" || (split !== undefined && storageOf(app) === "memory");
}

/** A warning for operators; empty = none. */
export function capacityWarning(name: ResourceName, load: HostLoad | undefined): string {
  const warnings = RESOURCES.map((resource) => load && resource.name === name && resource.gaugeOf(load)?.warning);
  return warnings.find(Boolean) || "";
}
