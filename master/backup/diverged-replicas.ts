/**
 * Saves the state of replicas that differ from the majority, before a scrub replaces them. The state is worth keeping
 * because the majority may be wrong, for example after a repair has copied the state of a diverged leader. The leading
 * master stores each replica's state as a backup of its shard, which `restore --as` reads:
 *
 *   <data directory of the master>/diverged/<time>-shard-<id>-replica-<id>/
 *
 * Invariants:
 * - A replica is quarantined (stopped, in order to be replaced) only after its backup is stored and checked.
 * - The backup of a quarantined replica is never deleted automatically, only by an operator.
 */
import * as path from "node:path";
import { errorText, isOpError, OpError } from "../../shared/errors.js";
import type { Files } from "../../shared/files/port.js";
import type { ReplicaId } from "../../shared/types/ids.js";
import { memberAddressOf } from "../../shared/types/membership.js";
import type { MasterCommand } from "../db/index.js";
import type { PlanView } from "../plan/index.js";
import { type BackupContext, backUpReplica } from "./backup.js";
import type { ExportSource } from "./backup-hosts.js";
import { backupNameAt } from "./backup-runs.js";
import { type BackupTarget, createDirectoryTarget } from "./backup-targets.js";

export interface DivergedReplicasOptions extends Pick<BackupContext, "env" | "store" | "access"> {
  /** Undefined while this master does not lead. */
  readonly view: () => PlanView | undefined;
  readonly files: Files;
  readonly dataDir: string;
  /** Identifies this master in the event that tells the operator where the data is kept. */
  readonly raftAddress: string;
}

type Quarantine = Extract<MasterCommand, { readonly kind: "quarantine" }>;

/**
 * Disk space that must stay free for the master's Raft log and for a host on the same disk: `bytes`, or `share` of the
 * disk's size, whichever is smaller.
 */
const SPARED = { bytes: 2 ** 30, share: 0.1 };
const CHECK_EVERY_BYTES = 4 * 2 ** 20;

/**
 * Backs up diverged replicas before they are replaced. A scrub has found that their state differs from the majority's.
 */
export class DivergedReplicas {
  readonly #options: DivergedReplicasOptions;
  readonly #abort = new AbortController();

  constructor(options: DivergedReplicasOptions) {
    this.#options = options;
  }

  /**
   * Backs up the diverged replicas, and then commits the command that quarantines them, so that they get replaced. The
   * backups' directories are added to the command's reason. Rejects if either step fails.
   */
  async quarantine(command: Quarantine): Promise<number> {
    const { store, raftAddress } = this.#options;
    const directories: string[] = [];
    let isProposed = false;
    try {
      for (const replicaId of command.replicaIds) {
        const target = this.#targetOf(command, replicaId);
        directories.push(target.directory);
        await this.#keep(command, replicaId, target);
      }
      isProposed = true;
      const place = `their data is kept on master ${raftAddress} in ${directories.join(" and ")}`;
      return await store.commit({ ...command, reason: `${place}; ${command.reason}` });
    } catch (error) {
      // Delete the backups only if the quarantine has certainly not happened. A command whose outcome is unknown may
      // still be applied.
      if (!isProposed || (isOpError(error) && error.outcome === "rejected")) {
        for (const directory of directories) await this.#discard(directory);
      }
      throw error;
    }
  }

  close(): void {
    this.#abort.abort();
  }

  async #keep({ shardId }: Quarantine, replicaId: ReplicaId, target: BackupTarget): Promise<void> {
    const { env, store, access } = this.#options;
    const view = (): PlanView => {
      const found = this.#options.view();
      if (found === undefined) throw new OpError("DL_ERR_NOT_LEADER", "this master is no longer the leader");
      return found;
    };
    try {
      const membership = view().db.shards.get(shardId)?.confirmed;
      const hostId = (membership && memberAddressOf(membership, replicaId)) ?? "";
      await backUpReplica({ env, store, access, view, signal: this.#abort.signal }, target, { shardId, hostId });
    } catch (error) {
      throw new OpError("DL_ERR_REJECTED", `the data of replica ${replicaId} cannot be kept: ${errorText(error)}`);
    }
  }

  /** Removes a backup directory. Never rejects, so that the error that led to the removal is not hidden. */
  async #discard(directory: string): Promise<void> {
    const { files, env } = this.#options;
    await files.remove(directory).catch((error: unknown) => {
      env.logger.warn({ directory, error: errorText(error) }, "cannot remove the backup of a replica that stays");
    });
  }

  #targetOf({ shardId, atMs }: Quarantine, replicaId: ReplicaId): BackupTarget {
    const { env, dataDir } = this.#options;
    const id = `${backupNameAt(atMs)}-shard-${shardId}-replica-${replicaId}`;
    const target = createDirectoryTarget(env, path.resolve(dataDir, "diverged"), {
      id,
      keep: Number.POSITIVE_INFINITY,
    });
    return {
      ...target,
      save: (saved, source) => target.save(saved, { ...source, stream: () => this.#bounded(source) }),
    };
  }

  /**
   * Passes an export through, and throws DL_ERR_DISK_FULL if free space runs low. The disk of a master may be much
   * smaller than a shard.
   */
  async *#bounded(source: ExportSource): ReturnType<ExportSource["stream"]> {
    const { files, dataDir } = this.#options;
    let uncheckedBytes = CHECK_EVERY_BYTES;
    for await (const part of source.stream()) {
      uncheckedBytes += part.data.length;
      if (uncheckedBytes >= CHECK_EVERY_BYTES) {
        uncheckedBytes = 0;
        const space = await files.space?.(dataDir);
        if (space !== undefined && space.freeBytes < Math.min(SPARED.bytes, SPARED.share * space.sizeBytes)) {
          throw new OpError("DL_ERR_DISK_FULL", `it does not fit into ${dataDir} of the leading master`);
        }
      }
      yield part;
    }
  }
}
