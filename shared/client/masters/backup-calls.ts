/** Implements `MasterClient.backups`: the calls that start and monitor backups, and that restore from a backup. */

import { isOpError, OpError } from "../../errors.js";
import { pick } from "../../pick.js";
import type { ShardId } from "../../types/ids.js";
import type { ShardLimits } from "../../types/shard-limits.js";
import { MASTER_SERVICE } from "../../wire/index.js";
import type { ClientCallOptions } from "../hosts/host-client.js";
import { auditAndDryRunFields, type MasterLink } from "./master-link.js";
import { MASTER_OPTIONS } from "./master-options.js";
import type { Backup, BackupOptions, OrderOptions } from "./master-types.js";

/** A backup that the leading master has begun. While it is running, the fields inherited from `Backup` are empty. */
export interface BackupProgress extends Backup {
  /** The start time of the backup, such as 2026-11-28T03-00-00-000Z. */
  readonly id: string;
  readonly running: boolean;
  /** The number of shards that are saved or have failed. */
  readonly done: number;
  /** The number of all shards. */
  readonly total: number;
}

/** A backup as `BackupCalls.list` returns it. */
export interface ListedBackup {
  readonly id: string;
  /** The directory of the backup, or "" if the backup was downloaded to a client. */
  readonly directory: string;
  /**
   * "running", "complete", "downloaded", "failed" or "interrupted". A failed backup lacks shards, or its shards do not
   * match each other because a split overlapped the backup.
   */
  readonly state: string;
  readonly mastersOnly: boolean;
  /** The number of shards in the backup, including shard 0. */
  readonly saved: number;
  /** The expected number of shards, including shard 0. The value is 0 if the number is unknown. */
  readonly shards: number;
  /**
   * The replica id of a master that has the backup. Absent if the backup was downloaded to a client. Also absent if all
   * masters that answered report the backup in the same state, unless only one of several masters answered.
   */
  readonly masterId?: number;
}

/** A keyspace or a single shard to restore; see RestoreCopyRequest in proto/backups.proto. @internal */
export interface KeyspaceRestoreRequest {
  readonly name: string;
  readonly source: string;
  readonly app: string;
  readonly voters: number;
  readonly nonVotings: number;
  readonly witnesses: number;
  readonly placement: readonly string[];
  readonly region: string;
  readonly limits?: ShardLimits;
  readonly shards: number;
  /**
   * Keys are hashed to slots, and each shard has a range of slots. This lists the first slot of each range. Omitted if
   * all ranges have the same size.
   */
  readonly firstSlots?: readonly number[];
  readonly isKeyspace: boolean;
  /** The new shards get ids above this one. */
  readonly aboveShardId?: ShardId;
}

/** A shard that is being restored, alone or as part of a keyspace; see CopyShard in proto/backups.proto. @internal */
export interface RestoringShard {
  readonly shardId: ShardId;
  readonly replicaId: number;
  readonly hostId: string;
  readonly dataSetId: string;
  readonly apiAddress: string;
  readonly hasData: boolean;
  readonly waiting: string;
}

/** The export of a lost shard that a caller sends to a host; see UploadedExport in proto/recover.proto. @internal */
export interface UploadedExport {
  readonly shardId: ShardId;
  readonly hostId: string;
  readonly index: number;
  readonly exportedAtMs: number;
  readonly highest: number;
  readonly deploymentId: number;
  readonly createdAtMs: number;
}

/** One piece of a backup that is streamed to a client; see BackupPart in proto/backups.proto. @internal */
export interface BackupPart {
  readonly id: string;
  readonly done: number;
  readonly total: number;
  readonly shardId: ShardId;
  readonly description: string;
  readonly data: Uint8Array;
  readonly isSaved: boolean;
  readonly manifest: string;
}

/**
 * Begins, monitors and lists backups, and resumes restored keyspaces. All calls except `get` and `wait` need the role
 * `admin`.
 */
export class BackupCalls {
  readonly #link: MasterLink;

  /** @internal */
  constructor(link: MasterLink) {
    this.#link = link;
  }

  /** Begins a backup, which continues without the caller. With `to: ""` it goes to the masters' `backupDir`. */
  async begin(options: BackupOptions): Promise<BackupProgress> {
    const ask = this.#link.ask(options, MASTER_OPTIONS.backup);
    const request = { directory: options.to, keep: options.keep ?? 0, mastersOnly: options.mastersOnly === true };
    return progressOf(await ask(MASTER_SERVICE.runBackup, { ...request, detach: true }));
  }

