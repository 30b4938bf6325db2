/** Export and import of the objects of a keyspace, page by page. */

import { sumOf } from "../../collections/sum.js";
import { copyError, errorDetailOf, hasErrorCode, isOpError, OpError } from "../../errors.js";
import { invalidArgument } from "../../input/arguments.js";
import { LIMITS } from "../../limits.js";
import { emitProcessWarning } from "../../objects/call-warnings.js";
import { DATE_MAX_MS } from "../../objects/define.js";
import { kindOf } from "../../objects/field-kinds.js";
import type { ImportPageOptions, ImportPageResult } from "../../objects/imports.js";
import {
  type CallShardOperation,
  type EncodedRecord,
  type EncodedTimer,
  EXPORT_PAGE_LIMITS,
  EXPORT_PAGE_SCALE_MAX,
  maxEncodedRowsAndTimersBytes,
  type ObjectRecord,
  type ObjectShardStatus,
  TIMER_COUNT_KEY,
} from "../../objects/operations.js";
import { describeWithoutContent } from "../../objects/order.js";
import { checkRevision, hasIfRevision } from "../../objects/revision.js";
import { checkStateRoot, EXACT_ENCODING, encodeWith, isPlain } from "../../objects/value.js";
import { pluralize } from "../../text/count.js";
import type { ShardId } from "../../types/ids.js";
import { errorWithOutcome } from "../../wire/grpc-status.js";
import { checksumOf, DuplicateDetector } from "./duplicate-detector.js";
import { ImportHold, type ImportKeyspaceAccess, type ObjectName } from "./import-hold.js";
import { ImportReport } from "./import-report.js";
import { InFlightPageWindow } from "./page-window.js";
import {
  checkRecordFields,
  classifyImportRecord,
  formatObjectName,
  isNonNullish,
  type RecordWarningHandler,
  withRecordLocation,
} from "./record-kinds.js";
import { checkNothingIsLost, type ReplacingRecord } from "./replaced-rows.js";
import { exportObjectRecords, RowCollector } from "./row-collector.js";
import { NEVER_SPLIT_SUCCESSOR_FINDER, PREFETCHED_SHARDS_MAX, readShardPagesWithPrefetch } from "./successors.js";
import { checkTimerVersionAndSeed, ImportTimerCollector } from "./timer-transfer.js";

export type { CallShardOperation };

/** An upper bound on the bytes that field names and numbers add to an encoded record. */
const RECORD_BYTES = 64;
/** The maximum number of warnings about records that an import reports. Further ones are only counted. */
const WARNINGS_MAX = 20;
const HELD_BACK = "imported timers, alarms and expiries may be held back until you repeat the import and it finishes";
const ONLY_RELEASED =
  "an interrupted run of this import had written all its objects, so this run skipped them and only released their timers. " +
  "That import is now complete. Run it again only if you want to write the objects a second time";

type Records = AsyncIterable<ObjectRecord> | Iterable<ObjectRecord>;

/** Options of an import. */
export interface ImportOptions {
  /** Overwrites objects that exist. Default false. */
  readonly replace?: boolean;
  /**
   * If false, a replaced object loses its unfinished effects and the replies that it awaits, and a record without a
   * `version` may delete timers that it does not mention. Default true.
   */
  readonly keepWork?: boolean;
  /**
   * Lets a record that has no rows for a collection delete the rows of the object that it replaces. Default false: the
   * import fails with `DL_ERR_UNSAFE`.
   */
  readonly dropRows?: boolean;
  /** Makes all checks and writes nothing, so `imported` and `skipped` are 0 in the result. Default false. */
  readonly dryRun?: boolean;
  /**
   * Returns the name by which errors refer to the record that was just read. `position` counts from 1.
   * Default: "record 7" for the seventh record.
   */
  readonly placeOf?: (position: number) => string;
  /**
   * Is called with warnings about what the import ignores, even in a dry run. Default: a process warning.
   */
  readonly onWarning?: (text: string) => void;
  /** Is called for each skipped object that is not among the `conflicts`. Default: one warning names the first 20. */
  readonly onSkipped?: (object: { readonly type: string; readonly key: string }) => void;
}

