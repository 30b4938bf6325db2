/**
 * The eight kinds of tasks, and their encoding. A task is work that an object must do without a caller.
 *
 * Every task has the fields of a message (entry.ts). The fields that depend on its kind form its "extension":
 *
 *   extension   u8 kind, possibly provenance (provenance.ts), varint incarnation, text label, and then by kind:
 *               - ask: text type and text key of the asker; if there is a provenance, varint version of the asker
 *               - reply, result: completion
 *               - effect: varint attempts, varint runner; from feature level 4 on, varint uncounted attempts unless 0
 *   completion  u8 kind, text code, bytes of the value. It says how an effect or an ask has ended
 *   envelope    a task that one object sends to another: message, then an extension, or u8 0 for a plain message
 *
 * For a plain message or an alarm, the extension has only the kind and the provenance. If such a task has no
 * provenance, it has no extension. All other kinds of tasks need feature level 3.
 */
import { assertNever } from "../../../../shared/assert.js";
import { MalformedError } from "../../../../shared/codec/bytes.js";
import { type Message, readObjectMessage, writeObjectMessage } from "../../../../shared/objects/message.js";
import { encodeValue, type ValueReader, type ValueWriter } from "../../../../shared/objects/value.js";
import { HAS_PROVENANCE_BIT, readProvenance, type TaskProvenance, writeKindAndProvenance } from "./provenance.js";

/**
 * The kinds of tasks. These numbers are stored, apart from that of `Alarm`: an alarm is stored as a plain message with
 * the name `ALARM_TASK_NAME`.
 */
export const TaskKind = { Message: 0, Ask: 1, Reply: 2, Timer: 3, Expiry: 4, Effect: 5, Result: 6, Alarm: 7 } as const;
type Kind = typeof TaskKind;

/** The name of an alarm's task. No command can have this name. */
export const ALARM_TASK_NAME = "";
/** The name of the task that removes an expired object. */
export const EXPIRY_TASK_NAME = "expireAt";
/**
 * The label that identifies an object's expiry timer, which fires the task `EXPIRY_TASK_NAME`. An application cannot
 * use this label for a timer of its own: `schedule` refuses it.
 */
export const EXPIRY_TIMER_LABEL = "";
/**
 * The error code that the application receives when an operator drops either an effect or an ask (a message that
 * expects a reply).
 */
export const DROPPED_ERROR_CODE = "dropped";
/** The error code in the result of an effect that a command has canceled. */
export const CANCELED_ERROR_CODE = "canceled";

/** How an effect or an ask has ended. `Returned` and `Refused` have the same values as in `AnswerKind`. */
export const EffectOrAskResultKind = { Returned: 0, Refused: 1, Unknown: 2 } as const;

/**
 * The result of an effect, or of a command that was called with `ask`. For the kind `Unknown`, the value is the error
 * message.
 */
export interface EffectOrAskResult {
  readonly kind: number;
  readonly code: string;
  readonly value: Uint8Array;
}

interface Work extends Message {
  /**
   * The version that the object's type had when the task was stored, and the seed for the ids of the work that the task
   * creates. Every task has a provenance from feature level 4 on, but messages in flight may not.
   */
  readonly provenance?: TaskProvenance | undefined;
}

/** A one-way message, created by `send`. */
interface PlainMessage extends Work {
  readonly kind: Kind["Message"];
}

/** An object's alarm, set by `wakeAt`. */
interface Alarm extends Work {
  readonly kind: Kind["Alarm"];
}

interface Extended<Of> extends Work {
  readonly kind: Of;
  /**
   * The incarnation (stored-object.ts) of the object that owns the task. An ask (a message that expects a reply) has
   * the incarnation of its sender.
   */
  readonly incarnation: number;
  readonly label: string;
}

/** A message whose sender expects a reply. `label` is the name of the sender's command that will receive the reply. */
export interface Ask extends Extended<Kind["Ask"]> {
  /** The object that sent the ask. `version` is that object's type version, and goes into the reply's provenance. */
  readonly asker: Pick<Message, "type" | "key"> & { readonly version?: number | undefined };
}

/** Carries the answer to an ask back to its sender. The label is the key of the object that was asked. */
interface Reply extends Extended<Kind["Reply"]> {
  readonly completion: EffectOrAskResult;
}

