/**
 * The state machine of an object shard: its objects with their rows (shard-data.ts), the answers of recent calls, and
 * its tasks (apply-tasks.ts). It applies entries (entry.ts) and never runs code of the application.
 *
 * Invariants:
 * - An outcome is applied only if it "fits": its object still has the revision on which the commands ran, none of its
 *   calls has an answer already, and all of its tasks still exist.
 * - An object's revision is the log index of its last change. So an object that was removed and created again never
 *   repeats a revision from before its removal.
 * - States are never changed in place.
 */

import { crc32 } from "node:zlib";
import { assert } from "../../../shared/assert.js";
import { MalformedError } from "../../../shared/codec/bytes.js";
import { hex32, mix32 } from "../../../shared/codec/mix.js";
import { EMPTY_LIST, pushOrCreate } from "../../../shared/collections/lazy-list.js";
import { OpError } from "../../../shared/errors.js";
import { LIMITS } from "../../../shared/limits.js";
import type { ObjectDefinition } from "../../../shared/objects/define.js";
import { OUTCOMES_PER_ENTRY_MAX } from "../../../shared/objects/operations.js";
import { successorKey } from "../../../shared/objects/order.js";
import { HOLDS_OBJECTS_MARKER } from "../../../shared/objects/port.js";
import { readStateRoot, ValueReader, ValueWriter } from "../../../shared/objects/value.js";
import { HASH_IN_STEPS, type StepScheduler } from "../../../shared/scheduling/sliced.js";
import { HAS_FREE_PAGES, IS_DELETE_ONLY_COMMAND } from "../../../shared/types/capacity.js";
import { FEATURE_LEVEL_MAX, type ShardFeature, shardSupports, versionOfLevel } from "../../../shared/types/features.js";
import { MEMORY_USE, type StateMachineMemory } from "../../../shared/types/heap.js";
import { SPLIT_COST_FACTORS_METHOD, type SplitCostFactors } from "../../../shared/types/replica-report.js";
import { PASSES_SIZE_LIMIT } from "../../../shared/types/shard-limits.js";
import { BOOKKEEPING_BYTES, ESTIMATE_STATE_BYTES, REPLAY_COST_BYTES } from "../../../shared/types/storage.js";
import {
  type ConcurrentStateMachine,
  ON_SEALED,
  type PartialBatchUpdater,
  type Result,
  type SmEntry,
  type SnapshotSink,
  type SnapshotSource,
} from "../../rsm/state-machine.js";
import { TableCache } from "../table/table-cache.js";
import { applyImport, applyReleaseTimers } from "./apply-import.js";
import { applyInheritedItems } from "./apply-inheritance.js";
import {
  addToOutbox,
  applyEffectAttemptBatch,
  applyRevive,
  applyTaskChanges,
  applyTaskRepair,
  deriveLegacyProvenance,
  fireDueTimers,
  needsObjectIncarnation,
  receiveMessageAsTask,
  type TaskApplyContext,
} from "./apply-tasks.js";
import { applyFireNamedTimers } from "./expiry.js";
import { texts } from "./formats/codecs.js";
import {
  LegacyIndexBuildPage,
  readIndexBuildPage,
  readIndexDeclareEntry,
  StagedRowsPart,
} from "./formats/data-changes.js";
import {
  EntryKind,
  INITIAL_FEATURE_LEVEL,
  OUTCOME_ENTRY_KINDS,
  readEntryKind,
  readFeatureLevelEntry,
  TaskRepair,
  TypeVersions,
  type VersionAnnouncement,
} from "./formats/entry.js";
import { activeBackupHold, applyBackupHold, BackupHold, type BackupHolds } from "./formats/holds.js";
import {
  type DecodedOutcome,
  isNoOpOrRemovalOutcome,
  type OutcomeApplier,
  OutcomesEntryReader,
  StateChangeKind,
} from "./formats/outcome.js";
import { patchState } from "./formats/patch-state.js";
import {
  readSentEnvelope,
  readSentMessageFrame,
  readSentPlainMessage,
  type SentMessage,
  writeSentMessage,
} from "./formats/sent-message.js";
import { NO_SHAPES, readShapes, type ShardShapes } from "./formats/shapes.js";
import {
  acceptsMessagesFrom,
  applySplitEntry,
  isDeliveryToSelf,
  isRetiredBySplit,
  NEVER_SPLIT,
  REFUSED_BY_FROZEN_SHARD_RESULT,
  SplitPhase,
  type SplitState,
} from "./formats/split.js";
import { readChanges } from "./formats/state-changes.js";
import { EncodedObjectReader, encodedContentOf, isEncoded, StoredObject } from "./formats/stored-object.js";
import { isEffectOrResult, TaskKind } from "./formats/task.js";
import { type EventLoopStall, GiveUpCause, readEffectAttemptBatch } from "./formats/task-changes.js";
import { isPausedAfterRestore, shardLifecycleStateOf } from "./shard-state.js";
import {
  type BulkSnapshotFrameReaders,
  type ObjectMachineOptions,
  readRow,
  readSnapshot,
  readSnapshotHead,
  type ShardStateWithoutTables,
  SNAPSHOT_PIECE_BYTES,
  type SnapshotHead,
  type SnapshotStateView,
  writeSnapshot,
  writeSnapshotHead,
} from "./snapshot.js";
import { SplitPreparation } from "./split-preparation.js";
import { CHANGE_LOG_PREFIX, ChangeLog, type ChangeLogHead, readChangeLogSizeEntry } from "./stores/change-log.js";
import { GivenUpEffects, TaskIds, writeGivenUpEffect } from "./stores/given-up-effects.js";
import { Outbox } from "./stores/outbox.js";
import { KEY_ORDER_ROW_PREFIX, KEY_ROW_PREFIX } from "./stores/remembered-keys.js";
import {
  createMemoryTables,
  type MemoryTables,
  ShardData,
  type ShardDataListener,
  type ShardTables,
} from "./stores/shard-data.js";
import { StoredAnswers } from "./stores/stored-answers.js";
import { type Task, type TaskListener, TaskStore, writeTask } from "./stores/task-store.js";

