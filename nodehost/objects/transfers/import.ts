/**
 * One shard's part in an import: checks pages of records, writes them, and releases the timers, alarms and expiries
 * that the import has suspended.
 */

import { OpError } from "../../../shared/errors.js";
import { invalidArgument } from "../../../shared/input/arguments.js";
import { LIMITS } from "../../../shared/limits.js";
import { checkWholeNumber } from "../../../shared/objects/collection.js";
import { checkDeadlineNotTooFar } from "../../../shared/objects/deadline.js";
import { checkObjectKey, type ObjectDefinition } from "../../../shared/objects/define.js";
import {
  type ImportId,
  type ImportPageOptions,
  type ImportPageResult,
  ImportRecordResult,
  type ShardStateAtImportStart,
} from "../../../shared/objects/imports.js";
import {
  type EncodedRecord,
  EXPORT_PAGE_LIMITS,
  type ImportPage,
  type ShardOperationSignatures,
} from "../../../shared/objects/operations.js";
import { describeWithoutContent } from "../../../shared/objects/order.js";
import type { ObjectCall } from "../../../shared/objects/port.js";
import { hasIfRevision } from "../../../shared/objects/revision.js";
import {
  checkStateRoot,
  decodeValue,
  EXACT_ENCODING,
  encodeWith,
  isPlain,
  type PlainObject,
} from "../../../shared/objects/value.js";
import type { CallOptions } from "../../api/options/call-options.js";
import { checkCanStillRunInShardState } from "../admission/gate.js";
import { type AppInvoker, EMPTY_ANSWER, failedAnswer } from "../commands/app-invoker.js";
import { checkAlarmTime } from "../commands/context.js";
import { commitEntry, type ReplicaPort, shardTime } from "../ports/replica-port.js";
import { indexDeclarationOf } from "../releases/declarations.js";
import { InitialFields } from "../releases/initial-fields.js";
import { unstoredReason } from "../releases/unstored-values.js";
import { VisibleStates } from "../releases/visible-states.js";
import {
  countAwaitedReplies,
  countTimers,
  encodeImportEntry,
  encodeImportProgressEntry,
  encodeReleaseTimersEntry,
  type ImportRule,
} from "../state/apply-import.js";
import {
  type CollectionAndIndexChanges,
  encodeSweepRowsEntry,
  INDEX_FAILURE_MARKER,
} from "../state/formats/data-changes.js";
import { lacksField } from "../state/formats/field-paths.js";
import { encodeOutcomesEntry, type Outcome, StateChangeKind } from "../state/formats/outcome.js";
import { listedDeletionsOf } from "../state/formats/shapes.js";
import { encodedContentOf, StoredObject } from "../state/formats/stored-object.js";
import { TaskKind } from "../state/formats/task.js";
import type { BaseObjectMachine } from "../state/machine.js";
import { answerBindingOf, checkCallId, storedAnswerOrError } from "../state/stores/stored-answers.js";
import { checkImportedKinds } from "./import-checks.js";
import { exportedRevisionOf } from "./revision.js";
import { importedDefinitionOf, parseImportedCollections } from "./row-transfer.js";
import { parseImportedAlarmProvenance, parseImportedTimers } from "./timer-transfer.js";

/**
 * No object has this revision. An outcome is applied only if its object has the revision that the outcome expects, so
 * an outcome that expects this one is always rejected.
 */
const NO_REVISION = Number.MAX_SAFE_INTEGER;
/**
 * The maximum number of attempts for a page of timers. A page is rejected if a command changes its object concurrently.
 */
const TRIES_MAX = 20;

/** One call of an operation on a replica. */
interface Request {
  readonly replica: ReplicaPort;
  readonly machine: BaseObjectMachine;
  readonly application: AppInvoker;
  readonly election: { readonly code: number };
  readonly call: ObjectCall;
  readonly options: CallOptions;
}

/** Resolves to what an import must know about the shard at its start. */
export function readImportState(id: ImportId, { machine }: Request): ShardStateAtImportStart {
  const { imports } = machine.data;
  return {
    isEmpty: machine.counts().size === 0,
    heldObjects: imports.heldCount,
    progress: imports.progress(rowKeyOf(id)),
  };
}

