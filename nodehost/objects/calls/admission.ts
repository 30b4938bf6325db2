/** Checks a call before it runs: finds its method, checks its limits, and asks `authorize` (authorizer.ts). */

import { OpError } from "../../../shared/errors.js";
import { invalidArgument } from "../../../shared/input/arguments.js";
import { LIMITS } from "../../../shared/limits.js";
import { checkObjectKey, type ObjectDefinition } from "../../../shared/objects/define.js";
import type { FollowPageRequest } from "../../../shared/objects/follow.js";
import type { BatchCallRef } from "../../../shared/objects/port.js";
import { encodeValue, type PlainObjectOrArray } from "../../../shared/objects/value.js";
import { checkObjectNotTooNew, objectTooNewReason } from "../admission/gate.js";
import { type AppInvoker, AuthorizeFailure } from "../commands/app-invoker.js";
import type { MethodCall } from "../commands/command-executor.js";
import { type Method, type MethodTarget, publicMethodNames } from "../commands/method.js";
import type { MethodCounters } from "../method-runs/method-counters.js";
import { type ReplicaPort, shardTime } from "../ports/replica-port.js";
import { initialStateOf } from "../releases/initial-fields.js";
import { renamedTypeReason } from "../releases/release.js";
import { AnswerKind } from "../state/formats/outcome.js";
import type { StoredObject } from "../state/formats/stored-object.js";
import { lazyAuthorizeContext, ObjectAuthorizer } from "./authorizer.js";
import { FollowReads } from "./follow-reads.js";
import { UnknownMethod } from "./rollout-detector.js";

/** The encoded empty list of arguments. */
export const ENCODED_EMPTY_ARGUMENTS: Uint8Array = encodeValue([], "arguments");

/** A call of an object's command or query, without the id of its shard. */
export type Call = Omit<MethodCall, "shardId">;

/** A call that has passed the admission checks. `authorize` may still refuse it, depending on the object's state. */
export interface AdmittedCall<Given extends Call = Call> extends BatchCallRef {
  readonly call: Given;
  readonly method: Method;
  /**
   * True if the call needs no further authorization. False if `authorize` must still be called, on the state that the
   * call uses. That happens in two cases:
   * - `authorize` declares the state parameter, or reads the state.
   * - `authorize` did not allow the call, but the call retries a command that was already applied. Admission must not
   *   reject such a retry, because the command has taken effect.
   */
  readonly isDecided: boolean;
}

/** Checks the calls of one replica before they run: finds the method, checks the limits, and asks `authorize`. */
export class CallAdmission {
  readonly #replica: ReplicaPort;
  readonly #application: AppInvoker;
  readonly #counters: MethodCounters;
  readonly #rights: ObjectAuthorizer;

  constructor(replica: ReplicaPort, application: AppInvoker, counters: MethodCounters) {
    this.#replica = replica;
    this.#application = application;
    this.#counters = counters;
    this.#rights = new ObjectAuthorizer(application);
  }

