/**
 * The log entries of an object shard. Replicas apply them without the application.
 *
 *   entry      u8 version (1), u8 kind, then by kind:
 *   outcomes   (0) what commands have done: outcome.ts
 *   messages   (1) varint sending shard; varint count, each a varint number and a message
 *   delivered  (2) varint count, numbers of messages that leave the outbox
 *   versions   (3) varint replica; varint count, each a text type and a varint version. Count 0 forgets the replica
 *   message    text type, text key, text command, bytes of the arguments
 */
import { MalformedError } from "../../shared/codec/bytes.js";
import { type SentMessage, writeSent } from "./outbox.js";
import { type ValueReader, ValueWriter } from "./value.js";

const VERSION = 1;

export const EntryKind = { Outcomes: 0, Messages: 1, Delivered: 2, Versions: 3 } as const;

/** Versions of objects, by type. */
export type Versions = ReadonlyMap<string, number>;

export function beginEntry(kind: number): ValueWriter {
  return new ValueWriter().u8(VERSION).u8(kind);
}

/** Throws MalformedError. */
export function readKind(r: ValueReader): number {
  const version = r.u8();
  if (version !== VERSION) throw new MalformedError(`an entry of version ${version}, expected ${VERSION}`);
  return r.u8();
}

export function messagesEntry(fromShardId: number, messages: readonly SentMessage[]): Uint8Array {
  const w = beginEntry(EntryKind.Messages).varint(fromShardId).varint(messages.length);
  for (const message of messages) writeSent(w, message);
  return w.finish();
}

export function deliveredEntry(messages: readonly SentMessage[]): Uint8Array {
  const w = beginEntry(EntryKind.Delivered).varint(messages.length);
  for (const { number } of messages) w.varint(number);
  return w.finish();
}

export function versionsEntry(replicaId: number, versions: Versions): Uint8Array {
  return writeVersions(beginEntry(EntryKind.Versions).varint(replicaId), versions).finish();
}

export function writeVersions(w: ValueWriter, versions: Versions): ValueWriter {
  w.varint(versions.size);
  for (const [type, version] of versions) w.text(type).varint(version);
  return w;
}

export function readVersions(r: ValueReader): Map<string, number> {
  return new Map(r.items(() => [r.text(), r.varint()]));
}
