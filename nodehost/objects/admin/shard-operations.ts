import { invalidArgumentWithReason } from "../../../shared/errors.js";
import { LIMITS } from "../../../shared/limits.js";
import {
  type Delay,
  type EncodedRecord,
  EXPORT_PAGE_LIMITS,
  type ExportPageRequest,
  type FailingTask,
  maxEncodedRowsAndTimersBytes,
  type ObjectShardStatus,
  SHARD_OPERATIONS,
  type ShardOperationName,
  type ShardOperationSignatures,
  type ShardOperationSpec,
} from "../../../shared/objects/operations.js";
import type { ObjectAnswer, ObjectCall } from "../../../shared/objects/port.js";
import { EXACT_ENCODING, encodeValue, encodeWith } from "../../../shared/objects/value.js";
import type { CallOptions } from "../../api/options/call-options.js";
import { type ActivityKind, canRunInShardState, checkCanStillRunInShardState } from "../admission/gate.js";
import type { FeedComparer } from "../background-jobs/feed-comparer.js";
import { SHARD_CLOCK_AHEAD_OF_HOST_WARN_MS, shardClockAheadOfHostMs } from "../background-jobs/shard-clock.js";
import type { AppInvoker } from "../commands/app-invoker.js";
import type { MadeUpStore } from "../commands/made-up-store.js";
import { handleInheritedAttempts } from "../effects/inherited-attempts.js";
import { readChangeFeedPage, setChangeLogSize } from "../feed/feed.js";
import { parseStoredTaskError } from "../method-runs/failure-recorder.js";
import { commitEntry, type ReplicaPort, shardTime } from "../ports/replica-port.js";
import { withoutIndexVersions } from "../releases/declarations.js";
import { freezeForSplit, retireSplitParent, unfreezeShard } from "../splits/split-requests.js";
import { encodeBackupHoldEntry } from "../state/formats/entry.js";
import { type BackupHold, BackupHoldState } from "../state/formats/holds.js";
import { exportedDeletionsOf, exportedStateOf } from "../state/formats/shapes.js";
import { isInheritedReplicaId } from "../state/formats/split.js";
import { indexStatusOf } from "../state/index-status.js";
import type { BaseObjectMachine } from "../state/machine.js";
import { encodeResumeShardEntry, isPausedAfterRestore } from "../state/shard-state.js";
import { isAwaitingTypeVersion, isTaskStoppedAfterCrash, type Task } from "../state/stores/task-store.js";
import type { ExpiryWaits } from "../tasks/expiry-waits.js";
import type { Inbox } from "../tasks/inbox.js";
import {
  checkImportRecords,
  importRecords,
  importTimerPage,
  readImportState,
  recordImportProgress,
  releaseImportedTimers,
} from "../transfers/import.js";
import { countReplaceable } from "../transfers/import-checks.js";
import { exportedRevisionOf } from "../transfers/revision.js";
import { readCollectionsForExport, readRowPageForExport, stageImportedRows } from "../transfers/row-transfer.js";
import { exportedDueTimeOf, readTimerPage, toExportedAlarmFields } from "../transfers/timer-transfer.js";
import { givenUpEffectsStatus, inspectStoredObject, listFailingTasks } from "./inspection.js";
import { repairTasks } from "./task-repair.js";

/** The parts of a replica that operations use. */
export interface ShardOperationDeps {
  readonly replica: ReplicaPort;
  readonly inbox: Inbox;
  readonly election: { readonly isRunner: boolean; readonly code: number };
  readonly application: AppInvoker;
  readonly madeUp: MadeUpStore;
  readonly feedComparer: FeedComparer;
  delays(): Iterable<Delay>;
  readonly expiry: Pick<ExpiryWaits, "serve">;
  /** The read operations. They run application code, such as `authorize`, in the same way as an object call. */
  readonly reads: {
    find(request: ShardOperationSignatures["find"][0], call: ObjectCall, options: CallOptions): Promise<ObjectAnswer>;
    follow(
      request: ShardOperationSignatures["follow"][0],
      call: ObjectCall,
      options: CallOptions,
    ): Promise<ObjectAnswer>;
    exists(
      object: ShardOperationSignatures["exists"][0],
      call: ObjectCall,
      options: CallOptions,
    ): Promise<ObjectAnswer>;
  };
}

