/**
 * Applies committed entries to the state machine within a time budget. A state machine of the kind "memory" that has no
 * `updateBatch` gets the entries one by one, and all others get them in batches. If an on-disk state machine already
 * contains an entry, that entry updates only the membership and the sessions.
 *
 * Invariants:
 * - The sink gets results in log order, after `applied` covers them, and only for entries proposed by this incarnation
 *   of this replica.
 * - No command after a seal (seal.ts), or during a split (split.ts), reaches the state machine or changes the sessions.
 * - Only a `partialUpdate` may stop before the end of a batch. The remaining entries are passed to `partialUpdate`
 *   again.
 * - After an exception, an invalid result or a wrong block checksum, the MachineFailure is permanent and nothing more
 *   is applied.
 * - Results are checked on every replica, not only where a caller waits, so that a broken state machine fails in the
 *   same way on all replicas.
 * - A full disk does not fail an on-disk state machine. That state machine is reopened instead (MachineLost). Its
 *   memory may hold part of the batch, but its data on disk is intact.
 * - If an update finds damaged data, the on-disk state machine is only halted: its replica still stores entries and
 *   votes.
 */
import { assert, defined } from "../../shared/assert.js";
import type { OpError } from "../../shared/errors.js";
import { isError } from "../../shared/kinds.js";
import { type Entry, type EntryBlock, EntryType } from "../../shared/raft/block.js";
import type { SnapshotMeta } from "../../shared/raft/message.js";
import { HASH_IN_STEPS, type StepHashingStateMachine } from "../../shared/scheduling/sliced.js";
import type { ComputationPriority } from "../../shared/scheduling/time-slicer.js";
import type { Index, Term, TimeMs } from "../../shared/types/ids.js";
import type { Membership } from "../../shared/types/membership.js";
import { SERIES_ID_CLOSE_SESSION } from "../../shared/types/session.js";
import { ApplyQueue } from "./apply-queue.js";
import { isCorruptionError } from "./corruption.js";
import { isDiskFullError } from "./disk-full.js";
import { DiskProgress } from "./disk-progress.js";
import { hashText } from "./hash.js";
import { callStateMachineAndReportErrors } from "./machine-errors.js";
import { applyConfigEntry } from "./members.js";
import { batchResultsProblem, copyResult, EntryFailure, errorTextWithoutStack } from "./results.js";
import { isClosed, type SealState, sealStateAfter, UNSEALED } from "./seal.js";
import { type SessionEntryVerdict, SessionTable } from "./session-table.js";
import { SkippedEntries } from "./skipped-entries.js";
import { isStateHashEntry, StateHashHistory } from "./state-checks.js";
import { ON_SEALED, type Result, type SmEntry, type StateMachine } from "./state-machine.js";
import { MachineFailure, MachineLost, type RsmOptions } from "./types.js";
import { WatchedKeys } from "./watched-keys.js";

const BATCH_ENTRIES_MAX = 256;
const BATCH_BYTES_MAX = 1024 * 1024;
/** A prefetch decodes all its entries without yielding, so this constant limits their total size. */
const PREFETCH_BYTES_MAX = 128 * 1024;
/** Weight of the newest batch in the moving average of the cost per entry. */
const COST_WEIGHT = 0.3;
type BatchUpdate = (entries: readonly SmEntry[]) => readonly Result[] | Promise<readonly Result[]>;

/** The manager of an `Applier`. */
interface ApplierOwner {
  /**
   * Called when an update finds damaged data. If it returns true, the state machine is only halted: it applies no more
   * entries, but its replica still stores entries and votes. If it returns false, the state machine fails permanently
   * (MachineFailure).
   */
  halts(damage: OpError): boolean;
  /** Called before `applied` covers the entry that has retired the shard. */
  retire(seal: SealState): void;
}

