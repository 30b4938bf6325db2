/** A memory machine for tests that keeps part of its state in a file on a simulated disk. */
import assert from "node:assert/strict";
import type {
  SnapshotFileInfo,
  SnapshotFiles,
  SnapshotSink,
  SnapshotSource,
  StateMachine,
} from "../../../nodehost/rsm/state-machine.js";
import type { SimDisk } from "../../../nodehost/testkit/files/sim-disk.js";
import { readWholeFile } from "../../../shared/files/port.js";
import { textOf } from "./rsm-kit.js";

export async function put(disk: SimDisk, path: string, bytes: Uint8Array): Promise<void> {
  await disk.makeDirectory(path.slice(0, path.lastIndexOf("/")));
  await disk.remove(path);
  const handle = await disk.open(path, { create: true });
  await handle.write(bytes, 0);
  await handle.close();
}

/** Keeps the commands with an even index in a file. */
export class FilingMachine implements StateMachine {
  protected readonly disk: SimDisk;
  readonly #directory: string;
  protected text = "";
  protected filed = "";

  constructor(disk: SimDisk, directory: string) {
    this.disk = disk;
    this.#directory = directory;
  }

  update({ index, cmd }: { readonly index: number; readonly cmd: Uint8Array }): { value: number } {
    const text = new TextDecoder().decode(cmd);
    if (index % 2 === 0) this.filed += text;
    else this.text += text;
    return { value: index };
  }

  lookup(): string {
    return `${this.text}/${this.filed}`;
  }

  async saveSnapshot(sink: SnapshotSink, _signal: AbortSignal, files: SnapshotFiles): Promise<void> {
    await put(this.disk, `${this.#directory}/filed`, Buffer.from(this.filed));
    await files.addFile(1, `${this.#directory}/filed`, Buffer.from("filed"));
    await sink.write(Buffer.from(this.text));
  }

  async recoverFromSnapshot(
    source: SnapshotSource,
    _signal: AbortSignal,
    files: readonly SnapshotFileInfo[],
  ): Promise<void> {
    this.text = await textOf(source);
    const [filed] = files;
    assert.equal(Buffer.from(filed?.metadata ?? []).toString(), "filed");
    this.filed = Buffer.from(await readWholeFile(this.disk, filed?.path ?? "")).toString();
  }

  close(): void {}

  getHash(): string {
    return this.lookup();
  }
}