/** Commits the progress of an import to the shard, where `readImportState` finds it. */
export async function recordImportProgress(
  note: ShardOperationSignatures["noteImport"][0],
  { replica, options }: Request,
): Promise<undefined> {
  await commitEntry(replica, encodeImportProgressEntry(rowKeyOf(note), note.progress), options.timeoutMs);
}

function rowKeyOf({ checksum, key }: ImportId): string {
  return `${checksum} ${key}`;
}

/**
 * Releases the timers, alarms and expiries that an import has suspended. One log entry releases only a limited number
 * of timers, so this function resolves to the objects that are still suspended.
 */
export async function releaseImportedTimers(
  { objects }: ShardOperationSignatures["releaseObjects"][0],
  { replica, machine, options }: Request,
): Promise<ShardOperationSignatures["releaseObjects"][1]> {
  await commitEntry(replica, encodeReleaseTimersEntry(objects), options.timeoutMs);
  // Check the shard again. If it is restoring a snapshot or was split meanwhile, it has no objects, and would wrongly
  // report that all were released.
  replica.checkReadable();
  checkCanStillRunInShardState("shardOperation", machine);
  return objects.filter((object) => machine.data.imports.held(object) !== undefined);
}

/** Validates a page as `importRecords` does, without writing it. */
export function checkImportRecords(page: Omit<ImportPage, "mode">, request: Request): true {
  outcomesOf(page, request);
  return true;
}

function outcomesOf({ records, replace }: Omit<ImportPage, "mode">, request: Request): Outcome[] {
  if (records.length > 1 && records.some(hasIfRevision))
    throw invalidArgument("a record with ifRevision must be the only one of its page");
  return records.map((record) => outcomeOf(request, record, replace));
}

/** Validates one page of imported records, and writes them to the shard as objects. */
export async function importRecords(page: ImportPage, request: Request): Promise<ImportPageResult> {
  const { replica, machine, options } = request;
  const { records, mode } = page;
  // Do not await between the next two lines. Both read the stored objects (an outcome records its object's revision),
  // and each rule must describe the same state of the object as its outcome.
  const outcomes = outcomesOf(page, request);
  const rules = outcomes.map((outcome, at) => ruleOf(replica, outcome, records[at], mode));
  const result = await importPage(outcomes, rules, request, records.some(hasIfRevision));
  // Discard the rows that were uploaded ahead ("staged") for objects that the import has skipped.
  const left = stagedOf(outcomes).flatMap(({ id }) => (machine.data.staged(id) === undefined ? [] : id));
  if (left.length > 0) await commitEntry(replica, encodeSweepRowsEntry(left), options.timeoutMs);
  return result;
}

function ruleOf(
  replica: ReplicaPort,
  outcome: Outcome,
  record: EncodedRecord | undefined,
  mode: ImportPageOptions,
): ImportRule {
  // A record with `ifRevision` corrects an object that is in use, so its timers must keep running.
  if (hasIfRevision(record)) return { keepsWork: mode.keepWork, timerCount: countTimers(replica.machine, outcome) };
  const missingPages = checkWholeNumber(record?.missingPages ?? 0, "missingPages");
  const { alarmMs, taskChanges = [] } = outcome;
  const isHeld = (dueMs: unknown): boolean =>
    typeof dueMs === "number" && (mode.holdsAll || dueMs <= shardTime(replica));
  // An overdue timer or alarm suspends all of the object's timers. An overdue expiry alone does not: an expiry sends no
  // message, so it cannot harm other objects. So ignore the expiry, unless `mode.holdsAll` asks to suspend everything.
  const timers = taskChanges.filter(({ kind }) => mode.holdsAll || kind === TaskKind.Timer);
  // An object that gains work after this check also gets a new revision, so that the record is skipped.
  const { machine } = replica;
  const keepsWork =
    mode.keepWork &&
    outcome.revision > 0 &&
    machine.effectsOf(outcome).length + countAwaitedReplies(machine, outcome) > 0;
  const holds = missingPages > 0 || isHeld(alarmMs) || timers.some(({ dueMs }) => isHeld(dueMs));
  return holds ? { keepsWork, missingPages } : { keepsWork };
}

