/**
 * `import { useWatch } from "drumline/react"`: hooks on top of the client of `drumline/browser`.
 *
 * Invariant: rendering has no side effects. A watch or `follow` begins only when React subscribes, which it never does
 * on a server or for a render that it discards.
 */
"use client";

import { useCallback, useMemo, useSyncExternalStore } from "react";
import { invalidArgument } from "../../../input/arguments.js";
import { either, NUMBER, OptionTable, STRING } from "../../../input/option-table.js";
import type { ObjectDefinition, ObjectHandle, ObjectWatch } from "../../../objects/definition.js";
import type { CollectionName, FollowedRow, FollowOptions } from "../../../objects/follow.js";
import type { BrowserClient, ConnectionState } from "../browser/index.js";
import { HANDLE_IDENTITY, type HandleIdentity } from "../browser/internals.js";
import { encodeBrowserValue } from "../browser/values.js";
import {
  createFollowSource,
  createWatchSource,
  EMPTY_FOLLOW_RESULT,
  EMPTY_WATCH_RESULT,
  type HookDataSource,
} from "./sources.js";
import { getHookStoreSnapshot, loggedInUserOf, subscribeToHookStore } from "./stores.js";

const OPTIONS = new OptionTable<UseFollowOptions>({ after: either(NUMBER, STRING), last: NUMBER }, { selects: true });

/** What `useWatch` returns. */
export interface WatchResult<Value> {
  /** The newest answer. Undefined until the first one has arrived, and while nobody is logged in. */
  readonly value: Value | undefined;
  /** The `Refusal` or `OpError` of the last attempt. The hook retries, unless the error is permanent. */
  readonly error: (Error & { readonly code?: string }) | undefined;
}

/** What `useFollow` returns. */
export interface FollowResult<Row> {
  /** The rows so far, oldest first. Empty while nobody is logged in. */
  readonly rows: readonly Row[];
  /** The `OpError` of the last attempt. The hook retries from its last position, unless the error is permanent. */
  readonly error: (Error & { readonly code?: string }) | undefined;
}

/** Where `useFollow` begins. Without either option it begins with the first row. */
export interface UseFollowOptions {
  /** The `cursor` or the key of the last row that the application already has. */
  readonly after?: number | string | undefined;
  /** Begins with this many of the last rows, at most 10,000. With 0, only new rows are returned. */
  readonly last?: number | undefined;
}

/** What `useConnection` returns. */
export interface ConnectionStatus {
  /** The current state of the connection. */
  readonly state: ConnectionState;
  /** Why the last connection or attempt has ended, in human-readable form. Empty while the state is `open`. */
  readonly reason: string;
  /** The name that `authenticate` returned for the last connection. Undefined while nobody is logged in. */
  readonly caller: string | undefined;
}

/** The arguments and the answer of a handle's method. */
type Signature<Method> = Method extends (...args: infer Args) => Promise<infer Answer>
  ? { args: Args; answer: Answer }
  : { args: unknown[]; answer: unknown };
type QueryOf<Definition extends ObjectDefinition, Name> = Signature<
  ObjectHandle<Definition>[Name & keyof ObjectHandle<Definition>]
>;

/**
 * Watches a query, and renders the component again with each new answer. Components that watch the same query of the
 * same object with equal arguments share one watch. The handle and the arguments may be recreated in each render. While
 * the handle is `undefined`, the hook watches nothing and has no value.
 *
 * @example
 * ```ts
 * import { connect } from "drumline/browser";
 * import { useWatch } from "drumline/react";
 * import type { Account } from "./account.js";
 *
 * const drumline = connect("/objects");
 *
 * export function Balance({ name }: { name: string }) {
 *   const { value, error } = useWatch(drumline.object<typeof Account>("account", name), "balance");
 *   return error?.message ?? value ?? "Loading";
 * }
 * ```
 */
export function useWatch<Definition extends ObjectDefinition, Name extends keyof Definition["queries"] & string>(
  handle: ObjectHandle<Definition> | undefined,
  query: Name,
  ...args: QueryOf<Definition, Name>["args"]
): WatchResult<QueryOf<Definition, Name>["answer"]> {
  return useStore(handle === undefined ? undefined : watchOf(handle, query, args), EMPTY_WATCH_RESULT);
}

/** What a hook reads. Hooks with the same client and id share a store. */
interface Target {
  readonly client: BrowserClient;
  readonly id: string;
  sourceOf(): HookDataSource;
}

