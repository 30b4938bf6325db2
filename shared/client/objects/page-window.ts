/**
 * Decides how many pages of a transfer are in flight. One page per round trip wastes a link with high latency. Too many
 * pages wait in a queue, and the client's small calls wait behind them. So, as in TCP Vegas, the window grows while the
 * latency of requests stays close to the lowest latency seen, and shrinks otherwise. With low latency or low bandwidth,
 * it stays small.
 */

/**
 * The most pages in flight. At 256 KiB per page, this bounds the memory of a transfer to 8 MiB, unless single rows or
 * objects are larger than a page.
 */
const PAGES_MAX = 32;
/**
 * A request that takes longer than this is slow. After a slow request, the window is at most the number of pages that
 * were transferred during that request. A larger window could make an attempt exceed its time limit.
 */
const SLOW_MS = 500;

/** The number of pages that a transfer may have in flight. It adapts to the latency of the requests. */
export class InFlightPageWindow {
  readonly #max: number;
  readonly #tolerance: number;
  #size = 1;
  #inFlight = 0;
  #moved = 0;
  #shortestMs = Number.POSITIVE_INFINITY;

  /** The window shrinks if a request takes longer than `tolerance` times the lowest latency seen. */
  constructor(max = PAGES_MAX, tolerance = 2) {
    this.#max = max;
    this.#tolerance = tolerance;
  }

  get size(): number {
    return Math.floor(this.#size);
  }

  /** How many more pages fit into the window, besides the requests that are in flight through `carry`. */
  get free(): number {
    return this.#size - this.#inFlight;
  }

  /**
   * Awaits a request that was just sent, counts its `pages` as in flight, and adjusts the window by its latency.
   * `movedBy` returns how many pages the answer actually had, which may be fewer than `pages`.
   */
  async carry<T>(pages: number, request: Promise<T>, movedBy: (answer: T) => number = () => pages): Promise<T> {
    const end = this.begin();
    this.#inFlight += pages;
    const answer = await request.finally(() => {
      this.#inFlight -= pages;
    });
    end(movedBy(answer));
    return answer;
  }

  /**
   * Starts measuring a request. Call the returned function at its end, with the number of pages that were transferred.
   */
  begin(): (pages: number) => void {
    const [beganMs, movedBefore] = [performance.now(), this.#moved];
    return (pages) => {
      const tookMs = performance.now() - beganMs;
      if (pages === 0 || tookMs === 0) return;
      this.#moved += pages;
      this.#shortestMs = Math.min(this.#shortestMs, tookMs);
      // The new window is 0.5 to 4 times the number of pages that all requests transferred during this request. The old
      // window is not used as the base: if it was never full, nothing shows that the network can sustain its size.
      const headroom = 1 - tookMs / Math.min(this.#tolerance * this.#shortestMs, SLOW_MS);
      const gain = Math.max(0.5, Math.min(4, 1 + 6 * headroom));
      this.#size = Math.max(1, Math.min(this.#max, gain * (this.#moved - movedBefore)));
    };
  }
}

/** A page of a collection's rows. It covers the keys up to `upTo`, and `last` is the collection's last appended key. */
interface RowPage {
  readonly rows: readonly (readonly [key: unknown, ...rest: unknown[]])[];
  readonly upTo: number;
  readonly last: number;
}

/**
 * The distance between the start keys of prefetched pages, as a fraction of the keys that a page is expected to cover.
 * For example, if a page covers 100 keys, prefetched pages start 95 keys apart. The pages overlap a little, because a
 * gap between them costs a whole round trip.
 */
const STRIDE = 0.95;

/**
 * Prefetches pages of rows for one reader of a collection. Appended rows have consecutive keys, so the first keys of
 * the next pages can be guessed. Invariant: a guess that is wrong or fails only costs time, because the page is then
 * read as usual.
 *
 * A page's latency is measured until the reader takes it, and not just until it arrives. So a slow reader looks like a
 * slow network: few pages are prefetched for it, and its rows stay fresh.
 */
export class RowPagePrefetcher<Page extends RowPage> {
  readonly #window = new InFlightPageWindow();
  #ahead: { readonly after: number; readonly page: Promise<Page | undefined>; end(pages: number): void }[] = [];
  /** The width of the key range of each recent full page. These widths are used to guess where the next pages begin. */
  #spans: number[] = [];

  /**
   * Returns the rows that follow `after`, and prefetches the next pages. It uses a prefetched page if possible, which
   * may end at a different row than `read(after)` would. `after` must not decrease from call to call.
   */
  async page(after: number, read: (after: number) => Promise<Page>): Promise<Page> {
    const page = (await this.#guessed(after)) ?? this.#measured(after, this.#window.begin(), await read(after));
    // At the end of the collection, drop the prefetched pages. If they stayed until more rows are appended, they would
    // tell the reader an outdated last key.
    if (page.upTo >= page.last) this.#ahead = [];
    const stride = Math.ceil(STRIDE * Math.min(...this.#spans));
    // Prefetch one page fewer than the window allows, because the page that the reader is getting counts towards it.
    while (this.#ahead.length < this.#window.size - 1) {
      const previous = this.#ahead.at(-1);
      const from = previous === undefined ? page.upTo : Math.max(page.upTo, previous.after + stride);
      if (from >= page.last) break;
      this.#ahead.push({ after: from, end: this.#window.begin(), page: read(from).catch(() => undefined) });
    }
    return page;
  }

  async #guessed(after: number): Promise<Page | undefined> {
    for (let guess = this.#ahead[0]; guess !== undefined && guess.after <= after; guess = this.#ahead[0]) {
      this.#ahead.shift();
      const page = await guess.page;
      if (page === undefined || page.upTo <= after) continue;
      this.#measured(guess.after, guess.end, page);
      // Drop the rows that the reader already has. Rows with string keys stay, because strings sort after all numbers.
      return { ...page, rows: page.rows.filter(([key]) => typeof key !== "number" || key > after) };
    }
    return undefined;
  }

  /**
   * Records the latency and the key range of a page, and returns the page. The last page is not measured: it is short,
   * and so says nothing about the network or about the size of rows.
   */
  #measured(after: number, end: (pages: number) => void, page: Page): Page {
    if (page.upTo >= page.last) return page;
    end(1);
    this.#spans = [...this.#spans.slice(-3), page.upTo - after];
    return page;
  }
}
