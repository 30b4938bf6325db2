/** Verifies the records of a DiskStore. It runs in a child process (check-main.ts). */

import { decodeValue } from "../../../shared/objects/value.js";
import type { RecordChecker } from "../../lmdb/index.js";
import { type DiskStoreSummary, totalKeyCount } from "./disk-store.js";
import { decodeRecord } from "./records.js";

/** Verifies the checksum of each record, and compares each table with its totals in the summary. */
export class StoreChecker implements RecordChecker {
  #summary: DiskStoreSummary | undefined;
  /** The record count and hash sum that were found so far, by table number. */
  readonly #found = new Map<number, { count: number; sum: number }>();

  add(key: Buffer, value: Buffer): void {
    const { hash, body } = decodeRecord(key, value);
    const table = key[0] ?? 0;
    if (table === 0) {
      this.#summary = decodeValue(Buffer.from(body)) as DiskStoreSummary;
      return;
    }
    const totals = this.#found.get(table) ?? { count: 0, sum: 0 };
    totals.count += 1;
    totals.sum = (totals.sum + hash) | 0;
    this.#found.set(table, totals);
  }

  compareTotals(): void {
    if (this.#summary === undefined && this.#found.size > 0) throw new Error("the summary record is missing");
    if (this.#summary?.isComplete !== true) return;
    for (const [at, totals] of this.#summary.sheets.entries()) {
      const { count = 0, sum = 0 } = this.#found.get(at + 1) ?? {};
      if (count === totalKeyCount(totals) && sum === totals.sum) continue;
      throw new Error(`records are missing or changed: found ${count}, expected ${totalKeyCount(totals)}`);
    }
  }
}
