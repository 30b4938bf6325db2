/**
 * LogDb in memory, for tests and the simulator. Durable data is in a MemoryLogStore, which outlives the LogDb: another
 * LogDb on the same store finds everything that was acknowledged. `store.crash()` simulates a power loss: appends in
 * flight are lost and never settle, and the old LogDb is dead.
 *
 * Invariant: an append changes the store atomically when its promise resolves. Appends take effect in call order.
 */

import type { Env } from "../../../shared/env/env.js";
import { FatalStorageError, OpError } from "../../../shared/errors.js";
import { FUNCTION, OBJECT, OptionTable } from "../../../shared/input/option-table.js";
import { LIMITS } from "../../../shared/limits.js";
import type { EntryBlock } from "../../../shared/raft/block.js";
import type { HardState, SnapshotMeta } from "../../../shared/raft/message.js";
import type { Index, Term } from "../../../shared/types/ids.js";
import type {
  BootstrapRecord,
  FenceReason,
  LogDb,
  LogDbMetrics,
  LogUpdate,
  RecoveredReplica,
  Recovery,
  ReplicaKey,
} from "../../logdb/port.js";
import { type LogRange, ReplicaLog } from "../../logdb/replica-log.js";
import { checkAndProjectLogUpdate, describeReplicaKey, type ProjectedLogState } from "../../logdb/update-check.js";

const OPTIONS = new OptionTable<MemoryLogDbOptions>({
  store: OBJECT,
  latencyMs: FUNCTION,
  env: OBJECT,
  onFatal: FUNCTION,
  fault: FUNCTION,
});

interface MemoryRange extends LogRange {
  readonly block: EntryBlock;
}

interface MemoryReplica extends ReplicaKey {
  bootstrap: BootstrapRecord;
  hardState: HardState;
  snapshot: SnapshotMeta | undefined;
  fence: FenceReason | undefined;
  readonly log: ReplicaLog<MemoryRange>;
}

/** The data that survives a crash. Only the LogDb that was opened last may use it. */
export class MemoryLogStore {
  readonly replicas = new Map<string, MemoryReplica>();
  readonly removed = new Map<string, ReplicaKey>();
  sequence = 0;
  /** Incremented whenever a LogDb is opened or the store crashes. Each increment disconnects older LogDbs. */
  epoch = 0;

  /**
   * Simulates a power loss. On the LogDb that is open on this store, appends in flight and all later appends never
   * settle. Open a new LogDb on the store to continue.
   */
  crash(): void {
    this.epoch += 1;
  }
}

/** The options of a LogDb in memory: its store, how long appends take, and which faults are injected. */
export interface MemoryLogDbOptions {
  /** Default: a new, empty store. */
  readonly store?: MemoryLogStore;
  /** Duration of an append; requires `env`. Default: one microtask. */
  readonly latencyMs?: () => number;
  readonly env?: Env;
  /**
   * Called once when the log fails. The log fails after `fault` has returned "broken", or when `fault` has returned
   * "stuck" for an append and that append exceeds the write deadline.
   */
  readonly onFatal?: (error: FatalStorageError) => void;
  /**
   * Called before each append. If it returns "full", the append is refused (DL_ERR_DISK_FULL). With "broken", the log
   * fails. With "stuck", the append hangs until the log fails at the write deadline. Without `env`, it never settles.
   */
  readonly fault?: () => "full" | "broken" | "stuck" | undefined;
}

/** Creates a log in memory for tests. Its data lasts as long as its `store`. */
export function createMemoryLogDb(options: MemoryLogDbOptions = {}): LogDb {
  OPTIONS.check("createMemoryLogDb", options);
  return new MemoryLogDb(options);
}

interface Waiting {
  readonly updates: readonly LogUpdate[];
  readonly resolve: (sequence: number) => void;
  readonly reject: (error: Error) => void;
  readonly sinceMs: number;
}

class MemoryLogDb implements LogDb {
  readonly #options: MemoryLogDbOptions;
  readonly #store: MemoryLogStore;
  readonly #epoch: number;
  readonly #recovery: Recovery;
  readonly #waiting: Waiting[] = [];
  readonly #idle: (() => void)[] = [];
  #busy = false;
  #stuck = false;
  #closed = false;
  #fatal: FatalStorageError | undefined;
  #appends = 0;
  #bytesWritten = 0;

