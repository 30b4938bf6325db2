/**
 * Rehearses a release: checks the stored data of object shards against new code, by streaming their snapshots through
 * data-checker.ts without a host.
 *
 * Invariant: memory does not grow with the data. A row or timer identifies its owner (an object) only by a number, and
 * comes after all objects in a snapshot. To check rows and timers, a pass over the snapshot must therefore remember
 * their owners. Each pass remembers only as many owners as fit into a budget, so a larger shard takes more passes.
 */
import { createContext, Script } from "node:vm";
import { LIMITS } from "../../../shared/limits.js";
import type { ObjectDefinition } from "../../../shared/objects/define.js";
import { decodeRowKey, decodeSortableNumber, SORTABLE_NUMBER_CHARS } from "../../../shared/objects/order.js";
import { readSentMessageFrame } from "../state/formats/sent-message.js";
import { fallbackTypeVersionOf, readObject, type StoredObject } from "../state/formats/stored-object.js";
import { EXPIRY_TIMER_LABEL, TaskKind } from "../state/formats/task.js";
import { readRow } from "../state/snapshot.js";
import { readTask } from "../state/stores/task-store.js";
import { readTimer, TIMER_ROW_PREFIX } from "../state/stores/timer-rows.js";
import { readSnapshotSections } from "../transfers/backup.js";
import { DataChecker, type StoredCollectionRef } from "./data-checker.js";
import type { StoredDataFinding } from "./findings.js";

/** The memory budget of one pass over a snapshot for remembering owners: the objects that own rows and timers. */
const OWNERS_BYTES = 64 * 1024 * 1024;
/** The memory that each owner needs besides its strings. */
const OWNER_BYTES = 200;
/**
 * The checks run in batches that each take about this long. A whole batch shares one `node:vm` timeout, because each
 * timeout starts a thread.
 */
const SLICE_MS = 100;
const NOT_STORED = { id: 0, dueMs: 0, failures: 0, error: "" };

/**
 * The result of rehearsing a new release of the application (`ReleaseCheck`): how many stored items were checked
 * against the new code, and what was found.
 */
export interface ReleaseDataCheckReport {
  /** `work` counts alarms, timers, messages, replies, effects and their results. */
  readonly checked: Readonly<DataChecker["checked"]>;
  readonly migrated: Readonly<DataChecker["migrated"]>;
  readonly failures: number;
  readonly warnings: number;
  /** False if the rehearsal ended because a function hung. */
  readonly isComplete: boolean;
  readonly findings: readonly StoredDataFinding[];
  /** Failures and warnings beyond the limit of findings. */
  readonly unlisted: number;
}

/** The clock, progress callback and limits of a `ReleaseCheck`. */
export interface ReleaseCheckOptions {
  /** Real time in milliseconds, from any origin. */
  readonly now: () => number;
  /** Called after each piece of a snapshot. */
  readonly onProgress?: (checked: ReleaseDataCheckReport["checked"]) => void;
  readonly ownersBytes?: number;
  /** Time after which a function counts as hanging. */
  readonly limitMs?: number;
}

/** The owners that one pass over a snapshot remembers. The pass reads the rows and timers of these objects. */
class Owners {
  readonly collections = new Map<number, StoredCollectionRef>();
  readonly incarnations = new Set<number>();
  /**
   * Position, among the snapshot's objects, of the first object that did not fit into the memory budget. The next pass
   * begins there. Undefined while all objects fit.
   */
  next: number | undefined;
  readonly #first: number;
  #position = -1;
  #bytesLeft: number;

  constructor(first: number, bytes: number) {
    this.#first = first;
    this.#bytesLeft = bytes;
  }

  offer(stored: StoredObject): void {
    this.#position += 1;
    const { type, key, refs } = stored;
    if (this.#position < this.#first || refs === undefined) return;
    const heads = refs.collections.filter(({ size }) => size > 0);
    if (heads.length === 0 && refs.incarnation === 0) return;
    if (this.#bytesLeft <= 0) {
      this.next ??= this.#position;
      return;
    }
    this.incarnations.add(refs.incarnation);
    for (const { id, name } of heads)
      this.collections.set(id, { type, key, name, baseVersion: fallbackTypeVersionOf(stored) });
    this.#bytesLeft -= OWNER_BYTES / 4 + heads.length * (OWNER_BYTES + 2 * key.length);
  }
}

/** Checks the stored data in the snapshots of object shards against the code of a new release, without a host. */
export class ReleaseCheck {
  readonly #checks: DataChecker;
  readonly #options: ReleaseCheckOptions;
  readonly #guard = { script: new Script("slice()"), context: createContext({}) };
  /** The pending checks of the chunk that was read last. */
  #waiting: (() => void)[] = [];
  #hangs = false;