/** A timer from `schedule` that has become due. The label is the name of the timer. */
type Timer = Extended<Kind["Timer"]>;

/** An expiry from `expireAt` that has become due. */
type Expiry = Extended<Kind["Expiry"]>;

/** An effect, created by `start`. The label is the id of the effect. */
export interface Effect extends Extended<Kind["Effect"]> {
  /** Number of attempts that have been claimed. */
  readonly attempts: number;
  /** The id of the replica that has claimed the current attempt, or 0 if no attempt is running. */
  readonly runner: number;
  /**
   * The number of attempts that do not count, because a planned stop interrupted them and they were requeued. Undefined
   * if there are none.
   */
  readonly uncounted?: number | undefined;
}

/** The task that runs the `done` or `failed` handler of an effect that has ended. It has the effect's label. */
interface Result extends Extended<Kind["Result"]> {
  readonly completion: EffectOrAskResult;
}

/** The kinds of tasks that one object sends to another. */
export type Envelope = PlainMessage | Ask | Reply;

/** A task before it has an id and a time (task-store.ts). */
export type NewTask = Envelope | Alarm | Timer | Expiry | Effect | Result;

/**
 * One type with the kind-specific fields of all kinds of tasks, each field optional. Unless a task is a plain message
 * or an alarm, `taskOf` (task-store.ts) gives it all of these fields, even those that its kind does not use. All such
 * tasks then share one hidden class in V8.
 */
export type FlatTaskFields = Message & Partial<Omit<Ask, "kind"> & Omit<Reply, "kind"> & Omit<Effect, "kind">>;

/** Builds a one-way message, which expects no reply. */
export function createPlainMessage({ type, key, name, args }: Message, provenance?: TaskProvenance): PlainMessage {
  return { kind: TaskKind.Message, type, key, name, args, provenance };
}

/** True for a plain message without provenance, which is encoded in the format of Drumline 0.2. */
export function isLegacyMessage({ kind, provenance }: Envelope): boolean {
  return kind === TaskKind.Message && provenance === undefined;
}

/** Returns the name of a task's method for display: "alarm" for an alarm, whose stored name is empty. */
export function taskDisplayName(name: string): string {
  return name === ALARM_TASK_NAME ? "alarm" : name;
}

/**
 * Returns the effect's name from a task name. For example, "charge.run", "charge.done" and "charge.failed" give
 * "charge".
 */
export function effectNameOfTask({ name }: Pick<Message, "name">): string {
  return name.slice(0, name.lastIndexOf("."));
}

export function isEffect<Given extends NewTask>(task: Given): task is Extract<Given, Effect> {
  return task.kind === TaskKind.Effect;
}

/** True for an effect, and for its result. */
export function isEffectOrResult<Given extends NewTask>(task: Given): task is Extract<Given, Effect | Result> {
  return task.kind === TaskKind.Effect || task.kind === TaskKind.Result;
}

/** Builds the result of an effect that may or may not have happened. */
export function createUnknownEffectResult(code: string, text: string): EffectOrAskResult {
  return { kind: EffectOrAskResultKind.Unknown, code, value: encodeValue(text, "an error") };
}

/** Builds the reply that carries `answer` back to the object that has sent `ask`. */
export function createReplyTask(ask: Ask, answer: EffectOrAskResult): Reply {
  const { key: label, args, asker, incarnation, label: name } = ask;
  const provenance =
    ask.provenance && asker.version ? { version: asker.version, seed: ask.provenance.seed } : undefined;
  const completion = { kind: answer.kind, code: answer.code, value: answer.value };
  return {
    kind: TaskKind.Reply,
    type: asker.type,
    key: asker.key,
    name,
    args,
    provenance,
    incarnation,
    label,
    completion,
  };
}

/** Builds the task that passes an effect's result (`completion`) to the effect's `done` or `failed` handler. */
export function createEffectResultTask(effect: Effect, completion: EffectOrAskResult): Result {
  const { type, key, args, provenance, incarnation, label } = effect;
  const name = `${effectNameOfTask(effect)}.${completion.kind === EffectOrAskResultKind.Returned ? "done" : "failed"}`;
  return { kind: TaskKind.Result, type, key, name, args, provenance, incarnation, label, completion };
}

export function writeEffectOrAskResult(w: ValueWriter, { kind, code, value }: EffectOrAskResult): ValueWriter {
  return w.u8(kind).text(code).blob(value);
}

