/**
 * A custom on-disk state machine, as a user would write an event store: it appends each command to one file, and keeps
 * the position of each key's last command in memory. It imports only types, so that any build can run it.
 *
 * A command is a u32 key and a value. A record of the file is a u32 length, a u48 log index and the command.
 */
import { createReadStream, createWriteStream, readSync, statSync, writeSync } from "node:fs";
import { type FileHandle, open, rename } from "node:fs/promises";
import { join } from "node:path";
import { pipeline } from "node:stream/promises";
import type {
  App,
  OnDiskStateMachine,
  Result,
  SmEntry,
  SnapshotSink,
  SnapshotSource,
} from "../../../nodehost/index.js";

const HEAD_BYTES = 10;
const KEY_BYTES = 4;
/** The scan of the file lets the event loop run after this many records. */
const SCAN_STEP = 1_000;

export const app: App = {
  name: "events",
  kind: "onDisk",
  create: (_shardId, _replicaId, { dataDir }) => new EventStore(dataDir),
};

class EventStore implements OnDiskStateMachine {
  readonly #path: string;
  #file: FileHandle | undefined;
  #values = new Map<number, { readonly at: number; readonly length: number }>();
  #end = 0;

  constructor(directory: string) {
    this.#path = join(directory, "events");
  }

  /** Cuts off a record that a crash has left incomplete. */
  async open(): Promise<number> {
    const file = await open(this.#path, "a+");
    const { size } = statSync(this.#path);
    const head = Buffer.alloc(HEAD_BYTES + KEY_BYTES);
    let index = 0;
    [this.#file, this.#values, this.#end] = [file, new Map(), 0];
    for (let count = 1; readSync(file.fd, head, 0, head.length, this.#end) === head.length; count++) {
      const length = head.readUInt32LE(0);
      if (this.#end + HEAD_BYTES + length > size) break;
      index = head.readUIntLE(4, 6);
      this.#note(head.readUInt32LE(HEAD_BYTES), length);
      if (count % SCAN_STEP === 0) await new Promise(setImmediate);
    }
    await file.truncate(this.#end);
    return index;
  }

  update(entries: readonly SmEntry[]): Result[] {
    const records = entries.flatMap(({ index, cmd }) => {
      const head = Buffer.alloc(HEAD_BYTES);
      head.writeUInt32LE(cmd.length, 0);
      head.writeUIntLE(index, 4, 6);
      this.#note(Buffer.from(cmd.subarray(0, KEY_BYTES)).readUInt32LE(), cmd.length);
      return [head, cmd];
    });
    writeSync(this.#file?.fd ?? -1, Buffer.concat(records));
    return entries.map(() => ({ value: 1 }));
  }

  lookup(key: unknown): Uint8Array {
    const { at = 0, length = 0 } = this.#values.get(Buffer.from(key as Uint8Array).readUInt32LE()) ?? {};
    const value = Buffer.alloc(length);
    readSync(this.#file?.fd ?? -1, value, 0, length, at);
    return value;
  }

  async sync(): Promise<void> {
    await this.#file?.datasync();
  }

  prepareSnapshot(): number {
    return this.#end;
  }

  async saveSnapshot(end: unknown, sink: SnapshotSink, signal: AbortSignal): Promise<void> {
    if (end === 0) return;
    for await (const chunk of createReadStream(this.#path, { end: Number(end) - 1, signal })) await sink.write(chunk);
  }

  async recoverFromSnapshot(source: SnapshotSource, signal: AbortSignal): Promise<void> {
    const copies = async function* (): AsyncGenerator<Buffer> {
      for await (const chunk of source) yield Buffer.from(chunk);
    };
    await pipeline(copies, createWriteStream(`${this.#path}.new`, { flush: true }), { signal });
    await rename(`${this.#path}.new`, this.#path);
    await this.close();
    await this.open();
  }

  async close(): Promise<void> {
    await this.#file?.close();
  }

  #note(key: number, length: number): void {
    this.#values.set(key, { at: this.#end + HEAD_BYTES + KEY_BYTES, length: length - KEY_BYTES });
    this.#end += HEAD_BYTES + length;
  }
}
