/**
 * Runs code outside of every async context. Timers, streams and promises pass the stores of AsyncLocalStorage on to
 * whatever they call, so without this file, work that is shared by many callers would run in the context of the first
 * caller, with that caller's trace and user.
 *
 * It would not be enough to call `AsyncLocalStorage.snapshot()` when this file is imported. A module is evaluated in
 * the context of the code that imports it, and a framework that loads its routes on demand would import this module
 * during a request.
 */
import { AsyncLocalStorage, AsyncResource } from "node:async_hooks";
import { warnPatchIneffective } from "./no-effect.js";

/**
 * An AsyncResource keeps its inherited stores under symbols with these names. All storages share `context_frame`,
 * unless Node runs with `--no-async-context-frame`. The inherited stores are cleared directly, because Node has no
 * function that exits all storages.
 */
const INHERITED: readonly unknown[] = ["kResourceStore", "context_frame"];

/** Returns an AsyncResource in whose scope every AsyncLocalStorage is empty. */
export function createEmptyAsyncContext(): AsyncResource {
  const resource = new AsyncResource("drumline", { requireManualDestroy: true });
  for (const symbol of Object.getOwnPropertySymbols(resource)) {
    if (isInherited(symbol)) Reflect.set(resource, symbol, undefined);
  }
  return resource;
}

/**
 * Calls `run` with every AsyncLocalStorage empty. Each call gets a new context, so that `enterWith` in one call does
 * not affect the next.
 */
export function inEmptyContext<T>(run: () => T): T {
  const resource = createEmptyAsyncContext();
  try {
    return resource.runInAsyncScope(run);
  } finally {
    resource.emitDestroy();
  }
}

/**
 * Checks that `inEmptyContext` works. Warns if it does not, which happens if this version of Node keeps the stores of
 * AsyncLocalStorage under other symbol names.
 */
export function warnIfAsyncContextLeaks(): void {
  const probe = new AsyncLocalStorage<true>();
  const leaks = probe.run(true, () => inEmptyContext(() => probe.getStore()));
  probe.disable();
  if (leaks)
    warnPatchIneffective("Leaving async contexts", "commands and effects may see the AsyncLocalStorage of a caller");
}

function isInherited(key: unknown): boolean {
  return typeof key === "symbol" && INHERITED.includes(key.description);
}