  constructor(definitions: ReadonlyMap<string, ObjectDefinition>, options: ReleaseCheckOptions) {
    this.#checks = new DataChecker(definitions);
    this.#options = options;
  }

  get report(): ReleaseDataCheckReport {
    const { checked, migrated, findings } = this.#checks;
    const { failures, warnings, unlisted } = findings;
    return { checked, migrated, failures, warnings, isComplete: !this.#hangs, findings: findings.list(), unlisted };
  }

  /**
   * Checks everything in one shard, unless an application function has hung. Each call of `payload` must read the
   * shard's snapshot from the start, because the check may need several passes. Throws MalformedError.
   */
  async shard(payload: () => AsyncIterable<Uint8Array>): Promise<void> {
    for (let first: number | undefined = 0; first !== undefined && !this.#hangs;) {
      const owners: Owners = new Owners(first, this.#options.ownersBytes ?? OWNERS_BYTES);
      try {
        await this.#pass(payload(), owners, first === 0);
      } catch (error) {
        if (!this.#hangs) throw error;
      }
      first = owners.next;
    }
  }

  async #pass(payload: AsyncIterable<Uint8Array>, owners: Owners, isFirst: boolean): Promise<void> {
    const checks = this.#checks;
    await readSnapshotSections(this.#paced(payload), {
      head: ({ shapes }) => {
        checks.shapes = shapes;
      },
      object: (r) => {
        const stored = readObject(r, String);
        owners.offer(stored);
        if (isFirst) this.#waiting.push(() => checks.object(stored));
      },
      task: (r) => {
        const task = readTask(r);
        if (isFirst) this.#waiting.push(() => checks.task(task));
      },
      sent: (r) => {
        const message = readSentMessageFrame(r);
        if (isFirst) this.#waiting.push(() => checks.task({ ...message, ...NOT_STORED }));
      },
      row: (r) => this.#row(readRow(r), owners),
    });
  }

  /**
   * Queues the check of a row or timer. The check is skipped if the row's collection or the timer's object is not in
   * `owners`. Then either another pass over the snapshot checks the item, or no object owns it, as with the rows of a
   * cleared collection that wait to be removed.
   */
  #row({ prefix, key, value }: ReturnType<typeof readRow>, owners: Owners): void {
    const owner = prefix === "rows" ? owners.collections.get(decodeSortableNumber(key, 0)) : undefined;
    if (owner !== undefined) {
      this.#waiting.push(() => this.#checks.row(owner, decodeRowKey(key.slice(SORTABLE_NUMBER_CHARS)), value));
    } else if (prefix === TIMER_ROW_PREFIX && owners.incarnations.has(decodeSortableNumber(key, 0))) {
      const timer = readTimer(key, value);
      const kind = timer.label === EXPIRY_TIMER_LABEL ? TaskKind.Expiry : TaskKind.Timer;
      this.#waiting.push(() => this.#checks.task({ ...NOT_STORED, ...timer, kind }));
    }
  }

  async *#paced(payload: AsyncIterable<Uint8Array>): AsyncIterable<Uint8Array> {
    for await (const chunk of payload) {
      yield chunk;
      this.#runWaiting();
      this.#options.onProgress?.(this.#checks.checked);
    }
  }

  /**
   * Runs the pending checks with a time limit, so that an application function that never returns is reported. On a
   * host, such a function would cause a crash. The checks run inside `node:vm`, because nothing else can interrupt it.
   */
  #runWaiting(): void {
    const { now, limitMs = LIMITS.objectCommandMs } = this.#options;
    const { script, context } = this.#guard;
    const waiting = this.#waiting;
    this.#waiting = [];
    let at = 0;
    context["slice"] = (): void => {
      const endMs = now() + SLICE_MS;
      do waiting[at++]?.();
      while (at < waiting.length && now() < endMs);
    };
    try {
      while (at < waiting.length) script.runInContext(context, { timeout: limitMs + SLICE_MS });
    } catch (error) {
      const { current, findings } = this.#checks;
      if (Object(error).code === "ERR_SCRIPT_EXECUTION_TIMEOUT" && current !== undefined) {
        this.#hangs = true;
        findings.add(current, { cause: "hangs", error: `it has not returned for ${limitMs} ms, which crashes a host` });
      }
      throw error;
    }
  }
}
