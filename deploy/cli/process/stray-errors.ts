/**
 * Keeps a host running when an object leaves an error behind: a promise that nobody awaits, or an exception in a timer.
 * By default, Node would crash the process, and with it the replicas of all shards. An error in Drumline's own code
 * still crashes the process.
 */
import { fileURLToPath } from "node:url";
import type { Env } from "../../../shared/env/env.js";
import { type ErrorHandler, guardErrorHandler, isInErrorHandler } from "../../../shared/env/error-tracker.js";
import { errorLogFields, stackOf } from "../../../shared/text/thrown.js";

/** Folders of the package's compiled code and of its sources. Stack traces name the sources if source maps are on. */
const OWN = ["", "../shared/", "../nodehost/", "../master/", "../deploy/"]
  .map((folder) => new URL(`../../../${folder}`, import.meta.url))
  .flatMap((url) => [url.href, fileURLToPath(url)]);

/** True if this line of a stack trace points into Drumline's code. */
export function isDrumlineStackFrame(frame: string): boolean {
  return OWN.some((place) => frame.includes(place));
}

/**
 * Installs a handler for uncaught errors, which logs the application's errors instead of crashing. Returns a function
 * that removes the handler.
 */
export function surviveStrayErrors(env: Pick<Env, "logger" | "metrics" | "now">, tracker?: ErrorHandler): () => void {
  const { logger, metrics } = env;
  const track = tracker && guardErrorHandler(tracker, env);
  const count = metrics.counter(
    "drumline_object_stray_errors_total",
    "Rejected promises and exceptions that the application left unhandled",
  );
  const stop = (): void => void process.off("uncaughtException", onError);
  const onError = (error: unknown, origin: NodeJS.UncaughtExceptionOrigin): void => {
    if (isApplicationError(stackOf(error), origin)) {
      count.add();
      logger.error(
        { ...errorLogFields(error), origin },
        "the application left an error unhandled; the host keeps running",
      );
      // An unhandled error that comes from the application's own `onError` handler (`track`) is not passed to that
      // handler again, or it would loop forever.
      if (!isInErrorHandler()) track?.(error, { kind: "stray" });
      return;
    }
    stop();
    // Rethrow the error, so that Node prints it and ends the process, unless the application has a handler of its own.
    if (process.listenerCount("uncaughtException") > 0) return;
    process.nextTick(() => {
      throw error;
    });
  };
  process.on("uncaughtException", onError);
  return stop;
}

/**
 * True if an uncaught error is the application's, judging by its stack trace. Frames of Node and of other installed
 * packages are ignored.
 * - After an exception, the process may continue only if the exception did not interrupt a Drumline function. So the
 *   outermost caller, at the bottom of the stack, must be the application's code.
 * - An unhandled rejection interrupts nothing. It counts as the application's unless Drumline is the only code in its
 *   stack.
 */
export function isApplicationError(stack: string, origin: NodeJS.UncaughtExceptionOrigin): boolean {
  const frames = stack.split("\n").filter((line) => /^\s+at (.*[ (])?(file:\/\/)?\//.test(line));
  const named = frames.filter((frame) => isDrumlineStackFrame(frame) || !frame.includes("/node_modules/"));
  if (origin === "unhandledRejection") return named.length === 0 || !named.every(isDrumlineStackFrame);
  const bottom = named.at(-1);
  return bottom !== undefined && !isDrumlineStackFrame(bottom);
}