/**
 * The result of an entry that was applied in full. If some of an entry's outcomes were rejected instead, because they
 * no longer fit the state, `Result.value` is the number of rejected outcomes and `Result.data` has their positions.
 */
const ALL_APPLIED: Result = { value: 0 };
/** The result of a message delivery that the shard has refused because a backup is in progress (holds.ts). */
export const REFUSED_BY_BACKUP_HOLD_RESULT: Result = { value: 1 };
const MALFORMED: Result = { value: OUTCOMES_PER_ENTRY_MAX + 1 };

/**
 * How replicas apply one kind of entry. Once a rule has shipped in a release, it must not change, or replicas of
 * different versions would apply an entry differently. Only its `isUpkeep` may change, because that flag affects which
 * entries are proposed, and not how they are applied.
 */
interface EntryRule {
  /**
   * The feature that the entry requires. If a shard's feature level lacks this feature, the shard treats the entry as
   * malformed. Default: every shard applies the entry.
   */
  readonly needs?: ShardFeature;
  /**
   * Whether a shard that is frozen for a split (split.ts) applies the entry. Default: never.
   * - "all": always. Such an entry either does not change the state that the children inherit, or it seals the shard,
   *   which makes that state final.
   * - "own": only if the entry belongs to a delivery of messages that the shard has sent to itself, and only while the
   *   shard is still emptying its outbox.
   */
  readonly frozen?: "all" | "own";
  /**
   * Marks a maintenance entry, which is accepted even on a full disk. The entry's size is bounded by what the shard
   * already stores, and without the entry the shard would stall or repeat work.
   */
  readonly isUpkeep?: true;
  /** Applies the entry. `r` is positioned just after the kind byte. Returning nothing means `ALL_APPLIED`. */
  // biome-ignore lint/suspicious/noConfusingVoidType: most handlers call a function that returns void
  apply(machine: BaseObjectMachine, r: ValueReader, kind: number): Result | void;
}

const KINDS_OF_A_SPLIT: readonly number[] = (["Prepare", "Freeze", "Inherit", "Messages", "Envelopes"] as const).map(
  (name) => EntryKind[name],
);
const UNKNOWN_KIND: EntryRule = { apply: () => MALFORMED };

function byKind(rules: Record<keyof typeof EntryKind, EntryRule>): readonly (EntryRule | undefined)[] {
  const table: EntryRule[] = [];
  for (const [name, kind] of Object.entries(EntryKind)) table[kind] = rules[name as keyof typeof EntryKind];
  return table;
}

/**
 * Observes the local state machine. Its methods run while an entry is applied, so they must only note work for later,
 * and not do it.
 */
export interface MachineListener extends TaskListener {
  onTimer(dueMs: number): void;
  onSent(message: SentMessage): void;
  onStall(stall: EventLoopStall): void;
  /** Called when `announced`, `written`, `shapes` or `level` has changed. */
  onVersions(): void;
  /** Called when there are indexes to build, or rows to remove. */
  onMaintenanceDue(): void;
  /** Called when a snapshot has replaced the whole state, or a new feature level has replaced all tasks. */
  onRestored(): void;
  /**
   * Called when an entry has frozen, thawed or retired the shard for a split, or has resumed the shard after a restore.
   */
  onShardState(): void;
  /** Called when the shard is sealed, because a restored shard replaces it (rsm/seal.ts). */
  onSealed(): void;
  onClosed(): void;
}

/**
 * The heap overhead of one item, on top of its counted size. An item is a task, a sent message, or a client that has
 * stored answers.
 */
const WORK_HEAP_BYTES = 300;
/**
 * Weights for estimating the cost of replaying the log, which decides when the next snapshot is taken. The cost is in
 * bytes: the size of the entries, plus `outcomeBytes` for each outcome. `coldBytes` is added too if the outcome's
 * object had to be decoded or created, because that makes an outcome much slower to apply. Higher values would cause
 * more snapshots, and so shorten restarts.
 *
 * `entryBytes` stands for finding, reading and checking an entry, which outweighs the one or two outcomes that it has
 * under a moderate load. It counts only for entries with such cold objects. Other shards have a small state or keep it
 * on disk, so they restart quickly, and `snapshotEntries` bounds their log.
 */
const REPLAY = { outcomeBytes: 64, coldBytes: 256, entryBytes: 2_048 };

/**
 * The state machine of an object shard, with all its logic. Subclasses only decide whether its tables are in memory or
 * on disk.
 */
export abstract class BaseObjectMachine {
  readonly [HOLDS_OBJECTS_MARKER] = true;
  readonly pieceBytes = SNAPSHOT_PIECE_BYTES;
  readonly copiesPieces = true;
  readonly replicaId: number;
  readonly definitions: ReadonlyMap<string, ObjectDefinition>;
  listener: MachineListener | undefined;
  /** True once the shard is sealed. The host keeps the seal, so the snapshots of this state machine do not have it. */
  isSealed = false;
  readonly #cache: TableCache;
  /** The tables that an in-memory state machine uses. In an on-disk state machine, these tables stay empty. */
  #memory: MemoryTables;
  #data: ShardData;
  #answers = this.#newAnswers();
  #tasks = this.#newTasks();
  #outbox = new Outbox();
  #givenUp = this.#newGivenUp();
  #received = new Map<number, number>();
  #written = new Map<string, number>();
  #announced = new Map<number, VersionAnnouncement>();
  #index = 0;
  #level = INITIAL_FEATURE_LEVEL;
  #holds: BackupHolds = [];
  #split = NEVER_SPLIT;
  #preparation: SplitPreparation | undefined;
  #shapes = NO_SHAPES;
  #changeLog: ChangeLog | undefined;
  #replayBytes = 0;

  constructor(
    replicaId: number,
    definitions: ReadonlyMap<string, ObjectDefinition>,
    options: ObjectMachineOptions = {},
  ) {
    this.replicaId = replicaId;
    this.definitions = definitions;
    this.#cache = options.cache ?? new TableCache(LIMITS.objectCacheBytes);
    this.#memory = createMemoryTables(this.#cache);
    this.#data = this.#dataIn(this.#memory);
  }

  /** Log index of the last applied entry. */
  get index(): number {
    return this.#index;
  }

