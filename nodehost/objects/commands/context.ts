/**
 * The functions in a command's context, such as `send`. They only record the command's requests in its
 * `MethodRunResult`. Each function validates as much as it can immediately, because an error that occurs later, when
 * the request is carried out, would reach nobody.
 */

import type { Random } from "../../../shared/env/env.js";
import { invalidArgument } from "../../../shared/input/arguments.js";
import { LIMITS } from "../../../shared/limits.js";
import { checkObjectKey, isObjectDefinition, type ObjectDefinition } from "../../../shared/objects/define.js";
import { describeWithoutContent } from "../../../shared/objects/order.js";
import { checkArguments } from "../../../shared/objects/schemas.js";
import { encodeValue, ValueWriter } from "../../../shared/objects/value.js";
import type { Draft } from "../drafts/draft.js";
import { Mistake } from "../drafts/draft-node.js";
import type { RowsDraft } from "../drafts/rows-draft.js";
import { thrownValueText } from "../method-runs/failure-recorder.js";
import type { TaskProvenance } from "../state/formats/provenance.js";
import { Op } from "../state/formats/state-changes.js";
import { type Envelope, EXPIRY_TASK_NAME, EXPIRY_TIMER_LABEL, TaskKind } from "../state/formats/task.js";
import type { TaskChange } from "../state/formats/task-changes.js";
import { taskSizeBytes } from "../state/stores/task-store.js";
import { checkDueTime } from "../tasks/due-time.js";
import { TaskIds } from "../tasks/task-ids.js";
import {
  type Method,
  type MethodRunResult,
  type MethodTarget,
  type MethodTrigger,
  storedVersionOfTask,
} from "./method.js";

const NOTHING = new Uint8Array(0);
/** Encoded changes that change nothing. They make the outcome store the state as it is. */
export const NO_CHANGES = Uint8Array.of(Op.End);
const NO_ANSWER = encodeValue(undefined, "an answer");
/**
 * Encoding stops at this size, so that an oversized value cannot use much memory. A state within its size limit is
 * never affected, because its encoded changes stay below this size.
 */
export const ENCODER_BYTES_MAX = 8 * LIMITS.objectStateBytesMax;

/** The state of one run of a method. */
export interface MethodRun {
  /** The rows that a command has stored because `migrate` has made up a value, as collection, key and value. */
  madeUpRows?: readonly (readonly [string, string, string])[];
  readonly method: Method;
  readonly invocation: MethodTrigger;
  readonly subject: MethodTarget;
  readonly draft: Draft;
  /** Undefined if the type has no collections. */
  readonly rows: RowsDraft | undefined;
  readonly result: MethodRunResult;
  readonly random: Pick<Random, "uuid">;
  readonly sendBlockReason: ((message: Envelope) => string | undefined) | undefined;
  /** The id generator for new tasks. Created when the command first needs an id. */
  ids: TaskIds | undefined;
  /** The changes that the command had made when it called `remove`. */
  atRemoval: Uint8Array | undefined;
  hasEnded: boolean;
}

/** Builds the context, which is the method's first argument. A query's context has no functions such as `send`. */
export function createMethodContext(running: MethodRun, collections: object): { state: unknown } {
  const { method, invocation, subject, draft } = running;
  if (method.kind !== "query") return commandContext(running, collections);
  const context = { state: draft.state, collections, key: invocation.key, now: subject.now, caller: invocation.caller };
  return context;
}

function commandContext(running: MethodRun, collections: object): { state: unknown } {
  const { invocation, subject, draft } = running;
  const { definition } = running.method;
  const context = {
    state: draft.state,
    collections,
    key: invocation.key,
    now: subject.now,
    caller: invocation.caller,
    from:
      invocation.kind === undefined
        ? (invocation.from ?? definition.version)
        : storedVersionOfTask(invocation, subject.stored, definition.version),
    remove: () => remove(running),
    wakeAt: (timeMs: unknown) => wakeAt(running, timeMs),
    send: (...given: unknown[]) => send(running, messageOf(running, "send", given)),
    ask: (reply: unknown, ...given: unknown[]) => ask(running, reply, given),
    start: (effect: unknown, ...args: unknown[]) => start(running, effect, args),
    cancel: definition.effects === undefined ? cancelNothing : cancelOf(running),
    schedule: (...given: unknown[]) => schedule(running, given),
    unschedule: (name: unknown) => cancel(running, "unschedule", checkTimerName(name)),
    expireAt: (timeMs: unknown) => expireAt(running, timeMs),
  };
  return invocation.kind === TaskKind.Result ? Object.assign(context, { id: invocation.label }) : context;
}

