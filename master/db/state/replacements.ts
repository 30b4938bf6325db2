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
import { type ByteReader, type ByteWriter, MalformedError } from "../../../shared/codec/bytes.js";
import type { ShardId } from "../../../shared/types/ids.js";
import type { KeyspaceRecord } from "./keyspaces.js";
import { readList, writeList } from "./records.js";
import { isShardOfUnfinishedRestore } from "./restored-keyspaces.js";
import type { ReadonlyTable } from "./table.js";
import type { ShardRecord, ShardSpec } from "./types.js";

/** A stage's index in this list is its number on disk. */
const STAGES = ["sealing", "activating", "done", "abandoned"] as const;
/** Leaves space for the suffixes of the copy's name and the old name. */
const NAME_PREFIX_MAX = 90;

/** A shard or keyspace, by its name. Shards and keyspaces have separate names. */
export interface TenantName {
  readonly name: string;
  readonly isKeyspace: boolean;
}

/** What shard 0 stores about a replacement. Its key is the id of the first new shard. */
export interface Replacement extends TenantName {
  readonly stage: Exclude<(typeof STAGES)[number], "abandoned">;
  /** Identifies the backup, and which part of it is restored. */
  readonly source: string;
  readonly oldShardIds: readonly ShardId[];
  readonly newShardIds: readonly ShardId[];
}

/** The commands of shard 0 for replacements. They need feature level 11. */
export type ReplacementCommand =
  | {
      readonly kind: "beginReplacement";
      readonly replacement: Omit<Replacement, "stage">;
      readonly reason: string;
      readonly atMs: number;
    }
  /** `abandoned` removes a record in the stage `sealing`, whose old or new shards were deleted or renamed. */
  | {
      readonly kind: "advanceReplacement";
      readonly copyShardId: ShardId;
      readonly to: (typeof STAGES)[number];
      readonly atMs: number;
    };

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

function writeParts(w: ByteWriter, r: Omit<Replacement, "stage">): void {
  w.text(r.name)
    .u8(r.isKeyspace ? 1 : 0)
    .text(r.source);
  for (const shardIds of [r.oldShardIds, r.newShardIds]) writeList(w, shardIds, (to, shardId) => to.u64(shardId));
}

function readParts(r: ByteReader): Omit<Replacement, "stage"> {
  const readIds = (): ShardId[] => [...readList(r, (from) => from.u64())];
  return { name: r.text(), isKeyspace: r.bool(), source: r.text(), oldShardIds: readIds(), newShardIds: readIds() };
}

function readStage(r: ByteReader): (typeof STAGES)[number] {
  const number = r.u8();
  const stage = STAGES[number];
  if (stage === undefined) throw new MalformedError(`stage ${number} of a replacement`);
  return stage;
}

export function writeReplacement(w: ByteWriter, replacement: Replacement): void {
  writeParts(w.u8(STAGES.indexOf(replacement.stage)), replacement);
}

export function readReplacement(r: ByteReader): Replacement {
  const stage = readStage(r);
  if (stage === "abandoned") throw new MalformedError("an abandoned replacement has no record");
  return { ...readParts(r), stage };
}

export function isReplacementCommand(c: { readonly kind: string }): c is ReplacementCommand {
  return Object.hasOwn(REPLACEMENT_COMMAND_READERS, c.kind);
}

export function writeReplacementCommand(w: ByteWriter, c: ReplacementCommand): void {
  if (c.kind === "beginReplacement") writeParts(w.text(c.reason), c.replacement);
  else w.u64(c.copyShardId).u8(STAGES.indexOf(c.to));
  w.u64(c.atMs);
}

/** The decoder for each kind of command. The order of the fields is the order of the bytes. */
export const REPLACEMENT_COMMAND_READERS: Readonly<
  Record<ReplacementCommand["kind"], (r: ByteReader) => ReplacementCommand>
> = {
  beginReplacement: (r) => ({ kind: "beginReplacement", reason: r.text(), replacement: readParts(r), atMs: r.u64() }),
  advanceReplacement: (r) => ({ kind: "advanceReplacement", copyShardId: r.u64(), to: readStage(r), atMs: r.u64() }),
};
