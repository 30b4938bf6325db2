/**
 * Describes methods, their arguments, and the result of a run. A method is a function that belongs to an object
 * definition and runs on an object.
 */
import type { Collection } from "../../../shared/objects/collection.js";
import { type ObjectDefinition, Refusal } from "../../../shared/objects/define.js";
import type { EffectError, Reply } from "../../../shared/objects/definition.js";
import type { EffectCallMessage } from "../../../shared/objects/message.js";
import type { RowKey } from "../../../shared/objects/order.js";
import { type ArgumentSchema, checkArguments, WrongArguments } from "../../../shared/objects/schemas.js";
import { decodeValue, isPlain, type PlainObjectOrArray } from "../../../shared/objects/value.js";
import type { RowsDraft } from "../drafts/rows-draft.js";
import type { ObjectIndexValues } from "../state/formats/data-changes.js";
import type { Answer } from "../state/formats/outcome.js";
import type { TaskProvenance } from "../state/formats/provenance.js";
import type { StoredObject } from "../state/formats/stored-object.js";
import {
  ALARM_TASK_NAME,
  type Effect,
  type EffectOrAskResult,
  EffectOrAskResultKind,
  type Envelope,
  TaskKind,
} from "../state/formats/task.js";
import type { TaskChange } from "../state/formats/task-changes.js";
import type { BaseObjectMachine } from "../state/machine.js";
import type { Task } from "../state/stores/task-store.js";
import { findInitialLoss } from "./initial-loss.js";

/**
 * A function that belongs to an object definition and runs on an object: a command, a query, the alarm, or the handler
 * of an effect's result.
 */
export interface Method {
  readonly definition: ObjectDefinition;
  readonly type: string;
  readonly name: string;
  /** "type.method", for log and error messages. */
  readonly what: string;
  /** Describes the method's answer, for error messages. Built once, because every run needs it. */
  readonly ofAnswer: string;
  /** Describes the method's resulting state, for error messages. Built once, like `ofAnswer`. */
  readonly ofState: string;
  readonly run: (...args: never[]) => unknown;
  readonly kind: "command" | "query" | "alarm" | "result";
  /** True for the built-in command `Methods.store`. */
  readonly isStore: boolean;
  /** If true, only the application's own messages, timers and effects may run the method. */
  readonly isInternal: boolean;
  readonly schemas: readonly ArgumentSchema[] | undefined;
  /** If the type's initial state cannot be stored whole, the error text with which the method fails. */
  readonly initialLoss: string | undefined;
}

/** The reason why a method runs: either a call or a task. A call has no `kind`, and a task has no `caller`. */
export type MethodTrigger =
  | (Pick<EffectCallMessage, "key" | "args" | "from"> & {
      readonly kind?: undefined;
      readonly caller?: string | undefined;
    })
  | (Task & { readonly caller?: undefined });

/** The object on which a method runs, and its shard. */
export interface MethodTarget {
  readonly machine: Pick<BaseObjectMachine, "level" | "definitions" | "shapes" | "counts" | "keys" | "find">;
  readonly now: number;
  /**
   * The object as it is stored. Consecutive commands on one object can share one outcome, and `stored` is the object
   * before any of those commands has run.
   */
  readonly stored?: StoredObject | undefined;
  /** The time at which the object has expired. It is set while the overdue timers of the expired object run. */
  readonly expiredMs?: number | undefined;
  /** Returns the object's state. May throw, because it can run the application's `initial` or `migrate`. */
  state(definition: ObjectDefinition): PlainObjectOrArray;
  /** True if the result of `state` comes from `initial` or `migrate`, and no command has stored it yet. */
  isStateUnstored?(): boolean;
  /** True if the object does not exist, and `initial` makes up a part of its state. */
  isInitialMadeUp?(definition: ObjectDefinition): boolean;
  /** Returns the object's rows, after discarding the uncommitted changes of an earlier run. */
  rows(): RowsDraft;
  /**
   * Returns the reason why the memory budget does not let the run start `effect`, or undefined if it does. `bytes` is
   * the total size of the effects that this run has started, including `effect`.
   */
  startBlockReason?(effect: Effect, bytes: number, isTask: boolean): string | undefined;
}

/** The answer of one run, and all that it has changed. */
export interface MethodRunResult {
  answer: Answer;
  /** The encoded changes of the state, or undefined if it has not changed. */
  changes: Uint8Array | undefined;
  /** The size of the run's changes to collection rows; 0 if there are none to write. */
  rowBytes: number;
  /** The index values of the resulting state, if that state is written and its type has indexes. */
  indexed: ObjectIndexValues | undefined;
  removed: boolean;
  /** `null` clears the alarm, and `undefined` leaves the alarm unchanged. */
  alarmMs: number | null | undefined;
  alarmProvenance: TaskProvenance | undefined;
  sent: Envelope[] | undefined;
  /** The size of the run's messages, timers and effects. */
  sentBytes: number;
  /** The size of the run's effects alone. */
  startedBytes: number;
  taskChanges: TaskChange[] | undefined;
  /**
   * True if the run has set a timer or an expiry, started an effect or sent an ask (a message that expects a reply). In
   * each case, a task will later come back to the object.
   */
  isAwaited: boolean;
}

