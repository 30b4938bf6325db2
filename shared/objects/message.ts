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

export function writeMessage(w: ValueWriter, { type, key, name, args }: Message): ValueWriter {
  return w.text(type).text(key).text(name).blob(args);
}

export function readMessage(r: ValueReader): Message {
  const [type, key, name, args] = [r.text(), r.text(), r.text(), r.blob()];
  return { type, key, name, args: args.length === 0 ? NOTHING : new Uint8Array(args) };
}
