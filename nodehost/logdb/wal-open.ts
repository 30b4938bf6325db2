/**
 * Opens the log: reads the checkpoint store and replays the segments. Before anything relies on the recovered data,
 * that data is made durable by rewriting the last frame in place and syncing every segment.
 *
 * Directories that do not belong together are refused with DL_ERR_DATA_LOST or DL_ERR_LOGDB_CORRUPT: for example a log
 * of another data set, or a missing or unlisted WAL. Damage that affects single replicas is reported only for those
 * replicas (see port.ts).
 */
import { MalformedError } from "../../shared/codec/bytes.js";
import type { Env } from "../../shared/env/env.js";
import { errorText, FatalStorageError, isOpError, OpError } from "../../shared/errors.js";
import type { Files } from "../../shared/files/port.js";
import { LIMITS } from "../../shared/limits.js";
import type { DataSetId } from "../../shared/types/ids.js";
import type { CheckpointStore, CheckpointStoreFactory } from "./checkpoint-store.js";
import { IoWatchdog } from "./io-watchdog.js";
import { RecoveredBlocks } from "./recovered-blocks.js";
import { FrameKind, WAL_BLOCK_BYTES } from "./wal-format.js";
import { type WalLogDb, WalLogDbImpl, type WalStartState } from "./wal-logdb.js";
import { WalReplay } from "./wal-replay.js";
import { RemovedReplicaSet, type WalSegment } from "./wal-replica.js";
import {
  ERASED_ROW_KEY,
  encodeFormatRow,
  encodeNumberRow,
  FORMAT_ROW_KEY,
  LOST_RECORDS_ROW_KEY,
  MIN_DURABLE_SEQUENCE_ROW_KEY,
  parseRemovedReplicaRowKey,
  readFormatRow,
  readNumberRow,
} from "./wal-rows.js";
import { WalScanner, type WalScanResult } from "./wal-scanner.js";
import {
  decodeSegmentList,
  isSegmentFileName,
  SEGMENT_LIST_ROW_KEY,
  type SegmentList,
  type SegmentSizes,
  WalSegments,
} from "./wal-segments.js";
import { PIECE_BYTES_MIN } from "./wal-writer.js";

const MIB = 1024 * 1024;
const PROGRESS_MS = 1_000;

/** The options of `openWalLogDb`: the log's directories, its dependencies and its tuning. */
export interface WalLogDbOptions {
  readonly files: Files;
  /** Directory of the segments; may be on another disk than `dataDir`. */
  readonly walDir: string;
  /** Contains the checkpoint store in its subdirectory `checkpoint`. */
  readonly dataDir: string;
  readonly dataSetId: DataSetId;
  readonly env: Env;
  readonly checkpointStore: CheckpointStoreFactory;
  /** Called once when durability can no longer be guaranteed: the host must stop. */
  readonly onFatal: (error: FatalStorageError) => void;
  /** Default: 8 MiB, growing to 64 MiB. */
  readonly segmentSizes?: SegmentSizes;
  /** Default: LIMITS.walWriteDeadlineMs. */
  readonly writeDeadlineMs?: number;
  /** Idle time after which an empty frame is written, which proves that the last frame was complete. Default: 10. */
  readonly sealAfterMs?: number;
  /**
   * If the log has more than `above` segments, the live blocks of the oldest segment are moved at a limited rate. The
   * defaults are in shared/limits.ts.
   */
  readonly relocation?: { readonly above: number; readonly bytesPerSecond: number; readonly delayMs: number };
  /** Time from the removal of a replica until its entries are erased from the files. Default: LIMITS.logEraseAfterMs. */
  readonly eraseAfterMs?: number;
}

interface Opening {
  readonly options: WalLogDbOptions;
  readonly store: CheckpointStore;
  readonly segments: WalSegments;
  readonly watch: IoWatchdog;
  readonly merge: WalReplay;
  readonly copies: RecoveredBlocks;
}

/** The resources to release if opening fails. */
interface OpenResources {
  log: WalLogDbImpl | undefined;
  store: CheckpointStore | undefined;
  segments: WalSegments | undefined;
  fail: (error: Error) => void;
}

/**
 * Opens and recovers the log. Rejects with an OpError (see the top of this file) or a FatalStorageError, after it has
 * released all resources.
 */
export async function openWalLogDb(options: WalLogDbOptions): Promise<WalLogDb> {
  const resources: OpenResources = { log: undefined, store: undefined, segments: undefined, fail: () => undefined };
  const overdue = new Promise<never>((_, reject) => {
    resources.fail = reject;
  });
  overdue.catch(() => undefined);
  const watch = new IoWatchdog(options.env, options.writeDeadlineMs ?? LIMITS.walWriteDeadlineMs, (what) => {
    resources.log?.overdue(what);
    resources.fail(new FatalStorageError(`${what} did not settle in time`, { stuck: true }));
  });
  try {
    return await Promise.race([openWatched(options, watch, resources), overdue]);
  } catch (error) {
    watch.stop();
    const closed = closeAll(resources);
    // After a stuck operation, closing may be stuck too.
    if (!(error instanceof FatalStorageError)) await closed;
    throw typed(error);
  }
}

