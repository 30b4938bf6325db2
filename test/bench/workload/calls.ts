/** Closed-loop load and bursts. A failed call is counted and never retried. */
import { randomBytes } from "node:crypto";

/** Receives the number of the call, counted from 0. */
export type Call = (number: number) => Promise<unknown>;

export interface Outcome {
  readonly succeeded: number;
  readonly failed: number;
  readonly tookMs: number;
  readonly longestMs: number;
}

/** Each caller makes one call after another while `shouldCall` returns true for the next number. */
export async function callWhile(
  callers: number,
  shouldCall: (number: number) => boolean,
  call: Call,
): Promise<Outcome> {
  const startMs = performance.now();
  const outcome = { succeeded: 0, failed: 0, longestMs: 0 };
  let next = 0;
  const runCaller = async (): Promise<void> => {
    while (shouldCall(next)) {
      const sentMs = performance.now();
      try {
        await call(next++);
        outcome.succeeded += 1;
      } catch {
        outcome.failed += 1;
      }
      outcome.longestMs = Math.max(outcome.longestMs, performance.now() - sentMs);
    }
  };
  await Promise.all(Array.from({ length: callers }, runCaller));
  return { ...outcome, tookMs: performance.now() - startMs };
}

export function callFor(callers: number, durationMs: number, call: Call): Promise<Outcome> {
  const endMs = performance.now() + durationMs;
  return callWhile(callers, () => performance.now() < endMs, call);
}

/** Starts all calls in one turn of the event loop. */
export function burst(count: number, call: Call): Promise<Outcome> {
  return callWhile(count, (number) => number < count, call);
}

export const throughput = ({ succeeded, tookMs }: Outcome): number => (1_000 * succeeded) / tookMs;

export const randomText = (length: number): string => randomBytes((length * 3) / 4).toString("base64");

/** NaN if there are no values. */
export function percentile(values: readonly number[], percent: number): number {
  return Float64Array.from(values).sort()[Math.ceil((values.length * percent) / 100) - 1] ?? Number.NaN;
}
