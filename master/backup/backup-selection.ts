/** Chooses the shards of a backup that covers only some shards or one keyspace. */
import { OpError } from "../../shared/errors.js";
import { invalidArgument } from "../../shared/input/arguments.js";
import type { ShardId } from "../../shared/types/ids.js";
import { findTenant, isShardOfUnfinishedRestore, type MasterStateView } from "../db/index.js";

const NAMED_MAX = 5;

/** The part of the deployment that a backup covers. */
export interface BackupSelection {
  /** For example "keyspace acme". */
  readonly text: string;
  /** Returns the shards that the selection has in this state. Splits and replacements change them. */
  shardIdsIn(db: MasterStateView): readonly ShardId[];
}

/** The fields of a request that choose what a backup covers. A shard is given by its id or name. */
export interface BackupSelectionRequest {
  readonly shards: readonly string[];
  readonly keyspace: string;
  readonly mastersOnly: boolean;
}

/**
 * Returns undefined if the request names neither shards nor a keyspace. Throws DL_ERR_SHARD_NOT_FOUND,
 * DL_ERR_KEYSPACE_NOT_FOUND, DL_ERR_REJECTED or DL_ERR_INVALID_ARGUMENT.
 */
export function selectForBackup(db: MasterStateView, request: BackupSelectionRequest): BackupSelection | undefined {
  const { shards, keyspace, mastersOnly } = request;
  if (shards.length === 0 && keyspace === "") return undefined;
  if (mastersOnly || (shards.length > 0 && keyspace !== "")) {
    throw invalidArgument("a backup covers shards, a keyspace, or only the masters: choose one of them");
  }
  if (keyspace !== "") {
    const shardIdsIn = (state: MasterStateView) =>
      findTenant(state, { name: keyspace, isKeyspace: true })?.shardIds ?? [];
    const shardIds = shardIdsIn(db);
    if (shardIds.length === 0) throw new OpError("DL_ERR_KEYSPACE_NOT_FOUND", JSON.stringify(keyspace.slice(0, 128)));
    if (!shardIds.every((shardId) => hasData(db, shardId))) {
      throw new OpError("DL_ERR_REJECTED", `keyspace ${keyspace} is still being created or restored: try again later`);
    }
    return { text: `keyspace ${keyspace}`, shardIdsIn };
  }
  const missing = shards.find((shard) => !hasData(db, idOf(db, shard)));
  if (missing !== undefined) {
    const what = `shard ${JSON.stringify(missing.slice(0, 128))} is unknown, deleted or still being restored`;
    throw new OpError("DL_ERR_SHARD_NOT_FOUND", `${what}: see drumline shard list`);
  }
  const more = shards.length > NAMED_MAX ? ` and ${shards.length - NAMED_MAX} more` : "";
  const text = `${shards.length === 1 ? "shard" : "shards"} ${shards.slice(0, NAMED_MAX).join(" ")}${more}`;
  return { text, shardIdsIn: (state) => shards.map((shard) => idOf(state, shard)) };
}

function idOf(db: MasterStateView, shard: string): ShardId {
  return /^\d+$/.test(shard) ? Number(shard) : (db.names.get(shard) ?? 0);
}

function hasData(db: MasterStateView, shardId: ShardId): boolean {
  const shard = db.shards.get(shardId);
  return shard?.tombstone === false && !isShardOfUnfinishedRestore(shard);
}