export function readEffectOrAskResult(r: ValueReader): EffectOrAskResult {
  const kind = r.u8();
  if (kind > EffectOrAskResultKind.Unknown) throw new MalformedError(`unknown kind ${kind} of a completion`);
  return { kind, code: r.text(), value: new Uint8Array(r.blob()) };
}

/**
 * Writes the fields that are specific to a task's kind. If the task is a plain message or an alarm, and has no
 * provenance, this writes nothing, so that the task's frame keeps the format of Drumline 0.2.
 */
export function writeTaskKindFields(w: ValueWriter, task: NewTask): ValueWriter {
  const { provenance } = task;
  if (task.kind === TaskKind.Message || task.kind === TaskKind.Alarm)
    return provenance === undefined ? w : writeKindAndProvenance(w, TaskKind.Message, provenance);
  writeKindAndProvenance(w, task.kind, provenance).varint(task.incarnation).text(task.label);
  switch (task.kind) {
    case TaskKind.Ask:
      w.text(task.asker.type).text(task.asker.key);
      return provenance === undefined ? w : w.varint(task.asker.version ?? 0);
    case TaskKind.Reply:
    case TaskKind.Result:
      return writeEffectOrAskResult(w, task.completion);
    case TaskKind.Effect:
      w.varint(task.attempts).varint(task.runner);
      return task.uncounted === undefined ? w : w.varint(task.uncounted);
    case TaskKind.Timer:
    case TaskKind.Expiry:
      return w;
    default:
      return assertNever(task);
  }
}

/**
 * Reads the kind-specific fields that follow `message`, and returns the task. A plain message without provenance has
 * just a u8 0 there.
 */
export function readTaskKindFields(r: ValueReader, message: Message): NewTask {
  const stored = r.u8();
  const kind = stored & ~HAS_PROVENANCE_BIT;
  const provenance = kind === stored ? undefined : readProvenance(r);
  if (kind === TaskKind.Message) return createPlainMessage(message, provenance);
  const { type, key, name, args } = message;
  const [incarnation, label] = [r.varint(), r.text()];
  switch (kind) {
    case TaskKind.Ask: {
      const asker = { type: r.text(), key: r.text(), version: provenance && r.varint() };
      return { kind, type, key, name, args, provenance, incarnation, label, asker };
    }
    case TaskKind.Reply:
    case TaskKind.Result:
      return { kind, type, key, name, args, provenance, incarnation, label, completion: readEffectOrAskResult(r) };
    case TaskKind.Effect: {
      // `uncounted` is optional. An effect is never sent as a message, so these fields are always the last ones of a
      // snapshot frame, and `isAtEnd` tells whether `uncounted` is present.
      const [attempts, runner, uncounted] = [r.varint(), r.varint(), r.isAtEnd ? undefined : r.varint()];
      return { kind, type, key, name, args, provenance, incarnation, label, attempts, runner, uncounted };
    }
    case TaskKind.Timer:
    case TaskKind.Expiry:
      return { kind, type, key, name, args, provenance, incarnation, label };
    default:
      throw new MalformedError(`unknown kind ${kind} of a task`);
  }
}

export function writeEnvelope(w: ValueWriter, envelope: Envelope): ValueWriter {
  writeObjectMessage(w, envelope);
  return isLegacyMessage(envelope) ? w.u8(TaskKind.Message) : writeTaskKindFields(w, envelope);
}

export function readPlainMessage(r: ValueReader): Envelope {
  return createPlainMessage(readObjectMessage(r));
}

/** Reads a message, ask or reply. Pass `message` if its common fields have been read already. */
export function readEnvelope(r: ValueReader, message = readObjectMessage(r)): Envelope {
  const task = readTaskKindFields(r, message);
  if (task.kind === TaskKind.Message || task.kind === TaskKind.Ask || task.kind === TaskKind.Reply) return task;
  throw new MalformedError(`a task of kind ${task.kind} cannot be sent as a message`);
}

/** The result of one run of a task. */
export interface TaskResult {
  readonly id: number;
  /** Time of the next run after a failure; 0 if the task is done. */
  readonly retryMs: number;
  readonly error: string;
}

export function readTaskResult(r: ValueReader): TaskResult {
  return { id: r.varint(), retryMs: r.varint(), error: r.text() };
}
