/**
 * One group of the bare pipeline in one process, as its leader or as a follower: its blocks of commands, the durable
 * index of each process, and the state machine. It has no terms, votes or recovery.
 */
import { SlotStore } from "../load/slots.js";
import { ENTRY_HEAD } from "./frames.js";

/** Called with the result of one command. */
export type Settle = (value: number) => void;
interface Block {
  readonly last: number;
  readonly bytes: Buffer;
}

/** An entry in the form that the library passes to state machines. */
interface Entry {
  readonly index: number;
  readonly command: Uint8Array;
}
interface Result {
  readonly value: number;
}

export class Group {
  readonly id: number;
  readonly store: SlotStore;
  /** Uses objects for entries and results, like a state machine of the library. */
  readonly #objects: boolean;
  /** Last appended index, and commit index. */
  last = 0;
  committed = 0;
  applied = 0;
  /** Only on a leader: the durable index of this process and of both peers. */
  durable = 0;
  readonly acked = [0, 0, 0];
  /** Commit index that was last sent to the peers. */
  toldCommit = 0;
  #blocks: Block[] = [];
  #queue: Uint8Array[] = [];
  #queueSettle: Settle[] = [];
  #settle: Settle[] = [];
  #settled = 0;

  constructor(id: number, payloadBytes: number, objects: boolean) {
    this.id = id;
    this.store = new SlotStore(payloadBytes);
    this.#objects = objects;
  }

  propose(command: Uint8Array, settle: Settle): void {
    this.#queue.push(command);
    this.#queueSettle.push(settle);
  }

  get waiting(): boolean {
    return this.#queue.length > 0;
  }

  /** Bytes and number of the commands that wait. */
  measure(): { readonly bytes: number; readonly count: number } {
    let bytes = 0;
    for (const command of this.#queue) bytes += ENTRY_HEAD + command.length;
    return { bytes, count: this.#queue.length };
  }

  /** Packs the waiting commands as the next block, into `into` at `at`. */
  pack(into: Buffer, at: number): void {
    const from = at;
    let to = at;
    let client = 0;
    for (const command of this.#queue) {
      into.writeUInt32LE(command.length, to);
      into.writeUInt32LE(client++, to + 4);
      to += ENTRY_HEAD;
      if (command.length <= 32) for (let b = 0; b < command.length; b++) into[to + b] = command[b] ?? 0;
      else into.set(command, to);
      to += command.length;
    }
    this.add(into.subarray(from, to), this.#queue.length);
    for (const settle of this.#queueSettle) this.#settle.push(settle);
    this.#queue = [];
    this.#queueSettle = [];
  }

  add(bytes: Buffer, count: number): void {
    this.last += count;
    this.#blocks.push({ last: this.last, bytes });
  }

  /** Only on a leader: an index is committed when two of three processes have it on disk. */
  count(): void {
    const [a = 0, b = 0, c = 0] = this.acked;
    this.committed = Math.max(Math.min(a, b), Math.min(b, c), Math.min(a, c));
  }

  /** Applies whole blocks that are committed and on disk here; answers their clients. */
  apply(): void {
    const to = Math.min(this.committed, this.durable);
    let done = 0;
    for (const block of this.#blocks) {
      if (block.last > to) break;
      if (this.#objects) this.#applyObjects(block.bytes);
      else this.#applyPacked(block.bytes);
      this.applied = block.last;
      done += 1;
    }
    if (done > 0) this.#blocks.splice(0, done);
    if (this.#settled === this.#settle.length && this.#settled > 0) {
      this.#settle = [];
      this.#settled = 0;
    } else if (this.#settled > 4096) {
      this.#settle = this.#settle.slice(this.#settled);
      this.#settled = 0;
    }
  }

  #applyPacked(bytes: Buffer): void {
    for (let at = 0; at < bytes.length; ) {
      const length = bytes.readUInt32LE(at);
      const value = this.store.put(bytes, at + ENTRY_HEAD);
      at += ENTRY_HEAD + length;
      this.#answer(value);
    }
  }

  /** Answers are in log order. A follower has no clients. */
  #answer(value: number): void {
    const settle = this.#settle[this.#settled];
    if (settle === undefined) return;
    this.#settled += 1;
    settle(value);
  }

  #applyObjects(bytes: Buffer): void {
    const entries: Entry[] = [];
    let index = this.applied;
    for (let at = 0; at < bytes.length; ) {
      const length = bytes.readUInt32LE(at);
      index += 1;
      entries.push({ index, command: bytes.subarray(at + ENTRY_HEAD, at + ENTRY_HEAD + length) });
      at += ENTRY_HEAD + length;
    }
    const results = this.#update(entries);
    for (const result of results) this.#answer(result.value);
  }

  #update(entries: readonly Entry[]): Result[] {
    const results: Result[] = [];
    for (const entry of entries) results.push({ value: this.store.put(entry.command, 0) });
    return results;
  }
}
