/**
 * Measures the load and size of each shard that this host leads, and the reads on the host's other replicas. The values
 * go into the host's reports. Once per measurement window (`WINDOW_MS`), the meter compares counters that the replicas
 * keep anyway, so measuring adds no cost to a command.
 *
 * Invariant: the load of a shard stays the same JavaScript object until one of its values has changed noticeably. Most
 * reports contain only the rows that have changed (report-delta-builder.ts), so idle and steadily used shards add no rows to
 * those reports.
 */
import type { Env } from "../../shared/env/env.js";
import type { ReplicaId, ShardId, TimeMs } from "../../shared/types/ids.js";
import type { ShardLoad, SplitCostFactors } from "../../shared/types/replica-report.js";
import { SPLIT_COST_FACTORS_METHOD } from "../../shared/types/replica-report.js";
import { ESTIMATE_STATE_BYTES } from "../../shared/types/storage.js";
import { type Replica, statedSizeOf } from "../engine/index.js";
import type { MachineSizes } from "./machine-sizes.js";

/**
 * Length of a measurement window. Rates are averaged over the window, which is long enough that small fluctuations in
 * the number of requests do not count as a noticeable change (see `NOTICEABLE`).
 */
const WINDOW_MS = 5_000;
/**
 * A shard of objects ends its measurement window early once it has written `bytes` bytes to its log and `ms`
 * milliseconds have passed. Otherwise an import could grow the shard past its split size before the masters hear of it.
 */
const SHORT_WINDOW = { bytes: 2_000_000, ms: 1_000 };

/**
 * A change of a value is noticeable if it exceeds both the value's threshold in this table and a quarter of the last
 * reported value. The shard's whole load is then reported again.
 */
const NOTICEABLE = {
  writesPerSecond: 1,
  readsPerSecond: 1,
  bytesPerSecond: 4_096,
  sizeBytes: 0,
  items: 1_000,
  workBytes: 1_000_000,
  copiedBytes: 100_000,
  logBytes: 128 * 1024,
};
const NOTICEABLE_PART = 1 / 4;
/** A size that the state machine states is reported again after it has changed by this part. */
const NOTICEABLE_STATED_SIZE = 1 / 32;
const FIELDS = Object.keys(NOTICEABLE) as (keyof typeof NOTICEABLE)[];
/**
 * The threshold for reporting a shard's heap use again, which the masters need in order to place replicas. A change of
 * heap use is noticeable only if it exceeds both `ofShard` times the shard's last reported heap use, and `ofLimit`
 * times the heap limit.
 */
const NOTICEABLE_HEAP = { ofShard: 1 / 16, ofLimit: 1 / 1024 };

/** The parts of a replica from which its load and size are measured. */
export type MeteredReplica = Pick<Replica, "shardId" | "replicaId" | "working"> & {
  readonly raft: Pick<Replica["raft"], "role" | "commit">;
  readonly rsm: Pick<Replica["rsm"], "enqueuedBytes" | "queries" | "onDisk" | "machine"> &
    Partial<Pick<Replica["rsm"], "seal">>;
  readonly snapshotter: Pick<Replica["snapshotter"], "newest" | "logBytes">;
  readonly limiter?: { isFull(): boolean } | undefined;
};

interface ObjectEstimates {
  [SPLIT_COST_FACTORS_METHOD]?(): SplitCostFactors;
}

/** The counters of a shard at the beginning of its measurement window, and its last reported load. */
interface Metered {
  readonly replicaId: ReplicaId;
  readonly isLeader: boolean;
  readonly sinceMs: TimeMs;
  readonly writes: number;
  readonly reads: number;
  readonly bytes: number;
  readonly load: ShardLoad | undefined;
}

export interface ShardLoadMeterOptions {
  readonly env: Pick<Env, "now">;
  /** All replicas on this host. */
  readonly replicas: () => Iterable<MeteredReplica>;
  /** Sizes of on-disk state machines. */
  readonly sizes: Pick<MachineSizes, "of" | "refresh">;
  readonly heap: { readonly limitBytes: number; bytesOf(shardId: ShardId): number };
}

/** Measures the load and size of the shards on this host, and keeps the values for its reports. */
export class ShardLoadMeter {
  readonly #options: ShardLoadMeterOptions;
  #metered: ReadonlyMap<ShardId, Metered> = new Map();

  constructor(options: ShardLoadMeterOptions) {
    this.#options = options;
  }

  /** The load of the shard's local replica. The rates are 0 until the first measurement window has ended. */
  of(shardId: ShardId): ShardLoad | undefined {
    return this.#metered.get(shardId)?.load;
  }

