/**
 * A cache of decoded values for all tables, with one memory budget. Each entry, or "slot", is in one of two queues: the
 * main cache, or a short trial queue.
 *
 * - While the cache has free space, new values enter the main cache. It later evicts those that were not used recently
 *   (the CLOCK algorithm).
 * - Once the cache is full, a new value enters the trial queue. It stays there long enough for the command that needs
 *   it, and only a few such values then move to the main cache (bimodal insertion).
 * - If the main cache has many values (`MANY_SLOTS`), or the tables have more than it can hold, a small new value enters
 *   the trial queue even while there is free space, unless its key was used recently.
 * - A value that is cheap to decode need not enter at all. Its table first asks `isOpenToAll` and `countRead`.
 *
 * So a scan or an import does not evict the hot values, and takes little memory. Under random access, most values are
 * evicted while they are still in V8's young generation, where they are cheap to collect.
 *
 * Invariant: the slot that was added last stays at least until the next one is added, regardless of the budget.
 */
import { hashOfKey } from "../../../shared/codec/mix.js";

/**
 * The maximum number of entries in the main cache (`#kept`). More small values would lengthen every garbage collection,
 * and decoding a small value again is cheap.
 */
const KEPT_SLOTS_MAX = 128 * 1024;
/** Once the main cache has this many entries, it admits a small value only if its key is used repeatedly. */
const MANY_SLOTS = 8 * 1024;
/**
 * This number has two uses for the bitmap of recently seen keys, in which each key sets one bit chosen by its hash. It
 * is the bitmap's size in bytes, and the number of keys after which the bitmap is cleared.
 */
const RECENT_KEYS = 2 * KEPT_SLOTS_MAX;
/**
 * A value that bypasses the cache is hot once its key was read `hot` times within a period of `period` such reads. A
 * command reads its object at least twice on the leader, and once on a follower. Keys share `counters` counters by
 * their hash. A collision only caches a value too early, so the hash needs no seed. If the cache could hold all values,
 * none would displace another, so `hotIfAllFit` reads are enough.
 */
const READS = { hot: 5, hotIfAllFit: 2, period: 2 * KEPT_SLOTS_MAX, counters: 1024 * 1024 };
/** Limits of the trial queue, where new entries stay on probation: its length, and its share of the memory budget. */
const TRIAL = { slots: 1_024, share: 1 / 16 };
/** The share of entries that move from the trial queue to the main cache even though the cache is full. */
const KEPT_SHARE = 1 / 16;
/**
 * An entry with this many uses in the trial queue moves to the main cache. The threshold is this high because a single
 * command already causes several uses.
 */
const HOT_USES = 8;
/** An entry of at least this size is costly to decode, so one use is enough to move it to the main cache. */
const LARGE_BYTES = 16 * 1024;
/**
 * When the cache is full, the multiples of this ratio pick which entries move from the trial queue to the main cache.
 * Modulo 1, these multiples are spread evenly and have no period. A fixed rule such as "every 16th entry" could pick
 * the same keys each time if an application accesses its keys in a cycle.
 */
const GOLDEN_RATIO = (Math.sqrt(5) - 1) / 2;
/** One pass of `tidy` over all slots is spread over `calls` calls. Each call evicts at most `bytes`. */
const TIDY = { calls: 600, bytes: 8 * 1024 * 1024 };

/** A cache entry ("slot") for one key of a table. It holds the decoded value, or records that the key is absent. */
export abstract class TableCacheEntry {
  abstract readonly key: string;
  /** The number of recent accesses. The table increments it, and the cache resets it. */
  uses = 0;
  /** `bytes` and the fields below it belong to the cache. */
  bytes = 0;
  queue: Queue | undefined = undefined;
  older: TableCacheEntry | undefined = undefined;
  newer: TableCacheEntry | undefined = undefined;

  /** Estimates the memory that evicting this slot would free. This may take as long as decoding the value. */
  abstract weigh(): number;
  /** Called when the cache evicts the slot. */
  abstract evict(): void;
}

class Queue {
  oldest: TableCacheEntry | undefined;
  newest: TableCacheEntry | undefined;
  length = 0;
  bytes = 0;