  constructor(options: MemoryLogDbOptions) {
    this.#options = options;
    this.#store = options.store ?? new MemoryLogStore();
    this.#store.epoch += 1;
    this.#epoch = this.#store.epoch;
    this.#recovery = {
      removed: [...this.#store.removed.values()],
      walSequence: this.#store.sequence,
    };
  }

  recovery(): Recovery {
    return this.#recovery;
  }

  state(key: ReplicaKey): RecoveredReplica | undefined {
    const replica = this.#store.replicas.get(idOf(key));
    return replica === undefined ? undefined : recovered(replica);
  }

  list(): { readonly present: readonly ReplicaKey[]; readonly removed: readonly ReplicaKey[] } {
    const present = [...this.#store.replicas.values()].map(({ shardId, replicaId }) => ({ shardId, replicaId }));
    return { present, removed: [...this.#store.removed.values()] };
  }

  isRemoved(key: ReplicaKey): boolean {
    return this.#store.removed.has(idOf(key));
  }

  append(updates: readonly LogUpdate[]): Promise<number> {
    if (this.#fatal !== undefined) return Promise.reject(this.#fatal);
    if (this.#closed) return Promise.reject(new OpError("DL_ERR_CLOSED", "the log is closed", { outcome: "rejected" }));
    return new Promise((resolve, reject) => {
      this.#waiting.push({ updates, resolve, reject, sinceMs: this.#options.env?.now() ?? 0 });
      if (!this.#busy) this.#next();
    });
  }

  durableSequence(): number {
    return this.#store.sequence;
  }

  async read(key: ReplicaKey, first: Index, last: Index, maxBytes: number): Promise<readonly EntryBlock[]> {
    if (this.#fatal !== undefined) throw this.#fatal;
    const log = this.#store.replicas.get(idOf(key))?.log;
    if (log === undefined || first < log.first || last > log.last || first > last) {
      throw new OpError("DL_ERR_INVALID_ARGUMENT", `${describeReplicaKey(key)} does not hold [${first}, ${last}]`);
    }
    return log
      .slice(first, last, maxBytes)
      .map((range) => range.block.clip(Math.max(first, range.first), Math.min(last, range.last)));
  }

  compactionIndexFor(key: ReplicaKey, bytes: number): Index {
    return this.#store.replicas.get(idOf(key))?.log.compactionIndexFor(bytes) ?? 0;
  }

  term(key: ReplicaKey, index: Index): Term | undefined {
    return this.#store.replicas.get(idOf(key))?.log.term(index);
  }

  appendAgeMs(): number {
    const head = this.#waiting[0];
    return head === undefined || this.#options.env === undefined ? 0 : this.#options.env.now() - head.sinceMs;
  }

  /** Does nothing, because a log in memory has no disk space to release. */
  async returnDisk(): Promise<void> {
    if (this.#fatal !== undefined) throw this.#fatal;
  }

  pinning(): readonly ReplicaKey[] {
    return [];
  }

  metrics(): LogDbMetrics {
    const [appends, bytesWritten] = [this.#appends, this.#bytesWritten];
    return { appends, bytesWritten, segments: 1, diskBytes: bytesWritten, durableWrites: appends, writeMs: 0 };
  }

  async close(): Promise<void> {
    this.#closed = true;
    if (this.#waiting.length === 0 || this.#dead() || this.#stuck) return;
    await new Promise<void>((resolve) => this.#idle.push(resolve));
  }

  #dead(): boolean {
    return this.#store.epoch !== this.#epoch || this.#fatal !== undefined;
  }

  /** Starts the first append in the queue. That append stays at the head of the queue until it settles. */
  #next(): void {
    const head = this.#waiting[0];
    if (head === undefined) {
      this.#busy = false;
      for (const resolve of this.#idle.splice(0)) resolve();
      return;
    }
    this.#busy = true;
    const fault = this.#options.fault?.();
    if (fault === "stuck") {
      this.#stuck = true;
      this.#options.env?.timers.after(LIMITS.walWriteDeadlineMs, () => this.#fail("a write did not settle in time"));
      return;
    }
    const { env, latencyMs } = this.#options;
    const settle = () => this.#settle(head, fault);
    if (env !== undefined && latencyMs !== undefined) env.timers.after(latencyMs(), settle);
    else queueMicrotask(settle);
  }

  #settle(head: Waiting, fault: "full" | "broken" | undefined): void {
    if (this.#dead()) return;
    if (fault === "broken") {
      this.#fail("a write failed");
      return;
    }
    this.#waiting.shift();
    try {
      if (fault === "full") throw new OpError("DL_ERR_DISK_FULL");
      head.resolve(this.#apply(head.updates));
    } catch (error) {
      head.reject(error instanceof Error ? error : new Error(String(error)));
    }
    this.#next();
  }

  #fail(what: string): void {
    if (this.#dead()) return;
    const error = new FatalStorageError(what);
    this.#fatal = error;
    for (const { reject } of this.#waiting.splice(0)) reject(error);
    for (const resolve of this.#idle.splice(0)) resolve();
    this.#options.onFatal?.(error);
  }

  #apply(updates: readonly LogUpdate[]): number {
    const plans = new Map<string, ProjectedLogState>();
    const terms: Term[] = [];
    for (const update of updates) {
      const replica = this.#store.replicas.get(idOf(update));
      const plan = plans.getOrInsertComputed(idOf(update), () => this.#plan(update, replica));
      terms.push(checkAndProjectLogUpdate(plan, update, replica?.log));
    }
    if (updates.length === 0) return this.#store.sequence;
    updates.forEach((update, i) => {
      this.#applyOne(update, terms[i] ?? 0);
    });
    this.#appends += 1;
    this.#store.sequence += 1;
    return this.#store.sequence;
  }

  #plan(key: ReplicaKey, replica: MemoryReplica | undefined): ProjectedLogState {
    const removed = this.#store.removed.has(idOf(key));
    const log = replica?.log;
    return { exists: log !== undefined, removed, damage: undefined, first: log?.first ?? 1, last: log?.last ?? 0 };
  }

  #applyOne(update: LogUpdate, compactTerm: Term): void {
    const id = idOf(update);
    if (update.remove === true) {
      this.#store.replicas.delete(id);
      this.#store.removed.set(id, { shardId: update.shardId, replicaId: update.replicaId });
      return;
    }
    let replica = this.#store.replicas.get(id);
    if (replica === undefined) {
      if (update.bootstrap === undefined) return;
      replica = newReplica(update, update.bootstrap);
      this.#store.replicas.set(id, replica);
    }
    if (update.bootstrap !== undefined) replica.bootstrap = update.bootstrap;
    if (update.snapshot !== undefined) {
      const { meta, reset } = update.snapshot;
      replica.snapshot = meta;
      if (reset) replica.log.reset(meta.index, meta.term);
    }
    for (const block of update.blocks ?? []) {
      this.#bytesWritten += block.bytes.length;
      replica.log.append({ first: block.first, last: block.last, term: block.term, length: block.bytes.length, block });
    }
    if (update.hardState !== undefined) replica.hardState = update.hardState;
    if (update.compactTo !== undefined) replica.log.compact(update.compactTo, compactTerm);
    if (update.fence !== undefined) replica.fence = update.fence;
  }
}

function newReplica(key: ReplicaKey, bootstrap: BootstrapRecord): MemoryReplica {
  return {
    shardId: key.shardId,
    replicaId: key.replicaId,
    bootstrap,
    hardState: { term: 0, vote: 0, commit: 0 },
    snapshot: undefined,
    fence: undefined,
    log: new ReplicaLog(() => {}),
  };
}

function recovered(replica: MemoryReplica): RecoveredReplica {
  const { shardId, replicaId, bootstrap, hardState, snapshot, log, fence } = replica;
  const { first, last, precedingTerm } = log;
  const damage = hardState.commit > last ? `commit ${hardState.commit} is above the last index ${last}` : undefined;
  const found = { shardId, replicaId, bootstrap, hardState, snapshot, first, last, precedingTerm, damage };
  return fence === undefined ? found : { ...found, fence };
}

function idOf(key: ReplicaKey): string {
  return `${key.shardId}/${key.replicaId}`;
}