function watchOf(handle: object, query: string, args: readonly unknown[]): Target {
  const { client, type, key } = originOf(handle, "useWatch");
  const id = JSON.stringify([
    "watch",
    type,
    key,
    query,
    encodeBrowserValue(args, `the arguments of ${type}.${query}`).join(),
  ]);
  // Create a new handle without the caller's signal, because other components may share the watch.
  const watch = () => (client.object(type, key) as unknown as Watchable).watch(query, ...args);
  return { client, id, sourceOf: () => createWatchSource(watch) };
}

interface Watchable {
  watch(query: string, ...args: unknown[]): ObjectWatch<unknown>;
}

/**
 * Follows a collection of an object, and renders the component again when rows have arrived. Each row is in the list
 * once, even after a lost connection. If the object is removed, the list starts over. While the handle is
 * `undefined`, the hook follows nothing and has no rows.
 *
 * @example
 * ```ts
 * import { connect } from "drumline/browser";
 * import { useFollow } from "drumline/react";
 * import type { Room } from "./room.js";
 *
 * const drumline = connect("/objects");
 *
 * export function Messages({ name }: { name: string }) {
 *   const { rows } = useFollow(drumline.object<typeof Room>("room", name), "messages", { last: 50 });
 *   return rows.map(({ value }) => value.text).join("\n");
 * }
 * ```
 */
export function useFollow<Definition extends ObjectDefinition, Name extends CollectionName<Definition>>(
  handle: ObjectHandle<Definition> | undefined,
  collection: Name,
  options: UseFollowOptions = {},
): FollowResult<FollowedRow<Definition, Name>> {
  OPTIONS.check("useFollow", options);
  return useStore(handle === undefined ? undefined : followOf(handle, collection, options), EMPTY_FOLLOW_RESULT);
}

function followOf(handle: object, collection: string, options: UseFollowOptions): Target {
  const { client, type, key } = originOf(handle, "useFollow");
  const { after, last } = options;
  const id = JSON.stringify(["follow", type, key, collection, { after, last }]);
  const follow = (start: FollowOptions<number | string>) => client.follow(type, key, String(collection), start);
  return { client, id, sourceOf: () => createFollowSource(follow, { after, last }) };
}

/**
 * Returns the state of a client's connection, and renders the component again when it changes.
 *
 * @example
 * ```ts
 * import { connect } from "drumline/browser";
 * import { useConnection } from "drumline/react";
 *
 * const drumline = connect("/objects");
 *
 * export function Status() {
 *   const { state, reason, caller } = useConnection(drumline);
 *   return state === "open" ? `Logged in as ${caller}` : `${state} ${reason}`;
 * }
 * ```
 */
export function useConnection(client: BrowserClient): ConnectionStatus {
  if (typeof client?.onChange !== "function") {
    throw invalidArgument("useConnection needs the client that connect of drumline/browser returns");
  }
  const onChange = useCallback((listener: () => void) => client.onChange(listener), [client]);
  // The third argument of `useSyncExternalStore` returns the value for server-side rendering. The first render in the
  // browser must show the same value.
  const state = useSyncExternalStore<ConnectionState>(
    onChange,
    () => client.state,
    () => "connecting",
  );
  const reason = useSyncExternalStore(
    onChange,
    () => client.reason,
    () => "",
  );
  const caller = useSyncExternalStore(
    onChange,
    () => loggedInUserOf(client),
    () => undefined,
  );
  return useMemo(() => ({ state, reason, caller }), [state, reason, caller]);
}

function useStore<Result>(target: Target | undefined, empty: Result): Result {
  // biome-ignore lint/correctness/useExhaustiveDependencies: the id says everything that `sourceOf` depends on.
  const onChange = useCallback(
    (listener: () => void) =>
      target ? subscribeToHookStore(target.client, target.id, target.sourceOf, listener) : () => {},
    [target?.client, target?.id],
  );
  return useSyncExternalStore(
    onChange,
    () => (target && (getHookStoreSnapshot(target.client, target.id) as Result | undefined)) ?? empty,
    () => empty,
  );
}

function originOf(handle: object, hook: string): HandleIdentity<BrowserClient> {
  const origin: HandleIdentity<BrowserClient> | undefined = Object(handle)[HANDLE_IDENTITY];
  if (origin !== undefined) return origin;
  throw invalidArgument(`${hook} needs a handle from object(type, key) of a client of drumline/browser, or undefined`);
}
