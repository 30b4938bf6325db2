/**
 * Keeps the shards of a host from exhausting a heap. The monitor measures the heap of this process. While the heap is
 * full, the monitor notifies the hosts of the other members, because every replica has to store what a shard accepts.
 * No master is needed.
 *
 * Invariants:
 * - A heap counts as full only if it is measured as full after a garbage collection. Estimates decide when to collect,
 *   and keep reports current.
 * - The caches of decoded objects use only heap that nothing else needs. They never make a heap count as full, not even
 *   in reports.
 * - The blocks that hold small objects (shared/env/block-pool.ts) count as heap, although V8 does not know them.
 * - A process whose Uint8Arrays fill its memory (process-memory.ts) is treated like one with a full heap.
 * - No member is stopped or delayed. The only things refused are new writes, and new replicas that have no vote yet.
 */

import { sumOf } from "../../../shared/collections/sum.js";
import type { Gauge, Heap, TimerHandle } from "../../../shared/env/env.js";
import { OpError } from "../../../shared/errors.js";
import type { HeapPulse } from "../../../shared/raft/pulse.js";
import {
  type DecodedObjectCache,
  HEAP_USE_THRESHOLDS,
  heapUseText,
  MEMORY_USE,
  type MemoryReportingStateMachine,
  objectCacheOf,
} from "../../../shared/types/heap.js";
import type { HostLoad } from "../../../shared/types/host-report.js";
import type { HostId, ReplicaId, ShardId, Target, TimeMs } from "../../../shared/types/ids.js";
import { membersOf, roleOf } from "../../../shared/types/membership.js";
import type { Hello } from "../../transport/port.js";
import type { CapacityGuardDeps, CapacityGuardReplica } from "./ports.js";
import { ProcessMemory } from "./process-memory.js";

/** The heap figures in a host's report. */
export type HeapUse = Pick<HostLoad, "heapLiveBytes" | "heapLimitBytes" | "heapDataBytes" | "heapFull">;

const POLL_MS = 100;
/**
 * The minimum time between two garbage collections that this monitor requests, per MiB of live heap. V8 aborts a
 * process that spends most of its time collecting.
 */
const PAUSE_MS_PER_MIB = 5;
/**
 * While the heap is full and nothing suggests that this has changed, garbage collections are requested less often: the
 * time between them is this many times the minimum (`PAUSE_MS_PER_MIB`).
 */
const IDLE_PAUSES = 20;
const TELL_MS = 1_000;
/**
 * A peer's heap counts as full for this long after the peer last reported it as full. This is long enough to cover a
 * restart of the peer. The report must expire, because otherwise a dead peer would block writes forever.
 */
const PEER_FULL_MS = 15_000;
/**
 * A new replica is blamed for a full heap, and abandoned, only if the heap has grown by this share of its limit since
 * the replica started.
 */
const GROWTH_SHARE = 1 / 32;
/** The warning is logged again only after the heap use has fallen this far below the warning threshold. */
const WARNING_GAP = 0.05;
/**
 * How many bytes of heap a custom state machine uses per byte of its snapshot. `assumed` applies until there is a
 * measurement, and measured values are capped at `max`.
 */
const DENSITY = { assumed: 2, max: 16 };
/**
 * Limits for the caches of decoded objects, as fractions of the heap limit. The caches may grow until they and all
 * other live data together reach `upTo`. Even if the other data leaves less than that, the caches may use `least`, as
 * long as the heap is not full.
 */
const DECODED = { upTo: 0.6, least: 1 / 32 };

/**
 * Limits for writes in flight. The "free heap" is what remains until the heap counts as full.
 * - `share`: the writes may use this fraction of the free heap. The rest is for the entries of leaders on other hosts,
 *   and for values that need more heap than their encoded size.
 * - `least`: however small the free heap is, the writes may use this fraction of the heap limit.
 * - `heldFrom`: once the estimated heap use reaches this fraction of the heap limit, all writes wait for the next
 *   garbage collection.
 */
const IN_FLIGHT = { share: 1 / 8, least: 1 / 128, heldFrom: 0.87 };

/** The limit that a host is close to: V8's heap limit, or the memory limit of the process. */
type Limit = "heap" | "memory";
/**
 * The advice in error messages for each limit. The text `either` is used for peers, because peers do not say which
 * limit they have reached.
 */
