/**
 * Collects consecutive commands and tasks of one object into one outcome. Each command or task runs on the state that
 * its predecessor left.
 */

import { EMPTY_LIST, pushOrCreate } from "../../../shared/collections/lazy-list.js";
import { LIMITS } from "../../../shared/limits.js";
import type { ObjectDefinition } from "../../../shared/objects/define.js";
import { EXACT_ENCODING, encodeWith, type PlainObjectOrArray } from "../../../shared/objects/value.js";
import { activityOfTask, conditionBlocks, taskTooNewReason } from "../admission/gate.js";
import { FIXED_SHARD_MEMORY_BUDGETS, heapLimitErrorSuffixOf } from "../admission/heap-budgets.js";
import type { CrashGuard } from "../crashes/crash-guard.js";
import { RowsDraft } from "../drafts/rows-draft.js";
import type { ShardMemoryBudgets } from "../ports/replica-port.js";
import { InitialFields } from "../releases/initial-fields.js";
import { VisibleStates } from "../releases/visible-states.js";
import { dueExpiryOf } from "../state/expiry.js";
import type { CollectionAndIndexChanges, ObjectIndexValues } from "../state/formats/data-changes.js";
import {
  type Answer,
  AnswerKind,
  type CallIdAndAnswer,
  type Outcome,
  StateChangeKind,
} from "../state/formats/outcome.js";
import type { TaskProvenance } from "../state/formats/provenance.js";
import { applyChanges } from "../state/formats/state-changes.js";
import type { StoredObject } from "../state/formats/stored-object.js";
import type { TaskResult } from "../state/formats/task.js";
import {
  createPlainMessage,
  createReplyTask,
  DROPPED_ERROR_CODE,
  type Effect,
  type EffectOrAskResult,
  EffectOrAskResultKind,
  type Envelope,
  effectNameOfTask,
  TaskKind,
} from "../state/formats/task.js";
import type { TaskChange } from "../state/formats/task-changes.js";
import type { BaseObjectMachine } from "../state/machine.js";
import {
  AWAITS_TYPE_VERSION_DUE_MS,
  qualifiedEffectName,
  qualifiedMethodName,
  type Task,
  taskSizeBytes,
} from "../state/stores/task-store.js";
import { type BackpressureCheck, MessageSenderKind, messageSenderKindOf } from "../tasks/backpressure.js";
import { taskRetryDelayMs } from "../tasks/retry-delays.js";
import { type AppInvoker, EMPTY_ANSWER, failedAnswer, mustStoreState, unchangedRunResult } from "./app-invoker.js";
import { outcomeTooLargeMessage } from "./collections.js";
import { isDeleteOnlyRun } from "./deletions.js";
import type { MethodRunResult, MethodTarget } from "./method.js";

/** Approximate size of a call in a log entry, excluding its answer. */
const CALL_BYTES = 100;
const NO_STATE: PlainObjectOrArray = [];

/** Collects the changes of consecutive commands and tasks of one object into one outcome. */
export class OutcomeBuilder implements MethodTarget {
  readonly machine: BaseObjectMachine;
  readonly now: number;
  readonly stored: StoredObject | undefined;
  readonly #type: string;
  readonly #key: string;
  readonly #budgets: ShardMemoryBudgets;
  #calls: readonly CallIdAndAnswer[] = EMPTY_LIST;
  #tasks: readonly TaskResult[] = EMPTY_LIST;
  #sent: readonly Envelope[] = EMPTY_LIST;
  #taskChanges: TaskChange[] | undefined;
  #startedBytes = 0;
  #changes: readonly Uint8Array[] = EMPTY_LIST;
  #stateChange: number = StateChangeKind.None;
  #alarmMs: number | null | undefined;
  #alarmProvenance: TaskProvenance | undefined;
  #version = 0;
  /** The state on which the last command ran. */
  #state: PlainObjectOrArray = NO_STATE;
  #hasState = false;
  #states: VisibleStates | undefined;
  /**
   * The last command's changes, not yet applied to `#state`. They are applied lazily, because most objects get only one
   * command per entry.
   */
  #unapplied: Uint8Array | undefined;
  #rows: RowsDraft | undefined;
  #indexed: ObjectIndexValues | undefined;
  /** True if a command of this batch has removed the object, so that its stored rows are gone. */
  #wasRemoved = false;
  #size: number;
  #bytes = 0;

  constructor(
    machine: BaseObjectMachine,
    { type, key }: Pick<StoredObject, "type" | "key">,
    now: number,
    budgets = FIXED_SHARD_MEMORY_BUDGETS,
  ) {
    this.#budgets = budgets;
    this.machine = machine;
    this.now = now;
    this.#type = type;
    this.#key = key;
    this.stored = machine.find(type, key);
    this.#size = this.stored?.size ?? 0;
  }