  /**
   * The feature level of the shard. Nothing that needs a higher level may be written to the shard's log or into a
   * state.
   */
  get level(): number {
    return this.#level;
  }

  get split(): SplitState {
    return this.#split;
  }

  /** Set from the entry `prepare` of a split until its end, unless this replica was restored meanwhile. */
  get preparation(): SplitPreparation | undefined {
    return this.#preparation;
  }

  /**
   * True while a split blocks reads and writes of this shard's objects. A retired parent shard stays frozen forever.
   */
  get isFrozen(): boolean {
    const state = shardLifecycleStateOf(this);
    return state === "frozen" || state === "retired";
  }

  /** What the shard has recorded about the releases of the application that it has run. */
  get shapes(): ShardShapes {
    return this.#shapes;
  }

  get holds(): BackupHolds {
    return this.#holds;
  }

  get data(): Omit<ShardData, "put" | "remove" | "fill" | "stage" | "sweep" | "keepVersions" | "discardChanges"> {
    return this.#data;
  }

  /** The shard's change log, or undefined while it is turned off. */
  get changeLog(): Readonly<Omit<ChangeLog, `add${string}` | "endEntry" | "resize">> | undefined {
    return this.#changeLog;
  }

  get answers(): Pick<StoredAnswers, "find" | "shortage" | "timeMs" | "bytes" | "clients"> {
    return this.#answers;
  }

  get tasks(): Readonly<
    Omit<TaskStore, "add" | "renew" | "replace" | "remove" | "restore" | "setAlarm" | "suspect" | "addProvenance">
  > {
    return this.#tasks;
  }

  get outbox(): Pick<Outbox, "all" | "bytes" | "lastNumber"> {
    return this.#outbox;
  }

  get givenUp(): Pick<GivenUpEffects, "stored" | "at" | "countsAt" | "kept" | "keptMessages"> {
    return this.#givenUp;
  }

  /** The size of the messages that have failed or were refused. They share one budget. */
  get failedBytes(): number {
    return this.#tasks.parkedBytes + this.#givenUp.kept.bytes;
  }

  /** For each sending shard, the number of the last message that was accepted from it. */
  get received(): ReadonlyMap<number, number> {
    return this.#received;
  }

  /** For each object type, the highest version that has written a state. */
  get written(): TypeVersions {
    return this.#written;
  }

  /** The object type versions that each replica has announced for its code, by replica id. */
  get announced(): ReadonlyMap<number, VersionAnnouncement> {
    return this.#announced;
  }

