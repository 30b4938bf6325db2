/** Preloaded into hosts, so that SIGURG makes them crash with an uncaught exception. */
import { isMainThread } from "node:worker_threads";

if (isMainThread) {
  process.on("SIGURG", () => {
    // Otherwise the host would take the error for one of its application, and keep running.
    process.removeAllListeners("uncaughtException");
    throw new Error("a crash that the benchmark has asked for");
  });
}