/** Applies the committed entries of one replica to its state machine, membership and client sessions. */
export class Applier {
  /** Client sessions at `applied`, except while an update is in flight. */
  readonly sessions: SessionTable;
  /** Progress of an on-disk state machine; undefined for other kinds. */
  readonly disk: DiskProgress | undefined;
  readonly checks = new StateHashHistory();
  readonly skipped = new SkippedEntries();
  readonly watchedKeys: WatchedKeys;
  /** True if an update has found the disk full. The replica must then be restarted. */
  lacksRoom = false;
  /** True if an update has found damaged data. The state machine's memory may then hold part of a batch. */
  isHalted = false;
  /** Whether the shard is sealed, on standby or in a split at `applied`. */
  seal: SealState = UNSEALED;
  readonly #owner: ApplierOwner;
  readonly #options: RsmOptions;
  readonly #queue: ApplyQueue;
  #applied: Index = 0;
  #appliedTerm: Term = 0;
  #membership: Membership;
  #failure: MachineFailure | undefined;
  #updating: Promise<void> | undefined;
  /** The last entry of the newest asynchronous batch. */
  #batchEnd: Index = 0;
  /** An on-disk state machine was asked to prefetch the records for the entries up to this index. */
  #prefetched: Index = 0;
  #stopped = false;
  /** Estimated cost of one entry, used to shorten batches that would exceed the time budget. */
  #entryCostMs = 0;

  constructor(options: RsmOptions, owner: ApplierOwner) {
    this.#owner = owner;
    this.#options = options;
    this.watchedKeys = new WatchedKeys(options);
    this.#queue = new ApplyQueue(options.crc32);
    this.#membership = options.membership;
    this.disk = options.machine.kind === "onDisk" ? new DiskProgress() : undefined;
    const { sessionLimits } = options;
    const isDefault = sessionLimits === undefined && this.disk === undefined;
    const resultsMayBeLost = this.disk !== undefined;
    this.sessions = isDefault ? new SessionTable() : new SessionTable({ ...sessionLimits, resultsMayBeLost });
  }

  get applied(): Index {
    return this.#applied;
  }

  get appliedTerm(): Term {
    return this.#appliedTerm;
  }

  get membership(): Membership {
    return this.#membership;
  }

  get backlog(): number {
    return this.#queue.last - this.#applied;
  }

  get failure(): MachineFailure | undefined {
    return this.#failure;
  }

  /** An asynchronous state machine's in-flight update. Rejects with MachineFailure. */
  get updating(): Promise<void> | undefined {
    return this.#updating;
  }

  /** The last entry of the update in flight; 0 if there is none. */
  get updatingTo(): Index {
    return this.#updating === undefined ? 0 : this.#batchEnd;
  }

  enqueue(block: EntryBlock): void {
    this.#queue.push(block);
  }

  /** Stops permanently: no further entry is applied and the sink gets nothing more. */
  stop(): void {
    this.#stopped = true;
    this.#queue.clear();
  }

  restoredTo(meta: SnapshotMeta, seal: SealState): void {
    this.#queue.dropTo(meta.index);
    this.skipped.dropThrough(meta.index);
    this.isHalted = false;
    this.#applied = meta.index;
    this.#appliedTerm = meta.term;
    this.#membership = meta.membership;
    this.watchedKeys.observers.notifyAll();
    this.#setSeal(seal);
  }

