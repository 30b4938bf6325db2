/**
 * Reads the pages of records on other threads. LMDB maps its file, so a read of a page that is not in the page cache
 * stops the event loop, and with it all shards of the host.
 */
import type { RootDatabase } from "lmdb";

/** One file takes at most this many threads of the pool, which the log needs as well. */
const THREADS_MAX = 4;
const KEYS_PER_THREAD_MIN = 8;
const SAMPLE_MS = 10;
/** The page cache counts as cold for this long after a page fault that has read from a disk. */
const COLD_MS = 10_000;

/** All files share one sample, because the system call visits every thread. */
const sample = { faults: 0, takenMs: Number.NEGATIVE_INFINITY };

function majorFaults(): number {
  const nowMs = performance.now();
  if (nowMs - sample.takenMs >= SAMPLE_MS) {
    sample.faults = process.resourceUsage().majorPageFault;
    sample.takenMs = nowMs;
  }
  return sample.faults;
}

/**
 * Returns a function that tells whether any thread of the process has lately waited for a mapped page. While all data
 * is in the page cache, a prefetch would only cost time.
 */
export function watchPageFaults(
  startsCold: boolean,
  { now, count } = { now: () => performance.now(), count: majorFaults },
): () => boolean {
  let [faults, sampledMs] = [count(), now()];
  let coldUntilMs = sampledMs + (startsCold ? COLD_MS : 0);
  return () => {
    const nowMs = now();
    if (nowMs - sampledMs >= SAMPLE_MS) {
      const before = faults;
      faults = count();
      // After a pause, the absence of faults says nothing about the page cache.
      if (faults > before || nowMs - sampledMs > COLD_MS) coldUntilMs = nowMs + COLD_MS;
      sampledMs = nowMs;
    }
    return nowMs < coldUntilMs;
  };
}

/** Works in rounds. The keys that arrive during one round share the next, so they resolve in their order. */
export class Prefetcher {
  readonly #db: Pick<RootDatabase<Buffer, Buffer>, "prefetch">;
  #keys: Buffer[] = [];
  #lastRound: Promise<void> = Promise.resolve();
  #isClosed = false;

  constructor(db: Pick<RootDatabase<Buffer, Buffer>, "prefetch">) {
    this.#db = db;
  }

  /** Never rejects: the read that follows meets the same problem. */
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
