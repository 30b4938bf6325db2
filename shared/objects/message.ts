/** A command for an object, as messages, alarms and watches name it, and its bytes. */
import type { ValueReader, ValueWriter } from "./value.js";

const NOTHING = new Uint8Array(0);

/** A command to run on an object. */
export interface Message {
  readonly type: string;
  readonly key: string;
  /** Name of the command, or `ALARM`. */
  readonly name: string;
  readonly args: Uint8Array;
}

/** The effect that calls its own object. */
export interface Origin {
  /** The incarnation of the object that has started it. The call reaches no other. */
  readonly incarnation: number;
  readonly taskId: number;
}

/** A call that an effect makes. It has an origin if it is for the effect's own object. */
export interface InsideMessage extends Message {
  readonly origin?: Origin | undefined;
}

/** The origin follows the message. Hosts of version 0.3 neither send nor read it. */
export function writeInsideMessage(w: ValueWriter, message: InsideMessage): ValueWriter {
  const { origin } = message;
  writeMessage(w, message);
  return origin === undefined ? w : w.varint(origin.incarnation).varint(origin.taskId);
}

export function readInsideMessage(r: ValueReader): InsideMessage {
  const message = readMessage(r);
  return r.isAtEnd ? message : { ...message, origin: { incarnation: r.varint(), taskId: r.varint() } };
}

export function writeMessage(w: ValueWriter, { type, key, name, args }: Message): ValueWriter {
  return w.text(type).text(key).text(name).blob(args);
}

export function readMessage(r: ValueReader): Message {
  const [type, key, name, args] = [r.text(), r.text(), r.text(), r.blob()];
  return { type, key, name, args: args.length === 0 ? NOTHING : new Uint8Array(args) };
}