  #setSeal(seal: SealState): void {
    const before = this.seal;
    if (seal === before) return;
    this.seal = seal;
    if (seal.split?.phase === "retired") this.#owner.retire(seal);
    const { machine: owned, sink } = this.#options;
    sink.onSealChanged?.();
    if (seal.sealedAt !== 0 && before.sealedAt === 0 && owned.kind !== "memory") owned.machine[ON_SEALED]?.();
  }

  /**
   * Halts the state machine if the error reports damaged data and the replica can continue without the state machine.
   * Returns true if the state machine was halted.
   */
  haltsFor(error: unknown): boolean {
    if (this.disk === undefined || !isCorruptionError(error) || !this.#owner.halts(error)) return false;
    this.isHalted = true;
    return true;
  }

  /** Records the failure and returns it. Only the first failure is kept. */
  fail(index: Index, message: string): MachineFailure {
    this.#failure ??= new MachineFailure(index, message, hashText(message));
    this.#queue.clear();
    return this.#failure;
  }

  run(budgetMs: number): "idle" | "more" | Promise<void> {
    const { now } = this.#options;
    // Most calls find nothing to apply, and reading the clock would cost more than the rest of such a call.
    const deadline = this.#queue.peek() === undefined ? 0 : now() + budgetMs;
    while (!this.#stopped && !this.isHalted) {
      const entry = this.#queue.peek();
      if (entry === undefined) {
        const { damage } = this.#queue;
        if (damage !== undefined) throw this.fail(damage.index, damage.message);
        return "idle";
      }
      assert(entry.index === this.#applied + 1, "each entry is applied once, in log order");
      const pending =
        entry.type === EntryType.Application ? this.#applyCommand(entry, deadline) : this.#applyInternal(entry);
      if (pending !== undefined) {
        this.#updating = pending;
        return pending;
      }
      if (now() >= deadline) return this.backlog > 0 ? "more" : "idle";
    }
    return "idle";
  }

  #applyCommand(entry: Entry, deadline: TimeMs): Promise<void> | undefined {
    if (isClosed(this.seal)) return void this.#skipCommand(entry, this.#verdictWhileClosed(entry));
    const prefetch = this.disk && this.#prefetch(entry);
    if (prefetch !== undefined) return prefetch;
    if (entry.session === undefined) return this.#updateUnlessApplied(entry, deadline);
    const verdict = this.sessions.begin(entry.session, entry.index);
    if (verdict.kind === "apply") return this.#updateUnlessApplied(entry, deadline);
    return void this.#skipCommand(entry, verdict);
  }

  /** The parent of a split still answers the retries of what it has applied. Once it is retired, its sessions may expire. */
  #verdictWhileClosed({ session, index }: Entry): SessionEntryVerdict | undefined {
    if (session === undefined || this.seal.sealedAt !== 0) return undefined;
    const isClosing = session.seriesId === SERIES_ID_CLOSE_SESSION && this.seal.split?.phase === "retired";
    return isClosing ? this.sessions.begin(session, index) : this.sessions.knownVerdict(session);
  }

  /** Advances past a command that the state machine does not get. Without a verdict, the reason is that the shard is closed. */
  #skipCommand(entry: Entry, verdict: SessionEntryVerdict | undefined): void {
    if (entry.index === this.disk?.held) throw this.#failForOtherLog(entry.index);
    this.#queue.take();
    if (this.seal.sealedAt === 0) this.skipped.add(entry.index);
    this.#advance(entry);
    if (!this.#isOwn(entry)) return;
    const { sink } = this.#options;
    if (verdict?.kind === "answered") sink.onResult(entry.key.sequence, entry.index, verdict.result);
    else
      sink.onRejected(
        entry.key.sequence,
        entry.index,
        verdict?.kind === "refused" ? verdict.code : "DL_ERR_SHARD_SEALED",
      );
  }

  /**
   * Asks an on-disk state machine to load the data that the next entries need. While the prefetch runs, it counts as an
   * update in flight (`updating`). It applies nothing: the entries stay in the queue, so that they are later applied
   * within a time budget.
   */
  #prefetch({ index }: Entry): Promise<void> | undefined {
    const { kind, machine } = this.#options.machine;
    if (kind !== "onDisk" || index <= this.#prefetched || this.disk?.holds(index) || machine.isPageCacheCold !== true)
      return undefined;
    const entries: Entry[] = [];
    for (let bytes = 0; entries.length < BATCH_ENTRIES_MAX && bytes < PREFETCH_BYTES_MAX;) {
      if (this.#queue.peek()?.type !== EntryType.Application) break;
      const entry = this.#queue.take();
      entries.push(entry);
      bytes += entry.cmd.length;
      this.#prefetched = entry.index;
    }
    this.#queue.putBack(entries);
    this.#batchEnd = this.#prefetched;
    // Errors are ignored, because the update will run into the same problem and report it.
    const end = (): void => {
      this.#updating = undefined;
    };
    return attempt(() => machine.prefetchEntries?.(entries))?.then(end, end);
  }

  #updateUnlessApplied(entry: Entry, deadline: TimeMs): Promise<void> | undefined {
    if (this.disk?.holds(entry.index) !== true) return this.#update(deadline);
    this.#queue.take();
    this.#advance(entry);
    if (entry.session !== undefined) this.sessions.record(entry.session, undefined);
    return undefined;
  }

  /**
   * Fails the replica because its on-disk state machine was built from another log.
   *
   * When the state machine is opened or recovered, it reports the index of the last entry that it contains. In this
   * log, the entry at that index is one that is never passed to a state machine, such as a no-op. So the state machine
   * cannot have received the entry from this log.
   */
  #failForOtherLog(index: Index): MachineFailure {
    return this.fail(index, `the machine was opened at ${index}, which is no entry for it: it is not of this log`);
  }

  #update(deadline: TimeMs): Promise<void> | undefined {
    const { kind, machine } = this.#options.machine;
    const partial = machine.partialUpdate;
    if (partial !== undefined && partial.replaces === (kind === "memory" ? machine.updateBatch : machine.update)) {
      const isOverBudget = (): boolean => this.#options.now() >= deadline;
      return this.#updateBatch((entries) => partial.apply(entries, isOverBudget), this.#takeBatch(deadline), true);
    }
    if (kind !== "memory") return this.#updateBatch((entries) => machine.update(entries), this.#takeBatch(deadline));
    if (machine.updateBatch === undefined) return this.#updateOne(machine);
    const update: BatchUpdate = (entries) => machine.updateBatch?.(entries) ?? [];
    return this.#updateBatch(update, this.#takeBatch(deadline));
  }

  #updateOne(machine: StateMachine): Promise<void> | undefined {
    const entry = this.#queue.take();
    this.#assertIsNew(entry);
    const answer = this.#guard(entry.index, () => machine.update(entry));
    if (isThenable(answer)) return this.#awaitUpdate(entry.index, answer, (result) => this.#finish([entry], [result]));
    this.#finish([entry], [answer]);
    return undefined;
  }

  #updateBatch(update: BatchUpdate, entries: readonly Entry[], isPartial = false): Promise<void> | undefined {
    const { now } = this.#options;
    const first = firstIndexOf(entries);
    let next = first;
    for (const entry of entries) {
      assert(entry.index === next++, "a batch has consecutive entries");
      this.#assertIsNew(entry);
    }
    const started = now();
    const answer = this.disk === undefined ? this.#guard(first, () => update(entries)) : attempt(() => update(entries));
    if (isThenable(answer)) {
      this.#batchEnd = entries.at(-1)?.index ?? first;
      return this.#awaitUpdate(first, answer, (results) => this.#finish(entries, results, isPartial));
    }
    const cost = (now() - started) / (isPartial ? answer.length : entries.length);
    this.#entryCostMs += (cost - this.#entryCostMs) * COST_WEIGHT;
    this.#finish(entries, answer, isPartial);
    return undefined;
  }

  /** Must run before the update, because an on-disk state machine may store the entry's effect at any time after it. */
  #assertIsNew({ index, session }: Entry): void {
    assert(this.disk === undefined || index > this.disk.machineIndex, "an on-disk state machine gets no entry twice");
    assert(session === undefined || this.sessions.wouldApply(session), "a proposal of a session is applied once");
  }

  /**
   * Takes consecutive application entries that are likely to fit into the time budget. It takes at least one entry.
   *
   * Replicas cut their batches differently, so a batch must have the same effect as applying its entries one by one.
   * That restricts entries that have a session:
   * - With an in-memory state machine, such an entry is a batch of its own. Storing its result, if that is large, can
   *   evict the next entry's session, and the next entry must then be refused.
   * - With an on-disk state machine, results evict no sessions. Entries of different sessions cannot affect each other,
   *   and may share a batch. So may those of one session while their series ids rise, because none then repeats or confirms
   *   a later one.
   */
  #takeBatch(deadline: TimeMs): readonly Entry[] {
    const affordable = (deadline - this.#options.now()) / Math.max(this.#entryCostMs, 1e-6);
    const countMax = Math.min(Math.max(Math.floor(affordable), 1), BATCH_ENTRIES_MAX);
    const entries: Entry[] = [];
    let bytes = 0;
    let highestSeries: Map<string, number> | undefined;
    while (entries.length < countMax && bytes < BATCH_BYTES_MAX) {
      const entry = this.#queue.peek();
      if (entry === undefined || entry.type !== EntryType.Application) break;
      if (entries.length > 0 && bytes + entry.cmd.length > BATCH_BYTES_MAX) break;
      const { session } = entry;
      if (session !== undefined && entries.length > 0) {
        const isRising = session.seriesId > (highestSeries?.get(session.clientId) ?? 0);
        if (this.disk === undefined || !isRising || !this.sessions.wouldApply(session)) break;
      }
      bytes += entry.cmd.length;
      entries.push(entry);
      this.#queue.skip();
      if (entry.index === this.#prefetched || (session !== undefined && this.disk === undefined)) break;
      if (session === undefined) continue;
      highestSeries ??= new Map();
      highestSeries.set(session.clientId, Math.max(session.seriesId, session.respondedTo));
    }
    return entries;
  }

  #guard<T>(index: Index, call: () => T): T {
    try {
      return call();
    } catch (error) {
      throw this.#updateThrew(index, error);
    }
  }

  #updateThrew(index: Index, error: unknown): MachineFailure {
    if (isError(error)) this.#options.sink.onMachineError?.("update", error);
    return this.fail(index, errorTextWithoutStack(error));
  }

  #awaitUpdate<T>(index: Index, answer: PromiseLike<T>, finish: (value: T) => void): Promise<void> {
    return Promise.resolve(answer).then(
      (value) => {
        this.#updating = undefined;
        finish(value);
      },
      async (error: unknown) => {
        const cause = error instanceof EntryFailure ? error.reason : error;
        const isFull = this.disk !== undefined && (await isDiskFullError(cause));
        this.#updating = undefined;
        if (this.haltsFor(cause)) return;
        this.lacksRoom = isFull;
        if (isFull) this.#options.onDiskFull?.();
        const lost = isFull ? new MachineLost() : error;
        if (lost instanceof EntryFailure) throw this.#updateThrew(lost.index, lost.reason);
        if (!(lost instanceof MachineLost)) throw this.#updateThrew(index, lost);
        this.stop();
        throw lost;
      },
    );
  }

  #finish(entries: readonly Entry[], results: readonly Result[], isPartial = false): void {
    const problem = batchResultsProblem(results, isPartial && results.length > 0 ? results.length : entries.length);
    if (problem !== undefined) throw this.fail(firstIndexOf(entries), problem);
    if (this.#stopped) return;
    if (results.length < entries.length) this.#queue.putBack(entries.slice(results.length));
    const last = entries[results.length - 1];
    if (last !== undefined) {
      this.#advance(last);
      this.disk?.gave(last.index);
    }
    const { sink } = this.#options;
    for (let i = 0; i < results.length; i++) {
      const entry = defined(entries[i], "an entry per result");
      const result = defined(results[i], "a result per entry");
      this.watchedKeys.onApplied(entry.cmd, result);
      if (entry.session !== undefined) {
        // `#applyCommand` has called `sessions.begin` only for the first entry of the batch. For the later entries the
        // call had to wait until now, because a partial update might have stopped before them.
        if (i > 0) this.sessions.begin(entry.session, entry.index);
        this.sessions.record(entry.session, result);
      }
      // Only built-in state machines and the proxy for a worker thread have `partialUpdate`. They never reuse a result,
      // so no copy is needed for them.
      if (this.#isOwn(entry)) sink.onResult(entry.key.sequence, entry.index, isPartial ? result : copyResult(result));
    }
  }

  #isOwn({ key }: Entry): boolean {
    return key.replicaId === this.#options.replicaId && key.incarnation === this.#options.incarnation;
  }

  /**
   * Applies a no-op, metadata or config change entry. The state machine does not see these entries. But at a no-op that
   * `markState` has appended, the state machine's state is hashed, so that replicas can be compared (state-checks.ts).
   */
  #applyInternal(entry: Entry): Promise<void> | undefined {
    this.#queue.take();
    if (entry.index === this.disk?.held) throw this.#failForOtherLog(entry.index);
    if (entry.type !== EntryType.ConfigChange) {
      this.#setSeal(sealStateAfter(this.seal, entry));
      const hashing = isStateHashEntry(entry) ? this.#hashAtMark(entry.index) : undefined;
      if (hashing === undefined) this.#skip(entry);
      return hashing?.then(() => {
        this.#updating = undefined;
        if (!this.#stopped) this.#skip(entry);
      });
    }
    this.#advance(entry);
    const { change, membership, refusal } = applyConfigEntry(this.#membership, entry);
    this.#membership = membership;
    this.#options.sink.onConfigChange(entry.index, change, this.#membership, entry.key, refusal);
    return undefined;
  }

  /**
   * Advances past an entry that has no effect. If this replica proposed the entry, reports it as applied. That
   * completes a barrier: a no-op that is proposed to learn when all earlier entries are applied.
   */
  #skip(entry: Entry): void {
    this.#advance(entry);
    if (this.#isOwn(entry)) this.#options.sink.onResult(entry.key.sequence, entry.index, { value: entry.index });
  }

  /** The hash of the state machine's current state. */
  hash(priority: ComputationPriority): string | Promise<string> | undefined {
    const { machine: owned, slicer, sink } = this.#options;
    const machine: Pick<StateMachine, "getHash"> & Partial<StepHashingStateMachine> = owned.machine;
    const call = () => machine[HASH_IN_STEPS]?.(() => slicer?.nextStep(priority)) ?? machine.getHash?.();
    return callStateMachineAndReportErrors(sink, "getHash", call);
  }

  /**
   * Hashes the state at a no-op entry that `markState` has appended to compare replicas. Computes no hash if an on-disk
   * state machine is already past the entry, because the state machine then has the state of a later index.
   */
  #hashAtMark(index: Index): Promise<void> | undefined {
    if (this.disk?.holds(index) === true) return undefined;
    // A failing `getHash` must not fence the replica: it would fail on every replica, and stop the shard.
    const unhashed = (error: unknown): void => this.checks.noteFailure(index, errorTextWithoutStack(error));
    try {
      // The hash is urgent, because later entries wait for it.
      const hash = this.hash("urgent");
      if (isThenable(hash)) return Promise.resolve(hash).then((late) => this.checks.note(index, late), unhashed);
      this.checks.note(index, hash);
    } catch (error) {
      unhashed(error);
    }
    return undefined;
  }

  #advance(entry: Entry): void {
    this.#applied = entry.index;
    this.#appliedTerm = entry.term;
  }
}

/**
 * Runs `call`, and turns a synchronous exception into a rejection. The error then takes the asynchronous path
 * (`#awaitUpdate`), which can await `isDiskFullError` to examine it.
 */
function attempt<T>(call: () => T): T | Promise<never> {
  try {
    return call();
  } catch (error) {
    return Promise.reject(error);
  }
}

function firstIndexOf(entries: readonly Entry[]): Index {
  return defined(entries[0], "a batch of entries").index;
}

function isThenable<T>(value: T | PromiseLike<T>): value is PromiseLike<T> {
  return typeof value === "object" && value !== null && "then" in value && typeof value.then === "function";
}