function idsOf(running: MethodRun): TaskIds {
  const { invocation, random } = running;
  running.ids ??= new TaskIds(invocation.kind === undefined ? undefined : invocation, random);
  return running.ids;
}

/**
 * Returns what a new task for an object of this type records about its origin: the type's current version, and a seed.
 * When the new task runs, it derives the ids of the tasks that it creates from that seed (task-ids.ts).
 *
 * The seed depends on `name`, which says how the task is created. For example, a timer passes "schedule" and its label.
 * Without `name`, the task gets no seed.
 */
function provenanceOf(running: MethodRun, type: string, ...name: readonly string[]): TaskProvenance {
  const { definitions } = running.subject.machine;
  return { version: definitions.get(type)?.version ?? 0, seed: name.length === 0 ? "" : idsOf(running).next(...name) };
}

function changesOf({ method, draft }: MethodRun, writer: ValueWriter): Uint8Array | undefined {
  return draft.changes(writer, method.ofState);
}

/**
 * Returns the encoded state changes of a command that has ended. `state` is `context.state` at that moment. Throws if
 * the command has made a change that would be lost.
 */
export function encodeFinalStateChanges(
  state: unknown,
  running: MethodRun,
  writer: ValueWriter,
): Uint8Array | undefined {
  const { method, draft, result, atRemoval } = running;
  if (state !== draft.state) {
    throw new Mistake(`${method.what} replaces context.state: change the state in place, as Object.assign does`);
  }
  const changes = changesOf(running, writer);
  if (changes === undefined && !result.removed && reliesOnUnstoredState(running)) return NO_CHANGES;
  // The draft refuses changes after `remove`, but cannot guard Dates, byte arrays and new objects. So compare the
  // changes with those at the time of `remove`.
  if (!result.removed || Buffer.compare(changes ?? NOTHING, atRemoval ?? NOTHING) === 0) return changes;
  throw new Mistake(`${method.what} changes the state after remove(): call remove() last`);
}

/**
 * True if a command that has changed nothing must still store the state, because that state comes from `initial` or
 * `migrate`, and may be different the next time:
 * - The command has assigned the value that the state already had. A release may change that default.
 * - The command has passed something on, and the state of a new object holds an id or the current time.
 */
function reliesOnUnstoredState({ method, subject, draft, result }: MethodRun): boolean {
  if (subject.isStateUnstored?.() !== true) return false;
  if (draft.hasWrites) return true;
  const passesOn = result.sent !== undefined || Buffer.compare(result.answer.value, NO_ANSWER) !== 0;
  return passesOn && subject.isInitialMadeUp?.(method.definition) === true;
}

function remove(running: MethodRun): void {
  const { method, draft, result } = running;
  draft.checkOpen();
  if (result.startedBytes > 0) {
    throw new Mistake(
      `${method.what} calls start and remove(), but a removed object has no effects: remove it in done`,
    );
  }
  if (!result.removed) running.atRemoval = changesOf(running, new ValueWriter(ENCODER_BYTES_MAX));
  result.removed = true;
  draft.remove();
}

function wakeAt(running: MethodRun, timeMs: unknown): void {
  const { method, subject, draft, result } = running;
  draft.checkOpen();
  const alarmMs = checkAlarmTime(timeMs, method.definition, subject.now, method.what);
  if (result.removed && alarmMs !== null) {
    throw new Mistake(`${method.what} calls wakeAt after remove(), but a removed object has no alarm`);
  }
  result.alarmMs = alarmMs;
  result.alarmProvenance = alarmMs === null ? undefined : provenanceOf(running, method.type, "wakeAt");
}

/**
 * Checks the time of an alarm, and returns it rounded up. If the time is undefined, returns null, which means no alarm.
 * Throws DL_ERR_INVALID_ARGUMENT.
 */
export function checkAlarmTime(
  timeMs: unknown,
  { name, alarm }: ObjectDefinition,
  nowMs: number,
  owner: string,
): number | null {
  if (timeMs === undefined) return null;
  if (alarm === undefined) throw invalidArgument(`wakeAt needs a function alarm in the definition of ${name}`);
  return checkDueTime(timeMs, "wakeAt", nowMs, owner);
}

function send(running: MethodRun, message: Envelope): void {
  const reason = running.sendBlockReason?.(message);
  if (reason !== undefined)
    throw new Mistake(`${message.kind === TaskKind.Ask ? "ask" : "send"}: ${reason}; see drumline object status`);
  charge(running, taskSizeBytes(message));
  running.result.sent ??= [];
  running.result.sent.push(message);
}

