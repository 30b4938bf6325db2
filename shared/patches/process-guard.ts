/**
 * Keeps unhandled errors in the async context of an effect from reaching the process's handlers.
 *
 * A listener for uncaught errors would change what happens to all other errors, and could not stop the application's
 * own listeners from exiting the process. So `process.emit` is wrapped when the process runs its first effect. Outside
 * an effect, the wrapper passes everything through.
 *
 * Libraries such as signal-exit assign to `process.emit` at any time, and restore the value that they saw when they
 * were imported. So the property is an accessor, which wraps whatever is assigned. Each assigned function gets its own
 * wrapper, because a library's function calls the previous `process.emit`. With one shared wrapper, that call would
 * lead back to the library's function, in a loop.
 *
 * All copies of the package in a process share one storage, so the shape of `EffectContextStore` must not change.
 */
import { AsyncLocalStorage } from "node:async_hooks";
import { warnPatchIneffective } from "./no-effect.js";

/** Name of the registered symbol under which `process` keeps the AsyncLocalStorage of effects. */
export const EFFECT_STORAGE_SYMBOL_NAME = "drumline.effects";

/**
 * The AsyncLocalStorage store of a running effect. `Scope` represents one attempt of the effect. The watchdog's thread
 * calls `blame` if the attempt blocks the event loop.
 */
export interface EffectContextStore<Scope> {
  readonly scope: Scope & { mark(): void };
  readonly scopes: { blame(scope: Scope): void; onStray(scope: Scope, error: unknown, origin: string): void };
}

/** The AsyncLocalStorage that tells in which effect, if any, the current code runs. */
export type EffectContextStorage<Scope> = AsyncLocalStorage<EffectContextStore<Scope> | undefined>;
type Callable = (...args: never[]) => unknown;

/**
 * Marks our wrappers: each stores a reference to itself under this key. A boolean flag would not work, because a
 * library may copy our wrapper's properties to its own function, which would then pass for ours. A copied reference
 * does not point to the function that holds it.
 */
const WRAPPER = Symbol.for("drumline.wrapper");

/** Returns the process-wide AsyncLocalStorage of effects, and creates it on first use. */
export function getEffectContextStorage<Scope>(): EffectContextStorage<Scope> {
  const key = Symbol.for(EFFECT_STORAGE_SYMBOL_NAME);
  if (!(key in process)) Object.defineProperty(process, key, { value: new AsyncLocalStorage() });
  return Reflect.get(process, key);
}

/**
 * Wraps `process.emit`, unless it is already wrapped. Call this function before each attempt of an effect, because
 * `Object.defineProperty` may have removed the wrapper.
 */
export function interceptUnhandledEffectErrors<Scope>(storage: EffectContextStorage<Scope>): void {
  if (!guardsEmit()) guardEmit(storage);
}

/** Warns if unhandled errors of effects can bypass the wrapper. Call it after `interceptUnhandledEffectErrors`. */
export function checkEffectErrorInterception(): void {
  const consequence = "an error that an effect leaves unhandled is treated as an error of the application";
  // With a capture callback, which `node:domain` and the REPL set, Node emits no `uncaughtException`.
  if (!guardsEmit() || process.hasUncaughtExceptionCaptureCallback())
    warnPatchIneffective("Wrapping process.emit", consequence);
}

function guardsEmit(): boolean {
  return isWrapper(Object.getOwnPropertyDescriptor(process, "emit")?.get);
}

function guardEmit<Scope>(storage: EffectContextStorage<Scope>): void {
  let current = guardedEmit(storage, process.emit);
  Reflect.defineProperty(process, "emit", {
    configurable: true,
    enumerable: true,
    get: asWrapper(() => current),
    set(this: object, emit: Callable) {
      // Test runners create objects that inherit from `process`. An assignment to such an object must affect only it.
      if (this === process) current = guardedEmit(storage, emit);
      else Object.defineProperty(this, "emit", { value: emit, writable: true, configurable: true, enumerable: true });
    },
  });
}

function guardedEmit<Scope>(storage: EffectContextStorage<Scope>, emit: Callable): Callable {
  if (isWrapper(emit)) return emit;
  return asWrapper(function (this: unknown, ...args: unknown[]): unknown {
    const [event, error] = args;
    const store = storage.getStore();
    if (store !== undefined && (event === "uncaughtException" || event === "unhandledRejection")) {
      storage.run(undefined, () => store.scopes.onStray(store.scope, error, event));
      return true;
    }
    if (event === "exit") store?.scope.mark();
    return Reflect.apply(emit, this, args);
  });
}

function asWrapper<Wrapper extends Callable>(wrapper: Wrapper): Wrapper {
  return Object.defineProperty(wrapper, WRAPPER, { value: wrapper });
}

function isWrapper(value: unknown): boolean {
  return typeof value === "function" && Reflect.get(value, WRAPPER) === value;
}
