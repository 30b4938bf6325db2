/**
 * Creates the first snapshot of a split's child from the snapshot of its parent, in one pass and without a host. That is
 * the parent's state at the entry `prepare`, and child-changes.ts later adds the rest. Below feature level 12 it is the
 * state of the sealed parent, and the child is complete.
 *
 * A child gets everything except what is known to belong to its sibling. So it gets the data of the objects in its own
 * hash slots, and a copy of all data that belongs to no object: clients' stored answers, counters, the last message
 * number of each sender, rows that an import has uploaded ahead ("staged"), and rows that wait for removal ("garbage").
 *
 * Invariants:
 * - Every replica of the parent produces the same result, apart from the order of objects and rows, no matter which
 *   entries it has applied since the seal.
 * - Memory holds only one chunk of the snapshot, and one bit for each id that belongs to the sibling. These are the ids
 *   of collections, and the incarnations of objects (the ids under which their timers are stored).
 */
import { MalformedError } from "../../../shared/codec/bytes.js";
import { hashKeyToSlot } from "../../../shared/codec/slots.js";
import { OpError } from "../../../shared/errors.js";
import { readObjectMessage } from "../../../shared/objects/message.js";
import { ValueReader, ValueWriter } from "../../../shared/objects/value.js";
import type { StepScheduler } from "../../../shared/scheduling/sliced.js";
import { shardSupports } from "../../../shared/types/features.js";
import {
  childIndexOf,
  isPreparingSplit,
  isSealedForSplit,
  NEVER_SPLIT,
  SplitPhase,
  toInheritedReplicaId,
} from "../state/formats/split.js";
import { isEffect } from "../state/formats/task.js";
import {
  EMPTY_FRAME,
  SNAPSHOT_SECTIONS,
  SnapshotFrameParser,
  type SnapshotHead,
  type SnapshotHeadWithCounts,
  type SnapshotSection,
  UNKNOWN_FRAME_COUNT,
  writeSnapshotHead,
} from "../state/snapshot.js";
import { readObjectKeyOfOneCallClient } from "../state/stores/stored-answers.js";
import { readTask, type Task, writeTask } from "../state/stores/task-store.js";
import type { ChildRows, HasSlot } from "./child-rows.js";

type Chunks = AsyncIterable<Uint8Array>;
type Counts = Pick<SnapshotHeadWithCounts, SnapshotSection>;

/** The amount of input that takes about a millisecond to process. */
const STEP_BYTES = 64 * 1024;

/** Tells `deriveChildSnapshot` which child's snapshot to create. */
export interface ChildSnapshotOptions {
  readonly splitId: number;
  /** A new instance for the child's hash slots. */
  readonly rows: ChildRows;
  readonly nextStep?: StepScheduler;
}

/**
 * Converts the snapshot of a split's parent into that of a child, which starts frozen (its calls wait) under the same split
 * id. Throws DL_ERR_INVALID_OPERATION before the first byte unless it is the snapshot from which all replicas make the
 * children of that split, and MalformedError for an invalid snapshot.
 */
export async function* deriveChildSnapshot(payload: Chunks, options: ChildSnapshotOptions): Chunks {
  const child = new ChildSnapshot(options);
  const frames = new SnapshotFrameParser(child);
  let unpaused = 0;
  for await (const chunk of payload) {
    for (let at = 0; at < chunk.length; at += STEP_BYTES) {
      const slice = chunk.subarray(at, at + STEP_BYTES);
      frames.add(slice);
      unpaused += slice.length;
      if (unpaused < STEP_BYTES) continue;
      unpaused = 0;
      const bytes = child.take();
      if (bytes.length > 0) yield bytes;
      await options.nextStep?.();
    }
  }
  frames.end();
  child.enter(SNAPSHOT_SECTIONS.length);
  yield child.take();
}

/** Returns the head of a child's snapshot, without the counts of its frames. */
export function childHeadOf(parent: SnapshotHead, awaitedPart: number): SnapshotHeadWithCounts {
  const { splitId, phase, sealedLevel } = parent.split;
  const [index, level] = [childIndexOf(parent.split), phase === SplitPhase.Sealed ? sealedLevel : parent.level];
  const announced = new Map([...parent.split.announced].map(([id, one]) => [toInheritedReplicaId(id), one]));
  const split = { ...NEVER_SPLIT, splitId, phase: SplitPhase.Born, awaitedPart };
  const counts = Object.fromEntries(SNAPSHOT_SECTIONS.map((section) => [section, UNKNOWN_FRAME_COUNT])) as Counts;
  return { ...parent, ...counts, index, level, announced, holds: [], split };
}

/** True if the child gets the stored answers of the client whose frame `r` reads. */
export function keepsClient(r: ValueReader, has: HasSlot): boolean {
  const key = readObjectKeyOfOneCallClient(r);
  return key === undefined || has(hashKeyToSlot(key));
}

