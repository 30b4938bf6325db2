/**
 * One memory budget for the uncommitted changes of all on-disk stores of a host. A change takes memory in two places,
 * so the budget has two parts:
 * - The heap budget covers the changes themselves, which stay in the heap until their commit. All stores draw on it
 *   together. Only when it is used up is each store limited to an equal share.
 * - The page budget covers the copy that LMDB makes of each changed page. Each store is always limited to an equal
 *   share, and cannot borrow from another store. Borrowed memory would not come back, because LMDB keeps the page
 *   copies of its largest transaction until the file is closed.
 *
 * Invariant: the budget only decides when a store commits, and never changes the effect of an entry.
 */

const MIB = 1024 * 1024;
const HOST = { heapBytes: 16 * MIB, pageBytes: 16 * MIB };
/**
 * The smallest share that a store gets. Smaller transactions would cost more in disk flushes than they save in memory.
 */
const SHARE_BYTES_MIN = 64 * 1024;
/**
 * The heap size of uncommitted changes at which a store should commit, even if the budget is not used up. Larger
 * transactions would block the event loop for too long.
 */
export const STORE_COMMIT_THRESHOLD_BYTES = 2 * MIB;
const PAGE_BYTES = 4_096;
/** The overhead of a record in its page, besides key and value. */
const RECORD_BYTES = 32;

/** The handle through which one on-disk store reports its memory use to the host's `UncommittedChangeBudget`. */
export interface UncommittedChangeAccount {
  /**
   * Records the size of the store's uncommitted changes, and returns it as a fraction of the store's share. At 1 or
   * more, the store should commit. At 2 or more, it should also wait for the commit in flight.
   */
  weigh(heapBytes: number, pageBytes: number): number;
  close(): void;
}

/** The memory budget for the uncommitted changes of all on-disk stores of a host. */
export class UncommittedChangeBudget {
  readonly #accounts = new Set<UncommittedChangeAccount>();
  #heapBytes = 0;

  open(): UncommittedChangeAccount {
    let heldBytes = 0;
    const hold = (bytes: number): void => {
      if (!this.#accounts.has(account)) return;
      this.#heapBytes += bytes - heldBytes;
      heldBytes = bytes;
    };
    const account: UncommittedChangeAccount = {
      weigh: (heapBytes, pageBytes) => {
        hold(heapBytes);
        const ofHeap = this.#heapBytes > HOST.heapBytes ? heapBytes / this.#shareOf(HOST.heapBytes) : 0;
        return Math.max(heapBytes / STORE_COMMIT_THRESHOLD_BYTES, ofHeap, pageBytes / this.#shareOf(HOST.pageBytes));
      },
      close: () => {
        hold(0);
        this.#accounts.delete(account);
      },
    };
    this.#accounts.add(account);
    return account;
  }

  #shareOf(bytes: number): number {
    return Math.max(SHARE_BYTES_MIN, bytes / Math.max(1, this.#accounts.size));
  }
}

/**
 * Estimates the bytes that LMDB copies for changes to random keys: one page per change, but at most the whole store.
 */
export function estimateDirtyPageBytes(changes: number, storeBytes: number): number {
  return Math.min(changes * PAGE_BYTES, storeBytes);
}

/**
 * Estimates the bytes that LMDB copies when it loads one record of a snapshot. A snapshot's keys are in ascending
 * order, so consecutive records share a page, and a record costs only its own size instead of a whole page. A value
 * that spans several pages does not count, because LMDB does not keep its copy.
 */
export function estimateBytesCopiedForSnapshotRecord(keyBytes: number, valueBytes: number): number {
  return RECORD_BYTES + keyBytes + (valueBytes > PAGE_BYTES ? 0 : valueBytes);
}
