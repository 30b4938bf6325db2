/** Shows on stderr that a long command is making progress. A short command shows nothing. */
import type { Output } from "./output.js";

const INTERVAL_MS = 5_000;

/**
 * A function that prints a progress line if one is due. Call it after each item. It needs no timer, so it also works in
 * a synchronous loop.
 */
export type ProgressPrinter = (text: () => string) => void;

/** Returns a function that prints a progress line to stderr, at most once per `INTERVAL_MS`. */
export function createProgressPrinter(output: Pick<Output, "json" | "note">): ProgressPrinter {
  let shownMs = performance.now();
  return (text) => {
    // Print nothing with --json, because programs then read errors from stderr.
    if (output.json || performance.now() - shownMs < INTERVAL_MS) return;
    shownMs = performance.now();
    output.note(text());
  };
}
