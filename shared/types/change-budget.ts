/**
 * One budget for the changes that the stores on disk of a host have not committed yet. A change takes memory twice: in
 * the heap until its commit, and as a copy of its page in LMDB. LMDB keeps the copies of its largest transaction until
 * the file is closed, so no store can borrow pages from another. The heap is shared only once it is scarce.
 *
 * Invariant: the budget only decides when a store commits, and never what an entry does.
 */

const MIB = 1024 * 1024;
const HOST = { heapBytes: 16 * MIB, pageBytes: 16 * MIB };
/** Smaller transactions would cost more flushes than their memory is worth. */
const SHARE_BYTES_MIN = 64 * 1024;
/** Larger transactions would block the event loop for too long. */
export const TRANSACTION_BYTES_MAX = 2 * MIB;
const PAGE_BYTES = 4_096;
/** What a record takes of its page besides key and value. */
const RECORD_BYTES = 32;

export interface ChangeAccount {
  /**
   * Records the changes that the store holds, and returns them as a part of its share. The store commits from 1 on, and
   * waits for the commit in progress from 2 on.
   */
  weigh(heapBytes: number, pageBytes: number): number;
  close(): void;
}

export class ChangeBudget {
  readonly #accounts = new Set<ChangeAccount>();
  #heapBytes = 0;

  open(): ChangeAccount {
    let heldBytes = 0;
    const hold = (bytes: number): void => {
      if (!this.#accounts.has(account)) return;
      this.#heapBytes += bytes - heldBytes;
      heldBytes = bytes;
    };
    const account: ChangeAccount = {
      weigh: (heapBytes, pageBytes) => {
        hold(heapBytes);
        const ofHeap = this.#heapBytes > HOST.heapBytes ? heapBytes / this.#shareOf(HOST.heapBytes) : 0;
        return Math.max(heapBytes / TRANSACTION_BYTES_MAX, ofHeap, pageBytes / this.#shareOf(HOST.pageBytes));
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

/** The pages that changes of random keys copy: one each, but no more than a store of this size has. */
export function changedPageBytes(changes: number, storeBytes: number): number {
  return Math.min(changes * PAGE_BYTES, storeBytes);
}

/** The same for one record of a snapshot, whose keys rise. LMDB does not keep the copy of a value of several pages. */
export function loadedPageBytes(keyBytes: number, valueBytes: number): number {
  return RECORD_BYTES + keyBytes + (valueBytes > PAGE_BYTES ? 0 : valueBytes);
}