/** Returns a task as the child stores it, or undefined if it belongs to the sibling. */
export function inheritedTaskOf(task: Task, has: HasSlot): Task | undefined {
  if (!has(hashKeyToSlot(task.key))) return undefined;
  return isEffect(task) && task.runner !== 0 ? { ...task, runner: toInheritedReplicaId(task.runner) } : task;
}

class ChildSnapshot {
  readonly #splitId: number;
  readonly #rows: ChildRows;
  readonly #writer = new ValueWriter();
  readonly #pieces: Uint8Array[] = [];
  /**
   * The current input buffer. `#keptFrom` and `#keptTo` mark a run of frames in this buffer. The child shard keeps
   * these frames, but they are not yet added to `#pieces`.
   */
  #input: Buffer = Buffer.alloc(0);
  #reader = new ValueReader(this.#input);
  #keptFrom = 0;
  #keptTo = 0;
  /** The index in `SNAPSHOT_SECTIONS` of the section that is being written. */
  #section = 0;
  #dividesAnswers = false;
  /** A prepared child gets the stored answers and the effects that were given up later, all at once. */
  #isPrepared = false;

  constructor({ splitId, rows }: ChildSnapshotOptions) {
    this.#splitId = splitId;
    this.#rows = rows;
  }

  take(): Uint8Array {
    this.#flush();
    return Buffer.concat(this.#pieces.splice(0));
  }

  onHead(parent: SnapshotHeadWithCounts): void {
    const [splitId, { split, index }] = [this.#splitId, parent];
    this.#isPrepared = isPreparingSplit(split, splitId) && index === split.preparedIndex;
    if (!this.#isPrepared && !(isSealedForSplit(split, splitId) && split.preparedIndex === 0))
      throw new OpError("DL_ERR_INVALID_OPERATION", `this replica does not have the state for split ${splitId}`);
    const head = childHeadOf(parent, Number(this.#isPrepared));
    this.#dividesAnswers = shardSupports(head.level, "dividedAnswers");
    this.#write((w) => writeSnapshotHead(w, head));
  }

  /**
   * Copies a frame (one item of a snapshot section) if it belongs to the child. This runs for every object and row, so
   * it avoids allocating memory for most of them.
   */
  onFrame(section: SnapshotSection, bytes: Buffer, start: number, end: number): void {
    if (section !== SNAPSHOT_SECTIONS[this.#section]) this.enter(SNAPSHOT_SECTIONS.indexOf(section));
    if (bytes !== this.#input) {
      this.#flush();
      this.#input = bytes;
      this.#reader = new ValueReader(bytes);
      this.#keptFrom = this.#keptTo = 0;
    }
    this.#reader.seek(start);
    const isKept = this.#keeps(section, end);
    if (this.#reader.offset > end) throw new MalformedError(`a frame of ${section} ends too early`);
    if (!isKept) return;
    if (this.#keptTo !== start - EMPTY_FRAME.length) {
      this.#flush();
      this.#keptFrom = start - EMPTY_FRAME.length;
    }
    this.#keptTo = end;
  }

  #flush(): void {
    if (this.#keptFrom < this.#keptTo) this.#pieces.push(this.#input.subarray(this.#keptFrom, this.#keptTo));
    this.#keptFrom = this.#keptTo;
  }

  /** Ends all sections whose index in `SNAPSHOT_SECTIONS` is below `position`. */
  enter(position: number): void {
    this.#flush();
    for (; this.#section < position; this.#section++) {
      for (const { prefix, key, value } of SNAPSHOT_SECTIONS[this.#section] === "rows" ? this.#rows.totals() : [])
        if (value !== undefined) this.#write((w) => w.text(prefix).text(key).blob(value));
      this.#pieces.push(EMPTY_FRAME);
    }
  }

  #keeps(section: SnapshotSection, end: number): boolean {
    const r = this.#reader;
    switch (section) {
      case "objects":
        return this.#rows.keepsObject(r, this.#input, end);
      case "answers":
        return !this.#isPrepared && (!this.#dividesAnswers || keepsClient(r, this.#rows.has));
      case "tasks":
        return this.#keepsTask(readTask(new ValueReader(this.#input.subarray(r.offset, end))));
      case "sent":
        if (this.#isPrepared) return false;
        throw new MalformedError("a sealed shard has a message in its outbox");
      case "rows":
        return this.#rows.keepsRow(r);
      case "givenUp":
        r.varint();
        r.varint();
        return !this.#isPrepared && this.#rows.has(hashKeyToSlot(readObjectMessage(r).key));
    }
  }

  #keepsTask(task: Task): boolean {
    const inherited = inheritedTaskOf(task, this.#rows.has);
    if (inherited !== undefined && inherited !== task) this.#write((w) => writeTask(w, inherited));
    return inherited === task;
  }

  #write(content: (w: ValueWriter) => unknown): void {
    this.#flush();
    const w = this.#writer.begin("a frame");
    const start = w.beginFrame();
    content(w);
    w.endFrame(start);
    this.#pieces.push(new Uint8Array(w.since(0)));
  }
}