/** The parts of a host that are used by operations that need no replica. */
export interface HostOperationDeps {
  readonly application: AppInvoker;
  methodsOf(app: string): ShardOperationSignatures["methods"][1];
}

/** One call of an operation on a replica. */
interface Request extends ShardOperationDeps {
  readonly machine: BaseObjectMachine;
  readonly call: ObjectCall;
  readonly options: CallOptions;
}

type Run<Argument, Result> = (argument: Argument, request: Request) => Result | Promise<Result>;

type Action<Argument, Result> =
  /** Runs once the replica has applied everything that was committed before the call. */
  | { readonly run: Run<Argument, Result> }
  /** Runs immediately, and builds the whole answer. */
  | { readonly answer: Run<Argument, ObjectAnswer> }
  | { readonly onHost: (argument: Argument, host: HostOperationDeps) => Result };

/**
 * How an operation is handled. `work` names the operation's row in the table of admission/gate.ts, which says when it may
 * run. With `isBackground`, the operation first waits for a background time slice.
 */
type Handler<Argument, Result> = { readonly work: ActivityKind; readonly isBackground?: true } & Action<
  Argument,
  Result
>;

/**
 * The operations that have a handler here. Two operations have no handler here. `caller` is answered by the gRPC
 * service, because only that service knows the caller. `inside` only wraps an effect's call to an object, which
 * calls/call-dispatcher.ts handles.
 */
type Handled = Exclude<ShardOperationName, "caller" | "inside">;

/** The operations that a sealed shard still answers, so that an operator can inspect and export its objects. */
const ANSWERED_WHEN_SEALED: ReadonlySet<string> = new Set<Handled>([
  "status",
  "keys",
  "refused",
  "inspect",
  "failing",
  "export",
  "rows",
  "timers",
]);

const FAILING_MAX = 100;
const PREFETCHED_OBJECTS = 64;

