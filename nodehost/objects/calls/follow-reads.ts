/**
 * Serves the two reads of `follow` to the callers that `authorize` allows. One read returns a page of rows, and the
 * other is a watch that reports how far a collection has grown (`CollectionTail`).
 *
 * A web server reads each page of rows once, and shares it among many users (shared/client/web/gateway/feeds.ts).
 *
 * Invariant: if `authorize` uses the object's state to decide who may follow, each shared page says which users must
 * not get it. For that, the web server must list its users in the request. A web server that is too old to list them is
 * refused the watch that it needs in order to share pages.
 */

import { OpError } from "../../../shared/errors.js";
import { invalidArgument } from "../../../shared/input/arguments.js";
import type { ObjectDefinition } from "../../../shared/objects/define.js";
import {
  type CollectionTail,
  FOLLOW_USERS_PER_REQUEST_MAX,
  type FollowedCollection,
  type FollowedPage,
  type FollowPageRequest,
  type UsersByLastAuthorizedState,
} from "../../../shared/objects/follow.js";
import type { ObjectCall } from "../../../shared/objects/port.js";
import { checkObjectNotTooNew } from "../admission/gate.js";
import type { AppInvoker } from "../commands/app-invoker.js";
import {
  hasDroppedRows,
  renamedCollectionReason,
  renamedTypeReason,
  suspectCollectionsOf,
} from "../releases/release.js";
import type { BaseObjectMachine } from "../state/machine.js";
import { type AuthorizeArgs, lazyAuthorizeContext, type ObjectAuthorizer } from "./authorizer.js";
import { checkFollowable, collectionTailOf, readFollowPage } from "./data-reads.js";

type Sender = Pick<ObjectCall, "caller" | "needsAuthorize">;

/** Serves one read of `follow`: a request for a page of a collection's rows, or a watch of the collection's end. */
export class FollowReads {
  readonly #rights: ObjectAuthorizer;
  readonly #application: AppInvoker;
  readonly #definition: ObjectDefinition;
  readonly #request: FollowPageRequest;
  readonly #question: AuthorizeArgs;
  readonly #isFromGateway: boolean;
  readonly #isAdmitted: boolean;
  /**
   * Identifies the state on which `authorize` last allowed the caller (see `ObjectAuthorizer.tagOf`). `authorize` is
   * not called again while this tag stays the same.
   */
  #allowedAt: string | undefined;

  /** Throws if the request is invalid, or is refused regardless of the state. */
  constructor(
    { rights, application }: { rights: ObjectAuthorizer; application: AppInvoker },
    definition: ObjectDefinition,
    request: FollowPageRequest,
    { caller, needsAuthorize }: Sender,
  ) {
    checkFollowable(definition, request.collection);
    this.#rights = rights;
    this.#application = application;
    this.#definition = definition;
    this.#request = request;
    this.#question = { caller, key: request.key, name: request.collection };
    this.#isFromGateway = needsAuthorize === true;
    if (request.readers !== undefined) checkReaders(request.readers, this.#isFromGateway);
    this.#isAdmitted = request.readers === undefined && rights.admits(definition, this.#question);
  }

  tail(machine: BaseObjectMachine): CollectionTail {
    this.#checkNotRenamed(machine);
    const tag = this.#authorize(machine);
    return { ...collectionTailOf(machine, this.#request), ...(tag !== undefined && { stamp: tag }) };
  }

  page(machine: BaseObjectMachine, isTimeUp: () => boolean): FollowedPage {
    this.#checkNotRenamed(machine);
    const { readers } = this.#request;
    if (readers !== undefined) return this.#pageFor(readers, machine, isTimeUp);
    const tag = this.#authorize(machine);
    return {
      ...readFollowPage(machine, this.#request, this.#application, isTimeUp),
      ...(tag !== undefined && { stamp: tag }),
    };
  }

  #checkNotRenamed(machine: BaseObjectMachine): void {
    const { type, key, collection } = this.#request;
    const suspect = suspectCollectionsOf(this.#definition, machine.shapes).find(({ name }) => name === collection);
    const hasRows = (name: string): boolean => hasDroppedRows(machine, { type, key }, name);
    const reason = renamedTypeReason(machine, type) ?? (suspect && renamedCollectionReason(type, suspect, hasRows));
    if (reason !== undefined) throw new OpError("DL_ERR_INVALID_OPERATION", reason);
  }

  #pageFor(readers: UsersByLastAuthorizedState, machine: BaseObjectMachine, isTimeUp: () => boolean): FollowedPage {
    const { tag, context } = this.#stateIn(machine);
    const isRefused = (caller: string): boolean =>
      !this.#rights.allows(this.#definition, { ...this.#question, caller }, context);
    const refused = [...readers].flatMap(([known, names]) => (known === tag ? [] : names.filter(isRefused)));
    if (refused.length < countOf(readers))
      return { ...readFollowPage(machine, this.#request, this.#application, isTimeUp), stamp: tag, refused };
    throw new OpError("DL_ERR_NOT_AUTHORIZED", `${this.#definition.name}.authorize refuses all readers of a stream`);
  }

  /**
   * Throws unless the caller is allowed. If the request comes from a web server and the verdict may change with the
   * object's state, it returns a tag that identifies this state (`ObjectAuthorizer.tagOf`). The tag lets the web server
   * detect a change of the state.
   */
  #authorize(machine: BaseObjectMachine): string | undefined {
    if (this.#isAdmitted && !this.#rights.usesState(this.#definition)) return undefined;
    const { tag, context } = this.#stateIn(machine);
    if (tag !== this.#allowedAt) this.#rights.demand(this.#definition, this.#question, context);
    this.#allowedAt = tag;
    return this.#isFromGateway ? tag : undefined;
  }

  #stateIn(machine: BaseObjectMachine) {
    const definition = this.#definition;
    const { type, key }: FollowedCollection = this.#request;
    const stored = machine.find(type, key);
    checkObjectNotTooNew("follow", stored, definition);
    const context = lazyAuthorizeContext(() => this.#application.unstored.stateOf(stored, definition, machine.shapes));
    return { tag: this.#rights.tagOf(definition, stored), context };
  }
}

function countOf(readers: UsersByLastAuthorizedState): number {
  return [...readers.values()].reduce((sum, names) => sum + names.length, 0);
}

/**
 * Validates the list of users for whom a web server reads a page. The answer reveals which of these users are
 * authorized, so only a web server may send such a list.
 */
function checkReaders(readers: unknown, isFromGateway: boolean): void {
  if (!isFromGateway) throw invalidArgument("only a web server that serves pages can name the readers of follow");
  const areNames = (names: unknown): boolean =>
    Array.isArray(names) && [...names].every((name) => typeof name === "string" && name !== "");
  if (
    readers instanceof Map &&
    [...readers.values()].every(areNames) &&
    countOf(readers) <= FOLLOW_USERS_PER_REQUEST_MAX
  )
    return;
  throw invalidArgument(
    `the readers of follow must be a map with lists of names, at most ${FOLLOW_USERS_PER_REQUEST_MAX} in all`,
  );
}
