/**
 * The fields that a client and a shard exchange while a reader of the change feed is more than one page behind
 * (docs/internals/change-log.md#catching-up). The client first scans the unread change log without values, and keeps
 * only the last item for each state, row and timer. The items that remain are the client's backlog. The client then
 * fetches their values, one part of the backlog at a time.
 */
import { invalidArgument } from "../input/arguments.js";

/**
 * The size at which a page of the change feed is full. A reader that cannot catch up with pages of this size may ask
 * for a multiple of this size.
 */
export const FEED_PAGE_BYTES = 512 * 1024;
/** The highest multiple of `FEED_PAGE_BYTES` that a reader may ask for. */
export const FEED_PAGE_SCALE_MAX = 6;

/** An item of the change log whose values the reader still needs. Only hosts interpret `kind`, `name` and `keys`. */
export interface BacklogItem {
  /** The item's offset in the change log. Reading from this offset yields this item first. */
  readonly offset: number;
  readonly kind: number;
  readonly type: string;
  readonly key: string;
  readonly name: string;
  readonly keys: readonly string[];
  /** The key of the last row or timer that was delivered, if a page ended in the middle of this item. */
  readonly afterKey?: string | undefined;
}

/** The next items of a reader's backlog. The items of each object are in log order. */
export interface BacklogPart {
  readonly items: readonly BacklogItem[];
  /**
   * The lowest log offset among the backlog's items that are not in this part, or `end` if there are no such items. The
   * shard needs this offset because the position that it returns must not skip an undelivered item.
   */
  readonly restOffset: number;
  /** The backlog covers the log up to this offset. */
  readonly end: number;
}

/** The backlog fields of a request for changes. A reader uses them to scan and fetch its backlog. */
export interface FeedBacklogRequestFields {
  /** Asks for the change log's items from this offset on, without their values. */
  readonly scanFrom?: number | undefined;
  /** Asks for the values of these items, instead of the changes at the request's `position`. */
  readonly backlog?: BacklogPart | undefined;
  /** The factor by which the page may be larger than FEED_PAGE_BYTES. Default: 1. */
  readonly scale?: number | undefined;
}

/** A range of offsets in a shard's change log. */
export interface LogRange {
  readonly from: number;
  readonly to: number;
}

/** The fields of a page of changes that concern the reader's backlog. */
export interface FeedBacklogAnswerFields {
  /**
   * The range of the change log that did not fit into the page. The reader scans this range to build its next backlog.
   * Absent while the current backlog has items left.
   */
  readonly unread?: LogRange;
  /** The answer to `scanFrom`: the items from that offset up to the offset `end`. */
  readonly scanned?: { readonly items: readonly BacklogItem[]; readonly end: number };
  /**
   * Set if the backlog has items left. `count` says how many items of the request's `backlog` were delivered
   * completely. If the page ended in the middle of the next item, `afterKey` is the key after which that item
   * continues.
   */
  readonly delivered?: { readonly count: number; readonly afterKey: string | undefined };
}

/** Approximate heap size of an item and its map entry, without their strings. */
const ENTRY_BYTES = 200;

/**
 * Deduplicates change log items, which must be added in log order. If several items mention the same state, row or
 * timer, only the last item is kept.
 *
 * Keeping the first item would be wrong. Suppose that a row is set, its collection is cleared, and the row is set
 * again. With only the first item, the reader would receive the row and then clear it, although the row exists.
 */
export class BacklogDeduplicator {
  /** Estimated heap size. */
  bytes = 0;
  readonly #latest = new Map<string, BacklogItem>();

  /** The number of distinct states, rows and timers. */
  get size(): number {
    return this.#latest.size;
  }

  add(item: BacklogItem): void {
    const prefix = prefixOf(item);
    for (const id of item.keys.length === 0 ? [prefix] : item.keys.map((key) => `${prefix} ${key}`)) {
      if (!this.#latest.has(id)) this.bytes += ENTRY_BYTES + 2 * id.length;
      this.#latest.set(id, item);
    }
  }

  inLogOrder(): BacklogItem[] {
    const items = [...new Set(this.#latest.values())].sort((a, b) => a.offset - b.offset);
    return items.map((item) => {
      if (item.keys.length <= 1) return item;
      const prefix = prefixOf(item);
      return { ...item, keys: item.keys.filter((key) => this.#latest.get(`${prefix} ${key}`) === item) };
    });
  }
}

function prefixOf({ kind, type, key, name }: BacklogItem): string {
  return JSON.stringify([kind, type, key, name]);
}

/** Validates the backlog fields of a request for changes. Throws DL_ERR_INVALID_ARGUMENT. */
export function parseFeedBacklogRequestFields({
  scanFrom,
  backlog,
  scale = 1,
}: Readonly<Record<string, unknown>>): FeedBacklogRequestFields {
  if ((scanFrom === undefined || isCount(scanFrom)) && (backlog === undefined || isPart(backlog)) && isCount(scale)) {
    return { scanFrom, backlog, scale: Math.max(1, Math.min(scale, FEED_PAGE_SCALE_MAX)) };
  }
  throw invalidArgument("the backlog in a request for changes cannot be read");
}

function isPart(value: unknown): value is BacklogPart {
  const { items, restOffset, end } = Object(value);
  return isCount(restOffset) && isCount(end) && Array.isArray(items) && items.every(isItem);
}

function isItem(value: unknown): boolean {
  const { offset, kind, type, key, name, keys, afterKey = "" } = Object(value);
  if (!isCount(offset) || !isCount(kind) || !Array.isArray(keys)) return false;
  return [type, key, name, afterKey, ...keys].every((text) => typeof text === "string");
}

function isCount(value: unknown): value is number {
  return Number.isSafeInteger(value) && Number(value) >= 0;
}
