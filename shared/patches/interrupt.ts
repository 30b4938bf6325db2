/**
 * Lets the watchdog's worker thread run code on the main thread while the main thread is blocked. Only the inspector
 * can do that, and it takes the code as source text. No inspector port is opened.
 */
import { Session } from "node:inspector";
import { isMainThread } from "node:worker_threads";
import { warnPatchIneffective } from "./no-effect.js";
import { EFFECT_STORAGE_SYMBOL_NAME } from "./process-guard.js";

/**
 * Called by the watchdog's thread while the main thread is blocked. If the main thread is running an effect, this
 * function makes the main thread call `blame`, which records that effect as the cause of the blocking.
 */
export function recordBlockingEffect(): void {
  evaluate(
    `{ const store = process[Symbol.for("${EFFECT_STORAGE_SYMBOL_NAME}")]?.getStore(); store?.scopes.blame(store.scope) }`,
  );
}

/** Exits the process without calling any listener. */
export function forceExitProcess(code: number): void {
  evaluate(`process.reallyExit(${code})`);
}

function evaluate(expression: string): void {
  const session = new Session();
  session.connectToMainThread();
  session.post("Runtime.evaluate", { expression });
  session.disconnect();
}

/**
 * Checks that the watchdog can interrupt the current thread. Call it on the thread that is watched. Returns true if the
 * inspector can be used, and otherwise warns and returns false.
 *
 * On a worker thread it warns even if it returns true, because `recordBlockingEffect` reaches only the main thread.
 */
export function checkWatchdogCanInterrupt(): boolean {
  let works = false;
  const session = new Session();
  session.connect();
  // A session of the same thread answers synchronously.
  session.post("Runtime.evaluate", { expression: "typeof process.reallyExit" }, (error, answer) => {
    works = error === null && answer.result.value === "function";
  });
  session.disconnect();
  if (!works || !isMainThread) {
    warnPatchIneffective("The watchdog's use of the inspector", "an effect that blocks after an await is not stopped");
  }
  return works;
}