/** The methods of one type. */
export interface Methods {
  /** Commands and queries by name, and the alarm under `ALARM_TASK_NAME`. */
  readonly named: ReadonlyMap<string, Method>;
  /**
   * The `done` and `failed` handlers of the type's effects, by task name, such as "charge.done". Calls cannot reach
   * these handlers.
   */
  readonly results: ReadonlyMap<string, Method>;
  /** The command that stores made-up values (made-up-store.ts). Its arguments name rows, as [collection, key]. */
  readonly store: Method;
}

export function methodsOf(definition: ObjectDefinition): Methods {
  const { name: type, commands, queries, alarm, args, effects = {}, internal = [] } = definition;
  const initialLoss = findInitialLoss(definition);
  const named = new Map<string, Method>();
  const results = new Map<string, Method>();
  const methodOf = (kind: Method["kind"], name: string, run: Method["run"]): Method => {
    const schemas = kind !== "result" && Object.hasOwn(args, name) ? args[name] : undefined;
    const [isInternal, isStore] = [internal.includes(name), run === readRows];
    const what = `${type}.${name || kind}`;
    const [ofAnswer, ofState] = [`the answer of ${what}`, `after ${what}, state`];
    return { definition, type, name, what, ofAnswer, ofState, run, kind, isInternal, isStore, schemas, initialLoss };
  };
  const add = (kind: Method["kind"], name: string, run: Method["run"] | undefined): void => {
    if (run !== undefined) (kind === "result" ? results : named).set(name, methodOf(kind, name, run));
  };
  for (const [name, run] of Object.entries(commands)) add("command", name, run);
  for (const [name, run] of Object.entries(queries)) add("query", name, run);
  add("alarm", ALARM_TASK_NAME, alarm);
  for (const [name, { done, failed }] of Object.entries(effects)) {
    add("result", `${name}.done`, done);
    add("result", `${name}.failed`, failed);
  }
  return { named, results, store: { ...methodOf("command", "migrate", readRows), schemas: undefined } };
}

function readRows({ collections }: { collections: Record<string, Collection> }, ...rows: [string, RowKey][]): void {
  for (const [name, key] of rows) collections[name]?.get(key);
}

/** The names of the commands and queries that callers may use. */
export function publicMethodNames({ commands, queries, internal = [] }: ObjectDefinition): string[] {
  return Object.keys({ ...commands, ...queries }).filter((name) => !internal.includes(name));
}

/**
 * Returns `context.from` for a task: the type version under which the task was stored. A task that was stored
 * below feature level 4 may have no version, so the version of the task's object is used instead.
 */
export function storedVersionOfTask({ provenance }: Task, stored: StoredObject | undefined, current: number): number {
  return (provenance ?? stored)?.version || current;
}

/**
 * Decodes and validates the arguments that a method gets after its context. Throws WrongArguments or MalformedError.
 */
export function decodeAndCheckArguments(
  invocation: MethodTrigger,
  { what, kind, schemas }: Method,
): readonly unknown[] {
  let args = kind === "alarm" ? [] : decodeValue(invocation.args);
  if (!Array.isArray(args)) throw new WrongArguments(`the arguments of ${what} must be an array`);
  if (invocation.kind === TaskKind.Result) return [resultOf(invocation.completion), ...args];
  if (invocation.kind === TaskKind.Reply) args = [replyOf(invocation.completion), { key: invocation.label, args }];
  return schemas === undefined ? (args as unknown[]) : checkArguments(args as unknown[], schemas, what);
}

function replyOf({ kind, code, value: bytes }: EffectOrAskResult): Reply {
  const value = decodeValue(bytes);
  return kind === EffectOrAskResultKind.Returned ? { value } : { refusal: code, data: isPlain(value) ? value : {} };
}

/** The second argument of `done` or `failed`. */
function resultOf({ kind, code, value: bytes }: EffectOrAskResult): unknown {
  const value = decodeValue(bytes);
  if (kind === EffectOrAskResultKind.Returned) return value;
  const error: EffectError =
    kind === EffectOrAskResultKind.Refused
      ? Object.assign(new Refusal(code, isPlain(value) ? value : {}), { outcome: "rejected" as const })
      : Object.assign(new Error(String(value)), { outcome: "unknown" as const, code, data: {} });
  return error;
}
