/** A command for an object, as used by messages, alarms and watches, and its encoding. */
import type { ValueReader, ValueWriter } from "./value.js";

const NOTHING = new Uint8Array(0);

/**
 * Warns that effect ids can repeat after a restore. For example, a timer fires after the backup and starts an effect.
 * After the restore, the timer fires again, and starts an effect with the same id. Show this warning to the operator in
 * the plan of every admin request that lets the timers of restored objects run.
 */
export const REPEATED_EFFECT_IDS_WARNING =
  "warning: timers of objects give new effects the ids of those since the backup, so a provider that gets only the id as its idempotency key may skip them";

/** A command to run on an object. */
export interface Message {
  readonly type: string;
  readonly key: string;
  /** Name of the command, or the constant `ALARM_TASK_NAME` for the object's alarm. */
  readonly name: string;
  readonly args: Uint8Array;
}

/** Identifies the calling effect when an effect calls its own object, which is the object that started the effect. */
export interface EffectCallOrigin {
  /**
   * Identifies the object that started the effect (unrelated to a host's incarnation). If that object is removed and
   * created again, the new object gets a different `incarnation`, so the old effect's calls never reach the new object.
   */
  readonly incarnation: number;
  readonly taskId: number;
}

/**
 * A call that an effect makes to an object. `origin` is set if the called object is the one that started the effect.
 */
export interface EffectCallMessage extends Message {
  readonly origin?: EffectCallOrigin | undefined;
  /** The version of the called object's type, as defined in the code that runs the effect. */
  readonly from?: number | undefined;
}

/**
 * Writes the message, then the optional `origin`, then the optional version `from`. If there is a version but no
 * origin, zeros take the origin's place. The reader takes an incarnation of 0 to mean that there is no origin.
 */
export function writeEffectCallMessage(w: ValueWriter, message: EffectCallMessage): ValueWriter {
  const { origin, from } = message;
  writeObjectMessage(w, message);
  if (origin !== undefined || from !== undefined) w.varint(origin?.incarnation ?? 0).varint(origin?.taskId ?? 0);
  return from === undefined ? w : w.varint(from);
}

export function readEffectCallMessage(r: ValueReader): EffectCallMessage {
  const message = readObjectMessage(r);
  if (r.isAtEnd) return message;
  const origin = { incarnation: r.varint(), taskId: r.varint() };
  return { ...message, ...(origin.incarnation > 0 && { origin }), ...(!r.isAtEnd && { from: r.varint() }) };
}

export function writeObjectMessage(w: ValueWriter, { type, key, name, args }: Message): ValueWriter {
  return w.text(type).text(key).text(name).blob(args);
}

export function readObjectMessage(r: ValueReader): Message {
  const [type, key, name, args] = [r.text(), r.text(), r.text(), r.blob()];
  return { type, key, name, args: args.length === 0 ? NOTHING : new Uint8Array(args) };
}