const RAISE = {
  heap: "raise --max-old-space-size",
  memory: "give the process more memory",
  either: "raise --max-old-space-size or its memory",
};

interface NewReplica {
  readonly replicaId: ReplicaId;
  readonly liveBytesBefore: number;
  /** Aborts a replica start that is restoring a snapshot. */
  readonly start: AbortController;
}

/** The heap use of this host's replicas. */
interface Data {
  readonly bytes: number;
  /** The part of `bytes` that Drumline's built-in state machines use. */
  readonly ownBytes: number;
  /** The part of `ownBytes` that is fragmentation: unused gaps in V8's heap pages. */
  readonly gapBytes: number;
  /** Memory outside of the heap, which `bytes` does not include. */
  readonly outsideBytes: number;
  /** Size of the entries that Drumline's built-in state machines have yet to apply. */
  readonly comingBytes: number;
}

/** A host whose heap or memory is full. */
export interface MemoryFullHost {
  /** The limit that was reached. Always "heap" for a peer, because peers do not say which limit they have reached. */
  readonly limit: Limit;
  /** Id of the full host; empty if it is this host. */
  readonly peerId: HostId;
  /** The error for refused writes. One instance is reused, because waiting tasks ask for it repeatedly. */
  readonly error: OpError;
}

type HeapMonitorParts = Pick<CapacityGuardDeps, "env" | "transport" | "replicas" | "giveUp">;

/** Measures the heap and memory of this process, and tracks whether this host or a peer has run out of either. */
export class HeapMonitor {
  /** V8's heap limit; 0 if the heap is not known, as in a simulation. */
  readonly limitBytes: number;
  readonly #parts: HeapMonitorParts;
  readonly #heap: Heap | undefined;
  readonly #gauges: Readonly<Record<"ratio" | "full", Gauge>> | undefined;
  /** Heap use before any replica ran. */
  readonly #baseBytes: number;
  readonly #memory: ProcessMemory;
  readonly #caches = new Set<DecodedObjectCache>();
  readonly #newReplicas = new Map<ShardId, NewReplica>();
  /** The heap use of the replicas that have stopped, and whose state machines are not closed yet. */
  #closingBytes = 0;
  /** The peers that have reported a full heap, keyed by both host id and address. */
  readonly #fullPeers = new Map<Target, MemoryFullHost & { readonly untilMs: TimeMs }>();
  #collections: TimerHandle | undefined;
  /** Live heap at the last garbage collection, including fragmentation and excluding the caches of decoded objects. */
  #liveBytes: number;
  #dataBytes = 0;
  /** What the last garbage collection has left in the heap, and the part of that in blocks, which it did not visit. */
  #survived = { bytes: 0, blockBytes: 0 };
  /** The heap bytes attributed to each custom state machine at the last garbage collection. */
  readonly #opaqueBytes = new WeakMap<CapacityGuardReplica, number>();
  /** The heap use of the custom state machines, per byte of their snapshots. */
  #density = DENSITY.assumed;
  #collectedMs: TimeMs = Number.NEGATIVE_INFINITY;
  /** Set while this host's heap or memory is full. */
  #full: MemoryFullHost | undefined;
  readonly #isFull: Record<Limit, boolean> = { heap: false, memory: false };
  readonly #hasWarned: Record<Limit, boolean> = { heap: false, memory: false };
  #writeBytesMax: number;
  #isSpokenFor = false;
  /** Bytes that were written since `#writeBytesMax` was set. */
  #writtenBytes = 0;
  #polledMs: TimeMs = Number.NEGATIVE_INFINITY;
  #toldMs: TimeMs = Number.NEGATIVE_INFINITY;
  #wasFullMs: TimeMs = Number.NEGATIVE_INFINITY;

