/**
 * A module with machines for worker threads, like one of an application. ListMachine keeps its commands as its state.
 * Some commands do more: "boom" throws, "once" throws the first time only, "nonsense" returns an invalid result, "wait"
 * blocks until the gate opens that a lookup has set, "spin" computes for 4 ms, "exit" ends the thread ("wait-exit"
 * after the gate has opened), "hoard" fills the heap, "stray" throws an uncaught error when the gate opens.
 */
import { threadId } from "node:worker_threads";
import { kvApp, kvDiskApp } from "../../../nodehost/apps/index.js";
import { KvDiskMachine } from "../../../nodehost/apps/kv-disk/kv-disk-machine.js";
import type {
  ConcurrentStateMachine,
  MachinePlace,
  Result,
  SmEntry,
  SnapshotSink,
  SnapshotSource,
  StateMachine,
} from "../../../nodehost/rsm/index.js";
import { OpError } from "../../../shared/errors.js";

const SPIN_MS = 4;

function performCommand(cmd: string, gate: Int32Array): void {
  if (cmd === "boom") throw new RangeError("boom");
  if (cmd === "wait" || cmd === "wait-exit") Atomics.wait(gate, 0, 0);
  if (cmd === "exit" || cmd === "wait-exit") process.exit(3);
  if (cmd === "stray") setInterval(() => Atomics.load(gate, 0) !== 0 && JSON.parse("stray"), 1);
  if (cmd === "spin") for (const start = performance.now(); performance.now() - start < SPIN_MS;);
  if (cmd === "hoard") for (const all: number[][] = []; ;) all.push(new Array(100_000).fill(all.length));
}

export class ListMachine implements StateMachine {
  #list: string[] = [];
  #tried = false;
  readonly #reused = Buffer.alloc(4);
  #gate: Int32Array = new Int32Array(1);

  update({ index, cmd }: SmEntry): Result {
    const text = new TextDecoder().decode(cmd);
    performCommand(text, this.#gate);
    if (text === "once" && !this.#tried) {
      this.#tried = true;
      throw new Error("the first time");
    }
    this.#list.push(text);
    if (text === "nonsense") return { value: Number.NaN };
    return text === "data" ? { value: index, data: this.#reused.fill(`${index}`.padStart(4)) } : { value: index };
  }

  lookup(query: unknown): unknown {
    if (query instanceof Int32Array) this.#gate = query;
    if (query === "spin" || query === "wait") performCommand(query, this.#gate);
    if (typeof query === "number") return this.#reused.fill(query);
    if (query === "thread") return threadId;
    if (query === "function") return () => 0;
    if (query === "refuse") throw new OpError("DL_ERR_PAYLOAD_TOO_BIG", "a query of 6 letters");
    if (query === "exit") process.exit(4);
    if (query === "never") return new Promise(() => {});
    if (query === "throw") throw new TypeError("no such query");
    return query instanceof Uint8Array ? Buffer.from(query) : this.#list.join(" ");
  }

  saveSnapshot(sink: SnapshotSink): Promise<void> {
    return sink.write(new TextEncoder().encode(this.#list.join(" ")));
  }

  async recoverFromSnapshot(source: SnapshotSource): Promise<void> {
    const chunks: Uint8Array[] = [];
    for await (const chunk of source) chunks.push(chunk);
    const text = Buffer.concat(chunks).toString();
    this.#list = text === "" ? [] : text.split(" ");
  }

  close(): void {}

  getHash(): string {
    return this.#list.join(" ");
  }
}

/** The state is a number of bytes, written in chunks of 64 KiB. A lookup returns the number of bytes written so far. */
class BulkMachine implements ConcurrentStateMachine {
  #bytes = 0;
  #written = 0;

  update(entries: readonly SmEntry[]): readonly Result[] {
    for (const { cmd } of entries) this.#bytes += Number(new TextDecoder().decode(cmd));
    return entries.map(() => ({ value: this.#bytes }));
  }

  lookup(): unknown {
    return this.#written;
  }

  prepareSnapshot(): unknown {
    return this.#bytes;
  }

  async saveSnapshot(prepared: unknown, sink: SnapshotSink, signal: AbortSignal): Promise<void> {
    for (this.#written = 0; this.#written < Number(prepared); this.#written += 65_536) {
      signal.throwIfAborted();
      await sink.write(new Uint8Array(65_536).fill(this.#written / 65_536));
    }
  }

  async recoverFromSnapshot(source: SnapshotSource): Promise<void> {
    this.#bytes = 0;
    for await (const chunk of source) this.#bytes += chunk.length;
  }

  close(): void {}
}

export const create = (): StateMachine => new ListMachine();
export const createBulk = (): ConcurrentStateMachine => new BulkMachine();
export const createKv = kvApp().create;
export const createKvDisk = kvDiskApp().create;
export const createDamagedKvDisk = (_shardId: number, _replicaId: number, place: MachinePlace) =>
  Object.assign(new KvDiskMachine(place.dataDir), {
    verifyData: () => Promise.reject(new OpError("DL_ERR_LOGDB_CORRUPT", "record 7 is bad")),
  });
export const createNothing = (): object => ({ update: () => [] });
export const createNever = (): StateMachine => {
  throw new Error("no licence");
};
export const notAFactory = "text";