async function openWatched(options: WalLogDbOptions, watch: IoWatchdog, resources: OpenResources): Promise<WalLogDb> {
  const { files, walDir, dataDir, dataSetId } = options;
  const directory = `${dataDir}/checkpoint`;
  await watch.during("making the directories", files.makeDirectory(walDir));
  await watch.during("making the directories", files.makeDirectory(directory));
  const store = await options.checkpointStore(directory);
  resources.store = store;
  await watch.during("syncing the directory", files.syncDirectory(directory));
  const { crc32 } = options.env;
  const sizes = options.segmentSizes ?? { firstBytes: 8 * MIB, maxBytes: 64 * MIB };
  const segments = new WalSegments({ files, walDir, dataSetId, crc32, store, watch, sizes });
  resources.segments = segments;
  const rows = await store.load();
  const copies = new RecoveredBlocks(listOf(rows).used.reduce((sum, { length }) => sum + length, 0));
  const opening: Opening = { options, store, segments, watch, copies, merge: new WalReplay(removedOf(rows), copies) };
  await checkDirectories(opening, rows);
  resources.log = await recover(opening, rows);
  return resources.log;
}

async function closeAll({ segments, store }: OpenResources): Promise<void> {
  await segments?.closeFiles().catch(() => undefined);
  await store?.close().catch(() => undefined);
}

function typed(error: unknown): Error {
  if (isOpError(error) || error instanceof FatalStorageError) return error;
  if (error instanceof MalformedError) return new OpError("DL_ERR_LOGDB_CORRUPT", error.message, { cause: error });
  return new FatalStorageError(`the log cannot be opened: ${errorText(error)}`, { cause: error });
}

/**
 * Checks that `walDir` and `dataDir` belong to this data set and to each other. If both are new, it marks them as
 * belonging to this data set.
 */
async function checkDirectories(opening: Opening, rows: ReadonlyMap<string, Uint8Array>): Promise<void> {
  const { files, walDir, dataDir, dataSetId } = opening.options;
  const present = (await files.list(walDir)).filter(isSegmentFileName);
  const format = rows.get(FORMAT_ROW_KEY);
  if (format === undefined) {
    if (present.length > 0) {
      const rows = `${dataDir}/checkpoint/data.mdb`;
      const what = `${walDir} holds ${present.length} segments of which ${rows} knows nothing`;
      throw new OpError(
        "DL_ERR_LOGDB_CORRUPT",
        `${what}: it is damaged, or one of the two is of another data directory`,
      );
    }
    const claim = { key: FORMAT_ROW_KEY, value: encodeFormatRow(dataSetId) };
    await opening.watch.during("the first commit", opening.store.commit([claim]));
    return;
  }
  const found = readFormatRow(format);
  if (found.dataSetId !== dataSetId) {
    throw new OpError("DL_ERR_DATA_LOST", `the log is of data set ${found.dataSetId}, expected ${dataSetId}`);
  }
  const list = listOf(rows);
  if (list.used.length > 0 && present.length === 0) {
    throw new OpError("DL_ERR_DATA_LOST", `${walDir} is empty, ${list.used.length} segments should be in it`);
  }
}

async function recover(opening: Opening, rows: ReadonlyMap<string, Uint8Array>): Promise<WalLogDbImpl> {
  const { options, segments, merge } = opening;
  await segments.openListed(listOf(rows));
  const scan = new WalScanner(merge, options.env.crc32);
  const progress = new Progress(options.env, segments.used.length);
  // All segments share one buffer, because each new buffer of this size triggers a full garbage collection.
  const buffer = new Uint8Array(segments.used.reduce((most, { length }) => Math.max(most, length), 0));
  for (const segment of segments.used) {
    progress.begins();
    if (segment.handle === undefined) {
      scan.missing(segment);
      continue;
    }
    const bytes = buffer.subarray(0, segment.length);
    scan.segment(segment, bytes.subarray(0, await segment.handle.read(bytes, 0)));
  }
  const floor = rows.get(MIN_DURABLE_SEQUENCE_ROW_KEY);
  const found = scan.finish(floor === undefined ? 0 : readNumberRow(floor));
  merge.finish();
  await syncRecoveredLog(opening, found);
  const incomplete = merge.incomplete ?? textOf(rows.get(LOST_RECORDS_ROW_KEY));
  // This row records that the log has lost data. Commit it before a new segment begins. The segment's checkpoint frame
  // claims to list all replicas, so without the row the next start would wrongly consider the log complete.
  if (incomplete !== undefined && !rows.has(LOST_RECORDS_ROW_KEY)) {
    await segments.commit([{ key: LOST_RECORDS_ROW_KEY, value: new TextEncoder().encode(incomplete) }]);
  }
  const erased = rows.get(ERASED_ROW_KEY);
  const log = new WalLogDbImpl(startOf(opening, found, incomplete, erased === undefined ? 0 : readNumberRow(erased)));
  if (found.corrupt || found.current === undefined) await log.begin();
  if (found.corrupt || floor === undefined) {
    await segments.commit([{ key: MIN_DURABLE_SEQUENCE_ROW_KEY, value: encodeNumberRow(log.durableSequence()) }]);
  }
  log.opened();
  return log;
}

