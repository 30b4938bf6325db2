/** Implements `MasterClient.backups`: the calls that start and monitor backups, and that restore from a backup. */

import { sleep } from "../../env/plain-env.js";
import { hasErrorCode, isOpError, OpError } from "../../errors.js";
import { invalidArgument } from "../../input/arguments.js";
import { pick } from "../../pick.js";
import type { ShardId } from "../../types/ids.js";
import type { ShardLimits } from "../../types/shard-limits.js";
import { MASTER_SERVICE, type Received, type Sent, toPlain } from "../../wire/index.js";
import type { ClientCallOptions } from "../hosts/host-client.js";
import { auditAndDryRunFields, MASTER_POLL_MS, type MasterLink } from "./master-link.js";
import { MASTER_OPTIONS } from "./master-options.js";
import type { Backup, BackupOptions, OrderOptions, ShardRef } from "./master-types.js";

/** The errors after which a restore continues: a master or a host has failed, or a split has to end first. */
const INTERRUPTIONS: readonly string[] = [
  "DL_ERR_UNREACHABLE",
  "DL_ERR_NOT_LEADER",
  "DL_ERR_TIMEOUT",
  "DL_ERR_OPERATION_OPEN",
];
const RESTORE_ATTEMPTS = 8;
const TIMER_MS_MAX = 2 ** 31 - 1;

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
  /** Set for a backup of some shards or of one keyspace, for example "keyspace acme". */
  readonly only?: string;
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
  readonly replace?: boolean;
  readonly copyShardId?: ShardId;
  readonly again?: boolean;
}

/** One piece of a backup that is streamed to a client. @internal */
export type BackupPart = Received.BackupPart;

/** The options that limit a backup to some shards or to one keyspace. @internal */
export type BackupChoice = Pick<BackupOptions, "shards" | "keyspace">;

/** Options of `BackupCalls.restore`. Give `shard` or `keyspace`, and `as` or `replace`. */
export interface RestoreOptions extends OrderOptions {
  /** The id of a backup, or its directory on a master. */
  readonly from: string;
  /** The shard to restore, by its id or name in the backup. */
  readonly shard?: ShardRef;
  /** The keyspace to restore. */
  readonly keyspace?: string;
  /** The new name. With `replace`, the live shard or keyspace to replace, by default the one with the same name. */
  readonly as?: string;
  /** Replaces a live shard or keyspace, whose data is sealed and kept. Default false. */
  readonly replace?: boolean;
  /** Accepts a failed or interrupted backup, and the same backup as in the previous replacement. Default false. */
  readonly force?: boolean;
  /** Called with a sentence about what the restore is doing, or waiting for. */
  readonly onProgress?: (text: string) => unknown;
}