  push(slot: TableCacheEntry, bytes: number): void {
    slot.queue = this;
    slot.bytes = bytes;
    slot.older = this.newest;
    if (this.newest === undefined) this.oldest = slot;
    else this.newest.newer = slot;
    this.newest = slot;
    this.length += 1;
    this.bytes += bytes;
  }

  /**
   * Unlinks a slot. Its own links are cleared too, because a dead slot in V8's old generation would otherwise keep
   * young slots alive.
   */
  remove(slot: TableCacheEntry): void {
    const { older, newer } = slot;
    if (older === undefined) this.oldest = newer;
    else older.newer = newer;
    if (newer === undefined) this.newest = older;
    else newer.older = older;
    slot.queue = slot.older = slot.newer = undefined;
    this.length -= 1;
    this.bytes -= slot.bytes;
  }
}

export class TableCache {
  /** The memory budget of the cache. If it shrinks, `add` and `tidy` evict the excess in small steps. */
  bytesMax: number;
  readonly boundBytes: number;
  /** The number of values in the tables in memory that share this cache. The tables keep it current. */
  values = 0;
  readonly #kept = new Queue();
  readonly #trial = new Queue();
  #recent = new Uint8Array(0);
  #recentKeys = 0;
  #readCounts = new Uint8Array(0);
  #reads = 0;
  #choice = 0;
  #tidyCalls = 0;
  /** The number of slots in the main cache that the current pass of `tidy` has yet to visit. */
  #untidied = 0;

  /** `bytesMax` is the initial memory budget. The host adjusts it to its free heap, up to `boundBytes`. */
  constructor(bytesMax: number, boundBytes = Number.POSITIVE_INFINITY) {
    this.boundBytes = boundBytes;
    this.bytesMax = bytesMax;
  }

  get bytes(): number {
    return this.#kept.bytes + this.#trial.bytes;
  }

  /** True while the main cache is so empty that it takes a value of this size at its first use. */
  isOpenToAll(roughBytes: number): boolean {
    return this.#hasCapacity(roughBytes) && this.#takesAny(roughBytes);
  }

