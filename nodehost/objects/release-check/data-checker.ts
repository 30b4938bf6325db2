/**
 * Checks one stored object, row or task against the definitions of a module. No command and no effect runs.
 *
 * Invariant: the checks call the same functions as a host. A failure is something that a host would refuse, or would
 * answer wrongly. What may be harmless is a warning.
 */

import { isDeepStrictEqual } from "node:util";
import { MalformedError } from "../../../shared/codec/bytes.js";
import { isOpError } from "../../../shared/errors.js";
import type { ObjectDefinition } from "../../../shared/objects/define.js";
import { migrationStepsOf } from "../../../shared/objects/migration.js";
import type { RowKey } from "../../../shared/objects/order.js";
import { checkArguments, WrongArguments } from "../../../shared/objects/schemas.js";
import {
  decodeValue,
  EXACT_ENCODING,
  encodeWith,
  isPlain,
  type PlainObject,
  type PlainObjectOrArray,
} from "../../../shared/objects/value.js";
import { objectTooNewReason, taskTooNewReason } from "../admission/gate.js";
import { indexValueOf } from "../commands/app-invoker.js";
import { decodeAndCheckArguments, type Methods, methodsOf } from "../commands/method.js";
import { isDiscardableEffectResult, stateTooLargeReason } from "../commands/outcome-builder.js";
import { Mistake } from "../drafts/draft-node.js";
import { drumlineErrorMessageOf, thrownTextAndStack } from "../method-runs/failure-recorder.js";
import { InitialFields } from "../releases/initial-fields.js";
import { MigrationObserver } from "../releases/made-up.js";
import { renamedCollectionReason, renamedTypeReason, suspectCollectionsOf } from "../releases/release.js";
import { hasCollectionMigration, migrateRow } from "../releases/row-migration.js";
import { migratedStateOf } from "../releases/state-migration.js";
import { omittedFieldReason, RenamedField, VisibleStates } from "../releases/visible-states.js";
import { dottedNameOf, isNested, lacksField, valueOfField } from "../state/formats/field-paths.js";
import { NO_SHAPES } from "../state/formats/shapes.js";
import { bytesOfRow, type StoredObject, valueOfRow, versionOfRow } from "../state/formats/stored-object.js";
import { type Ask, effectNameOfTask, isEffectOrResult, TaskKind } from "../state/formats/task.js";
import { type EffectTask, qualifiedMethodName, type Task } from "../state/stores/task-store.js";
import {
  StoredDataFindings,
  type StoredItemProblem,
  type StoredItemProblemCause,
  type StoredItemRef,
} from "./findings.js";

/** Identifies a stored row's collection, and the object that owns the collection. */
export interface StoredCollectionRef extends Pick<StoredItemRef, "type" | "key" | "name"> {
  /** The type version that is assumed for rows which store no version themselves. */
  readonly baseVersion: number;
}

const KINDS = {
  [TaskKind.Message]: "message",
  [TaskKind.Ask]: "message",
  [TaskKind.Reply]: "reply",
  [TaskKind.Timer]: "timer",
  [TaskKind.Expiry]: "timer",
  [TaskKind.Effect]: "effect",
  [TaskKind.Result]: "result",
  [TaskKind.Alarm]: "alarm",
} as const;

const REMEDIES = {
  unstable: "migrate makes up a value, so the first read stores the object, which a rollback then refuses",
  repeated: "it changes a value that it has converted: give migrate one step for each version, as in { 2: (old) => … }",
  drops: "it ignores the version that wrote the value: give migrate one step for each version, as in { 2: (old) => … }",
  unconverted: "several older versions wrote rows: give the collection a migrate, which is {} if all have one form",
} as const;

/** Converts a state or row from one version to another. */
type Convert<Value> = (value: Value, from: number, to: number) => Value;

/** Checks stored objects, rows and tasks against the object definitions of a new release, and collects the findings. */
export class DataChecker {
  readonly findings = new StoredDataFindings();
  readonly checked = { objects: 0, rows: 0, work: 0 };
  /** The number of checked objects and rows for which a `migrate` was called. */
  readonly migrated = { objects: 0, rows: 0 };
  /** The stored item for which application code was last called. If that code hangs, this item is reported. */
  current: StoredItemRef | undefined;
  /** The record of releases of the shard being checked. */
  shapes = NO_SHAPES;
  readonly #definitions: ReadonlyMap<string, ObjectDefinition>;
  readonly #methods: ReadonlyMap<string, Methods>;
  /**
   * For each collection without a `migrate`, the version of the first outdated row that the checks have met. A row is
   * outdated if its version is lower than the module's version.
   */
  readonly #firstVersions = new Map<string, number>();
  readonly #observers = new Map<ObjectDefinition, MigrationObserver>();

