/**
 * Reads a log as recovery does, even a damaged log, but only reports what recovery would change. The host that owns the
 * directory must not be running.
 */
import { MalformedError } from "../../shared/codec/bytes.js";
import type { Crc32 } from "../../shared/codec/crc32.js";
import { errorText, OpError } from "../../shared/errors.js";
import type { Files } from "../../shared/files/port.js";
import type { CheckpointStoreFactory } from "./checkpoint-store.js";
import type { RecoveredReplica, ReplicaKey } from "./port.js";
import { type VerifiedFrame, WalReplay } from "./wal-replay.js";
import { RemovedReplicaSet } from "./wal-replica.js";
import {
  FORMAT_ROW_KEY,
  LOST_RECORDS_ROW_KEY,
  MIN_DURABLE_SEQUENCE_ROW_KEY,
  parseRemovedReplicaRowKey,
  readFormatRow,
  readNumberRow,
} from "./wal-rows.js";
import { WalScanner } from "./wal-scanner.js";
import { decodeSegmentList, SEGMENT_LIST_ROW_KEY, segmentFileName, segmentFromListItem } from "./wal-segments.js";

/** The options of `inspectWal`: where the log is, and how to read it. */
export interface InspectWalOptions {
  readonly files: Files;
  readonly walDir: string;
  readonly dataDir: string;
  readonly crc32: Crc32;
  /** Must open the store read-only. */
  readonly checkpointStore: CheckpointStoreFactory;
}

/** What `inspectWal` has found out about one segment file of the log. */
export interface InspectedSegment {
  readonly fileName: string;
  readonly id: number;
  readonly generation: number;
  /** The segment's length as recorded in the segment list. */
  readonly lengthBytes: number;
  /** Length of the file; undefined if it is missing. */
  readonly foundBytes: number | undefined;
  readonly frames: number;
  readonly firstSequence: number | undefined;
  readonly lastSequence: number | undefined;
  readonly liveBlocks: number;
}

/** What `inspectWal` has found in the log of a stopped host. */
export interface InspectedLog {
  readonly formatVersion: number;
  readonly dataSetId: string;
  /** Oldest first. */
  readonly segments: readonly InspectedSegment[];
  /** Files that can be reused. */
  readonly spares: readonly string[];
  readonly lastSequence: number;
  /** True if a crash interrupted the last write. The next start removes the remains of that write. */
  readonly tornTail: boolean;
  /** True if durable data is lost. */
  readonly corrupt: boolean;
  /** Set if lost records cannot be assigned to replicas. Says what is lost. */
  readonly incomplete: string | undefined;
  readonly replicas: readonly RecoveredReplica[];
  readonly removed: readonly ReplicaKey[];
}

interface Counted {
  frames: number;
  firstSequence: number | undefined;
  lastSequence: number | undefined;
}

class CountingMerge extends WalReplay {
  readonly counts = new Map<number, Counted>();

  override frame(frame: VerifiedFrame): void {
    const { id } = frame.segment;
    const counted = this.counts.getOrInsert(id, { frames: 0, firstSequence: undefined, lastSequence: undefined });
    counted.frames += 1;
    counted.firstSequence ??= frame.sequence;
    counted.lastSequence = frame.sequence;
    super.frame(frame);
  }
}

/**
 * Inspects the log of a stopped host without changing it. Rejects with DL_ERR_LOGDB_CORRUPT if the checkpoint store
 * cannot be read, and with DL_ERR_DATA_LOST if there is no log.
 */
export async function inspectWal(options: InspectWalOptions): Promise<InspectedLog> {
  const rows = await readRows(options);
  try {
    return await inspectRows(options, rows);
  } catch (error) {
    if (!(error instanceof MalformedError)) throw error;
    throw new OpError("DL_ERR_LOGDB_CORRUPT", `the rows of the log: ${errorText(error)}`, { cause: error });
  }
}

async function readRows({
  files,
  dataDir,
  checkpointStore,
}: InspectWalOptions): Promise<ReadonlyMap<string, Uint8Array>> {
  const directory = `${dataDir}/checkpoint`;
  if (!(await files.exists(directory))) throw new OpError("DL_ERR_DATA_LOST", `${directory} is not there`);
  const store = await checkpointStore(directory);
  try {
    return await store.load();
  } finally {
    await store.close();
  }
}

async function inspectRows(options: InspectWalOptions, rows: ReadonlyMap<string, Uint8Array>): Promise<InspectedLog> {
  const format = rows.get(FORMAT_ROW_KEY);
  if (format === undefined) throw new OpError("DL_ERR_DATA_LOST", `${options.dataDir} holds no log`);
  const { version, dataSetId } = readFormatRow(format);
  const listRow = rows.get(SEGMENT_LIST_ROW_KEY);
  const list = listRow === undefined ? { used: [], spares: [] } : decodeSegmentList(listRow);
  const removed = new RemovedReplicaSet();
  for (const key of [...rows.keys()].map(parseRemovedReplicaRowKey)) if (key !== undefined) removed.add(key);
  const merge = new CountingMerge(removed);
  const scan = new WalScanner(merge, options.crc32);
  const segments: {
    readonly segment: ReturnType<typeof segmentFromListItem>;
    readonly foundBytes: number | undefined;
  }[] = [];
  for (const record of list.used) {
    const segment = segmentFromListItem({ crc32: options.crc32, dataSetId }, record, undefined);
    const bytes = await readFile(options.files, `${options.walDir}/${segment.fileName}`);
    segment.damaged = false;
    if (bytes === undefined) scan.missing(segment);
    else scan.segment(segment, bytes.subarray(0, segment.length));
    segments.push({ segment, foundBytes: bytes?.length });
  }
  const floor = rows.get(MIN_DURABLE_SEQUENCE_ROW_KEY);
  const found = scan.finish(floor === undefined ? 0 : readNumberRow(floor));
  merge.finish();
  const incomplete = rows.get(LOST_RECORDS_ROW_KEY);
  return {
    formatVersion: version,
    dataSetId,
    segments: segments.map(({ segment, foundBytes }) => ({
      fileName: segment.fileName,
      id: segment.id,
      generation: segment.generation,
      lengthBytes: segment.length,
      foundBytes,
      liveBlocks: segment.liveRanges,
      ...(merge.counts.get(segment.id) ?? { frames: 0, firstSequence: undefined, lastSequence: undefined }),
    })),
    spares: list.spares.map(({ id }) => segmentFileName(id)),
    lastSequence: found.lastSequence,
    tornTail: found.remains.length > 0,
    corrupt: found.corrupt,
    incomplete: merge.incomplete ?? (incomplete === undefined ? undefined : new TextDecoder().decode(incomplete)),
    replicas: [...merge.table.values()].map((replica) => replica.recovered()),
    removed: merge.removed.list(),
  };
}

async function readFile(files: Files, path: string): Promise<Uint8Array | undefined> {
  if (!(await files.exists(path))) return undefined;
  const handle = await files.open(path, { readOnly: true });
  try {
    const bytes = new Uint8Array(await handle.size());
    return bytes.subarray(0, await handle.read(bytes, 0));
  } finally {
    await handle.close();
  }
}
