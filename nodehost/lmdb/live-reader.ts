/**
 * The child process of live-check.ts. It reads all records of an environment in batches (`SLICE`), while the host
 * writes to the environment. The child reports its progress on stdout (walk-steps.ts), with a dot for each batch. It
 * reports any error on stderr.
 *
 * Invariant: the child reads all records in one transaction, because they match the stored totals (their count and
 * checksum) only within one. Only the totals reveal a lost write, which leaves old records with valid checksums. The
 * cost is that LMDB reuses no page meanwhile, so the file can grow by what is written during the check.
 */
import { accessSync, constants, writeSync } from "node:fs";
import { setPriority } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { open, type RootDatabase, type Transaction } from "lmdb";
import { errorDetailOf, errorText, isOpError } from "../../shared/errors.js";
import { LIMITS } from "../../shared/limits.js";
import { isOperatingSystemError, type LmdbEncoding } from "./open.js";
import { buildLmdbOpenOptions } from "./options.js";
import { LmdbCheckProgressLine } from "./walk-steps.js";

/** Validates records in the format of one kind of store. Both methods throw if they find damage. */
export interface RecordChecker {
  /** Called for each record, in key order. The value is valid only during the call. */
  add(key: Buffer, value: Buffer): void;
  /** Compares the records with the stored totals. */
  compareTotals(): void;
}

type Db = RootDatabase<Buffer, Buffer>;

const SLICE = { bytes: 4 * 1024 * 1024, ms: 100 };
const NICENESS = 10;
const [STDOUT, STDERR] = [1, 2];
/** Decodes without copying. lmdb passes a reused buffer, whose `length` is set to the length of the value. */
export const UNCOPIED_ENCODING: LmdbEncoding = {
  keyEncoding: "binary",
  encoder: {
    encode: (value) => value,
    decode: ({ buffer, byteOffset, length }) => Buffer.from(buffer, byteOffset, length),
  },
};

/** A request to the child process to check the LMDB in `directory`, sent as one line of JSON on its stdin. */
export interface LmdbCheckRequest {
  readonly directory: string;
}

/** The main function of a child. It checks one environment per request, and exits after a check that does not pass. */
export async function serveLmdbCheckRequests(createChecker: () => RecordChecker): Promise<never> {
  try {
    lowerPriority();
    for await (const line of createInterface({ input: process.stdin })) await check(JSON.parse(line), createChecker());
  } catch (error) {
    writeSync(STDERR, `${isOpError(error) ? errorDetailOf(error) : errorText(error)}\n`);
    writeSync(STDOUT, isOperatingSystemError(error) ? LmdbCheckProgressLine.Hindered : LmdbCheckProgressLine.Damaged);
  }
  // Exit explicitly, because a preloaded module may have left timers or servers running.
  process.exit(0);
}

async function check({ directory }: LmdbCheckRequest, checker: RecordChecker): Promise<void> {
  // Check the access to the files first: lmdb may crash on a file that it cannot open, which would look like damage.
  accessSync(join(directory, "data.mdb"), constants.R_OK);
  accessSync(join(directory, "lock.mdb"), constants.R_OK | constants.W_OK);
  writeSync(STDOUT, LmdbCheckProgressLine.Begun);
  const db: Db = open({ ...buildLmdbOpenOptions(directory), ...UNCOPIED_ENCODING, readOnly: true });
  feedRecordsToChecker(db, checker, pace);
  // Close the file first, because the host may remove or replace the file as soon as it has the verdict.
  await db.close();
  writeSync(STDOUT, LmdbCheckProgressLine.Healthy);
}

function lowerPriority(): void {
  try {
    setPriority(NICENESS);
  } catch {
    // The host runs at a lower priority already.
  }
}

/**
 * Sleeps after a batch of records to limit the read rate, which leaves disk bandwidth to the host. It also writes a dot
 * as a sign of progress. If the host has exited, that write fails with EPIPE and ends this process.
 */
function pace(bytes: number, tookMs: number): void {
  writeSync(STDOUT, ".");
  const restMs = (1_000 * bytes) / LIMITS.dataCheckBytesPerSecond - tookMs;
  if (restMs > 0) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, restMs);
}

/** Passes all records to the checker. Calls `afterSlice`, which may block, after each batch of records. */
export function feedRecordsToChecker(db: Db, checker: RecordChecker, afterSlice?: typeof pace): void {
  const transaction = db.useReadTransaction();
  try {
    for (let last: Buffer | undefined; ;) {
      const beganMs = performance.now();
      const slice = readSlice(db, checker, transaction, last);
      if (slice === undefined) break;
      last = slice.last;
      afterSlice?.(slice.bytes, performance.now() - beganMs);
    }
  } finally {
    transaction.done();
  }
  checker.compareTotals();
}

/** Checks one batch of records, starting after the key `after`. Returns undefined once the scan has reached the end. */
function readSlice(
  db: Db,
  checker: RecordChecker,
  transaction: Transaction,
  after: Buffer | undefined,
): { readonly last: Buffer; readonly bytes: number } | undefined {
  const endMs = performance.now() + SLICE.ms;
  let [last, bytes] = [after, 0];
  // Without `start`, lmdb would skip the keys whose first byte is below 5.
  const range = { start: after ?? Buffer.of(0), exclusiveStart: after !== undefined, transaction };
  for (const { key, value } of db.getRange(range)) {
    // This check also stops the scan if damaged pages form a cycle.
    if (last !== undefined && key.compare(last) <= 0) throw new Error("the keys are out of order");
    checker.add(key, value);
    bytes += key.length + value.length;
    // A range scan does not use the keys in the B-tree's branch pages, and would miss damage there. A lookup uses them,
    // so look up each key too.
    if (db.get(key, { transaction }) === undefined) throw new Error("a record is not found by its key");
    last = key;
    if (bytes >= SLICE.bytes || performance.now() >= endMs) return { last, bytes };
  }
  return undefined;
}
