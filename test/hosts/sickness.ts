/** Makes the state machines of one simulated host hang, or slow, while the host itself works. */
import type { App, Result, SmEntry } from "../../nodehost/rsm/index.js";
import { type Env, pause } from "../../shared/env/env.js";

export class Sickness {
  /** Time that each update takes; Infinity: it hangs until `cure`. */
  updateMs = 0;
  /** Updates with such a command hang. */
  hangsOn: ((command: Uint8Array) => boolean) | undefined;
  /** Number of machines that were created. */
  created = 0;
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

  /** Hanging updates go on. */
  cure(): void {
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

  /** While the host is well, the machines behave exactly like those of `app`, so that seeds keep their histories. */
  infect(app: App): App {
    if (app.kind === "memory") throw new TypeError("only machines that take batches are supported");
    if (app.kind === "onDisk") {
      const { name, kind } = app;
      return { name, kind, create: (shardId, id, place) => this.#infected(app.create(shardId, id, place), shardId) };
    }
    const create: typeof app.create = (shardId, id) => this.#infected(app.create(shardId, id), shardId);
    return { ...app, create };
  }

  #infected<M extends Updating>(machine: M | Promise<M>, shardId: number): M {
    if (machine instanceof Promise) throw new TypeError("only machines that are created at once are supported");
    const update = machine.update.bind(machine);
    this.created += 1;
    this.#hanging.delete(shardId);
    machine.update = (entries) => this.#delayOf(shardId, entries)?.then(() => update(entries)) ?? update(entries);
    return machine;
  }

  #delayOf(shardId: number, entries: readonly SmEntry[]): Promise<void> | undefined {
    const hangs = this.updateMs === Number.POSITIVE_INFINITY || entries.some(({ cmd }) => this.hangsOn?.(cmd));
    if (!hangs) return this.updateMs === 0 ? undefined : pause(this.#timers, this.updateMs);
    return new Promise((resume) => this.#hanging.set(shardId, { index: entries.at(-1)?.index ?? 0, resume }));
  }
}

interface Updating {
  update(entries: readonly SmEntry[]): readonly Result[] | Promise<readonly Result[]>;
}
