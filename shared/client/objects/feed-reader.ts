/**
 * The client's side of the change feed (docs/internals/change-log.md). A batch has one page of changes from each shard,
 * or from as many shards as fit. The client keeps its position in each shard's change log, so hosts keep no state for a
 * reader.
 *
 * Invariants:
 * - The client has a position for every shard before the first change is delivered.
 * - A shard is asked for a page only after the reader has requested the next batch, and contributes at most one page to
 *   that batch.
 * - Watches on the shards only tell when to read: the changes themselves always come from pages, so none is lost if a
 *   watch fails. A batch is `caughtUp` only if it has read every shard, because a watch may lag.
 */
import { once, setMaxListeners } from "node:events";
import { defined } from "../../assert.js";
import { type ErrorCode, isOpError, OpError } from "../../errors.js";
import { ANY, narrowing, OptionTable, rule, SIGNAL } from "../../input/option-table.js";
import { isBytes } from "../../kinds.js";
import type {
  ChangeBatch,
  ChangedObject,
  ChangedRows,
  ChangesOptions,
  ChangesPage,
  RemovedObject,
} from "../../objects/changes.js";
import { isObjectDefinition } from "../../objects/define.js";
import {
  type EncodedChange,
  encodeShardOperationCall,
  type ObjectRecord,
  type ObjectTimer,
} from "../../objects/operations.js";
import { SHARD_OPERATION_TYPE } from "../../objects/port.js";
import { decodeValue } from "../../objects/value.js";
import { encodeWatchQuery } from "../../objects/watch-codec.js";
import type { ShardId } from "../../types/ids.js";
import type { KeyspaceCallRoute } from "./data-calls.js";
import { decodeFeedCursor, encodeFeedCursor, type FeedPositions } from "./feed-cursor.js";
import { ShardChangeLogReader } from "./shard-feed.js";
import type { SplitSuccessorFinder } from "./successors.js";
import { decodeTimerFields } from "./timer-transfer.js";

const CONCURRENT_SHARDS = 16;
/** Once a batch has this size, no further shards are asked. */
const BATCH_BYTES = 1024 * 1024;
/**
 * The heap limit for the backlogs of all shards together. A backlog lists the undelivered changes of one shard
 * (shard-feed.ts). A backlog that exceeds its shard's share of this limit is collected and delivered in several parts.
 */
const BACKLOG_BYTES = 48 * 1024 * 1024;
/**
 * The minimum interval between polls once the reader has caught up. The pause lets one request fetch several changes,
 * and grows with the number of shards.
 */
const PAUSE_MS = { least: 50, perShard: 2 };
/**
 * Between two polls, watches report the shards that have changed, unless a batch has more changes than this share of the
 * shards. Opening a watch costs more than a poll.
 */
const SPARSE_SHARE = 1 / 4;
/** How often an idle feed checks whether the keyspace's set of shards has changed. The check sends no request. */
const IDLE_CHECK_MS = 1_000;

/** A shard from which the change feed reads, with its range of slots (the hash values of its keys). */
export interface FeedShard {
  readonly shardId: ShardId;
  readonly firstSlot: number;
  readonly lastSlot: number;
}

/** What the change feed needs from its client: access to the shards of one keyspace, and a clock. */
export interface FeedKeyspaceAccess {
  readonly route: KeyspaceCallRoute;
  readonly successors: SplitSuccessorFinder;
  /** Aborts when the client is closed. */
  readonly closed: AbortSignal;
  /** Returns the shards of the keyspace, in the order of their slots. */
  shards(): Promise<readonly FeedShard[]>;
  /** Returns the time in milliseconds since 1970. */
  now(): number;
  /** Resolves early when the signal aborts. Absent in `TestObjects`, where the feed uses no timer. */
  sleep?(ms: number, signal: AbortSignal): Promise<void>;
}

/** The options of one loop over the change feed. `after` is the cursor from which it continues. */
export interface FeedOptions {
  readonly after?: string | undefined;
  readonly types?: readonly string[] | undefined;
  readonly signal?: AbortSignal | undefined;
  /**
   * An idle feed polls the shards at this interval, and yields an empty batch with a new `mark` (see
   * `FullRecordChangeBatch`). Default: never.
   */
  readonly idleMs?: number | undefined;
  /** See `ChangesRequest.migrates`. */
  readonly migrates?: boolean | undefined;
}

/**
 * A change with all the fields of an exported record. Every change of an existing object states the object's current
 * alarm and expiry, whether or not they have changed.
 */