  constructor(parts: HeapMonitorParts) {
    const { heap, metrics } = parts.env;
    this.#parts = parts;
    this.#heap = heap;
    this.limitBytes = Math.floor(heap?.limitBytes() ?? 0);
    this.#baseBytes = heap?.usedBytes?.() ?? 0;
    this.#liveBytes = this.#baseBytes;
    this.#writeBytesMax = heap === undefined ? Number.POSITIVE_INFINITY : this.#budgetAt(this.#baseBytes);
    this.#memory = new ProcessMemory(heap);
    this.#gauges = heap && {
      ratio: metrics.gauge("drumline_heap_live_ratio", "Fraction of the heap in use after the last garbage collection"),
      full: metrics.gauge("drumline_heap_full", "1 while the heap is full, so in-memory shards accept only deletions"),
    };
    this.#gauges?.full.set(0);
  }

  start(): void {
    this.#collections = this.#heap?.onCollected((liveBytes) => this.#onCollected(liveBytes));
  }

  stop(): void {
    this.#collections?.cancel();
  }

  started(replica: CapacityGuardReplica): void {
    const cache = this.#heap && objectCacheOf(replica.rsm.machine);
    if (cache === undefined || this.#caches.has(cache)) return;
    this.#caches.add(cache);
    this.#limitCaches(this.#estimate(this.#sum()));
  }

  // Writes.

  /**
   * Among the hosts that have a copy of the shard's data, returns one whose heap or memory is full. Returns undefined
   * if there is no such host. The result is always undefined if the state machine does not report its memory use,
   * because Drumline cannot tell whether that state machine's commands add data.
   */
  fullOf(replica: CapacityGuardReplica): MemoryFullHost | undefined {
    if (this.#full === undefined && this.#fullPeers.size === 0) return undefined;
    if (userOf(replica)?.[MEMORY_USE] === undefined) return undefined;
    if (this.#full !== undefined) return this.#full;
    const { voters, nonVotings } = replica.raft.membership;
    for (const target of [...voters.values(), ...nonVotings.values()]) {
      const peer = this.#fullPeers.get(this.#parts.transport.hostAt(target) ?? target);
      if (peer !== undefined) return peer;
    }
    return undefined;
  }

  /**
   * The maximum size of the writes in flight on this host (write-budget.ts). It is 0 while the heap seems to be full,
   * until a garbage collection has measured the heap.
   */
  get writeBytesMax(): number {
    return this.#writeBytesMax;
  }

  /** True if the entries that have arrived but are not applied yet will use up the remaining heap. */
  get isSpokenFor(): boolean {
    return this.#isSpokenFor;
  }

  /**
   * Records finished writes. Once their sizes add up to the write budget, this method checks the heap immediately,
   * because large writes can fill the heap between two ticks.
   */
  onWritten(bytes: number): void {
    this.#writtenBytes += bytes;
    if (this.#writtenBytes >= this.#writeBytesMax) this.#review(this.#parts.env.now(), true);
  }

  #budgetAt(liveBytes: number): number {
    const freeBytes = HEAP_USE_THRESHOLDS.full * this.limitBytes - liveBytes;
    return Math.max(IN_FLIGHT.least * this.limitBytes, IN_FLIGHT.share * freeBytes);
  }

  onPulse(
    { hostId, raftAddress }: Pick<Hello, "hostId" | "raftAddress">,
    { isFull, liveBytes, limitBytes }: HeapPulse,
  ): void {
    const untilMs = this.#parts.env.now() + PEER_FULL_MS;
    const error = refusalBy(`the host at ${raftAddress}`, heapUseText(liveBytes, limitBytes), RAISE.either);
    for (const target of [hostId, raftAddress]) {
      if (isFull) this.#fullPeers.set(target, { limit: "heap", peerId: hostId, error, untilMs });
      else this.#fullPeers.delete(target);
    }
  }

  // New replicas.

  /**
   * Announces the first start of a replica that will receive its shard's data. The replica is abandoned if the data
   * does not fit.
   */
  expect(shardId: ShardId, replicaId: ReplicaId): void {
    if (this.#heap === undefined) return;
    const liveBytesBefore = this.#estimate(this.#sum());
    this.#newReplicas.set(shardId, { replicaId, liveBytesBefore, start: new AbortController() });
  }

  /**
   * For a replica announced with `expect`, returns a signal that aborts its start with DL_ERR_HEAP_FULL if its snapshot
   * does not fit into the heap. Undefined for any other replica.
   */
  signalOf(shardId: ShardId, replicaId: ReplicaId): AbortSignal | undefined {
    const expected = this.#newReplicas.get(shardId);
    return expected?.replicaId === replicaId ? expected.start.signal : undefined;
  }

  /** Called when the shard's replica has stopped, or could not start. */
  ended(shardId: ShardId): void {
    this.#newReplicas.delete(shardId);
  }

  /**
   * Among the new replicas whose data does not fit into the heap, abandons the one that started last. Returns true if a
   * replica was abandoned. The abandoned replica's data is then freed, so the heap is emptier than the last measurement
   * says.
   */
  #giveUpForHeap(isFull: boolean): boolean {
    const isExhausted = this.#liveBytes >= HEAP_USE_THRESHOLDS.exhausted * this.limitBytes;
    return this.#giveUpNewest("heap", (replica, { liveBytesBefore }) => {
      // A running replica can be abandoned once the heap is full. One that is still starting (`replica` is undefined)
      // is abandoned only at the higher threshold `exhausted`. It may be restoring a backup, and a restore must be able
      // to fill the heap as far as it was filled when the backup was made.
      if (!isExhausted && (!isFull || replica === undefined)) return false;
      return this.#liveBytes - liveBytesBefore >= GROWTH_SHARE * this.limitBytes;
    });
  }

  #giveUpNewest(
    limit: Limit,
    isToBlame: (replica: CapacityGuardReplica | undefined, expected: NewReplica) => boolean,
  ): boolean {
    for (const [shardId, expected] of [...this.#newReplicas].reverse()) {
      const { replicaId, start } = expected;
      const replica = this.#parts.replicas.get(shardId);
      if (!isToBlame(replica, expected)) continue;
      const what = `a copy of shard ${shardId} does not fit (${heapUseText(...this.#figuresOf(limit))})`;
      const error = new OpError("DL_ERR_HEAP_FULL", `${what}: ${RAISE[limit]}, or add a host`);
      this.#parts.env.logger.warn({ shardId, replicaId, error: error.message }, "abandoned a new replica");
      this.#newReplicas.delete(shardId);
      if (replica === undefined) start.abort(error);
      else this.#parts.giveUp(replica, error);
      return true;
    }
    return false;
  }

  /**
   * Stops treating replicas as new once they have applied the membership change that adds them. Such a replica has the
   * data and may be promoted at any time, so it must not be abandoned.
   */
  #forgetMembers(): void {
    for (const shardId of this.#newReplicas.keys()) {
      const replica = this.#parts.replicas.get(shardId);
      if (replica === undefined || replica.isRestoring) continue;
      const isMember = roleOf(replica.rsm.membership, replica.replicaId) !== undefined;
      if (isMember || userOf(replica) === undefined) this.#newReplicas.delete(shardId);
    }
  }

  // Measurements.

  /**
   * Keeps a stopping replica's data in the reports until the returned function is called. A state machine that hangs
   * frees nothing, so the masters must not give its space to another shard.
   */
  closing(shardId: ShardId): () => void {
    const bytes = this.bytesOf(shardId);
    this.#closingBytes += bytes;
    return () => {
      this.#closingBytes -= bytes;
    };
  }

  /** Returns the heap figures for the reports to the masters; empty if the heap is not known. */
  use(): HeapUse {
    if (this.#heap === undefined) return {};
    const data = this.#sum();
    return {
      heapLiveBytes: this.#estimate(data) + this.#closingBytes,
      heapLimitBytes: this.limitBytes,
      heapDataBytes: data.bytes,
      heapFull: this.#full !== undefined,
    };
  }

  /**
   * Estimates the heap use of a replica of the shard; 0 if the replica uses no heap, or if its heap use is not known.
   */
  bytesOf(shardId: ShardId): number {
    const replica = this.#heap && this.#parts.replicas.get(shardId);
    return replica === undefined ? 0 : (ownBytesOf(replica) ?? this.#opaqueBytesOf(replica));
  }

  /** Called on the host's tick. */
  tick(nowMs: TimeMs): void {
    if (nowMs - this.#polledMs < POLL_MS) return;
    this.#polledMs = nowMs;
    for (const [target, { untilMs }] of this.#fullPeers) if (nowMs >= untilMs) this.#fullPeers.delete(target);
    if (this.#full !== undefined) this.#wasFullMs = nowMs;
    // Tell the peers repeatedly whether the heap is full, because a notification may be lost. Continue for a while
    // after the heap has stopped being full, so that the peers learn of the change.
    if (nowMs - this.#wasFullMs < PEER_FULL_MS && nowMs - this.#toldMs >= TELL_MS) this.#tell();
    if (this.#heap === undefined) return;
    this.#heap.blocks?.compact();
    this.#review(nowMs, this.#writtenBytes > 0);
  }

  /**
   * Sets the write budget from the estimated heap use. Requests a garbage collection if the estimate and the last
   * measurement disagree on whether the heap is full.
   *
   * Waiting for V8 is not enough: only a collection gives a new measurement, and V8 by itself collects only when half
   * of the remaining heap is used. If a process that refuses writes stays idle, V8 never collects there, and the heap
   * would count as full forever.
   */
  #review(nowMs: TimeMs, hasWritten: boolean): void {
    this.#tidyCaches();
    this.#checkMemory();
    if (this.#isCollectionDue() && this.#pausesSinceCollection(nowMs) >= 1) this.#collect(nowMs);
    const isFull = this.#isFull.heap;
    const isNear = isFull || this.#pageBytes() >= HEAP_USE_THRESHOLDS.full * this.limitBytes;
    // Return early on an idle host, because summing up the heap use of thousands of replicas (`#sum`) is too expensive
    // to do at every poll.
    if (!isNear && !hasWritten && this.#writeBytesMax > 0 && !this.#isSpokenFor) return;
    const data = this.#sum();
    const liveBytes = this.#estimate(data);
    const isDoubtful = isNear && this.#fills(liveBytes, data) !== isFull;
    const isOvertaken = isDoubtful && !isFull && liveBytes >= IN_FLIGHT.heldFrom * this.limitBytes;
    this.#writeBytesMax = isOvertaken && this.#heap?.collect !== undefined ? 0 : this.#budgetAt(liveBytes);
    this.#writtenBytes = 0;
    // Also count the entries that have arrived but are not applied yet. The live heap alone is not enough: each host
    // may lag on the shards that other hosts lead, so no host's heap reflects all accepted writes yet.
    const { comingBytes } = data;
    this.#isSpokenFor =
      comingBytes > this.#budgetAt(liveBytes) && liveBytes + comingBytes >= HEAP_USE_THRESHOLDS.full * this.limitBytes;
    const pauses = this.#pausesSinceCollection(nowMs);
    if ((isDoubtful && pauses >= 1) || (isFull && pauses >= IDLE_PAUSES)) this.#collect(nowMs);
  }

  /**
   * True if V8 would collect now if the blocks were part of its heap: half of the free heap has been used since the last
   * collection. Without this, a restore could fill the blocks unnoticed, and garbage could grow into their share of the
   * limit. Neither matters until the heap is nearly full.
   */
  #isCollectionDue(): boolean {
    if ((this.#heap?.blocks?.bytes ?? 0) < GROWTH_SHARE * this.limitBytes) return false;
    const halfway = (this.#survived.bytes + this.limitBytes) / 2;
    return (this.#heap?.usedBytes?.() ?? 0) >= Math.max(halfway, HEAP_USE_THRESHOLDS.nearlyFull * this.limitBytes);
  }

  #pausesSinceCollection(nowMs: TimeMs): number {
    const visitedMib = (this.#liveBytes - this.#survived.blockBytes) / 2 ** 20;
    return (nowMs - this.#collectedMs) / (PAUSE_MS_PER_MIB * Math.max(1, visitedMib));
  }

  #collect(nowMs: TimeMs): void {
    this.#collectedMs = nowMs;
    this.#heap?.collect?.();
  }

  #onCollected(usedBytes: number): void {
    const cacheBytes = this.#cacheBytes();
    this.#survived = { bytes: usedBytes, blockBytes: this.#heap?.blocks?.bytes ?? 0 };
    this.#forgetMembers();
    this.#shareOut(usedBytes - cacheBytes);
    const data = this.#sum();
    // `gapBytes` estimates the fragmentation: the unused gaps between values in V8's heap pages. Values of different
    // sizes fill each other's gaps, so the estimate may be too high. Cap the sum at the total size of the pages.
    const takenBytes = Math.max(usedBytes, Math.min(usedBytes + data.gapBytes, this.#pageBytes()));
    this.#liveBytes = Math.max(takenBytes - cacheBytes, Math.min(takenBytes, this.#baseBytes + data.ownBytes));
    this.#dataBytes = data.bytes;
    this.#collectedMs = this.#parts.env.now();
    this.#gauges?.ratio.set(this.#liveBytes / this.limitBytes);
    this.#limitCaches(this.#liveBytes);
    this.#writeBytesMax = this.#budgetAt(this.#liveBytes);
    this.#warn("heap");
    const isFull = this.#fills(this.#liveBytes, data);
    if (!this.#giveUpForHeap(isFull)) this.#setFull("heap", isFull);
  }

  #checkMemory(): void {
    const memory = this.#memory;
    memory.measure(() => this.#sum().outsideBytes);
    this.#warn("memory");
    const isFull = memory.share >= HEAP_USE_THRESHOLDS.full;
    const isLarge = (replica: CapacityGuardReplica | undefined): boolean =>
      ((replica && userOf(replica)?.[MEMORY_USE]?.().outsideBytes) ?? 0) >= GROWTH_SHARE * memory.limitBytes;
    if (isFull) this.#forgetMembers();
    if (!isFull || !this.#giveUpNewest("memory", isLarge)) this.#setFull("memory", isFull);
  }

  #figuresOf(limit: Limit): [usedBytes: number, limitBytes: number] {
    return limit === "heap" ? [this.#liveBytes, this.limitBytes] : [this.#memory.usedBytes, this.#memory.limitBytes];
  }

  #warn(limit: Limit): void {
    const [usedBytes, limitBytes] = this.#figuresOf(limit);
    const hasWarned = this.#hasWarned[limit];
    this.#hasWarned[limit] = usedBytes >= (HEAP_USE_THRESHOLDS.nearlyFull - (hasWarned ? WARNING_GAP : 0)) * limitBytes;
    if (hasWarned || !this.#hasWarned[limit]) return;
    const fields = { [limit]: heapUseText(usedBytes, limitBytes) };
    this.#parts.env.logger.warn(fields, `the ${limit} is nearly full: ${waysOut(RAISE[limit])}`);
  }

  #setFull(limit: Limit, isFull: boolean): void {
    if (isFull === this.#isFull[limit]) return;
    const { logger } = this.#parts.env;
    const fields = { [limit]: heapUseText(...this.#figuresOf(limit)) };
    this.#isFull[limit] = isFull;
    const reached = this.#reached;
    const error = reached && refusalBy("this host", heapUseText(...this.#figuresOf(reached)), RAISE[reached]);
    this.#full = reached && error && { limit: reached, peerId: "", error };
    this.#gauges?.full.set(Number(reached !== undefined));
    if (isFull)
      logger.warn({ ...fields, code: "DL_ERR_HEAP_FULL" }, `the ${limit} is full: shards in memory only delete`);
    else if (reached === undefined) logger.info(fields, `the ${limit} has free space again: writes resume`);
    this.#tell();
  }

  get #reached(): Limit | undefined {
    return this.#isFull.heap ? "heap" : this.#isFull.memory ? "memory" : undefined;
  }

  #fills(liveBytes: number, { ownBytes }: Data): boolean {
    return (
      liveBytes >= HEAP_USE_THRESHOLDS.full * this.limitBytes && ownBytes >= HEAP_USE_THRESHOLDS.data * this.limitBytes
    );
  }

  /** Estimates the live heap: the last measurement, adjusted by how much the shards' data has grown or shrunk since. */
  #estimate(data: Data): number {
    const bytes = this.#liveBytes + data.bytes - this.#dataBytes;
    const usedBytes = this.#heap?.usedBytes?.() ?? bytes;
    return Math.round(Math.max(0, Math.min(bytes, usedBytes + data.gapBytes)));
  }

  #pageBytes(): number {
    return this.#heap?.pageBytes?.() ?? this.#heap?.usedBytes?.() ?? 0;
  }

  #cacheBytes(): number {
    return sumOf(this.#caches, ({ bytes }) => bytes);
  }

  #limitCaches(liveBytes: number): void {
    const free = (share: number): number => share * this.limitBytes - liveBytes;
    let bytes = Math.max(
      0,
      free(DECODED.upTo),
      Math.min(DECODED.least * this.limitBytes, free(HEAP_USE_THRESHOLDS.full)),
    );
    const boundOf = (cache: DecodedObjectCache): number =>
      Math.min(cache.boundBytes ?? this.limitBytes, this.limitBytes);
    // Divide `bytes` evenly among the caches, but give none more than its own bound (`boundOf`). Start with the lowest
    // bound, so that whatever a cache cannot use is divided among the remaining caches.
    for (const [at, cache] of [...this.#caches].sort((a, b) => boundOf(a) - boundOf(b)).entries()) {
      cache.bytesMax = Math.min(boundOf(cache), bytes / (this.#caches.size - at));
      bytes -= cache.bytesMax;
    }
  }

  /**
   * Trims the caches of decoded objects, and lowers their limits if the heap is filling up. A snapshot transfer or an
   * import may need that heap before V8 collects garbage again.
   */
  #tidyCaches(): void {
    const areLarge = this.#cacheBytes() > DECODED.least * this.limitBytes;
    if (areLarge && this.#pageBytes() > DECODED.upTo * this.limitBytes) this.#limitCaches(this.#estimate(this.#sum()));
    for (const cache of this.#caches) cache.tidy();
  }

  /**
   * Takes the heap use that belongs to neither Node nor Drumline, and divides it among the custom state machines in
   * proportion to their sizes.
   */
  #shareOut(liveBytes: number): void {
    const opaque = [...this.#parts.replicas.values()].filter((replica) => ownBytesOf(replica) === undefined);
    const size = sumOf(opaque, snapshotSizeOf);
    if (size === 0) return;
    const { ownBytes, gapBytes } = this.#sum();
    this.#density = Math.min(DENSITY.max, Math.max(0, liveBytes - this.#baseBytes - ownBytes + gapBytes) / size);
    for (const replica of opaque) {
      if (!this.#newReplicas.has(replica.shardId))
        this.#opaqueBytes.set(replica, this.#density * snapshotSizeOf(replica));
    }
  }

  #opaqueBytesOf(replica: CapacityGuardReplica): number {
    return Math.round(this.#opaqueBytes.get(replica) ?? this.#density * snapshotSizeOf(replica));
  }

  #sum(): Data {
    const sum = { bytes: 0, ownBytes: 0, gapBytes: 0, outsideBytes: 0, comingBytes: 0 };
    for (const replica of this.#parts.replicas.values()) {
      const user = userOf(replica);
      const use = user?.[MEMORY_USE]?.();
      if (use === undefined) {
        if (user !== undefined) sum.bytes += this.#opaqueBytesOf(replica);
        continue;
      }
      sum.bytes += use.heapBytes + use.gapBytes;
      sum.ownBytes += use.heapBytes + use.gapBytes;
      sum.gapBytes += use.gapBytes;
      sum.outsideBytes += use.outsideBytes;
      sum.comingBytes += replica.raft.memoryBytes;
    }
    return sum;
  }

  /** Tells the hosts of all other members whether this host's heap is full. */
  #tell(): void {
    const { transport, env } = this.#parts;
    const [liveBytes, limitBytes] = this.#figuresOf(this.#reached ?? "heap");
    const isFull = this.#full !== undefined;
    const pulse: HeapPulse = { kind: "heap", isFull, liveBytes: Math.round(liveBytes), limitBytes };
    const targets = new Set<Target>();
    for (const { raft, replicaId } of this.#parts.replicas.values()) {
      for (const [id, target] of membersOf(raft.membership)) if (id !== replicaId) targets.add(target);
    }
    for (const target of targets) {
      const peer = transport.peerAt?.(target);
      // Followers may have no connection with each other yet. Skip such a peer this time: `beat` opens a connection,
      // which the next notification can use.
      if (peer === undefined) transport.beat(target);
      else transport.pulse(target, pulse);
    }
    transport.flush();
    this.#toldMs = env.now();
  }
}

/**
 * Returns the replica's state machine if its data is in this heap. A state machine with a `lost` property runs in a
 * worker thread, which has its own heap.
 */
function userOf({ rsm: { machine, onDisk } }: CapacityGuardReplica): MemoryReportingStateMachine | undefined {
  return machine === undefined || onDisk || "lost" in machine ? undefined : machine;
}

/**
 * The heap use that the replica's state machine reports; 0 if its data is not in this heap. Undefined for a custom
 * state machine in this heap, because it reports nothing.
 */
function ownBytesOf(replica: CapacityGuardReplica): number | undefined {
  const user = userOf(replica);
  if (user === undefined) return 0;
  const use = user[MEMORY_USE]?.();
  return use && use.heapBytes + use.gapBytes;
}

/** The size of the replica's newest snapshot or, before its first snapshot, the size of its log. */
function snapshotSizeOf({ snapshotter, rsm }: CapacityGuardReplica): number {
  return snapshotter.newest?.sizeBytes ?? rsm.enqueuedBytes;
}

function waysOut(raise: string): string {
  return `delete data, ${raise}, or add hosts and move replicas to them`;
}

function refusalBy(host: string, use: string, raise: string): OpError {
  const what = `${host} uses ${use}, so its shards in memory take only deletions`;
  return new OpError("DL_ERR_HEAP_FULL", `${what}: ${waysOut(raise)}`);
}