/** The result of an import. */
export interface ImportCounts {
  readonly imported: number;
  /**
   * The number of objects that were not written, because they existed already, or because a command changed them while
   * the import was replacing them.
   */
  readonly skipped: number;
  /**
   * The objects that were skipped because their current revision differed from the `ifRevision` in their record. Absent
   * if there are none.
   */
  readonly conflicts?: readonly { readonly type: string; readonly key: string }[];
  /**
   * The replaced objects that have lost work: unfinished effects, or replies for which they were waiting. Absent if
   * there are none.
   */
  readonly droppedWork?: readonly { readonly type: string; readonly key: string }[];
}

/** The types that remain to be exported from a shard, and the last exported key of the first type. */
interface ExportPosition {
  readonly types: readonly string[];
  readonly after?: string | undefined;
}

/** Yields the export records of all objects in these shards. If `only` is set, it exports only that object type. */
export async function* exportShards(
  operate: CallShardOperation,
  shardIds: readonly ShardId[],
  only: string | undefined,
  successors = NEVER_SPLIT_SUCCESSOR_FINDER,
): AsyncGenerator<ObjectRecord> {
  const typesOf = async (shardId: ShardId): Promise<string[]> =>
    only === undefined ? Object.keys((await operate(shardId, "status", undefined)).objects).sort() : [only];
  const window = new InFlightPageWindow();
  const readRecords = recordReader(operate, window);
  const read = async (shardId: ShardId, from: ExportPosition | undefined) => {
    const { types, after } = from ?? { types: await typesOf(shardId) };
    const [type, ...others] = types;
    const records = type === undefined ? [] : await readRecords(shardId, type, after);
    const next: ExportPosition = records.length > 0 ? { types, after: records.at(-1)?.key } : { types: others };
    return { page: { shardId, records }, next: next.types.length > 0 ? next : undefined };
  };
  for await (const { shardId, records } of readShardPagesWithPrefetch(successors, shardIds, read, window)) {
    // Requests can still go to `shardId` even if that shard has been split meanwhile. A split shard forwards the
    // requests for the rows and timers of a single object.
    for (const record of records) yield* exportObjectRecords(operate, shardId, record);
  }
}

/** Throws DL_ERR_UNSAFE if these shards have pending messages or unfinished effects, which an export leaves out. */
export function checkNoPendingWork(shards: readonly ObjectShardStatus[], forceOption: string): void {
  const messages = sumOf(shards, (shard) => shard.messages);
  const effects = sumOf(shards, (shard) => shard.effects ?? 0);
  if (messages + effects === 0) return;
  const what =
    messages > 0
      ? `${pluralize(messages, "message has", "messages have")} not run yet`
      : `${pluralize(effects, "effect has", "effects have")} not finished`;
  throw new OpError(
    "DL_ERR_UNSAFE",
    `${what}, and the export would lack them: wait, or accept that with ${forceOption}`,
  );
}

/** Wraps `operate` so that each exported record has its object's `revision`, for a later import with `ifRevision`. */
export function withRevisionsInExports(operate: CallShardOperation): CallShardOperation {
  return (shardId, name, argument) =>
    operate(shardId, name, name === "export" ? { ...Object(argument), withRevisions: true } : argument);
}

/**
 * Returns a function that reads the next export records of a shard. The key at which a request starts is known only
 * from the previous answer, so a shard's requests cannot run concurrently. Instead, one request asks for all pages that
 * fit into the window (the number of pages that may be in flight).
 *
 * `window` measures pages by their number of records. A second window, `byBytes`, measures them by their bytes.
 * `byBytes` is needed because pages of small objects may arrive fast even on a network that could not transfer the same
 * number of pages of large objects.
 */
