/**
 * The code of the child process of walk.ts, which reads a whole LMDB environment. Its arguments are the directory and a mode:
 * "read" only reads, "abort" also makes a change and aborts it, and "write" commits changes. It reports its progress on
 * stdout (walk-steps.ts), and any error on stderr.
 */
import { accessSync, constants, writeSync } from "node:fs";
import { join } from "node:path";
import { ABORT, open, type RootDatabase } from "lmdb";
import { errorDetailOf, errorText, isDiskFull, isOpError } from "../../shared/errors.js";
import { commitLmdb } from "./commit.js";
import { feedRecordsToChecker, type RecordChecker, serveLmdbCheckRequests, UNCOPIED_ENCODING } from "./live-reader.js";
import { isOperatingSystemError, openLmdb } from "./open.js";
import { buildLmdbOpenOptions } from "./options.js";
import { LmdbCheckProgressLine } from "./walk-steps.js";

type Db = RootDatabase<Buffer, Buffer>;

const COMMITS = 4;
/**
 * Size of the value that `abortOne` writes. To find this much contiguous space, LMDB must read much of its free list.
 */
const ABORTED_BYTES = 4 * 1024 * 1024;
const KEY = Buffer.from("~");
/**
 * The distance between two bytes that are read from a value. The bytes in between are skipped. The stride is at most
 * the size of a page, so that every page of the value is touched.
 */
const STRIDE_BYTES = 512;
/**
 * The encoders for lmdb. Reading only has to touch the pages, so the encoders copy neither keys nor values. A value is
 * decoded as the sum of a sample of its bytes (`STRIDE_BYTES`).
 */
const CODING = {
  keyEncoder: {
    readKey: () => KEY,
    writeKey: (key: Buffer, target: Buffer, start: number) => start + key.copy(target, start),
  },
  encoder: { encode: (value: Uint8Array) => value, decode: sumOf },
};
/** Without `start`, lmdb would skip the keys whose first byte is below 5. */
const ALL = { start: Buffer.of(0) };
const [STDOUT, STDERR] = [1, 2];

function sumOf(bytes: Buffer): number {
  let sum = 0;
  for (let at = 0; at < bytes.length; at += STRIDE_BYTES) sum += bytes[at] ?? 0;
  return sum;
}

/** Reads every record, and throws if the number of records is wrong. Returns a sum of the bytes that it has read. */
function readAll(db: Db): number {
  const { entryCount } = db.getStats() as { readonly entryCount: number };
  let records = 0;
  let sum = 0;
  for (const { value } of db.getRange(ALL)) {
    sum += Number(value);
    // Damaged pages may form a cycle.
    if (++records > entryCount) break;
  }
  if (records !== entryCount) throw new Error(`error: ${records} records were found, ${entryCount} should be there`);
  return sum;
}

/** Tests writing with a few commits. Each commit reuses pages that earlier commits have freed. */
async function commitSome(db: Db, directory: string, fill: number): Promise<void> {
  for (let commit = 0; commit < COMMITS; commit++) {
    const change = (): void => {
      if (commit % 2 === 0) db.putSync(KEY, Buffer.alloc(8192, fill));
      else db.removeSync(KEY);
    };
    await commitLmdb(directory, () => db.transaction(change)).catch((error: unknown) => {
      // A full disk is not evidence of damaged pages.
      if (!isDiskFull(error)) throw error;
    });
  }
}

/** Tests the list of free pages with a large write that is then aborted, so the file stays unchanged. */
function abortOne(db: Db): void {
  db.transactionSync(() => {
    db.putSync(KEY, Buffer.alloc(ABORTED_BYTES));
    return ABORT;
  });
}

async function walk(directory: string, mode: string, checker: RecordChecker | undefined): Promise<void> {
  const mayWrite = mode !== "read";
  // Check the file's permissions first. lmdb may crash on a file that it cannot open, which would look like damage.
  accessSync(join(directory, "data.mdb"), constants.R_OK | (mayWrite ? constants.W_OK : 0));
  writeSync(STDOUT, LmdbCheckProgressLine.Begun);
  const coding = checker === undefined ? CODING : UNCOPIED_ENCODING;
  const db: Db = mayWrite
    ? await openLmdb(directory, coding)
    : open({ ...buildLmdbOpenOptions(directory), ...coding, readOnly: true });
  let sum = 0;
  if (checker === undefined) sum = readAll(db);
  else feedRecordsToChecker(db, checker);
  if (mode === "write") await commitSome(db, directory, sum % 256);
  if (mode === "abort") abortOne(db);
  await db.close();
}

/** The main function of a child of walk.ts. With a checker, it also verifies the records' checksums and totals. */
export async function runLmdbWalk(checker?: RecordChecker): Promise<never> {
  try {
    await walk(process.argv[2] ?? "", process.argv[3] ?? "read", checker);
    writeSync(STDOUT, LmdbCheckProgressLine.Healthy);
  } catch (error) {
    writeSync(STDERR, `${isOpError(error) ? errorDetailOf(error) : errorText(error)}\n`);
    writeSync(STDOUT, isOperatingSystemError(error) ? LmdbCheckProgressLine.Hindered : LmdbCheckProgressLine.Damaged);
  }
  // Exit explicitly, because a preloaded module may have left timers or servers running.
  process.exit(0);
}

/**
 * The main function of the program that checks one kind of store. walk.ts starts it with arguments, for a file that is
 * not open yet. live-check.ts starts it without arguments, and sends it requests.
 */
export function runLmdbCheckProgram(createChecker: () => RecordChecker): Promise<never> {
  return process.argv.length > 2 ? runLmdbWalk(createChecker()) : serveLmdbCheckRequests(createChecker);
}
