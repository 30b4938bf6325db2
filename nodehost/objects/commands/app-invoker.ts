/**
 * Runs the application's code: commands, queries, alarms, indexes, `authorize` and `migrate`. Nothing here modifies a
 * stored state, because a command works on a draft and returns its changes. No exception of the application leaves this
 * file.
 */

import { MalformedError } from "../../../shared/codec/bytes.js";
import { EMPTY_LIST, pushOrCreate } from "../../../shared/collections/lazy-list.js";
import type { Env } from "../../../shared/env/env.js";
import type { ErrorHandler } from "../../../shared/env/error-tracker.js";
import { isDefaultLogger } from "../../../shared/env/fallback-logger.js";
import { isOpError, OpError } from "../../../shared/errors.js";
import { isError } from "../../../shared/kinds.js";
import { LIMITS } from "../../../shared/limits.js";
import { isRefusal, type ObjectDefinition, type Refusal } from "../../../shared/objects/define.js";
import type { FollowedCollection } from "../../../shared/objects/follow.js";
import { decodeRowKey, encodeIndexValue } from "../../../shared/objects/order.js";
import { WrongArguments } from "../../../shared/objects/schemas.js";
import { type PlainObjectOrArray, ValueWriter } from "../../../shared/objects/value.js";
import { formatPropertyPath } from "../../../shared/objects/value-kinds.js";
import { SlowCallLogger } from "../../../shared/scheduling/slow-calls.js";
import { errorLogFields } from "../../../shared/text/thrown.js";
import type { Watchdog } from "../crashes/watchdog.js";
import { Draft } from "../drafts/draft.js";
import { Mistake } from "../drafts/draft-node.js";
import type { RowsDraft } from "../drafts/rows-draft.js";
import {
  drumlineErrorMessageOf,
  ERROR_CHARS_MAX,
  FailureRecorder,
  thrownTextAndStack,
  thrownValueText,
} from "../method-runs/failure-recorder.js";
import { MethodWarnings } from "../method-runs/method-warnings.js";
import { requireSync } from "../method-runs/require-sync.js";
import { indexDeclarationOf } from "../releases/declarations.js";
import {
  hasDroppedRows,
  renamedCollectionReason,
  renamedTypeReason,
  suspectCollectionsOf,
} from "../releases/release.js";
import { migrateRow, type RowToMigrate } from "../releases/row-migration.js";
import { UnstoredValues } from "../releases/unstored-values.js";
import { VisibleStates } from "../releases/visible-states.js";
import { INDEX_FAILURE_MARKER, type IndexDeclaration, type ObjectIndexValues } from "../state/formats/data-changes.js";
import { type Answer, AnswerKind } from "../state/formats/outcome.js";
import type { ShardShapes } from "../state/formats/shapes.js";
import { applyChanges } from "../state/formats/state-changes.js";
import type { StoredObject } from "../state/formats/stored-object.js";
import { openCollectionsForRun } from "./collections.js";
import {
  createMethodContext,
  ENCODER_BYTES_MAX,
  encodeCallValue,
  encodeFinalStateChanges,
  type MethodRun,
  NO_CHANGES,
  takeBytesWithinLimit,
} from "./context.js";
import { FetchedRows } from "./fetched-rows.js";
import {
  decodeAndCheckArguments,
  type Method,
  type MethodRunResult,
  type Methods,
  type MethodTarget,
  type MethodTrigger,
  methodsOf,
} from "./method.js";

const NOTHING = new Uint8Array(0);
const EMPTY = {};
const NO_COLLECTIONS = Object.freeze({});

/** The settings of an `AppInvoker`: how it reports errors, and how it limits the application's code. */
export interface ApplicationOptions {
  /** Tells callers the text of the application's exceptions. For development. Default false. */
  readonly showErrors?: boolean;
  readonly watchdog?: Pick<Watchdog, "begin" | "end" | "close"> | undefined;
  /** The id of this host, which is recorded with each failure. */
  readonly hostId?: string;
  /** Whether replicas count runs per object key. Default false. */
  readonly countsKeys?: boolean;
  /** Receives the application's errors. It must not throw. */
  readonly onError?: ErrorHandler | undefined;
}

