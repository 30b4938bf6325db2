/**
 * The gate: one table that says whether work may run now, for each kind of work and each state that can be in its way.
 * All work of a shard asks here, and only state/ and the code of splits test by themselves whether it is frozen. A
 * new kind of work is a row and a new state is a column, so that no path can forget a state.
 *
 * The gate decides, and the component that owns the work acts on the verdict. Calls wait in waits.ts, and tasks in the
 * scheduler. The state machine decides again when it applies an entry, because a freeze may overtake any work.
 */
import { OpError } from "../../../shared/errors.js";
import type { ObjectDefinition } from "../../../shared/objects/define.js";
import type { ObjectName } from "../state/expiry.js";
import type { ShardMachine } from "../state/machine.js";
import { type ShardState, shardStateOf } from "../state/shard-state.js";
import type { Stored } from "../state/stored-object.js";
import { isEffect, TaskKind } from "../state/task.js";
import { awaitsVersion, isMessage, methodOf, type Task } from "../state/task-store.js";
import { frozenError, type ReplicaPort, splitError } from "./replica-port.js";

/**
 * Besides the states of the shard:
 * - expired: the object is past its expiry, and is not removed yet.
 * - tooNew: a newer version of the application than this host's has written the object or stored the task, as after a
 *   rollback.
 * - full: the host has no space for more data. Work that adds nothing still runs (deletions.ts).
 */
export type Obstacle = Exclude<ShardState, "open"> | "expired" | "tooNew" | "full";

/** "forwarded": the child with the object's key does the work. "skips": the work runs, and leaves the object out. */
export type Verdict = "runs" | "waits" | "refused" | "forwarded" | "skips";

type Cells = [Verdict, Verdict, Verdict, Verdict, Verdict, Verdict];

function row([paused, frozen, retired, expired, tooNew, full]: Cells): Readonly<Record<Obstacle, Verdict>> {
  return { paused, frozen, retired, expired, tooNew, full };
}

/**
 * A retired shard refuses work on many objects, because its sender would mistake a partial result for the whole.
 * Queries wait for a frozen shard, because a child may have accepted commands already.
 */
// biome-ignore format: the columns are aligned
export const GATE = {
  //                    paused   frozen     retired      expired  tooNew     full
  command:         row(["runs",  "waits",   "forwarded", "waits", "refused", "refused"]),
  query:           row(["runs",  "waits",   "forwarded", "waits", "refused", "runs"]),
  watch:           row(["runs",  "waits",   "forwarded", "waits", "refused", "runs"]),
  follow:          row(["runs",  "waits",   "forwarded", "waits", "refused", "runs"]),
  find:            row(["runs",  "waits",   "refused",   "skips", "skips",   "runs"]),
  keys:            row(["runs",  "waits",   "refused",   "skips", "runs",    "runs"]),
  // Tasks. A message may be an ask or a reply, and a timer may be an alarm.
  message:         row(["waits", "waits",   "forwarded", "waits", "waits",   "waits"]),
  timer:           row(["waits", "waits",   "forwarded", "runs",  "waits",   "waits"]),
  result:          row(["waits", "waits",   "forwarded", "runs",  "waits",   "waits"]),
  expiry:          row(["waits", "waits",   "forwarded", "runs",  "waits",   "runs"]),
  effect:          row(["waits", "waits",   "forwarded", "runs",  "waits",   "runs"]),
  // Sending the outbox to other shards, and accepting their messages into the inbox.
  sending:         row(["waits", "runs",    "runs",      "runs",  "runs",    "runs"]),
  delivery:        row(["runs",  "refused", "refused",   "runs",  "runs",    "refused"]),
  // Filling indexes, freeing rows, and committing the shard's time.
  upkeep:          row(["runs",  "waits",   "forwarded", "runs",  "skips",   "waits"]),
  // Operations: on many objects, such as an import; on one object; and the admin requests of splits and backups.
  shardOperation:  row(["runs",  "waits",   "refused",   "runs",  "runs",    "refused"]),
  objectOperation: row(["runs",  "waits",   "forwarded", "runs",  "runs",    "refused"]),
  status:          row(["runs",  "runs",    "refused",   "runs",  "runs",    "runs"]),
  control:         row(["runs",  "runs",    "runs",      "runs",  "runs",    "runs"]),
} as const;

