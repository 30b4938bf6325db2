/**
 * `import { useWatch } from "drumline/react"`: hooks on top of the client of `drumline/browser`.
 *
 * Invariant: rendering changes nothing. A loop begins only when React subscribes, which it never does on a server or
 * for a render that it throws away.
 */
"use client";

import { useCallback, useMemo, useSyncExternalStore } from "react";
import { invalid } from "../../codec/arguments.js";
import type { ObjectDefinition, ObjectHandle, ObjectWatch } from "../../objects/definition.js";
import type { CollectionName, FollowedRow } from "../../objects/follow.js";
import type { BrowserClient, ConnectionState } from "../browser/index.js";
import { ORIGIN, type Origin } from "../browser/origin.js";
import { encode } from "../browser/values.js";
import { followSource, NO_ROWS, NO_VALUE, watchSource } from "./sources.js";
import { type Source, snapshotOf, subscribe } from "./stores.js";

/** What `useWatch` returns. */
export interface WatchResult<Value> {
  /** The newest answer. Undefined until the first one has arrived. */
  readonly value: Value | undefined;
  /** The `Refusal` or `OpError` that has ended the watch. It begins again with the next connection. */
  readonly error: Error | undefined;
}

/** What `useFollow` returns. */
export interface FollowResult<Row> {
  /** The rows so far, oldest first. */
  readonly rows: readonly Row[];
  /** The `OpError` that has ended the loop. It goes on behind its last row with the next connection. */
  readonly error: Error | undefined;
}

/** Where `useFollow` begins. Without either option it begins with the first row. */
export interface UseFollowOptions {
  /** The `cursor` or the key of the last row that the page has already. */
  readonly after?: number | string | undefined;
  /** Begins with the last rows, at most 10,000. With 0 only new rows come. */
  readonly last?: number | undefined;
}

/** What `useConnection` returns. */
export interface ConnectionStatus {
  /** The present state of the connection. */
  readonly state: ConnectionState;
  /** Why the last connection or attempt has ended, as a text for people. Empty while the state is `open`. */
  readonly reason: string;
  /** The name that `authenticate` returned for the last connection. Undefined before the first one. */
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
 * same object with equal arguments share one watch. The handle and the arguments may be made anew in each render.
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
  handle: ObjectHandle<Definition>,
  query: Name,
  ...args: QueryOf<Definition, Name>["args"]
): WatchResult<QueryOf<Definition, Name>["answer"]> {
  const { client, type, key } = originOf(handle, "useWatch");
  const id = JSON.stringify(["watch", type, key, query, encode(args, `the arguments of ${type}.${query}`).join()]);
  // The handle is a new one without a signal, because other components may share the watch.
  const watch = () => (client.object(type, key) as unknown as Watchable).watch(query, ...args);
  return useStore(client, id, NO_VALUE, () => watchSource(watch));
}

interface Watchable {
  watch(query: string, ...args: unknown[]): ObjectWatch<unknown>;
}

/**
 * Follows a collection of an object, and renders the component again when rows have arrived. Each row is in the list
 * once, also after a lost connection. If the object is removed and made again, the list begins anew.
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
  handle: ObjectHandle<Definition>,
  collection: Name,
  options: UseFollowOptions = {},
): FollowResult<FollowedRow<Definition, Name>> {
  const { client, type, key } = originOf(handle, "useFollow");
  const { after, last, ...others } = options;
  const [other] = Object.keys(others);
  if (typeof options !== "object" || other !== undefined) {
    throw invalid(`useFollow has the option ${other ?? options}, expected { after } or { last }`);
  }
  const id = JSON.stringify(["follow", type, key, collection, { after, last }]);
  const follow = (start: UseFollowOptions) => client.follow(type, key, String(collection), start);
  return useStore(client, id, NO_ROWS, () => followSource(follow, { after, last }));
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
    throw invalid("useConnection needs the client that connect of drumline/browser returns");
  }
  const onChange = useCallback((listener: () => void) => client.onChange(listener), [client]);
  // The last functions give what a server renders, which the first render in the browser must repeat.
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
    () => client.caller,
    () => undefined,
  );
  return useMemo(() => ({ state, reason, caller }), [state, reason, caller]);
}

function useStore<Result>(client: BrowserClient, id: string, empty: Result, sourceOf: () => Source): Result {
  // biome-ignore lint/correctness/useExhaustiveDependencies: the id says everything that `sourceOf` depends on.
  const onChange = useCallback((listener: () => void) => subscribe(client, id, sourceOf, listener), [client, id]);
  return useSyncExternalStore(
    onChange,
    () => (snapshotOf(client, id) as Result | undefined) ?? empty,
    () => empty,
  );
}

function originOf(handle: object, hook: string): Origin<BrowserClient> {
  const origin: Origin<BrowserClient> | undefined = Object(handle)[ORIGIN];
  if (origin !== undefined) return origin;
  throw invalid(`${hook} needs a handle from object(type, key) of a client of drumline/browser`);
}
