/** The child process that checks the pairs of a kv-disk table in use (nodehost/lmdb/live-check.ts). */
import { checkAsChild, type RecordChecker } from "../../lmdb/index.js";
import { StateHash } from "../kv/kv-hash.js";
import { decodePair, nameOf, PAIRS_FROM, ROW_KEY, readRow, type TableRow } from "./pair-codec.js";

/** The name in error messages. The parent process adds the full path. */
const FILE = "kv-disk";

class PairChecker implements RecordChecker {
  readonly #hash = new StateHash();
  #row: TableRow | undefined;
  #pairs = 0;

  add(key: Buffer, value: Buffer): void {
    if (key.equals(ROW_KEY)) {
      this.#row = readRow(value, FILE);
      return;
    }
    // The checksum of a pair does not cover this byte.
    if (key[0] !== PAIRS_FROM[0]) throw new Error("a key belongs to no pair");
    const pair = decodePair(value, nameOf(key), FILE);
    this.#hash.add(pair.hash, pair.value.length);
    this.#pairs += 1;
  }

  compareTotals(): void {
    const [row, pairs, { a, b }] = [this.#row, this.#pairs, this.#hash.sum];
    if (row === undefined && pairs > 0) throw new Error("the kv-disk metadata record is missing");
    if (row === undefined || row.incomplete) return;
    if (pairs === row.count && a === row.hash.a && b === row.hash.b) return;
    throw new Error(`pairs are missing or changed: ${pairs} are there, ${row.count} should be`);
  }
}

await checkAsChild(() => new PairChecker());
