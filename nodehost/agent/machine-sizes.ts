/**
 * Caches the sizes of on-disk state machines for reports. Only a few sizes are read from the disk at a time, in
 * rotation.
 */

import type { MachineDirectories } from "../datadir/machine-directories.js";
import type { ReplicaKey } from "../logdb/port.js";

const MACHINES_PER_REFRESH = 8;

/** Caches how much disk space each on-disk state machine of this host uses. */
export class MachineSizes {
  readonly #directories: Pick<MachineDirectories, "sizeBytes">;
  /** The cached size of each state machine. The order of the map is the order in which `refresh` reads them next. */
  readonly #sizes = new Map<string, { readonly key: ReplicaKey; readonly sizeBytes: number }>();

  constructor(directories: Pick<MachineDirectories, "sizeBytes">) {
    this.#directories = directories;
  }

  /** The cached size; 0 until `refresh` has read it. The first call adds the state machine to the rotation. */
  of({ shardId, replicaId }: ReplicaKey): number {
    const name = `${shardId}-${replicaId}`;
    const known = this.#sizes.get(name);
    if (known === undefined) this.#sizes.set(name, { key: { shardId, replicaId }, sizeBytes: 0 });
    return known?.sizeBytes ?? 0;
  }

  /**
   * Reads the few least recently updated sizes from the disk again. A state machine whose size cannot be read is
   * dropped from the cache until `of` asks for it again.
   */
  async refresh(): Promise<void> {
    for (const [name, { key }] of [...this.#sizes].slice(0, MACHINES_PER_REFRESH)) {
      const sizeBytes = await this.#directories.sizeBytes(key).catch(() => 0);
      this.#sizes.delete(name);
      if (sizeBytes > 0) this.#sizes.set(name, { key, sizeBytes });
    }
  }
}