  /**
   * Finds a call's method, and throws unless the call may run. `isInside` marks a call from an effect, which needs no
   * permission.
   */
  admit<Given extends Call>(call: Given, position = 0, isInside = false): AdmittedCall<Given> {
    const { type, key, name, args, needsSchema } = call;
    checkObjectKey(key);
    const definition = this.definition(type, name);
    if (isInside && (call.from ?? 0) > definition.version) {
      const what = `an effect calls version ${call.from} of ${type}, and this host has version ${definition.version}`;
      throw new OpError("DL_ERR_SHARD_NOT_READY", what, { fields: { reason: "deploying" } });
    }
    const method = this.#application.methods(definition).named.get(name);
    if (method === undefined || method.kind === "alarm") {
      const what = `"${type}" has no command or query "${name}"`;
      throw new UnknownMethod(`${what}, expected one of ${publicMethodNames(definition).join(", ")}`, type, name);
    }
    if (method.isInternal && !isInside) {
      const what = `${method.what} is internal: only messages, timers and effects run it`;
      throw new OpError("DL_ERR_NOT_AUTHORIZED", what);
    }
    if (args.length > LIMITS.objectArgumentBytesMax) {
      const what = `${args.length} bytes of arguments of ${method.what}, at most ${LIMITS.objectArgumentBytesMax}`;
      throw new OpError("DL_ERR_PAYLOAD_TOO_BIG", what);
    }
    if (call.needsAuthorize === true) demandAuthorize(definition);
    const admitted = { call, position, method, isDecided: isInside || this.#admits(call, method) };
    if (needsSchema !== true || method.schemas !== undefined) return admitted;
    if (method.kind === "query" && Buffer.compare(args, ENCODED_EMPTY_ARGUMENTS) === 0) return admitted;
    throw invalidArgument(
      `${method.what} cannot be called over HTTP without schemas: add args: { ${name}: […] } to ${type}`,
    );
  }

  /** Throws unless the caller may learn the keys of a type. */
  admitListing(type: string, caller: string | undefined, needsAuthorize = false): void {
    const definition = this.definition(type);
    if (needsAuthorize) demandAuthorize(definition);
    const initial = lazyAuthorizeContext(() => initialStateOf(definition));
    this.#rights.demand(definition, { caller, key: "", name: "keys" }, initial);
  }

  /** Throws unless the caller may learn whether this object exists. */
  admitExists(
    { type, key }: Pick<Call, "type" | "key">,
    caller: string | undefined,
    stored: StoredObject | undefined,
  ): void {
    const definition = this.definition(type);
    checkObjectNotTooNew("query", stored, definition);
    const state = lazyAuthorizeContext(() =>
      this.#application.unstored.stateOf(stored, definition, this.#replica.machine.shapes),
    );
    this.#rights.demand(definition, { caller, key, name: "exists" }, state);
  }

  /**
   * Prepares a read for `follow`. Throws if the caller is refused for a reason that does not depend on the object's
   * state.
   */
  admitReader(followed: FollowPageRequest, call: Call): FollowReads {
    const definition = this.definition(followed.type);
    if (call.needsAuthorize === true) demandAuthorize(definition);
    return new FollowReads({ rights: this.#rights, application: this.#application }, definition, followed, call);
  }

  /** Returns the definition of a type. Throws UnknownMethod if this host has none. Also throws if the type looks renamed. */
  definition(type: string, name?: string): ObjectDefinition {
    const { machine } = this.#replica;
    const definition = machine.definitions.get(type);
    if (definition === undefined) throw this.unknownType(type, name);
    const renamed = renamedTypeReason(machine, type);
    if (renamed !== undefined) throw new OpError("DL_ERR_INVALID_OPERATION", renamed);
    return definition;
  }

  unknownType(type: string, name: string | undefined): UnknownMethod {
    const known = [...this.#replica.machine.definitions.keys()].join(" or ");
    return new UnknownMethod(`there is no object "${type}", expected ${known}`, type, name);
  }

  /**
   * Calls `authorize` on the state that a command is about to get. That state may be uncommitted, so a denial must be
   * checked with `confirm` before it is reported.
   */
  allows({ call, method: { definition } }: AdmittedCall, subject: Pick<MethodTarget, "state">): boolean {
    const state = lazyAuthorizeContext(() => subject.state(definition));
    return this.#rights.allows(definition, call, state);
  }

  /** Calls `authorize` on the committed state, and throws if it refuses the command's caller. */
  confirm({ call, method }: AdmittedCall): void {
    const { machine } = this.#replica;
    const stored = machine.find(call.type, call.key);
    // Skip the check if the command has a stored answer, or if a newer version wrote the object. In those cases the
    // executor settles the call without calling `authorize`.
    if (this.wasAnswered(call) || objectTooNewReason("command", stored, method.definition) !== undefined) return;
    this.demand(call, method, () => this.#application.unstored.stateOf(stored, method.definition, machine.shapes));
  }

  /** Throws unless `authorize` allows the call on this state. */
  demand(call: Call, method: Method, state: () => PlainObjectOrArray): void {
    try {
      this.#rights.demand(method.definition, call, lazyAuthorizeContext(state));
    } catch (error) {
      throw this.#counted(error, call, method);
    }
  }

  #admits(call: Call, method: Method): boolean {
    try {
      return this.#rights.admits(method.definition, call);
    } catch (error) {
      // Do not throw if an earlier attempt of this command was applied, because its caller must not be told that the
      // command was rejected.
      if (method.kind === "command" && this.wasAnswered(call)) return false;
      throw this.#counted(error, call, method);
    }
  }

  /** True if this replica has the answer of an earlier attempt of the command. */
  wasAnswered({ id, caller = "" }: Call): boolean {
    if (id === undefined) return false;
    const { answers } = this.#replica.machine;
    const known =
      answers.find(id, caller) ?? (id.alias ? answers.find({ ...id, client: id.alias }, caller) : undefined);
    return typeof known === "object";
  }

  /** Counts a refusal or failure of `authorize`, and returns `error`. */
  #counted(error: unknown, call: Call, method: Method): unknown {
    const replica = this.#replica;
    const hasFailed = error instanceof AuthorizeFailure;
    this.#counters.count(method, call.key, hasFailed ? AnswerKind.Failed : AnswerKind.WrongArguments, 0);
    if (hasFailed) this.#application.failures.remember(replica.shardId, call, error.answer, shardTime(replica));
    return error;
  }
}

/**
 * Refuses a browser client's call if the type has no `authorize` on this host. The web server makes this check too, but
 * only on its own copy of the definition. That copy may be newer, and have an `authorize` that this host still lacks.
 */
function demandAuthorize({ name, authorize }: ObjectDefinition): void {
  if (authorize === undefined)
    throw invalidArgument(
      `${name} is not open to browser clients or on a public HTTP port: its definition on the hosts has no authorize`,
    );
}
