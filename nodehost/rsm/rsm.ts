/**
 * The state machine manager of one replica. It applies the committed log to the application's state machine, keeps the
 * applied membership and client sessions, and coordinates applying entries with saving and restoring snapshots.
 * applier.ts handles single entries, replica-jobs.ts tracks saves and restores, and disk-machine.ts handles on-disk state
 * machines.
 *
 * Invariants:
 * - Entries are applied once, in index order, with one update at a time.
 * - `applied`, `membership`, `seal` and the sessions change together, so that a snapshot has those of its
 *   index (P33 and P36 in docs/internals/pitfalls.md).
 * - A state machine of the kind "memory" is not updated during a save, and no state machine of any kind is updated
 *   during a restore.
 * - The snapshot of an on-disk state machine is written only after the state machine is synced up to its index.
 * - Nothing runs after a MachineFailure. A state machine that is halted because of damaged data is neither read, saved
 *   nor synced.
 */
import { AssertionError, assert } from "../../shared/assert.js";
import { errorText, isOpError, OpError, systemErrorCode } from "../../shared/errors.js";
import type { EntryBlock } from "../../shared/raft/block.js";
import type { SnapshotMeta } from "../../shared/raft/message.js";
import type { ComputationPriority } from "../../shared/scheduling/time-slicer.js";
import type { Index, Term } from "../../shared/types/ids.js";
import type { Membership } from "../../shared/types/membership.js";
import type { WatchTrigger } from "../../shared/types/watched-value.js";
import { Applier } from "./applier.js";
import { isCorruptionError, StateMachineCorruption } from "./corruption.js";
import { isDiskFullError } from "./disk-full.js";
import { DiskMachine } from "./disk-machine.js";
import { GuardedSource } from "./guarded-source.js";
import { callStateMachineAndReportErrors } from "./machine-errors.js";
import { type ReplicaJob, ReplicaJobs } from "./replica-jobs.js";
import { copyIfBytes, stateHashResultProblem } from "./results.js";
import { retainSlots } from "./retain.js";
import { createRetiredMachine } from "./retired-machine.js";
import { type SealState, shardClosedError, UNSEALED } from "./seal.js";
import type { SessionIdleTracker } from "./session-table.js";
import type { SkippedEntries } from "./skipped-entries.js";
import type { OnDiskSnapshotInfo, SnapshotHeader } from "./snapshot-format.js";
import type { StateAt } from "./state-checks.js";
import type { SnapshotSink } from "./state-machine.js";
import {
  asStreamableStateMachine,
  StateMachineSnapshotStream,
  type StreamableStateMachine,
} from "./state-machine-snapshot-stream.js";
import {
  type LogStateAtStart,
  type MachineFailure,
  MachineLost,
  type ReplicaStateMachine,
  type RsmOptions,
  type SnapshotStore,
  type SnapshotStream,
  type StateMachineWithKind,
} from "./types.js";

const DISK_FULL_RETRY_MS = 1_000;

type SaveCall = Parameters<SnapshotStore["create"]>[1];
/**
 * How a restore is retried and throttled. Empty for the restore at a replica's start, which is neither retried nor
 * throttled.
 */
type RestoreOptions = Pick<RsmOptions, "wait" | "pace">;

/** Errors for a lack of file descriptors or memory. They do not mean that the state machine's data is damaged. */
const SHORTAGES: readonly unknown[] = ["EMFILE", "ENFILE", "ENOMEM", "EAGAIN"];

/** The replicated state machine (RSM) of one replica: the manager around the application's state machine. */
export class Rsm implements ReplicaStateMachine {
  enqueuedBytes = 0;
  queries = 0;
  damage: StateMachineCorruption | undefined;
  retirement: Promise<void> | undefined;
  /** The applier shares this object, and so sees when `retire` replaces the state machine. */
  readonly #options: RsmOptions & { machine: StateMachineWithKind };
  readonly #applier: Applier;
  readonly #disk: DiskMachine | undefined;
  readonly #jobs = new ReplicaJobs();
  #saving: ReplicaJob | undefined;
  #streaming: ReplicaJob | undefined;
  #verifying: ReplicaJob | undefined;
  #restoring = false;
  /** True if the restore in progress has found the disk full. */
  #isRestoreDiskFull = false;
  /** Index of the newest snapshot saved or restored. */
  #snapshotIndex: Index = 0;
  #closing: Promise<void> | undefined;
  #lateHash: { readonly index: Index; readonly hash: string | undefined } | undefined;
  #isHashing = false;

