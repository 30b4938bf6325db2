/**
 * Runs code outside of every async context. Timers, streams and promises pass the stores of AsyncLocalStorage on to
 * whatever they call, so work that many callers share would otherwise run in the context of the first one: in its trace,
 * and with its user.
 */
import { AsyncResource } from "node:async_hooks";
import type { Timers } from "./env.js";

/**
 * Node has no function that leaves all storages. A resource holds what it has inherited under symbols with these names:
 * one for each storage up to Node 22, and one for all from Node 24 on.
 */
const INHERITED: readonly unknown[] = ["kResourceStore", "context_frame"];

/** Code that is called in its scope sees no store. */
export function emptyContext(): AsyncResource {
  const resource = new AsyncResource("drumline", { requireManualDestroy: true });
  for (const symbol of Object.getOwnPropertySymbols(resource)) {
    if (INHERITED.includes(symbol.description)) Reflect.set(resource, symbol, undefined);
  }
  return resource;
}

/** Each call gets a context of its own, so that `enterWith` of one does not reach the next. */
export function inEmptyContext<T>(run: () => T): T {
  const resource = emptyContext();
  try {
    return resource.runInAsyncScope(run);
  } finally {
    resource.emitDestroy();
  }
}

/** Timers whose calls do not inherit the context of the code that sets them. */
export function detachedTimers(timers: Timers): Timers {
  const context = emptyContext();
  return {
    soon: (call) => context.runInAsyncScope(timers.soon, timers, call),
    after: (delayMs, call) => context.runInAsyncScope(timers.after, timers, delayMs, call),
    every: (intervalMs, call) => context.runInAsyncScope(timers.every, timers, intervalMs, call),
  };
}