/** Logs the progress of a recovery, once per second. Logs nothing if recovery takes less than a second. */
class Progress {
  readonly #env: Pick<Env, "now" | "logger">;
  readonly #segments: number;
  readonly #sinceMs: number;
  #done = 0;
  #loggedMs: number;

  constructor(env: Pick<Env, "now" | "logger">, segments: number) {
    this.#env = env;
    this.#segments = segments;
    this.#sinceMs = env.now();
    this.#loggedMs = this.#sinceMs;
  }

  /** Call it before reading each segment. */
  begins(): void {
    const nowMs = this.#env.now();
    if (nowMs - this.#loggedMs >= PROGRESS_MS) {
      this.#loggedMs = nowMs;
      const facts = { segmentsRead: this.#done, segments: this.#segments, elapsedMs: nowMs - this.#sinceMs };
      this.#env.logger.info(facts, "reading the log");
    }
    this.#done += 1;
  }
}

/**
 * Makes everything that recovery has read durable. Also clears the headers of a torn frame (a write that a crash has
 * interrupted), so that no later scan finds that frame.
 */
async function syncRecoveredLog(opening: Opening, found: WalScanResult): Promise<void> {
  const { watch, segments } = opening;
  const { current, lastFrame } = found;
  for (const { segment, at } of found.remains) {
    if (segment.handle === undefined) continue;
    await watch.during("clearing a torn frame", segment.handle.write(new Uint8Array(WAL_BLOCK_BYTES), at));
  }
  if (current?.handle !== undefined && lastFrame !== undefined) {
    // Each write has a deadline, so a slow disk must get a large frame in pieces, as it did the first time.
    const { bytes } = lastFrame;
    for (let from = 0; from < bytes.length; from += PIECE_BYTES_MIN) {
      const piece = bytes.subarray(from, from + PIECE_BYTES_MIN);
      await watch.during("rewriting the last frame", current.handle.write(piece, lastFrame.at + from));
    }
  }
  for (const { handle } of segments.used) {
    if (handle !== undefined) await watch.during("syncing a segment", handle.sync());
  }
}

function startOf(
  opening: Opening,
  found: WalScanResult,
  incomplete: string | undefined,
  erasedCount: number,
): WalStartState {
  const { options, merge, segments, store, watch } = opening;
  const { current, offset, lastSequence } = found;
  const recovery = {
    removed: merge.removed.list(),
    walSequence: lastSequence,
    ...(incomplete === undefined ? {} : { incomplete }),
  };
  const sealed = found.lastFrame?.kind === FrameKind.Seal;
  for (const { shardId, replicaId, damage } of merge.table.values()) {
    if (damage !== undefined)
      options.env.logger.error({ shardId, replicaId, damage }, "the log of a replica is damaged");
  }
  return {
    env: options.env,
    recovery,
    copies: opening.copies,
    replicas: { table: merge.table, removed: merge.removed },
    removedNow: merge.removedNow,
    erasedCount,
    eraseAfterMs: options.eraseAfterMs ?? LIMITS.logEraseAfterMs,
    segments,
    store,
    watch,
    lastSequence,
    place: current === undefined || found.corrupt ? undefined : { segment: current, offset, sealed },
    spare: found.corrupt ? undefined : unusedAfter(segments.used, current),
    sealAfterMs: options.sealAfterMs ?? 10,
    relocation: options.relocation ?? {
      above: LIMITS.logSegmentsRelocate,
      bytesPerSecond: LIMITS.logRelocateBytesPerSecond,
      delayMs: LIMITS.logRelocatePatienceMs,
    },
    onFatal: options.onFatal,
  };
}

function unusedAfter(used: readonly WalSegment[], current: WalSegment | undefined): WalSegment | undefined {
  const next = used[current === undefined ? 0 : used.indexOf(current) + 1];
  return next === undefined || next.damaged ? undefined : next;
}

function listOf(rows: ReadonlyMap<string, Uint8Array>): SegmentList {
  const row = rows.get(SEGMENT_LIST_ROW_KEY);
  return row === undefined ? { used: [], spares: [] } : decodeSegmentList(row);
}

function removedOf(rows: ReadonlyMap<string, Uint8Array>): RemovedReplicaSet {
  const removed = new RemovedReplicaSet();
  for (const row of rows.keys()) {
    const key = parseRemovedReplicaRowKey(row);
    if (key !== undefined) removed.add(key);
  }
  return removed;
}

function textOf(bytes: Uint8Array | undefined): string | undefined {
  return bytes === undefined ? undefined : `${new TextDecoder().decode(bytes)}`;
}
