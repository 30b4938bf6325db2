/**
 * Tries one stored object, row or task with the definitions of a module. No command and no effect runs.
 *
 * Invariant: every verdict comes from the function that a host calls at that point.
 */
import { MalformedError } from "../../../shared/codec/bytes.js";
import { isOpError } from "../../../shared/errors.js";
import type { ObjectDefinition } from "../../../shared/objects/define.js";
import type { RowKey } from "../../../shared/objects/order.js";
import { checkArguments, WrongArguments } from "../../../shared/objects/schemas.js";
import { decodeValue, EXACT, encodeWith, type Tree } from "../../../shared/objects/value.js";
import { FEATURE_LEVEL } from "../../../shared/types/features.js";
import { indexValueOf, stateOf } from "../run/application.js";
import { isUnwantedResult, stateTooLarge } from "../run/command-batch.js";
import { detailsOf, reasonOf } from "../run/failures.js";
import { newerReason, tooNew } from "../run/gate.js";
import { argumentsOf, type Methods, methodsOf } from "../run/method.js";
import { hasMigrate, migratedRow } from "../run/row-migration.js";
import { Mistake } from "../state/draft-part.js";
import { bytesOfRow, type Stored, valueOfRow, versionOfRow } from "../state/stored-object.js";
import { type Ask, effectOf, isOfEffect, TaskKind } from "../state/task.js";
import { type EffectTask, methodOf, type Task } from "../state/task-store.js";
import { type Cause, Findings, type Place, type Problem } from "./findings.js";

/** A collection of one object. */
export interface RowOwner extends Pick<Place, "type" | "key" | "name"> {
  /** The version of the rows that have none of their own. */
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

export class DataChecks {
  readonly findings = new Findings();
  readonly checked = { objects: 0, rows: 0, work: 0 };
  /** Those of them for which a `migrate` was called. */
  readonly migrated = { objects: 0, rows: 0 };
  /** The thing for which code of the application was last called. */
  current: Place | undefined;
  readonly #definitions: ReadonlyMap<string, ObjectDefinition>;
  readonly #methods: ReadonlyMap<string, Methods>;

  constructor(definitions: ReadonlyMap<string, ObjectDefinition>) {
    this.#definitions = definitions;
    this.#methods = new Map([...definitions].map(([type, definition]) => [type, methodsOf(definition)]));
  }

  object(stored: Stored): void {
    const { type, key } = stored;
    const place: Place = { kind: "object", type, key, name: "" };
    this.checked.objects += 1;
    const definition = this.#definitions.get(type);
    const state = definition && this.#state(place, stored, definition);
    if (definition === undefined) this.#missing(place, `type ${type}`);
    if (definition === undefined || state === undefined) return;
    for (const name of Object.keys(definition.indexes ?? {})) {
      this.#try({ ...place, name }, "index", () => indexValueOf(definition, name, state));
    }
  }

  #state(place: Place, stored: Stored, definition: ObjectDefinition): Tree | undefined {
    const newer = tooNew("command", stored, definition);
    if (newer !== undefined) return void this.findings.add(place, { cause: "newer", error: newer });
    if (stored.version < definition.version && definition.migrate !== undefined) this.migrated.objects += 1;
    return this.#try(place, "migrate", () => {
      const state = stateOf(stored, definition, FEATURE_LEVEL);
      const error =
        state === stored.state ? undefined : stateTooLarge(stored.type, encodeWith(state, "state", EXACT).length);
      if (error !== undefined) throw new Mistake(error);
      return state;
    });
  }

  row({ type, key, name, baseVersion }: RowOwner, item: RowKey, row: string): void {
    const place: Place = { kind: "row", type, key, name, item };
    this.checked.rows += 1;
    const definition = this.#definitions.get(type);
    // The finding of its object says it.
    if (definition === undefined) return;
    if (!Object.hasOwn(definition.collections ?? {}, name)) {
      const error = `the module has no collection ${type}.${name}, so its rows stay stored but cannot be read`;
      this.findings.add(place, { cause: "missing", isWarning: true, error });
      return;
    }
    const from = versionOfRow(row, baseVersion);
    const isNewer = from > definition.version;
    if (!isNewer && (from === definition.version || !hasMigrate(definition, name))) return;
    if (!isNewer) this.migrated.rows += 1;
    const value = decodeValue(bytesOfRow(valueOfRow(row)));
    this.#try(place, isNewer ? "newer" : "migrate", () => migratedRow(definition, name, { key: item, value, from }));
  }

  task(task: Task): void {
    this.checked.work += 1;
    // An expiry runs no code.
    if (task.kind === TaskKind.Expiry) return;
    const place = placeOf(task);
    const definition = this.#definitions.get(task.type);
    const newer = newerReason({ definitions: this.#definitions }, task, undefined);
    if (newer !== undefined) this.findings.add(place, { cause: "newer", error: newer });
    else if (task.kind === TaskKind.Effect) this.#effect(place, task, definition);
    else {
      const methods = this.#methods.get(task.type);
      const method = (task.kind === TaskKind.Result ? methods?.results : methods?.named)?.get(task.name);
      if (method !== undefined) this.#try(place, "arguments", () => argumentsOf(task, method));
      else if (!isUnwantedResult(task, definition)) this.#missing(place, methodOf(task));
    }
    if (task.kind === TaskKind.Ask) this.#reply(task);
  }

  /** The reply does not exist yet, but its command is named already. */
  #reply({ asker: { type, key }, label: name }: Ask): void {
    if (this.#methods.get(type)?.named.has(name) !== true)
      this.#missing({ kind: "reply", type, key, name }, `${type}.${name}`);
  }

  /** Hosts check the arguments of an effect only in `start`, and store what the schemas return. */
  #effect(place: Place, task: EffectTask, definition: ObjectDefinition | undefined): void {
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

  #missing(place: Place, what: string): void {
    this.findings.add(place, { cause: "missing", error: `the module has no ${what}` });
  }

  #try<T>(place: Place, cause: Cause, run: () => T): T | undefined {
    this.current = place;
    try {
      return run();
    } catch (error) {
      return void this.findings.add(place, problemOf(cause, error));
    }
  }
}

function placeOf(task: Task): Place {
  const { type, key, kind } = task;
  if (isOfEffect(task)) return { kind: KINDS[kind], type, key, name: effectOf(task), item: task.label };
  return { kind: KINDS[kind], type, key, name: task.name, ...(task.kind === TaskKind.Timer && { item: task.label }) };
}

function problemOf(cause: Cause, error: unknown): Problem {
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
    return { cause, error: reasonOf(error) };
  }
  const { text, stack } = detailsOf(error);
  const at = stack.split("\n").find((frame) => /:\d+\)?$/.test(frame) && !frame.includes("node:"));
  return { cause, error: text, ...(at !== undefined && { at }) };
}