  constructor(options: RsmOptions) {
    this.#options = options;
    this.#applier = new Applier(options, this);
    const { machine: owned, store } = options;
    const { disk } = this.#applier;
    if (owned.kind === "onDisk" && disk !== undefined) this.#disk = new DiskMachine(owned.machine, disk, store);
  }

  get machine(): object {
    return this.#options.machine.machine;
  }

  get onDisk(): boolean {
    return this.#disk !== undefined;
  }

  get applied(): Index {
    return this.#applier.applied;
  }

  get appliedTerm(): Term {
    return this.#applier.appliedTerm;
  }

  get held(): Index {
    return this.#applier.disk?.held ?? 0;
  }

  get membership(): Membership {
    return this.#applier.membership;
  }

  get seal(): SealState {
    return this.#applier.seal;
  }

  get backlog(): number {
    return this.#applier.backlog;
  }

  get lacksRoom(): boolean {
    return this.#isRestoreDiskFull || this.#applier.lacksRoom;
  }

  get isHalted(): boolean {
    return this.#applier.isHalted;
  }

  get isUnchecked(): boolean {
    const { kind, machine } = this.#options.machine;
    return kind === "onDisk" && machine.awaitsDataCheck === true && this.damage === undefined;
  }

  get updatingTo(): Index {
    return this.#applier.updatingTo;
  }