  /** Approximate size of the outcome. */
  get bytes(): number {
    return this.#bytes + (this.#stateChange === StateChangeKind.Whole ? this.#size : 0);
  }

  /** The size of the effects that the batch's commands have started. */
  get startedBytes(): number {
    return this.#startedBytes;
  }

  /**
   * The object's incarnation as the next command sees it; 0 if no applied entry has assigned an incarnation. The
   * incarnation is an id that changes if the object is removed and created again (stored-object.ts).
   */
  get incarnation(): number {
    return this.#wasRemoved ? 0 : (this.stored?.refs?.incarnation ?? 0);
  }

  /** The time at which the object has expired; undefined if it has not. */
  get expiredMs(): number | undefined {
    return this.#wasRemoved ? undefined : dueExpiryOf(this.machine, this.stored, this.now)?.dueMs;
  }

  /** True if an earlier command of this outcome has made the task stale: replaced it, or removed its object. */
  cancels(task: Task): boolean {
    switch (task.kind) {
      case TaskKind.Message:
      case TaskKind.Ask:
        return false;
      case TaskKind.Alarm:
        return this.#alarmMs !== undefined;
      case TaskKind.Reply:
      case TaskKind.Effect:
      case TaskKind.Result:
        return this.#wasRemoved;
      case TaskKind.Timer:
      case TaskKind.Expiry: {
        const replaces = ({ kind, label }: TaskChange) => kind !== TaskKind.Effect && label === task.label;
        return this.#wasRemoved || this.#taskChanges?.some(replaces) === true;
      }
    }
  }

