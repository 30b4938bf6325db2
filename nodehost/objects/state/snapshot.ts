/**
 * The snapshot of an object shard: frames of u32 length and content. The first frame is the head; each further one
 * holds one object (stored-object.ts), client (answers.ts), task (task-store.ts), sent message (outbox.ts), row or
 * effect that was given up (given-up.ts), in this order.
 *
 *   head    u8 version (1 to 4); varints: log index, time, last task id, last message number; varint count, each a
 *           varint sending shard and its last number; written versions (entry.ts); varint count, each a varint replica,
 *           varint log index and its versions; from version 2 varint feature level, varint count and holds (holds.ts),
 *           varint count and suspects (entry.ts); varints: numbers of objects, clients, tasks and sent messages,
 *           from version 3 of rows, and in version 4 of effects that were given up
 *   row     text prefix, text key, bytes of the value (shard-data.ts)
 *
 * A shard writes version 2 from feature level 3 on, and version 3 once it has had a collection or an index. It
 * writes version 4 while it lists effects that were given up.
 */
import { MalformedError } from "../../../shared/codec/bytes.js";
import { ValueReader, ValueWriter } from "../../../shared/objects/value.js";
import type { SnapshotSink, SnapshotSource } from "../../rsm/state-machine.js";
import type { Entry, TableView } from "../table/port.js";
import { type ClientView, writeClient } from "./answers.js";
import { FIRST_LEVEL, LEVEL_3, readVersions, type Versions, writeVersions } from "./entry.js";
import { type GivenUp, writeGivenUp } from "./given-up.js";
import { type Holds, readHold, writeHold } from "./holds.js";
import { type SentMessage, writeSent } from "./outbox.js";
import { bytesOfRow, type Stored, writeObject } from "./stored-object.js";
import { type Task, writeTask } from "./task-store.js";

const HEAD_BYTES = 4;
const CHUNK_BYTES = 64 * 1024;

/** The versions that one replica's code has. */
export interface Announcement {
  /** Log index of the entry that announced them last. */
  readonly index: number;
  readonly versions: Versions;
}

/** The small parts of a shard's state. */
export interface SnapshotHead {
  readonly index: number;
  readonly timeMs: number;
  readonly lastTaskId: number;
  readonly lastNumber: number;
  /** Number of the last accepted message, by sending shard. */
  readonly received: ReadonlyMap<number, number>;
  /** The highest versions that have written a state. */
  readonly written: Versions;
  /** Keyed by replica id. */
  readonly announced: ReadonlyMap<number, Announcement>;
  readonly level: number;
  readonly holds: Holds;
  readonly suspects: ReadonlyMap<number, number>;
}

/** Everything in a snapshot. */
export interface MachineView extends SnapshotHead {
  readonly objects: TableView<Stored>;
  readonly rows: TableView<string>;
  readonly answers: readonly ClientView[];
  readonly tasks: readonly Task[];
  readonly sent: readonly SentMessage[];
  readonly givenUp: readonly GivenUp[];
}

/** Everything that is not in the tables. */
export type SmallParts = Omit<MachineView, "objects" | "rows">;

export interface MachineOptions {
  /** Resolves after one turn of the event loop. */
  readonly giveWay: () => Promise<void>;
}

export async function writeSnapshot(
  view: MachineView,
  sink: SnapshotSink,
  { signal, giveWay }: MachineOptions & { readonly signal: AbortSignal },
): Promise<void> {
  const w = new ValueWriter();
  const flush = async (): Promise<void> => {
    signal.throwIfAborted();
    await sink.write(w.take());
    w.cut(0);
    await giveWay();
  };
  const frames = async <T>(items: Iterable<T>, write: (w: ValueWriter, item: T) => unknown): Promise<void> => {
    for (const item of items) {
      const start = w.beginFrame();
      write(w, item);
      w.endFrame(start);
      if (w.length >= CHUNK_BYTES) await flush();
    }
  };
  await frames([view], writeHead);
  await frames(view.objects, (to, { value }) => writeObject(to, value));
  await frames(view.answers, (to, client) => writeClient(to, client, versionOf(view)));
  await frames(view.tasks, writeTask);
  await frames(view.sent, writeSent);
  await frames(view.rows, (to, { prefix, key, value }) => to.text(prefix).text(key).blob(bytesOfRow(value)));
  await frames(view.givenUp, writeGivenUp);
  await flush();
}

/** The head, with the number of frames in each of the other parts. */
export type HeadView = SnapshotHead &
  Readonly<Record<Exclude<keyof MachineView, keyof SnapshotHead>, { readonly length: number }>>;

