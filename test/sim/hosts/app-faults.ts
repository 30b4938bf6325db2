/** Makes the state machines of one simulated host hang, slow or damaged, while the host itself works. */
import type { App, Result, SmEntry, SnapshotFiles, SnapshotSink, SnapshotSource } from "../../../nodehost/rsm/index.js";
import { type Env, pause } from "../../../shared/env/env.js";
import { OpError } from "../../../shared/errors.js";

export class AppFaults {
  /** Time that each update takes; Infinity: it hangs until `clear`. */
  updateMs = 0;
  /** Called at each restore. Returns how much longer the restore takes, after the snapshot has been read. */
  restoreMs = (): number => 0;
  /** By shard, a function that is called at its next restore, and adds to `restoreMs`. */
  readonly nextRestore = new Map<number, () => number>();
  /** Updates with such a command hang. */
  hangsOn: ((command: Uint8Array) => boolean) | undefined;
  /** Number of machines that were created. */
  created = 0;
  /** By shard, the id of the replica that was started last, and of the one that is damaged. */
  readonly #started = new Map<number, number>();
  readonly #damaged = new Map<number, number>();
  readonly #timers: Env["timers"];
  /** The hanging updates by shard, with the index of their last entry. */
  readonly #hanging = new Map<number, { readonly index: number; readonly resume: () => void }>();

  constructor(timers: Env["timers"]) {
    this.#timers = timers;
  }

  /** The entry at which the newest machine of the shard hangs. */
  hangsAt(shardId: number): number | undefined {
    return this.#hanging.get(shardId)?.index;
  }

  /**
   * Permanently damages the data of the shard's replica on this host: reads and snapshots of its machine fail, also
   * after restarts and `clear`. A new replica of the shard on this host is healthy.
   */
  damage(shardId: number): void {
    const replicaId = this.#started.get(shardId);
    if (replicaId !== undefined) this.#damaged.set(shardId, replicaId);
  }

  /** The replica of the shard that was damaged here, even if it has been removed since. */
  damagedReplica(shardId: number): number | undefined {
    return this.#damaged.get(shardId);
  }

  /** Hanging updates continue. */
  clear(): void {
    const hanging = [...this.#hanging.values()];
    this.processEnded();
    for (const { resume } of hanging) resume();
  }

  /** Later updates are normal, and hanging ones never end. */
  processEnded(): void {
    this.updateMs = 0;
    this.hangsOn = undefined;
    this.#hanging.clear();
  }

  /** While the host is healthy, the machines behave exactly like those of `app`, so that seeds keep their histories. */
  wrap(app: App): App {
    if (app.kind === "memory") throw new TypeError("only machines that take batches are supported");
    if (app.kind === "onDisk") {
      const { name, kind } = app;
      return {
        name,
        kind,
        create: (shardId, id, place) => this.#wrapMachine(app.create(shardId, id, place), shardId, id),
      };
    }
    const create: typeof app.create = (shardId, id) => this.#wrapMachine(app.create(shardId, id), shardId, id);
    return { ...app, create };
  }

  #wrapMachine<M extends Updating>(machine: M | Promise<M>, shardId: number, replicaId: number): M {
    if (machine instanceof Promise) throw new TypeError("only machines that are created synchronously are supported");
    const update = machine.update.bind(machine);
    this.created += 1;
    this.#hanging.delete(shardId);
    this.nextRestore.delete(shardId);
    machine.update = (entries) => this.#delayOf(shardId, entries)?.then(() => update(entries)) ?? update(entries);
    const recover = machine.recoverFromSnapshot.bind(machine);
    machine.recoverFromSnapshot = (source, signal, ...rest) => {
      const restoreMs = this.restoreMs() + (this.nextRestore.get(shardId)?.() ?? 0);
      this.nextRestore.delete(shardId);
      const recovered = recover(source, signal, ...rest);
      return restoreMs === 0 ? recovered : recovered.then(() => pause(this.#timers, restoreMs, signal));
    };
    this.#started.set(shardId, replicaId);
    this.#makeDamageable(machine, () => this.#damaged.get(shardId) === replicaId);
    return machine;
  }

  #makeDamageable(machine: Updating, isDamaged: () => boolean): void {
    const damage = (): OpError => new OpError("DL_ERR_LOGDB_CORRUPT", "a simulated record does not have its checksum");
    const lookup = machine.lookup.bind(machine);
    const save = machine.saveSnapshot.bind(machine);
    machine.lookup = (query) => {
      if (isDamaged()) throw damage();
      return lookup(query);
    };
    // The machine must get its prepared state back, so the failure comes from its sink.
    machine.saveSnapshot = (prepared, sink, ...rest) =>
      save(prepared, isDamaged() ? { write: () => Promise.reject(damage()) } : sink, ...rest);
  }

  #delayOf(shardId: number, entries: readonly SmEntry[]): Promise<void> | undefined {
    const hangs = this.updateMs === Number.POSITIVE_INFINITY || entries.some(({ cmd }) => this.hangsOn?.(cmd));
    if (!hangs) return this.updateMs === 0 ? undefined : pause(this.#timers, this.updateMs);
    return new Promise((resume) => this.#hanging.set(shardId, { index: entries.at(-1)?.index ?? 0, resume }));
  }
}

interface Updating {
  update(entries: readonly SmEntry[]): readonly Result[] | Promise<readonly Result[]>;
  lookup(query: unknown): unknown;
  saveSnapshot(prepared: unknown, sink: SnapshotSink, signal: AbortSignal, files: SnapshotFiles): Promise<void>;
  recoverFromSnapshot(source: SnapshotSource, signal: AbortSignal, ...rest: unknown[]): Promise<void>;
}
