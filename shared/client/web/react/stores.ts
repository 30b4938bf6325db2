/**
 * A store runs one loop (a watch or `follow` iterator) for all components that want the same data, and keeps the value
 * that they render.
 *
 * Invariants: a store exists only while components subscribe to it. Its `snapshot`, the value to render, is replaced
 * and never mutated. Data that a store has read for one user is shown only while that user is logged in, and is dropped
 * when another user connects.
 */

import type { ErrorCode } from "../../../errors.js";
import type { ObjectWatch } from "../../../objects/definition.js";
import { isRefusal } from "../../../objects/refusal.js";
import { backoffMs } from "../../../retries/backoff.js";
import { jittered } from "../browser/gateway-link.js";
import type { BrowserClient } from "../browser/index.js";
import { IS_LOGGED_OUT } from "../browser/internals.js";
import { encodeBrowserValue } from "../browser/values.js";
import type { HookDataSource } from "./sources.js";

const RETRY_MS = 500;
/**
 * The maximum backoff before a failed hook retries. The hooks promise a retry within 30 s. Jitter can stretch this
 * backoff to 15 s, which leaves another 15 s for the wait in the client's `RetryQueue`.
 */
const RETRY_MAX_MS = 10_000;
/** A client makes at most five retries per second, however many of its hooks have failed. */
const RETRY_GAP_MS = 200;
/**
 * These errors are not retried on the same connection, where a retry would fail in the same way. The store tries again
 * when a new connection opens or the user changes. The exception is a `follow` without `after`, which starts over
 * immediately on DL_ERR_OBJECT_REPLACED (see `HookDataSource.isOutdatedBy`).
 */
const FINAL: readonly ErrorCode[] = ["DL_ERR_INVALID_ARGUMENT", "DL_ERR_OBJECT_REPLACED", "DL_ERR_NOT_LOGGED_IN"];

/**
 * The key under which a client keeps its stores. The stores are a property of the client, so that they are
 * garbage-collected with the client, and so that a reloaded module still finds them.
 */
const STORES = Symbol.for("drumline.pageStores");

type Client = BrowserClient & { [STORES]?: PageStores };
type Timer = ReturnType<typeof setTimeout>;

/** The name of the user who is logged in. A lost connection does not end a login, but the state `refused` does. */
export function loggedInUserOf(client: BrowserClient): string | undefined {
  return client.state === "refused" || Reflect.get(client, IS_LOGGED_OUT) ? undefined : client.caller;
}

/** Returns what the hooks with this id render, or undefined while there is nothing to show. */
export function getHookStoreSnapshot(client: Client, id: string): object | undefined {
  return client[STORES]?.byId.get(id)?.snapshot;
}

/**
 * Subscribes a component to the store with this id, and creates the store if necessary. Returns the function that ends
 * the subscription.
 */
export function subscribeToHookStore(
  client: Client,
  id: string,
  sourceOf: () => HookDataSource,
  listener: () => void,
): () => void {
  client[STORES] ??= new PageStores();
  const stores = client[STORES];
  const store = stores.byId.get(id) ?? new Store(client, stores.retries, sourceOf);
  stores.byId.set(id, store);
  store.listeners.add(listener);
  stores.gained.add(id);
  stores.settleSoon();
  return () => {
    store.listeners.delete(listener);
    stores.lost.add(id);
    stores.settleSoon();
  };
}

class PageStores {
  readonly byId = new Map<string, Store>();
  readonly retries = new RetryQueue();
  /** The ids of the stores that have gained a component and that `#settle` has yet to handle. */
  readonly gained = new Set<string>();
  /** The ids of the stores that have lost a component and that `#settle` has yet to handle. */
  readonly lost = new Set<string>();
  #isSettling = false;

  /**
   * Schedules `#settle` to run after React has run all effects of a render. A store that has lost its last component
   * must not close before then, because it may gain a subscriber immediately. That happens when StrictMode subscribes
   * again, or when one component replaces another.
   */
  settleSoon(): void {
    if (!this.#isSettling) queueMicrotask(() => this.#settle());
    this.#isSettling = true;
  }

  /**
   * Closes the stores that have no components left, and starts the stores that have gained a component. Closing comes
   * first, because the server limits the watches of a connection.
   */
  #settle(): void {
    this.#isSettling = false;
    for (const id of this.lost) {
      this.lost.delete(id);
      const store = this.byId.get(id);
      if (store === undefined || store.listeners.size > 0) continue;
      this.byId.delete(id);
      store.close();
    }
    for (const id of this.gained) {
      this.gained.delete(id);
      this.byId.get(id)?.start();
    }
  }
}

/** Runs a client's due retries in order, `RETRY_GAP_MS` apart. */
class RetryQueue {
  readonly #due = new Set<() => void>();
  #gap: Timer | undefined;

  add(retry: () => void): void {
    this.#due.add(retry);
    if (this.#gap === undefined) this.#runNext();
  }

  delete(retry: () => void): void {
    this.#due.delete(retry);
  }

  #runNext(): void {
    const [retry] = this.#due;
    this.#gap = retry && setTimeout(() => this.#runNext(), RETRY_GAP_MS);
    if (retry === undefined) return;
    this.#due.delete(retry);
    retry();
  }
}

