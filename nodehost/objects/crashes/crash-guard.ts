/**
 * Stops tasks that crash their host. Unlike a call, a task is in the log, so it would crash one host after another
 * forever. A restarted host finds the task in its marker file (crash-marker.ts) and reports it in the shard's log,
 * which spares the other hosts.
 *
 * A task that hung is stopped immediately. After any other crash the task is only a suspect, because the process may
 * have been killed from outside. A suspect keeps its position in the queue, and is stopped when a second process
 * reports it.
 *
 * A stopped task runs again after `object retry`, or on a host whose definition of the type has different code.
 */
import { crc32 } from "node:zlib";
import { STABLE_ERROR_PHRASES, wasStoppedWithCodeHash } from "../../../shared/codec/stored-phrases.js";
import type { ObjectDefinition } from "../../../shared/objects/define.js";
import { BackgroundJob } from "../admission/background-job.js";
import { isAwaitedVersionAvailable } from "../admission/gate.js";
import { commitEntry, INTERNAL_REQUEST_OPTIONS, type ReplicaPort, shardTime } from "../ports/replica-port.js";
import { encodeTaskCrashEntry, encodeTaskRepairEntry } from "../state/formats/entry.js";
import {
  isTaskStoppedAfterCrash,
  qualifiedMethodName,
  STOPPED_TASK_DUE_MS,
  type Task,
} from "../state/stores/task-store.js";
import type { CrashMarker, CrashRecord } from "./crash-marker.js";

/**
 * A task that crashes hosts is stopped, but that can take two crashes. So a faulty method with many tasks could cause
 * two crashes for each task. These limits prevent that:
 * - Once a method has `STOPPED_OF_OBJECT` stopped tasks on one object, its other tasks on that object fail without
 *   running.
 * - Once a method has `STOPPED_OF_METHOD` stopped tasks in the whole shard, all its tasks in the shard fail without
 *   running.
 */
const STOPPED_OF_OBJECT = 2;
const STOPPED_OF_METHOD = 5;

/** Stops the tasks of a shard that crash their host, so that they do not crash one host after another. */
export class CrashGuard {
  readonly #replica: ReplicaPort;
  readonly #marker: CrashMarker | undefined;
  readonly #onReported: () => void;
  readonly #codes = new Map<string, number>();
  /**
   * The crash record that the previous process left for this shard. Cleared once the crash has been reported to the
   * other replicas through the shard's Raft log, or once the task that crashed no longer exists.
   */
  #unreported: CrashRecord | undefined;
  readonly job: BackgroundJob;

  constructor(replica: ReplicaPort, marker: CrashMarker | undefined, onReported: () => void) {
    this.#replica = replica;
    this.#marker = marker;
    this.#onReported = onReported;
    this.#unreported = marker?.found?.shardId === replica.shardId ? marker.found : undefined;
    this.job = new BackgroundJob(replica, "a task that may have ended this host cannot be reported", () =>
      this.#report(),
    );
    if (this.#unreported !== undefined) this.job.wake();
  }

  /** True while a crash still has to be reported in the log. Meanwhile no task may run on this replica. */
  get isReporting(): boolean {
    return this.#unreported !== undefined;
  }

  /** Forgets the cached code checksums. Must be called after the object definitions were replaced. */
  redefine(): void {
    this.#codes.clear();
  }

  /**
   * Returns the task with the due time that applies on this host. That differs from the stored due time in two cases:
   * - The task has waited for a newer version of its type, and this host has that version. It runs before all others.
   * - The task was stopped for crashing a host, and its code has changed since. It is due now.
   */
  scheduled<Given extends Task>(task: Given): Given {
    if (isAwaitedVersionAvailable(this.#replica.machine, task)) return { ...task, dueMs: 0 };
    return this.#isCorrected(task) ? { ...task, dueMs: shardTime(this.#replica) } : task;
  }

  /** True if the task was stopped for crashing a host, and this host has different code for its type. */
  #isCorrected(task: Task): boolean {
    return isTaskStoppedAfterCrash(task) && !wasStoppedWithCodeHash(task.error, this.#codeOf(task.type));
  }

  /** Says why the task must not run; undefined if it may. */
  blockReason(task: Task): string | undefined {
    const { stopped } = this.#replica.machine.tasks;
    if (stopped.size === 0) return undefined;
    const alike = [...stopped].filter(
      (other) => qualifiedMethodName(other) === qualifiedMethodName(task) && !this.#isCorrected(other),
    );
    const ofObject = alike.filter(({ key }) => key === task.key).length;
    if (ofObject < STOPPED_OF_OBJECT && alike.length < STOPPED_OF_METHOD) return undefined;
    return `not run, because ${alike.length} other runs of ${qualifiedMethodName(task)} have ended hosts: correct or drop them`;
  }

  /** Writes the task to the crash marker file. Must be called just before the task runs. */
  begin(task: Task): void {
    this.#marker?.begin(this.#replica.shardId, task.id, this.#codeOf(task.type));
  }

  /** Clears the crash marker. Must be called when the outcomes of all started tasks are applied or abandoned. */
  end(): void {
    this.#marker?.end(this.#replica.shardId);
  }

  async #report(): Promise<undefined> {
    const marker = this.#unreported;
    if (marker === undefined) return undefined;
    const { machine, env, shardId } = this.#replica;
    await this.#replica.readPoint(INTERNAL_REQUEST_OPTIONS);
    this.#replica.checkReadable();
    const task = machine.tasks.all.get(marker.taskId);
    if (task !== undefined) {
      if (!marker.hasHung) await commitEntry(this.#replica, encodeTaskCrashEntry(task.id, marker.processId));
      if (marker.hasHung || (machine.tasks.suspects.get(task.id) ?? marker.processId) !== marker.processId) {
        const error = stopReason(task, marker);
        await commitEntry(
          this.#replica,
          encodeTaskRepairEntry([{ id: task.id, retryMs: STOPPED_TASK_DUE_MS, error }], []),
        );
        env.logger.error({ shardId, type: task.type, key: task.key, reason: error }, "a task is stopped");
      }
    }
    this.#unreported = undefined;
    this.#onReported();
    return undefined;
  }

  #codeOf(type: string): number {
    return this.#codes.getOrInsertComputed(type, () => checksumOf(this.#replica.machine.definitions.get(type)));
  }
}

function checksumOf(definition: ObjectDefinition | undefined): number {
  const { version, initial, migrate, alarm, commands = {}, effects = {} } = definition ?? {};
  const ofEffects = Object.values(effects).flatMap(({ run, done, failed }) => [run, done, failed]);
  return crc32([version, initial, migrate, alarm, ...Object.values(commands), ...ofEffects].join("\n"));
}

function stopReason(task: Task, { hasHung, code }: CrashRecord): string {
  const what = hasHung ? "did not return and ended a host" : "was running when two host processes ended";
  return `${qualifiedMethodName(task)} ${what}: correct it, or use object retry or object drop ${STABLE_ERROR_PHRASES.stoppedWith(code)}`;
}