  /**
   * Returns the progress of a backup. Rejects with DL_ERR_OPERATION_NOT_FOUND if another master has become the leader
   * since the backup began, or with the error that ended the backup.
   */
  async get(id: string, options?: ClientCallOptions): Promise<BackupProgress> {
    return progressOf(await this.#link.ask(options)(MASTER_SERVICE.getBackup, { id }));
  }

  /** Resolves when the backup has ended, however long it takes, unless `timeoutMs` is given. */
  async wait(
    id: string,
    options?: ClientCallOptions & { readonly onProgress?: (progress: BackupProgress) => unknown },
  ): Promise<BackupProgress> {
    MASTER_OPTIONS.waitForBackup.check("wait", options);
    const { timeoutMs = Number.POSITIVE_INFINITY, signal, onProgress } = options ?? {};
    const limit = signal && { signal };
    return await this.#link.until<BackupProgress>({ timeoutMs, ...limit, failFast: true }, async () => {
      // A master that is busy with the backup may not answer one poll in time. Ignore that timeout, and poll again.
      const progress = await this.get(id, limit).catch((error: unknown) => {
        if (!isOpError(error) || error.code !== "DL_ERR_TIMEOUT") throw error;
      });
      if (progress?.running === false) return { done: progress };
      if (progress) await onProgress?.(progress);
      return { waits: `backup ${id} is still running` };
    });
  }

  /**
   * Lists the backups in a directory of the masters, oldest first. Without a directory, it lists the backups in each
   * master's `backupDir`, and those that each master has made or is making. The backups of a master that does not
   * answer are left out.
   */
  async list(directory = "", options?: ClientCallOptions): Promise<readonly ListedBackup[]> {
    return (await this.listWithGaps(directory, options)).backups;
  }

  /**
   * Like `list`, but also returns `unanswered`, with a sentence for each master whose backups are left out. @internal
   */
  async listWithGaps(
    directory = "",
    options?: ClientCallOptions,
  ): Promise<{ readonly backups: readonly ListedBackup[]; readonly unanswered: readonly string[] }> {
    const reply = await this.#link.ask(options)(MASTER_SERVICE.listBackups, { directory });
    const backups = reply.backups.map((backup) => ({
      ...pick(backup, "id", "directory", "state", "mastersOnly", "saved", "shards"),
      ...(backup.masterId ? { masterId: backup.masterId } : {}),
    }));
    return { backups, unanswered: reply.unanswered };
  }

  /** Lets the paused alarms and messages of a restored keyspace run. Resolves to a description of the effect. */
  resume(keyspace: string, options?: OrderOptions): Promise<readonly string[]> {
    return this.#resume(keyspace, "", options);
  }

  /**
   * Resumes a restored keyspace, and makes it the ordinary keyspace `name`. Resolves to a description of the effect.
   */
  async promote(keyspace: string, name: string, options?: OrderOptions): Promise<readonly string[]> {
    if (name === "") throw new OpError("DL_ERR_INVALID_ARGUMENT", "the new name of the keyspace is empty");
    return await this.#resume(keyspace, name, options);
  }

  async #resume(name: string, promoteAs: string, options: OrderOptions | undefined): Promise<readonly string[]> {
    const ask = this.#link.ask(options, MASTER_OPTIONS.admin);
    return (await ask(MASTER_SERVICE.resumeCopy, { name, promoteAs, ...auditAndDryRunFields(options) })).plan;
  }

  /** Makes a backup, and yields it piece by piece. @internal */
  download(mastersOnly: boolean, stale = false): AsyncGenerator<BackupPart> {
    return this.#link.calls.stream(MASTER_SERVICE.downloadBackup, { mastersOnly, stale }, this.#link.timeoutMs);
  }

  /**
   * Reads a chunk of a backup file on a master. The chunk is empty at the end of the file, and undefined if there is no
   * such file. @internal
   */
  async read(path: string, offset: number): Promise<Uint8Array | undefined> {
    const { found, data } = await this.#link.ask(undefined)(MASTER_SERVICE.readBackup, { path, offset });
    return found ? data : undefined;
  }

  /**
   * Begins or continues the restore of a keyspace or of a single shard. With `finish`, the call also ends the restore
   * if the restore is complete.
   * @internal
   */
  async restoreCopy(
    restore: KeyspaceRestoreRequest,
    options: OrderOptions & { readonly finish?: boolean },
  ): Promise<{ readonly shards: readonly RestoringShard[]; readonly finished: boolean }> {
    MASTER_OPTIONS.restoreCopy.require("restoreCopy", options);
    const { firstSlots = [] } = restore;
    // The masters take either the first slots or a number of shards.
    const ranges = { firstSlots: [...firstSlots], shards: firstSlots.length > 0 ? 0 : restore.shards };
    const request = {
      ...restore,
      ...ranges,
      placement: [...restore.placement],
      finish: options.finish === true,
      ...auditAndDryRunFields(options),
    };
    const { shards, finished } = await this.#link.ask(undefined)(MASTER_SERVICE.restoreCopy, request);
    const fields = ["shardId", "replicaId", "hostId", "dataSetId", "apiAddress", "hasData", "waiting"] as const;
    return { shards: shards.map((shard) => pick(shard, ...fields)), finished };
  }

  /** Restores a lost shard from the export that was uploaded to a host. @internal */
  async restoreUploaded(
    uploads: readonly UploadedExport[],
    options: OrderOptions & { readonly consistent: readonly string[]; readonly shardIds: readonly ShardId[] },
  ) {
    MASTER_OPTIONS.restoreUploaded.require("restoreUploaded", options);
    const { consistent, shardIds } = options;
    const lists = { uploads: [...uploads], consistent: [...consistent], shardIds: [...shardIds] };
    const reply = await this.#link.ask(undefined)(MASTER_SERVICE.restoreShards, {
      ...lists,
      ...auditAndDryRunFields(options),
    });
    return {
      shards: reply.shards.map((s) => pick(s, "shardId", "hostId", "operationId", "index", "exportedAtMs")),
      notNow: reply.notNow.map((reason) => pick(reason, "shardId", "text")),
      ...pick(reply, "lostHosts", "plan"),
    };
  }
}

type Reply = ReturnType<typeof MASTER_SERVICE.getBackup.responseDeserialize>;

function progressOf(reply: Reply): BackupProgress {
  const entries = reply.entries.map((entry) => pick(entry, "shardId", "index", "hostId", "checked", "error"));
  const result = { directory: reply.directory, entries, ...pick(reply, "failed", "pruned", "warnings") };
  return { ...result, ...pick(reply, "id", "running", "done", "total") };
}
