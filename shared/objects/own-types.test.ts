/**
 * What compiles in a definition that refers to its own commands and effects, and what does not. The package's test
 * compiles this file with the oldest TypeScript, too.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type CommandContext, defineObject, type ObjectDefinition, type ObjectHandle } from "./define.js";
import type { Asked, Reply } from "./definition.js";

interface State {
  status: string;
  cents: number;
}

const initial = (): State => ({ status: "", cents: 0 });

const Stock = defineObject("stock", {
  initial: () => ({ count: 0 }),
  args: { add: [Number] },
  commands: {
    reserve({ state }, count: number) {
      state.count -= count;
      return state.count;
    },
    add({ state, schedule }, count) {
      state.count += count;
      schedule("more", 1, "add", 1);
      // @ts-expect-error an argument that does not fit its schema
      schedule("more", 1, "add", "1");
    },
    order({ start, cancel }) {
      cancel("order");
      // @ts-expect-error no such effect
      cancel("odrer");
      start("order", "pens", 1);
      // @ts-expect-error an argument that does not fit its schema
      start("order", 1, 1);
    },
  },
  effects: {
    order: {
      args: [String, Number],
      run: (_, item, count) => item.length * count,
      done({ state }, result, item) {
        state.count += result + item.length;
      },
    },
  },
});

function finish({ state, start }: CommandContext<State>): string {
  start("mail", "a helper may start any effect");
  return state.status;
}

const Order = defineObject("order", {
  initial,
  internal: ["reserved"],
  commands: {
    pay({ state, start, schedule, ask }) {
      start("charge", state.cents);
      // @ts-expect-error a misspelt effect
      start("charg", 1);
      // @ts-expect-error a wrong argument
      start("charge", "1");
      // @ts-expect-error a missing argument
      start("charge");
      schedule("late", 1, "cancel", "late");
      // @ts-expect-error a wrong argument
      schedule("late", 1, "cancel", 1);
      // @ts-expect-error a misspelt command
      schedule("late", 1, "cance");
      ask("reserved", Stock, "k", "reserve", 1);
      // @ts-expect-error a command that takes no reply
      ask("cancel", Stock, "k", "reserve", 1);
      // @ts-expect-error a reply with another value
      ask("reserved", Stock, "k", "add", 1);
      // @ts-expect-error a wrong argument
      ask("reserved", Stock, "k", "reserve", "1");
      return state.status;
    },
    again(context) {
      context.send(Order, "k", "cancel", "x");
      return finish(context);
    },
    end: (context) => finish(context),
    finish,
    cancel({ state }, why: string) {
      state.status = why;
    },
    reserved({ state }, reply: Reply<number>, { args }: Asked<[number]>) {
      if (reply.refusal === undefined) state.cents = reply.value + args[0];
    },
  },
  queries: { status: ({ state }) => state.status },
  effects: {
    charge: {
      run: async ({ id, object, key }, cents: number) => {
        await object(Stock, key).add(1);
        return { id, cents };
      },
      done({ state, start, id }, receipt, cents) {
        state.status = receipt.id + id;
        state.cents = cents;
        // @ts-expect-error the result has the type that run returns
        state.status = receipt.cents;
        // @ts-expect-error the arguments have the types that run takes
        state.status = cents;
        // @ts-expect-error a wrong argument
        start("mail", 1);
      },
      failed: (context) => finish(context),
    },
    mail: {
      async run({ object, key }, to: string) {
        await object(Order, key).reserved({ value: 1 }, { key: to, args: [1] });
      },
      failed({ state }, error, to) {
        state.status = error.outcome + to;
      },
    },
  },
  alarm({ start }) {
    // @ts-expect-error a wrong argument
    start("mail", 1);
  },
});

/** Its `return` expressions are checked before the definition is inferred. */
const Early = defineObject("early", {
  initial,
  commands: {
    first({ start, schedule }) {
      start("count", 1);
      schedule("t", 1, "second", 1);
    },
    second: ({ start }, n: number) => start("count", n),
    // @ts-expect-error names are still checked
    third: ({ start }) => start("other"),
  },
  effects: {
    count: {
      run: ({ id }, n: number) => ({ id, n }),
      done({ state }, { id }: { id: string }, n: number) {
        state.status = id + n;
      },
    },
    name: { run: ({ id }) => id, done: ({ state }, name) => void state.status.concat(name) },
  },
});

const Explicit = defineObject<State, { add(context: CommandContext<State>, by: number): number }>("explicit", {
  initial,
  commands: { add: ({ state }, by) => state.cents + by },
});

/** An annotation, as definitions that send to each other need one. */
const Annotated: ObjectDefinition<State, { add(context: CommandContext<State>, by: number): void }> = defineObject(
  "annotated",
  {
    initial,
    commands: { add: ({ send }, by: number): void => send(Annotated, "k", "add", by) },
  },
);

test("handles have the types of their commands, without the internal ones", () => {
  const use = async (
    order: ObjectHandle<typeof Order>,
    early: ObjectHandle<typeof Early>,
    explicit: ObjectHandle<typeof Explicit>,
  ): Promise<[string, number]> => {
    // @ts-expect-error an internal command
    await order.reserved({ value: 1 }, { key: "", args: [1] });
    // @ts-expect-error a wrong argument
    await order.cancel(1);
    // @ts-expect-error a wrong argument
    await early.second("1");
    return [await order.again(), await explicit.add(1)];
  };
  assert.equal(typeof use, "function");
});

test("a wrong effect or internal command is refused with its reason", () => {
  const commands = { a() {} };
  const run = (): void => {};
  // @ts-expect-error no such command
  assert.throws(() => defineObject("x", { initial, commands, internal: ["b"] }), /lists "b", .* commands: a/);
  assert.throws(
    // @ts-expect-error a misspelt hook
    () => defineObject("x", { initial, commands, effects: { e: { run, don() {} } } }),
    /"don" is not an option/,
  );
  // @ts-expect-error a misspelt part
  assert.throws(() => defineObject("x", { initial, commands, efects: {} }), /"efects" is not a/);
  // @ts-expect-error no run
  assert.throws(() => defineObject("x", { initial, commands, effects: { e: {} } }), /e\.run must be a function/);
  const withEffect = (more: object) => () => defineObject("x", { initial, commands, effects: { e: { run, ...more } } });
  assert.throws(withEffect({ done: async () => {} }), /effects\.e\.done is async/);
  withEffect({ timeoutMs: 86_400_000, attempts: 1 })();
  assert.throws(withEffect({ timeoutMs: 86_400_001 }), /timeoutMs is 86400001, expected a whole number from 1 to/);
  assert.throws(withEffect({ attempts: 0 }), /attempts is 0/);
  const withEffects = (length: number) => () => {
    const effects = Object.fromEntries(Array.from({ length }, (_, i) => [`e${i}`, { run }]));
    return defineObject("x", { initial, commands, effects });
  };
  withEffects(64)();
  assert.throws(withEffects(65), /x has 65 effects, but the limit is 64/);
});