class Store {
  readonly listeners = new Set<() => void>();
  readonly #client: BrowserClient;
  readonly #retries: RetryQueue;
  readonly #sourceOf: () => HookDataSource;
  readonly #stopListening: () => void;
  #source: HookDataSource;
  #snapshot: object | undefined;
  /** The user who was logged in at the last change of the connection. */
  #user: string | undefined;
  /** The user whose data `#source` holds. If that user logs in again, the store resumes where it stopped. */
  #owner: string | undefined;
  #loop: ObjectWatch<unknown> | undefined;
  #error: Error | undefined;
  /** Failed loops since the last answer. */
  #failures = 0;
  /** The pause before a retry. */
  #pause: Timer | undefined;
  #publishing: Timer | undefined;

  constructor(client: BrowserClient, retries: RetryQueue, sourceOf: () => HookDataSource) {
    this.#client = client;
    this.#retries = retries;
    this.#sourceOf = sourceOf;
    this.#source = sourceOf();
    this.#user = loggedInUserOf(client);
    this.#owner = this.#user;
    this.#stopListening = client.onChange(() => this.#onConnection());
  }

  /**
   * The value to render. It is undefined if the user has changed and this store has not been told yet. The client calls
   * its listeners one by one, so React may render for the next user before this store knows of the change.
   */
  get snapshot(): object | undefined {
    return this.#user === loggedInUserOf(this.#client) ? this.#snapshot : undefined;
  }

  /**
   * Called when the store has gained a component. Starts the watch or `follow` if it has not begun. If the store is
   * waiting to retry after an error, it skips the rest of its backoff, so that the new component does not keep showing
   * that old error.
   */
  start(): void {
    if (this.#pause !== undefined) this.#queueRetry();
    else if (this.#loop === undefined && this.#error === undefined) this.#run();
  }

  close(): void {
    this.#stopListening();
    this.#leave();
    clearTimeout(this.#publishing);
  }

  #onConnection(): void {
    const user = loggedInUserOf(this.#client);
    const hasChanged = user !== this.#user;
    const isAnotherUser = user !== undefined && user !== (this.#owner ?? user);
    this.#user = user;
    this.#owner = user ?? this.#owner;
    // Clear the error if the connection is now open. For privacy, also clear it if the user has changed: a `Refusal`
    // can carry data that belongs to the previous user.
    const hasOldError = this.#error !== undefined && (hasChanged || this.#client.state === "open");
    if (isAnotherUser || hasOldError) this.#restart(isAnotherUser);
    else if (hasChanged && this.#snapshot !== undefined) this.#publish();
  }

  #restart(forgets: boolean): void {
    this.#leave();
    if (forgets) this.#source = this.#sourceOf();
    this.#error = undefined;
    this.#failures = 0;
    this.#run();
    this.#publish();
  }

  /** Ends the loop, or the wait for a retry. */
  #leave(): void {
    void this.#loop?.return();
    this.#loop = undefined;
    clearTimeout(this.#pause);
    this.#pause = undefined;
    this.#retries.delete(this.#run);
  }

  readonly #run = (): void => void this.#read();

  /** Opens the watch or `follow`, and passes its values to the source until it ends or fails. Never rejects. */
  async #read(): Promise<void> {
    let loop: ObjectWatch<unknown> | undefined;
    try {
      loop = this.#source.open(() => {
        if (loop === this.#loop && this.#error !== undefined) this.#onAnswer();
      });
      this.#loop = loop;
      for await (const value of loop) {
        if (loop !== this.#loop) return;
        this.#source.add(value);
        this.#onAnswer();
      }
      const removal = loop === this.#loop && this.#client.state !== "closed" ? this.#source.discard?.() : undefined;
      if (removal !== undefined) this.#onFailure(removal);
    } catch (error) {
      if (loop === this.#loop) this.#onFailure(error as Error);
    }
  }

  #onAnswer(): void {
    this.#error = undefined;
    this.#failures = 0;
    // Publish from a timer, because the rows of one message arrive in the same event loop iteration. Copying the list
    // and rendering for each row would take quadratic time.
    this.#publishing ??= setTimeout(() => this.#publish());
  }

  #onFailure(error: Error): void {
    if (this.#source.isOutdatedBy(error)) {
      this.#restart(true);
      return;
    }
    this.#leave();
    if (isRefusal(error) || !FINAL.includes(Object(error).code)) {
      const pauseMs = jittered(backoffMs(RETRY_MS, RETRY_MAX_MS, this.#failures++));
      this.#pause = setTimeout(() => this.#queueRetry(), pauseMs);
    }
    // Keep the old error if a retry has failed in the same way. That avoids a render, and a run of the React effects
    // that depend on `error`.
    if (this.#error !== undefined && textOf(error) === textOf(this.#error)) return;
    this.#error = error;
    this.#publish();
  }

  #queueRetry(): void {
    this.#leave();
    this.#retries.add(this.#run);
  }

  #publish(): void {
    clearTimeout(this.#publishing);
    this.#publishing = undefined;
    const content = this.#user === undefined ? this.#source.empty : this.#source.content();
    this.#snapshot = { ...content, error: this.#error };
    for (const listener of this.listeners) listener();
  }
}

/** Returns a string that is equal for two errors that a component cannot tell apart. */
function textOf(error: Error): string {
  return `${error} ${isRefusal(error) ? encodeBrowserValue(error.data) : ""}`;
}
