/**
 * Reads the pages of records on other threads. LMDB maps its file, so a read of a page that is not in the page cache
 * blocks the event loop, and with it all shards of the host.
 */
import type { RootDatabase } from "lmdb";

/** One file uses at most this many threads of the thread pool, because the log needs the pool as well. */
const THREADS_MAX = 4;
const KEYS_PER_THREAD_MIN = 8;

/**
 * Prefetches keys in batches ("rounds"). The keys that arrive during one batch form the next batch, so the promises
 * resolve in the order of the calls.
 */
export class LmdbKeyPrefetcher {
  readonly #db: Pick<RootDatabase<Buffer, Buffer>, "prefetch">;
  #keys: Buffer[] = [];
  #lastRound: Promise<void> = Promise.resolve();
  #isClosed = false;

  constructor(db: Pick<RootDatabase<Buffer, Buffer>, "prefetch">) {
    this.#db = db;
  }

  /** Loads the key's pages. Never rejects, because the read that follows will report the same problem. */
  fetch(key: Buffer): Promise<void> {
    if (this.#keys.push(key) === 1) this.#lastRound = this.#lastRound.then(() => this.#runRound());
    return this.#lastRound;
  }

  /** Resolves when no thread reads the file any more. */
  close(): Promise<void> {
    this.#isClosed = true;
    return this.#lastRound;
  }

  async #runRound(): Promise<void> {
    const keys = this.#keys;
    this.#keys = [];
    if (this.#isClosed) return;
    const each = Math.max(KEYS_PER_THREAD_MIN, Math.ceil(keys.length / THREADS_MAX));
    const read = async (_: unknown, at: number) => await this.#db.prefetch(keys.slice(at * each, (at + 1) * each));
    await Promise.allSettled(Array.from({ length: Math.ceil(keys.length / each) }, read));
  }
}
