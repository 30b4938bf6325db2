/**
 * A whole deployment whose effect misbehaves after an `await`, for the tests of effects. Its arguments are a directory,
 * "start" or "wait", and a kind of misbehaviour. Once no effect is left to run, it prints the notes that the effects wrote
 * and the errors of the stopped effects.
 */
import { setTimeout as pause } from "node:timers/promises";
import { open } from "../../deploy/server/index.js";
import { defineObject } from "../../shared/objects/define.js";

const fail = (): never => {
  throw new Error("left behind");
};

const KINDS: Readonly<Record<string, (signal: AbortSignal) => unknown>> = {
  async leak(signal) {
    void Promise.reject(new Error("left behind"));
    setImmediate(fail);
    void Promise.reject("no error");
    signal.addEventListener("abort", fail);
    await new Promise(() => {});
  },
  block() {
    for (;;);
  },
  exit: () => process.exit(3),
};

const Job = defineObject("job", {
  initial: () => ({ notes: [] as string[] }),
  internal: ["note"],
  commands: {
    go: ({ start }, how: string) => start(how === "leak" ? "brief" : "work", how),
    note: ({ state }, text: string) => state.notes.push(text),
  },
  queries: { notes: ({ state }) => state.notes },
  effects: {
    work: {
      async run({ object, signal }, how: string): Promise<void> {
        await pause(1);
        await KINDS[how]?.(signal);
        // Some of these are in another shard.
        for (const key of ["a", "b", "c", "d"]) await object(Job, key).note(how);
      },
    },
    brief: { timeoutMs: 10, attempts: 1, run: ({ signal }, how: string) => KINDS[how]?.(signal) },
  },
});

const [data = "", step, how = ""] = process.argv.slice(2);
const drumline = await open({
  objects: [Job],
  data,
  shards: 2,
  timeoutMs: 600_000,
  commandLimitMs: how === "block" ? 1_000 : 600_000,
});
if (step === "start") await drumline.object(Job, "bad").go(how);
await drumline.object(Job, "good").go("fine");
for (;;) {
  const shards = await drumline.status();
  const stopped = shards.flatMap(({ failing }) => failing.filter(({ isStopped }) => isStopped));
  if (shards.reduce((sum, { effects = 0 }) => sum + effects, 0) === stopped.length) {
    const notes = await Promise.all(["a", "b", "c", "d"].map((key) => drumline.object(Job, key).notes()));
    process.stdout.write(`${notes.map(([first]) => first)}\n${stopped.map(({ error }) => error)}\n`);
    break;
  }
  await pause(20);
}
await drumline.close();
// An unhandled rejection that does not come from an effect still crashes the process.
if (how === "leak") void Promise.reject(new Error("not of an effect"));