/**
 * Commits one page. If the call has an id, the log entry also stores the call's answer, so that a retry gets that
 * answer and overwrites nothing. A retry may also arrive before the first attempt is applied. That is harmless, because
 * each outcome is applied only if its object still has the expected revision.
 */
async function importPage(
  outcomes: readonly Outcome[],
  rules: readonly ImportRule[],
  request: Request,
  hasCondition: boolean,
): Promise<ImportPageResult> {
  const { replica, machine, call } = request;
  const { id } = call;
  if (id === undefined || outcomes.length > EXPORT_PAGE_LIMITS.records)
    return await commitWithRules(encodeOutcomesEntry(0, outcomes), rules, request);
  const now = shardTime(replica);
  checkCallId(id);
  checkDeadlineNotTooFar(id, now);
  const binding = answerBindingOf(call, id, now);
  const stored = (): ImportPageResult | undefined => {
    const result = storedAnswerOrError(machine.answers, { id, binding }, "import", now);
    if (result instanceof OpError) throw result;
    return result && (decodeValue(result.value) as ImportPageResult);
  };
  const known = stored();
  if (known !== undefined) return known;
  if (stagedOf(outcomes).some((staged) => machine.data.staged(staged.id)?.parts !== staged.parts)) {
    throw new OpError("DL_ERR_INVALID_OPERATION", "the import has paused for so long that its rows were discarded");
  }
  const fits = ({ type, key, revision }: Outcome): boolean => (machine.find(type, key)?.revision ?? 0) === revision;
  if (hasCondition && !outcomes.some(fits)) return Uint8Array.of(ImportRecordResult.Skipped);
  // The state machine fills in the answer's value, because only it knows the results (`applyImport`).
  const calls = [{ id, answer: EMPTY_ANSWER, binding }];
  const nothing = { tasks: [], sent: [], alarmMs: undefined, stateChange: StateChangeKind.None, size: 0, bytes: [] };
  const marker: Outcome = { type: "", key: "", revision: 0, version: 0, calls, ...nothing };
  const timeMs = replica.knowsTime() ? now : 0;
  const results = await commitWithRules(encodeOutcomesEntry(timeMs, [...outcomes, marker]), rules, request);
  // If another attempt of this call was applied first, return that attempt's stored results instead.
  return stored() ?? results;
}

async function commitWithRules(
  outcomes: Uint8Array,
  rules: readonly ImportRule[],
  { replica, application, options }: Request,
): Promise<ImportPageResult> {
  const timeMs = replica.knowsTime() ? shardTime(replica) : replica.machine.answers.timeMs;
  const error = application.failures.textOfTask(failedAnswer("an import has replaced its object"), timeMs);
  const entry = encodeImportEntry({ timeMs, reason: "replaced", error }, rules, outcomes);
  return (await commitEntry(replica, entry, options.timeoutMs)).data ?? new Uint8Array(0);
}

function stagedOf(outcomes: readonly Outcome[]): { readonly id: string; readonly parts: number }[] {
  return outcomes.flatMap(({ data }) => data?.collections.flatMap(({ staged }) => staged ?? []) ?? []);
}

/**
 * Returns the revision that the stored object must have for the imported record to be applied. With 0, the record is
 * applied only if the object does not exist.
 */
function replacedRevision(
  replica: ReplicaPort,
  { type, key }: Pick<StoredObject, "type" | "key">,
  ifRevision: unknown,
  replace: boolean,
): number {
  if (ifRevision === undefined && !replace) return 0;
  const stored = replica.machine.find(type, key);
  if (ifRevision === undefined) return stored?.revision ?? 0;
  return stored && exportedRevisionOf(replica.machine, replica.lineage(), stored) === ifRevision
    ? stored.revision
    : NO_REVISION;
}