/**
 * The error for an `authorize` function that has thrown. The details are in a private field, so that they are never
 * passed on to the caller.
 */
export class AuthorizeFailure extends OpError {
  readonly #answer: Answer;

  constructor(answer: Answer) {
    super("DL_ERR_COMMAND_FAILED", answer.code);
    this.#answer = answer;
  }

  get answer(): Answer {
    return this.#answer;
  }
}

/** The answer of a task that has nothing to do. */
export const EMPTY_ANSWER: Answer = { kind: AnswerKind.Returned, code: "", value: NOTHING };

/** Runs the application's code on a host, such as commands, queries and `authorize`, and catches its exceptions. */
export class AppInvoker {
  readonly failures: FailureRecorder;
  readonly countsKeys: boolean;
  readonly random: Env["random"];
  readonly warnings: MethodWarnings;
  readonly slowCalls: SlowCallLogger;
  readonly unstored = new UnstoredValues();
  readonly #env: Pick<Env, "random" | "logger">;
  readonly #options: ApplicationOptions;
  readonly #writer = new ValueWriter(ENCODER_BYTES_MAX);
  readonly #methods = new Map<ObjectDefinition, Methods>();
  readonly #declarations = new Map<ObjectDefinition, IndexDeclaration>();

  constructor(env: Pick<Env, "random" | "logger">, options: ApplicationOptions) {
    this.#env = env;
    this.#options = options;
    this.random = env.random;
    this.warnings = new MethodWarnings(env.logger);
    this.slowCalls = new SlowCallLogger(env.logger);
    this.failures = new FailureRecorder(options.hostId ?? "", options.onError);
    this.countsKeys = options.countsKeys === true;
  }

  methods(definition: ObjectDefinition): Methods {
    let methods = this.#methods.get(definition);
    if (methods === undefined) {
      methods = methodsOf(definition);
      this.#methods.set(definition, methods);
    }
    return methods;
  }

  /**
   * Calls the type's `authorize`, and returns its verdict. A `Refusal` counts as false. Any other exception is returned
   * as `thrown`, to be passed to `authorizeFailure`. calls/authorizer.ts decides when to call this.
   */
  authorize(
    definition: ObjectDefinition,
    { caller, key, name }: { readonly caller?: string | undefined; readonly key: string; readonly name: string },
    context: { readonly state: PlainObjectOrArray },
  ): boolean | { readonly thrown: unknown } {
    if (definition.authorize === undefined) return true;
    const what = `${definition.name}.authorize`;
    this.#options.watchdog?.begin(what);
    try {
      return requireSync(definition.authorize(caller, key, name, context), what) === true;
    } catch (thrown) {
      return isRefusal(thrown) ? false : { thrown };
    } finally {
      this.#options.watchdog?.end();
    }
  }