export type FullRecordChange =
  | RemovedObject
  | (Omit<ChangedObject, "collections"> &
      Pick<ObjectRecord, "wakeAt" | "wakeVersion" | "wakeSeed" | "expireAt"> & {
        /** If true, the reader must delete all of the object's collections and timers before it applies this change. */
        readonly reset: boolean;
        readonly collections: Readonly<Record<string, ChangedRows & { readonly last: number }>>;
        readonly timers?: { readonly set: readonly ObjectTimer[]; readonly deleted: readonly string[] };
      });

/** A batch of the change feed whose changes have all the fields of exported records. */
export interface FullRecordChangeBatch extends ChangeBatch<FullRecordChange> {
  /**
   * Set if this batch ends at a point in time that can be recovered: applying all batches up to this one reproduces
   * each shard exactly as it was at some moment between `fromMs` and `toMs`. Point-in-time recovery can stop after such
   * a batch, provided that the archive has recorded the mark.
   */
  readonly mark?: { readonly fromMs: number; readonly toMs: number };
}

/** Describes the page that the feed most recently read from a shard. */
interface LastPage {
  /** The number of the batch that contained the page. */
  readonly batch: number;
  readonly askedMs: number;
  readonly isAtEnd: boolean;
}

/**
 * The state of one `for await` loop over the change feed. If `asRecords` is true, each change has all the fields of an
 * exported record (`FullRecordChange`). Otherwise the loop yields plain `ChangeBatch` values, without these extra
 * fields.
 */
export class FeedReader {
  readonly #port: FeedKeyspaceAccess;
  readonly #options: FeedOptions;
  readonly #asRecords: boolean;
  readonly #positions: FeedPositions;
  readonly #lastPages = new Map<ShardId, LastPage>();
  readonly #shardFeeds = new Map<ShardId, ShardChangeLogReader>();
  readonly #ended = new AbortController();
  readonly #watched = new Set<ShardId>();
  /** Aborts when a watch ends. */
  #woken = new AbortController();
  #shards: readonly FeedShard[] = [];
  #batch = 0;