function ask(running: MethodRun, reply: unknown, given: readonly unknown[]): void {
  const { method, invocation, result } = running;
  checkAwaits(running, "ask");
  const label = commandOf(method.definition, reply, "ask, for the reply");
  const schemas = Object.hasOwn(method.definition.args, label) ? method.definition.args[label] : undefined;
  if (schemas !== undefined && (schemas.length < 2 || schemas.slice(0, 2).some((one) => !("~standard" in one)))) {
    const what = `a reply is two objects, which args.${label} of "${method.type}" can never accept`;
    throw new Mistake(`ask: ${what}: give it two schemas, or none`);
  }
  const { type, key, name, args, provenance } = messageOf(running, "ask", given);
  const asker = { type: method.type, key: invocation.key, version: method.definition.version };
  send(running, { kind: TaskKind.Ask, type, key, name, args, provenance, incarnation: 0, label, asker });
  result.isAwaited = true;
}

function start(running: MethodRun, given: unknown, args: readonly unknown[]): void {
  const { method, invocation, subject, result } = running;
  const { type, definition } = method;
  checkAwaits(running, "start");
  const { effects = {} } = definition;
  const effect = ownEffect(definition, given, "start");
  const label = idsOf(running).next("start", effect);
  const provenance = provenanceOf(running, type);
  const schemas = effects[effect]?.args;
  const checked = schemas === undefined ? args : checkArguments(args, schemas, `start of ${type}.${effect}`);
  const bytes = encodeCallValue(checked, `the arguments of effect ${type}.${effect}`);
  const [{ key }, name] = [invocation, `${effect}.run`];
  const task = {
    kind: TaskKind.Effect,
    type,
    key,
    name,
    args: bytes,
    provenance,
    incarnation: 0,
    label,
    attempts: 0,
    runner: 0,
  };
  const startedBytes = result.startedBytes + taskSizeBytes(task);
  const reason = subject.startBlockReason?.(task, startedBytes, invocation.kind !== undefined);
  if (reason !== undefined) throw new Mistake(`start: ${reason}; see drumline object status`);
  addTaskChange(running, task, subject.now);
  result.startedBytes = startedBytes;
}

function cancelOf(running: MethodRun): (effect: unknown) => void {
  return (effect) => {
    const { method, draft } = running;
    draft.checkOpen();
    const name = `${ownEffect(method.definition, effect, "cancel")}.run`;
    addTaskChange(running, { kind: TaskKind.Effect, label: "", name, args: NOTHING }, null);
  };
}

/**
 * The context's `cancel` function for an object type that defines no effects. All such types share this function, so
 * that their commands need not allocate a closure.
 */
function cancelNothing(effect: unknown): never {
  throw new Mistake(`cancel: this type has no effect "${thrownValueText(effect)}", add it to effects`);
}

function ownEffect({ name: type, effects = {} }: ObjectDefinition, name: unknown, what: string): string {
  if (typeof name === "string" && Object.hasOwn(effects, name)) return name;
  const names = Object.keys(effects).join(", ");
  const expected = names === "" ? "add it to effects" : `expected one of ${names}`;
  throw new Mistake(`${what}: "${type}" has no effect "${thrownValueText(name)}", ${expected}`);
}

function schedule(running: MethodRun, [timer, timeMs, command, ...args]: readonly unknown[]): void {
  const { definition, what } = running.method;
  checkAwaits(running, "schedule");
  const label = checkTimerName(timer);
  const dueMs = checkDueTime(timeMs, "schedule", running.subject.now, what);
  const name = commandOf(definition, command, "schedule");
  checkSchemas(definition, name, args, "schedule of");
  const bytes = encodeCallValue(args, `the arguments of ${definition.name}.${name}`);
  const provenance = provenanceOf(running, definition.name, "schedule", label);
  addTaskChange(running, { kind: TaskKind.Timer, label, name, args: bytes, provenance }, dueMs);
}

function expireAt(running: MethodRun, timeMs: unknown): void {
  if (timeMs === undefined) {
    cancel(running, "expireAt", EXPIRY_TIMER_LABEL);
    return;
  }
  checkAwaits(running, "expireAt");
  const dueMs = checkDueTime(timeMs, "expireAt", running.subject.now, running.method.what);
  addTaskChange(
    running,
    { kind: TaskKind.Expiry, label: EXPIRY_TIMER_LABEL, name: EXPIRY_TASK_NAME, args: NOTHING },
    dueMs,
  );
}

/** Cancels a timer or the expiry. */
function cancel(running: MethodRun, what: string, label: string): void {
  running.draft.checkOpen();
  addTaskChange(running, { kind: TaskKind.Timer, label, name: what, args: NOTHING }, null);
}

