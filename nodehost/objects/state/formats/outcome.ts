/**
 * The log entry with the outcomes of commands that have run: answers, changes of the states, alarms and messages.
 *
 * There are five kinds of this entry, and each includes the fields of the kinds before it: `Outcomes`, `BoundOutcomes`,
 * `DataOutcomes`, `TaskOutcomes`, `AlarmOutcomes`. The encoding is:
 *
 *   outcomes varint time, varint count, each an outcome
 *   outcome  text type, text key, varint revision, varint version
 *            varint count, calls
 *            varint count, tasks
 *            varint count, sent messages (entry.ts); from `TaskOutcomes` on they are envelopes (task.ts)
 *            varint alarm (0: unchanged, 1: cleared, otherwise its time + 2)
 *            from `DataOutcomes` on: data (data-changes.ts)
 *            from `TaskOutcomes` on: changes of tasks (task-changes.ts)
 *            in `AlarmOutcomes`: u8 1 and the provenance of the alarm (provenance.ts), or u8 0
 *            state
 *   task     varint id, varint time of the next run (0: done), text of the failure; from feature level 11 on, a
 *            task that is done and has such a text was refused (given-up-effects.ts)
 *   call     text client ("": the client of the previous call)
 *            from `BoundOutcomes` on, unless the client is "": text caller, u8 (1 if the call has an idempotency key)
 *            from `BoundOutcomes` on: varint fingerprint (stored-answers.ts)
 *            varints `number`, `latestMs` and `confirmed` of the `CallId`
 *            answer
 *   answer   u8 kind, text code, bytes of the value
 *   state    u8 StateChangeKind, varint size, bytes: consecutive changes (state-changes.ts), or the whole state
 *            (value.ts)
 */
import { wrongArgumentsErrorFields } from "../../../../shared/codec/stored-phrases.js";
import { EMPTY_LIST, pushOrCreate } from "../../../../shared/collections/lazy-list.js";
import { OpError } from "../../../../shared/errors.js";
import { writeObjectMessage } from "../../../../shared/objects/message.js";
import type { CallId, ObjectAnswer } from "../../../../shared/objects/port.js";
import type { ValueReader } from "../../../../shared/objects/value.js";
import {
  type CollectionAndIndexChanges,
  readCollectionAndIndexChanges,
  writeCollectionAndIndexChanges,
} from "./data-changes.js";
import { beginEntry, EntryKind } from "./entry.js";
import { readProvenance, type TaskProvenance, writeProvenance } from "./provenance.js";
import {
  type Envelope,
  isLegacyMessage,
  readEnvelope,
  readPlainMessage,
  readTaskResult,
  type TaskResult,
  writeEnvelope,
} from "./task.js";
import { readTaskChange, type TaskChange, writeTaskChanges } from "./task-changes.js";

/** The ways in which a run of a method can end: it returns, throws a `Refusal`, fails, or has wrong arguments. */
export const AnswerKind = { Returned: 0, Refused: 1, Failed: 2, WrongArguments: 3 } as const;
/**
 * What an outcome does to the state. The outcome leaves the state unchanged, applies changes to the state, replaces the
 * whole state, or removes the object.
 */
export const StateChangeKind = { None: 0, Changed: 1, Whole: 2, Removed: 3 } as const;

const USUAL_OUTCOME_BYTES = 64;

/** How one run of a method has ended, with its encoded value or its error. `kind` is an `AnswerKind`. */
export interface Answer {
  readonly kind: number;
  /** Code of a refusal, or the text of a failure. */
  readonly code: string;
  readonly value: Uint8Array;
  /** The exception that the application threw, for operators. It is not stored in the log entry. */
  readonly thrown?: { readonly text: string; readonly stack: string };
  /** The thrown value itself, for `onError`. It is not stored in the log entry. */
  readonly error?: unknown;
}

/** The id and answer of a call whose command has run. */
export interface CallIdAndAnswer {
  readonly id: CallId;
  readonly answer: Answer;
  /**
   * Ties the answer to its caller, from feature level 3 on. Either all calls of an entry have a binding, or none does.
   */
  readonly binding?: AnswerCallerBinding | undefined;
}

/** The combined outcome of consecutive commands on one object. Their changes apply together or not at all. */
export interface Outcome {
  readonly type: string;
  readonly key: string;
  /**
   * The object's revision (the log index of its last change) when the first command ran; 0 if the object did not exist.
   */
  readonly revision: number;
  /** Version of the definition that ran. */
  readonly version: number;
  readonly calls: readonly CallIdAndAnswer[];
  readonly tasks: readonly TaskResult[];
  readonly sent: readonly Envelope[];
  /** The new alarm. `null` clears the alarm, and `undefined` leaves the alarm unchanged. */
  readonly alarmMs: number | null | undefined;
  /**
   * The type version under which the new alarm is stored, and the alarm's seed (provenance.ts). When the alarm creates
   * work, the ids of that work derive from this seed. Used from feature level 4 on.
   */
  readonly alarmProvenance?: TaskProvenance | undefined;
  /** Changes of collections and indexes. From feature level 3 on, and only together with a change of the state. */
  readonly data?: CollectionAndIndexChanges | undefined;
  /** Changes of the object's timers and effects. From feature level 3 on. */
  readonly taskChanges?: readonly TaskChange[] | undefined;
  readonly stateChange: number;
  /** Upper bound of the encoded state, in bytes. */
  readonly size: number;
  readonly bytes: readonly Uint8Array[];
}