const HANDLERS: {
  readonly [Name in Handled]: Handler<ShardOperationSignatures[Name][0], ShardOperationSignatures[Name][1]>;
} = {
  failedCalls: { work: "control", onHost: ({ shardIds }, { application }) => application.failures.recent(shardIds) },
  methods: { work: "control", onHost: ({ app }, host) => host.methodsOf(app) },
  find: { work: "find", answer: (request, { reads, call, options }) => reads.find(request, call, options) },
  follow: { work: "follow", answer: (request, { reads, call, options }) => reads.follow(request, call, options) },
  exists: { work: "query", answer: (object, { reads, call, options }) => reads.exists(object, call, options) },
  expire: { work: "objectOperation", run: (object, { expiry, options }) => expiry.serve(object, options) },
  // A delivery of messages is classed as "control", which the gate (admission/gate.ts) never blocks. The inbox decides
  // instead, because the rule depends on the sender: while a shard that is frozen for a split drains its outbox, it
  // still accepts the messages that it has sent to itself.
  deliver: { work: "control", answer: async (entry, request) => answerOf(await request.inbox.deliver(entry), request) },
  attempts: { work: "control", run: handleInheritedAttempts },
  status: {
    work: "status",
    run(_, { replica, delays }) {
      const ahead = shardClockAheadOfHostMs(replica);
      const first = [...delays()].slice(0, FAILING_MAX);
      return {
        ...objectShardStatusOf(replica),
        delays: first,
        ...(ahead > SHARD_CLOCK_AHEAD_OF_HOST_WARN_MS && { aheadMs: ahead }),
      };
    },
  },
  keys: {
    work: "shardOperation",
    run: ({ type, after, prefix = "" }, { machine }) => keysOf(machine, type, after, prefix),
  },
  refused: {
    work: "shardOperation",
    run({ type, after, prefix = "" }, { machine }) {
      const [keys, highest] = [keysOf(machine, type, after, prefix), machine.highestVersion(type)];
      return { page: keys.filter((key) => (machine.find(type, key)?.version ?? 0) > highest), next: keys.at(-1) };
    },
  },
  inspect: { work: "objectOperation", run: (object, { replica }) => inspectStoredObject(replica, object) },
  failing: { work: "objectOperation", run: (selection, { replica }) => listFailingTasks(replica, selection) },
  amend: {
    work: "objectOperation",
    run: (repair, { replica, options }) => repairTasks(replica, repair, options.timeoutMs),
  },
  export: { work: "shardOperation", isBackground: true, run: pageOf },
  rows: {
    work: "objectOperation",
    isBackground: true,
    run: (page, { machine }) => readRowPageForExport(machine, { ...page }),
  },
  timers: {
    work: "objectOperation",
    run: ({ type, key, after }, { machine }) =>
      readTimerPage(machine, machine.find(type, key), { after, withStamps: true }),
  },
  import: { work: "shardOperation", run: importRecords },
  checkImport: { work: "shardOperation", run: checkImportRecords },
  importState: { work: "shardOperation", run: readImportState },
  noteImport: { work: "shardOperation", run: recordImportProgress },
  heldObjects: {
    work: "shardOperation",
    run: ({ after }, { machine }) => machine.data.imports.listHeld(after, EXPORT_PAGE_LIMITS.records),
  },
  releaseObjects: { work: "shardOperation", run: releaseImportedTimers },
  sizes: { work: "shardOperation", run: (request, { replica }) => countReplaceable(replica, request) },
  stage: {
    work: "shardOperation",
    run: (rows, { replica, options }) => stageImportedRows(replica, rows, options.timeoutMs),
  },
  setTimers: { work: "objectOperation", run: importTimerPage },
  changeLog: { work: "shardOperation", run: setChangeLogSize },
  changes: { work: "shardOperation", run: readChangeFeedPage },
  hold: { work: "control", run: (hold, request) => commitHold(hold, BackupHoldState.Active, request) },
  release: {
    work: "control",
    async run({ id, forMs = 0 }, request) {
      await commitHold({ id, forMs }, BackupHoldState.Released, request);
      return request.machine.holds.some((hold) => hold.id === id && hold.state === BackupHoldState.Released);
    },
  },
  resume: {
    work: "shardOperation",
    run: async (_, { replica, options }) =>
      void (await commitEntry(replica, encodeResumeShardEntry(), options.timeoutMs)),
  },
  freeze: { work: "control", run: freezeForSplit },
  thaw: { work: "control", run: unfreezeShard },
  retire: { work: "control", run: retireSplitParent },
};

/**
 * Returns the parser and handler of an operation. The cast is safe, because the types of `HANDLERS` and
 * `SHARD_OPERATIONS` ensure that each parser matches its handler.
 */
function lookUp(name: string): { spec: ShardOperationSpec; handler: Handler<unknown, unknown> } | undefined {
  if (!Object.hasOwn(HANDLERS, name)) return undefined;
  return { spec: SHARD_OPERATIONS[name as Handled], handler: HANDLERS[name as Handled] as Handler<unknown, unknown> };
}

/**
 * Returns the activity under which the gate (admission/gate.ts) decides when this operation may run. An unknown operation
 * counts as "control", which never waits, so that its sender gets the error immediately.
 */
export function activityOfShardOperation(name: string): ActivityKind {
  return lookUp(name)?.handler.work ?? "control";
}

/**
 * Runs an operation that is addressed to the host itself, not to a replica, and returns the answer. Returns undefined
 * for all other operations.
 */
export function runHostOperation(host: HostOperationDeps, { name, args }: ObjectCall): ObjectAnswer | undefined {
  const found = lookUp(name);
  if (found === undefined || !("onHost" in found.handler)) return undefined;
  return { value: encodeValue(found.handler.onHost(found.spec.parse(args), host), name), index: 0 };
}

