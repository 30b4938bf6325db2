/**
 * Reads entries that are no longer in memory, on behalf of the Raft core. The first call of `slice` returns "pending"
 * and starts a read. When the read has finished, the core is notified and calls `slice` again. The results of up to
 * `KEPT_READS` reads are kept for this second call.
 */

import { LazyMap } from "../../../shared/collections/lazy-map.js";
import { hasErrorCode } from "../../../shared/errors.js";
import type { EntryBlock } from "../../../shared/raft/block.js";
import type { Index, Term } from "../../../shared/types/ids.js";
import type { LogDb, ReplicaKey } from "../../logdb/port.js";
import type { LogReader } from "../../raft/types.js";

const KEPT_READS = 4;

/** The callbacks through which an `AsyncLogReader` reports that a read has finished or failed. */
export interface LogReadListener {
  /** Called when entries for which `slice` returned "pending" can be requested again. */
  entriesFetched(): void;
  readFailed(error: unknown): void;
}

/** Reads log entries from disk for the Raft core, which cannot wait: it is told "pending", and asks again later. */
export class AsyncLogReader implements LogReader {
  readonly #logDb: LogDb;
  readonly #key: ReplicaKey;
  readonly #owner: LogReadListener;
  readonly #kept = new LazyMap<Index, readonly EntryBlock[]>();
  readonly #reading = new LazyMap<Index, true>();

  constructor(logDb: LogDb, key: ReplicaKey, owner: LogReadListener) {
    this.#logDb = logDb;
    this.#key = key;
    this.#owner = owner;
  }

  slice(first: Index, last: Index, maxBytes: number): readonly EntryBlock[] | "pending" | "compacted" {
    if (this.#logDb.term(this.#key, first) === undefined || this.#logDb.term(this.#key, first - 1) === undefined) {
      return "compacted";
    }
    const kept = this.#kept.get(first);
    if (kept !== undefined) {
      this.#kept.delete(first);
      const within = kept.filter((b) => b.first <= last).map((b) => (b.last <= last ? b : b.clip(b.first, last)));
      // The log may have been rewritten since these blocks were read. Index and term identify an entry, so comparing
      // the terms is enough.
      const same = within.every((b) => this.#logDb.term(this.#key, b.last) === b.term);
      if (same && within.length > 0) return within;
    }
    if (!this.#reading.has(first)) this.#read(first, last, maxBytes);
    return "pending";
  }

  term(index: Index): Term | undefined {
    return this.#logDb.term(this.#key, index);
  }

  #read(first: Index, last: Index, maxBytes: number): void {
    this.#reading.set(first, true);
    this.#logDb.read(this.#key, first, last, maxBytes).then(
      (blocks) => {
        this.#reading.delete(first);
        if (this.#kept.size >= KEPT_READS) this.#kept.clear();
        this.#kept.set(first, blocks);
        this.#owner.entriesFetched();
      },
      (error: unknown) => {
        this.#reading.delete(first);
        // The entries were compacted during the read. The core calls again, and then gets "compacted".
        if (hasErrorCode(error, "DL_ERR_INVALID_ARGUMENT")) this.#owner.entriesFetched();
        else this.#owner.readFailed(error);
      },
    );
  }
}