export function versionOf({ level, rows, givenUp }: HeadView): number {
  if (givenUp.length > 0) return 4;
  return level < LEVEL_3 ? 1 : rows.length === 0 ? 2 : 3;
}

export function writeHead(w: ValueWriter, view: HeadView): ValueWriter {
  w.u8(versionOf(view)).varint(view.index).varint(view.timeMs).varint(view.lastTaskId).varint(view.lastNumber);
  w.varint(view.received.size);
  for (const [shardId, number] of view.received) w.varint(shardId).varint(number);
  writeVersions(w, view.written).varint(view.announced.size);
  for (const [replicaId, { index, versions }] of view.announced) {
    writeVersions(w.varint(replicaId).varint(index), versions);
  }
  if (versionOf(view) > 1) {
    w.varint(view.level).varint(view.holds.length);
    for (const hold of view.holds) writeHold(w, hold);
    w.varint(view.suspects.size);
    for (const [taskId, processId] of view.suspects) w.varint(taskId).varint(processId);
  }
  for (const { length } of [view.objects, view.answers, view.tasks, view.sent]) w.varint(length);
  if (versionOf(view) > 2) w.varint(view.rows.length);
  return versionOf(view) > 3 ? w.varint(view.givenUp.length) : w;
}

/** Also reads the numbers of the other parts. */
export function readHead(r: ValueReader): HeadView {
  const version = r.u8();
  if (version < 1 || version > 4) throw new MalformedError(`unknown version ${version} of a snapshot of objects`);
  return {
    index: r.varint(),
    timeMs: r.varint(),
    lastTaskId: r.varint(),
    lastNumber: r.varint(),
    received: new Map(r.items(() => [r.varint(), r.varint()])),
    written: readVersions(r),
    announced: new Map(r.items(() => [r.varint(), { index: r.varint(), versions: readVersions(r) }])),
    level: version > 1 ? r.varint() : FIRST_LEVEL,
    holds: version > 1 ? r.items(readHold) : [],
    suspects: new Map(version > 1 ? r.items(() => [r.varint(), r.varint()]) : []),
    objects: { length: r.varint() },
    answers: { length: r.varint() },
    tasks: { length: r.varint() },
    sent: { length: r.varint() },
    rows: { length: version > 2 ? r.varint() : 0 },
    givenUp: { length: version > 3 ? r.varint() : 0 },
  };
}

export function readRow(r: ValueReader): Entry<string> {
  return { prefix: r.text(), key: r.text(), value: r.latin1() };
}

export type SnapshotParts = Readonly<
  Record<"object" | "client" | "task" | "sent" | "row" | "givenUp", (reader: ValueReader, version: number) => void>
>;

/** Throws MalformedError if the stream is not a complete snapshot. */
export async function readSnapshot(
  source: SnapshotSource,
  signal: AbortSignal,
  { object, client, task, sent, row, givenUp }: SnapshotParts,
): Promise<SnapshotHead> {
  let head: HeadView | undefined;
  const sections = [object, client, task, sent, row, givenUp].map((read) => ({ read, left: 0 }));
  await readFrames(source, (r) => {
    signal.throwIfAborted();
    if (head === undefined) {
      head = readHead(r);
      const counts = [head.objects, head.answers, head.tasks, head.sent, head.rows, head.givenUp];
      for (const [at, section] of sections.entries()) section.left = counts[at]?.length ?? 0;
    } else {
      const section = sections.find(({ left }) => left > 0);
      if (section === undefined) throw new MalformedError("a snapshot of objects has bytes after its end");
      section.left -= 1;
      section.read(r, versionOf(head));
    }
    r.end();
  });
  if (head !== undefined && sections.every(({ left }) => left === 0)) return head;
  throw new MalformedError("a snapshot of objects is not complete");
}

async function readFrames(source: SnapshotSource, read: (frame: ValueReader) => void): Promise<void> {
  let pieces: Uint8Array[] = [];
  let have = 0;
  let need = HEAD_BYTES;
  for await (const chunk of source) {
    // The source may reuse its buffer.
    pieces.push(new Uint8Array(chunk));
    have += chunk.length;
    if (have < need) continue;
    const bytes = Buffer.concat(pieces);
    let at = 0;
    for (;;) {
      const left = bytes.length - at;
      need = left < HEAD_BYTES ? HEAD_BYTES : HEAD_BYTES + bytes.readUInt32LE(at);
      if (left < need) break;
      read(new ValueReader(bytes.subarray(at + HEAD_BYTES, at + need)));
      at += need;
    }
    pieces = [bytes.subarray(at)];
    have = bytes.length - at;
  }
  if (have > 0) throw new MalformedError("a snapshot of objects ends within a frame");
}
