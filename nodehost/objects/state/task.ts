/**
 * The extra fields of asks, replies, timers, effects and their results, and their bytes. Plain messages and alarms
 * have none. They need feature level 3.
 *
 *   detail   u8 kind, varint incarnation, text label, then by kind:
 *   ask      text type and text key of the object that asks
 *   reply    completion, as is a result
 *   effect   varint attempts, varint runner
 *   completion  u8 kind, text code, bytes of the value
 *   envelope   message (entry.ts), then u8 0 or a detail
 */
import { MalformedError } from "../../../shared/codec/bytes.js";
import { type Message, readMessage, writeMessage } from "../../../shared/objects/message.js";
import { encodeValue, type ValueReader, type ValueWriter } from "../../../shared/objects/value.js";

/** A result is what an effect becomes when it has ended: the task that runs its `done` or `failed`. */
export const TaskKind = { Ask: 1, Reply: 2, Timer: 3, Expiry: 4, Effect: 5, Result: 6 } as const;

/** The first two have the values of `AnswerKind`. */
export const CompletionKind = { Returned: 0, Refused: 1, Unknown: 2 } as const;

/** How an effect or an asked command has ended. The value of an unknown outcome is the text of its error. */
export interface Completion {
  readonly kind: number;
  readonly code: string;
  readonly value: Uint8Array;
}

/** The fields that a kind does not use are 0 or undefined. */
export interface Detail {
  readonly kind: number;
  /** The incarnation (stored-object.ts) of the object that owns the task, or that asks. */
  readonly incarnation: number;
  /** Ask: the command for the reply. Reply: the key that was asked. Timer: its name. Effect and result: the id. */
  readonly label: string;
  readonly asker?: Pick<Message, "type" | "key"> | undefined;
  readonly completion?: Completion | undefined;
  /** Number of attempts that have been claimed. */
  readonly attempts?: number | undefined;
  /** The replica that has claimed the last attempt, until that has ended. */
  readonly runner?: number | undefined;
}

/** A message, or any other task before it has an id. */
export interface Envelope extends Message {
  readonly detail?: Detail | undefined;
}

/** The name of the task that removes an object. Its timer has the name "", which `schedule` refuses. */
export const EXPIRY = "expireAt";
/** The code with which an operator's drop reaches the application. */
export const DROPPED = "dropped";

/** The tasks of an effect are named "charge.run", "charge.done" and "charge.failed". */
export function effectOf({ name }: Pick<Message, "name">): string {
  return name.slice(0, name.lastIndexOf("."));
}

/** True for an effect, and for its result. */
export function isOfEffect({ detail }: Envelope): boolean {
  return detail?.kind === TaskKind.Effect || detail?.kind === TaskKind.Result;
}

/** The completion of an effect that may have happened. */
export function unknownOutcome(code: string, text: string): Completion {
  return { kind: CompletionKind.Unknown, code, value: encodeValue(text, "an error") };
}

/** The message that carries a completion back to the object that asked; undefined unless `asked` is an ask. */
export function replyTo({ key, args, detail }: Envelope, { kind, code, value }: Completion): Envelope | undefined {
  if (detail?.asker === undefined) return undefined;
  const reply = {
    kind: TaskKind.Reply,
    incarnation: detail.incarnation,
    label: key,
    completion: { kind, code, value },
  };
  return { type: detail.asker.type, key: detail.asker.key, name: detail.label, args, detail: reply };
}

/** The task that delivers the completion of an effect. */
export function resultOfEffect(effect: Envelope, completion: Completion): Envelope {
  const { type, key, args, detail } = effect;
  const name = `${effectOf(effect)}.${completion.kind === CompletionKind.Returned ? "done" : "failed"}`;
  const result = {
    kind: TaskKind.Result,
    incarnation: detail?.incarnation ?? 0,
    label: detail?.label ?? "",
    completion,
  };
  return { type, key, name, args, detail: result };
}

export function writeCompletion(w: ValueWriter, { kind, code, value }: Completion): ValueWriter {
  return w.u8(kind).text(code).blob(value);
}

export function readCompletion(r: ValueReader): Completion {
  const kind = r.u8();
  if (kind > CompletionKind.Unknown) throw new MalformedError(`a verdict of kind ${kind}`);
  return { kind, code: r.text(), value: new Uint8Array(r.blob()) };
}

/** Writes nothing without a detail, so that a frame of a snapshot keeps the form of version 0.2. */
export function writeDetail(w: ValueWriter, detail: Detail | undefined): ValueWriter {
  if (detail === undefined) return w;
  const { kind, incarnation, label, asker, completion, attempts = 0, runner = 0 } = detail;
  w.u8(kind).varint(incarnation).text(label);
  if (asker !== undefined) return w.text(asker.type).text(asker.key);
  if (completion !== undefined) return writeCompletion(w, completion);
  return kind === TaskKind.Effect ? w.varint(attempts).varint(runner) : w;
}

/** Reads a detail, or the u8 0 of an envelope without one. */
export function readDetail(r: ValueReader): Detail | undefined {
  const kind = r.u8();
  if (kind === 0) return undefined;
  const [incarnation, label] = [r.varint(), r.text()];
  if (kind === TaskKind.Ask) return { kind, incarnation, label, asker: { type: r.text(), key: r.text() } };
  if (kind === TaskKind.Reply || kind === TaskKind.Result)
    return { kind, incarnation, label, completion: readCompletion(r) };
  if (kind === TaskKind.Effect) return { kind, incarnation, label, attempts: r.varint(), runner: r.varint() };
  if (kind === TaskKind.Timer || kind === TaskKind.Expiry) return { kind, incarnation, label };
  throw new MalformedError(`a task of kind ${kind}`);
}

export function writeEnvelope(w: ValueWriter, envelope: Envelope): ValueWriter {
  writeMessage(w, envelope);
  return envelope.detail === undefined ? w.u8(0) : writeDetail(w, envelope.detail);
}

/** Only asks and replies travel as messages. */
export function readEnvelope(r: ValueReader): Envelope {
  const { type, key, name, args } = readMessage(r);
  const detail = readDetail(r);
  if (detail !== undefined && detail.kind > TaskKind.Reply)
    throw new MalformedError(`a message of kind ${detail.kind}`);
  return { type, key, name, args, detail };
}

export function isEffect({ detail }: Envelope): boolean {
  return detail?.kind === TaskKind.Effect;
}
