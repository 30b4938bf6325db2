/**
 * Estimates whether a host's LMDB files are in the page cache, and loads them in the background as long as they fit in
 * memory.
 *
 * The kernel's read-ahead is off, because with data larger than memory it reads hundreds of kilobytes per cold record.
 * Without this module, a file would therefore warm up by one page fault per 4 KiB.
 *
 * Invariant: this module affects only speed. It ignores every error, and no byte that it reads reaches a caller.
 */
import { open, stat } from "node:fs/promises";
import { availableMemoryBytes } from "../../shared/env/heap.js";

/**
 * Minimum time between two samples of the page fault count. Each sample needs a system call that visits every thread.
 */
const SAMPLE_MS = 10;
/**
 * If the previous sample is older than this, the files may have been idle. Idle files cause no page faults even if they
 * were evicted, so the absence of faults says nothing about the page cache. The files are then assumed not to be
 * cached.
 */
const PAUSE_MS = 10_000;
/**
 * The break-even point of prefetching: one page fault, which waits for the disk, costs about as much as needlessly
 * prefetching this many records that are already cached.
 */
const READS_PER_FAULT = 32;
/**
 * Thresholds for the score `#debt`. Each page fault adds `READS_PER_FAULT` to the score, and each read subtracts 1.
 * Prefetching is on while the score is above `cold`, so up to four stray page faults do not turn it on. The score
 * never exceeds `max` (2,048), so about 2,000 reads without a fault always turn prefetching off.
 */
const DEBT = { cold: 4 * READS_PER_FAULT, max: 64 * READS_PER_FAULT };
/** The files are loaded only if they take at most this share of the available memory. */
const MEMORY_SHARE = 1 / 2;
/**
 * Files that were evicted from the page cache are loaded again only after enough page faults since the last load. The
 * required number of faults is the files' total size divided by this constant: for example, 1,600 faults for 100 MiB.
 * This limits the reloading if other processes keep taking the page cache.
 */
const RELOAD_BYTES_PER_FAULT = 64 * 1024;
const CHUNK_BYTES = 1024 * 1024;

/** The measurements from which `PageCacheWarmer` estimates whether the files are in the kernel's page cache. */
export interface PageCacheProbe {
  now(): number;
  /** The number of major page faults (those that read from a disk) of all threads. */
  faults(): number;
  availableBytes(): number;
}

const PROCESS: PageCacheProbe = {
  now: () => performance.now(),
  faults: () => process.resourceUsage().majorPageFault,
  availableBytes: availableMemoryBytes,
};

/** Estimates whether a host's LMDB files are in the kernel's page cache, and loads them into it. It stores no data. */
export class PageCacheWarmer {
  readonly #probe: PageCacheProbe;
  /** The last known size of each open file. */
  readonly #sizes = new Map<string, number>();
  #totalBytes = 0;
  readonly #queued = new Set<string>();
  #loading: Promise<void> | undefined;
  /**
   * A score that grows while prefetching pays off. Each page fault adds `READS_PER_FAULT`, and each read subtracts 1.
   */
  #debt = 0;
  #faults: number;
  #faultsAtLoad: number;
  #sampledMs: number;

  constructor(probe = PROCESS) {
    this.#probe = probe;
    this.#faults = probe.faults();
    this.#faultsAtLoad = this.#faults;
    this.#sampledMs = probe.now();
  }

  /** The background work in progress. It never rejects. */
  get loading(): Promise<void> | undefined {
    return this.#loading;
  }

  add(file: string, bytes: number): void {
    this.#resize(file, bytes);
    if (bytes === 0) return;
    this.#debt = DEBT.max;
    this.#queued.add(file);
    this.#loading ??= this.#load([file]);
  }

  remove(file: string): void {
    this.#resize(file, 0);
    this.#sizes.delete(file);
    this.#queued.delete(file);
  }

  countRead(): void {
    if (this.#debt > 0) this.#debt -= 1;
  }

  /** True while so many reads wait for the disk that prefetching is worth its cost. */
  isCold(): boolean {
    const nowMs = this.#probe.now();
    if (nowMs - this.#sampledMs >= SAMPLE_MS) this.#sample(nowMs);
    return this.#debt > DEBT.cold;
  }

  #sample(nowMs: number): void {
    const faults = this.#probe.faults();
    const added = nowMs - this.#sampledMs > PAUSE_MS ? DEBT.max : READS_PER_FAULT * (faults - this.#faults);
    this.#debt = Math.min(DEBT.max, this.#debt + added);
    [this.#faults, this.#sampledMs] = [faults, nowMs];
    if (this.#loading !== undefined || !this.#isReloadDue()) return;
    this.#loading = this.#load([...this.#sizes.keys()], true);
  }

  #isReloadDue(): boolean {
    return (this.#faults - this.#faultsAtLoad) * RELOAD_BYTES_PER_FAULT > Math.max(CHUNK_BYTES, this.#totalBytes);
  }

  /**
   * Updates the sizes of the `measured` files, which may have grown. Then loads the queued files into the page cache.
   * Reads only one chunk at a time, to leave disk bandwidth for the log.
   */
  async #load(measured: readonly string[], isReload = false): Promise<void> {
    await Promise.all(measured.map((file) => this.#measure(file).catch(() => {})));
    if (isReload && this.#isReloadDue()) for (const file of this.#sizes.keys()) this.#queued.add(file);
    if (this.#queued.size > 0) {
      const limitBytes = MEMORY_SHARE * this.#probe.availableBytes();
      const buffer = Buffer.allocUnsafeSlow(CHUNK_BYTES);
      for (const file of this.#queued) {
        // Check the total size again before each chunk, because further files may be opened meanwhile, as at the start
        // of a host.
        const isWanted = (): boolean => this.#queued.has(file) && this.#totalBytes <= limitBytes;
        if (isWanted()) await readWhile(file, buffer, isWanted).catch(() => {});
        this.#queued.delete(file);
      }
      this.#faultsAtLoad = this.#probe.faults();
    }
    this.#loading = undefined;
  }

  async #measure(file: string): Promise<void> {
    const { size } = await stat(file);
    if (this.#sizes.has(file)) this.#resize(file, size);
  }

  #resize(file: string, bytes: number): void {
    this.#totalBytes += bytes - (this.#sizes.get(file) ?? 0);
    this.#sizes.set(file, bytes);
  }
}

async function readWhile(file: string, buffer: Buffer, isWanted: () => boolean): Promise<void> {
  const handle = await open(file, "r");
  try {
    while (isWanted() && (await handle.read(buffer, 0, buffer.length)).bytesRead === buffer.length);
  } finally {
    await handle.close();
  }
}
