/**
 * Group commit: one append to the log at a time, and all updates that arrive in the meantime are merged into the next
 * one, up to `WAL_APPEND_SOFT_LIMIT_BYTES`.
 *
 * Invariants:
 * - The updates of a replica reach the log, and are reported as durable, in the order of `add`.
 * - A full disk loses no update, and `diskFull` stays set until an append succeeds.
 * - After any other failure nothing is written any more.
 */
import { assert } from "../../../shared/assert.js";
import { hasErrorCode, OpError } from "../../../shared/errors.js";
import type { HardState } from "../../../shared/raft/message.js";
import type { ReplicaId, ShardId, TimeMs } from "../../../shared/types/ids.js";
import type { LogDb, LogUpdate, ReplicaKey } from "../../logdb/port.js";
import type { LogSpaceReporter, LogSpaceState } from "../../logdb/types.js";
import { FlushCost } from "../admission/flush-cost.js";
import { LogAdmissionWindow } from "../admission/log-window.js";

/** How `WalQueue.add` treats an update that cannot be written. */
export interface WalQueueAddOptions {
  /** Called instead of `durable` if the append failed permanently, or if `refuseWhenFull` applies. */
  readonly failed?: (error: unknown) => void;
  /** If the disk is full, drop this update instead of keeping it for later. Nothing of it is written then. */
  readonly refuseWhenFull?: boolean;
}

/**
 * Once the entries in an append reach this size, the updates of further replicas are left out of it. Each replica
 * limits the size of its own entries, but the entries of all replicas together could exceed the log's maximum frame
 * size.
 */
export const WAL_APPEND_SOFT_LIMIT_BYTES = 32 * 1024 * 1024;

const NO_OPTIONS: WalQueueAddOptions = {};

interface Asked {
  readonly durable: () => void;
  readonly options: WalQueueAddOptions;
}

/**
 * The updates of one replica that wait for the next append. Such an object is created for each replica in each append,
 * so the usual case of a single update allocates no array.
 */
class Waiting implements ReplicaKey {
  readonly shardId: ShardId;
  readonly replicaId: ReplicaId;
  readonly firstAsked: Asked;
  laterAsked: Asked[] | undefined;
  newest: LogUpdate;
  /** Older updates that cannot be merged into the newest one, in order. */
  earlier: LogUpdate[] | undefined;
  /** The waiting updates of another replica of the same shard on this host, as a linked list. */
  sibling: Waiting | undefined;

  constructor(update: LogUpdate, asked: Asked) {
    this.shardId = update.shardId;
    this.replicaId = update.replicaId;
    this.firstAsked = asked;
    this.newest = update;
  }

  join(update: LogUpdate): void {
    // The log cannot check this order, because it sees only the merged update.
    assert(isInOrder(this.newest.hardState, update.hardState), "the updates of a replica are merged in their order");
    const merged = mergeLogUpdates(this.newest, update);
    if (merged === undefined) {
      this.earlier ??= [];
      this.earlier.push(this.newest);
    }
    this.newest = merged ?? update;
  }

  get hasEntries(): boolean {
    const has = ({ blocks }: LogUpdate): boolean => blocks !== undefined && blocks.length > 0;
    return has(this.newest) || this.earlier?.some(has) === true;
  }

  get entryBytes(): number {
    let bytes = entryBytesOf(this.newest);
    if (this.earlier !== undefined) for (const update of this.earlier) bytes += entryBytesOf(update);
    return bytes;
  }

  get asked(): readonly Asked[] {
    return this.laterAsked === undefined ? [this.firstAsked] : [this.firstAsked, ...this.laterAsked];
  }

  settled(): void {
    this.firstAsked.durable();
    if (this.laterAsked === undefined) return;
    for (const { durable } of this.laterAsked) durable();
  }
}

/** The updates of one append, grouped by replica. The replicas are in the order in which they were added. */
class Batch {
  readonly list: Waiting[] = [];
  /**
   * The value of `WalQueue.#position` when this batch was taken from the queue. Once the batch is durable, this value
   * tells the log's admission control (`LogAdmissionWindow.leave`) that all entries queued until then are written. It
   * stays 0 if the batch left some waiting updates behind, because not all of those entries are written then.
   */
  position = 0;
  /** The size of the entries. Set by `cut`. */
  entryBytes = 0;
  readonly #shards = new Map<ShardId, Waiting>();

