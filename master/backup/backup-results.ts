/**
 * Records in shard 0 the results of full backups, which cover all shards (master/db/state/backups.ts).
 *
 * Shard 0 may be unable to accept a result, because there is no quorum. Invariant: in
 * that case, this master still includes the result in its own history, and proposes the result again.
 */
import type { Env } from "../../shared/env/env.js";
import { errorText } from "../../shared/errors.js";
import { applyBackupCommand, type BackupHistory, type BackupRecord } from "../db/index.js";
import type { MasterStore } from "../members/index.js";

/** Records the results of full backups in shard 0, and keeps those that shard 0 has not accepted yet. */
export class BackupResults {
  readonly #env: Env;
  readonly #store: MasterStore;
  /** Results that shard 0 has not accepted yet, oldest first. */
  #pending: readonly BackupRecord[] = [];
  #proposing: Promise<void> = Promise.resolve();

  constructor(env: Env, store: MasterStore) {
    this.#env = env;
    this.#store = store;
  }

  get history(): BackupHistory {
    const apply = (history: BackupHistory, backup: BackupRecord) =>
      applyBackupCommand(history, { kind: "recordBackup", backup });
    return this.#pending.reduce(apply, this.#store.view().backups);
  }

  get hasPending(): boolean {
    return this.#pending.length > 0;
  }

  /** Resolves when shard 0 has stored the record, or when this attempt to store the record has failed. */
  record(backup: BackupRecord): Promise<void> {
    const ended = this.#pending.filter(({ endedAtMs }) => endedAtMs > 0);
    const lastComplete = ended.findLast(({ error }) => error === "");
    this.#pending = [...ended.filter((one) => one === lastComplete || one === ended.at(-1)), backup];
    return this.propose();
  }

  /** Proposes the pending results in their order. Never rejects. */
  propose(): Promise<void> {
    this.#proposing = this.#proposing.then(async () => {
      try {
        for (const backup of this.#pending) {
          await this.#store.commit({ kind: "recordBackup", backup });
          this.#pending = this.#pending.filter((one) => one !== backup);
        }
      } catch (error) {
        this.#env.logger.warn({ error: errorText(error) }, "the result of a backup is not recorded yet");
      }
    });
    return this.#proposing;
  }
}
