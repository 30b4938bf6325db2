/**
 * Runs the application's code: commands, queries, alarms, `authorize` and `migrate`. States stay as they are, because a
 * command works on a draft and returns its changes. No exception of the application leaves this file.
 */
import { MalformedError } from "../../shared/codec/bytes.js";
import type { Env } from "../../shared/env/env.js";
import { errorText, isOpError, OpError } from "../../shared/errors.js";
import { LIMITS } from "../../shared/limits.js";
import { checkKey, checkState, invalid, isObjectDefinition, type ObjectDefinition, Refusal } from "./define.js";
import { Draft } from "./draft.js";
import type { ObjectMachine } from "./machine.js";
import { type Answer, AnswerKind } from "./outcome.js";
import { type ArgumentSchema, checkArguments, WrongArguments } from "./schemas.js";
import type { Stored } from "./snapshot.js";
import { ALARM, bytesOf, type Message } from "./tasks.js";
import { decodeValue, encodeValue, type Tree, ValueWriter } from "./value.js";
import type { Watchdog } from "./watchdog.js";

const NOTHING = new Uint8Array(0);
/** Length of the text of a failure. */
const ERROR_CHARS_MAX = 1000;
/** The last time that a Date can hold. */
const TIME_MAX_MS = 8.64e15;

export interface Method {
  readonly definition: ObjectDefinition;
  /** Type and name, for messages. */
  readonly what: string;
  readonly run: (...args: never[]) => unknown;
  readonly kind: "command" | "query" | "alarm";
  readonly schemas: readonly ArgumentSchema[] | undefined;
}

export interface Invocation {
  readonly key: string;
  readonly args: Uint8Array;
  readonly caller?: string | undefined;
}

/** The object on which a method runs, and its shard. */
export interface Subject {
  readonly machine: Pick<ObjectMachine, "definitions" | "outbox">;
  readonly now: number;
  /** May throw, because `initial` and `migrate` are the application's. */
  state(definition: ObjectDefinition): Tree;
}

/** The answer of one run, and its effects. */
export interface Ran {
  answer: Answer;
  /** Undefined if nothing changed. */
  changes: Uint8Array | undefined;
  removed: boolean;
  /** `null` clears the alarm, `undefined` leaves it. */
  alarmMs: number | null | undefined;
  sent: Message[] | undefined;
  sentBytes: number;
}

export interface ApplicationOptions {
  /** Tells callers the text of the application's exceptions. For development. Default false. */
  readonly showErrors?: boolean;
  readonly watchdog?: Pick<Watchdog, "begin" | "end" | "close" | "hasHung"> | undefined;
}

/** An error of a call whose text may be shown to the caller, because the application did not write it. */
class Mistake extends Error {}

const NO_ANSWER: Answer = { kind: AnswerKind.Returned, code: "", value: NOTHING };

export class Application {
  readonly #env: Pick<Env, "random" | "logger">;
  readonly #options: ApplicationOptions;
  readonly #writer = new ValueWriter();
  readonly #methods = new Map<ObjectDefinition, ReadonlyMap<string, Method>>();

  constructor(env: Pick<Env, "random" | "logger">, options: ApplicationOptions) {
    this.#env = env;
    this.#options = options;
  }

  /** The methods of a type by name, with its alarm under `ALARM`. */
  methods(definition: ObjectDefinition): ReadonlyMap<string, Method> {
    let methods = this.#methods.get(definition);
    if (methods === undefined) {
      methods = methodsOf(definition);
      this.#methods.set(definition, methods);
    }
    return methods;
  }

  /** True if the method ended the previous process of this host. */
  hasHung({ what }: Method): boolean {
    return this.#options.watchdog?.hasHung(what) === true;
  }

