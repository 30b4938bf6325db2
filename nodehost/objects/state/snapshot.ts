/**
 * The snapshot of an object shard. It is a sequence of frames, each a u32 length followed by the content.
 *
 * The first frame is the head. Six sections follow in this order, with one frame for each item: objects
 * (stored-object.ts), clients with their stored answers (stored-answers.ts), tasks (task-store.ts), sent messages (outbox.ts),
 * rows, and effects that were given up (given-up-effects.ts). The objects are in no particular order, and neither are the rows,
 * so the snapshots of equal replicas may differ.
 *
 *   head    u8 format version (1 to 7)
 *           varints: log index, time, last task id, last message number
 *           varint count, each a varint sending shard and the last message number received from it
 *           the highest version that has written each object type (entry.ts)
 *           varint count, each a varint replica, a varint log index and the type versions that the replica announced
 *           from format 2: varint feature level; varint count, backup holds (holds.ts); varint count, tasks that are
 *             suspected of a crash (entry.ts)
 *           varints: the frame counts of objects, clients, tasks and sent messages
 *           from format 3: varint frame count of rows
 *           from format 4: varint frame count of effects that were given up
 *           in format 7: the record of releases (shapes.ts); u8 1 if the change log is on
 *           from format 6, if the change log is on: the shard's `ChangeLogHead` (change-log.ts)
 *           from format 5: the state of the shard's last split (split.ts), if it has had one
 *   row     text prefix, text key, bytes of the value (shard-data.ts)
 *
 * A shard writes the highest format whose condition holds:
 * - 2 from feature level 3 on
 * - 3 once it has had a collection or an index
 * - 4 while it lists effects that were given up
 * - 5 once it has taken part in a split
 * - 6 while its change log is on
 * - 7 once it has recorded a release
 * - 8 once that record has nested fields. The layout of the head is that of format 7
 *
 * After a split, a child's first snapshot is written before the number of frames in each section is known. Its head has
 * `UNKNOWN_FRAME_COUNT` for each section, and an empty frame ends each section.
 */

import { MalformedError } from "../../../shared/codec/bytes.js";
import { ValueReader, ValueWriter } from "../../../shared/objects/value.js";
import type { SnapshotSink, SnapshotSource } from "../../rsm/state-machine.js";
import { type TableEntry, type TableView, writeEntryFrame } from "../table/port.js";
import type { TableCache } from "../table/table-cache.js";
import { type Infer, list, map, record, varint } from "./formats/codecs.js";
import { FEATURE_LEVEL_3, INITIAL_FEATURE_LEVEL, TypeVersions, VersionAnnouncements } from "./formats/entry.js";
import { BackupHold } from "./formats/holds.js";
import { type SentMessage, writeSentMessage } from "./formats/sent-message.js";
import { NO_SHAPES, readShapes, type ShardShapes, writeShapes } from "./formats/shapes.js";
import { NEVER_SPLIT, readSplitState, type SplitState, writeSplitState } from "./formats/split.js";
import { ChangeLogHead } from "./stores/change-log.js";
import { type GivenUpEffect, writeGivenUpEffect } from "./stores/given-up-effects.js";
import { type ClientAnswersSnapshot, writeClientAnswers } from "./stores/stored-answers.js";
import { type Task, writeTask } from "./stores/task-store.js";

const HEAD_BYTES = 4;
/**
 * A snapshot is processed in pieces of this size. A piece that holds small objects takes less than a millisecond to
 * write or read.
 */
export const SNAPSHOT_PIECE_BYTES = 16 * 1024;

/** The parts after the head, in their order. */
export const SNAPSHOT_SECTIONS = ["objects", "answers", "tasks", "sent", "rows", "givenUp"] as const;
/** The name of one part of a snapshot. */
export type SnapshotSection = (typeof SNAPSHOT_SECTIONS)[number];
/**
 * If the number of frames in a section is not known yet, the snapshot's head gives this value instead. An empty frame
 * ends such a section.
 */
export const UNKNOWN_FRAME_COUNT = { length: Number.MAX_SAFE_INTEGER } as const;
/** A frame of length 0. It ends a section whose number of frames is `UNKNOWN_FRAME_COUNT`. */
export const EMPTY_FRAME: Uint8Array = new Uint8Array(HEAD_BYTES);