  constructor(definitions: ReadonlyMap<string, ObjectDefinition>) {
    this.#definitions = definitions;
    this.#methods = new Map([...definitions].map(([type, definition]) => [type, methodsOf(definition)]));
  }

  object(stored: StoredObject): void {
    const { type, key } = stored;
    const place: StoredItemRef = { kind: "object", type, key, name: "" };
    this.checked.objects += 1;
    const definition = this.#definitions.get(type);
    const state = definition && this.#state(place, stored, definition);
    if (definition === undefined) this.#missingType(place);
    if (definition === undefined || state === undefined) return;
    for (const name of Object.keys(definition.indexes ?? {})) {
      this.#try({ ...place, name }, "index", () => indexValueOf(definition, name, state));
    }
  }

  #state(place: StoredItemRef, stored: StoredObject, definition: ObjectDefinition): PlainObjectOrArray | undefined {
    const newer = objectTooNewReason("command", stored, definition);
    if (newer !== undefined) return void this.findings.add(place, { cause: "newer", error: newer });
    const migrates = stored.version !== definition.version && definition.migrate !== undefined;
    const states = VisibleStates.of(definition, this.shapes);
    if (migrates && this.#migrateState(place, stored, definition) === undefined) return undefined;
    return this.#try(place, "migrate", () => {
      const state = states.show(stored);
      if (state !== stored.state) checkSize(stored.type, state);
      if (Array.isArray(state)) return state;
      this.#checkUnrecorded(place, state, definition);
      if (state !== stored.state && !Array.isArray(stored.state))
        this.#checkKept(place, stored.state, state, definition);
      return state;
    });
  }

  /** Reports a stored field that a step leaves out. `#migrate` has already judged what a single function drops. */
  #checkKept(place: StoredItemRef, old: PlainObject, state: PlainObject, definition: ObjectDefinition): void {
    if (this.shapes.number === 0 || migrationStepsOf(definition.migrate) === undefined) return;
    const { names } = InitialFields.of(definition);
    const omitted = names.find((name) => valueOfField(old, name) !== undefined && lacksField(state, name));
    if (omitted !== undefined) this.findings.add(place, { cause: "drops", error: omittedFieldReason(omitted) });
  }

  /** Without a record of releases, a field that this release adds looks like one that a command has deleted. */
  #checkUnrecorded(place: StoredItemRef, state: PlainObject, definition: ObjectDefinition): void {
    if (this.shapes.types.get(place.type)?.fieldNames !== undefined) return;
    const isUnrecorded = (name: string): boolean => this.shapes.number === 0 || isNested(name);
    const field = InitialFields.of(definition).names.find((name) => isUnrecorded(name) && lacksField(state, name));
    if (field === undefined) return;
    const why = `the backup is from below feature level ${isNested(field) ? 12 : 11}`;
    const problem = `it lacks the field "${dottedNameOf(field)}", which is not filled in because ${why}`;
    const error = `${problem}: if this release adds the field, finish the upgrade of Drumline first`;
    this.findings.add(place, { cause: "unfilled", isWarning: true, error });
  }

  #missingType(place: StoredItemRef): void {
    const { type } = place;
    const all = [...this.#definitions.values()];
    if (all.some(({ dropped }) => dropped?.types?.includes(type))) return;
    const shard = { definitions: this.#definitions, shapes: this.shapes, counts: () => new Map([[type, 1]]) };
    const renamed = all.map(({ name }) => renamedTypeReason(shard, name)).find(Boolean);
    if (renamed !== undefined) this.findings.add(place, { cause: "renamed", error: renamed });
    else if (this.shapes.types.get(type)?.isDefined === false) {
      const error = `the module has no type ${type}, like the release before it, so its objects stay stored but cannot be read`;
      this.findings.add(place, { cause: "missing", isWarning: true, error });
    } else
      this.#missing(place, `type ${type}: define it, or add dropped: { types: ["${type}"] } to another definition`);
  }

  #missingCollection(place: StoredItemRef, definition: ObjectDefinition): void {
    const { type, name } = place;
    if (definition.dropped?.collections?.includes(name) === true) return;
    const renamed = suspectCollectionsOf(definition, this.shapes)
      .map((suspect) => renamedCollectionReason(type, suspect, (old) => old === name))
      .find(Boolean);
    const error = `the module has no collection ${type}.${name}, so its rows stay stored but cannot be read`;
    this.findings.add(
      place,
      renamed ? { cause: "renamed", error: renamed } : { cause: "missing", isWarning: true, error },
    );
  }

  #migrateState(place: StoredItemRef, stored: StoredObject, definition: ObjectDefinition) {
    this.migrated.objects += 1;
    const baselines = this.shapes.types.get(stored.type)?.baselines ?? [];
    const convert: Convert<PlainObjectOrArray> = (old, from, to) =>
      migratedStateOf({ ...stored, state: old, version: from }, { ...definition, version: to }, baselines);
    const observer = this.#observers.getOrInsertComputed(definition, () => new MigrationObserver());
    const first = () => observer.run(stored.version, () => convert(stored.state, stored.version, definition.version));
    return this.#migrate(place, { old: stored.state, from: stored.version, to: definition.version }, first, convert);
  }

  /**
   * Migrates `old` from version `from` to version `to`, and reports it unless the migration has these properties:
   * - The `first` run makes up no value.
   * - Migrating the result from `to` to `to + 1` leaves it unchanged. Otherwise the next release would convert the
   *   already converted value again.
   */
  #migrate<Value>(
    place: StoredItemRef,
    { old, from, to }: { readonly old: Value; readonly from: number; readonly to: number },
    first: () => { readonly value: Value; readonly isMadeUp: boolean },
    convert: Convert<Value>,
  ): Value | undefined {
    const { value, isMadeUp } = this.#try(place, from > to ? "newer" : "migrate", first) ?? {};
    if (value === undefined) return undefined;
    try {
      if (isMadeUp) this.#warn(place, "unstable");
      else if (!isDeepStrictEqual(convert(value, to, to + 1), value)) this.#warn(place, "repeated");
      // If the migration has dropped data, that may be intended. To find out, migrate `old` again as if it already had
      // version `to`. A correct `migrate` (one step per version, or one that checks `from`) then leaves `old` as it is.
      // If the data is dropped again, `migrate` ignores the version.
      else if (drops(old, value) && isDeepStrictEqual(convert(old, to, to + 1), value)) this.#fail(place, "drops");
    } catch {
      // Ignore an error in these extra runs. A `migrate` that throws corrupts nothing, and the error is reported when
      // the stored data is checked against the next version.
    }
    return value;
  }

  #fail(place: StoredItemRef, cause: keyof typeof REMEDIES): void {
    this.findings.add(place, { cause, error: REMEDIES[cause] });
  }

  #warn(place: StoredItemRef, cause: keyof typeof REMEDIES): void {
    this.findings.add(place, { cause, isWarning: true, error: REMEDIES[cause] });
  }

  row({ type, key, name, baseVersion }: StoredCollectionRef, item: RowKey, row: string): void {
    const place: StoredItemRef = { kind: "row", type, key, name, item };
    this.checked.rows += 1;
    const definition = this.#definitions.get(type);
    // The missing type has already been reported for the row's object.
    if (definition === undefined) return;
    if (!Object.hasOwn(definition.collections ?? {}, name)) {
      this.#missingCollection(place, definition);
      return;
    }
    const from = versionOfRow(row, baseVersion);
    const isOlder = from < definition.version;
    if (from === definition.version) return;
    if (isOlder && !hasCollectionMigration(definition, name)) {
      const isMixed = this.#firstVersions.getOrInsert(`${type} ${name}`, from) !== from;
      if (isMixed && definition.migrate !== undefined) this.#warn(place, "unconverted");
      return;
    }
    if (isOlder) this.migrated.rows += 1;
    const run = (bytes: Uint8Array, of: number, version: number) => {
      const { value, isMadeUp } = migrateRow({ ...definition, version }, name, { key: item, bytes, from: of });
      return { value: decodeValue(value), isMadeUp };
    };
    const [bytes, to] = [bytesOfRow(valueOfRow(row)), definition.version];
    const convert: Convert<unknown> = (old, of, version) =>
      run(encodeWith(old, "row", EXACT_ENCODING), of, version).value;
    this.#migrate(place, { old: decodeValue(bytes), from, to }, () => run(bytes, from, to), convert);
  }

  task(task: Task): void {
    this.checked.work += 1;
    // An expiry runs no code.
    if (task.kind === TaskKind.Expiry) return;
    const place = placeOf(task);
    const definition = this.#definitions.get(task.type);
    const newer = taskTooNewReason({ definitions: this.#definitions }, task, undefined);
    if (newer !== undefined) this.findings.add(place, { cause: "newer", error: newer });
    else if (task.kind === TaskKind.Effect) this.#effect(place, task, definition);
    else {
      const methods = this.#methods.get(task.type);
      const method = (task.kind === TaskKind.Result ? methods?.results : methods?.named)?.get(task.name);
      if (method !== undefined) this.#try(place, "arguments", () => decodeAndCheckArguments(task, method));
      else if (!isDiscardableEffectResult(task, definition)) this.#missing(place, qualifiedMethodName(task));
    }
    if (task.kind === TaskKind.Ask) this.#reply(task);
  }

  /**
   * Checks the command that will receive the reply to an ask (a message that expects a reply). The reply does not exist
   * yet, but the ask names its command.
   */
  #reply({ asker: { type, key }, label: name }: Ask): void {
    if (this.#methods.get(type)?.named.has(name) !== true)
      this.#missing({ kind: "reply", type, key, name }, `${type}.${name}`);
  }

  /**
   * Checks a stored effect. Arguments that fail the new schemas are only a warning, because a host would still run the
   * effect. Hosts validate the arguments only once, when a command calls `start`, and store what the schemas return.
   */
  #effect(place: StoredItemRef, task: EffectTask, definition: ObjectDefinition | undefined): void {
    const { effects = {} } = definition ?? {};
    const what = `effect ${task.type}.${place.name}`;
    if (!Object.hasOwn(effects, place.name)) {
      this.#missing(place, what);
      return;
    }
    const schemas = effects[place.name]?.args;
    if (schemas === undefined) return;
    const args = decodeValue(task.args) as unknown[];
    this.current = place;
    try {
      checkArguments(args, schemas, what);
    } catch (error) {
      const problem = problemOf("arguments", error);
      this.findings.add(place, { ...problem, isWarning: true, error: `${problem.error}; run gets them as they are` });
    }
  }

  #missing(place: StoredItemRef, what: string): void {
    this.findings.add(place, { cause: "missing", error: `the module has no ${what}` });
  }

  #try<T>(place: StoredItemRef, cause: StoredItemProblemCause, run: () => T): T | undefined {
    this.current = place;
    try {
      return run();
    } catch (error) {
      return void this.findings.add(place, problemOf(error instanceof RenamedField ? "moved" : cause, error));
    }
  }
}

