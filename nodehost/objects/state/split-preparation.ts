/**
 * While its shard prepares a split, a replica keeps the state at the entry `prepare`, and notes the keys that change afterwards.
 * Neither is replicated. A replica that loses them, through a restart or a restore, can no
 * longer make or complete children, and the split is aborted if it is asked to.
 */
import type { SnapshotStateView } from "./snapshot.js";
import type { ShardTables } from "./stores/shard-data.js";
import type { Task } from "./stores/task-store.js";

/** For each prefix and key that has changed, something about its value at the entry `prepare`. */
type Earlier<Value> = Map<string, Map<string, Value>>;

export class SplitPreparation {
  /** The earlier type version of each changed object, or 0 if it did not exist. */
  readonly objects: Earlier<number> = new Map();
  /** The earlier value of each changed row, or undefined if it did not exist. */
  readonly rows: Earlier<string | undefined> = new Map();
  /** The earlier tasks. A task is never changed in place. */
  readonly tasks: readonly Task[];
  readonly #tables: ShardTables;
  #view: SnapshotStateView | undefined;

  constructor(tables: ShardTables, view: SnapshotStateView) {
    this.#tables = tables;
    this.#view = view;
    this.tasks = view.tasks;
    const { objects, rows } = tables;
    objects.beforeChange = noteIn(this.objects, (type, key) => objects.get(type, key)?.version ?? 0);
    rows.beforeChange = noteIn(this.rows, (prefix, key) => rows.get(prefix, key));
  }

  /** Returns the state at the entry `prepare`, but only once. The caller must close it. */
  takeView(): SnapshotStateView | undefined {
    const view = this.#view;
    this.#view = undefined;
    return view;
  }

  stopNoting(): void {
    this.#tables.objects.beforeChange = this.#tables.rows.beforeChange = undefined;
  }
}

function noteIn<Value>(earlier: Earlier<Value>, read: (prefix: string, key: string) => Value) {
  return (prefix: string, key: string): void => {
    const keys = earlier.getOrInsertComputed(prefix, () => new Map());
    if (!keys.has(key)) keys.set(key, read(prefix, key));
  };
}