/** The fields with which the head begins in every format. */
const HeadStart = record({
  index: varint,
  timeMs: varint,
  lastTaskId: varint,
  lastNumber: varint,
  /** For each sending shard, the number of the last message that was accepted from it. */
  received: map(varint, varint),
  /** For each object type, the highest version that has written a state. */
  written: TypeVersions,
  announced: VersionAnnouncements,
});
/** The fields that follow from format 2 on. */
const HeadSince2 = record({ level: varint, holds: list(BackupHold), suspects: map(varint, varint) });

/** The head of a snapshot, which is its first frame: the counters and other small fields of a shard's state. */
export interface SnapshotHead extends Infer<typeof HeadStart>, Infer<typeof HeadSince2> {
  readonly split: SplitState;
  readonly shapes: ShardShapes;
  readonly changeLog?: ChangeLogHead | undefined;
}

/** Everything in a snapshot. */
export interface SnapshotStateView extends SnapshotHead {
  readonly objects: TableView;
  readonly rows: TableView;
  readonly answers: readonly ClientAnswersSnapshot[];
  readonly tasks: readonly Task[];
  readonly sent: readonly SentMessage[];
  readonly givenUp: readonly GivenUpEffect[];
}

/** The parts of a shard's state that always stay in memory: everything except its objects and rows. */
export type ShardStateWithoutTables = Omit<SnapshotStateView, "objects" | "rows">;

/** The options of an object shard's state machine. */
export interface ObjectMachineOptions {
  /** The cache of decoded objects, which the state machines of an app share. Default: an unshared cache. */
  readonly cache?: TableCache;
}

/**
 * Writes a snapshot in pieces. At each write, the host's sink yields to the event loop if the current time slice is
 * used up, so that other work can run.
 */
export async function writeSnapshot(view: SnapshotStateView, sink: SnapshotSink, signal: AbortSignal): Promise<void> {
  const w = new ValueWriter();
  const flush = async (): Promise<void> => {
    signal.throwIfAborted();
    await sink.write(w.since(0));
    w.cut(0);
  };
  const frames = async <T>(items: Iterable<T>, write: (w: ValueWriter, item: T) => unknown): Promise<void> => {
    for (const item of items) {
      const start = w.beginFrame();
      write(w, item);
      w.endFrame(start);
      if (w.length >= SNAPSHOT_PIECE_BYTES) await flush();
    }
  };
  await frames([view], writeSnapshotHead);
  for (const _step of view.objects.writeFrames?.(w) ?? writeFramesOneByOne(view.objects, w))
    if (w.length >= SNAPSHOT_PIECE_BYTES) await flush();
  await frames(view.answers, (to, client) => writeClientAnswers(to, client, snapshotFormatVersionOf(view)));
  await frames(view.tasks, writeTask);
  await frames(view.sent, writeSentMessage);
  await frames(view.rows, (to, { prefix, key, value }) => to.text(prefix).text(key).blob(value));
  await frames(view.givenUp, writeGivenUpEffect);
  await flush();
}

function* writeFramesOneByOne(objects: TableView, w: ValueWriter): Generator<void> {
  for (const entry of objects) yield writeEntryFrame(w, entry);
}

/** A snapshot's head, with the number of frames in each section that follows it. */
export type SnapshotHeadWithCounts = SnapshotHead & Readonly<Record<SnapshotSection, { readonly length: number }>>;

/** Returns the snapshot format version with which this state is written. */
export function snapshotFormatVersionOf(head: SnapshotHeadWithCounts): number {
  const { level, rows, givenUp, split, changeLog, shapes } = head;
  if (shapes.number > 0) return shapes.types.values().some(({ fieldNames }) => fieldNames !== undefined) ? 8 : 7;
  if (changeLog !== undefined) return 6;
  if (split.splitId > 0) return 5;
  if (givenUp.length > 0) return 4;
  return level < FEATURE_LEVEL_3 ? 1 : rows.length === 0 ? 2 : 3;
}

