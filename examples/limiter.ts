/**
 * A replicated object that limits how often something may be done: a burst of five, then once a minute. Hosts run it
 * (`drumline nodehost --app-module limiter.js`), and rate-limiter.ts calls it.
 */
import { defineObject, Refusal } from "drumline/objects";

const CALLS = 5;
const CALL_MS = 60_000;

export const Limiter = defineObject("limiter", {
  initial: () => ({ usedUntilMs: 0 }),
  commands: {
    /** Takes one token and returns how many are left. Without a token it refuses with `retryAfterMs`. */
    take({ state, now, wakeAt }) {
      const usedMs = Math.max(0, state.usedUntilMs - now) + CALL_MS;
      const leftMs = CALLS * CALL_MS - usedMs;
      if (leftMs < 0) throw new Refusal("limited", { retryAfterMs: -leftMs });
      state.usedUntilMs = now + usedMs;
      wakeAt(state.usedUntilMs);
      return Math.floor(leftMs / CALL_MS);
    },
  },
  /** A limiter that has all its tokens again is like a new one. Without this, every key would stay for ever. */
  alarm: ({ remove }) => remove(),
});