  add(update: LogUpdate, asked: Asked): void {
    const waiting = this.#find(update);
    if (waiting === undefined) {
      this.#insert(new Waiting(update, asked));
      return;
    }
    waiting.join(update);
    waiting.laterAsked ??= [];
    waiting.laterAsked.push(asked);
  }

  /** Adds updates that follow those already in this batch. */
  addAll(later: Waiting): void {
    const waiting = this.#find(later);
    if (waiting === undefined) {
      later.sibling = undefined;
      this.#insert(later);
      return;
    }
    for (const update of later.earlier ?? []) waiting.join(update);
    waiting.join(later.newest);
    waiting.laterAsked = [...(waiting.laterAsked ?? []), ...later.asked];
  }

  /**
   * Removes the replicas that do not fit into one append, and returns them as a new batch. The lookup by shard is not
   * updated, so afterwards this batch's updates may be accessed only through `list`.
   */
  cut(): Batch {
    const rest = new Batch();
    let bytes = 0;
    let count = 0;
    for (const waiting of this.list) {
      if (bytes >= WAL_APPEND_SOFT_LIMIT_BYTES) rest.addAll(waiting);
      else {
        bytes += waiting.entryBytes;
        count += 1;
      }
    }
    this.list.length = count;
    this.entryBytes = bytes;
    return rest;
  }

  updates(): LogUpdate[] {
    const updates: LogUpdate[] = [];
    for (const { earlier, newest } of this.list) {
      if (earlier !== undefined) updates.push(...earlier);
      updates.push(newest);
    }
    return updates;
  }

  #find({ shardId, replicaId }: ReplicaKey): Waiting | undefined {
    let waiting = this.#shards.get(shardId);
    while (waiting !== undefined && waiting.replicaId !== replicaId) waiting = waiting.sibling;
    return waiting;
  }

  #insert(waiting: Waiting): void {
    this.list.push(waiting);
    waiting.sibling = this.#shards.get(waiting.shardId);
    this.#shards.set(waiting.shardId, waiting);
  }
}

/**
 * Merges two updates of one replica into a single record with the same effect. Returns undefined if there is no such
 * record; both updates are then written, one after the other.
 */
export function mergeLogUpdates(earlier: LogUpdate, next: LogUpdate): LogUpdate | undefined {
  if (next.remove === true) return next;
  if (earlier.remove === true) return undefined;
  const { snapshot } = next;
  // Do not merge if both have a snapshot and only `earlier` resets the log. A reset makes the log begin again after the
  // record's snapshot, before the record's entries are appended, and a merged record has only the later snapshot. For
  // example, `earlier` resets the log to snapshot 10 and appends entries 11 to 20, and `next` records snapshot 15. A
  // merged record would reset the log to snapshot 15, and so cut off entries 11 to 15.
  if (snapshot?.reset === false && earlier.snapshot?.reset === true) return undefined;
  const from = next.blocks?.[0]?.first ?? Number.POSITIVE_INFINITY;
  // `next` overwrites entries that the earlier snapshot covers. Raft never does this, because a snapshot contains only
  // committed entries, so the case is not worth a merge rule.
  if (earlier.snapshot !== undefined && from <= earlier.snapshot.meta.index) return undefined;
  const merged: { -readonly [K in keyof LogUpdate]: LogUpdate[K] } = { ...earlier };
  if (next.bootstrap !== undefined) merged.bootstrap = next.bootstrap;
  if (next.hardState !== undefined) merged.hardState = next.hardState;
  if (next.fence !== undefined) merged.fence = next.fence;
  if (snapshot !== undefined) {
    merged.snapshot = snapshot;
    if (snapshot.reset) {
      merged.blocks = [];
      delete merged.compactTo;
    }
  }
  if (next.compactTo !== undefined) merged.compactTo = Math.max(next.compactTo, merged.compactTo ?? 0);
  if (next.blocks !== undefined && next.blocks.length > 0) {
    const kept = (merged.blocks ?? [])
      .filter((b) => b.first < from)
      .map((b) => (b.last < from ? b : b.clip(b.first, from - 1)));
    merged.blocks = [...kept, ...next.blocks];
  }
  return merged;
}