/** Who sent a call. If consecutive calls in a log entry have the same sender, the entry stores the sender once. */
type Source = Pick<AnsweredCall, "client" | "caller" | "isKeyed">;

/**
 * A call of an applied entry, with its answer. Like `StoredObject`, this is a class and not an object literal, because
 * V8 would pretenure the literal. That is, V8 would allocate all later objects from that literal directly in the old
 * generation of the heap.
 */
export class AnsweredCall implements CallId {
  readonly client: string;
  /**
   * The caller to which the answer belongs: only a retry by this caller finds the answer. Undefined if the answer was
   * stored at feature level 2. Every caller can find such an answer.
   */
  readonly caller: string | undefined;
  readonly isKeyed: boolean;
  readonly fingerprint: number;
  readonly number: number;
  readonly latestMs: number;
  readonly confirmed: number;
  readonly kind: number;
  readonly code: string;
  /** The encoded value, with one character per byte, because a string takes less memory than an array. */
  readonly value: string;
  /** Log index of the entry. */
  readonly index: number;

  /** Reads the rest of a call from `r`. The client and caller, which precede it, have been read already. */
  constructor({ client, caller, isKeyed }: Source, r: ValueReader, index: number) {
    this.client = client;
    this.caller = caller;
    this.isKeyed = isKeyed;
    this.fingerprint = caller === undefined ? 0 : r.varint();
    this.number = r.varint();
    this.latestMs = r.varint();
    this.confirmed = r.varint();
    this.kind = r.u8();
    this.code = r.text();
    this.value = r.latin1();
    this.index = index;
  }
}

/**
 * Returns the simplest kind of entry that can encode this outcome. Each kind includes the fields of the lower kinds.
 */
function kindFor({ calls, sent, alarmProvenance, data, taskChanges }: Outcome): number {
  if (alarmProvenance !== undefined) return EntryKind.AlarmOutcomes;
  if (taskChanges !== undefined || !sent.every(isLegacyMessage)) return EntryKind.TaskOutcomes;
  if (data !== undefined) return EntryKind.DataOutcomes;
  return calls[0]?.binding === undefined ? EntryKind.Outcomes : EntryKind.BoundOutcomes;
}

/** Encodes outcomes as one log entry, of the simplest kind that can hold all of them. */
export function encodeOutcomesEntry(timeMs: number, outcomes: readonly Outcome[]): Uint8Array {
  let kind: number = EntryKind.Outcomes;
  for (const outcome of outcomes) kind = Math.max(kind, kindFor(outcome));
  const hasTaskChanges = kind >= EntryKind.TaskOutcomes;
  const hasData = kind >= EntryKind.DataOutcomes;
  const w = beginEntry(kind, (outcomes.length + 1) * USUAL_OUTCOME_BYTES);
  w.varint(timeMs).varint(outcomes.length);
  let last: CallIdAndAnswer | undefined;
  for (const outcome of outcomes) {
    const { type, key, revision, version, calls, tasks, sent, alarmMs, data, taskChanges, stateChange, size, bytes } =
      outcome;
    w.text(type).text(key).varint(revision).varint(version).varint(calls.length);
    for (const call of calls) {
      const { id, answer, binding } = call;
      const isSame = id.client === last?.id.client && binding?.caller === last.binding?.caller;
      w.text(isSame ? "" : id.client);
      last = call;
      if (binding !== undefined) {
        if (!isSame) w.text(binding.caller).u8(binding.isKeyed ? 1 : 0);
        w.varint(binding.fingerprint);
      }
      w.varint(id.number).varint(id.latestMs).varint(id.confirmed);
      w.u8(answer.kind).text(answer.code).blob(answer.value);
    }
    w.varint(tasks.length);
    for (const { id, retryMs, error } of tasks) w.varint(id).varint(retryMs).text(error);
    w.varint(sent.length);
    for (const message of sent) (hasTaskChanges ? writeEnvelope : writeObjectMessage)(w, message);
    w.varint(alarmMs === undefined ? 0 : alarmMs === null ? 1 : alarmMs + 2);
    if (hasData) writeCollectionAndIndexChanges(w, data);
    if (hasTaskChanges) writeTaskChanges(w, taskChanges);
    if (outcome.alarmProvenance !== undefined) writeProvenance(w.u8(1), outcome.alarmProvenance);
    else if (kind === EntryKind.AlarmOutcomes) w.u8(0);
    w.u8(stateChange).varint(size).blobs(bytes);
  }
  return w.finish();
}