  /** Logs an exception that `authorize` has thrown, and returns the error for the caller. */
  authorizeFailure({ name }: ObjectDefinition, key: string, thrown: unknown): AuthorizeFailure {
    return new AuthorizeFailure(this.failed(thrown, `${name}.authorize`, key, { logs: this.#logsCalls }));
  }

  /**
   * Runs a method on an object, and returns its answer and changes. `sendBlockReason` is asked when the method sends a
   * message. If the message cannot be sent right now, `sendBlockReason` returns the reason.
   */
  run(
    method: Method,
    invocation: MethodTrigger,
    subject: MethodTarget,
    sendBlockReason?: MethodRun["sendBlockReason"],
  ): MethodRunResult {
    const { key } = invocation;
    const { what, kind } = method;
    const { indexes, collections } = method.definition;
    const result = unchangedRunResult(EMPTY_ANSWER);
    let running: MethodRun | undefined;
    let state: PlainObjectOrArray | undefined;
    const inherited = inheritedKeys();
    this.#options.watchdog?.begin(what, invocation.kind !== undefined);
    try {
      const renamed = renamedTypeReason(subject.machine, method.type);
      if (renamed !== undefined) throw new Mistake(renamed);
      const given = decodeAndCheckArguments(invocation, method);
      if (method.initialLoss !== undefined) throw new Mistake(method.initialLoss);
      state = subject.state(method.definition);
      const draft = new Draft(state, kind !== "query");
      const rows = collections === undefined ? undefined : subject.rows();
      const { random } = this.#env;
      running = {
        method,
        invocation,
        subject,
        draft,
        rows,
        result,
        random,
        sendBlockReason,
        ids: undefined,
        atRemoval: undefined,
        hasEnded: false,
      };
      const fetched = rows === undefined || kind === "query" ? undefined : new FetchedRows(false);
      this.#invoke(running, given, fetched, inherited);
      if (!result.removed && fetched?.hasUnstoredEdit(result, this.#writer) === true)
        this.#checkEditsAreUsed(running, state, inherited);
      if (result.changes === undefined && hasMadeUpValue(method, subject, state)) result.changes = NO_CHANGES;
      result.rowBytes = rows?.bytes ?? 0;
      if (indexes !== undefined && mustStoreState(result)) {
        const next = result.changes === undefined ? state : applyChanges(state, result.changes);
        result.indexed = this.#indexedOf(method, key, next);
      }
      return result;
    } catch (error) {
      running?.draft.close();
      if (running !== undefined) running.hasEnded = true;
      restorePrototype(inherited);
      const options = { logs: invocation.kind !== undefined || this.#logsCalls };
      const answer = this.failed(error, what, key, options);
      if (answer.kind !== AnswerKind.Refused || state === undefined) return unchangedRunResult(answer);
      try {
        const { madeUpRows = [], rows } = running ?? {};
        if (!hasMadeUpValue(method, subject, state) && madeUpRows.length === 0) return unchangedRunResult(answer);
        // A refusal may reveal a made-up value, so the state and those rows are stored as the command has found them.
        rows?.rollBack();
        for (const row of madeUpRows) rows?.set(...row);
        const indexed = indexes && this.#indexedOf(method, key, state);
        return { ...unchangedRunResult(answer), changes: NO_CHANGES, rowBytes: rows?.bytes ?? 0, indexed };
      } catch (cause) {
        return unchangedRunResult(this.failed(cause, what, key, options));
      }
    } finally {
      this.#options.watchdog?.end();
    }
  }

  /** Calls the method, and encodes its answer and its changes of the state into `running.result`. */
  #invoke(
    running: MethodRun,
    given: readonly unknown[],
    fetched: FetchedRows | undefined,
    inherited: readonly string[],
  ): void {
    const { method, draft, rows, result } = running;
    const { what, kind } = method;
    const context = createMethodContext(
      running,
      rows === undefined ? NO_COLLECTIONS : collectionsIn(running, rows, fetched, this.unstored),
    );
    const value = requireSync(Reflect.apply(method.run, undefined, [context, ...given]), what);
    const writer = this.#writer.begin(method.ofAnswer, { exact: false, strict: false, draft });
    const bytesMax = kind === "query" ? LIMITS.objectQueryBytesMax : LIMITS.objectCallBytesMax;
    result.answer = { kind: AnswerKind.Returned, code: "", value: takeBytesWithinLimit(bytesMax, writer.value(value)) };
    draft.close();
    running.hasEnded = true;
    const polluted = restorePrototype(inherited);
    if (polluted !== undefined) throw new Mistake(`${what} has set ${polluted}: keep the keys of callers in a Map`);
    if (kind === "query") draft.checkUnchanged();
    else result.changes = encodeFinalStateChanges(context.state, running, this.#writer);
  }

  /** Runs a command again to watch it (fetched-rows.ts), and throws if it edits a row in vain. Nothing of that run is kept. */
  #checkEditsAreUsed(first: MethodRun, state: PlainObjectOrArray, inherited: readonly string[]): void {
    const { method, invocation, rows } = first;
    const [draft, result, fetched] = [new Draft(state, true), unchangedRunResult(EMPTY_ANSWER), new FetchedRows(true)];
    const running = { ...first, draft, result, ids: undefined, atRemoval: undefined, hasEnded: false };
    try {
      rows?.withoutCurrent(() =>
        this.#invoke(running, decodeAndCheckArguments(invocation, method), fetched, inherited),
      );
    } catch {
      // The command has met a difference between a proxy and a plain value, so its edits cannot be judged.
      return;
    } finally {
      draft.close();
      running.hasEnded = true;
    }
    const lost = fetched.findLostEdit(result);
    if (lost !== undefined)
      throw new Mistake(`${method.what} changes its copy of ${lost}, but never stores it: call set`);
  }

  /**
   * Computes the values of these indexes for a state outside of a command. A value that cannot be computed is returned
   * as `INDEX_FAILURE_MARKER` followed by the reason. With `reports`, the failure is also logged.
   */
  indexValues(
    definition: ObjectDefinition,
    {
      key,
      state,
      reports,
    }: { readonly key: string; readonly state: () => PlainObjectOrArray; readonly reports: boolean },
    names: readonly string[],
  ): string[] {
    const type = definition.name;
    const leftOut = (error: unknown, what: string): string => {
      const answer = this.failed(error, what, key, { logs: reports });
      if (reports) this.failures.track(answer, { kind: "index", type, key });
      return INDEX_FAILURE_MARKER + (answer.code || what);
    };
    this.#options.watchdog?.begin(`${type}.indexes`);
    try {
      const tree = state();
      return names.map((name) => {
        try {
          return indexValueOf(definition, name, tree);
        } catch (error) {
          return leftOut(error, `${type}.indexes.${name}`);
        }
      });
    } catch (error) {
      const value = leftOut(error, `${type}.migrate`);
      return names.map(() => value);
    } finally {
      this.#options.watchdog?.end();
    }
  }

  /** Returns the state that readers of the change feed get. Throws DL_ERR_COMMAND_FAILED. */
  feedStateOf(definition: ObjectDefinition, stored: StoredObject, shapes: ShardShapes): PlainObjectOrArray {
    const what = `${definition.name}.migrate`;
    this.#options.watchdog?.begin(what);
    try {
      return this.unstored.stateOf(stored, definition, shapes);
    } catch (error) {
      const { code } = this.failed(error, what, stored.key, { logs: this.#logsCalls });
      throw new OpError("DL_ERR_COMMAND_FAILED", `${definition.name} ${JSON.stringify(stored.key)}: ${code}`);
    } finally {
      this.#options.watchdog?.end();
    }
  }

  /**
   * Converts a row of an older version, using its collection's `migrate`. This is for `follow` and the change feed.
   * Throws DL_ERR_COMMAND_FAILED.
   */
  migratedRow(definition: ObjectDefinition, { key, collection }: FollowedCollection, row: RowToMigrate): Uint8Array {
    const what = `${definition.name}.${collection}.migrate`;
    this.#options.watchdog?.begin(what);
    try {
      const { value, isMadeUp } = migrateRow(definition, collection, row);
      if (isMadeUp)
        this.unstored.add({ type: definition.name, key, row: { collection, key: row.key, bytes: value.length } });
      return value;
    } catch (error) {
      throw new OpError("DL_ERR_COMMAND_FAILED", this.failed(error, what, key, { logs: this.#logsCalls }).code);
    } finally {
      this.#options.watchdog?.end();
    }
  }

  #indexedOf({ definition, isStore }: Method, key: string, state: PlainObjectOrArray): ObjectIndexValues {
    let known = this.#declarations.get(definition);
    if (known === undefined) {
      known = indexDeclarationOf(definition);
      this.#declarations.set(definition, known);
    }
    const { version, names, versions } = known;
    // A read must not fail because an index function throws. As after a scan, only `find` fails then.
    const values = isStore
      ? this.indexValues(definition, { key, state: () => state, reports: true }, names)
      : names.map((name) => indexValueOf(definition, name, state));
    return { version, names, versions, values };
  }

  /** Converts a value that the application has thrown into an answer. An exception is logged unless `logs` is false. */
  failed(error: unknown, what: string, key: string, { logs = true } = {}): Answer {
    try {
      return {
        error,
        ...(isRefusal(error) ? this.#refused(error, what, key) : this.#threw(error, what, key, logs)),
      };
    } catch {
      // Inspecting the thrown value has itself thrown, from a getter or a proxy.
      return {
        ...failedAnswer(`${what}, ${this.#logged(error, what, key, logs)}`),
        thrown: thrownTextAndStack(error),
        error,
      };
    }
  }

  /**
   * Whether to log the exceptions of calls. False if callers see the errors (`showErrors`) and no logger is configured.
   * The default logger would only print the error that the caller already gets.
   */
  get #logsCalls(): boolean {
    return this.#options.showErrors !== true || !isDefaultLogger(this.#env.logger);
  }

  #threw(error: unknown, what: string, key: string, logs: boolean): Answer {
    if (error instanceof WrongArguments) {
      const text = "cause" in error ? `${error.message}, ${this.#logged(error.cause, what, key, logs)}` : error.message;
      return {
        ...failedAnswer(text, AnswerKind.WrongArguments),
        ...("cause" in error && { thrown: thrownTextAndStack(error.cause), error: error.cause }),
      };
    }
    // A Drumline error, for example from a call that an effect has made. Its code and cause become the failure message.
    if (isOpError(error) && error.code !== "DL_ERR_INVALID_ARGUMENT")
      return { ...failedAnswer(drumlineErrorMessageOf(error)), thrown: thrownTextAndStack(error) };
    if (error instanceof Mistake || error instanceof MalformedError || isOpError(error))
      return failedAnswer(drumlineErrorMessageOf(error));
    const isClone = isError(error) && error.name === "DataCloneError";
    const hint = isClone ? "; the state and its parts are views: copy it with copyValue, not with structuredClone" : "";
    return {
      ...failedAnswer(`${what}, ${this.#logged(error, what, key, logs)}${hint}`),
      thrown: thrownTextAndStack(error),
    };
  }

  #refused(refusal: Refusal, what: string, key: string): Answer {
    try {
      const value = encodeCallValue(refusal.data, `the data of refusal ${refusal.code}`, this.#writer);
      return { kind: AnswerKind.Refused, code: refusal.code, value };
    } catch (cause) {
      return isRefusal(cause) ? this.#refused(cause, what, key) : this.failed(cause, what, key);
    }
  }

  /**
   * Logs an exception of the application, and returns what the caller may see: an error id, plus the exception's text
   * if `showErrors` is set.
   */
  #logged(error: unknown, what: string, key: string, logs = true): string {
    const errorId = this.#env.random.hex(4);
    if (logs)
      this.#env.logger.error({ errorId, method: what, key, ...errorLogFields(error) }, "a command or query failed");
    return this.#options.showErrors === true ? `${errorId}: ${thrownValueText(error)}` : errorId;
  }
}

/** Builds the answer of a failed run. The text is truncated to `ERROR_CHARS_MAX`. */
export function failedAnswer(text: string, kind: number = AnswerKind.Failed): Answer {
  return { kind, code: text.slice(0, ERROR_CHARS_MAX).toWellFormed(), value: NOTHING };
}

/** Returns a `MethodRunResult` that has this answer and changes nothing. */
export function unchangedRunResult(answer: Answer): MethodRunResult {
  return {
    answer,
    changes: undefined,
    rowBytes: 0,
    indexed: undefined,
    removed: false,
    alarmMs: undefined,
    alarmProvenance: undefined,
    sent: undefined,
    sentBytes: 0,
    taskChanges: undefined,
    startedBytes: 0,
    isAwaited: false,
  };
}

/**
 * True if the run must store the object's state. That includes a run that only changes rows, sets an alarm or a timer,
 * starts an effect, or sends a message that expects a reply. The object must then exist, even with its initial state.
 */
export function mustStoreState({ removed, changes, rowBytes, alarmMs, isAwaited }: MethodRunResult): boolean {
  return !removed && (changes !== undefined || rowBytes > 0 || isAwaited || typeof alarmMs === "number");
}

/**
 * Computes a state's encoded value for one index, or "" if the state has no value in that index. Throws what the
 * application throws.
 */
export function indexValueOf(definition: ObjectDefinition, name: string, state: PlainObjectOrArray): string {
  const what = `the value of index ${definition.name}.${name}`;
  const draft = new Draft(state, false, "an index function");
  const value = requireSync(definition.indexes?.[name]?.(draft.state as never), what);
  draft.checkUnchanged();
  return value === undefined ? "" : encodeIndexValue(value, what);
}

function hasMadeUpValue({ kind, definition }: Method, { machine }: MethodTarget, state: PlainObjectOrArray): boolean {
  return kind !== "query" && VisibleStates.of(definition, machine.shapes).isMadeUp(state);
}

function collectionsIn(
  running: MethodRun,
  rows: RowsDraft,
  fetched: FetchedRows | undefined,
  unstored: UnstoredValues,
): object {
  const { method, draft, result } = running;
  const check = (what: string, writes: boolean): void => {
    if (running.hasEnded) throw new Mistake(`${method.what} has ended, so it cannot use ${what}`);
    if (!writes) return;
    if (method.kind === "query") throw new Mistake(`${method.what} calls ${what}, but a query cannot change rows`);
    if (result.removed) throw new Mistake(`${method.what} calls ${what} after remove(): call remove() last`);
  };
  const onMadeUpRow = (collection: string, key: string, value: string): void => {
    const row = { collection, key: decodeRowKey(key), bytes: value.length };
    if (method.kind === "query") unstored.add({ type: method.type, key: running.invocation.key, row });
    else running.madeUpRows = pushOrCreate(running.madeUpRows ?? EMPTY_LIST, [collection, key, value]);
  };
  const owner = { method, result, rows, fetched, draft, check, onMadeUpRow };
  const collections = openCollectionsForRun(method.definition, owner);
  const { machine } = running.subject;
  const suspects = suspectCollectionsOf(method.definition, machine.shapes);
  if (suspects.length === 0) return collections;
  const guarded = { ...collections };
  const object = { type: method.type, key: running.invocation.key };
  for (const suspect of suspects) {
    const reason = renamedCollectionReason(method.type, suspect, (name) => hasDroppedRows(machine, object, name));
    if (reason === undefined) continue;
    Object.defineProperty(guarded, suspect.name, {
      get() {
        throw new Mistake(reason);
      },
    });
  }
  return Object.freeze(guarded);
}

/** The enumerable keys of `Object.prototype`. Usually there are none. */
function inheritedKeys(): readonly string[] {
  let keys: readonly string[] = EMPTY_LIST;
  for (const key in EMPTY) keys = pushOrCreate(keys, key);
  return keys;
}

/**
 * Undoes prototype pollution: removes the properties that were added to `Object.prototype`, and returns the name of one
 * of them.
 *
 * Pollution can happen when a method uses a caller's string as a property key. The key can reach the prototype through
 * an object in a Map, or through `constructor`. Even an object that the application created without a prototype is at
 * risk, because in states that version 0.2 has stored, every object has a prototype.
 */
function restorePrototype(before: readonly string[]): string | undefined {
  let added: string | undefined;
  for (const key in EMPTY) {
    if (before.includes(key)) continue;
    Reflect.deleteProperty(Object.prototype, key);
    added = `Object.prototype${formatPropertyPath([key])}`;
  }
  return added;
}
