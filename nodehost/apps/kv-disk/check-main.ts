/** The child process that checks the pairs of a kv-disk table (nodehost/lmdb/open-checked.ts). */
import { type RecordChecker, runLmdbCheckProgram } from "../../lmdb/index.js";
import { StateHash } from "../kv/kv-hash.js";
import {
  decodeHashedValue,
  decodeKvTableMetadata,
  fromLmdbKey,
  KV_PAIR_RANGE_START_KEY,
  KV_TABLE_METADATA_KEY,
  type KvTableMetadata,
} from "./pair-codec.js";

/** The file name that error messages show. The parent process adds the full path. */
const FILE = "kv-disk";

class PairChecker implements RecordChecker {
  readonly #hash = new StateHash();
  #metadata: KvTableMetadata | undefined;
  #pairs = 0;

  add(key: Buffer, value: Buffer): void {
    if (key.equals(KV_TABLE_METADATA_KEY)) {
      this.#metadata = decodeKvTableMetadata(value, FILE);
      return;
    }
    // Check the key's prefix byte separately, because the checksum of a pair does not cover it.
    if (key[0] !== KV_PAIR_RANGE_START_KEY[0]) throw new Error("a key belongs to no pair");
    const pair = decodeHashedValue(value, fromLmdbKey(key), FILE);
    this.#hash.add(pair.hash, pair.value.length);
    this.#pairs += 1;
  }

  compareTotals(): void {
    const [metadata, pairs, { a, b }] = [this.#metadata, this.#pairs, this.#hash.sum];
    if (metadata === undefined && pairs > 0) throw new Error("the kv-disk metadata record is missing");
    if (metadata === undefined || metadata.incomplete) return;
    if (pairs === metadata.count && a === metadata.hash.a && b === metadata.hash.b) return;
    throw new Error(`pairs are missing or changed: ${pairs} are there, ${metadata.count} should be`);
  }
}

await runLmdbCheckProgram(() => new PairChecker());
