/**
 * The gate: one table that says whether an activity (a command, a query, a timer and so on) may run now, for each
 * condition that can block it. All activities of a shard consult this table; only state/ and the split code test for a
 * frozen shard themselves. A new activity is a row and a new condition is a column, so that no code path can forget a
 * condition. The seal of a replaced shard is no column, because the host enforces it for every kind of state machine.
 *
 * The gate only decides, and the component that runs the activity acts on the verdict. Calls wait in waiting-calls.ts, and
 * tasks in the task scheduler. The state machine checks again when it applies an entry, because the shard may have been
 * frozen for a split since the gate's verdict.
 */
import { OpError } from "../../../shared/errors.js";
import type { ObjectDefinition } from "../../../shared/objects/define.js";
import { type ReplicaPort, shardFrozenError, shardWasSplitError } from "../ports/replica-port.js";
import type { ObjectName } from "../state/expiry.js";
import type { StoredObject } from "../state/formats/stored-object.js";
import { isEffect, TaskKind } from "../state/formats/task.js";
import type { BaseObjectMachine } from "../state/machine.js";
import { type ShardLifecycleState, shardLifecycleStateOf } from "../state/shard-state.js";
import {
  isAwaitingTypeVersion,
  isMessageAskOrReply,
  qualifiedMethodName,
  type Task,
} from "../state/stores/task-store.js";

/**
 * A condition that can block an activity. Besides the shard's states (state/shard-state.ts), these are:
 * - expired: the object is past its expiry, and is not removed yet.
 * - tooNew: the object was written, or the task was stored, by a newer version of the application than this host has,
 *   as after a rollback.
 * - full: the host has no space for more data. Commands and tasks that add nothing still run (deletions.ts).
 */
export type BlockingCondition = Exclude<ShardLifecycleState, "open"> | "expired" | "tooNew" | "full";

/**
 * What happens to an activity. "forwarded": after a split, the activity runs on the child shard that owns the object's
 * key. "skips": the activity runs, but leaves the object out.
 */
export type ActivityVerdict = "runs" | "waits" | "refused" | "forwarded" | "skips";

type Cells = [ActivityVerdict, ActivityVerdict, ActivityVerdict, ActivityVerdict, ActivityVerdict, ActivityVerdict];

function row([paused, frozen, retired, expired, tooNew, full]: Cells): Readonly<
  Record<BlockingCondition, ActivityVerdict>
> {
  return { paused, frozen, retired, expired, tooNew, full };
}

/**
 * The verdict for each activity and condition. Two verdicts need an explanation:
 * - A retired shard (the parent of a finished split) refuses requests that cover many objects. Those objects are now
 *   spread over its children, and the sender would mistake one child's result for the whole.
 * - Queries wait while a shard is frozen for a split. A child may have accepted commands already, so the frozen shard's
 *   state may be stale.
 */
// biome-ignore format: the columns are aligned
export const ACTIVITY_VERDICTS = {
  //                    paused   frozen     retired      expired  tooNew     full
  command:         row(["runs",  "waits",   "forwarded", "waits", "refused", "refused"]),
  query:           row(["runs",  "waits",   "forwarded", "waits", "refused", "runs"]),
  watch:           row(["runs",  "waits",   "forwarded", "waits", "refused", "runs"]),
  follow:          row(["runs",  "waits",   "forwarded", "waits", "refused", "runs"]),
  find:            row(["runs",  "waits",   "refused",   "skips", "skips",   "runs"]),
  keys:            row(["runs",  "waits",   "refused",   "skips", "runs",    "runs"]),
  // Tasks. `message` also covers asks (messages that expect a reply) and their replies, and `timer` also covers alarms.
  message:         row(["waits", "waits",   "forwarded", "waits", "waits",   "waits"]),
  timer:           row(["waits", "waits",   "forwarded", "runs",  "waits",   "waits"]),
  result:          row(["waits", "waits",   "forwarded", "runs",  "waits",   "waits"]),
  expiry:          row(["waits", "waits",   "forwarded", "runs",  "waits",   "runs"]),
  effect:          row(["waits", "waits",   "forwarded", "runs",  "waits",   "runs"]),
  // Sending the outbox to other shards, and accepting their messages into the inbox.
  sending:         row(["waits", "runs",    "runs",      "runs",  "runs",    "runs"]),
  delivery:        row(["runs",  "refused", "refused",   "runs",  "runs",    "refused"]),
  // Background maintenance: building indexes, removing unreferenced rows, and committing the shard's time.
  upkeep:          row(["runs",  "waits",   "forwarded", "runs",  "skips",   "waits"]),
  // Operations (admin/shard-operations.ts). A `shardOperation` concerns many objects, as an import does, and an
  // `objectOperation` concerns one object. `control` covers the admin requests of splits and backups.
  shardOperation:  row(["runs",  "waits",   "refused",   "runs",  "runs",    "refused"]),
  objectOperation: row(["runs",  "waits",   "forwarded", "runs",  "runs",    "refused"]),
  status:          row(["runs",  "runs",    "refused",   "runs",  "runs",    "runs"]),
  control:         row(["runs",  "runs",    "runs",      "runs",  "runs",    "runs"]),
} as const;

/** A kind of request or task, which is a row of `ACTIVITY_VERDICTS`. */
export type ActivityKind = keyof typeof ACTIVITY_VERDICTS;