function recordReader(operate: CallShardOperation, window: InFlightPageWindow) {
  const byBytes = new InFlightPageWindow();
  const freeIn = ({ free }: InFlightPageWindow, least: number): number =>
    Math.max(least, Math.min(free, EXPORT_PAGE_SCALE_MAX));
  const weightOf = (records: readonly EncodedRecord[]): number =>
    records.reduce((sum, record) => sum + record.state.length + maxEncodedRowsAndTimersBytes(record), 0) /
    EXPORT_PAGE_LIMITS.bytes;
  let heaviest = 0;
  const pagesIn = (records: readonly EncodedRecord[]): number => {
    heaviest = Math.max(heaviest, weightOf(records.slice(0, 1)));
    // An answer has at least one object, however large, so reading several shards concurrently could overfill the byte
    // window. `heaviest` estimates the size of such an object, in pages: it is the largest first object of any answer
    // so far. Unless the byte window fits `PREFETCHED_SHARDS_MAX` such objects, count the answer as only a fraction of
    // a page. That keeps `window` small, and with a small `window` the shards are read one by one.
    return byBytes.size < PREFETCHED_SHARDS_MAX * heaviest
      ? 1 / PREFETCHED_SHARDS_MAX
      : Math.max(1, records.length / EXPORT_PAGE_LIMITS.records);
  };
  return (shardId: ShardId, type: string, after: string | undefined) => {
    // Ask for as much as is free in each window. A request that prefetches from a later shard may find the windows
    // full. It then asks for the minimum, which in bytes is only a quarter of a page.
    const [pages, weight] = [freeIn(window, 1), freeIn(byBytes, 1 / 4)];
    const limits = {
      records: Math.floor(pages * EXPORT_PAGE_LIMITS.records),
      bytes: Math.floor(weight * EXPORT_PAGE_LIMITS.bytes),
    };
    const page = { type, after, withDeleted: true, ...limits } as const;
    const answer = byBytes.carry(weight, operate(shardId, "export", page), weightOf);
    return window.carry(pages, answer, pagesIn);
  };
}

/** States may use data as the names of their fields. Beyond this many names, a host checks every record. */
const FIELD_KINDS_MAX = 1000;

type WritePage = (
  shardId: ShardId,
  page: readonly EncodedRecord[],
  mode: ImportPageOptions,
) => Promise<ImportPageResult>;

/** One object that has passed the checks of its record. */
interface Entry extends ReplacingRecord {
  readonly shardId: ShardId;
  readonly bytes: number;
  /** The pages of timers that do not fit into its record. */
  readonly later: readonly EncodedTimer[][];
}

interface Page {
  readonly entries: Entry[];
  bytes: number;
}

/**
 * Imports the records. An array is checked completely before anything is written. Other sources can be read only once,
 * so each record is checked when it is read. An error names its record, and says how many objects were written before
 * it.
 */
export async function importRecords(
  records: Records,
  shards: ImportTarget,
  options: ImportOptions = {},
): Promise<ImportCounts> {
  const { dryRun = false, placeOf = (position) => `record ${position}`, onWarning = emitProcessWarning } = options;
  if (typeof onWarning !== "function")
    throw invalidArgument(`onWarning of import is ${describeWithoutContent(onWarning)}, expected a function`);
  const { keepWork = true, onSkipped } = options;
  if (typeof keepWork !== "boolean")
    throw invalidArgument(`keepWork of import is ${describeWithoutContent(keepWork)}, expected true or false`);
  if (onSkipped !== undefined && typeof onSkipped !== "function") {
    throw invalidArgument(`onSkipped of import is ${describeWithoutContent(onSkipped)}, expected a function`);
  }
  const parts = {
    ...shards,
    placeOf,
    replace: options.replace === true,
    keepWork,
    dropRows: options.dropRows === true,
    onSkipped,
    onResultWarning: onWarning,
  };
  const checksFirst = dryRun || Array.isArray(records);
  if (checksFirst) await new Pass({ ...parts, writes: false, onWarning }).run(records);
  if (dryRun) return { imported: 0, skipped: 0 };
  return await new Pass({ ...parts, writes: true, onWarning: checksFirst ? undefined : onWarning }).run(records);
}