  get isSnapshotting(): boolean {
    if (this.#saving === undefined && this.#streaming === undefined && !this.#restoring) return false;
    return this.#applier.updating === undefined || this.#jobs.held() === undefined;
  }

  get isReplaceable(): boolean {
    return this.#applier.updating !== undefined && !this.onDisk && this.#options.machine.machine.lost === undefined;
  }

  async start(found: LogStateAtStart, signal: AbortSignal): Promise<void> {
    try {
      const header = found.snapshot && this.#disk && (await this.#headerOf(found.snapshot));
      await this.#call("open", () => this.#disk?.open(found.last, header, signal), signal);
    } catch (error) {
      if (await isDiskFullError(error)) throw new OpError("DL_ERR_DISK_FULL", errorText(error), { cause: error });
      const what = `the machine cannot be opened: ${errorText(error)}`;
      if (SHORTAGES.includes(systemErrorCode(error))) {
        throw new OpError("DL_ERR_STORAGE_FAILED", what, { outcome: "rejected", cause: error });
      }
      const failure = this.#applier.fail(0, what);
      throw isOpError(error) ? error : failure;
    }
    if (found.snapshot !== undefined) {
      await this.#restore(found.snapshot, signal, {});
      const skipped = await this.#options.store.loadSkipped(found.snapshot);
      if (skipped !== undefined) this.skipped.restore(skipped);
    }
    const { kind, machine } = this.#options.machine;
    if (kind === "onDisk") machine.reportDamageTo?.((error) => this.noteDamage(error).errorFor(error));
  }

  noteDamage(error: OpError): StateMachineCorruption {
    if (this.damage !== undefined) return this.damage;
    this.damage = new StateMachineCorruption(error, this.#hasOtherVoter());
    this.#options.sink.onDamaged?.();
    return this.damage;
  }

  /** Called by the applier. */
  halts(error: OpError): boolean {
    this.noteDamage(error);
    // Returning true only halts the state machine, so that the replica still votes and the other voters keep their
    // quorum. Without other voters, return false: the replica is then fenced, so that its callers get a clear error.
    return this.#hasOtherVoter();
  }

  /**
   * Replaces the state machine of a retired shard by an empty one, and closes it when its jobs have ended. Its files must
   * stay until a snapshot records the retirement, because a restart would replay older entries.
   */
  retire(seal: SealState, machineIndex = 0): void {
    if (this.retirement !== undefined) return;
    const { machine: old, shardId } = this.#options;
    const empty = createRetiredMachine(old.kind, machineIndex, shardClosedError(shardId, seal));
    this.#options.machine = empty;
    if (this.#disk !== undefined && empty.kind === "onDisk") this.#disk.machine = empty.machine;
    const jobs = [this.#saving?.abort(), this.#streaming?.abort(), this.#verifying?.abort(), this.#disk?.settled()];
    // The error does not matter, because the data is not needed any more.
    this.retirement = Promise.all(jobs)
      .then(() => old.machine.close())
      .catch(() => {});
  }

  /** Reads the header of a snapshot that is about to be restored. A retired shard needs no state machine for that. */
  async #headerOf(meta: SnapshotMeta): Promise<SnapshotHeader> {
    const header = await this.#options.store.header(meta);
    if (header.seal?.split?.phase === "retired") this.retire(header.seal, header.disk?.machineIndex);
    return header;
  }

  async verifyData(signal: AbortSignal): Promise<void> {
    const { kind, machine } = this.#options.machine;
    this.#refuseIfDown();
    if (this.#restoring) throw new OpError("DL_ERR_SYSTEM_BUSY", "a snapshot is being restored");
    if (this.#verifying !== undefined) throw new OpError("DL_ERR_SYSTEM_BUSY", "the last verifyData has not ended");
    await this.#jobs.run(signal, async (job) => {
      this.#verifying = job;
      try {
        if (kind === "onDisk") await this.#call("verifyData", () => machine.verifyData?.(job.signal), job.signal);
        // A method that merely returns at the abort has not read everything.
        job.signal.throwIfAborted();
      } finally {
        this.#verifying = undefined;
      }
    });
  }

  #hasOtherVoter(): boolean {
    const { voters } = this.membership;
    return voters.size > (voters.has(this.#options.replicaId) ? 1 : 0);
  }

  /** Rethrows an error of the state machine. If the error reports damaged data, first records the damage. */
  #rethrow(error: unknown): never {
    throw isCorruptionError(error) ? this.noteDamage(error).errorFor(error) : error;
  }

  enqueue(blocks: readonly EntryBlock[]): void {
    this.#throwFailure();
    for (const block of blocks) {
      this.enqueuedBytes += block.bytes.length;
      this.#applier.enqueue(block);
    }
  }

  run(budgetMs: number): "idle" | "more" | Promise<void> {
    this.#throwFailure();
    if (this.#closing !== undefined) return "idle";
    return this.#applier.updating ?? this.#jobs.held() ?? this.#applier.run(budgetMs);
  }

  prefetch(query: unknown): Promise<unknown> | undefined {
    const { kind, machine } = this.#options.machine;
    const isDue = kind === "onDisk" && this.damage === undefined && machine.isPageCacheCold === true;
    return isDue ? machine.prefetchQuery?.(query) : undefined;
  }

  lookup(query: unknown): unknown {
    this.#refuseIfDown();
    if (this.damage !== undefined) this.#refuseIfDamaged(this.damage);
    if (this.#restoring) throw new OpError("DL_ERR_SHARD_NOT_READY", "a snapshot is being restored");
    const { kind, machine } = this.#options.machine;
    const updating = this.#applier.updating;
    // A state machine of the kind "memory" is not queried during an update: the query waits until the update ends.
    if (kind !== "memory" || updating === undefined) {
      this.queries += 1;
      try {
        const found = machine.lookup(query);
        // Copy the answer, because it is sent later, and it may be a view of state that changes meanwhile. A state
        // machine that has `partialUpdate` needs no copy: it is either built in or the proxy for a worker thread, and
        // never returns such a view.
        const answer = machine.partialUpdate === undefined ? copyAnswer(found) : found;
        return kind === "onDisk" && answer instanceof Promise ? answer.catch((error) => this.#rethrow(error)) : answer;
      } catch (error) {
        this.#rethrow(error);
      }
    }
    return updating.then(
      () => this.lookup(query),
      () => this.lookup(query),
    );
  }

  async saveSnapshot(signal: AbortSignal, again = false): Promise<SnapshotMeta> {
    this.#refuseIfDown();
    if (this.#saving !== undefined || this.#restoring) {
      throw new OpError("DL_ERR_SYSTEM_BUSY", "a snapshot of this replica is already being saved or restored");
    }
    return this.#jobs.run(signal, async (job) => {
      this.#saving = job;
      try {
        return await this.#save(job, again);
      } catch (error) {
        // The engine only logs a failed snapshot and tries again later, but after a bug the replica must stop.
        if (error instanceof AssertionError) throw this.#applier.fail(this.applied, error.message);
        this.#rethrow(error);
      } finally {
        this.#saving = undefined;
      }
    });
  }

  async sync(): Promise<void> {
    this.#refuseIfDown();
    if (!this.#restoring && !this.isHalted) await this.#syncDisk();
  }

  async streamSnapshot(signal: AbortSignal, isUrgent = false, prepare?: () => unknown): Promise<SnapshotStream> {
    this.#refuseIfDown();
    const machine = asStreamableStateMachine(this.#options.machine, (sink) =>
      this.#sliced(sink, isUrgent ? "urgent" : "background"),
    );
    if (prepare !== undefined) machine.prepareSnapshot = prepare;
    if (this.#streaming !== undefined || this.#restoring) {
      throw new OpError("DL_ERR_SYSTEM_BUSY", "a snapshot of this replica is already being sent or restored");
    }
    return new Promise((resolve, reject) => {
      this.#jobs.run(signal, (job) => this.#stream(machine, job, resolve)).catch(reject);
    });
  }

  restore(meta: SnapshotMeta, signal: AbortSignal): Promise<void> {
    return this.#restore(meta, signal, this.#options);
  }

  async #restore(meta: SnapshotMeta, signal: AbortSignal, how: RestoreOptions): Promise<void> {
    this.#refuseIfDown();
    assert(meta.index >= this.applied, `restore of ${meta.index} below applied ${this.applied}`); // P32
    assert(!this.#restoring, "two restores at once");
    this.#restoring = true;
    await this.#jobs.run(signal, async (job) => {
      const release = this.#jobs.hold();
      try {
        // A save, a stream or a check of the state that is about to be replaced is useless.
        await this.#saving?.abort();
        await this.#streaming?.abort();
        await this.#verifying?.abort();
        await this.#settled();
        await this.#disk?.settled();
        this.#refuseIfDown();
        await this.#recover(meta, job.signal, how);
      } finally {
        this.#restoring = false;
        this.#isRestoreDiskFull = false;
        release();
      }
    });
  }

  hash(): string | undefined {
    const down = this.#closing !== undefined || this.#applier.failure !== undefined;
    if (down || this.#restoring || this.#applier.updating !== undefined) return undefined;
    if (this.#isReplaying() || this.isHalted) return undefined;
    const { applied } = this;
    if (this.#lateHash?.index === applied) return this.#lateHash.hash;
    // Compute one hash at a time. Otherwise a caller that polls a busy replica would pile up passes over the whole
    // state.
    if (this.#isHashing) return undefined;
    const hash = this.#applier.hash("background");
    if (hash === undefined || typeof hash === "string") return hash;
    if (typeof hash.then !== "function") throw new OpError("DL_ERR_APP_INVALID", stateHashResultProblem(hash));
    // The hash is still being computed, so this call returns undefined. Store the hash when it is ready. A later call
    // returns the stored hash, unless another entry was applied meanwhile.
    const end = (late?: string): void => {
      this.#lateHash = { index: applied, hash: late };
      this.#isHashing = false;
    };
    this.#isHashing = true;
    hash.then(end, () => end());
    return undefined;
  }

  watchTriggerOf(query: unknown): Promise<WatchTrigger | undefined> {
    return this.#applier.watchedKeys.triggerOf(query);
  }

  stateAt(index: Index): StateAt {
    return this.#applier.checks.at(index, this.applied);
  }

  get sessionAges(): SessionIdleTracker {
    return this.#applier.sessions;
  }

  get skipped(): SkippedEntries {
    return this.#applier.skipped;
  }

  sessionHash(): string | undefined {
    const down = this.#closing !== undefined || this.#applier.failure !== undefined;
    if (down || this.#restoring || this.#applier.updating !== undefined) return undefined;
    return this.#applier.sessions.hash();
  }

  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    this.#applier.stop();
    await this.#jobs.abortAll();
    await this.#settled();
    await this.#disk?.settled();
    if (this.retirement !== undefined) await this.retirement;
    await this.#call("close", () => this.#options.machine.machine.close());
  }

  #call<T>(method: string, call: () => T, signal?: AbortSignal): T {
    return callStateMachineAndReportErrors(this.#options.sink, method, call, signal);
  }

  /** Waits for the update in flight and ignores its outcome. */
  async #settled(): Promise<void> {
    while (this.#applier.updating !== undefined) {
      await this.#applier.updating.catch(() => {});
    }
  }

  async #save(job: ReplicaJob, again: boolean): Promise<SnapshotMeta> {
    const { machine: owned, store } = this.#options;
    const release = this.#jobs.hold();
    try {
      await this.#settled();
      this.#refuseIfDown();
      if (this.damage !== undefined && this.isHalted) throw this.damage.refusal();
      job.signal.throwIfAborted();
      const index = this.applied;
      if (index <= this.#snapshotIndex && !again) throw new OpError("DL_ERR_NO_SNAPSHOT", `applied index is ${index}`);
      const header = this.#newHeader();
      const sessions = this.#applier.sessions.encode();
      // The last entry of a session is followed by a skipped entry that closes or evicts the session. So a shard with
      // neither sessions nor skipped entries has no session entries in its log, and needs no record.
      const mayHaveSkipped = sessions.length > 0 || !this.skipped.isEmpty || this.seal.split !== undefined;
      const skipped = mayHaveSkipped ? this.skipped.encode() : undefined;
      let stored: SnapshotMeta;
      if (owned.kind === "memory") {
        const save: SaveCall = (sink, files) =>
          this.#call("saveSnapshot", () => owned.machine.saveSnapshot(sink, job.signal, files), job.signal);
        stored = await store.create(header, save, job.signal, sessions);
        const isUnchanged = this.applied === index && this.#applier.updating === undefined;
        assert(isUnchanged, "a state machine in memory is not updated while it is saved");
      } else if (owned.kind === "onDisk") {
        const disk = this.#diskSnapshot(true);
        release();
        await this.#syncDisk();
        // The log is compacted after this snapshot, which has no state. Only the state machine then has these entries.
        const isDurable = (disk?.machineIndex ?? 0) <= (this.#applier.disk?.durableIndex ?? 0);
        assert(isDurable, "an on-disk state machine is durable up to its snapshot");
        stored = await store.create({ ...header, disk }, async () => {}, job.signal, sessions);
      } else {
        const prepared = this.#call("prepareSnapshot", () => owned.machine.prepareSnapshot());
        release();
        stored = await this.#savePrepared(header, { sessions, prepared }, job);
      }
      release();
      if (skipped !== undefined) await store.saveSkipped(stored, skipped);
      this.#snapshotIndex = Math.max(this.#snapshotIndex, index);
      return stored;
    } finally {
      release();
    }
  }

  /**
   * Saves the prepared state of a concurrent state machine. It always calls the state machine's `saveSnapshot`, if
   * necessary with a sink that fails, because only that call releases the prepared state.
   */
  async #savePrepared(
    header: SnapshotHeader,
    state: { readonly sessions: Uint8Array; readonly prepared: unknown },
    job: ReplicaJob,
  ): Promise<SnapshotMeta> {
    const { sessions, prepared } = state;
    const { machine: owned, store } = this.#options;
    assert(owned.kind === "concurrent", "only concurrent machines prepare snapshots");
    let saved = false;
    const save: SaveCall = (sink, files) => {
      saved = true;
      const sliced = this.#sliced(sink, "background");
      return this.#call(
        "saveSnapshot",
        () => owned.machine.saveSnapshot(prepared, sliced, job.signal, files),
        job.signal,
      );
    };
    try {
      return await store.create(header, save, job.signal, sessions);
    } catch (error) {
      if (!saved) {
        const nowhere = { write: () => Promise.reject(error), addFile: () => Promise.reject(error) };
        await owned.machine.saveSnapshot(prepared, nowhere, AbortSignal.abort(error), nowhere).catch(() => {});
      }
      throw error;
    }
  }

  /**
   * Wraps a snapshot sink so that a write yields to other work once the current time slice is used up. The wrapper is
   * not used for state machines of the kind "memory": their updates wait until the snapshot ends, so yielding would
   * make them wait longer.
   */
  #sliced(sink: SnapshotSink, priority: ComputationPriority): SnapshotSink {
    const { slicer } = this.#options;
    // The calls of a frozen shard wait for its snapshot, from which the children of its split are made.
    const nextStep = () => slicer?.nextStep(this.seal.split?.phase === "sealed" ? "urgent" : priority);
    return { write: (bytes) => sink.write(bytes).then(nextStep) };
  }

  async #syncDisk(): Promise<void> {
    try {
      await this.#disk?.sync();
    } catch (error) {
      // A full disk may have space again later. After any other error the state machine's durable state is unknown.
      if (await isDiskFullError(error)) throw new OpError("DL_ERR_DISK_FULL", errorText(error), { cause: error });
      if (error instanceof MachineLost || this.#applier.haltsFor(error)) throw error;
      this.#options.sink.onMachineError?.("sync", error);
      throw this.#applier.fail(this.applied, `the machine cannot be synced: ${errorText(error)}`);
    }
  }

  /**
   * Opens a snapshot stream, and resolves only when the stream is closed, so that `close` and `restore` wait for the
   * stream.
   */
  async #stream(
    machine: StreamableStateMachine,
    job: ReplicaJob,
    opened: (stream: SnapshotStream) => void,
  ): Promise<void> {
    this.#streaming = job;
    try {
      const stream = await this.#openStream(machine, job.signal);
      job.signal.addEventListener("abort", () => void stream.close());
      opened(stream);
      await stream.closed;
    } finally {
      this.#streaming = undefined;
    }
  }

  async #openStream(machine: StreamableStateMachine, signal: AbortSignal): Promise<StateMachineSnapshotStream> {
    const release = this.#jobs.hold();
    try {
      await this.#settled();
      this.#refuseIfDown();
      if (this.damage !== undefined) this.#refuseIfDamaged(this.damage);
      signal.throwIfAborted();
      // During a replay of the log, an on-disk state machine is ahead of the applied membership and sessions. A
      // snapshot taken now would combine its state with a membership and sessions of an earlier index.
      if (this.#isReplaying()) throw new OpError("DL_ERR_SHARD_NOT_READY", "the log is still being replayed");
      const header = { ...this.#newHeader(), disk: this.#diskSnapshot(false) };
      const sessions = this.#applier.sessions.encode();
      const { crc32 } = this.#options;
      const saveSnapshot: StreamableStateMachine["saveSnapshot"] = async (state, sink, aborted) => {
        try {
          await this.#call("saveSnapshot", () => machine.saveSnapshot(state, sink, aborted), aborted);
        } catch (error) {
          this.#rethrow(error);
        }
      };
      const prepared = this.#call("prepareSnapshot", () => machine.prepareSnapshot());
      return new StateMachineSnapshotStream({
        crc32,
        header,
        sessions,
        machine: { ...machine, saveSnapshot },
        prepared,
      });
    } finally {
      release();
    }
  }

  #isReplaying(): boolean {
    return this.applied < this.held;
  }

  #newHeader(): SnapshotHeader {
    const { shardId, replicaId } = this.#options;
    const place = { shardId, replicaId, index: this.applied, term: this.appliedTerm };
    const seal = this.seal === UNSEALED ? {} : { seal: this.seal };
    return { ...place, ...seal, membership: this.membership, compression: this.#options.snapshotCompression };
  }

  #diskSnapshot(shrunk: boolean): OnDiskSnapshotInfo | undefined {
    const { disk } = this.#applier;
    return disk === undefined ? undefined : { machineIndex: disk.checkpointIndex(this.applied), shrunk };
  }

  async #recover(meta: SnapshotMeta, signal: AbortSignal, how: RestoreOptions): Promise<void> {
    const { wait, pace } = how;
    let seal: SealState;
    for (;;) {
      try {
        seal = await this.#recoverOnce(meta, signal, pace);
        break;
      } catch (error) {
        if (wait === undefined || !(await isDiskFullError(error))) {
          if (!isOpError(error) && !signal.aborted) this.#options.sink.onMachineError?.("recoverFromSnapshot", error);
          // The state may be a mix of the old and the new one: this replica must not continue.
          const failure = this.#applier.fail(meta.index, `snapshot cannot be restored: ${errorText(error)}`);
          throw isOpError(error) ? error : failure;
        }
        this.#isRestoreDiskFull = true;
        await wait(DISK_FULL_RETRY_MS);
      }
    }
    await this.#disk?.shrink(meta);
    this.#applier.restoredTo(meta, seal);
    this.#snapshotIndex = meta.index;
  }

  async #recoverOnce(meta: SnapshotMeta, signal: AbortSignal, pace: RsmOptions["pace"]): Promise<SealState> {
    signal.throwIfAborted();
    const header = await this.#headerOf(meta);
    const { machine: owned, store, slicer } = this.#options;
    let sessions: Uint8Array = new Uint8Array(0);
    const onSessions = (area: Uint8Array): void => {
      sessions = area;
    };
    const stored = store.load(meta, onSessions, owned.kind === "concurrent" && owned.machine.copiesPieces === true);
    const blocks = pace?.paced(stored) ?? stored;
    const { pieceBytes = Number.POSITIVE_INFINITY } = owned.kind === "memory" ? {} : owned.machine;
    // The restore has urgent priority, because the shard lacks this replica until the restore ends.
    const source = new GuardedSource(slicer?.inPieces(blocks, pieceBytes, "urgent") ?? blocks);
    try {
      signal.throwIfAborted();
      if (owned.kind === "onDisk") await this.#disk?.recover(header, source, signal);
      else await owned.machine.recoverFromSnapshot(source, signal, header.hasFiles ? await store.files(meta) : []);
      signal.throwIfAborted();
      await source.finish();
    } catch (error) {
      throw source.error ?? error;
    }
    await this.#retain(header, signal);
    this.#applier.sessions.restore(sessions);
    return header.seal ?? UNSEALED;
  }

