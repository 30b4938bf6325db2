/**
 * The log entries of an object shard. Replicas apply them without the application. The table in machine.ts has the
 * feature level and the handler of each kind.
 *
 *   entry      u8 version (1), u8 kind, then by kind:
 *   outcomes   (0) the results of commands: outcome.ts
 *   messages   (1) varint sending shard; varint count, each a varint number and a message
 *   delivered  (2) varint count, numbers of messages that leave the outbox
 *   versions   (3) varint replica; varint count, each a text type and a varint version. Count 0 forgets the replica
 *   level      (4) varint feature level
 *   bound      (5) outcomes whose answers are bound to their callers: outcome.ts
 *   hold       (6) text id, varint end time, u8 state (holds.ts)
 *   rewind     (7) varint sending shard, varint last message number received from it, varint new, lower number
 *   suspect    (8) varint task, varint id of the process that ended while the task ran (crash-guard.ts)
 *   repair     (9) varint count, tasks as in an outcome, where an empty text keeps the failures as they are; varint
 *              count, each a text type and a text key of an object to remove
 *   data       (10) bound outcomes, each with the changes of its collections and indexes: outcome.ts
 *   fill       (11) indexes of a type, and their values for a page of objects: data-changes.ts, as are the next two
 *   stage      (12) rows that an import sends ahead of their object
 *   sweep      (13) removes unreferenced rows
 *   tasks      (14) data outcomes, each also with its timers and effects, and with envelopes as messages: outcome.ts
 *   envelopes  (15) as messages, each a varint number and an envelope (task.ts)
 *   fire       (16) turns due timers into tasks: task-changes.ts, as is the next one
 *   effects    (17) attempts of effects that a replica claims, or that have ended
 *   fireNamed  (18) turns the named timers into tasks: expiry.ts
 *   forget     (19) removes effects from the list of effects that were given up: given-up-effects.ts
 *   declare    (20) the indexes of a type: data-changes.ts, as are the next two
 *   indexPage  (21) the values of a page of objects in some of these indexes
 *   recount    (22) counts a page of objects by their versions
 *   alarms     (25) task outcomes, each also with the provenance of the alarm that it sets: outcome.ts
 *   freeze     (26) the steps of a split: split.ts, as are the next two
 *   thaw       (27)
 *   retire     (28)
 *   replace    (30) outcomes of an import, which give up the effects of the objects that they replace: given-up-effects.ts
 *   changeLog  (31) turns the change log on or off, or sets its bound: change-log.ts
 *   import     (32) outcomes of an import, with rules for their timers and work: apply-import.ts, as are the next two
 *   release    (33) resumes the timers, alarms and expiries that an import has held
 *   progress   (34) notes how far an import has come
 *   indexCode  (38) as declare, and starts a scan that compares the stored values: data-changes.ts, as is the next one
 *   indexScan  (39) advances that scan, with the values that differ
 *   shapes     (40) replaces the record of the application's releases: shapes.ts
 *   revive     (44) runs refused tasks again: given-up-effects.ts
 *   forgetKeys (45) removes the oldest idempotency keys: remembered-keys.ts
 *   fingerprints (50) notes what readers of the change feed have got from `migrate`: feed-fingerprints.ts
 *   prepare    (51) the first step of a split: split.ts
 *   inherit    (52) completes the child of a split: apply-inheritance.ts
 *   message    text type, text key, text command, bytes of the arguments
 */

import { MalformedError } from "../../../../shared/codec/bytes.js";
import { type ValueReader, ValueWriter } from "../../../../shared/objects/value.js";
import { REQUIRED_FEATURE_LEVELS } from "../../../../shared/types/features.js";
import { type Infer, list, map, record, text, type ValueCodec, varint } from "./codecs.js";
import { BackupHold } from "./holds.js";
import { type SentMessage, writeSentMessage } from "./sent-message.js";
import { isLegacyMessage, writeEnvelope } from "./task.js";

const VERSION = 1;

/** The kinds of log entries of an object shard. These numbers are stored in the log, so they must not change. */
export const EntryKind = {
  Outcomes: 0,
  Messages: 1,
  Delivered: 2,
  Versions: 3,
  Level: 4,
  BoundOutcomes: 5,
  Hold: 6,
  Rewind: 7,
  Suspect: 8,
  Repair: 9,
  DataOutcomes: 10,
  Fill: 11,
  Stage: 12,
  Sweep: 13,
  TaskOutcomes: 14,
  Envelopes: 15,
  Fire: 16,
  Effects: 17,
  FireNamed: 18,
  Forget: 19,
  Declare: 20,
  IndexPage: 21,
  Recount: 22,
  AlarmOutcomes: 25,
  Freeze: 26,
  Thaw: 27,
  Retire: 28,
  Replace: 30,
  ChangeLog: 31,
  Import: 32,
  Release: 33,
  ImportProgress: 34,
  IndexCode: 38,
  IndexScan: 39,
  Shapes: 40,
  Revive: 44,
  ForgetKeys: 45,
  Fingerprints: 50,
  Prepare: 51,
  Inherit: 52,
} as const;

/** The kinds of entries that consist of the outcomes of commands (outcome.ts). */
export const OUTCOME_ENTRY_KINDS: readonly number[] = [
  EntryKind.Outcomes,
  EntryKind.BoundOutcomes,
  EntryKind.DataOutcomes,
  EntryKind.TaskOutcomes,
  EntryKind.AlarmOutcomes,
];