/** The functions with which an import finds the shards of a keyspace and writes to them. */
export interface ImportTarget {
  readonly shardOf: (key: string) => Promise<ShardId>;
  readonly write: WritePage;
  readonly operate: CallShardOperation;
  /** Access to all shards, for suspending the timers of imported objects (import-hold.ts). */
  readonly keyspace: ImportKeyspaceAccess;
  /** The time of the hosts, for the warning about objects that have expired. */
  readonly time?: () => number;
}

interface PassParts extends ImportTarget {
  readonly placeOf: (position: number) => string;
  readonly replace: boolean;
  readonly keepWork: boolean;
  readonly dropRows: boolean;
  readonly writes: boolean;
  readonly onSkipped: ImportOptions["onSkipped"];
  /** Receives the warnings that only the writing pass can give. */
  readonly onResultWarning: (text: string) => void;
  /**
   * Receives the warnings about records. Undefined if an earlier pass has already checked all records and given these
   * warnings.
   */
  readonly onWarning: ((text: string) => void) | undefined;
}

/**
 * One pass over the records. Pages for several shards are written concurrently.
 *
 * Invariants: a shard gets its pages one at a time, in the order of their records. No page is sent after one has
 * failed, and the pass ends only when all pages have ended, so that its counts are final.
 */
class Pass {
  readonly #parts: PassParts;
  readonly #rows: RowCollector;
  readonly #timers: ImportTimerCollector;
  readonly #pages = new Map<ShardId, Page>();
  readonly #objects = new DuplicateDetector();
  /** Each field that a host has checked, with the kind of its value. */
  readonly #fieldKinds = new Set<string>();
  /** The kinds of records that a shard has accepted. */
  readonly #accepted = new Set<string>();
  readonly #statuses = new Map<ShardId, ObjectShardStatus>();
  readonly #warned = new Set<string>();
  #untold = 0;
  #total = 0;
  readonly #report: ImportReport;
  /** Suspends imported timers until the import ends (import-hold.ts). Set by a writing pass, at its first object. */
  #hold: ImportHold | undefined;
  /** The sum of the checksums of all objects so far. */
  #checksum = 0;
  /**
   * The shards of the objects whose record has no `ifRevision`. When the import ends, it releases the suspended timers
   * of these objects.
   */
  readonly #shardIds = new Set<ShardId>();
  /**
   * The objects whose record has `ifRevision`. Such a record is a conditional correction of an existing object, and the
   * import does not release that object's timers.
   */
  readonly #corrected = new DuplicateDetector();
  /** True once an object without `ifRevision` has had a timer, an alarm or an expiry. */
  #hasTimers = false;
  readonly #window = new InFlightPageWindow();
  /** For each shard, the promise of the page write that is in flight. These promises never reject. */
  readonly #writing = new Map<ShardId, Promise<void>>();
  #sent = 0;
  /** The errors of pages, in the order of sending. `unsure` counts the records that may have been written anyway. */
  readonly #failures: { readonly at: number; readonly error: unknown; readonly unsure: number }[] = [];
  /**
   * True once a page has failed. It is set before the error is in `#failures`, because finding the invalid record in
   * the page takes time.
   */
  #hasFailed = false;

  constructor(parts: PassParts) {
    this.#parts = parts;
    this.#report = new ImportReport(parts.onSkipped);
    this.#rows = new RowCollector(parts.operate, parts.writes, this.#warn);
    this.#timers = new ImportTimerCollector(parts.operate);
  }