function addTaskChange(
  running: MethodRun,
  { kind, label, name, args, provenance }: Omit<TaskChange, "dueMs">,
  timeMs: number | null,
): void {
  const { invocation, subject, result } = running;
  charge(running, taskSizeBytes({ key: invocation.key, args, label }));
  // Treat a time in the past as now. Otherwise an object that keeps setting timers in the past would always be due
  // first, and would starve all other objects.
  const dueMs =
    timeMs === null || (kind === TaskKind.Timer && isBeforeExpiry(running, timeMs))
      ? timeMs
      : Math.max(timeMs, subject.now);
  result.taskChanges ??= [];
  result.taskChanges.push({ kind, label, dueMs, name, args, provenance });
  if (dueMs !== null) result.isAwaited = true;
}

/**
 * True if an overdue timer of an expired object sets a new timer for a time before the expiry. The new timer then keeps
 * its time in the past instead of being moved to now, so that it still runs before the expiry.
 *
 * For example, a timer was due at 10:00 and the object expired at 10:30, but the shard was down until 11:00. The timer
 * now runs and sets a new timer for 10:15. Without the downtime, the new timer would have run before the expiry too.
 */
function isBeforeExpiry({ invocation, subject }: MethodRun, timeMs: number): boolean {
  const isTimer = invocation.kind === TaskKind.Timer || invocation.kind === TaskKind.Alarm;
  return isTimer && invocation.dueMs < timeMs && timeMs < subject.now && timeMs < (subject.expiredMs ?? 0);
}

function charge({ method, result }: MethodRun, bytes: number): void {
  if (result.sentBytes + bytes > LIMITS.objectSentBytesMax) {
    const what = `more than ${LIMITS.objectSentBytesMax} bytes of messages, timers and effects`;
    throw new Mistake(`${method.what} sends ${what}: send the rest later`);
  }
  result.sentBytes += bytes;
}

/**
 * Throws unless the object can later receive a timer, a reply or an effect's result. `what` names the context function
 * that would cause one, such as `schedule`, `ask` or `start`.
 */
function checkAwaits({ method, draft, result }: MethodRun, what: string): void {
  draft.checkOpen();
  if (result.removed)
    throw new Mistake(`${method.what} calls ${what} after remove(), but nothing reaches a removed object`);
}

/** Validates and returns the name of a timer. Throws DL_ERR_INVALID_ARGUMENT. */
export function checkTimerName(name: unknown): string {
  const charsMax = LIMITS.objectOrderedCharsMax;
  if (typeof name === "string" && name !== "" && name.length <= charsMax && name.isWellFormed()) return name;
  throw invalidArgument(
    `the name of a timer is ${describeWithoutContent(name)}, expected a string of 1 to ${charsMax} characters`,
  );
}

function messageOf(running: MethodRun, what: string, [target, key, command, ...args]: readonly unknown[]): Envelope {
  const { draft, subject } = running;
  draft.checkOpen();
  if (!isObjectDefinition(target)) {
    const position = what === "ask" ? "second" : "first";
    throw new Mistake(`the ${position} argument of ${what} must be a definition that defineObject has returned`);
  }
  const type = target.name;
  if (!subject.machine.definitions.has(type)) {
    throw new Mistake(`${what}: the app has no object "${type}": export its definition`);
  }
  checkObjectKey(key);
  const name = commandOf(target, command, what);
  checkSchemas(target, name, args, what === "ask" ? "ask of" : "send to");
  const bytes = encodeCallValue(args, `the arguments of ${type}.${name}`);
  return {
    kind: TaskKind.Message,
    type,
    key,
    name,
    args: bytes,
    provenance: provenanceOf(running, type, "send", type, key, name),
  };
}

function commandOf({ name: type, commands }: ObjectDefinition, name: unknown, what: string): string {
  if (typeof name === "string" && Object.hasOwn(commands, name)) return name;
  const names = Object.keys(commands).join(", ");
  throw new Mistake(`${what}: "${type}" has no command "${thrownValueText(name)}", expected one of ${names}`);
}

function checkSchemas(target: ObjectDefinition, name: string, args: readonly unknown[], what: string): void {
  const schemas = Object.hasOwn(target.args, name) ? target.args[name] : undefined;
  if (schemas !== undefined) checkArguments(args, schemas, `${what} ${target.name}.${name}`);
}

/** Encodes a value for a message or an answer. Throws if it is too large. */
export function encodeCallValue(value: unknown, what: string, writer = new ValueWriter(ENCODER_BYTES_MAX)): Uint8Array {
  return takeBytesWithinLimit(LIMITS.objectCallBytesMax, writer.begin(what).value(value));
}

/** Takes the writer's bytes, or throws if there are more than `bytesMax`. */
export function takeBytesWithinLimit(bytesMax: number, writer: ValueWriter): Uint8Array {
  if (writer.length <= bytesMax) return writer.take();
  throw new Mistake(`${writer.what} has ${writer.length} bytes, at most ${bytesMax}`);
}
