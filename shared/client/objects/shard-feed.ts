/**
 * Reads the change log of one shard, page by page, for one reader of the change feed. An item of the log says what has
 * changed, without the value. When a page does not reach the end of the log, the reader is behind. The reader then
 * catches up in two steps. It collects a backlog, which is the remaining items without duplicates, and then it asks for
 * the values of those items.
 *
 * Invariants: the items of each object are delivered in log order. Each page begins with the oldest undelivered item,
 * so the reader's position in the log advances. The position never passes an undelivered item, so the backlog can be
 * dropped at any time without losing a change.
 */
import type { ChangesPage, ChangesRequest } from "../../objects/changes.js";
import {
  BacklogDeduplicator,
  type BacklogItem,
  type BacklogPart,
  FEED_PAGE_BYTES,
  FEED_PAGE_SCALE_MAX,
  type FeedBacklogAnswerFields,
  type FeedBacklogRequestFields,
  type LogRange,
} from "../../objects/feed-backlog.js";
import type { EncodedChange } from "../../objects/operations.js";

/**
 * The limits of one request for the values of backlog items. Within these limits, a request has twice as many items as
 * the previous page delivered.
 */
const PART = { itemsMin: 64, itemsMax: 2_000, chars: 128 * 1024 };
/** Approximate size of the fields that every change repeats besides its state. */
const CHANGE_BYTES = 64;

/** A page of one shard's changes, with its encoded size. */
export type SizedChangesPage = ChangesPage<EncodedChange> & { readonly bytes: number };
/** A function that requests one page of changes from a shard. */
export type ChangesPageFetcher = (
  request: FeedBacklogRequestFields & Pick<ChangesRequest, "position">,
) => Promise<SizedChangesPage>;

/** Reads one shard's change log, page by page, for one reader of the change feed. */
export class ShardChangeLogReader {
  readonly #request: ChangesPageFetcher;
  #unread: LogRange | undefined;
  #backlog: Backlog | undefined;
  #scale = 1;

  constructor(request: ChangesPageFetcher) {
    this.#request = request;
  }

  /**
   * Reads the next page of changes. `from` is the position that the previous page returned. `backlogBytesMax` limits
   * the heap memory that a new backlog uses.
   */
  async read(from: Uint8Array | undefined, backlogBytesMax: number): Promise<SizedChangesPage> {
    let position = from;
    if (this.#unread !== undefined) {
      const latest = new BacklogDeduplicator();
      let end = this.#unread.from;
      // The scan ends at a fixed position, so an object that changes constantly cannot postpone its own delivery.
      while (end < this.#unread.to && latest.bytes < backlogBytesMax) {
        const page = await this.#request({ position, scanFrom: end });
        if (page.scanned === undefined) return this.#endBacklog(page);
        for (const item of page.scanned.items) latest.add(item);
        [position, end] = [page.position, page.scanned.end];
      }
      [this.#unread, this.#backlog] = [undefined, new Backlog(latest.inLogOrder(), end)];
    }
    const page = await this.#request({ position, backlog: this.#backlog?.nextPart(), scale: this.#scale });
    if (page.delivered === undefined) return this.#endBacklog(page);
    this.#backlog?.remove(page.delivered);
    if (isMostlyStates(page)) this.#backlog?.groupByObject();
    return page;
  }

  /**
   * Discards the finished backlog, adjusts the page size, and returns the page.
   *
   * The page size matters for point-in-time recovery: the feed can set a mark only if a single page delivers all
   * outstanding changes. So the size adapts:
   * - It doubles if more than one page of new changes was written during the delivery of the backlog. The pages are
   *   then too small for a mark.
   * - It halves when most of a page's space is unused.
   */
  #endBacklog(page: SizedChangesPage): SizedChangesPage {
    if (this.#backlog !== undefined && page.unread !== undefined) {
      this.#scale = Math.min(2 * this.#scale, FEED_PAGE_SCALE_MAX);
    } else if (page.bytes < (this.#scale * FEED_PAGE_BYTES) / 4) this.#scale = Math.ceil(this.#scale / 2);
    [this.#unread, this.#backlog] = [page.unread, undefined];
    return page;
  }
}

function isMostlyStates({ changes, bytes }: SizedChangesPage): boolean {
  return (
    changes.reduce((sum, change) => sum + CHANGE_BYTES + (change.removed ? 0 : change.state.length), 0) > bytes / 2
  );
}

interface Entry {
  item: BacklogItem;
  /** The next item of the same object. Only set after `groupByObject`. */
  next: Entry | undefined;
}

class Backlog {
  /** The undelivered items, in log order. */
  readonly #entries: Set<Entry>;
  readonly #end: number;
  #requested: readonly Entry[] = [];
  #partItems = PART.itemsMax;
  #isGrouped = false;

  constructor(items: readonly BacklogItem[], end: number) {
    this.#entries = new Set(items.map((item) => ({ item, next: undefined })));
    this.#end = end;
  }

  /**
   * Makes later requests ask for all items of an object together. Every delivered change repeats the state of its
   * object, so grouping sends a large state less often. For small states log order is better, because a reader that
   * restarts then gets no change twice.
   */
  groupByObject(): void {
    if (this.#isGrouped) return;
    this.#isGrouped = true;
    const lastEntries = new Map<string, Entry>();
    for (const entry of this.#entries) {
      const object = `${entry.item.type} ${entry.item.key}`;
      const previous = lastEntries.get(object);
      if (previous !== undefined) previous.next = entry;
      lastEntries.set(object, entry);
    }
  }

  nextPart(): BacklogPart {
    const part = new Set<Entry>();
    let [chars, restOffset] = [0, this.#end];
    const hasSpace = (): boolean => part.size < this.#partItems && chars < PART.chars;
    for (const oldest of this.#entries) {
      if (part.has(oldest)) continue;
      if (!hasSpace()) {
        restOffset = oldest.item.offset;
        break;
      }
      for (let entry: Entry | undefined = oldest; entry !== undefined && hasSpace(); entry = entry.next) {
        const { type, key, name, keys } = entry.item;
        part.add(entry);
        chars += keys.reduce((sum, row) => sum + row.length + 2, type.length + key.length + name.length);
      }
    }
    this.#requested = [...part];
    return { items: this.#requested.map(({ item }) => item), restOffset, end: this.#end };
  }

  remove({ count, afterKey }: NonNullable<FeedBacklogAnswerFields["delivered"]>): void {
    for (const entry of this.#requested.slice(0, count)) this.#entries.delete(entry);
    const unfinished = this.#requested[count];
    if (unfinished !== undefined) unfinished.item = { ...unfinished.item, afterKey };
    this.#partItems = Math.max(PART.itemsMin, Math.min(2 * count, PART.itemsMax));
  }
}
