/**
 * The messages that a shard's objects have sent, kept until the receiving shards have stored them. Part of the shard's
 * replicated state.
 *
 * Invariant: message numbers increase. A receiving shard keeps only the last number from each sending shard, and
 * ignores lower numbers.
 */

import { readObjectMessage, writeObjectMessage } from "../../../shared/objects/message.js";
import type { ValueReader, ValueWriter } from "../../../shared/objects/value.js";
import {
  createPlainMessage,
  type Envelope,
  type FlatTaskFields,
  readEnvelope,
  readPlainMessage,
  TaskKind,
  writeTaskKindFields,
} from "./task.js";
import { taskSizeBytes } from "./task-store.js";

/** A message in the outbox, with the number by which its receiver detects a duplicate. */
export type SentMessage = Envelope & { readonly number: number };

/**
 * Message numbers are derived from the time, so that a shard that was restored from a backup never reuses a number. A
 * new message gets the time in milliseconds multiplied by this factor, or the last number plus 1 if that is higher.
 */
const NUMBERS_PER_MS = 1000;

/** The messages that a shard's objects have sent, kept until the receiving shards have stored them. */
export class Outbox {
  readonly #messages = new Map<number, SentMessage>();
  #bytes = 0;
  lastNumber = 0;

  /** The messages, in rising order of their numbers. */
  get all(): ReadonlyMap<number, SentMessage> {
    return this.#messages;
  }

  get bytes(): number {
    return this.#bytes;
  }

  add(envelope: Envelope, timeMs: number): SentMessage {
    this.lastNumber = Math.max(this.lastNumber + 1, Math.min(timeMs * NUMBERS_PER_MS, 2 ** 52));
    const sent = numbered(this.lastNumber, envelope);
    this.put(sent);
    return sent;
  }

  put(message: SentMessage): void {
    this.#messages.set(message.number, message);
    this.#bytes += taskSizeBytes(message);
  }

  remove(number: number): void {
    const message = this.#messages.get(number);
    if (message === undefined) return;
    this.#messages.delete(number);
    this.#bytes -= taskSizeBytes(message);
  }
}

/**
 * Copies an envelope and adds its number. Avoids spread syntax, which in Node 20 would give each copy its own hidden
 * class.
 */
function numbered(number: number, envelope: Envelope): SentMessage {
  const { kind, type, key, name, args, provenance } = envelope;
  if (kind === TaskKind.Message) return { kind, type, key, name, args, provenance, number };
  const { incarnation, label, asker, completion }: FlatTaskFields = envelope;
  return { kind, type, key, name, args, provenance, number, incarnation, label, asker, completion } as SentMessage;
}

/** Returns the approximate time at which the message was sent, in milliseconds since 1970. */
export function sentAtMs({ number }: SentMessage): number {
  return number / NUMBERS_PER_MS;
}

/** Writes a sent message as a snapshot frame. A `Messages` log entry encodes a plain message in the same way. */
export function writeSentMessage(w: ValueWriter, message: SentMessage): ValueWriter {
  return writeTaskKindFields(writeObjectMessage(w.varint(message.number), message), message);
}

/** Reads a numbered plain message from a `Messages` log entry. */
export function readSentPlainMessage(r: ValueReader): SentMessage {
  return numbered(r.varint(), readPlainMessage(r));
}

/** Reads a numbered message, ask or reply from an `Envelopes` log entry. */
export function readSentEnvelope(r: ValueReader): SentMessage {
  return numbered(r.varint(), readEnvelope(r));
}

/** Reads a sent message from a snapshot frame. */
export function readSentMessageFrame(r: ValueReader): SentMessage {
  const [number, message] = [r.varint(), readObjectMessage(r)];
  return numbered(number, r.isAtEnd ? createPlainMessage(message) : readEnvelope(r, message));
}