  /** The object type versions that the other replicas have announced for their code. */
  versionsOfOthers(): TypeVersions[] {
    return [...this.#announced].flatMap(([id, { versions }]) => (id === this.replicaId ? [] : [versions]));
  }

  /** The highest version of a type that the code of any replica has. */
  highestVersion(type: string): number {
    const others = this.versionsOfOthers().map((versions) => versions.get(type) ?? 0);
    return Math.max(this.definitions.get(type)?.version ?? 0, ...others);
  }

  /**
   * Returns an object's unfinished effects, including those whose `done` or `failed` has yet to run. The order is the
   * same on every replica.
   */
  effectsOf({ type, key }: Pick<StoredObject, "type" | "key">): Extract<Task, { readonly label: string }>[] {
    const owned = this.#tasks.ownedBy(this.find(type, key)?.refs?.incarnation ?? 0);
    return owned.filter(isEffectOrResult).sort((a, b) => a.id - b.id);
  }

  /**
   * Counts, by type, the objects that no replica can serve. These objects were written by a version that is newer than
   * the code of every replica.
   */
  newerObjects(): [type: string, count: number][] {
    return [...this.definitions.keys()].flatMap((type): [string, number][] => {
      const highest = this.highestVersion(type);
      const count = highest < (this.#written.get(type) ?? 0) ? this.#data.versionCounts.above(type, highest) : 0;
      return count === 0 ? [] : [[type, count]];
    });
  }

  /** Number of objects, by type. */
  counts(): Map<string, number> {
    return this.#data.tables.objects.counts();
  }

  /**
   * Estimates the heap used by tasks, sent messages and stored answers. All three stay in memory even in an on-disk
   * shard.
   */
  protected workBytes(): number {
    const { tasks, outbox, answers, givenUp } = this;
    const items = tasks.all.size + outbox.all.size + answers.clients + givenUp.kept.count;
    const messageBytes = tasks.messageBytes + givenUp.kept.bytes + outbox.bytes;
    return items * WORK_HEAP_BYTES + messageBytes + tasks.effectBudget.bytes + answers.bytes;
  }

  protected get memory(): MemoryTables & { readonly cache: TableCache } {
    return { ...this.#memory, cache: this.#cache };
  }

  [REPLAY_COST_BYTES](): number {
    return this.#replayBytes + this.#memory.objects.coldChanges * REPLAY.coldBytes;
  }

  [SPLIT_COST_FACTORS_METHOD](): SplitCostFactors {
    const { objects, rows } = this.#data.tables;
    const { bytes, keyedBytes, clients } = this.#answers;
    return {
      items: sizeOf(objects).length + sizeOf(rows).length + this.#tasks.all.size,
      workBytes: this.workBytes(),
      copiedBytes: shardSupports(this.#level, "dividedAnswers")
        ? bytes - keyedBytes
        : bytes + clients * WORK_HEAP_BYTES,
    };
  }

  find(type: string, key: string): StoredObject | undefined {
    return this.#data.tables.objects.get(type, key);
  }

  /** Returns up to `limit` keys of objects of this type, starting after the key `after`. */
  keys(type: string, after: string | undefined, limit: number): readonly string[] {
    return this.#data.tables.objects.keys(type, { from: after === undefined ? "" : successorKey(after) }, limit);
  }

  /**
   * Applies the first entry, and further ones until `mustStop` returns true. The check is needed after each entry: an
   * entry holds between one and hundreds of commands, so the host cannot predict how long a batch takes.
   */
  protected applyEntries(entries: readonly SmEntry[], mustStop?: () => boolean): readonly Result[] {
    const results: Result[] = [];
    for (const entry of entries) {
      if (results.length > 0 && mustStop?.() === true) break;
      results.push(this.#apply(entry));
      this.#changeLog?.endEntry(entry.cmd);
    }
    return results;
  }

  /**
   * The rule for each kind of entry. The compiler checks that no kind is missing. entry.ts describes their encoding.
   */
  static readonly #ENTRIES = byKind({
    Outcomes: { apply: (m, r, kind) => m.#applyOutcomes(r, kind) },
    BoundOutcomes: { needs: "boundAnswers", apply: (m, r, kind) => m.#applyOutcomes(r, kind) },
    DataOutcomes: { needs: "collections", apply: (m, r, kind) => m.#applyOutcomes(r, kind) },
    TaskOutcomes: { needs: "timersAndEffects", apply: (m, r, kind) => m.#applyOutcomes(r, kind) },
    AlarmOutcomes: { needs: "provenance", apply: (m, r, kind) => m.#applyOutcomes(r, kind) },
    Replace: { needs: "replacedEffects", apply: (m, r) => m.#replace(r) },
    Import: { needs: "importRules", apply: (m, r) => m.#import(r) },
    Release: { needs: "importRules", isUpkeep: true, apply: (m, r) => applyReleaseTimers(m.#taskState(), r) },
    ImportProgress: { needs: "importRules", apply: (m, r) => m.#data.imports.setProgress(r.text(), r.text()) },

    Messages: { frozen: "own", apply: (m, r) => m.#receive(r.varint(), r.items(readSentPlainMessage)) },
    Envelopes: {
      needs: "timersAndEffects",
      frozen: "own",
      apply: (m, r) => m.#receive(r.varint(), r.items(readSentEnvelope)),
    },
    Rewind: { needs: "holds", frozen: "own", isUpkeep: true, apply: (m, r) => m.#rewind(r) },
    Delivered: { frozen: "all", isUpkeep: true, apply: (m, r) => m.#delivered(r) },
    Hold: { needs: "holds", frozen: "all", isUpkeep: true, apply: (m, r) => m.#hold(r) },

    Fire: { needs: "timersAndEffects", isUpkeep: true, apply: (m, r) => fireDueTimers(m.#taskState(), r.varint()) },
    FireNamed: { needs: "fireNamed", isUpkeep: true, apply: (m, r) => applyFireNamedTimers(m.#taskState(), r) },
    Effects: {
      needs: "timersAndEffects",
      isUpkeep: true,
      apply: (m, r) => applyEffectAttemptBatch(m.#taskState(), readEffectAttemptBatch(r)),
    },
    Suspect: { needs: "crashReports", isUpkeep: true, apply: (m, r) => m.#tasks.suspect(r.varint(), r.varint()) },
    Repair: { needs: "crashReports", isUpkeep: true, apply: (m, r) => m.#repair(r) },
    Forget: { needs: "givenUpEffects", isUpkeep: true, apply: (m, r) => m.#forget(r) },
    Revive: { needs: "refusedTasks", isUpkeep: true, apply: (m, r) => applyRevive(m.#taskState(), r) },
    ForgetKeys: { needs: "rememberedKeys", isUpkeep: true, apply: (m, r) => m.#data.keys.forget(r.varint()) },

    Stage: { needs: "collections", apply: (m, r) => m.#data.stage(StagedRowsPart.read(r)) },
    Sweep: { needs: "collections", isUpkeep: true, apply: (m, r) => m.#data.sweep(texts.read(r)) },
    Fill: { needs: "indexes", apply: (m, r) => m.#data.fill(LegacyIndexBuildPage.read(r)) },
    Declare: { needs: "indexVersions", isUpkeep: true, apply: (m, r, kind) => m.#declare(r, kind) },
    IndexPage: { needs: "indexVersions", apply: (m, r, kind) => m.#data.indexSets.fill(readIndexBuildPage(r, kind)) },
    IndexCode: { needs: "indexScans", isUpkeep: true, apply: (m, r, kind) => m.#declare(r, kind) },
    IndexScan: { needs: "indexScans", apply: (m, r, kind) => m.#data.indexSets.fill(readIndexBuildPage(r, kind)) },
    Recount: { needs: "rowVersions", isUpkeep: true, apply: (m, r) => m.#data.versionCounts.count(r.text()) },
    ChangeLog: { needs: "changeLog", isUpkeep: true, apply: (m, r) => m.#setChangeLog(r) },
    Fingerprints: { needs: "feedFingerprints", isUpkeep: true, apply: (m, r) => m.#data.fingerprints.apply(r) },
    Shapes: { needs: "shapes", isUpkeep: true, apply: (m, r) => m.#recordShapes(readShapes(r)) },

    Versions: { frozen: "all", isUpkeep: true, apply: (m, r) => m.#announce(r) },
    Level: { frozen: "all", isUpkeep: true, apply: (m, r) => m.#applyLevel(readFeatureLevelEntry(r)) },
    Prepare: { needs: "splitsPrepare", frozen: "all", apply: (m, r, kind) => m.#applySplitStep(r, kind) },
    Inherit: { needs: "splitsPrepare", frozen: "all", isUpkeep: true, apply: (m, r) => m.#inherit(r) },
    Freeze: { needs: "splits", frozen: "all", apply: (m, r, kind) => m.#applySplitStep(r, kind) },
    Thaw: { needs: "splits", frozen: "all", isUpkeep: true, apply: (m, r, kind) => m.#applySplitStep(r, kind) },
    Retire: { needs: "splits", frozen: "all", isUpkeep: true, apply: (m, r, kind) => m.#applySplitStep(r, kind) },
  });

  /**
   * True if the entry is accepted even on a full disk: a maintenance entry (`isUpkeep`), or outcomes that do nothing
   * but remove objects.
   */
  [IS_DELETE_ONLY_COMMAND](entry: Uint8Array): boolean {
    const r = new ValueReader(entry);
    const kind = readEntryKind(r);
    if (!OUTCOME_ENTRY_KINDS.includes(kind)) return BaseObjectMachine.#ENTRIES[kind]?.isUpkeep === true;
    const outcomes = new OutcomesEntryReader(r, 0, kind, (type) => type);
    for (let left = outcomes.count; left > 0; left--) if (!outcomes.next(isNoOpOrRemovalOutcome)) return false;
    return true;
  }

  /**
   * A shard at its `maxBytes` can still be split. For that it must take the steps of a split, and accept the messages that
   * drain its outbox and those of other shards. The inbox has its own bound.
   */
  [PASSES_SIZE_LIMIT](entry: Uint8Array): boolean {
    return KINDS_OF_A_SPLIT.includes(readEntryKind(new ValueReader(entry)));
  }

  [HAS_FREE_PAGES](): boolean {
    return false;
  }

  #apply({ index, cmd }: SmEntry): Result {
    // Revisions are log indexes, so an index that repeats could make a stale outcome fit.
    assert(index > this.#index, "the entries of an object shard have rising indexes");
    this.#index = index;
    this.#replayBytes += cmd.length;
    try {
      const r = new ValueReader(cmd);
      const kind = readEntryKind(r);
      const rule = BaseObjectMachine.#ENTRIES[kind] ?? UNKNOWN_KIND;
      if (rule.needs !== undefined && !shardSupports(this.#level, rule.needs)) return MALFORMED;
      if (this.isFrozen && rule.frozen !== "all" && !(rule.frozen === "own" && isDeliveryToSelf(this.#split, r)))
        return REFUSED_BY_FROZEN_SHARD_RESULT;
      return rule.apply(this, r, kind) ?? ALL_APPLIED;
    } catch (error) {
      if (error instanceof MalformedError) return MALFORMED;
      throw error;
    }
  }

  #applyOutcomes(r: ValueReader, kind: number, perform = this.#perform): Result {
    // The children of a split would lack the change.
    assert(this.#split.phase === SplitPhase.Open, "a frozen shard applies no outcomes");
    // A replica of version 0.11 stores a Buffer as a Uint8Array, and all replicas must store the same bytes.
    r.keepsBuffers = shardSupports(this.#level, "buffers");
    const entry = new OutcomesEntryReader(r, this.#index, kind, this.#shared);
    let refused: readonly number[] = EMPTY_LIST;
    this.#replayBytes += entry.count * REPLAY.outcomeBytes;
    this.#answers.advance(entry.timeMs);
    this.#givenUp.expire(entry.timeMs);
    const { coldChanges } = this.#memory.objects;
    for (let position = 0; position < entry.count; position++) {
      if (!entry.next(perform)) refused = pushOrCreate(refused, position);
    }
    if (this.#memory.objects.coldChanges > coldChanges) this.#replayBytes += REPLAY.entryBytes;
    return refused.length === 0 ? ALL_APPLIED : { value: refused.length, data: Uint8Array.from(refused) };
  }

  #replace(r: ValueReader): Result {
    const [failure, outcomes] = [GiveUpCause.read(r), new ValueReader(r.blob())];
    const kind = readEntryKind(outcomes);
    if (!OUTCOME_ENTRY_KINDS.includes(kind)) return MALFORMED;
    return this.#applyOutcomes(outcomes, kind, (outcome, reader, end) => {
      const effects = this.effectsOf(outcome);
      const fits = this.#perform(outcome, reader, end);
      for (const effect of effects) if (!this.#tasks.all.has(effect.id)) this.#givenUp.add(effect, failure);
      return fits;
    });
  }

  #import(r: ValueReader): Result {
    return { value: 0, data: applyImport(() => this.#taskState(), r, this.#perform, this.#applyOutcomes.bind(this)) };
  }

  #receive(fromShardId: number, messages: readonly SentMessage[]): Result {
    if (activeBackupHold(this.#holds) !== undefined) return REFUSED_BY_BACKUP_HOLD_RESULT;
    assert(acceptsMessagesFrom(this.#split, fromShardId), "a frozen shard accepts no messages from other shards");
    const state = this.#taskState();
    for (const message of messages) {
      if (message.number <= (this.#received.get(fromShardId) ?? 0)) continue;
      this.#received.set(fromShardId, message.number);
      receiveMessageAsTask(state, message);
    }
    return ALL_APPLIED;
  }

  #delivered(r: ValueReader): void {
    for (const number of r.items(() => r.varint())) this.#outbox.remove(number);
    this.#sealIfDrained();
  }

  #applySplitStep(r: ValueReader, kind: number): void {
    const before = this.#split;
    this.#split = applySplitEntry(before, kind, r, { index: this.#index, isPaused: isPausedAfterRestore(this) });
    if (this.#split === before) return;
    if (this.#split.preparedIndex !== before.preparedIndex) this.#endPreparation();
    if (kind === EntryKind.Prepare) this.#preparation = new SplitPreparation(this.#data.tables, this.prepareSnapshot());
    // The attempts of effects and their leases continue in a shard that stays open.
    if (before.phase === SplitPhase.Open && this.#split.phase === SplitPhase.Open) return;
    this.#sealIfDrained();
    if (isRetiredBySplit(this)) this.#dropObjects();
    this.listener?.onShardState();
  }

  #endPreparation(): void {
    const view = this.#preparation?.takeView();
    if (view !== undefined) this.closeView(view);
    this.#preparation?.stopNoting();
    this.#preparation = undefined;
  }

  /** Applies the part of the parent's changes that this child awaits, and ignores any other. */
  #inherit(r: ValueReader): void {
    const [splitId, part, isLast] = [r.varint(), r.varint(), r.u8() === 1];
    if (splitId !== this.#split.splitId || part === 0 || part !== this.#split.awaitedPart) return;
    const head = readSnapshotHead(new ValueReader(r.blob()));
    const { tables } = this.#data;
    applyInheritedItems(r, { ...tables, tasks: this.#tasks, answers: this.#answers, givenUp: this.#givenUp });
    const own = { index: this.#index, holds: this.#holds, level: Math.max(this.#level, head.level) };
    const announced = new Map([...head.announced, ...this.#announced]);
    const split = { ...this.#split, awaitedPart: isLast ? 0 : part + 1 };
    this.#restore({ ...head, ...own, announced, split }, tables);
    if (isLast) this.listener?.onShardState();
  }

  #sealIfDrained(): void {
    if (this.#split.phase !== SplitPhase.Draining || this.#outbox.all.size > 0) return;
    const sealed = { phase: SplitPhase.Sealed, sealedIndex: this.#index, announced: new Map(this.#announced) };
    this.#split = { ...this.#split, ...sealed, sealedLevel: this.#level };
  }

  /**
   * Clears a retired shard (the parent of a finished split), but keeps the number of the last message that it has sent.
   *
   * The response to a message delivery may still arrive, with the last number that the receiver has seen. If this
   * shard's number were reset, the receiver's number would be higher. The `OutboxSender` would conclude that this shard
   * was restored from a backup, and would wrongly rewind the receiver's number.
   */
  #dropObjects(): void {
    assert(this.#outbox.all.size === 0, "a shard is retired only after it has delivered its messages");
    const { lastNumber } = this.#outbox;
    this.clear();
    this.#outbox.lastNumber = lastNumber;
  }

  #hold(r: ValueReader): void {
    this.#holds = applyBackupHold(this.#holds, BackupHold.read(r));
  }

  #repair(r: ValueReader): Result {
    const { tasks, removed } = TaskRepair.read(r);
    return { value: applyTaskRepair(this.#taskState(), tasks, removed) };
  }

  #forget(r: ValueReader): void {
    for (const { id } of TaskIds.read(r)) this.#givenUp.remove(id);
  }

  #declare(r: ValueReader, kind: number): void {
    const declared = readIndexDeclareEntry(r, kind);
    this.#data.indexSets.declare(declared.type, declared, declared.checksums);
  }

  #recordShapes(shapes: ShardShapes): void {
    if (shapes.number !== this.#shapes.number + 1) return;
    this.#shapes = shapes;
    this.listener?.onVersions();
  }

  #setChangeLog(r: ValueReader): void {
    const head = readChangeLogSizeEntry(r, this.#index);
    if (head.bytesMax > 0) {
      this.#changeLog ??= this.#openChangeLog(head);
      this.#changeLog.resize(head.bytesMax);
    } else if (this.#changeLog !== undefined) {
      this.#data.discardChanges(this.#changeLog);
      this.#changeLog = undefined;
    }
  }

  #openChangeLog(head: ChangeLogHead): ChangeLog {
    return new ChangeLog(head, this.#data.tables.rows, () => this.#answers.timeMs);
  }

  #taskState(): TaskApplyContext {
    const { timeMs } = this.#answers;
    return {
      data: this.#data,
      tasks: this.#tasks,
      outbox: this.#outbox,
      givenUp: this.#givenUp,
      changeLog: this.#changeLog,
      countsAsks: shardSupports(this.#level, "importRules"),
      timeMs,
      listener: this.listener,
    };
  }

  #rewind(r: ValueReader): void {
    const [fromShardId, last, lower] = [r.varint(), r.varint(), r.varint()];
    const wasPaused = isPausedAfterRestore(this);
    if (this.#received.get(fromShardId) === last) this.#received.set(fromShardId, lower);
    if (isPausedAfterRestore(this) !== wasPaused) this.listener?.onShardState();
  }

  #applyLevel(level: number): void {
    const hadProvenance = shardSupports(this.#level, "provenance");
    const hadVersions = shardSupports(this.#level, "rowVersions");
    this.#raise(level);
    if (!hadVersions && shardSupports(this.#level, "rowVersions")) this.#data.keepVersions(this.#written);
    if (hadProvenance || !shardSupports(this.#level, "provenance") || this.#tasks.all.size === 0) return;
    this.#tasks.addProvenance();
    this.listener?.onRestored();
  }

  /**
   * Raises the shard's feature level. Throws at a level that this version does not know, which stops the replica. If
   * the replica skipped the entries of that level instead, it could become leader with a stale state.
   */
  #raise(level: number): void {
    if (level > FEATURE_LEVEL_MAX) {
      const what = `the shard is at feature level ${level}: install version ${versionOfLevel(level)} or later`;
      throw new OpError("DL_ERR_VERSION", what);
    }
    if (level <= this.#level) return;
    this.#level = level;
    if (shardSupports(level, "keptWork")) this.#givenUp.keepMessages();
    this.listener?.onVersions();
  }

  #announce(r: ValueReader): void {
    const [replicaId, versions] = [r.varint(), TypeVersions.read(r)];
    if (versions.size === 0) this.#announced.delete(replicaId);
    else this.#announced.set(replicaId, { index: this.#index, versions });
    this.listener?.onVersions();
  }

  /**
   * Applies one outcome. Returns false and changes nothing if the outcome no longer fits the state, for example because
   * its object has changed since the commands ran.
   */
  readonly #perform: OutcomeApplier = (outcome, reader, end) => {
    const { type, key, revision, calls, tasks, sent, alarmMs, taskChanges } = outcome;
    const before = this.find(type, key);
    if ((before?.revision ?? 0) !== revision) return false;
    for (const call of calls) {
      // From the feature "boundAnswers" on, answers are stored under their caller. An outcome that was proposed just
      // before the feature level rose names no caller, so the check below could miss that its call already has an
      // answer. Reject the outcome, so that the command runs again.
      if (call.caller === undefined && shardSupports(this.#level, "boundAnswers")) return false;
      if (this.#answers.find(call, call.caller) !== undefined) return false;
    }
    let expired: readonly Task[] | undefined;
    for (const { id } of tasks) {
      const task = this.#tasks.all.get(id);
      if (task === undefined) return false;
      if (task.kind === TaskKind.Expiry && shardSupports(this.#level, "keptWork"))
        expired = this.#tasks.ownedBy(task.incarnation);
    }
    if (outcome.stateChange !== StateChangeKind.None) {
      if (!this.#data.fits(type, outcome.version, outcome.data)) return false;
      const isAwaited = taskChanges !== undefined && needsObjectIncarnation(taskChanges, sent);
      if (outcome.stateChange === StateChangeKind.Removed) this.#data.remove(before);
      else this.#data.put(before, this.#after(outcome, before, reader, end), outcome.data, isAwaited);
    }
    if (expired !== undefined)
      this.#givenUp.addExpired(
        expired.filter(({ id }) => !this.#tasks.all.has(id)),
        tasks,
        this.#answers.timeMs,
      );
    this.#changeLog?.addOutcome(outcome, before);
    for (const call of calls) this.#answers.store(call, outcome);
    for (const { id, retryMs, error } of tasks) {
      const task = this.#tasks.remove(id);
      this.#changeLog?.addTask(task);
      if (task !== undefined && retryMs > 0) this.#tasks.add(task, retryMs, task.failures + 1, error);
      else if (task !== undefined && error !== "" && shardSupports(this.#level, "refusedTasks"))
        this.#givenUp.addRefused(task, this.#answers.timeMs, error);
    }
    if (alarmMs !== undefined) {
      this.#tasks.setAlarm(type, key, alarmMs, outcome.alarmProvenance);
      this.#givenUp.replaceTimer(type, key, undefined);
    }
    if (taskChanges !== undefined && taskChanges.length > 0) applyTaskChanges(this.#taskState(), outcome, taskChanges);
    for (const message of sent) addToOutbox(this.#taskState(), message);
    return true;
  };

  #after(
    { type, key, version, stateChange, size }: DecodedOutcome,
    before: StoredObject | undefined,
    reader: ValueReader,
    end: number,
  ): StoredObject {
    const state = readState(stateChange, before, reader, end);
    if (version !== before?.version) this.#noteWritten(type, version);
    // Reuse the key string that the table already holds.
    return new StoredObject({ type, key: before?.key ?? key, revision: this.#index, version, size }, state);
  }

  #noteWritten(type: string, version: number): void {
    if (version <= (this.#written.get(type) ?? 0)) return;
    this.#written.set(type, version);
    this.listener?.onVersions();
  }

  readonly #shared = (type: string): string => this.definitions.get(type)?.name ?? type;

  #dataIn(tables: ShardTables, level = this.#level): ShardData {
    const listener: ShardDataListener = {
      onDeclared: (type, version) => this.#noteWritten(type, version),
      onMaintenanceDue: () => this.listener?.onMaintenanceDue(),
      onEnded: (incarnation) => {
        for (const { id } of this.#tasks.ownedBy(incarnation)) this.#tasks.remove(id);
      },
    };
    return new ShardData(tables, listener, shardSupports(level, "rowVersions"));
  }

  /**
   * The number of reads that have hit corrupt data on disk. It is 0 here; the subclass with tables on disk overrides
   * it.
   */
  get damagedReads(): number {
    return 0;
  }

  /**
   * Checks whether a series of reads has hit corrupt data. The argument is the value that `damagedReads` had before
   * those reads. If the counter has risen since, this throws the error of the last read that hit corrupt data.
   */
  throwIfDamaged(_damagedReads: number): void {}

  /**
   * Runs a read. The query must be a function from this process. The function is called while the state is safe to
   * read.
   */
  lookup(query: unknown): unknown {
    if (typeof query === "function") return query(this);
    throw new OpError("DL_ERR_INVALID_OPERATION", "this shard holds objects: call their queries");
  }

  prepareSnapshot(): SnapshotStateView {
    const { objects, rows } = this.#data.tables;
    return { ...this.smallParts(), objects: objects.view(), rows: rows.view() };
  }

  smallParts(): ShardStateWithoutTables {
    return {
      index: this.#index,
      timeMs: this.#answers.timeMs,
      answers: this.#answers.view(),
      tasks: [...this.#tasks.all.values()],
      lastTaskId: this.#tasks.lastId,
      sent: [...this.#outbox.all.values()],
      lastNumber: this.#outbox.lastNumber,
      givenUp: this.#givenUp.stored,
      received: new Map(this.#received),
      written: new Map(this.#written),
      announced: new Map(this.#announced),
      level: this.#level,
      holds: this.#holds,
      suspects: new Map(this.#tasks.suspects),
      split: this.#split,
      shapes: this.#shapes,
      changeLog: this.#changeLog?.head(),
    };
  }

  async saveSnapshot(prepared: unknown, sink: SnapshotSink, signal: AbortSignal): Promise<void> {
    const view = prepared as SnapshotStateView;
    try {
      await writeSnapshot(view, sink, signal);
    } finally {
      this.closeView(view);
    }
  }

  protected closeView({ objects, rows }: SnapshotStateView): void {
    objects.close();
    rows.close();
  }

  /**
   * Reads a snapshot into a state machine that was cleared. `loaders` add the snapshot's objects and rows to `tables`.
   */
  protected async recoverInto(
    tables: ShardTables,
    source: SnapshotSource,
    signal: AbortSignal,
    loaders: Pick<BulkSnapshotFrameReaders, "objectFrame" | "copiesObjects" | "row">,
  ): Promise<void> {
    const head = await readSnapshot(source, signal, {
      client: (r, version) => this.#answers.restore(r, version),
      task: (r) => this.#tasks.restore(r),
      sent: (r) => this.#outbox.put(readSentMessageFrame(r)),
      givenUp: (r) => this.#givenUp.restore(r),
      ...loaders,
    });
    // The next task or message would otherwise fail an assertion, which reports a bug and not damaged data.
    const isAhead = this.#tasks.highestId > head.lastTaskId || this.#outbox.highestNumber > head.lastNumber;
    if (isAhead && !isRetiredBySplit(head))
      throw new MalformedError("a task or sent message of the snapshot has a higher number than its head allows");
    // A retired shard (the parent of a finished split) has no objects. Ignore the tables that its disk may still have
    // after a crash.
    this.#restore(head, isRetiredBySplit(head) ? createMemoryTables(this.#cache) : tables);
  }

  #restore(head: SnapshotHead, tables: ShardTables): void {
    this.#data = this.#dataIn(tables, head.level);
    this.#index = head.index;
    this.#answers.startAt(head.timeMs);
    this.#tasks.lastId = head.lastTaskId;
    this.#outbox.lastNumber = head.lastNumber;
    this.#received = new Map(head.received);
    this.#written = new Map(head.written);
    this.#announced = new Map(head.announced);
    this.#holds = head.holds;
    // Suspects are tasks that ran when a process crashed. Keep only this shard's suspects: after a split, a child's
    // first snapshot also lists the suspects of its sibling.
    this.#tasks.suspects = new Map([...head.suspects].filter(([id]) => this.#tasks.all.has(id)));
    this.#split = head.split;
    this.#shapes = head.shapes;
    this.#changeLog = head.changeLog && this.#openChangeLog(head.changeLog);
    this.#level = INITIAL_FEATURE_LEVEL;
    this.#raise(head.level);
    this.listener?.onRestored();
  }

  protected clear(): void {
    this.#endPreparation();
    this.#data.observers.notifyAll();
    this.#replayBytes = this[REPLAY_COST_BYTES]();
    this.#memory.objects.release();
    this.#memory = createMemoryTables(this.#cache);
    this.#data = this.#dataIn(this.#memory);
    this.#answers = this.#newAnswers();
    this.#tasks = this.#newTasks();
    this.#outbox = new Outbox();
    this.#givenUp = this.#newGivenUp();
    this.#changeLog = undefined;
  }

  #newAnswers(): StoredAnswers {
    return new StoredAnswers(() => (shardSupports(this.#level, "rememberedKeys") ? this.#data.keys : undefined));
  }

  #newGivenUp(): GivenUpEffects {
    return new GivenUpEffects((discarded) => {
      if (shardSupports(this.#level, "refusedTasks")) this.#data.overflow.add(discarded);
    });
  }

  #newTasks(): TaskStore {
    const listener: TaskListener = {
      onTask: (task) => this.listener?.onTask(task),
      onEffectGone: (task) => this.listener?.onEffectGone(task),
    };
    return new TaskStore(listener, (task, dueMs) =>
      shardSupports(this.#level, "provenance")
        ? deriveLegacyProvenance(task, dueMs, this.find(task.type, task.key), this.#written)
        : undefined,
    );
  }

  [ON_SEALED](): void {
    this.isSealed = true;
    this.listener?.onSealed();
  }

  close(): void {
    this.clear();
    this.listener?.onClosed();
  }

  getHash(): Promise<string> {
    return this[HASH_IN_STEPS](() => undefined);
  }

  /**
   * Hashes the state as it is at the time of the call, by adding the hashes of all parts. Calls `nextStep` from time to
   * time while hashing, so that other work can run.
   */
  async [HASH_IN_STEPS](nextStep: StepScheduler): Promise<string> {
    const { objects, rows } = this.#data.tables;
    const view = { ...this.smallParts(), objects: sizeOf(objects), rows: sizeOf(rows) };
    const tableHashes = await Promise.all([objects.hash(nextStep), rows.hash(nextStep)]);
    const w = new ValueWriter();
    let sum = 0;
    let bytes = 0;
    const hashOf = <T>(write: (w: ValueWriter, item: T) => ValueWriter, item: T): number => {
      bytes += write(w.begin("state"), item).length;
      return mix32(crc32(w.since(0)));
    };
    const add = async <T>(items: readonly T[], hash: (item: T) => number): Promise<void> => {
      for (const item of items) {
        sum = (sum + hash(item)) | 0;
        if (bytes < SNAPSHOT_PIECE_BYTES) continue;
        await nextStep();
        bytes = 0;
      }
    };
    sum = (hashOf(writeSnapshotHead, view) + tableHashes[0] + tableHashes[1]) | 0;
    await add(view.tasks, (task) => hashOf(writeTask, task));
    await add(view.sent, (message) => hashOf(writeSentMessage, message));
    await add(view.givenUp, (effect) => hashOf(writeGivenUpEffect, effect));
    return `${view.objects.length}:${hex32(sum)}`;
  }
}

/** The state machine of an object shard that keeps its tables in memory. */
export class ObjectMachine extends BaseObjectMachine implements ConcurrentStateMachine {
  /** @internal */
  readonly partialUpdate: PartialBatchUpdater = {
    replaces: this.update,
    apply: (entries, isOverBudget) => this.applyEntries(entries, isOverBudget),
  };

  [ESTIMATE_STATE_BYTES](): number {
    const { objects, rows } = this.memory;
    return objects.footprint.encodedBytes + rows.footprint.encodedBytes;
  }

  [BOOKKEEPING_BYTES](): number {
    const { rows } = this.memory;
    return (
      rows.encodedBytesOf(KEY_ROW_PREFIX) +
      rows.encodedBytesOf(KEY_ORDER_ROW_PREFIX) +
      rows.encodedBytesOf(CHANGE_LOG_PREFIX)
    );
  }

  [MEMORY_USE](): StateMachineMemory {
    const { objects, rows, cache } = this.memory;
    const [a, b] = [objects.footprint, rows.footprint];
    const heapBytes = a.heapBytes + b.heapBytes + this.workBytes();
    return { heapBytes, gapBytes: a.gapBytes + b.gapBytes, outsideBytes: a.outsideBytes, cache };
  }

  update(entries: readonly SmEntry[]): readonly Result[] {
    return this.applyEntries(entries);
  }

  async recoverFromSnapshot(source: SnapshotSource, signal: AbortSignal): Promise<void> {
    this.clear();
    const { objects, rows } = this.memory;
    const object = new EncodedObjectReader();
    await this.recoverInto({ objects, rows }, source, signal, {
      copiesObjects: true,
      objectFrame(bytes, start, end) {
        object.read(bytes, start, end);
        if (!objects.loadRaw(object.prefix, object)) objects.load(object, object.leastHeapBytes);
      },
      row(r) {
        const { prefix, key, value } = readRow(r);
        rows.set(prefix, key, value);
      },
    });
    objects.endLoading();
  }
}

function readState(
  stateChange: number,
  before: StoredObject | undefined,
  reader: ValueReader,
  end: number,
): StoredObject["content"] {
  if (stateChange === StateChangeKind.Whole) return encodedContentOf(reader.peek(end)) ?? readStateRoot(reader);
  if (stateChange !== StateChangeKind.Changed || before === undefined)
    throw new MalformedError(`change ${stateChange} does not fit the state`);
  const patched = isEncoded(before.content) ? patchState(before.content, reader, end) : undefined;
  if (patched !== undefined) return patched;
  let { state } = before;
  while (reader.offset < end) state = readChanges(state, reader);
  return state;
}

function sizeOf(table: ShardTables[keyof ShardTables]): { readonly length: number } {
  return { length: [...table.counts().values()].reduce((sum, count) => sum + count, 0) };
}