/** Reads an entry from the log, one outcome after the other. The methods throw MalformedError. */
export class OutcomesEntryReader {
  readonly #reader: ValueReader;
  readonly #index: number;
  readonly #hasData: boolean;
  readonly #hasTaskChanges: boolean;
  readonly #hasAlarmProvenance: boolean;
  readonly #shared: (type: string) => string;
  /**
   * The object type of the previous outcome. Most outcomes have that same type, and then need no new string for its
   * name.
   */
  #type = "";
  #source: Source;
  readonly timeMs: number;
  readonly count: number;

  /** `shared` interns a type name, so that all objects of the type share one string. */
  constructor(r: ValueReader, index: number, kind: number, shared: (type: string) => string) {
    this.#shared = shared;
    this.#reader = r;
    this.#source = { client: "", caller: kind === EntryKind.Outcomes ? undefined : "", isKeyed: false };
    this.#hasAlarmProvenance = kind === EntryKind.AlarmOutcomes;
    this.#hasTaskChanges = kind >= EntryKind.TaskOutcomes;
    this.#hasData = kind >= EntryKind.DataOutcomes;
    this.#index = index;
    this.timeMs = r.varint();
    this.count = r.varint();
  }

  next(apply: OutcomeApplier): boolean {
    const r = this.#reader;
    if (!r.skips(this.#type)) this.#type = this.#shared(r.text());
    const type = this.#type;
    const key = r.text();
    const revision = r.varint();
    const version = r.varint();
    const calls = this.#calls();
    const tasks = r.list(readTaskResult);
    const sent = r.list(this.#hasTaskChanges ? readEnvelope : readPlainMessage);
    const alarm = r.varint();
    const alarmMs = alarm === 0 ? undefined : alarm === 1 ? null : alarm - 2;
    const data = this.#hasData ? readCollectionAndIndexChanges(r) : undefined;
    const taskChanges = this.#hasTaskChanges ? r.list(readTaskChange) : undefined;
    const alarmProvenance = this.#hasAlarmProvenance && r.u8() === 1 ? readProvenance(r) : undefined;
    const stateChange = r.u8();
    const size = r.varint();
    const end = r.varint() + r.offset;
    const outcome = {
      type,
      key,
      revision,
      version,
      calls,
      tasks,
      sent,
      alarmMs,
      alarmProvenance,
      data,
      taskChanges,
      stateChange,
      size,
    };
    const applied = apply(outcome, r, end);
    r.seek(end);
    return applied;
  }

  #calls(): readonly AnsweredCall[] {
    let calls: readonly AnsweredCall[] = EMPTY_LIST;
    for (let left = this.#reader.count(); left > 0; left--) calls = pushOrCreate(calls, this.#call(this.#reader));
    return calls;
  }

  #call(r: ValueReader): AnsweredCall {
    const client = r.text();
    const isBound = this.#source.caller !== undefined;
    if (client !== "")
      this.#source = { client, caller: isBound ? r.text() : undefined, isKeyed: isBound && r.u8() === 1 };
    return new AnsweredCall(this.#source, r, this.#index);
  }
}

/** An outcome as a replica reads it from a log entry, without the bytes of its state change. */
export type DecodedOutcome = Omit<Outcome, "calls" | "bytes"> & { readonly calls: readonly AnsweredCall[] };

/**
 * A function that applies one outcome. The function may read the outcome's state change from `reader` up to the offset
 * `end`. Returns false if the outcome no longer fits the state.
 */
export type OutcomeApplier = (outcome: DecodedOutcome, reader: ValueReader, end: number) => boolean;

/** Converts a stored answer back to the form that the executor uses. */
export function answerOfCall({ kind, code, value }: AnsweredCall): Answer {
  return { kind, code, value: Buffer.from(value, "latin1") };
}

/** Turns an answer into the result of its call. */
export function callResultOfAnswer({ kind, code, value }: Answer, index: number): ObjectAnswer | OpError {
  if (kind === AnswerKind.Returned) return { value, index };
  if (kind === AnswerKind.Refused) return { value, refusal: code, index };
  if (kind === AnswerKind.Failed) return new OpError("DL_ERR_COMMAND_FAILED", code);
  return new OpError("DL_ERR_INVALID_ARGUMENT", code, { fields: wrongArgumentsErrorFields(code) });
}

/** Ties an answer to its caller and its call. */
export interface AnswerCallerBinding {
  /** The name of the caller, or "" for a caller without a name. */
  readonly caller: string;
  readonly fingerprint: number;
  /**
   * True if the call is treated as having an idempotency key. This is inferred from a long deadline (`KEYED_MS` in
   * stored-answers.ts).
   *
   * An answer is normally kept until its client confirms that it has received the answer. A client that uses an
   * idempotency key never confirms, so its answer is kept for minutes.
   */
  readonly isKeyed: boolean;
}

/** True for an outcome that does nothing, or only removes its object. */
export function isNoOpOrRemovalOutcome({ stateChange, sent, taskChanges = [], alarmMs }: DecodedOutcome): boolean {
  const hasTasks = sent.length > 0 || taskChanges.length > 0 || typeof alarmMs === "number";
  return !hasTasks && (stateChange === StateChangeKind.Removed || stateChange === StateChangeKind.None);
}
