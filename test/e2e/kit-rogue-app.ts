/** Effects that misbehave, and one that does not. Hosts load a copy of this file, as the code of an application. */
import { defineObject } from "drumline/objects";

export const app = "rogue";

/** Attempts of `hangs` in this process that wait, and the most that ever did. */
const hanging = { now: 0, most: 0 };

const counted = {
  done: ({ state }: { state: { done: number } }) => state.done++,
  failed: ({ state }: { state: { failed: number } }) => state.failed++,
};

const effects = {
  works: { ...counted, run: async () => {} },
  hangs: {
    ...counted,
    timeoutMs: 600_000,
    async run({ signal }: { signal: AbortSignal }) {
      hanging.most = Math.max(hanging.most, ++hanging.now);
      await new Promise((resolve) => signal.addEventListener("abort", resolve));
      hanging.now -= 1;
    },
  },
  ignoresSignal: { ...counted, timeoutMs: 50, attempts: 2, run: () => new Promise<void>(() => {}) },
  throws: { ...counted, attempts: 2, run: (): Promise<void> => JSON.parse("{") },
  throwsNothing: { ...counted, attempts: 1, run: () => Promise.reject(undefined) },
  throwsForEver: { ...counted, run: () => Promise.reject(new Error("x".repeat(1_000_000))) },
  leaks: {
    ...counted,
    async run() {
      void Promise.reject(new Error("nobody waits for this"));
      setImmediate(() => JSON.parse("{"));
    },
  },
  listenerThrows: {
    ...counted,
    timeoutMs: 50,
    attempts: 1,
    run: ({ signal }: { signal: AbortSignal }) =>
      new Promise<void>(() => signal.addEventListener("abort", () => JSON.parse("{"))),
  },
};

export type RogueEffect = keyof typeof effects;

export const Rogue = defineObject("rogue", {
  initial: () => ({ done: 0, failed: 0 }),
  effects,
  commands: {
    begin({ start }, name: RogueEffect, count: number) {
      for (let i = 0; i < count; i++) start(name);
    },
    remove: ({ remove }) => remove(),
    /** A command, so that the host that runs the effects answers. It needs `--expose-gc`. */
    measure() {
      globalThis.gc?.();
      return { ...hanging, heapMiB: process.memoryUsage().heapUsed / 2 ** 20 };
    },
  },
  queries: { counts: ({ state }) => state },
});
