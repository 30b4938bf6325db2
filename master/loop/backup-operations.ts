/**
 * The backups of the leading master, as operations that go on without their callers. One runs at a time. The master
 * remembers the latest ones in memory; what lasts is in their directories, and in the events of shard 0.
 */
import { errorText, OpError } from "../../shared/errors.js";
import type { ShardId } from "../../shared/types/ids.js";
import type { PlanView } from "../plan/index.js";
import { type BackupContext, type BackupResult, runBackup } from "./backup.js";
import { BackupHosts } from "./backup-hosts.js";
import { runName } from "./backup-runs.js";
import type { BackupTarget } from "./backup-targets.js";
import { resumeShards } from "./keyspace-cut.js";

const REMEMBERED = 20;
const RESUME_MS = 8_000;

export interface BackupOperation {
  /** The time of its start, which is also the name of its directory. */
  readonly id: string;
  /** "" for a download. */
  readonly directory: string;
  readonly mastersOnly: boolean;
  /** Shards that are saved or have failed, and all shards. */
  readonly progress: { done: number; total: number };
  readonly ended: Promise<BackupResult>;
  /** Undefined while it runs. */
  outcome: { readonly result: BackupResult } | { readonly error: unknown } | undefined;
}

type Parts = Omit<BackupContext, "view" | "signal"> & { readonly view: () => PlanView | undefined };

export class BackupOperations {
  readonly #parts: Parts;
  readonly #closed = new AbortController();
  #recent: readonly BackupOperation[] = [];
  #lastMs = 0;
  /** Wall-clock times at which this process last ended a backup of all shards in either way; 0 = never. */
  readonly endedAtMs = { complete: 0, failed: 0 };

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /** Oldest first. */
  get recent(): readonly BackupOperation[] {
    return this.#recent;
  }

  /** `targetOf` gets the id. Throws DL_ERR_NOT_LEADER or DL_ERR_SYSTEM_BUSY. */
  begin(mastersOnly: boolean, targetOf: (id: string) => BackupTarget): BackupOperation {
    const context = this.#context();
    const last = this.#recent.at(-1);
    if (last !== undefined && last.outcome === undefined) {
      throw new OpError("DL_ERR_SYSTEM_BUSY", `a backup is already in progress: ${last.id}`);
    }
    const nowMs = Math.floor(context.env.wallClockMs());
    this.#lastMs = nowMs === this.#lastMs ? nowMs + 1 : nowMs;
    const id = runName(this.#lastMs);
    const target = targetOf(id);
    const progress = { done: 0, total: 1 };
    const end = async (outcome: NonNullable<BackupOperation["outcome"]>): Promise<BackupResult> => {
      await this.#record(operation, outcome);
      operation.outcome = outcome;
      if ("error" in outcome) throw outcome.error;
      return outcome.result;
    };
    const ended = runBackup(context, { id, mastersOnly, target, progress }).then(
      (result) => end({ result }),
      (error: unknown) => end({ error }),
    );
    ended.catch(() => {});
    const { directory } = target;
    const operation: BackupOperation = { id, directory, mastersOnly, progress, ended, outcome: undefined };
    this.#recent = [...this.#recent, operation].slice(-REMEMBERED);
    return operation;
  }

  /** Lets the alarms and messages of these shards of a copy run. */
  async resume(shardIds: readonly ShardId[]): Promise<void> {
    const { env, view, access, signal } = this.#context();
    const hosts = new BackupHosts(view, access, signal, env.timers);
    try {
      await resumeShards(env, shardIds, RESUME_MS, (shardId, attempt) => hosts.resume(shardId, attempt, RESUME_MS / 3));
    } finally {
      hosts.close();
    }
  }

  /** A backup in progress fails. */
  close(): void {
    this.#closed.abort(new OpError("DL_ERR_ABORTED", "the master stops"));
  }

  #context(): BackupContext {
    const parts = this.#parts;
    const first = parts.view();
    if (first === undefined) throw new OpError("DL_ERR_NOT_LEADER", `master ${parts.store.replicaId} does not lead`);
    return { ...parts, view: () => parts.view() ?? first, signal: this.#closed.signal };
  }

  async #record(operation: BackupOperation, outcome: NonNullable<BackupOperation["outcome"]>): Promise<void> {
    const { env, store } = this.#parts;
    const atMs = env.wallClockMs();
    const isComplete = "result" in outcome && outcome.result.failed === 0;
    if (!operation.mastersOnly) this.endedAtMs[isComplete ? "complete" : "failed"] = atMs;
    const { text, isClean } = "result" in outcome ? textOf(outcome.result) : { text: errorText(outcome.error) };
    const made = { severity: isClean === true ? "info" : "warning", event: "backup.made" } as const;
    const event = isComplete ? made : ({ severity: "alert", event: "backup.failed" } as const);
    const where = operation.directory || `download ${operation.id}`;
    // The backup is as good without its event, for example after this master has lost the leadership.
    await store
      .commit({ kind: "appendEvent", ...event, subject: "", text: `${where}: ${text}`, atMs })
      .catch((error: unknown) => env.logger.warn({ error: errorText(error) }, "the event of a backup is not recorded"));
  }
}

function textOf({ failed, entries, warnings }: BackupResult): { readonly text: string; readonly isClean?: boolean } {
  const bad = entries.find(({ error }) => error !== "");
  const note = bad === undefined ? warnings[0] : `shard ${bad.shardId}: ${bad.error}`;
  const counts = `${entries.length - failed} of ${entries.length} shards`;
  return note === undefined ? { text: counts, isClean: true } : { text: `${counts}; ${note}` };
}
