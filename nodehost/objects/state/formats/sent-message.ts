/** A message with its number, as the outbox (outbox.ts), log entries and snapshots store it. */
import { readObjectMessage, writeObjectMessage } from "../../../../shared/objects/message.js";
import type { ValueReader, ValueWriter } from "../../../../shared/objects/value.js";
import {
  createPlainMessage,
  type Envelope,
  type FlatTaskFields,
  readEnvelope,
  readPlainMessage,
  TaskKind,
  writeTaskKindFields,
} from "./task.js";

/** A message in the outbox, with the number by which its receiver detects a duplicate. */
export type SentMessage = Envelope & { readonly number: number };

/** Copies an envelope and adds its number. A literal is more than twice as fast as a spread. */
export function numbered(number: number, envelope: Envelope): SentMessage {
  const { kind, type, key, name, args, provenance } = envelope;
  if (kind === TaskKind.Message) return { kind, type, key, name, args, provenance, number };
  const { incarnation, label, asker, completion }: FlatTaskFields = envelope;
  return { kind, type, key, name, args, provenance, number, incarnation, label, asker, completion } as SentMessage;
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
