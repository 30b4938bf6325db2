/**
 * Leaves errors unhandled inside and outside of effects, while signal-exit replaces and restores `process.emit`. Its
 * argument says whether signal-exit is imported "before" or "after" the first effect. It prints which handler got which
 * error.
 */
import { createRequire } from "node:module";
import { setImmediate as nextTurn } from "node:timers/promises";
import { type EffectAttemptScope, EffectScopes } from "../../nodehost/objects/effects/effect-scopes.js";
import { createRealEnv } from "../../shared/env/real-env.js";

const load = (): { onExit(call: () => void): () => void } => createRequire(import.meta.url)("signal-exit");
const seen: string[] = [];
const note = (who: string) => (error: unknown) => void seen.push(`${who} ${Object(error).message}`);
const scopes = new EffectScopes(createRealEnv(), undefined, note("effect"));
const task = { type: "job", key: "a", name: "work.run", label: "" };
const scope: EffectAttemptScope = { what: "job.work.run", task, number: 1, state: "running", mark() {} };

async function leak(when: string): Promise<void> {
  const fail = (how: string) => (): never => {
    throw new Error(`${when} ${how}`);
  };
  void Promise.resolve().then(fail("promise"));
  queueMicrotask(fail("microtask"));
  setImmediate(fail("timer"));
  await nextTurn();
  await nextTurn();
}

process.on("uncaughtException", note("process")).on("unhandledRejection", note("process"));
if (process.argv[2] === "before") load();
await scopes.enter(scope, async () => {
  await leak("first");
  const unload = load().onExit(() => {});
  await leak("loaded");
  unload();
  await leak("unloaded");
});
// Instrumentation libraries redefine `process.emit` in this way.
Object.defineProperty(process, "emit", { value: Object.getPrototypeOf(process).emit, writable: true });
await scopes.enter(scope, () => leak("redefined"));
await leak("outside");
load().onExit(() => void process.stdout.write(JSON.stringify(seen.sort())));
