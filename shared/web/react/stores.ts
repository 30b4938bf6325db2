/**
 * Runs one loop for all components that want the same watch or `follow`, and holds what they render.
 *
 * Invariants: a store exists only while components subscribe to it. Its snapshot is replaced and never changed. What
 * was read under one user's name is dropped when another user connects.
 */

import type { ObjectWatch } from "../../objects/definition.js";
import type { BrowserClient } from "../browser/index.js";

/** What differs between a watch and `follow`. It remembers what its loops have delivered. */
export interface Source {
  /** Begins a loop, behind what it has. */
  open(): ObjectWatch<unknown>;
  add(value: unknown): void;
  /** True if the error only means that the store must begin anew. */
  isOutdatedBy(error: unknown): boolean;
  snapshot(error: Error | undefined): object;
}

/** The stores of a client are a property of it, so they end with it, and a module that is loaded again finds them. */
const STORES = Symbol.for("drumline.stores");

type Owner = BrowserClient & { [STORES]?: Map<string, Store> };

export function snapshotOf(client: Owner, id: string): object | undefined {
  return client[STORES]?.get(id)?.snapshot;
}

/** Returns the function that ends the subscription. */
export function subscribe(client: Owner, id: string, sourceOf: () => Source, listener: () => void): () => void {
  client[STORES] ??= new Map();
  const stores = client[STORES];
  const store = stores.get(id) ?? new Store(client, sourceOf);
  stores.set(id, store);
  store.listeners.add(listener);
  return () => {
    store.listeners.delete(listener);
    // StrictMode subscribes again at once, and so does a component that takes the place of another one.
    queueMicrotask(() => {
      if (store.listeners.size > 0 || stores.get(id) !== store) return;
      stores.delete(id);
      store.close();
    });
  };
}

class Store {
  readonly listeners = new Set<() => void>();
  /** Undefined until there is something to show. */
  snapshot: object | undefined;
  readonly #client: BrowserClient;
  readonly #sourceOf: () => Source;
  readonly #stopListening: () => void;
  #source: Source;
  #caller: string | undefined;
  #loop: ObjectWatch<unknown> | undefined;
  #error: Error | undefined;
  #publishing: ReturnType<typeof setTimeout> | undefined;

  constructor(client: BrowserClient, sourceOf: () => Source) {
    this.#client = client;
    this.#sourceOf = sourceOf;
    this.#source = sourceOf();
    this.#caller = client.caller;
    this.#stopListening = client.onChange(() => this.#onConnection());
    void this.#run();
  }

  close(): void {
    this.#stopListening();
    this.#leave();
    clearTimeout(this.#publishing);
  }

  #onConnection(): void {
    const { state, caller } = this.#client;
    if (state !== "open") return;
    const isAnotherUser = caller !== (this.#caller ?? caller);
    this.#caller = caller;
    if (isAnotherUser || this.#error !== undefined) this.#restart(isAnotherUser);
  }

  #restart(forgets: boolean): void {
    this.#leave();
    if (forgets) this.#source = this.#sourceOf();
    this.#error = undefined;
    this.#publish();
    void this.#run();
  }

  #leave(): void {
    void this.#loop?.return();
    this.#loop = undefined;
  }

  /** Never rejects. */
  async #run(): Promise<void> {
    let loop: ObjectWatch<unknown> | undefined;
    try {
      loop = this.#source.open();
      this.#loop = loop;
      for await (const value of loop) {
        if (loop !== this.#loop) return;
        this.#source.add(value);
        this.#publishSoon();
      }
    } catch (error) {
      if (loop !== this.#loop) return;
      if (this.#source.isOutdatedBy(error)) this.#restart(true);
      else {
        this.#error = error as Error;
        this.#publish();
      }
    }
  }

  /** The rows of one message come in one turn. A copy of the list and a render for each would take quadratic time. */
  #publishSoon(): void {
    this.#publishing ??= setTimeout(() => this.#publish());
  }

  #publish(): void {
    clearTimeout(this.#publishing);
    this.#publishing = undefined;
    this.snapshot = this.#source.snapshot(this.#error);
    for (const listener of this.listeners) listener();
  }
}
