/**
 * How many pages of a transfer are under way at once. One page per round trip leaves a long line empty. Too many wait
 * in a queue, and the client's small calls wait behind them. So, as in TCP Vegas, the window grows while pages are
 * answered nearly as fast as the fastest one, and shrinks otherwise. On a quick or a thin line it stays small.
 */

/** Bounds the memory of a transfer: 8 MiB, unless single rows or objects are larger than a page. */
const PAGES_MAX = 32;
/** After a slower answer, twice as many pages could pass the time limit of an attempt. */
const SLOW_MS = 700;

export class PageWindow {
  readonly #max: number;
  readonly #tolerance: number;
  #size = 2;
  #shortestMs = Number.POSITIVE_INFINITY;

  /** The window shrinks if an answer takes longer than `tolerance` times the shortest. */
  constructor(max = PAGES_MAX, tolerance = 1.5) {
    this.#max = max;
    this.#tolerance = tolerance;
  }

  get size(): number {
    return Math.floor(this.#size);
  }

  /** `pagesOf` counts the full pages of a request or its answer. A short page tells nothing about the line. */
  async measure<T>(request: Promise<T>, pagesOf: (answer: T) => number = () => 1): Promise<T> {
    const beganMs = performance.now();
    const answer = await request;
    const tookMs = performance.now() - beganMs;
    const pages = pagesOf(answer);
    if (pages === 0 || tookMs === 0) return answer;
    this.#shortestMs = Math.min(this.#shortestMs, tookMs);
    // Far from its limit the window doubles or halves in a round trip. Near it the steps are small, so it does not swing.
    const room = 1 - tookMs / Math.min(this.#tolerance * this.#shortestMs, SLOW_MS);
    const step = Math.max(-0.5, Math.min(1, 5 * room));
    this.#size = Math.max(1, Math.min(this.#max, this.#size + step * pages));
    return answer;
  }
}

/** All rows up to the key `upTo`, of a collection whose last appended key is `last`. */
interface RowPage {
  readonly rows: readonly (readonly [key: unknown, ...rest: unknown[]])[];
  readonly upTo: number;
  readonly last: number;
}

/** Guessed pages overlap a little, because a gap between them costs a whole round trip. */
const STRIDE = 0.95;

/**
 * Reads the pages of one reader of a collection ahead. Appended rows have consecutive keys, so the beginnings of the next
 * pages can be guessed. Invariant: a guess that is wrong or fails only costs time, because the page is then read as usual.
 */
export class ReadAhead<Page extends RowPage> {
  readonly #window = new PageWindow();
  #ahead: { readonly after: number; readonly page: Promise<Page | undefined> }[] = [];
  /** The numbers of keys that the latest pages have covered. */
  #spans: number[] = [];

  /** Like `read(after)`. `after` must not fall from call to call. */
  async page(after: number, read: (after: number) => Promise<Page>): Promise<Page> {
    const measured = async (from: number): Promise<Page> => {
      const page = await this.#window.measure(read(from), ({ upTo, last }) => Number(upTo < last));
      if (from < page.upTo && page.upTo < page.last) this.#spans = [...this.#spans.slice(-3), page.upTo - from];
      return page;
    };
    const page = (await this.#guessed(after)) ?? (await measured(after));
    // A page that stayed here until more rows are appended would tell the reader an outdated end.
    if (page.upTo >= page.last) this.#ahead = [];
    const stride = Math.ceil(STRIDE * Math.min(...this.#spans));
    while (this.#ahead.length < this.#window.size) {
      const previous = this.#ahead.at(-1);
      const from = previous === undefined ? page.upTo : Math.max(page.upTo, previous.after + stride);
      if (from >= page.last) break;
      this.#ahead.push({ after: from, page: measured(from).catch(() => undefined) });
    }
    return page;
  }

  async #guessed(after: number): Promise<Page | undefined> {
    while (this.#ahead[0] !== undefined && this.#ahead[0].after <= after) {
      const page = await this.#ahead.shift()?.page;
      if (page === undefined || page.upTo <= after) continue;
      // Strings come after all numbers.
      return { ...page, rows: page.rows.filter(([key]) => typeof key !== "number" || key > after) };
    }
    return undefined;
  }
}