  constructor(port: FeedKeyspaceAccess, options: FeedOptions, asRecords: boolean) {
    this.#port = port;
    this.#options = options;
    this.#asRecords = asRecords;
    this.#positions = options.after === undefined ? new Map() : decodeFeedCursor(options.after, options.types);
    // Disable Node's warning about many listeners. The watch and the request of each shard listen to `#ended`, and each
    // feed of the client listens to `port.closed`.
    setMaxListeners(0, this.#ended.signal, port.closed);
    if (port.closed.aborted) throw new OpError("DL_ERR_CLOSED", "the client is closed", { outcome: "rejected" });
  }

  /** Yields the batches of changes. The signal `left` aborts when the reader leaves its loop. */
  async *batches(left?: AbortSignal): AsyncGenerator<FullRecordChangeBatch> {
    const { signal } = this.#ended;
    const end = (): void => {
      this.#ended.abort();
      this.#woken.abort();
    };
    const reasons = [left, this.#options.signal, this.#port.closed];
    for (const reason of reasons) reason?.addEventListener("abort", end);
    try {
      if (reasons.some((reason) => reason?.aborted)) return;
      let caughtUpAt: string | undefined;
      let yieldedMs = 0;
      for (let isDue = false; !signal.aborted;) {
        const startMs = this.#port.now();
        const batch = await this.#read();
        const isIdle = batch.cursor === caughtUpAt;
        caughtUpAt = batch.caughtUp ? batch.cursor : undefined;
        if (signal.aborted) return;
        if (!isIdle || isDue) {
          yield batch;
          yieldedMs = this.#port.now();
        }
        isDue = isIdle && (await this.#waitForChange(yieldedMs));
        if (batch.caughtUp) yield* this.#untilNextPoll(startMs, batch);
      }
    } catch (error) {
      if (signal.aborted) return;
      throw explainToReader(error);
    } finally {
      end();
      for (const reason of reasons) reason?.removeEventListener("abort", end);
    }
  }

  /** Reads the next batch. With `skipsWatched`, leaves out the shards whose watches have reported no change. */
  async #read(skipsWatched = false): Promise<FullRecordChangeBatch> {
    const batch = ++this.#batch;
    const isFirst = this.#positions.size === 0;
    const changes: FullRecordChange[] = [];
    const batchOf = ({ shardId }: FeedShard): number => this.#lastPages.get(shardId)?.batch ?? 0;
    // `answered` lists the shards that have contributed to this batch. They are compared by slot range, not by id: a
    // shard may be split after it has answered, and its children must not contribute to the same batch again.
    const answered: FeedShard[] = [];
    const isOpen = (shard: FeedShard): boolean =>
      batchOf(shard) < batch &&
      !(skipsWatched && this.#watched.has(shard.shardId)) &&
      !answered.some((one) => one.firstSlot <= shard.lastSlot && shard.firstSlot <= one.lastSlot);
    let bytes = 0;
    const read = async (shard: FeedShard): Promise<void> => {
      const size = await this.#readPage(shard, changes);
      bytes += size;
      if (size > 0) answered.push(shard);
    };
    while (isFirst || bytes < BATCH_BYTES) {
      this.#shards = await this.#port.shards();
      if (!isFirst) this.#inheritPositions();
      const open = this.#shards.filter(isOpen).sort((a, b) => batchOf(a) - batchOf(b));
      if (open.length === 0) break;
      await Promise.all(open.slice(0, CONCURRENT_SHARDS).map(read));
    }
    const pages = this.#shards.map(({ shardId }) => this.#lastPages.get(shardId));
    const isAtEnd = pages.every((page) => page?.isAtEnd === true);
    const caughtUp = isAtEnd && pages.every((page) => page?.batch === batch);
    const toMs = this.#port.now();
    // `fromMs` is capped at `toMs`, because the clock may have been set back since a shard was asked.
    const mark = { fromMs: Math.min(toMs, ...pages.map((page) => page?.askedMs ?? 0)), toMs };
    const cursor = encodeFeedCursor(this.#positions, this.#options.types);
    return { changes, cursor, caughtUp, ...(this.#asRecords && isAtEnd && { mark }) };
  }

  /**
   * Gives each child of a split its parent's position in the change log. Positions are keyed by a shard's first slot,
   * and the child with the lower slots has the same first slot as the parent. Reading a page from that child overwrites
   * the parent's position, so the position must first be copied to the other child.
   */
  #inheritPositions(): void {
    for (const { firstSlot } of this.#shards) {
      if (this.#positions.has(firstSlot)) continue;
      const parent = this.#positions.get(Math.max(...[...this.#positions.keys()].filter((slot) => slot < firstSlot)));
      if (parent !== undefined) this.#positions.set(firstSlot, parent);
    }
  }

  /**
   * Appends the shard's next page to `changes`, and resolves to the page's size in bytes. If the shard was split,
   * resolves to 0 once the child shards are known.
   */
  async #readPage(shard: FeedShard, changes: FullRecordChange[]): Promise<number> {
    const { shardId, firstSlot } = shard;
    const askedMs = this.#port.now();
    const feed = this.#shardFeeds.get(shardId) ?? this.#openShard(shard);
    const page = await feed
      .read(this.#positions.get(firstSlot), BACKLOG_BYTES / this.#shards.length)
      .catch(async (error: unknown) => void (await this.#port.successors(shardId, error)));
    if (page === undefined) return 0;
    for (const change of page.changes) changes.push(decodeChange(change));
    this.#positions.set(firstSlot, page.position);
    this.#lastPages.set(shardId, { batch: this.#batch, askedMs, isAtEnd: page.isAtEnd });
    return page.bytes;
  }

  #openShard({ shardId, firstSlot, lastSlot }: FeedShard): ShardChangeLogReader {
    const feed = new ShardChangeLogReader(async (fields) => {
      const { types, migrates } = this.#options;
      const request = { ...fields, firstSlot, lastSlot, types, asRecords: this.#asRecords, migrates };
      const { value } = await this.#port.route.call(
        encodeShardOperationCall(shardId, "changes", request),
        this.#ended.signal,
      );
      return { ...(decodeValue(value) as ChangesPage<EncodedChange>), bytes: value.length };
    });
    // Forget the `ShardChangeLogReader` of each shard that the keyspace no longer has, such as the parent of a split.
    // The backlog that it has collected is dropped too: each child starts from the parent's position (shard-feed.ts).
    const current = new Set(this.#shards.map((shard) => shard.shardId));
    for (const known of this.#shardFeeds.keys()) if (!current.has(known)) this.#shardFeeds.delete(known);
    this.#shardFeeds.set(shardId, feed);
    return feed;
  }

  /** Pauses after the poll that began at `startMs`. During a long pause, yields the changes that watches report. */
  async *#untilNextPoll(startMs: number, last: ChangeBatch<unknown>): AsyncGenerator<FullRecordChangeBatch> {
    const [port, { signal }] = [this.#port, this.#ended];
    if (port.sleep === undefined) return;
    const pauseMs = Math.max(PAUSE_MS.least, PAUSE_MS.perShard * this.#shards.length);
    // The clock may have been set back.
    const leftMs = (): number => pauseMs - Math.abs(port.now() - startMs);
    let count = last.changes.length;
    while (leftMs() > 2 * PAUSE_MS.least && count <= SPARSE_SHARE * this.#shards.length && !signal.aborted) {
      this.#watchAll();
      await port.sleep(PAUSE_MS.least, signal);
      const batch = await this.#read(true);
      count = batch.changes.length;
      if (count > 0 && !signal.aborted) yield batch;
    }
    if (leftMs() > 0) await port.sleep(leftMs(), signal);
  }

  #watchAll(): void {
    for (const shard of this.#shards) if (!this.#watched.has(shard.shardId)) void this.#watch(shard);
  }

  /**
   * Waits until a shard may have changes, and resolves to false. Resolves to true once `idleMs` have passed since the
   * last batch, at `yieldedMs`. So watches that fail, or wake the feed in vain, do not hold up the marks.
   */
  async #waitForChange(yieldedMs: number): Promise<boolean> {
    if (this.#ended.signal.aborted) return false;
    this.#woken = new AbortController();
    const { signal } = this.#woken;
    this.#watchAll();
    const { idleMs = Number.POSITIVE_INFINITY } = this.#options;
    // The clock may have been set back.
    for (let leftMs = idleMs - Math.abs(this.#port.now() - yieldedMs); leftMs > 0; leftMs -= IDLE_CHECK_MS) {
      await (this.#port.sleep?.(Math.min(leftMs, IDLE_CHECK_MS), signal) ?? once(signal, "abort"));
      if (signal.aborted) return false;
      // When a restored keyspace is promoted, it takes over this keyspace's name. The watches on the former shards do
      // not notice that, so compare the lists of shards.
      if ((await this.#port.shards()).some(({ shardId }, at) => shardId !== this.#shards[at]?.shardId)) return false;
    }
    return true;
  }

  /**
   * Watches one shard, and wakes the feed when that shard has changes. The watch stays open until then, even if another
   * shard wakes the feed first. So a busy shard does not cause the watches of the other shards to be reopened.
   */
  async #watch({ shardId, firstSlot }: FeedShard): Promise<void> {
    const args = defined(this.#positions.get(firstSlot), "the position in a shard that was read");
    const query = encodeWatchQuery({ type: SHARD_OPERATION_TYPE, key: "", name: "changes", args });
    this.#watched.add(shardId);
    try {
      for await (const { value } of this.#port.route.watch(shardId, query, this.#ended.signal)) {
        if (!isBytes(value) || value[0] !== 0) break;
      }
    } catch {
      // Ignore the watch's error: if the shard has failed, the next request for a page throws the reason. If pages work
      // and only watches fail, each failed watch wakes the feed, so pause here to make the feed poll slowly.
      await this.#port.sleep?.(IDLE_CHECK_MS, this.#ended.signal);
    }
    this.#watched.delete(shardId);
    this.#woken.abort();
  }
}

const CHANGES_OPTIONS = new OptionTable<ChangesOptions>({
  after: ANY,
  types: narrowing(
    rule(
      "an array with at least one definition or name, such as [Order]",
      (types) =>
        Array.isArray(types) &&
        types.length > 0 &&
        types.every((type) => typeof type === "string" || isObjectDefinition(type)),
    ),
  ),
  signal: SIGNAL,
});

/**
 * Checks the options of `changes`, and throws DL_ERR_INVALID_ARGUMENT if they are invalid. `after` may be null, because
 * that is how databases return a missing value. Null means that there is no cursor.
 */
export function checkChangesOptions(options: ChangesOptions): FeedOptions {
  CHANGES_OPTIONS.check("changes", options);
  const { after, types, signal } = options;
  return {
    after: after ?? undefined,
    types: types?.map((type) => (typeof type === "string" ? type : type.name)),
    signal,
  };
}

/**
 * The error codes that a feed gets when the keyspace's shards were replaced, each with an explanation for the reader.
 *
 * These errors stop once the client has found the new shards. When the reader then starts a new loop over the feed, the
 * reader's cursor is checked against the new shards.
 */
const REPLACED: Partial<Record<ErrorCode, string>> = {
  DL_ERR_SHARD_NOT_FOUND: "a shard of the keyspace is gone, as during a restore",
  DL_ERR_DEPLOYMENT_MISMATCH: "another deployment now answers at the client's addresses",
};

function explainToReader(error: unknown): unknown {
  const cause = isOpError(error) ? REPLACED[error.code] : undefined;
  if (cause === undefined) return error;
  return new OpError("DL_ERR_SHARD_NOT_READY", `${cause}; start again with the last cursor`, { cause: error });
}

function decodeChange(change: EncodedChange): FullRecordChange {
  if (change.removed) return change;
  const collections = change.collections.map(({ name, set, ...others }) => {
    return [
      name,
      { ...others, set: set.map(([key, value, version]) => ({ key, value: decodeValue(value), version })) },
    ];
  });
  const timers = change.timers && {
    timers: { ...change.timers, set: decodeTimerFields(change.timers.set).timers ?? [] },
  };
  return {
    ...change,
    state: decodeValue(change.state),
    collections: Object.fromEntries(collections),
    ...timers,
  } as FullRecordChange;
}
