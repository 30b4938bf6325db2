/** Helpers for tests that wait for events in real time. */
import { OpError } from "../../shared/errors.js";
import { steadyNow } from "./steady.js";

/** Real time after which a program, a call or a page counts as hanging; far longer than a busy machine needs. */
export const HANG_MS = 600_000;

/**
 * Waits for a condition. The limit only ends a broken run: the result of a test never depends on the time it took. The
 * limit is measured by the steady clock, so a busy machine does not reach it sooner than an idle one.
 */
export async function eventually<T>(
  what: string,
  probe: () => Promise<T | undefined> | T | undefined,
  limitMs = 30_000,
): Promise<T> {
  const end = steadyNow() + limitMs;
  let last: unknown;
  for (;;) {
    try {
      const value = await probe();
      if (value !== undefined && value !== false) return value;
    } catch (error) {
      last = error;
    }
    if (steadyNow() > end) {
      throw new Error(
        `did not happen within ${limitMs} ms: ${what}${last === undefined ? "" : ` (last: ${String(last)})`}`,
      );
    }
    await new Promise((resolve) => setTimeout(resolve, 10));
  }
}

/**
 * Repeats a request while it is refused for a temporary reason, such as an election or a member that was briefly
 * silent.
 */
export async function insist<T>(request: () => Promise<T>, limitMs = 30_000): Promise<T> {
  const end = steadyNow() + limitMs;
  for (;;) {
    try {
      return await request();
    } catch (error) {
      const passes = error instanceof OpError && error.outcome === "rejected" && error.retryable;
      if (!passes || steadyNow() > end) throw error;
    }
    await new Promise((resolve) => setTimeout(resolve, 10));
  }
}
