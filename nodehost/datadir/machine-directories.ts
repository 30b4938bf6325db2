/**
 * Directories of on-disk state machines: <dataDir>/machines/<shardId>-<replicaId>.
 *
 * Invariant: a directory is removed only after the log has recorded its replica as removed. After a crash in between,
 * the next start removes the directory.
 */
import * as path from "node:path";
import { systemErrorCode } from "../../shared/errors.js";
import type { Files } from "../../shared/files/port.js";
import type { ReplicaKey } from "../logdb/port.js";
import { type MachinePlace, replicaDirectoryName } from "../rsm/index.js";

/** Creates, measures and removes the directories of a host's on-disk state machines. */
export class MachineDirectories {
  readonly #files: Files;
  readonly #directory: string;

  constructor(files: Files, dataDir: string) {
    this.#files = files;
    this.#directory = path.join(dataDir, "machines");
  }

  /** Creates the replica's directory if it is missing. */
  async prepare(key: ReplicaKey): Promise<MachinePlace> {
    const dataDir = this.#pathOf(key);
    await this.#files.makeDirectory(dataDir);
    return { dataDir };
  }

  async remove(key: ReplicaKey): Promise<void> {
    const dataDir = this.#pathOf(key);
    if (!(await this.#files.exists(dataDir))) return;
    await this.#files.remove(dataDir);
    await this.#files.syncDirectory(this.#directory);
  }

  /** Size of the files in the replica's directory and its subdirectories. */
  sizeBytes(key: ReplicaKey): Promise<number> {
    return this.#bytesIn(this.#pathOf(key));
  }

  async #bytesIn(place: string): Promise<number> {
    const names = await this.#files.list(place).catch((error: unknown) => {
      if (systemErrorCode(error) !== "ENOTDIR") throw error;
    });
    if (names === undefined) {
      const file = await this.#files.open(place, { readOnly: true });
      return file.size().finally(() => file.close());
    }
    let sum = 0;
    for (const name of names) sum += await this.#bytesIn(path.join(place, name));
    return sum;
  }

  /** Removes the directories of removed replicas, if a crash has left those directories behind. Called at start. */
  async removeOrphans(removed: readonly ReplicaKey[]): Promise<void> {
    const names = new Set(await this.#files.list(this.#directory));
    if (names.size === 0) return;
    for (const key of removed) if (names.has(nameOf(key))) await this.remove(key);
  }

  #pathOf(key: ReplicaKey): string {
    return path.join(this.#directory, nameOf(key));
  }
}

function nameOf({ shardId, replicaId }: ReplicaKey): string {
  return replicaDirectoryName(shardId, replicaId);
}