/** Queues the log updates of all replicas of a host, and writes them together, one append at a time. */
export class WalQueue {
  /** Receives the size and duration of each append. */
  readonly flushCost = new FlushCost();
  /**
   * The admission control for the host's log (admission/log-window.ts). It times entries from the call of `start` until they are
   * durable.
   */
  readonly window = new LogAdmissionWindow("host", this.flushCost);
  readonly #now: () => TimeMs;
  readonly #logDb: Pick<LogDb, "append"> & LogSpaceReporter;
  readonly #onError: (error: unknown) => void;
  readonly #onSettled: (hasWaiting: boolean) => void;
  #waiting = new Batch();
  #inFlight = false;
  #writeBeganMs: TimeMs = 0;
  #idle: (() => void)[] = [];
  #failure: { readonly error: unknown } | undefined;
  #diskFull = false;
  /** The size of the entries added since the last `start`. */
  #addedBytes = 0;
  /** Counts the calls of `start` that had new entries. */
  #position = 0;

  /**
   * `onError` is called once, when an append has failed for any reason other than a full disk. `onSettled` is called
   * after each append, when its replicas have been notified. The argument of `onSettled` says whether commands are
   * waiting for capacity in `window`.
   */
  constructor(
    logDb: Pick<LogDb, "append"> & LogSpaceReporter,
    onError: (error: unknown) => void,
    onSettled: (hasWaiting: boolean) => void = () => {},
    now: () => TimeMs = () => 0,
  ) {
    this.#now = now;
    this.#logDb = logDb;
    this.#onError = onError;
    this.#onSettled = onSettled;
  }

  /** True while an append is in progress. */
  get writing(): boolean {
    return this.#inFlight;
  }

  /** True if the log refused an append because its disk is full. `retry` repeats the append. */
  get diskFull(): boolean {
    return this.#diskFull;
  }

  get room(): LogSpaceState {
    return this.#diskFull ? "none" : (this.#logDb.room?.() ?? "ample");
  }

