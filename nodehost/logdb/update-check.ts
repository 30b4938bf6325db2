/**
 * Checks an append before anything is written, for all LogDb implementations alike. An update that does not fit its
 * replica is a bug of the caller: the whole append is refused with DL_ERR_INVALID_ARGUMENT, or with
 * DL_ERR_REPLICA_REMOVED or DL_ERR_LOGDB_CORRUPT for a removed or damaged replica.
 *
 * A replica may occur several times in one append, so `ProjectedLogState` tracks the effect of the updates checked so
 * far.
 */

import { OpError } from "../../shared/errors.js";
import type { EntryBlock } from "../../shared/raft/block.js";
import type { Index, Term } from "../../shared/types/ids.js";
import type { LogUpdate, ReplicaKey } from "./port.js";

/** State of a replica's log after the updates checked so far. */
export interface ProjectedLogState {
  exists: boolean;
  removed: boolean;
  damage: string | undefined;
  first: Index;
  last: Index;
}

/** Looks up terms in the log as it was before the append. Returns undefined for an unknown index. */
export interface TermLookup {
  term(index: Index): Term | undefined;
}

/**
 * Validates one update against the replica's state in `plan`, and throws an OpError if the update does not fit that
 * state. A valid update is applied to `plan`.
 *
 * Returns the term of the entry at `compactTo`, or 0 if nothing is compacted. The caller stores that term with the
 * update, because the entry itself may be gone when the log is replayed.
 */
export function checkAndProjectLogUpdate(
  plan: ProjectedLogState,
  update: LogUpdate,
  log: TermLookup | undefined,
): Term {
  if (plan.removed) throw new OpError("DL_ERR_REPLICA_REMOVED", describeReplicaKey(update));
  if (update.remove === true) return checkRemove(plan, update);
  if (plan.damage !== undefined)
    throw new OpError("DL_ERR_LOGDB_CORRUPT", `${describeReplicaKey(update)}: ${plan.damage}`);
  if (!plan.exists && update.bootstrap === undefined) throw refuse(update, "has no bootstrap record");
  plan.exists = true;
  if (update.snapshot !== undefined) checkSnapshot(plan, update, log);
  if (update.blocks !== undefined && update.blocks.length > 0) checkBlocks(plan, update, update.blocks);
  return update.compactTo === undefined ? 0 : checkCompact(plan, update, log);
}

function checkRemove(plan: ProjectedLogState, update: LogUpdate): Term {
  const alone =
    update.bootstrap === undefined &&
    update.snapshot === undefined &&
    update.blocks === undefined &&
    update.hardState === undefined &&
    update.fence === undefined &&
    update.compactTo === undefined;
  if (!alone) throw refuse(update, "is removed together with other changes");
  plan.removed = true;
  return 0;
}

function checkSnapshot(plan: ProjectedLogState, update: LogUpdate, log: TermLookup | undefined): void {
  if (update.snapshot === undefined) return;
  const { meta, reset } = update.snapshot;
  if (meta.shardId !== update.shardId) throw refuse(update, `gets a snapshot of shard ${meta.shardId}`);
  if (reset) {
    plan.first = meta.index + 1;
    plan.last = meta.index;
    return;
  }
  const held = termInUpdate(update, meta.index) ?? log?.term(meta.index);
  // Without `reset`, the snapshot is only recorded and the log is kept, so the log must have the entry at the
  // snapshot's index. That entry may be appended by this same update.
  const last = Math.max(plan.last, update.blocks?.at(-1)?.last ?? 0);
  if (meta.index < plan.first - 1 || meta.index > last || (held !== undefined && held !== meta.term)) {
    const holds = `the log holds [${plan.first}, ${plan.last}], term ${held ?? "unknown"} there`;
    throw refuse(update, `keeps its log after snapshot (${meta.index}, ${meta.term}), but ${holds}`);
  }
}

function checkBlocks(plan: ProjectedLogState, update: LogUpdate, blocks: readonly EntryBlock[]): void {
  if (update.hardState === undefined) throw refuse(update, "appends entries without a hard state");
  const begin = (blocks[0] as EntryBlock).first;
  if (begin < plan.first || begin > plan.last + 1) {
    throw refuse(update, `appends at ${begin}, its log holds [${plan.first}, ${plan.last}]`);
  }
  let next = begin;
  for (const block of blocks) {
    if (block.first !== next) throw refuse(update, `appends blocks with a gap at ${next}`);
    next = block.last + 1;
  }
  plan.last = next - 1;
}

function checkCompact(plan: ProjectedLogState, update: LogUpdate, log: TermLookup | undefined): Term {
  const to = update.compactTo;
  if (to === undefined || to < plan.first) return 0;
  if (to > plan.last) throw refuse(update, `compacts to ${to}, its log ends at ${plan.last}`);
  const known = termInUpdate(update, to) ?? log?.term(to);
  if (known === undefined) throw refuse(update, `compacts to ${to}, whose term is not known`);
  plan.first = to + 1;
  return known;
}

/**
 * Returns the term at `index` if the update itself has that entry, or if the update resets the log to a snapshot at
 * that index. The update's entries replace stored entries, and so take precedence over them.
 */
function termInUpdate(update: LogUpdate, index: Index): Term | undefined {
  for (const block of update.blocks ?? []) if (block.first <= index && index <= block.last) return block.term;
  const { snapshot } = update;
  return snapshot?.reset === true && snapshot.meta.index === index ? snapshot.meta.term : undefined;
}

/** Formats a replica for messages, for example as "replica 3 of shard 7". */
export function describeReplicaKey(key: ReplicaKey): string {
  return `replica ${key.replicaId} of shard ${key.shardId}`;
}

function refuse(key: ReplicaKey, what: string): OpError {
  return new OpError("DL_ERR_INVALID_ARGUMENT", `${describeReplicaKey(key)} ${what}`);
}