/** Runs a built-in operation, such as a page of an export, on a replica of an object shard. */
export async function runShardOperation(
  deps: ShardOperationDeps,
  call: ObjectCall,
  options: CallOptions,
): Promise<ObjectAnswer> {
  const { spec, handler } = lookUp(call.name) ?? {};
  if (spec === undefined || handler === undefined || "onHost" in handler) {
    throw invalidArgumentWithReason(
      "unknownOperation",
      'the type of the object is "", expected the name given to defineObject',
    );
  }
  const { replica } = deps;
  const argument = spec.parse(call.args);
  const request = { ...deps, machine: replica.machine, call, options };
  if ("answer" in handler) return await handler.answer(argument, request);
  await replica.readPoint({ ...options, readsSealed: ANSWERED_WHEN_SEALED.has(call.name) });
  if (handler.isBackground) await replica.nextStep?.();
  replica.checkReadable();
  checkCanStillRunInShardState(handler.work, replica.machine);
  return answerOf(await handler.run(argument, request), request);
}

function answerOf(result: unknown, { call, machine }: Request): ObjectAnswer {
  return { value: encodeValue(result, call.name), index: machine.index };
}

/**
 * Lists one page of the keys that begin with `prefix`. Such keys are adjacent in key order, and a key that equals the
 * prefix comes first. That key is looked up separately, because `machine.keys` lists only the keys after a given one.
 */
function keysOf(
  machine: BaseObjectMachine,
  type: string,
  after: string | undefined,
  prefix: string,
): readonly string[] {
  if (prefix === "") return machine.keys(type, after, LIMITS.objectListMax);
  const exact = after === undefined && machine.find(type, prefix) !== undefined ? [prefix] : [];
  const longer = machine.keys(type, after ?? prefix, LIMITS.objectListMax - exact.length);
  return [...exact, ...longer.filter((key) => key.startsWith(prefix))];
}

async function commitHold(
  { id, forMs }: ShardOperationSignatures["hold"][0],
  state: BackupHold["state"],
  { replica, options }: Request,
): Promise<undefined> {
  await commitEntry(
    replica,
    encodeBackupHoldEntry({ id, untilMs: Math.ceil(shardTime(replica) + forMs), state }),
    options.timeoutMs,
  );
}

function dataStatusOf(machine: BaseObjectMachine): Pick<ObjectShardStatus, "rows" | "indexes" | "newer"> {
  const { rows } = machine.data.rowCounts();
  const [indexes, newer] = [indexStatusOf(machine), machine.newerObjects()];
  return {
    ...(rows > 0 && { rows }),
    ...(indexes.length > 0 && { indexes }),
    ...(newer.length > 0 && { newer: Object.fromEntries(newer) }),
  };
}

/** Returns the status of an object shard for operators: its counts of objects and tasks, and its failing tasks. */
export function objectShardStatusOf(shard: Pick<ReplicaPort, "shardId" | "machine" | "time">): ObjectShardStatus {
  const { shardId, machine } = shard;
  const { tasks, outbox, announced, written, changeLog: log } = machine;
  const timers = machine.data.timers.count + tasks.timers;
  const keyPeriodMs = machine.data.keys.shortenedPeriodMs(shard.time());
  const failing = [
    ...tasks.stopped,
    ...[...tasks.all.values()].filter((task) => task.failures > 0 && !isTaskStoppedAfterCrash(task)),
  ];
  return {
    shardId,
    objects: Object.fromEntries(machine.counts()),
    ...dataStatusOf(machine),
    alarms: tasks.alarms,
    messages: tasks.messages + outbox.all.size,
    ...(timers > 0 && { timers }),
    ...(tasks.effects > 0 && { effects: tasks.effects }),
    ...(machine.data.imports.askerCount > 0 && { awaitingReplies: machine.data.imports.askerCount }),
    ...(machine.data.imports.heldCount > 0 && { heldObjects: machine.data.imports.heldCount }),
    ...(isPausedAfterRestore(machine) && { isPaused: true }),
    ...(!canRunInShardState("command", machine) && { isFrozen: true }),
    ...(log && { changeLog: { bytesMax: log.bytesMax, bytes: log.end - log.start, sinceMs: log.sinceMs } }),
    written: Object.fromEntries(written),
    versions: Object.fromEntries(
      [...announced]
        .filter(([id]) => !isInheritedReplicaId(id))
        .map(([id, { versions }]) => [id, Object.fromEntries(withoutIndexVersions(versions))]),
    ),
    failingCount: failing.length,
    failing: failing.slice(0, FAILING_MAX).map(failingOf),
    ...givenUpEffectsStatus(shard),
    ...(keyPeriodMs !== undefined && { keyPeriodMs }),
  };
}