  /**
   * Queues an update, and calls `durable` once the update is durable. This method writes nothing: call `start` to begin
   * an append.
   */
  add(update: LogUpdate, durable: () => void, options: WalQueueAddOptions = NO_OPTIONS): void {
    if (this.#failure !== undefined) {
      options.failed?.(this.#failure.error);
      return;
    }
    this.#waiting.add(update, { durable, options });
    this.#addedBytes += entryBytesOf(update);
  }

  /** Starts the next append if none is in progress and updates are waiting. */
  start(): void {
    this.window.unreserve();
    if (this.#addedBytes > 0) this.window.enter(++this.#position, this.#addedBytes, this.#now());
    this.#addedBytes = 0;
    if (this.#diskFull) return;
    this.#append();
  }

  /** Called on the host's tick: tries again after a full disk. */
  retry(): void {
    if (this.#diskFull) this.#append();
  }

  /**
   * Resolves when no append is in progress and no update is waiting, or when the log has failed or the disk is full.
   */
  whenIdle(): Promise<void> {
    this.start();
    if (!this.#inFlight) return Promise.resolve();
    return new Promise((resolve) => this.#idle.push(resolve));
  }

  /**
   * Drops the waiting updates of a stopped replica. Nothing depends on them, and they must not be written after its
   * next start.
   */
  discard(key: ReplicaKey): void {
    const batch = this.#waiting;
    this.#waiting = new Batch();
    for (const waiting of batch.list) if (!isOf(waiting, key)) this.#waiting.addAll(waiting);
  }

  #append(): void {
    if (this.#inFlight || this.#failure !== undefined) return;
    if (this.#waiting.list.length === 0) {
      this.#diskFull = false;
      // Nothing is queued or in flight, but the admission window may still count updates that were discarded or
      // refused. Those will never complete, so remove them.
      if (!this.window.isEmpty) this.window.forget(0, this.#position);
      return;
    }
    const batch = this.#waiting;
    this.#waiting = batch.cut();
    if (this.#waiting.list.length === 0) batch.position = this.#position;
    this.#write(batch, true);
  }

  /**
   * Appends the batch to the log. `isRegular` is false only for the batch from `#writeSmall`. That batch has no
   * entries, so its success does not show that the disk has free space.
   */
  #write(batch: Batch, isRegular: boolean): void {
    // If the disk refused the earlier of two appends, the later one would overtake it.
    assert(!this.#inFlight, "one append is in flight at a time");
    this.#inFlight = true;
    this.#writeBeganMs = this.#now();
    this.#logDb.append(batch.updates()).then(
      () => this.#settled(batch, isRegular),
      (error: unknown) => {
        this.#inFlight = false;
        if (hasErrorCode(error, "DL_ERR_DISK_FULL")) this.#putBack(batch);
        else this.#fail(batch, error);
        if (isRegular) this.#writeSmall();
        this.#release();
      },
    );
  }

  /**
   * Called after an append has failed because of a full disk. Writes just those updates that have no entries (terms,
   * votes, compactions), because they may fit into the space that the log reserves.
   */
  #writeSmall(): void {
    const small = new Batch();
    const rest = new Batch();
    for (const waiting of this.#waiting.list) (waiting.hasEntries ? rest : small).addAll(waiting);
    this.#waiting = rest;
    if (rest.list.length === 0) this.#waiting = small;
    else if (small.list.length > 0) this.#write(small, false);
  }

  /** Puts a batch back in the queue, ahead of the updates that have arrived since. Nothing of the batch was written. */
  #putBack(batch: Batch): void {
    this.#diskFull = true;
    const since = this.#waiting;
    this.#waiting = new Batch();
    try {
      for (const waiting of batch.list) if (!refused(waiting)) this.#waiting.addAll(waiting);
      for (const waiting of since.list) if (!refused(waiting)) this.#waiting.addAll(waiting);
    } catch (error) {
      // An assertion has failed, and the queue now lacks updates.
      this.#fail(since, error);
    }
  }

  #settled(batch: Batch, isRegular = true): void {
    this.#inFlight = false;
    if (isRegular) this.#diskFull = false;
    this.flushCost.onAppend(batch.entryBytes, this.#now() - this.#writeBeganMs);
    const hasWaiting = this.window.leave(batch.position, this.#now);
    for (const waiting of batch.list) waiting.settled();
    this.#onSettled(hasWaiting);
    if (!this.#diskFull) this.#append();
    this.#release();
  }

  #fail(batch: Batch, error: unknown): void {
    this.#failure = { error };
    const lost = [...batch.list, ...this.#waiting.list];
    this.#waiting = new Batch();
    this.#onError(error);
    for (const { asked } of lost) for (const { options } of asked) options.failed?.(error);
  }

  #release(): void {
    if (this.#inFlight) return;
    const idle = this.#idle;
    this.#idle = [];
    for (const resolve of idle) resolve();
  }
}

/**
 * If any caller of these updates set `refuseWhenFull`, fails all their callers with DL_ERR_DISK_FULL and returns true.
 */
function refused({ asked }: Waiting): boolean {
  if (!asked.some((a) => a.options.refuseWhenFull === true)) return false;
  for (const { options } of asked) options.failed?.(new OpError("DL_ERR_DISK_FULL"));
  return true;
}

function isInOrder(earlier: HardState | undefined, next: HardState | undefined): boolean {
  return earlier === undefined || next === undefined || (earlier.term <= next.term && earlier.commit <= next.commit);
}

function entryBytesOf({ blocks }: LogUpdate): number {
  let bytes = 0;
  if (blocks !== undefined) for (const block of blocks) bytes += block.bytes.length;
  return bytes;
}

function isOf(waiting: Waiting, { shardId, replicaId }: ReplicaKey): boolean {
  return waiting.shardId === shardId && waiting.replicaId === replicaId;
}