export type Work = keyof typeof GATE;

type Shard = Pick<ShardMachine, "received" | "split">;

/** The verdict for the current state of the shard. */
export function verdictOf(work: Work, shard: Shard): Verdict {
  const state = shardStateOf(shard);
  return state === "open" ? "runs" : GATE[work][state];
}

export function mayRun(work: Work, shard: Shard): boolean {
  return verdictOf(work, shard) === "runs";
}

/** The error for work that the state of the shard refuses. A sender may try a frozen shard again. */
export function refusalOf({ shardId, machine }: Pick<ReplicaPort, "shardId" | "machine">): OpError {
  return shardStateOf(machine) === "retired" ? splitError(shardId) : frozenError();
}

/**
 * For work that has passed the gate and has waited for something else since. Throws if the shard has frozen meanwhile.
 */
export function checkStillRuns(work: Work, shard: Shard): void {
  if (!mayRun(work, shard)) throw frozenError();
}

/** False if the work runs in spite of the obstacle. */
export function stops(obstacle: Obstacle, work: Work): boolean {
  return GATE[work][obstacle] !== "runs";
}

export function workOf(task: Task): Work {
  if (isMessage(task)) return "message";
  if (task.kind === TaskKind.Expiry) return "expiry";
  if (task.kind === TaskKind.Result) return "result";
  return isEffect(task) ? "effect" : "timer";
}

/** Says why a call or message waits. */
export function expiredText({ type, key }: ObjectName): string {
  return `${type} ${JSON.stringify(key)} has expired, and its overdue timers and their effects run first, once no import holds them back`;
}

/** Returns an error text if a newer version has written the object, and that stops the work. */
export function tooNew(
  work: Work,
  stored: Stored | undefined,
  { name, version }: ObjectDefinition,
): string | undefined {
  if (stored === undefined || stored.version <= version || !stops("tooNew", work)) return undefined;
  const what = `${name} ${JSON.stringify(stored.key)}`;
  const forward = `release this code as version ${stored.version + 1} with a migrate that converts back`;
  const ways = `deploy version ${stored.version} again, or ${forward}`;
  return `version ${stored.version} wrote ${what}, and this host has version ${version}: ${ways}`;
}

/** Refuses a read of such an object. The client then asks each other replica once, because one may have the version. */
export function checkNotTooNew(work: Work, stored: Stored | undefined, definition: ObjectDefinition): void {
  const refusal = tooNew(work, stored, definition);
  if (refusal !== undefined) throw new OpError("DL_ERR_VERSION", refusal, { fields: { reason: "tooNew" } });
}

/**
 * Says why the task must wait for a newer version; undefined if it may run. An effect does not see its object.
 *
 * A task that waits is recorded as failed, which lists it and takes it out of the budget of its inbox. It is not tried
 * again and again, so its messages keep their order. It runs immediately on a host that has the version.
 */
export function newerReason(
  { definitions }: Pick<ShardMachine, "definitions">,
  task: Task,
  stored: Stored | undefined,
): string | undefined {
  const definition = definitions.get(task.type);
  const work = workOf(task);
  if (definition === undefined || !stops("tooNew", work)) return undefined;
  const version = task.provenance?.version ?? 0;
  if (version <= definition.version) return isEffect(task) ? undefined : tooNew(work, stored, definition);
  const what = `version ${version} stored this ${methodOf(task)}, and this host has version ${definition.version}`;
  return `${what}: it runs when you deploy version ${version} or later, or use object drop`;
}

/** True if the task has waited for a version that this host has. */
export function hasItsVersion(machine: ShardMachine, task: Task): boolean {
  if (!awaitsVersion(task) || !machine.definitions.has(task.type)) return false;
  return newerReason(machine, task, machine.find(task.type, task.key)) === undefined;
}