/** The feature level of a shard whose log has never raised it. */
export const INITIAL_FEATURE_LEVEL: number = REQUIRED_FEATURE_LEVELS.commandsOf02;
/** The feature level that adds version 0.3's entries, values and snapshots to object shards. */
export const FEATURE_LEVEL_3: number = REQUIRED_FEATURE_LEVELS.objectsOf03;
/** The feature level that adds all the log entries and snapshot contents of version 0.4. */
export const FEATURE_LEVEL_4: number = REQUIRED_FEATURE_LEVELS.commandsOf04;

/** A version for each object type, by type name. */
export const TypeVersions = map(text, varint);
export type TypeVersions = Infer<typeof TypeVersions>;

/** The object type versions that one replica's code has, as that replica has announced them in the log. */
const VersionAnnouncement = record({
  /** The log index of the latest entry that announced `versions`. */
  index: varint,
  versions: TypeVersions,
});
export type VersionAnnouncement = Infer<typeof VersionAnnouncement>;

/** The latest announcement of each replica, by replica id. */
export const VersionAnnouncements = map(varint, VersionAnnouncement);
export type VersionAnnouncements = Infer<typeof VersionAnnouncements>;

/** Objects by their types and keys. */
export const ObjectNames = list(record({ type: text, key: text }));

/** Returns a writer that already has the header of an entry of this kind. `bytes` is the entry's expected size. */
export function beginEntry(kind: number, bytes?: number): ValueWriter {
  return new ValueWriter(Number.POSITIVE_INFINITY, bytes).u8(VERSION).u8(kind);
}

/** Builds an entry of this kind, whose content is `value`. */
export function encodeEntry<T>(kind: number, codec: ValueCodec<T>, value: T): Uint8Array {
  return codec.write(beginEntry(kind), value).finish();
}

/** Reads the header of an entry and returns its kind. Throws MalformedError. */
export function readEntryKind(r: ValueReader): number {
  const version = r.u8();
  if (version !== VERSION) throw new MalformedError(`an entry of version ${version}, expected ${VERSION}`);
  return r.u8();
}

/** Builds the log entry that delivers messages from the shard `fromShardId`. */
export function encodeIncomingMessagesEntry(fromShardId: number, messages: readonly SentMessage[]): Uint8Array {
  const isPlain = messages.every(isLegacyMessage);
  const w = beginEntry(isPlain ? EntryKind.Messages : EntryKind.Envelopes);
  w.varint(fromShardId).varint(messages.length);
  for (const message of messages) {
    if (isPlain) writeSentMessage(w, message);
    else writeEnvelope(w.varint(message.number), message);
  }
  return w.finish();
}

/** Builds the entry that removes these delivered messages from the outbox. */
export function encodeMessagesDeliveredEntry(messages: readonly SentMessage[]): Uint8Array {
  const w = beginEntry(EntryKind.Delivered).varint(messages.length);
  for (const { number } of messages) w.varint(number);
  return w.finish();
}

/** Builds the log entry that announces a replica's object type versions. An empty map withdraws the announcement. */
export function encodeVersionAnnouncementEntry(replicaId: number, versions: TypeVersions): Uint8Array {
  return TypeVersions.write(beginEntry(EntryKind.Versions).varint(replicaId), versions).finish();
}

/** Builds the log entry that raises the shard's feature level. */
export function encodeFeatureLevelEntry(level: number): Uint8Array {
  return beginEntry(EntryKind.Level).varint(level).finish();
}

export function readFeatureLevelEntry(r: ValueReader): number {
  const level = r.varint();
  r.end();
  return level;
}

/** Builds the log entry that begins or ends a backup hold (holds.ts). */
export function encodeBackupHoldEntry(hold: BackupHold): Uint8Array {
  return encodeEntry(EntryKind.Hold, BackupHold, hold);
}

/**
 * Builds the entry that lowers the number of the last message received from shard `fromShardId`, from `last` to
 * `lower`. A receiver ignores messages up to that number as duplicates. A sender that was restored from a backup may
 * give new messages numbers that are not above `last`, for example if its time was ahead before the restore. Without
 * this rewind, those messages would be ignored.
 */
export function encodeRewindReceivedNumberEntry(fromShardId: number, last: number, lower: number): Uint8Array {
  return beginEntry(EntryKind.Rewind).varint(fromShardId).varint(last).varint(lower).finish();
}

/** Builds the entry that records a process crash during a run of this task (crash-guard.ts). */
export function encodeTaskCrashEntry(taskId: number, processId: number): Uint8Array {
  return beginEntry(EntryKind.Suspect).varint(taskId).varint(processId).finish();
}

/** The content of a `repair` entry: the results of tasks, as in an outcome, and the objects to remove. */
export const TaskRepair = record({
  tasks: list(record({ id: varint, retryMs: varint, error: text })),
  removed: ObjectNames,
});
type TaskRepair = Infer<typeof TaskRepair>;

/** Builds the log entry that retries, stops or drops tasks, and removes objects (`applyTaskRepair`). */
export function encodeTaskRepairEntry(tasks: TaskRepair["tasks"], removed: TaskRepair["removed"]): Uint8Array {
  return encodeEntry(EntryKind.Repair, TaskRepair, { tasks, removed });
}