type Shard = Pick<BaseObjectMachine, "received" | "split">;

/** Says whether this activity may run, given whether the shard is open, paused, frozen or retired. */
export function activityVerdictOf(work: ActivityKind, shard: Shard): ActivityVerdict {
  const state = shardLifecycleStateOf(shard);
  return state === "open" ? "runs" : ACTIVITY_VERDICTS[work][state];
}

/**
 * True if the shard's state lets this activity run now. The shard is open, paused (after a restore), frozen (during a
 * split) or retired (after a split).
 */
export function canRunInShardState(work: ActivityKind, shard: Shard): boolean {
  return activityVerdictOf(work, shard) === "runs";
}

/** A shard whose keyspace is deleted checks this often whether it has joined another keyspace. */
export const DELETED_KEYSPACE_POLL_MS = 1_000;

/**
 * True if the masters have deleted the shard's keyspace, so that the shard starts no task. This is no column of the table,
 * because it is not part of the replicated state: each host gets it with the limits of its shards, and stores it.
 */
export function isKeyspaceDeleted(replica: Pick<ReplicaPort, "limiter">): boolean {
  return replica.limiter?.()?.isKeyspaceDeleted === true;
}

/**
 * Returns the error for a request that a shard refuses because it is being split (frozen) or was split (retired). Only
 * the error of a frozen shard is retryable.
 */
export function frozenOrRetiredShardError({ shardId, machine }: Pick<ReplicaPort, "shardId" | "machine">): OpError {
  return shardLifecycleStateOf(machine) === "retired" ? shardWasSplitError(shardId) : shardFrozenError();
}

/**
 * Checks the gate again after an activity has waited for something else. Throws if a split has frozen the shard since.
 */
export function checkCanStillRunInShardState(work: ActivityKind, shard: Shard): void {
  if (!canRunInShardState(work, shard)) throw shardFrozenError();
}

/** True if this condition keeps the activity from running normally. */
export function conditionBlocks(obstacle: BlockingCondition, work: ActivityKind): boolean {
  return ACTIVITY_VERDICTS[work][obstacle] !== "runs";
}

/** Returns the row of `ACTIVITY_VERDICTS` that decides whether this task may run. */
export function activityOfTask(task: Task): ActivityKind {
  if (isMessageAskOrReply(task)) return "message";
  if (task.kind === TaskKind.Expiry) return "expiry";
  if (task.kind === TaskKind.Result) return "result";
  return isEffect(task) ? "effect" : "timer";
}

/** Returns the message that explains why a call or message waits for an expired object. */
export function expiredObjectWaitReason({ type, key }: ObjectName): string {
  return `${type} ${JSON.stringify(key)} has expired, and its overdue timers and their effects run first, once no import holds them back`;
}

/** Returns an error message if a newer version of the type has written the object, and that blocks this activity. */
export function objectTooNewReason(
  work: ActivityKind,
  stored: StoredObject | undefined,
  { name, version }: ObjectDefinition,
): string | undefined {
  if (stored === undefined || stored.version <= version || !conditionBlocks("tooNew", work)) return undefined;
  const what = `${name} ${JSON.stringify(stored.key)}`;
  const forward = `release this code as version ${stored.version + 1} with a migrate that converts back`;
  const ways = `deploy version ${stored.version} again, or ${forward}`;
  return `version ${stored.version} wrote ${what}, and this host has version ${version}: ${ways}`;
}

/**
 * Throws DL_ERR_VERSION for a read of an object that a newer version of the type has written. The client then asks each
 * other replica once, because one of them may have that version.
 */
export function checkObjectNotTooNew(
  work: ActivityKind,
  stored: StoredObject | undefined,
  definition: ObjectDefinition,
): void {
  const refusal = objectTooNewReason(work, stored, definition);
  if (refusal !== undefined) throw new OpError("DL_ERR_VERSION", refusal, { fields: { reason: "tooNew" } });
}

/**
 * Returns the reason why the task must wait for a newer version of its type, or undefined if it may run. A task waits
 * if a newer version has stored the task or written its object. For an effect, only the version that stored the task
 * matters, because an effect does not read its object.
 *
 * A task that waits is recorded as failed, so that it is listed and no longer counts against the inbox budget. Unlike
 * other failed tasks, it is not retried periodically, because retries could reorder the waiting messages. It runs
 * immediately on a host that has the version.
 */
export function taskTooNewReason(
  { definitions }: Pick<BaseObjectMachine, "definitions">,
  task: Task,
  stored: StoredObject | undefined,
): string | undefined {
  const definition = definitions.get(task.type);
  const work = activityOfTask(task);
  if (definition === undefined || !conditionBlocks("tooNew", work)) return undefined;
  const version = task.provenance?.version ?? 0;
  if (version <= definition.version) return isEffect(task) ? undefined : objectTooNewReason(work, stored, definition);
  const what = `version ${version} stored this ${qualifiedMethodName(task)}, and this host has version ${definition.version}`;
  return `${what}: it runs when you deploy version ${version} or later, or use object drop`;
}

/** True if the task has been waiting for a newer version of its object type, and this host has that version. */
export function isAwaitedVersionAvailable(machine: BaseObjectMachine, task: Task): boolean {
  if (!isAwaitingTypeVersion(task) || !machine.definitions.has(task.type)) return false;
  return taskTooNewReason(machine, task, machine.find(task.type, task.key)) === undefined;
}