  /** Updates the loads of the shards whose measurement window has ended. Must be called before each report. */
  async measure(): Promise<void> {
    const { env, replicas, sizes } = this.#options;
    await sizes.refresh();
    const nowMs = env.now();
    const metered = new Map<ShardId, Metered>();
    for (const replica of replicas()) {
      const isLeader = replica.raft.role === "leader";
      if (!replica.working || (!isLeader && replica.rsm.queries === 0)) continue;
      const last = this.#metered.get(replica.shardId);
      const known = last?.isLeader === isLeader ? last : undefined;
      const isOpen = known?.replicaId === replica.replicaId && nowMs - known.sinceMs < windowMs(replica, known);
      metered.set(replica.shardId, isOpen ? known : this.#next(replica, known, nowMs));
    }
    this.#metered = metered;
  }

  #next(replica: MeteredReplica, known: Metered | undefined, nowMs: TimeMs): Metered {
    const { replicaId, raft, rsm } = replica;
    const isLeader = raft.role === "leader";
    // Writes and size are the same on all replicas, so only the leader reports them.
    const [writes, bytes] = isLeader ? [raft.commit, rsm.enqueuedBytes] : [0, 0];
    const counts = { replicaId, isLeader, sinceMs: nowMs, writes, reads: rsm.queries, bytes };
    // A replica that was started again counts from 0.
    const isSame = known?.replicaId === replicaId && known.reads <= counts.reads && known.bytes <= counts.bytes;
    const was = isSame ? known : counts;
    const seconds = Math.max(1, nowMs - was.sinceMs) / 1_000;
    const { heap } = this.#options;
    const heapBytes = isLeader ? heap.bytesOf(replica.shardId) : 0;
    const logBytes = isLeader ? logBytesOf(replica) : 0;
    const load = {
      writesPerSecond: Math.round((counts.writes - was.writes) / seconds),
      readsPerSecond: Math.round((counts.reads - was.reads) / seconds),
      bytesPerSecond: Math.round((counts.bytes - was.bytes) / seconds),
      sizeBytes: isLeader ? this.#sizeOf(replica) : 0,
      ...(heapBytes > 0 && { heapBytes }),
      ...(logBytes > NOTICEABLE.logBytes && { logBytes }),
      ...(isLeader && replica.limiter?.isFull() && { isFull: true }),
      ...(isLeader && estimatesOf(replica)?.[SPLIT_COST_FACTORS_METHOD]?.()),
    };
    const reported = known?.load;
    const isIdle = counts.writes === was.writes && counts.reads === was.reads;
    const heapBefore = reported?.heapBytes ?? 0;
    const heapStep = Math.max(NOTICEABLE_HEAP.ofShard * heapBefore, NOTICEABLE_HEAP.ofLimit * heap.limitBytes);
    const sizeBefore = reported?.sizeBytes ?? 0;
    // A stated size is live, so operators compare it with `maxBytes`, and with the sizes of other shards.
    const hasResized =
      Math.abs(load.sizeBytes - sizeBefore) > NOTICEABLE_STATED_SIZE * sizeBefore &&
      statedSizeOf(rsm.machine) !== undefined;
    const isNew =
      isNoticeable(reported, load) ||
      hasResized ||
      load.isFull !== reported?.isFull ||
      Math.abs(heapBytes - heapBefore) > heapStep ||
      (isIdle && isBusy(reported));
    return { ...counts, load: isNew ? load : reported };
  }

  #sizeOf(replica: MeteredReplica): number {
    const { rsm, snapshotter } = replica;
    const bytes = statedSizeOf(rsm.machine);
    if (bytes !== undefined) return bytes;
    if (rsm.onDisk) return this.#options.sizes.of(replica);
    const { newest } = snapshotter;
    if (newest === undefined) return rsm.enqueuedBytes;
    // The first snapshot of a split's child also has the keys of its sibling. That size would cause the next split.
    return newest.index === rsm.seal?.split?.index ? Math.ceil(newest.sizeBytes / 2) : newest.sizeBytes;
  }
}

/**
 * Returns the bytes of log that a new member would need after it has received a snapshot. That is 0 for an on-disk
 * state machine that has a snapshot, because such a state machine sends its current state instead of the older
 * snapshot.
 */
function logBytesOf({ rsm, snapshotter }: MeteredReplica): number {
  return rsm.onDisk && snapshotter.newest !== undefined ? 0 : snapshotter.logBytes;
}

/**
 * Returns the replica's state machine if that state machine can estimate its own size. The state machines of replicated
 * objects and of the on-disk key-value store can.
 */
function estimatesOf({ rsm: { machine } }: MeteredReplica): ObjectEstimates | undefined {
  return machine !== undefined && ESTIMATE_STATE_BYTES in machine ? (machine as ObjectEstimates) : undefined;
}

function windowMs(replica: MeteredReplica, { isLeader, bytes, load }: Metered): number {
  // A new leader of an on-disk shard does not know the size of its directory at first. Measure more often until it
  // does, because the masters assume that a shard without a size fits on any host.
  if (isLeader && replica.rsm.onDisk && !load?.sizeBytes) return SHORT_WINDOW.ms;
  const growsFast = isLeader && replica.rsm.enqueuedBytes - bytes >= SHORT_WINDOW.bytes;
  return growsFast && estimatesOf(replica) !== undefined ? SHORT_WINDOW.ms : WINDOW_MS;
}

function isBusy(load: ShardLoad | undefined): boolean {
  return load !== undefined && load.writesPerSecond + load.readsPerSecond + load.bytesPerSecond > 0;
}

function isNoticeable(was: ShardLoad | undefined, is: ShardLoad): boolean {
  return FIELDS.some((field) => {
    const before = was?.[field] ?? 0;
    return Math.abs((is[field] ?? 0) - before) > Math.max(NOTICEABLE[field], before * NOTICEABLE_PART);
  });
}