  async run(records: Records): Promise<ImportCounts> {
    let position = 0;
    try {
      for await (const given of records) {
        if (this.#hasFailed) await this.#awaitPages();
        position += 1;
        const place = this.#parts.placeOf(position);
        const entry = await this.#read(given, place).catch((error) => Promise.reject(withRecordLocation(error, place)));
        if (entry !== undefined && (this.#parts.writes || (await this.#needsHost(entry, given))))
          await this.#add(entry);
      }
      this.#rows.end((what) => this.#objects.has(what));
      this.#timers.end((what) => this.#objects.has(what));
      await this.#flushAll();
      await this.#release();
    } catch (error) {
      await Promise.all(this.#writing.values());
      // Report the error of a failed page first, because its records come before the record that was just read.
      throw this.#withCount(this.#failures[0]?.error ?? error);
    } finally {
      if (this.#untold > 0) this.#parts.onWarning?.(`the import has ${this.#untold} further warnings`);
      for (const text of this.#report.warnings()) this.#parts.onResultWarning(text);
    }
    const { imported, conflicts, droppedWork } = this.#report;
    return {
      imported,
      skipped: this.#total - imported,
      ...(conflicts.length > 0 && { conflicts }),
      ...(droppedWork.length > 0 && { droppedWork }),
    };
  }

  /** Sets up the suspension of imported timers (import-hold.ts) at the first object, and notes what to release. */
  async #prepareHold({ shardId, record }: Entry): Promise<void> {
    const { keyspace, operate, writes } = this.#parts;
    const isCorrection = hasIfRevision(record);
    if (writes && this.#hold === undefined) {
      this.#hold = new ImportHold(keyspace, operate, shardId, { key: record.key, checksum: this.#checksum });
      await this.#hold.begin();
    }
    this.#hasTimers ||= !isCorrection && (record.wakeAt ?? record.timers) !== undefined;
    if (isCorrection) this.#corrected.add(formatObjectName(record), [0, 0]);
    else this.#shardIds.add(shardId);
  }

  async #release(): Promise<void> {
    if (this.#hold === undefined) return;
    const isOwn = (object: ObjectName): boolean =>
      this.#objects.has(formatObjectName(object)) && !this.#corrected.has(formatObjectName(object));
    const wasWritten = this.#hold.isWritten;
    const others = await this.#hold.release([...this.#shardIds], isOwn, this.#checksum);
    if (wasWritten) this.#parts.onResultWarning(ONLY_RELEASED);
    if (others === 0) return;
    const what = `another import holds back the timers, alarms and expiries of ${others} objects`;
    this.#parts.onResultWarning(`${what}: if it was interrupted, run it again`);
  }

  readonly #warn: RecordWarningHandler = (place, text) => {
    if (this.#warned.has(text)) return;
    if (this.#warned.size === WARNINGS_MAX) this.#untold += 1;
    else {
      this.#warned.add(text);
      this.#parts.onWarning?.(`${place}: ${text}`);
    }
  };

  /**
   * Checks a record, and returns the object to write. Returns undefined for a record that has only rows or timers,
   * which are kept until the record of their object is read.
   */
  async #read(given: ObjectRecord, place: string): Promise<Entry | undefined> {
    const kind = classifyImportRecord(given);
    checkRecordFields(given, kind);
    const shardId = await this.#parts.shardOf(given.key);
    let entry: Entry | undefined;
    if (kind === "rows") await this.#rows.addPart(shardId, given, place);
    else if (kind === "timers") this.#timers.addPart(given, place);
    else entry = await this.#entryOf(shardId, given, place);
    if (entry !== undefined) await this.#prepareHold(entry);
    if (kind === "object" && typeof given.expireAt === "number" && given.expireAt <= (this.#parts.time?.() ?? 0))
      this.#warn(
        place,
        "expireAt has passed, so the object is removed immediately; this may also apply to later lines",
      );
    return entry;
  }

  async #entryOf(shardId: ShardId, given: ObjectRecord, place: string): Promise<Entry> {
    const own = encodeRecord(given);
    const { type, key, version, wakeAt, state } = own;
    // The number of digits in a time tells its unit, which the host checks.
    const kind = `${shardId} ${version} ${wakeAt?.toFixed().length} ${own.wakeVersion} ${hasIfRevision(own)} ${type}`;
    if (!this.#accepted.has(kind)) await this.#askShard(shardId, [own]);
    this.#accepted.add(kind);
    const rows = await this.#rows.collectionsOf({ shardId, type, key }, given, place);
    const timers = await this.#timers.timersOf(shardId, given);
    const checksum = checksumOf(state, `${version} ${wakeAt}`);
    const parts =
      (checksumOf(`${rows.checksum} ${timers.checksum}`) & ~1) | Number(rows.hasSeparate || timers.hasSeparate);
    this.#checkRepeat(formatObjectName(own), checksumOf(`${checksum} ${own.ifRevision} ${own.deleted}`), parts);
    this.#total += 1;
    this.#checksum = (this.#checksum + checksumOf(type, key, `${checksum} ${parts}`)) >>> 0;
    const { collections } = rows;
    // A record from an export has a version, and lists all timers of its object.
    const hasTimers =
      isNonNullish(version) ||
      timers.hasSeparate ||
      [given.timers, given.wakeAt, given.expireAt].some((one) => one !== undefined);
    const covered = hasTimers ? [...rows.covered, TIMER_COUNT_KEY] : rows.covered;
    const [first, ...later] = timers.pages;
    const record = {
      ...own,
      ...(collections.length > 0 && { collections }),
      ...(first && { timers: first }),
      ...(later.length > 0 && { missingPages: later.length }),
    };
    const stateBytes = state.length + maxEncodedRowsAndTimersBytes(record);
    return { shardId, record, covered, place, later, bytes: stateBytes + Buffer.byteLength(type + key) + RECORD_BYTES };
  }

  /** Throws if an object occurs twice with different content. `parts` is the checksum of its rows and timers. */
  #checkRepeat(what: string, checksum: number, parts: number): void {
    const [earlier = checksum, earlierParts = parts] = this.#objects.add(what, [checksum, parts]) ?? [];
    // The lowest bit of `parts` only says whether some of them came in separate records.
    if ((earlier | 0) !== (checksum | 0) || parts >> 1 !== earlierParts >> 1)
      throw invalidArgument(`${what} occurs twice with different content, expected each object once`);
  }

  /**
   * True if a pass that only checks must still send this record to a host. There are three such cases: the record's type
   * has an index, whose index function may throw for any state; a field of its state may have the wrong kind; or the
   * record may delete existing data.
   */
  async #needsHost(entry: Entry, given: ObjectRecord): Promise<boolean> {
    const { shardId, record } = entry;
    const { indexes = [] } = await this.#statusOf(shardId);
    if (indexes.some(({ type }) => type === record.type)) return true;
    if (record.version === undefined ? this.#hasNewKind(record.type, given.state) : hasIfRevision(record)) return true;
    return await this.#mayHaveLosses(shardId, [entry]);
  }

  /** True if the value, or a field of its plain objects, is the first of its kind at its `path`. */
  #hasNewKind(path: string, value: unknown): boolean {
    const seen = this.#fieldKinds;
    const before = seen.size;
    if (before >= FIELD_KINDS_MAX) return true;
    seen.add(`${path} ${kindOf(value)}`);
    if (isPlain(value)) for (const name in value) this.#hasNewKind(`${path}.${name}`, value[name]);
    return seen.size > before;
  }

  async #mayHaveLosses(shardId: ShardId, entries: readonly Entry[]): Promise<boolean> {
    const { replace, keepWork, dropRows } = this.#parts;
    if (entries.length === 0 || !(replace || hasIfRevision(entries[0]?.record))) return false;
    // Consult the shard's cached status first, because asking what each page would delete costs a round trip.
    const { rows, timers = 0, alarms } = await this.#statusOf(shardId);
    if (rows !== undefined && !dropRows) return true;
    return keepWork && timers + alarms > 0 && entries.some(({ covered }) => !covered.includes(TIMER_COUNT_KEY));
  }

  async #statusOf(shardId: ShardId): Promise<ObjectShardStatus> {
    const status = this.#statuses.get(shardId) ?? (await this.#parts.operate(shardId, "status", undefined));
    this.#statuses.set(shardId, status);
    return status;
  }

  /**
   * Lets a host check the records without writing them. Only a host has the application's module, so only a host knows
   * whether a record's object type is defined, whether its version is known, and whether the type has an alarm.
   */
  async #askShard(shardId: ShardId, records: readonly EncodedRecord[]): Promise<void> {
    try {
      await this.#parts.operate(shardId, "checkImport", { records, replace: false });
    } catch (error) {
      // Whatever the outcome of the call, it has written nothing.
      throw isOpError(error) ? errorWithOutcome(error, "rejected") : error;
    }
  }

  /**
   * Adds an object to its shard's next page. A page is sent before it would exceed the size limit, so only a page with
   * a single large object can exceed that limit.
   *
   * An object is sent alone if it has `ifRevision`, or more timers than fit into its record.
   */
  async #add(entry: Entry): Promise<void> {
    const { shardId, bytes } = entry;
    if (this.#hold?.isWritten === true && !hasIfRevision(entry.record)) return this.#report.addSkipped(entry.record);
    const isAlone = entry.later.length > 0 || hasIfRevision(entry.record);
    const open = this.#pages.get(shardId);
    if (
      open !== undefined &&
      (isAlone || open.entries.length === EXPORT_PAGE_LIMITS.records || open.bytes + bytes > EXPORT_PAGE_LIMITS.bytes)
    ) {
      await this.#flush(shardId);
    }
    const page = this.#pages.getOrInsert(shardId, { entries: [], bytes: 0 });
    page.entries.push(entry);
    page.bytes += bytes;
    if (isAlone) await this.#flush(shardId);
  }

  async #flushAll(): Promise<void> {
    for (const shardId of this.#pages.keys()) await this.#flush(shardId);
    await this.#awaitPages();
  }

  async #awaitPages(): Promise<void> {
    await Promise.all(this.#writing.values());
    for (const { error } of this.#failures) throw error;
  }

  /**
   * Sends the page that was collected for the shard. Resolves when the page has been sent, without waiting for its
   * answer.
   */
  async #flush(shardId: ShardId): Promise<void> {
    const { entries = [] } = this.#pages.get(shardId) ?? {};
    this.#pages.delete(shardId);
    await this.#writing.get(shardId);
    while (this.#writing.size > 0 && this.#window.free < pagesOf(entries)) await Promise.race(this.#writing.values());
    if (await this.#mayHaveLosses(shardId, entries)) await checkNothingIsLost(this.#parts, shardId, entries);
    const [first] = entries;
    if (first === undefined) return;
    if (this.#hasFailed) await this.#awaitPages();
    this.#writing.set(shardId, this.#send(first, entries));
  }

  async #send(first: Entry, entries: readonly Entry[]): Promise<void> {
    const { shardId, record, later } = first;
    const at = this.#sent++;
    let unsure = entries.length;
    try {
      const result = await this.#write(first, entries);
      unsure = 0;
      if (!this.#parts.writes) return;
      const written = this.#report.addPage(
        entries.map((entry) => entry.record),
        result,
      );
      // Send the pages of timers that did not fit into the object's record (`later`).
      //
      // Do so even for a skipped object: an interrupted run of the import may have written the object with suspended
      // timers, but without some of these pages. The shard knows which pages are missing. This applies only if the
      // record has no `ifRevision`.
      const isHeld = !hasIfRevision(record);
      for (const [page, timers] of written > 0 || isHeld ? later.entries() : []) {
        const missingPages = isHeld ? later.length - page - 1 : undefined;
        await this.#parts
          .operate(shardId, "setTimers", { type: record.type, key: record.key, timers, missingPages })
          .catch((error) => {
            throw withRecordLocation(error, `${first.place} is written, but lacks some of its timers`);
          });
      }
    } catch (error) {
      this.#hasFailed = true;
      this.#failures.push({ at, error, unsure: isOpError(error) && error.outcome === "unknown" ? unsure : 0 });
      this.#failures.sort((a, b) => a.at - b.at);
    } finally {
      this.#writing.delete(shardId);
    }
  }

  async #write({ shardId, place }: Entry, entries: readonly Entry[]): Promise<ImportPageResult> {
    const records = entries.map(({ record }) => record);
    const { writes, write, keepWork } = this.#parts;
    const mode = { holdsAll: this.#hold?.holdsAll === true, keepWork };
    try {
      const written = writes
        ? write(shardId, records, mode)
        : this.#askShard(shardId, records).then(() => new Uint8Array(0));
      return await this.#window.carry(pagesOf(entries), written);
    } catch (error) {
      this.#hasFailed = true;
      const wrong = isInvalid(error) ? await this.#firstRefused(entries) : undefined;
      throw withRecordLocation(error, wrong?.place ?? `the page for shard ${shardId} that begins at ${place}`);
    }
  }

  /**
   * Finds the invalid record of a rejected page by checking its records one by one. A host rejects a page as a whole,
   * at its first invalid record.
   */
  async #firstRefused(entries: readonly Entry[]): Promise<Entry | undefined> {
    for (const entry of entries) {
      const error = await this.#askShard(entry.shardId, [entry.record]).catch((thrown: unknown) => thrown);
      if (error !== undefined) return isInvalid(error) ? entry : undefined;
    }
    return undefined;
  }

  #withCount(error: unknown): unknown {
    const mayHold = this.#parts.writes && this.#hasTimers && this.#sent > 0;
    if (!isOpError(error)) {
      if (mayHold) this.#parts.onResultWarning(HELD_BACK);
      return error;
    }
    const { imported } = this.#report;
    const [own = 0, ...others] = this.#failures.map(({ unsure }) => unsure);
    const more = sumOf(others, Number);
    const pages = [own > 0 ? `the ${own} of this page` : [], more > 0 ? `${more} of other pages` : []].flat();
    const unsure = pages.length > 0 ? `, and perhaps ${pages.join(" and ")}` : "";
    const count = imported === 0 && unsure === "" ? "nothing was" : `${imported} objects were`;
    return copyError(error, {
      detail: `${errorDetailOf(error)}; ${count} imported${unsure}${mayHold ? `; ${HELD_BACK}` : ""}`,
      cause: error,
    });
  }
}

/**
 * Encodes the record of an object, and makes the checks that do not need the object's definition. A field that is null
 * counts as missing, because that is how databases return a missing value.
 */
function encodeRecord(given: ObjectRecord): EncodedRecord {
  const { type, key, state: value, version = null, wakeAt = null, deleted = null, ifRevision } = Object(given);
  const what = formatObjectName(given);
  const stateName = `the state of ${what}`;
  const state = encodeWith(checkStateRoot(value, stateName), stateName, EXACT_ENCODING);
  if (state.length > LIMITS.objectStateBytesMax) {
    throw new OpError(
      "DL_ERR_PAYLOAD_TOO_BIG",
      `${what} has ${state.length} bytes, at most ${LIMITS.objectStateBytesMax}`,
    );
  }
  if (version !== null && typeof version !== "number") throw invalidArgument(`the version of ${what} must be a number`);
  if (wakeAt !== null && !(typeof wakeAt === "number" && wakeAt <= DATE_MAX_MS)) {
    throw invalidArgument(
      `wakeAt of ${what} is ${describeWithoutContent(wakeAt)}, expected a number of milliseconds since 1970`,
    );
  }
  if (deleted !== null && !(Array.isArray(deleted) && deleted.every((name) => typeof name === "string")))
    throw invalidArgument(`deleted of ${what} is ${describeWithoutContent(deleted)}, expected an array of field names`);
  // For `ifRevision`, null is an error. A jq script produces null if it sets `ifRevision` from an export without
  // revisions. If null counted as missing, `replace` would overwrite the object unconditionally.
  if (Object.hasOwn(given, "ifRevision")) checkRevision(ifRevision, what);
  const { version: wakeVersion, seed: wakeSeed } = checkTimerVersionAndSeed(
    given.wakeVersion,
    given.wakeSeed,
    `the alarm of ${what}`,
  );
  const alarm = wakeAt !== null && { wakeAt, ...(wakeVersion && { wakeVersion }), ...(wakeSeed && { wakeSeed }) };
  return {
    type,
    key,
    state,
    ...(version !== null && { version }),
    ...(deleted !== null && { deleted }),
    ...alarm,
    ...(ifRevision !== undefined && { ifRevision }),
  };
}

function pagesOf(entries: readonly Entry[]): number {
  return sumOf(entries, ({ bytes }) => bytes) / EXPORT_PAGE_LIMITS.bytes;
}

function isInvalid(error: unknown): boolean {
  return hasErrorCode(error, "DL_ERR_INVALID_ARGUMENT");
}
