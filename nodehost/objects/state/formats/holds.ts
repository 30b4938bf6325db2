/**
 * Backup holds, which are unrelated to the `shard hold` command. A backup puts a hold on all shards of a keyspace, so
 * that no message moves between them while their snapshots are pinned. A held shard refuses deliveries from other
 * shards, and those messages wait in the senders' outboxes. Part of the shard's replicated state.
 *
 * Invariant: a hold is `Released` only if the shard refused every delivery between the hold's beginning and its
 * release. Ended holds are remembered, so that a retried request neither restarts a hold nor gets a different answer.
 */
import { type Infer, record, text, u8, varint } from "./codecs.js";

/**
 * The states of a backup hold. A hold is `Released` only if, between its beginning and its release, the shard refused
 * every delivery from other shards. A hold that ends in any other way is `Broken`.
 */
export const BackupHoldState = { Active: 0, Released: 1, Broken: 2 } as const;
const REMEMBERED = 16;

/** A period during a backup in which a shard refuses messages from other shards. `state` is a `BackupHoldState`. */
export const BackupHold = record({
  id: text,
  /** The hold's deadline. From this time on, any replica may end the hold as `Broken`. */
  untilMs: varint,
  state: u8,
});
export type BackupHold = Infer<typeof BackupHold>;

/** The most recent holds, oldest first. Only the last one can be active. */
export type BackupHolds = readonly BackupHold[];

export function activeBackupHold(holds: BackupHolds): BackupHold | undefined {
  const last = holds.at(-1);
  return last?.state === BackupHoldState.Active ? last : undefined;
}

/**
 * Applies a hold entry. The entry either begins a new hold or ends the active hold. Beginning a new hold breaks any
 * hold that is still active.
 */
export function applyBackupHold(holds: BackupHolds, hold: BackupHold): BackupHolds {
  const active = activeBackupHold(holds);
  if (hold.state !== BackupHoldState.Active) {
    return active?.id === hold.id ? [...holds.slice(0, -1), { ...active, state: hold.state }] : holds;
  }
  if (holds.some(({ id }) => id === hold.id)) return holds;
  const ended = active === undefined ? holds : applyBackupHold(holds, { ...active, state: BackupHoldState.Broken });
  return [...ended, hold].slice(-REMEMBERED);
}