function outcomeOf(parts: Request, record: unknown, replace: boolean): Outcome {
  const { machine } = parts.replica;
  const { type, key, state, wakeAt, ...rest } = isPlain(record) ? record : {};
  checkObjectKey(key);
  const name = typeof type === "string" ? type : describeWithoutContent(type);
  const what = `${name} ${JSON.stringify(key)}`;
  const definition = importedDefinitionOf(machine, name, what);
  const { version = definition.version } = rest;
  if (typeof version !== "number" || !Number.isInteger(version) || version < 1 || version > definition.version) {
    throw invalidArgument(
      `${what} has version ${describeWithoutContent(version)}, expected 1 to ${definition.version}, which the hosts have`,
    );
  }
  const given = importedStateOf(state, what);
  // Every export names its version. Any other record was written by a person, who has deleted nothing.
  const complete = rest["version"] === undefined ? withInitialFields(given, definition, rest, what) : given;
  const { content, bytes } = withDeletedFields(complete, machine, { definition, version, what }, rest);
  if (bytes.length > LIMITS.objectStateBytesMax) {
    throw new OpError(
      "DL_ERR_PAYLOAD_TOO_BIG",
      `${what} has ${bytes.length} bytes, at most ${LIMITS.objectStateBytesMax}`,
    );
  }
  const revision = replacedRevision(parts.replica, { type: definition.name, key }, rest["ifRevision"], replace);
  const whole = { stateChange: StateChangeKind.Whole, size: bytes.length, bytes: [bytes] };
  const nowMs = shardTime(parts.replica);
  // An alarm with a version comes from an export, and whatever a shard has stored must be accepted again.
  const alarmMs = checkAlarmTime(wakeAt, definition, rest["wakeVersion"] === undefined ? nowMs : 0, what);
  const stored = new StoredObject({ type: definition.name, key, revision, version, size: 0 }, content);
  const imported = { definition, version };
  const taskChanges =
    rest["timers"] === undefined ? undefined : parseImportedTimers(imported, rest["timers"], nowMs, what);
  checkImportedKinds(machine, definition, stored, rest);
  const data = dataOf(parts, definition, stored, rest);
  return {
    type: definition.name,
    key,
    revision,
    version,
    calls: [],
    tasks: [],
    sent: [],
    data,
    taskChanges,
    alarmMs,
    alarmProvenance: alarmMs === null ? undefined : parseImportedAlarmProvenance(imported, rest, alarmMs),
    ...whole,
  };
}

/** The state of a record, as the content of an object and in its canonical encoding. */
interface ImportedState {
  readonly content: StoredObject["content"];
  readonly bytes: Uint8Array;
}

/** Adds the fields of `initial` that the state lacks, unless it lists them as deleted. */
function withInitialFields(
  given: ImportedState,
  definition: ObjectDefinition,
  record: PlainObject,
  what: string,
): ImportedState {
  const fields = InitialFields.of(definition);
  const content = fields.areAllIn(given.bytes) ? undefined : decodeValue(given.bytes);
  if (!isPlain(content)) return given;
  const deleted = listedDeletionsOf(content) ?? deletedFieldsOf(record) ?? [];
  const missing = fields.names.filter((name) => lacksField(content, name) && !deleted.includes(name));
  if (missing.length === 0) return given;
  const filled = fields.fill(content, missing);
  return { content: filled, bytes: encodeWith(filled, `${what}: state`, EXACT_ENCODING) };
}

function deletedFieldsOf({ deleted }: PlainObject): string[] | undefined {
  return Array.isArray(deleted) ? deleted.filter((name) => typeof name === "string") : undefined;
}

/**
 * Makes the shard fill in exactly those missing fields that the record does not list as `deleted`. A correction stays
 * in its keyspace, and may delete a field by leaving it out, so its list is ignored.
 */
function withDeletedFields(
  given: ImportedState,
  machine: BaseObjectMachine,
  { definition, version, what }: { definition: ObjectDefinition; version: number; what: string },
  record: PlainObject,
): ImportedState {
  const deleted = deletedFieldsOf(record);
  if (deleted === undefined || hasIfRevision(record)) return given;
  // Most states lack nothing, which shows without decoding them.
  if (deleted.length === 0 && version === definition.version && InitialFields.of(definition).areAllIn(given.bytes))
    return given;
  const state = decodeValue(given.bytes);
  if (!isPlain(state)) return given;
  const content = VisibleStates.of(definition, machine.shapes).toImported(state, version, deleted);
  return content === state ? given : { content, bytes: encodeWith(content, `${what}: state`, EXACT_ENCODING) };
}

