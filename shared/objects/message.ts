/** A command for an object, as used by messages, alarms and watches, and its encoding. */
import type { ValueReader, ValueWriter } from "./value.js";

const NOTHING = new Uint8Array(0);

/** The warning in the plan of every admin request that lets restored objects run. */
export const REPEATED_IDS =
  "warning: timers of objects give new effects the ids of those since the backup, so a provider that gets only the id as its idempotency key may skip them";

/** A command to run on an object. */
export interface Message {
  readonly type: string;
  readonly key: string;
  /** Name of the command, or `ALARM`. */
  readonly name: string;
  readonly args: Uint8Array;
}

/** Identifies an effect that calls its own object. */
export interface Origin {
  /** The incarnation of the object that started the effect. The call never reaches another incarnation. */
  readonly incarnation: number;
  readonly taskId: number;
}

/** A call that an effect makes. It has an origin if it is for the effect's own object. */
export interface InsideMessage extends Message {
  readonly origin?: Origin | undefined;
  /** The version of the called type in the code of the effect. Only from feature level 5 on. */
  readonly from?: number | undefined;
}

/**
 * Writes the message, then the optional origin and version. If there is a version but no origin, the incarnation is
 * written as 0.
 */
export function writeInsideMessage(w: ValueWriter, message: InsideMessage): ValueWriter {
  const { origin, from } = message;
  writeMessage(w, message);
  if (origin !== undefined || from !== undefined) w.varint(origin?.incarnation ?? 0).varint(origin?.taskId ?? 0);
  return from === undefined ? w : w.varint(from);
}

export function readInsideMessage(r: ValueReader): InsideMessage {
  const message = readMessage(r);
  if (r.isAtEnd) return message;
  const origin = { incarnation: r.varint(), taskId: r.varint() };
  return { ...message, ...(origin.incarnation > 0 && { origin }), ...(!r.isAtEnd && { from: r.varint() }) };
}

export function writeMessage(w: ValueWriter, { type, key, name, args }: Message): ValueWriter {
  return w.text(type).text(key).text(name).blob(args);
}

export function readMessage(r: ValueReader): Message {
  const [type, key, name, args] = [r.text(), r.text(), r.text(), r.blob()];
  return { type, key, name, args: args.length === 0 ? NOTHING : new Uint8Array(args) };
}