export function writeSnapshotHead(w: ValueWriter, view: SnapshotHeadWithCounts): ValueWriter {
  const version = snapshotFormatVersionOf(view);
  HeadStart.write(w.u8(version), view);
  if (version > 1) HeadSince2.write(w, view);
  for (const { length } of [view.objects, view.answers, view.tasks, view.sent]) w.varint(length);
  if (version > 2) w.varint(view.rows.length);
  if (version > 3) w.varint(view.givenUp.length);
  if (version > 6) writeShapes(w, view.shapes).u8(Number(view.changeLog !== undefined));
  if (view.changeLog !== undefined) ChangeLogHead.write(w, view.changeLog);
  return view.split.splitId > 0 ? writeSplitState(w, view.split) : w;
}

/** Reads a snapshot's head, including the number of frames in each section. */
export function readSnapshotHead(r: ValueReader): SnapshotHeadWithCounts {
  const version = r.u8();
  if (version < 1 || version > 8) throw new MalformedError(`unknown version ${version} of a snapshot of objects`);
  return {
    ...HeadStart.read(r),
    ...(version > 1 ? HeadSince2.read(r) : { level: INITIAL_FEATURE_LEVEL, holds: [], suspects: new Map() }),
    objects: { length: r.varint() },
    answers: { length: r.varint() },
    tasks: { length: r.varint() },
    sent: { length: r.varint() },
    rows: { length: version > 2 ? r.varint() : 0 },
    givenUp: { length: version > 3 ? r.varint() : 0 },
    shapes: version > 6 ? readShapes(r) : NO_SHAPES,
    ...((version > 6 ? r.u8() === 1 : version > 5) && { changeLog: ChangeLogHead.read(r) }),
    split: version === 5 || (version > 5 && !r.isAtEnd) ? readSplitState(r) : NEVER_SPLIT,
  };
}

/** Reads one row from a snapshot frame. Its value stays encoded, as a string with one character per byte. */
export function readRow(r: ValueReader): TableEntry<string> {
  return { prefix: r.text(), key: r.text(), value: r.latin1() };
}

/** Reads one snapshot frame. `r` is a reader over `content`, whose bytes stay valid after the call. */
type ReadPart = (r: ValueReader, version: number, content: Uint8Array) => void;

/** The callbacks that read snapshot frames, one for each kind of frame. */
export type SnapshotFrameReaders = Readonly<
  Record<"object" | "client" | "task" | "sent" | "row" | "givenUp", ReadPart>
> & { readonly head?: (head: SnapshotHead) => void };

/**
 * Reads the content of a snapshot frame. The arguments have the same meaning as in `SnapshotFrameListener.onFrame`. The
 * function must check that it consumes exactly the range from `start` to `end`.
 */
type ReadFrame = (bytes: Buffer, start: number, end: number) => void;

/**
 * Like `SnapshotFrameReaders`, but with `objectFrame` instead of `object`. `objectFrame` avoids allocating a view and a
 * reader for each object.
 */
export type BulkSnapshotFrameReaders = Omit<SnapshotFrameReaders, "object"> &
  Pick<SnapshotFrameListener, "copiesObjects"> & { readonly objectFrame: ReadFrame };

/**
 * Reads a snapshot, passes each frame to its reader in `parts`, and returns the snapshot's head. Throws MalformedError
 * if the stream is not a complete snapshot.
 */
export async function readSnapshot(
  source: SnapshotSource,
  signal: AbortSignal,
  parts: SnapshotFrameReaders | BulkSnapshotFrameReaders,
): Promise<SnapshotHead> {
  let version = 0;
  const framed =
    (read: ReadPart): ReadFrame =>
    (bytes, start, end) => {
      const content = bytes.subarray(start, end);
      const r = new ValueReader(content);
      read(r, version, content);
      r.end();
    };
  const readers: Record<SnapshotSection, ReadFrame> = {
    objects: "objectFrame" in parts ? parts.objectFrame : framed(parts.object),
    answers: framed(parts.client),
    tasks: framed(parts.task),
    sent: framed(parts.sent),
    rows: framed(parts.row),
    givenUp: framed(parts.givenUp),
  };
  const frames = new SnapshotFrameParser({
    copiesObjects: "objectFrame" in parts && parts.copiesObjects === true,
    onHead: (head) => {
      version = snapshotFormatVersionOf(head);
      parts.head?.(head);
    },
    onFrame: (section, bytes, start, end) => readers[section](bytes, start, end),
  });
  for await (const chunk of source) {
    signal.throwIfAborted();
    frames.add(chunk);
  }
  return frames.end();
}

