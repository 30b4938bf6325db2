/**
 * Knows which effect the process is running, also in the timers and promises that the effect has made. So an error that
 * an effect leaves unhandled does not end the process, and an effect that blocks or exits is named in the marker of its
 * host (crash-guard.ts).
 *
 * A listener for uncaught errors would change what happens to all other errors, and could not keep the application's
 * own listeners from ending the process. So `process.emit` is wrapped, once per process and only when the first effect
 * runs. Outside an effect, it passes everything on.
 */
import { AsyncLocalStorage } from "node:async_hooks";
import type { Env, TimerHandle } from "../../../shared/env/env.js";
import { detailsOf } from "./failures.js";
import { EFFECT_STORAGE, type Watchdog } from "./watchdog.js";

/** One attempt of an effect. */
export interface Scope {
  /** Type and name, for messages. */
  readonly what: string;
  readonly key: string;
  /** Writes the marker that names the effect, until the next turn of the event loop. */
  mark(): void;
  /** Says whether the effect may write a line to the log. */
  mayLog(nowMs: number): boolean;
}

interface Store {
  readonly scope: Scope;
  readonly scopes: Pick<EffectScopes, "blame" | "onStray">;
}

function storageOfProcess(): AsyncLocalStorage<Store | undefined> {
  const known = Reflect.get(process, Symbol.for(EFFECT_STORAGE));
  if (known !== undefined) return known;
  const storage = new AsyncLocalStorage<Store | undefined>();
  Object.defineProperty(process, Symbol.for(EFFECT_STORAGE), { value: storage });
  const { emit } = process;
  process.emit = function (this: unknown, ...args: unknown[]): unknown {
    const [event, error] = args;
    const store = storage.getStore();
    if (store !== undefined && (event === "uncaughtException" || event === "unhandledRejection")) {
      storage.run(undefined, () => store.scopes.onStray(store.scope, error, event));
      return true;
    }
    if (event === "exit") store?.scope.mark();
    return Reflect.apply(emit, this, args);
  } as typeof process.emit;
  return storage;
}

/** The scopes of one host's effects. */
export class EffectScopes {
  readonly #env: Pick<Env, "logger" | "metrics" | "timers" | "now">;
  readonly #watchdog: Watchdog | undefined;
  #storage: AsyncLocalStorage<Store | undefined> | undefined;
  #beats: TimerHandle | undefined;

  constructor(env: Pick<Env, "logger" | "metrics" | "timers" | "now">, watchdog: Watchdog | undefined) {
    this.#env = env;
    this.#watchdog = watchdog;
  }

  /** Runs code of the effect. */
  enter<T>(scope: Scope, run: () => T): T {
    this.#storage ??= storageOfProcess();
    this.blame(scope);
    try {
      return this.#storage.run({ scope, scopes: this }, run);
    } finally {
      this.#watchdog?.end();
    }
  }

  /** Runs code of the host that an effect has called, so that the errors of the host still end it. */
  leave<T>(run: () => T): T {
    return this.#storage === undefined ? run() : this.#storage.run(undefined, run);
  }

  /** Watches the event loop for as long as `isBusy` says that effects run. */
  watch(isBusy: () => boolean): void {
    const watchdog = this.#watchdog;
    if (watchdog === undefined || this.#beats !== undefined) return;
    watchdog.beat(true);
    this.#beats = this.#env.timers.every(watchdog.beatMs, () => {
      watchdog.beat(isBusy());
      if (isBusy()) return;
      this.#beats?.cancel();
      this.#beats = undefined;
    });
  }

  /** If the process hangs or ends now, this effect is the cause. */
  blame(scope: Scope): void {
    this.leave(() => {
      scope.mark();
      this.#watchdog?.begin(scope.what, true);
    });
  }

  onStray(scope: Scope, error: unknown, origin: string): void {
    const { logger, metrics } = this.#env;
    const help = "Rejected promises and exceptions that the application left unhandled";
    metrics.counter("drumline_object_stray_errors_total", help).add();
    if (!scope.mayLog(this.#env.now())) return;
    const fields = { origin, method: scope.what, key: scope.key, ...detailsOf(error) };
    logger.error(fields, "an effect left an error unhandled; the host goes on");
  }
}