function failingOf(task: Task): FailingTask {
  const { type, key, name, failures, dueMs } = task;
  const { error } = parseStoredTaskError(task.error);
  return {
    type,
    key,
    name: name || "alarm",
    failures,
    error,
    dueMs,
    ...(isTaskStoppedAfterCrash(task) && { isStopped: true }),
    ...(isAwaitingTypeVersion(task) && { awaitsVersion: true }),
  };
}

/**
 * Prefetches the next objects of an export page. Prefetching starts at the second key, because `pageOf` must not wait
 * before the first record. Only a few objects are prefetched at a time, because large objects end the page early.
 */
function prefetchNext({ data }: BaseObjectMachine, type: string, keys: readonly string[], at: number) {
  if (at % PREFETCHED_OBJECTS !== 1) return undefined;
  const waits = keys.slice(at, at + PREFETCHED_OBJECTS).flatMap((key) => data.tables.objects.prefetch(type, key) ?? []);
  return waits.length === 0 ? undefined : Promise.all(waits);
}

/**
 * An export page is cut short after this time. On a busy host or a slow disk, a full page could take longer than the
 * client's timeout, and every retry would then time out as well.
 */
const EXPORT_PAGE_MS = 500;

/**
 * Reads one page of an export. It yields between records, so commands may run between two records, as they do between
 * two pages.
 */
async function pageOf(page: ExportPageRequest, { machine, replica }: Request): Promise<EncodedRecord[]> {
  const { type, after } = page;
  const lineage = page.withRevisions === true ? replica.lineage() : undefined;
  const records: EncodedRecord[] = [];
  let bytes = 0;
  const keys = machine.keys(type, after, page.records ?? EXPORT_PAGE_LIMITS.records);
  const endMs = replica.env.now() + EXPORT_PAGE_MS;
  for (const [at, key] of keys.entries()) {
    if (bytes >= (page.bytes ?? EXPORT_PAGE_LIMITS.bytes) || (records.length > 0 && replica.env.now() >= endMs)) break;
    // Do not wait before the first record. If the objects with these keys were removed during the wait, the page would
    // be empty, and an empty page ends the export although more objects may follow.
    const wait = records.length === 0 ? undefined : (prefetchNext(machine, type, keys, at) ?? replica.nextStep?.());
    if (wait !== undefined) {
      await wait;
      replica.checkReadable();
      // If a split has begun, end the page. The gate (admission/gate.ts) then delays or refuses the request for the next
      // page.
      if (!canRunInShardState("shardOperation", machine)) break;
    }
    const stored = machine.find(type, key);
    if (stored === undefined) continue;
    const alarm = machine.tasks.alarmOf(type, key);
    const exported = exportedStateOf(stored, machine.shapes);
    const state = encodeWith(exported, "state", EXACT_ENCODING);
    const collections = readCollectionsForExport(machine, stored);
    const { timers, hasMore } = readTimerPage(machine, stored, { withStamps: true });
    const more = {
      ...toExportedAlarmFields(alarm && exportedDueTimeOf(alarm), alarm?.provenance),
      ...(collections.length > 0 && { collections }),
    };
    const record = {
      type,
      key,
      version: stored.version,
      state,
      ...(page.withDeleted === true && exportedDeletionsOf(stored, exported, machine.shapes)),
      ...more,
      ...(timers.length > 0 && { timers }),
      ...(hasMore && { hasMoreTimers: true as const }),
      ...(lineage !== undefined && { revision: exportedRevisionOf(machine, lineage, stored) }),
    };
    records.push(record);
    bytes += state.length + key.length + maxEncodedRowsAndTimersBytes(record);
    // End the page after a large collection. Its rows are not in the record, but a whole page of them may have been
    // read just to find out that the collection is too large.
    if (collections.some(({ isLarge }) => isLarge)) bytes += EXPORT_PAGE_LIMITS.bytes;
  }
  return records;
}
