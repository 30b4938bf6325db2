/**
 * Runs code outside of every async context. Timers, streams and promises pass the stores of AsyncLocalStorage on to
 * whatever they call, so work that many callers share would otherwise run in the context of the first one: in its trace,
 * and with its user.
 *
 * `AsyncLocalStorage.snapshot()` at the import of this file would not do. A module is evaluated in the context of the
 * code that imports it, and a framework that loads its routes on demand imports it during a request.
 */
import { AsyncLocalStorage, AsyncResource } from "node:async_hooks";
import { warnNoEffect } from "./no-effect.js";

/**
 * Node has no function that exits all storages. An AsyncResource keeps its inherited stores under symbols with these
 * names: one per storage up to Node 22, and one for all from Node 24 on.
 */
const INHERITED: readonly unknown[] = ["kResourceStore", "context_frame"];

/** Code that is called in its scope sees no store. */
export function emptyContext(): AsyncResource {
  const resource = new AsyncResource("drumline", { requireManualDestroy: true });
  for (const symbol of Object.getOwnPropertySymbols(resource)) {
    if (isInherited(symbol)) Reflect.set(resource, symbol, undefined);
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

/** Warns if a version of Node keeps its stores under other names. */
export function checkEmptyContext(): void {
  const probe = new AsyncLocalStorage<true>();
  // Up to Node 22, using a storage slows down all promises of the process, so avoid running the probe. In those
  // versions, the storage exposes its symbol as a field.
  if (Object.values(probe).some(isInherited)) return;
  const leaks = probe.run(true, () => inEmptyContext(() => probe.getStore()));
  probe.disable();
  if (leaks) warnNoEffect("Leaving async contexts", "commands and effects may see the AsyncLocalStorage of a caller");
}

function isInherited(key: unknown): boolean {
  return typeof key === "symbol" && INHERITED.includes(key.description);
}