  startBlockReason(effect: Effect, bytes: number, isTask: boolean): string | undefined {
    const { effectBudget } = this.machine.tasks;
    const limits = { bytesMax: this.#budgets.bytesMax("effects"), proposedBytes: this.#budgets.proposedBytes, isTask };
    const reason = effectBudget.blockReason(
      this.incarnation,
      qualifiedEffectName(effect),
      this.#startedBytes + bytes,
      limits,
    );
    return reason && reason + heapLimitErrorSuffixOf(this.#budgets, "effects");
  }

  state(definition: ObjectDefinition): PlainObjectOrArray {
    if (!this.#hasState) {
      this.#states = VisibleStates.of(definition, this.machine.shapes);
      if (this.#before() === undefined) this.#states.checkCanCreate(this.machine);
      this.#state = this.#states.show(this.#before());
      this.#hasState = true;
      this.#version = definition.version;
    }
    return this.#current();
  }

  isStateUnstored(): boolean {
    return this.#stateChange === StateChangeKind.None
      ? this.#state !== this.stored?.state
      : this.#stateChange === StateChangeKind.Removed;
  }

  isInitialMadeUp(definition: ObjectDefinition): boolean {
    return this.#before() === undefined && InitialFields.of(definition).isMadeUp;
  }

  rows(): RowsDraft {
    this.#rows ??= new RowsDraft(this.machine.data, this.#wasRemoved ? undefined : this.stored);
    this.#rows.rollBack();
    return this.#rows;
  }

  /**
   * True if the run is allowed on a full disk: it changes nothing, or it deletes data and adds very little
   * (deletions.ts). Call this before passing the run to `keep`.
   */
  onlyDeletes(result: MethodRunResult): boolean {
    const exists = this.stored !== undefined && !this.#wasRemoved;
    return isDeleteOnlyRun(result, exists ? this.#state : undefined, this.#rows);
  }

  /**
   * Records the changes of a run and returns the run's answer. Returns a failure instead if the state or outcome would
   * be too big.
   */
  keep(result: MethodRunResult): Answer {
    const { answer, removed, alarmMs, sent, sentBytes, taskChanges } = result;
    if (removed) {
      this.#stateChange = StateChangeKind.Removed;
      this.#hasState = false;
      this.#alarmMs = null;
      this.#alarmProvenance = undefined;
      this.#wasRemoved = true;
      this.#rows = undefined;
      this.#taskChanges = undefined;
    } else {
      const tooLarge = mustStoreState(result) ? this.#change(result) : undefined;
      if (tooLarge !== undefined) return tooLarge;
      if (alarmMs !== undefined) [this.#alarmMs, this.#alarmProvenance] = [alarmMs, result.alarmProvenance];
      if (taskChanges !== undefined) this.#taskChanges = this.#taskChanges?.concat(taskChanges) ?? taskChanges;
      this.#startedBytes += result.startedBytes;
    }
    if (sent !== undefined) for (const message of sent) this.#sent = pushOrCreate(this.#sent, message);
    // Turn asks (messages that expect a reply) into plain messages. The object may be created again in this outcome,
    // and must not get replies that are meant for the removed object.
    if (removed)
      this.#sent = this.#sent.map((one) => (one.kind === TaskKind.Ask ? createPlainMessage(one, one.provenance) : one));
    this.#bytes += sentBytes;
    return answer;
  }

  addCall(call: CallIdAndAnswer): void {
    const { answer } = call;
    this.#calls = pushOrCreate(this.#calls, call);
    this.#bytes += CALL_BYTES + answer.value.length + answer.code.length;
  }

  addTask(task: TaskResult): void {
    this.#tasks = pushOrCreate(this.#tasks, task);
    this.#bytes += CALL_BYTES + task.error.length;
  }

  /** `code` is the `RunnerElection.code` of the replica that has computed the index values. */
  outcome(code?: number): Outcome {
    const stateChange = this.#stateChange;
    const whole = stateChange === StateChangeKind.Whole ? this.#encodeWhole(this.#current()) : undefined;
    return {
      type: this.#type,
      key: this.#key,
      revision: this.stored?.revision ?? 0,
      version: this.#version,
      calls: this.#calls,
      tasks: this.#tasks,
      sent: this.#sent,
      alarmMs: this.#alarmMs,
      alarmProvenance: this.#alarmProvenance,
      data:
        stateChange === StateChangeKind.None || stateChange === StateChangeKind.Removed ? undefined : this.#data(code),
      taskChanges: this.#taskChanges,
      stateChange,
      size: whole?.length ?? this.#size,
      bytes: stateChange === StateChangeKind.Changed ? this.#changes : whole === undefined ? EMPTY_LIST : [whole],
    };
  }

  #data(code: number | undefined): CollectionAndIndexChanges | undefined {
    const isReset = this.#wasRemoved && this.stored?.refs !== undefined;
    if (!isReset && this.#rows === undefined && this.#indexed === undefined) return undefined;
    const collections = this.#rows?.changes() ?? [];
    if (!isReset && collections.length === 0 && this.#indexed === undefined) return undefined;
    if (this.#indexed === undefined) return { isReset, collections, indexed: undefined };
    const { version, names, versions, values } = this.#indexed;
    return { isReset, collections, indexed: { version, names, versions, values, code } };
  }

  /** The stored object from which the current state derives. */
  #before(): StoredObject | undefined {
    return this.#wasRemoved ? undefined : this.stored;
  }

  #encodeWhole(state: PlainObjectOrArray): Uint8Array {
    return encodeWith(this.#states?.toStored(state, this.#before()) ?? state, "state", EXACT_ENCODING);
  }

  #current(): PlainObjectOrArray {
    if (this.#unapplied !== undefined) this.#state = applyChanges(this.#state, this.#unapplied);
    this.#unapplied = undefined;
    return this.#state;
  }

  #change({ changes, rowBytes, indexed, sentBytes, answer }: MethodRunResult): Answer | undefined {
    // The other replicas cannot compute an initial or migrated state, so such a state is written whole, not as changes.
    const isNew = this.isStateUnstored() || this.#states?.needsList(this.#state, changes, this.#before()) === true;
    let size = this.#size + (changes?.length ?? 0);
    // `size` is an upper bound that only grows, so measure the real size when it exceeds the limit.
    if (isNew || size > LIMITS.objectStateBytesMax) {
      const next = changes === undefined ? this.#state : applyChanges(this.#state, changes);
      size = this.#encodeWhole(next).length;
    }
    const tooLarge = stateTooLargeReason(this.#type, size);
    if (tooLarge !== undefined) return failedAnswer(tooLarge);
    const isWhole = isNew || this.#stateChange === StateChangeKind.Whole;
    if (rowBytes > 0) {
      const bytes = rowBytes + (isWhole ? size : (changes?.length ?? 0)) + sentBytes + answer.value.length;
      if (bytes > LIMITS.objectOutcomeBytesMax)
        return failedAnswer(outcomeTooLargeMessage(`a command of ${this.#type}`));
      this.#rows?.commit();
    }
    // Only the index values of the last command are written, so their size replaces the size of the earlier values.
    this.#bytes += rowBytes + indexedBytes(indexed) - indexedBytes(this.#indexed);
    this.#indexed = indexed;
    this.#stateChange = isWhole ? StateChangeKind.Whole : StateChangeKind.Changed;
    this.#size = size;
    this.#unapplied = changes;
    if (changes !== undefined) this.#changes = pushOrCreate(this.#changes, changes);
    this.#bytes += changes?.length ?? 0;
    return undefined;
  }
}

/** Returns an error text if a state of this size cannot be stored. */
export function stateTooLargeReason(type: string, bytes: number): string | undefined {
  if (bytes <= LIMITS.objectStateBytesMax) return undefined;
  return `${type}: the state would have ${bytes} bytes, at most ${LIMITS.objectStateBytesMax}`;
}

/** Returns an upper bound for the size of these index values in a log entry. */
function indexedBytes(indexed: ObjectIndexValues | undefined): number {
  return indexed === undefined
    ? 0
    : [...indexed.names, ...indexed.values].reduce((sum, text) => sum + 3 * text.length + 3, 0);
}

/** The parts of a replica that a task needs. */
export interface TaskRunDeps {
  readonly application: AppInvoker;
  readonly courier: { blockReason(message: Envelope, sender: number): string | undefined };
  readonly crashGuard: Pick<CrashGuard, "blockReason" | "begin">;
}

/** True if the method has failed. Returning a value or throwing a `Refusal` does not count as failing. */
export function isFailedAnswer({ kind }: Answer): boolean {
  return kind !== AnswerKind.Returned && kind !== AnswerKind.Refused;
}

/**
 * Runs a task in the batch, and replies if the task is an ask (a message that expects a reply). If the task must wait
 * for capacity, nothing is recorded, and the result is a `BackpressureCheck` callback instead of an answer.
 */
export function runTask(
  task: Task,
  batch: OutcomeBuilder,
  deps: TaskRunDeps,
  untilSpace?: BackpressureCheck,
): Answer | BackpressureCheck {
  const { application, courier } = deps;
  const newer = taskTooNewReason(batch.machine, task, batch.stored);
  const result = newer === undefined ? runMethod(task, batch, deps) : unchangedRunResult(failedAnswer(newer));
  const ofTask = messageSenderKindOf(task, result.sentBytes);
  const reply =
    task.kind === TaskKind.Ask && !isFailedAnswer(result.answer) ? createReplyTask(task, result.answer) : undefined;
  if (reply !== undefined) {
    result.sent = [...(result.sent ?? []), reply];
    result.sentBytes += taskSizeBytes(reply);
  }
  const blockReason = (message: Envelope) =>
    courier.blockReason(message, message === reply ? MessageSenderKind.Reply : ofTask);
  const blocked = result.sent?.find((message) => blockReason(message) !== undefined);
  if (blocked !== undefined) return () => blockReason(blocked);
  if (untilSpace !== undefined && conditionBlocks("full", activityOfTask(task)) && !batch.onlyDeletes(result))
    return untilSpace;
  const answer = batch.keep(result);
  const { id, key, failures } = task;
  const { now } = batch;
  if (isFailedAnswer(answer)) {
    const retryMs =
      newer === undefined ? now + taskRetryDelayMs(key, failures, application.random) : AWAITS_TYPE_VERSION_DUE_MS;
    batch.addTask({ id, retryMs, error: application.failures.textOfTask(answer, now) });
  } else {
    // The refusal of an ask goes to its sender. Nobody would learn of any other refusal, so the shard keeps the task.
    const isKept = answer.kind === AnswerKind.Refused && reply === undefined;
    const error = isKept ? application.failures.textOfTask({ ...answer, code: `refused: ${answer.code}` }, now) : "";
    batch.addTask({ id, retryMs: 0, error });
  }
  return answer;
}

function runMethod(task: Task, batch: OutcomeBuilder, { application, crashGuard }: TaskRunDeps): MethodRunResult {
  const { kind } = task;
  if (kind === TaskKind.Expiry) return { ...unchangedRunResult(EMPTY_ANSWER), removed: true };
  const definition = batch.machine.definitions.get(task.type);
  const methods = definition && application.methods(definition);
  const method = (kind === TaskKind.Result ? methods?.results : methods?.named)?.get(task.name);
  if (method === undefined) {
    return unchangedRunResult(
      isDiscardableEffectResult(task, definition)
        ? EMPTY_ANSWER
        : failedAnswer(`the module has no ${qualifiedMethodName(task)}`),
    );
  }
  const reason = crashGuard.blockReason(task);
  if (reason !== undefined) return unchangedRunResult(failedAnswer(reason));
  crashGuard.begin(task);
  return application.run(method, task, batch);
}

/**
 * True if the task delivers an effect's result, and that result may be discarded if the module has no handler for it.
 * There are two cases:
 * - The module defines the effect. Its handlers `done` and `failed` are optional.
 * - An operator has dropped the effect. The effect must not fail again then, even if the module no longer defines it.
 */
export function isDiscardableEffectResult(task: Task, definition: ObjectDefinition | undefined): boolean {
  if (task.kind !== TaskKind.Result) return false;
  return isDropped(task.completion) || Object.hasOwn(definition?.effects ?? {}, effectNameOfTask(task));
}

function isDropped({ kind, code }: EffectOrAskResult): boolean {
  return kind === EffectOrAskResultKind.Unknown && code === DROPPED_ERROR_CODE;
}