function checkSize(type: string, state: PlainObjectOrArray): void {
  const error = stateTooLargeReason(type, encodeWith(state, "state", EXACT_ENCODING).length);
  if (error !== undefined) throw new Mistake(error);
}

/**
 * True if the migration loses data: a non-empty field or array item of `old` is empty in `next`, or is gone without a
 * new field that could have taken its value.
 */
function drops(old: unknown, next: unknown): boolean {
  if (Array.isArray(old) && Array.isArray(next)) return old.some((item, at) => drops(item, next[at]));
  if (!isPlain(old) || !isPlain(next)) return isFilled(old) && !isFilled(next);
  const onlyIn = (one: PlainObject, other: PlainObject): number =>
    Object.keys(one).filter((name) => isFilled(one[name]) && !Object.hasOwn(other, name)).length;
  if (onlyIn(old, next) > onlyIn(next, old)) return true;
  return Object.keys(old).some((name) => Object.hasOwn(next, name) && drops(old[name], next[name]));
}

/**
 * True unless the value is empty. For example, a `migrate` that computes `old.name ?? ""` produces the empty value ""
 * if `old` has no field `name`.
 */
function isFilled(value: unknown): boolean {
  if (Array.isArray(value) || isPlain(value)) return Object.keys(value).length > 0;
  return Boolean(value) && Object(value).size !== 0;
}

function placeOf(task: Task): StoredItemRef {
  const { type, key, kind } = task;
  if (isEffectOrResult(task)) return { kind: KINDS[kind], type, key, name: effectNameOfTask(task), item: task.label };
  return { kind: KINDS[kind], type, key, name: task.name, ...(task.kind === TaskKind.Timer && { item: task.label }) };
}

function problemOf(cause: StoredItemProblemCause, error: unknown): StoredItemProblem {
  if (error instanceof WrongArguments && "cause" in error) {
    const inner = problemOf(cause, error.cause);
    return { ...inner, error: `${error.message}: ${inner.error}` };
  }
  if (
    error instanceof WrongArguments ||
    error instanceof Mistake ||
    error instanceof MalformedError ||
    isOpError(error)
  ) {
    return { cause, error: drumlineErrorMessageOf(error) };
  }
  const { text, stack } = thrownTextAndStack(error);
  const at = stack.split("\n").find((frame) => /:\d+\)?$/.test(frame) && !frame.includes("node:"));
  return { cause, error: text, ...(at !== undefined && { at }) };
}