  /**
   * The first snapshot of a split's child has the whole state of the parent, so each restore of it drops the keys of the
   * sibling. An on-disk state machine has durably done so if the snapshot is shrunk, or if it has applied later commands.
   */
  async #retain({ seal, disk, index }: SnapshotHeader, signal: AbortSignal): Promise<void> {
    const { kind, machine } = this.#options.machine;
    const slots = seal?.split?.slots;
    if (slots === undefined || disk?.shrunk === true || this.held > index) return;
    const nextStep = () => this.#options.slicer?.nextStep("urgent");
    await retainSlots(machine, slots, signal, nextStep).catch((error: unknown) => {
      if (isOpError(error) && !signal.aborted) this.#options.sink.onMachineError?.("retain", error.cause ?? error);
      throw error;
    });
    if (kind === "onDisk") await machine.sync();
  }

  #throwFailure(): void {
    const failure: MachineFailure | undefined = this.#applier.failure;
    if (failure !== undefined) throw failure;
  }

  #refuseIfDamaged(damage: StateMachineCorruption): void {
    if (damage.verdict === "yields" || this.isHalted) throw damage.refusal();
  }

  #refuseIfDown(): void {
    this.#throwFailure();
    if (this.#closing !== undefined) throw new OpError("DL_ERR_SHARD_CLOSED", `shard ${this.#options.shardId}`);
  }
}

function copyAnswer(answer: unknown): unknown {
  return answer instanceof Promise ? answer.then(copyIfBytes) : copyIfBytes(answer);
}