/** Validates the state of a record. */
function importedStateOf(given: unknown, what: string): ImportedState {
  if (given instanceof Uint8Array) {
    const content = encodedContentOf(given);
    if (content !== undefined) return { content, bytes: given };
  }
  const content = checkStateRoot(given instanceof Uint8Array && decodeValue(given), `the state of ${what}`);
  return { content, bytes: encodeWith(content, `${what}: state`, EXACT_ENCODING) };
}

/**
 * Builds the rows and index values of an imported object. They replace all of the object's previous rows and index
 * values.
 *
 * If an index function fails, the record is rejected, unless it has a `version` field. A record with that field comes
 * from an export, and the function may already have failed on the same object in the exported keyspace. So the object
 * is imported, and left out of the index as it was there.
 */
function dataOf(
  { replica: { machine }, application, election }: Request,
  definition: ObjectDefinition,
  stored: StoredObject,
  record: PlainObject,
): CollectionAndIndexChanges | undefined {
  const { type, key } = stored;
  const collections = parseImportedCollections(definition, record["collections"]);
  const hasIndexes = definition.indexes !== undefined || machine.data.indexesOf(type).length > 0;
  if (!hasIndexes && collections.length === 0 && machine.find(type, key)?.refs === undefined) return undefined;
  if (!hasIndexes) return { isReset: true, collections, indexed: undefined };
  const declaration = indexDeclarationOf(definition);
  const { unstored } = application;
  const state = () => unstored.stateOf(stored, definition, machine.shapes);
  const { value: values, isMadeUp } = unstored.collect(() =>
    application.indexValues(definition, { key, state, reports: true }, declaration.names),
  );
  if (isMadeUp) {
    // No code has the number 0, so a scan starts, for which `find` waits. The scan stores the object and indexes it.
    const markers = values.map(() => INDEX_FAILURE_MARKER + unstoredReason([stored]));
    return { isReset: true, collections, indexed: { ...declaration, values: markers, code: 0 } };
  }
  const reason = values.find((value) => value.startsWith(INDEX_FAILURE_MARKER))?.slice(INDEX_FAILURE_MARKER.length);
  if (reason !== undefined && record["version"] === undefined) {
    throw invalidArgument(`${type} ${JSON.stringify(key)} cannot be indexed: ${reason}`);
  }
  return { isReset: true, collections, indexed: { ...declaration, values, code: election.code } };
}

/**
 * Adds further timers to an object. The import has already written the object, together with its first page of timers.
 * Without `key`, this only validates the timers.
 */
export async function importTimerPage(
  { type, key, timers, missingPages }: ShardOperationSignatures["setTimers"][0],
  request: Request,
): Promise<undefined> {
  const { replica, machine, options } = request;
  const definition = importedDefinitionOf(machine, type);
  const { version } = (typeof key === "string" && machine.find(definition.name, key)) || definition;
  const taskChanges = parseImportedTimers({ definition, version }, timers, shardTime(replica), definition.name);
  if (typeof key !== "string") return;
  const nothing = { version: 0, calls: [], tasks: [], sent: [], alarmMs: undefined, size: 0, bytes: [] };
  for (let tries = 0; tries < TRIES_MAX; tries++) {
    const revision = machine.find(definition.name, key)?.revision ?? 0;
    const outcome = {
      ...nothing,
      type: definition.name,
      key,
      revision,
      taskChanges,
      stateChange: StateChangeKind.None,
    };
    const entry = encodeOutcomesEntry(0, [outcome]);
    if (missingPages === undefined) {
      if ((await commitEntry(replica, entry, options.timeoutMs)).value === 0) return;
    } else {
      replica.checkReadable();
      checkCanStillRunInShardState("objectOperation", machine);
      if (machine.data.imports.held(outcome)?.missingPages !== missingPages + 1) return;
      const [result] = await commitWithRules(entry, [{ missingPages }], request);
      if (result === ImportRecordResult.Written) return;
    }
  }
  const what = `${definition.name} ${JSON.stringify(key)}`;
  throw new OpError("DL_ERR_DROPPED", `commands keep changing ${what}, so its timers were not set: import it again`);
}
