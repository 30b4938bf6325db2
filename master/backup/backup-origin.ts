/**
 * Tells the backups of this deployment and its keyspaces from those of their namesakes. The deployment id is not
 * enough: machines that have lost their disks create a new deployment with the id from their configuration file. And a
 * keyspace can be deleted, and created again. Backups of the new, perhaps empty namesake must not displace the old ones.
 */
import * as path from "node:path";
import { EXPORT_SNAPSHOT_FILE, readChunks, SnapshotReader } from "../../nodehost/backups.js";
import type { Env } from "../../shared/env/env.js";
import { systemErrorCode } from "../../shared/errors.js";
import { createRealFiles } from "../../shared/files/real-files.js";
import { LIMITS } from "../../shared/limits.js";
import { MASTER_SHARD_ID } from "../../shared/types/ids.js";
import { MasterSnapshotDecoder, type MasterStateView } from "../db/index.js";
import { shardExportDirectoryName } from "./backup-runs.js";

type State = Pick<MasterStateView, "hosts" | "shards" | "keyspaces">;

/**
 * Returns a line for each host, shard and ordinary keyspace. Two states of one deployment share a line, unless all hosts
 * and all shards were replaced between them. The off-site recipe in docs/operate/backups.md reads these lines.
 */
export function originOf({ hosts, shards, keyspaces }: State): string[] {
  const ordinary = [...keyspaces.values()].filter(({ isCopy }) => isCopy !== true);
  return [
    ...[...hosts.values()].map(({ hostId, dataSetId }) => `host ${hostId} ${dataSetId}`),
    ...[...shards.values()].map(({ shardId, createdAtMs }) => `shard ${shardId} ${createdAtMs}`),
    ...ordinary.map(({ name, createdAtMs }) => `keyspace ${encodeURIComponent(name)} ${createdAtMs}`),
  ];
}

/** True if `saved` has shards of another deployment than `current`, or an earlier keyspace with a name in use. */
function hasOtherOrigin(saved: State, current: State): boolean {
  const own = new Set(originOf(current));
  if (saved.shards.size > 0 && !originOf(saved).some((line) => own.has(line))) return true;
  return [...saved.keyspaces.values()].some(({ name, createdAtMs, isCopy }) => {
    const namesake = current.keyspaces.get(name);
    return isCopy !== true && namesake !== undefined && namesake.createdAtMs !== createdAtMs;
  });
}

/** Decodes the export of shard 0 in a backup's directory. Rejects if it is missing or damaged. */
export async function readBackedUpMasters({ crc32 }: Pick<Env, "crc32">, directory: string): Promise<MasterStateView> {
  const file = path.join(directory, shardExportDirectoryName(MASTER_SHARD_ID), EXPORT_SNAPSHOT_FILE);
  const decoder = new MasterSnapshotDecoder();
  const reader = new SnapshotReader(readChunks(createRealFiles(), file, LIMITS.backupPieceBytes), crc32, file);
  for await (const chunk of reader.payload()) decoder.push(chunk);
  return decoder.finish().view();
}

/** True if no backup of `current` can take the place of the backup in `directory`. Never rejects. */
export async function isIrreplaceableBackup(
  env: Pick<Env, "crc32">,
  directory: string,
  current: State,
): Promise<boolean> {
  try {
    return hasOtherOrigin(await readBackedUpMasters(env, directory), current);
  } catch (error) {
    // A backup without an intact shard 0 cannot be attributed, and must not stay for ever. Other errors of the disk may
    // be temporary.
    const code = systemErrorCode(error);
    return code !== undefined && code !== "ENOENT" && code !== "ENOTDIR";
  }
}
