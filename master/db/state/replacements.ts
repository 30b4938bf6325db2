/**
 * The record of a replacement, in which a restored shard or keyspace takes the name of a live one, and the commands
 * that advance it. The restored shards are an unfinished copy (restored-keyspaces.ts) with all its data and voters.
 * The leading master carries out the stages (master/backup/replacer.ts):
 *
 *   sealing ──(the old shards are sealed; the name moves)──► activating ──(the new shards run their tasks)──► done
 *
 * Invariants:
 * - The name moves only after every old shard is sealed, so two shards never serve one name.
 * - The new shards run no timers, messages, effects or `whileLeader` before the name has moved.
 * - No stage deletes data. A record in the stage `done` stays until its old shards are deleted.
 */

import { bool, type Infer, type InferKinds, list, oneOf, record, text, u64 } from "../../../shared/codec/record.js";
import type { ShardId } from "../../../shared/types/ids.js";
import type { KeyspaceRecord } from "./keyspaces.js";
import { isShardOfUnfinishedRestore } from "./restored-keyspaces.js";
import type { ReadonlyTable } from "./table.js";
import type { ShardRecord, ShardSpec } from "./types.js";

const STAGES = ["sealing", "activating", "done"] as const;
/** Leaves space for the suffixes of the copy's name and the old name. */
const NAME_PREFIX_MAX = 90;

/** A shard or keyspace, by its name. Shards and keyspaces have separate names. */
export const TenantName = record({ name: text, isKeyspace: bool });
export type TenantName = Infer<typeof TenantName>;

const NewReplacement = record({
  ...TenantName.fields,
  /** Identifies the backup, and which part of it is restored. */
  source: text,
  oldShardIds: list(u64),
  newShardIds: list(u64),
});

/** What shard 0 stores about a replacement. Its key is the id of the first new shard. */
export const Replacement = record({ stage: oneOf(STAGES), ...NewReplacement.fields });
export type Replacement = Infer<typeof Replacement>;

/** The commands of shard 0 for replacements. They need feature level 11. */
export const REPLACEMENT_COMMANDS = {
  beginReplacement: record({ reason: text, replacement: NewReplacement, atMs: u64 }),
  /** `abandoned` removes a record in the stage `sealing`, whose old or new shards were deleted or renamed. */
  advanceReplacement: record({ copyShardId: u64, to: oneOf([...STAGES, "abandoned"]), atMs: u64 }),
};
export type ReplacementCommand = InferKinds<typeof REPLACEMENT_COMMANDS>;

interface Tenants {
  readonly shards: ReadonlyTable<ShardId, ShardRecord>;
  readonly names: ReadonlyTable<string, ShardId>;
  readonly keyspaces: ReadonlyTable<string, KeyspaceRecord>;
}

type ReplacedTenant = Pick<Replacement, "name" | "isKeyspace" | "oldShardIds">;

interface Replacements {
  readonly replacements: ReadonlyTable<ShardId, Replacement>;
}

/** For example "keyspace acme". */
export function describeTenant({ name, isKeyspace }: TenantName): string {
  return `${isKeyspace ? "keyspace" : "shard"} ${name}`;
}

function restoringPrefixOf(name: string): string {
  return `${name.slice(0, NAME_PREFIX_MAX)}.restoring`;
}

/**
 * The name of the restored shard or keyspace, until it takes the name of the live one. Customers may choose names, so
 * this skips the names of other tenants. A shortened name gets a shard id, because several tenants can share it.
 */
export function nameWhileRestoring(db: Tenants, { name, isKeyspace, oldShardIds }: ReplacedTenant): string {
  const base = restoringPrefixOf(name) + (name.length > NAME_PREFIX_MAX ? `-${oldShardIds[0]}` : "");
  for (let n = 1; ; n++) {
    const candidate = n === 1 ? base : `${base}.${n}`;
    const holder = findTenant(db, { name: candidate, isKeyspace });
    if (holder === undefined || isShardOfUnfinishedRestore(db.shards.get(holder.shardIds[0] ?? 0))) return candidate;
  }
}

/** The name that the old shard or keyspace has got, or will get. It is never the name of another tenant. */
export function nameAfterReplacement(db: Tenants, { name, isKeyspace, oldShardIds }: ReplacedTenant): string {
  const current = nameOfShards(db, isKeyspace, oldShardIds);
  if (current !== undefined && current !== name) return current;
  let free = `${name.slice(0, NAME_PREFIX_MAX)}.replaced-${oldShardIds[0]}`;
  while (findTenant(db, { name: free, isKeyspace }) !== undefined) free += "_";
  return free;
}

/** Returns the name of the shard or keyspace that consists of exactly these shards, unless one of them is deleted. */
export function nameOfShards(db: Tenants, isKeyspace: boolean, shardIds: readonly ShardId[]): string | undefined {
  if (!shardIds.every((shardId) => db.shards.get(shardId)?.tombstone === false)) return undefined;
  const [first = 0] = shardIds;
  const name = isKeyspace
    ? [...db.keyspaces.values()].find(({ ranges }) => ranges[0]?.shardId === first)?.name
    : db.shards.get(first)?.spec.name;
  return name && findTenant(db, { name, isKeyspace })?.shardIds.join() === shardIds.join() ? name : undefined;
}

/** Returns the spec and the shards that have this name now. A keyspace's shards are in the order of their slots. */
export function findTenant(
  db: Tenants,
  { name, isKeyspace }: TenantName,
): { readonly spec: ShardSpec; readonly shardIds: readonly ShardId[] } | undefined {
  const keyspace = isKeyspace ? db.keyspaces.get(name) : undefined;
  if (keyspace !== undefined) return { spec: keyspace.spec, shardIds: keyspace.ranges.map(({ shardId }) => shardId) };
  const shard = isKeyspace ? undefined : db.shards.get(db.names.get(name) ?? 0);
  return shard && { spec: shard.spec, shardIds: [shard.shardId] };
}

/** True if the name still leads to the old shards, and the copy still consists of the new shards. */
export function canMoveName(db: Tenants, replacement: Omit<Replacement, "stage">): boolean {
  const { name, isKeyspace, oldShardIds, newShardIds } = replacement;
  const [live, copy] = [oldShardIds, newShardIds].map((shardIds) => nameOfShards(db, isKeyspace, shardIds));
  return live === name && copy !== name && copy?.startsWith(restoringPrefixOf(name)) === true;
}

/** Returns the most recent replacement of a shard or keyspace. */
export function lastReplacementOf(db: Replacements, { name, isKeyspace }: TenantName): Replacement | undefined {
  const own = [...db.replacements.values()].filter((one) => one.name === name && one.isKeyspace === isKeyspace);
  return own.sort((a, b) => copyShardIdOf(a) - copyShardIdOf(b)).at(-1);
}

/** Returns the replacement that has sealed this shard and has taken its name. */
export function findReplacementThatSealed(db: Replacements, shardId: ShardId): Replacement | undefined {
  for (const one of db.replacements.values()) {
    if (one.stage !== "sealing" && one.oldShardIds.includes(shardId)) return one;
  }
  return undefined;
}

export function copyShardIdOf({ newShardIds }: Pick<Replacement, "newShardIds">): ShardId {
  return newShardIds[0] ?? 0;
}