/** Receives the head and the frames that `SnapshotFrameParser` parses from a snapshot. */
export interface SnapshotFrameListener {
  /** If true, the bytes of an object's frame are valid only during `onFrame`, so that one buffer serves for all. */
  readonly copiesObjects?: boolean;
  onHead(head: SnapshotHeadWithCounts): void;
  /**
   * Called for each frame. The frame's content, without the length prefix, lies in `bytes` from `start` to `end`.
   * `bytes` contains several frames, and stays valid after the call.
   */
  onFrame(section: SnapshotSection, bytes: Buffer, start: number, end: number): void;
}

/**
 * Cuts the bytes of a snapshot into frames, and tracks the section to which each frame belongs. The methods throw
 * MalformedError.
 */
export class SnapshotFrameParser {
  readonly #listener: SnapshotFrameListener;
  #head: SnapshotHeadWithCounts | undefined;
  /** The sections that have not been read completely. */
  #open: { readonly section: SnapshotSection; readonly isCounted: boolean; left: number }[] = [];
  #pieces: Uint8Array[] = [];
  #have = 0;
  #need = HEAD_BYTES;
  #shared = Buffer.alloc(0);

  constructor(listener: SnapshotFrameListener) {
    this.#listener = listener;
  }

  /** Parses the next chunk of the snapshot. The caller may reuse the chunk afterwards. */
  add(chunk: Uint8Array): void {
    this.#have += chunk.length;
    if (this.#have < this.#need) {
      this.#pieces.push(new Uint8Array(chunk));
      return;
    }
    const pieces = [...this.#pieces, chunk];
    // Frames that follow the objects may lie in the shared buffer too, but nothing overwrites it after them.
    const isShared = this.#listener.copiesObjects === true && this.#open[0]?.section === "objects";
    const bytes = isShared ? this.#joinInShared(pieces) : Buffer.concat(pieces);
    let at = 0;
    for (;;) {
      const left = bytes.length - at;
      this.#need = left < HEAD_BYTES ? HEAD_BYTES : HEAD_BYTES + bytes.readUInt32LE(at);
      if (left < this.#need) break;
      this.#read(bytes, at + HEAD_BYTES, at + this.#need);
      at += this.#need;
    }
    this.#pieces = [bytes.subarray(at)];
    this.#have = bytes.length - at;
  }

  end(): SnapshotHeadWithCounts {
    if (this.#have > 0) throw new MalformedError("a snapshot of objects ends within a frame");
    if (this.#head !== undefined && this.#open.length === 0) return this.#head;
    throw new MalformedError("a snapshot of objects is not complete");
  }

  #joinInShared(pieces: readonly Uint8Array[]): Buffer {
    if (this.#shared.length < this.#have) this.#shared = Buffer.allocUnsafe(this.#have + SNAPSHOT_PIECE_BYTES);
    let end = 0;
    for (const piece of pieces) {
      this.#shared.set(piece, end);
      end += piece.length;
    }
    return this.#shared.subarray(0, end);
  }

  #read(bytes: Buffer, start: number, end: number): void {
    if (this.#head === undefined) {
      this.#readHead(new ValueReader(bytes.subarray(start, end)));
      return;
    }
    const part = this.#open[0];
    if (part === undefined) throw new MalformedError("a snapshot of objects has bytes after its end");
    const isEnd = !part.isCounted && start === end;
    if (!isEnd) this.#listener.onFrame(part.section, bytes, start, end);
    if (isEnd || (part.isCounted && --part.left === 0)) this.#open.shift();
  }

  #readHead(r: ValueReader): void {
    const head = readSnapshotHead(r);
    r.end();
    this.#head = head;
    this.#open = SNAPSHOT_SECTIONS.filter((section) => head[section].length > 0).map((section) => {
      const left = head[section].length;
      return { section, left, isCounted: left !== UNKNOWN_FRAME_COUNT.length };
    });
    this.#listener.onHead(head);
  }
}
