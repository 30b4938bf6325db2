/**
 * A custom state machine that can be split, for simulated hosts. A command is "KEY VALUE", and appends the value to the key's
 * list. Its result is the new length of the list. The query "KEY" returns the list as JSON.
 */
import { text } from "node:stream/consumers";
import type { App, KeyFilter, Result, SmEntry, SnapshotSink, SnapshotSource } from "../../../nodehost/rsm/index.js";
import { type Files, readWholeFile } from "../../../shared/files/port.js";

/** With `files`, the state machines are on that disk. Otherwise they are of the kind "memory". */
export function journalApp(name: string, files?: Files): App {
  if (files === undefined) return { name, kind: "memory", create: () => new MemoryJournal() };
  return { name, kind: "onDisk", create: (_shardId, _replicaId, { dataDir }) => new DiskJournal(files, dataDir) };
}

class Journal {
  protected index = 0;
  #lists = new Map<string, readonly string[]>();

  protected apply({ index, cmd }: SmEntry): Result {
    const [key = "", value = ""] = Buffer.from(cmd).toString().split(" ");
    const list = [...(this.#lists.get(key) ?? []), value];
    this.#lists.set(key, list);
    this.index = index;
    return { value: list.length };
  }

  lookup(query: unknown): string {
    return JSON.stringify(this.#lists.get(this.keyOfQuery(query)) ?? []);
  }

  keyOfQuery(query: unknown): string {
    return Buffer.from(query as Uint8Array).toString();
  }

  changedKeys(cmd: Uint8Array): string[] {
    return Buffer.from(cmd).toString().split(" ", 1);
  }

  retain(keeps: KeyFilter): void {
    for (const key of this.#lists.keys()) if (!keeps(key)) this.#lists.delete(key);
  }

  async recoverFromSnapshot(source: SnapshotSource): Promise<void> {
    this.load(await text(source));
  }

  getHash(): string {
    return JSON.stringify([...this.#lists]);
  }

  close(): void {
    this.#lists.clear();
  }

  protected content(): Uint8Array {
    return Buffer.from(JSON.stringify([this.index, [...this.#lists]]));
  }

  protected load(content: string): void {
    const [index, lists] = JSON.parse(content);
    this.index = index;
    this.#lists = new Map(lists);
  }
}

class MemoryJournal extends Journal {
  update(entry: SmEntry): Result {
    return this.apply(entry);
  }

  saveSnapshot(sink: SnapshotSink): Promise<void> {
    return sink.write(this.content());
  }
}

/** Only `sync` writes, so a crash undoes everything since then, also `retain`. */
class DiskJournal extends Journal {
  readonly #files: Files;
  readonly #directory: string;

  constructor(files: Files, directory: string) {
    super();
    this.#files = files;
    this.#directory = directory;
  }

  async open(): Promise<number> {
    const path = `${this.#directory}/state`;
    if (await this.#files.exists(path)) this.load(Buffer.from(await readWholeFile(this.#files, path)).toString());
    return this.index;
  }

  update(entries: readonly SmEntry[]): Result[] {
    return entries.map((entry) => this.apply(entry));
  }

  async sync(): Promise<void> {
    const [content, temporary] = [this.content(), `${this.#directory}/state.new`];
    await this.#files.remove(temporary);
    const file = await this.#files.open(temporary, { create: true });
    try {
      await file.write(content, 0);
      await file.sync();
    } finally {
      await file.close();
    }
    await this.#files.rename(temporary, `${this.#directory}/state`);
    await this.#files.syncDirectory(this.#directory);
  }

  prepareSnapshot(): Uint8Array {
    return this.content();
  }

  saveSnapshot(prepared: unknown, sink: SnapshotSink): Promise<void> {
    return sink.write(prepared as Uint8Array);
  }
}