  /** Throws DL_ERR_NOT_AUTHORIZED, or DL_ERR_COMMAND_FAILED if `authorize` throws. */
  authorize(definition: ObjectDefinition, caller: string | undefined, key: string, name: string): void {
    if (definition.authorize === undefined) return;
    const what = `${definition.name}.authorize`;
    this.#options.watchdog?.begin(what);
    try {
      if (atOnce(definition.authorize(caller, key, name), what) === true) return;
    } catch (error) {
      if (!(error instanceof Refusal)) throw new OpError("DL_ERR_COMMAND_FAILED", this.#failed(error, what, key).code);
    } finally {
      this.#options.watchdog?.end();
    }
    const who = caller ?? "callers without a name";
    throw new OpError("DL_ERR_NOT_AUTHORIZED", `${what} refuses ${name} of ${JSON.stringify(key)} to ${who}`);
  }

  run(method: Method, { key, args, caller }: Invocation, subject: Subject): Ran {
    const { what, kind } = method;
    const ran = answered(NO_ANSWER);
    let draft: Draft | undefined;
    this.#options.watchdog?.begin(what);
    try {
      const given = argumentsOf(args, method);
      draft = new Draft(subject.state(method.definition), kind !== "query");
      const seen = { state: draft.state, key, now: subject.now, caller };
      const context = kind === "query" ? seen : commandContext(seen, { method, subject, draft, ran });
      const value = atOnce(Reflect.apply(method.run, undefined, [context, ...given]), what);
      ran.answer = {
        kind: AnswerKind.Returned,
        code: "",
        value: encoded(value, `the answer of ${what}`, this.#writer),
      };
      ran.changes = draft.changes(this.#writer.begin(`the state after ${what}`));
      return ran;
    } catch (error) {
      draft?.close();
      return answered(this.#failed(error, what, key));
    } finally {
      this.#options.watchdog?.end();
    }
  }

  #failed(error: unknown, what: string, key: string): Answer {
    if (error instanceof Refusal) {
      try {
        const value = encoded(error.data, `the data of refusal ${error.code}`, this.#writer);
        return { kind: AnswerKind.Refused, code: error.code, value };
      } catch (cause) {
        return this.#failed(cause, what, key);
      }
    }
    if (error instanceof WrongArguments) return failure(error.message, AnswerKind.WrongArguments);
    if (error instanceof Mistake || error instanceof MalformedError || isOpError(error))
      return failure(errorText(error));
    const errorId = this.#env.random.hex(4);
    this.#env.logger.error({ errorId, method: what, key, err: error }, "a command or query failed");
    return failure(`${what}, ${errorId}${this.#options.showErrors === true ? `: ${textOf(error)}` : ""}`);
  }
}

export function failure(text: string, kind: number = AnswerKind.Failed): Answer {
  return { kind, code: text.slice(0, ERROR_CHARS_MAX).toWellFormed(), value: NOTHING };
}

function answered(answer: Answer): Ran {
  return { answer, changes: undefined, removed: false, alarmMs: undefined, sent: undefined, sentBytes: 0 };
}

function methodsOf(definition: ObjectDefinition): ReadonlyMap<string, Method> {
  const { commands, queries, alarm, args } = definition;
  const methods = new Map<string, Method>();
  const add = (kind: Method["kind"], name: string, run: Method["run"]): void => {
    const schemas = Object.hasOwn(args, name) ? args[name] : undefined;
    methods.set(name, { definition, what: `${definition.name}.${name || kind}`, run, kind, schemas });
  };
  for (const [name, run] of Object.entries(commands)) add("command", name, run);
  for (const [name, run] of Object.entries(queries)) add("query", name, run);
  if (alarm !== undefined) add("alarm", ALARM, alarm);
  return methods;
}

interface Running {
  readonly method: Method;
  readonly subject: Subject;
  readonly draft: Draft;
  readonly ran: Ran;
}

function commandContext({ state, key, now, caller }: Record<string, unknown>, running: Running): object {
  const { method, subject, draft, ran } = running;
  const remove = (): void => {
    draft.checkWrite();
    ran.removed = true;
  };
  const wakeAt = (timeMs: unknown): void => {
    draft.checkWrite();
    ran.alarmMs = alarmOf(timeMs, method.definition);
  };
  const send = (...given: unknown[]): void => {
    draft.checkWrite();
    const message = messageOf(given, subject.machine);
    const bytes = ran.sentBytes + bytesOf(message);
    if (bytes > LIMITS.objectSentBytesMax) {
      throw new Mistake(`${method.what} sends more than ${LIMITS.objectSentBytesMax} bytes: send the rest later`);
    }
    ran.sentBytes = bytes;
    ran.sent ??= [];
    ran.sent.push(message);
  };
  return { state, key, now, caller, remove, wakeAt, send };
}

/** Checks the time of an alarm. Throws DL_ERR_INVALID_ARGUMENT. */
export function alarmOf(timeMs: unknown, { name, alarm }: ObjectDefinition): number | null {
  if (timeMs === undefined) return null;
  if (alarm === undefined) throw invalid(`wakeAt needs a function alarm in the definition of ${name}`);
  if (typeof timeMs === "number" && timeMs <= TIME_MAX_MS) return Math.max(0, Math.ceil(timeMs));
  throw invalid(`the time of wakeAt is ${textOf(timeMs)}, expected a number of milliseconds since 1970, or undefined`);
}

/** Checks all that can be known here, because nobody gets the answer of a message. */
function messageOf([target, key, name, ...args]: readonly unknown[], machine: Subject["machine"]): Message {
  if (!isObjectDefinition(target)) throw new Mistake("the first argument of send is no definition of an object");
  const type = target.name;
  if (!machine.definitions.has(type)) throw new Mistake(`send: the app has no object "${type}": export its definition`);
  checkKey(key);
  if (typeof name !== "string" || !Object.hasOwn(target.commands, name)) {
    const names = Object.keys(target.commands).join(", ");
    throw new Mistake(`send: "${type}" has no command "${textOf(name)}", expected one of ${names}`);
  }
  if (machine.outbox.bytes > LIMITS.objectMessagesBytesMax) {
    throw new Mistake("send: too many messages of this shard wait for delivery; see drumline object status");
  }
  const schemas = Object.hasOwn(target.args, name) ? target.args[name] : undefined;
  if (schemas !== undefined) checkArguments(args, schemas, `send to ${type}.${name}`);
  return { type, key, name, args: encoded(args, `the arguments of ${type}.${name}`, new ValueWriter()) };
}

function argumentsOf(bytes: Uint8Array, { what, kind, schemas }: Method): readonly unknown[] {
  const args = kind === "alarm" ? [] : decodeValue(bytes);
  if (!Array.isArray(args)) throw new WrongArguments(`the arguments of ${what} are no array`);
  return schemas === undefined ? args : checkArguments(args, schemas, what);
}

function atOnce(value: unknown, what: string): unknown {
  if (!(value instanceof Promise)) return value;
  // An unhandled rejection of this promise would end the process.
  value.catch(() => {});
  throw new Mistake(`${what} returned a promise, but commands and queries run at once`);
}

function encoded(value: unknown, what: string, writer: ValueWriter): Uint8Array {
  const bytes = writer.begin(what).value(value).take();
  if (bytes.length <= LIMITS.objectCallBytesMax) return bytes;
  throw new Mistake(`${what} has ${bytes.length} bytes, at most ${LIMITS.objectCallBytesMax}`);
}

/** `String` throws for some values that an application may throw, such as objects without a prototype. */
function textOf(thrown: unknown): string {
  try {
    return String(thrown);
  } catch {
    return "a value without a text";
  }
}

/** Returns an error text if a newer version wrote the state, because older code must never run on it. */
export function tooNew(stored: Stored | undefined, { name, version }: ObjectDefinition): string | undefined {
  if (stored === undefined || stored.version <= version) return undefined;
  return `version ${stored.version} wrote ${name} ${JSON.stringify(stored.key)}, and this host has version ${version}`;
}

/** The state of an object in the form of the definition's version. For `Subject.state`. */
export function stateOf(stored: Stored | undefined, definition: ObjectDefinition): Tree {
  const { name, version, initial, migrate } = definition;
  if (stored === undefined) return checkState(initial(), `${name}: the initial state`);
  if (stored.version === version || migrate === undefined) return stored.state;
  const copy = decodeValue(encodeValue(stored.state, "state"));
  const migrated = atOnce(Reflect.apply(migrate, undefined, [copy, stored.version]), `${name}.migrate`);
  return checkState(migrated, `${name}: the migrated state`);
}