/** Result of `BackupCalls.restore`. */
export interface RestoredTenant {
  readonly name: string;
  /** True also for a single shard of objects, which is restored as a keyspace. */
  readonly isKeyspace: boolean;
  /** The id of each new shard, and the id that it has in the backup. Empty after a dry run. */
  readonly shards: readonly { readonly shardId: ShardId; readonly from: ShardId }[];
  /** True if timers, messages and effects wait for `resume` or `promote`. */
  readonly paused: boolean;
  /** The name of the shard or keyspace with the sealed old data; "" without `replace`. */
  readonly oldName: string;
  /** A description of the effect. */
  readonly plan: readonly string[];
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
    const request = { directory: options.to, keep: options.keep, mastersOnly: options.mastersOnly };
    return toPlain.RunBackupReply(
      await ask(MASTER_SERVICE.runBackup, { ...request, ...choiceOf(options), detach: true }),
    );
  }

  /**
   * Returns the progress of a backup. Rejects with DL_ERR_OPERATION_NOT_FOUND if another master has become the leader
   * since the backup began, or with the error that ended the backup.
   */
  async get(id: string, options?: ClientCallOptions): Promise<BackupProgress> {
    return toPlain.RunBackupReply(await this.#link.ask(options)(MASTER_SERVICE.getBackup, { id }));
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
        if (!hasErrorCode(error, "DL_ERR_TIMEOUT")) throw error;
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
    return toPlain.ListBackupsReply(await this.#link.ask(options)(MASTER_SERVICE.listBackups, { directory }));
  }

  /**
   * Restores one shard or keyspace from a backup on the masters, under a new name or in the place of a live one.
   * Resolves when clients can use it, however long that takes, unless `timeoutMs` is given. The restore continues on
   * another master after a failover. If the call fails, repeat it to continue the restore.
   *
   * @example
   * ```ts
   * import { MasterClient } from "drumline/client";
   *
   * const masters = new MasterClient("10.0.0.1:7401");
   * const { directory } = await masters.backup({ to: "/var/backups/tenants", shards: ["acme"] });
   * const { oldName } = await masters.backups.restore({ from: directory, shard: "acme", replace: true });
   * await masters.deleteShard(oldName);
   * ```
   */
  async restore(options: RestoreOptions): Promise<RestoredTenant> {
    MASTER_OPTIONS.restoreBackup.require("restore", options);
    const { from, shard = "", keyspace, as: name, replace, force, timeoutMs } = options;
    if (!from) throw invalidArgument("from is missing, expected the id or the directory of a backup");
    const request = { from, shard: String(shard), keyspace, name, replace, force, ...auditAndDryRunFields(options) };
    const limitMs = Math.min(Math.max(0, Math.ceil(timeoutMs ?? TIMER_MS_MAX)), TIMER_MS_MAX);
    const timeout = AbortSignal.timeout(limitMs);
    const signal = options.signal === undefined ? timeout : AbortSignal.any([options.signal, timeout]);
    let copyShardId = 0;
    for (let attempt = 1; ; attempt++) {
      try {
        const { calls } = this.#link;
        const parts = calls.stream(
          MASTER_SERVICE.restoreBackup,
          { ...request, copyShardId },
          this.#link.timeoutMs,
          signal,
        );
        for await (const part of parts) {
          copyShardId = part.copyShardId;
          if (part.progress !== "") await options.onProgress?.(part.progress);
          if (!part.finished) continue;
          const shards = part.shards.map(toPlain.NewShard);
          return { ...pick(part, "name", "isKeyspace", "paused", "oldName", "plan"), shards };
        }
        throw new OpError("DL_ERR_UNREACHABLE", "the master has ended the restore early");
      } catch (error) {
        const stopped = timeout.aborted ? "DL_ERR_TIMEOUT" : "DL_ERR_ABORTED";
        if (signal.aborted) throw new OpError(stopped, "repeat the restore to continue it", { outcome: "unknown" });
        if (attempt === RESTORE_ATTEMPTS || !isOpError(error) || !INTERRUPTIONS.includes(error.code)) throw error;
      }
      await sleep(MASTER_POLL_MS * attempt, signal);
    }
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
  download(mastersOnly: boolean, stale = false, only: BackupChoice = {}): AsyncGenerator<BackupPart> {
    const request = { mastersOnly, stale, ...choiceOf(only) };
    return this.#link.calls.stream(MASTER_SERVICE.downloadBackup, request, this.#link.timeoutMs);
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
  ): Promise<Received.RestoreCopyReply> {
    MASTER_OPTIONS.restoreCopy.require("restoreCopy", options);
    const request = toRestoreCopyRequest(restore, options);
    return toPlain.RestoreCopyReply(await this.#link.ask(undefined)(MASTER_SERVICE.restoreCopy, request));
  }

  /** Restores a lost shard from the export that was uploaded to a host. @internal */
  async restoreUploaded(
    uploads: readonly Received.UploadedExport[],
    options: OrderOptions & { readonly consistent: readonly string[]; readonly shardIds: readonly ShardId[] },
  ): Promise<Received.RestoreShardsReply> {
    MASTER_OPTIONS.restoreUploaded.require("restoreUploaded", options);
    const { consistent, shardIds } = options;
    const reply = await this.#link.ask(undefined)(MASTER_SERVICE.restoreShards, {
      uploads,
      consistent,
      shardIds,
      ...auditAndDryRunFields(options),
    });
    return toPlain.RestoreShardsReply(reply);
  }
}

function choiceOf({ shards, keyspace }: BackupChoice) {
  // The masters would read an empty list or name as "everything".
  if (shards?.length === 0 || keyspace === "") {
    throw invalidArgument("shards or keyspace is empty: name what to back up, or leave it out to back up everything");
  }
  return { shards: shards?.map(String), keyspace };
}

/** Builds a RestoreCopyRequest of proto/backups.proto. @internal */
export function toRestoreCopyRequest(
  restore: KeyspaceRestoreRequest,
  options: OrderOptions & { readonly finish?: boolean },
): Sent.RestoreCopyRequest {
  // The masters take either the first slots or a number of shards.
  const shards = restore.firstSlots?.length ? 0 : restore.shards;
  return {
    ...restore,
    shards,
    finish: options.finish,
    ...auditAndDryRunFields(options),
  };
}