  /** Counts a read of a value that is not cached. Returns true if the key is read so often that it should be. */
  countRead(key: string): boolean {
    if (this.#readCounts.length === 0) this.#readCounts = new Uint8Array(READS.counters);
    this.#reads = (this.#reads + 1) % READS.period;
    if (this.#reads === 0) this.#readCounts.fill(0);
    const at = hashOfKey(key) % READS.counters;
    const count = (this.#readCounts[at] ?? 0) + 1;
    const isHot = count >= (this.values <= KEPT_SLOTS_MAX && this.#hasCapacity(0) ? READS.hotIfAllFit : READS.hot);
    this.#readCounts[at] = isHot ? 0 : count;
    return isHot;
  }

  /**
   * Adds a slot to the main cache, or to the trial queue for new entries.
   *
   * `roughBytes` is a cheap estimate of the slot's size, which the trial queue uses instead of the costly `weigh()`.
   * A slot that `isHot` goes directly to the main cache: its key is read often (`countRead`), or the slot was in the
   * main cache before, and only left it to be changed.
   */
  add(slot: TableCacheEntry, roughBytes: number, isHot = false): void {
    const trial = this.#trial;
    const before = this.bytes;
    const isKept =
      isHot || (this.#hasCapacity(roughBytes) && (this.#takesAny(roughBytes) || this.#wasSeenRecently(slot)));
    if (isKept) this.#kept.push(slot, slot.weigh());
    // `roughBytes` may be far too low, because a few bytes can decode to a large tree. So count at least the average
    // size of the slots in the main cache.
    else trial.push(slot, Math.max(roughBytes, Math.floor(this.#kept.bytes / Math.max(1, this.#kept.length))));
    for (let oldest = trial.oldest; oldest !== undefined && oldest !== slot; oldest = trial.oldest) {
      if (trial.length <= TRIAL.slots && trial.bytes <= TRIAL.share * this.bytesMax) break;
      this.#endTrial(oldest);
    }
    this.#evictDownTo(Math.max(this.bytesMax, before - slot.bytes), slot);
  }

  /** Measures a cached slot again after its value has grown or shrunk, and evicts other slots if necessary. */
  reweigh(slot: TableCacheEntry): void {
    const before = this.bytes;
    this.delete(slot);
    this.#kept.push(slot, slot.weigh());
    this.#evictDownTo(Math.max(this.bytesMax, before), slot);
  }

  /** Records that the slot has freed part of its memory. */
  lighten(slot: TableCacheEntry, bytes: number): void {
    const freed = Math.min(bytes, slot.bytes);
    slot.bytes -= freed;
    if (slot.queue !== undefined) slot.queue.bytes -= freed;
  }

  /** Removes a slot. Returns true if it was in the main cache, not in the trial queue. */
  delete(slot: TableCacheEntry): boolean {
    const { queue } = slot;
    queue?.remove(slot);
    return queue === this.#kept;
  }

  /**
   * Evicts slots that were not used for a minute or two, and slots that do not fit into the cache's budget. Must be
   * called ten times a second.
   */
  tidy(): void {
    const leastBytes = this.bytes - TIDY.bytes;
    if (this.bytes > this.bytesMax) {
      while (this.#trial.oldest !== undefined && this.bytes > leastBytes) this.#evict(this.#trial.oldest);
      this.#evictDownTo(Math.max(this.bytesMax, leastBytes));
    }
    if (this.#trial.oldest !== undefined) this.#endTrial(this.#trial.oldest);
    const callsLeft = TIDY.calls - (this.#tidyCalls++ % TIDY.calls);
    if (callsLeft === TIDY.calls) this.#untidied = this.#kept.length;
    for (let left = Math.floor(this.#untidied / callsLeft); left > 0 && this.bytes > leastBytes; left--) {
      this.#untidied -= 1;
      this.#advanceClock();
    }
  }

  #hasCapacity(bytes: number): boolean {
    return this.#kept.length < KEPT_SLOTS_MAX && this.#kept.bytes + bytes <= (1 - TRIAL.share) * this.bytesMax;
  }

  #takesAny(bytes: number): boolean {
    return (this.#kept.length < MANY_SLOTS && this.values <= KEPT_SLOTS_MAX) || bytes >= LARGE_BYTES;
  }

  /**
   * True if the key was seen recently. Also remembers the key. Returns false for a slot whose `bytes` is already set:
   * that slot was in the cache before and only left it to be changed, so adding it again does not count as a second use
   * of the key.
   */
  #wasSeenRecently({ key, bytes }: TableCacheEntry): boolean {
    if (bytes > 0) return false;
    const hash = hashOfKey(key);
    if (this.#recentKeys++ % RECENT_KEYS === 0) this.#recent = new Uint8Array(RECENT_KEYS);
    const [at, bit] = [(hash >>> 3) % RECENT_KEYS, 1 << (hash & 7)];
    const bits = this.#recent[at] ?? 0;
    this.#recent[at] = bits | bit;
    return (bits & bit) !== 0;
  }

  #endTrial(slot: TableCacheEntry): void {
    this.#choice = (this.#choice + GOLDEN_RATIO) % 1;
    const isHot = slot.uses >= (slot.bytes < LARGE_BYTES ? HOT_USES : 1);
    const isKept = isHot || this.#choice < KEPT_SHARE || this.isOpenToAll(slot.bytes);
    if (!isKept) {
      this.#evict(slot);
      return;
    }
    this.#trial.remove(slot);
    if (!isHot) slot.uses = 0;
    this.#kept.push(slot, slot.weigh());
  }

  #evictDownTo(bytes: number, spared?: TableCacheEntry): void {
    const kept = this.#kept;
    const least = spared?.queue === kept ? 1 : 0;
    while (kept.length > least && (this.bytes > bytes || kept.length > KEPT_SLOTS_MAX)) this.#advanceClock(spared);
  }

  #advanceClock(spared?: TableCacheEntry): void {
    const slot = this.#kept.oldest;
    if (slot === undefined) return;
    if (slot.uses === 0 && slot !== spared) {
      this.#evict(slot);
      return;
    }
    slot.uses = 0;
    this.#kept.remove(slot);
    this.#kept.push(slot, slot.bytes);
  }

  #evict(slot: TableCacheEntry): void {
    slot.queue?.remove(slot);
    slot.evict();
  }
}
