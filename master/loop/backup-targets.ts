/** Where a backup goes: to a directory that masters and hosts share, or through the master to the caller. */
import * as path from "node:path";
import { SnapshotReader } from "../../nodehost/backups.js";
import type { Env } from "../../shared/env/env.js";
import { errorText, OpError } from "../../shared/errors.js";
import { createRealFiles } from "../../shared/files/real-files.js";
import { LIMITS } from "../../shared/limits.js";
import type { Index, ShardId } from "../../shared/types/ids.js";
import type { Source } from "./backup-hosts.js";
import { exportName, type Manifest, manifestText, prune, writeManifest } from "./backup-runs.js";
import { checkExport } from "./restore-test.js";

export interface BackupTarget {
  /** "" for a download. */
  readonly directory: string;
  /** Number of shards that are saved at the same time. */
  readonly atOnce: number;
  begin(): Promise<void>;
  /** Saves and checks one shard, in place of an earlier attempt. */
  save(shardId: ShardId, source: Source): Promise<Index>;
  /** Resolves to the older backups that it has removed. */
  finish(manifest: Manifest): Promise<readonly string[]>;
  /** Throws if nobody takes the backup any more. */
  checkWanted(): void;
}

/** `base` has the backups of the deployment. Only a backup without a failure removes older ones. */
export function directoryTarget(env: Env, base: string, { id, keep }: { id: string; keep: number }): BackupTarget {
  const files = createRealFiles();
  const directory = path.join(base, id);
  return {
    directory,
    atOnce: 4,
    begin: () =>
      files.makeDirectory(directory).catch((error: unknown) => {
        throw new OpError("DL_ERR_INVALID_ARGUMENT", `the master cannot create ${directory}: ${errorText(error)}`);
      }),
    async save(shardId, source) {
      const exportPath = path.join(directory, exportName(shardId));
      await files.remove(exportPath);
      const index = await source.exportTo(exportPath);
      if (!(await files.exists(exportPath))) {
        const what = `the host has written ${exportPath}, but the master does not see it`;
        throw new OpError("DL_ERR_REJECTED", `${what}: use storage that they share, or download the backup`);
      }
      // A host that an earlier attempt has given up may still have written its older state.
      const found = await checkExport(env, exportPath, shardId);
      if (found !== index) throw new OpError("DL_ERR_REJECTED", `${exportPath} has index ${found}, expected ${index}`);
      return index;
    },
    async finish(manifest) {
      await writeManifest(files, directory, manifest);
      const { failed, mastersOnly } = manifest;
      return failed === 0 ? await prune(files, base, { name: id, mastersOnly, keep }) : [];
    },
    checkWanted() {},
  };
}

/** One message of a download; see BackupPart in proto/backups.proto. */
export interface DownloadPart {
  readonly shardId?: ShardId;
  readonly description?: string;
  readonly data?: Uint8Array;
  readonly isSaved?: boolean;
  readonly manifest?: string;
}

/** Nothing is stored on the way. Each shard is sent completely before the next, at the pace of the caller. */
export function downloadTarget(
  env: Env,
  offer: (part: DownloadPart) => Promise<void>,
  left: AbortSignal,
): BackupTarget {
  let stall: OpError | undefined;
  const send = (part: DownloadPart): Promise<void> =>
    new Promise((resolve, reject) => {
      const timer = env.timers.after(LIMITS.backupStallMs, () => {
        stall = new OpError("DL_ERR_ABORTED", `the caller has not read the download for ${LIMITS.backupStallMs} ms`);
        reject(stall);
      });
      offer(part)
        .finally(() => timer.cancel())
        .then(resolve, () => reject(interrupted()));
    });
  return {
    directory: "",
    atOnce: 1,
    begin: () => send({}),
    async save(shardId, source) {
      async function* relayed(): AsyncGenerator<Uint8Array> {
        for await (const { description, data } of source.stream()) {
          await send({ shardId, description, data });
          if (data.length > 0) yield data;
        }
      }
      const { header } = await new SnapshotReader(relayed(), env.crc32, `the export of shard ${shardId}`).verify();
      await send({ shardId, isSaved: true });
      return header.index;
    },
    async finish(manifest) {
      await send({ manifest: manifestText(manifest) });
      return [];
    },
    checkWanted() {
      if (stall !== undefined) throw stall;
      if (left.aborted) throw interrupted();
    },
  };
}

function interrupted(): OpError {
  return new OpError("DL_ERR_ABORTED", "the download was interrupted");
}
