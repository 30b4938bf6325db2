/**
 * The objects of recorded and upgraded deployments. They run in released builds and in the present one, so this file
 * imports only types of the product, and a command must never change what it does.
 */
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";

export type Objects = typeof import("../../nodehost/objects.js");

export const BANK = "bank";
/** The balance of a new wallet. */
export const FUNDS = 1_000_000;

/** A value of each kind that objects can store since 0.2. */
export function everyValue(): Record<string, unknown> {
  return {
    nothing: [undefined, null],
    truth: [false, true],
    numbers: [0, 1, -1, 0.1, 2 ** 53 - 1, -(2 ** 53), 1e300],
    texts: ["", "plain", "äö € 😀 ".repeat(8), "half \ud83d"],
    bytes: [new Uint8Array(0), Uint8Array.of(0, 1, 255)],
    bigints: [0n, 2n ** 80n, -(2n ** 70n)],
    nested: { list: [[], {}, [{ deep: [1] }]], $bigint: "no bigint" },
    map: new Map<unknown, unknown>([
      [1, "one"],
      ["set", new Set([2n])],
    ]),
    set: new Set<unknown>(["a", 3, null]),
  };
}

interface Drawer {
  kept: unknown;
  list: number[];
  marks: Record<string, number>;
  seen: Map<number, string>;
}

function defineBox({ defineObject }: Objects) {
  return defineObject("box", {
    version: 2,
    initial: (): Drawer => ({ kept: null, list: [1, 2, 3], marks: { first: 0 }, seen: new Map() }),
    commands: {
      keep({ state }, value: unknown) {
        state.kept = value;
      },
      /** Causes every kind of change in place. */
      stir({ state }, round: number) {
        state.list.splice(1, 1, round, round + 1);
        state.marks[`round ${round}`] = round;
        delete state.marks[`round ${round - 1}`];
        state.marks["first"] = round;
        state.seen.set(round, "stirred");
      },
      discard: ({ remove }) => remove(),
    },
    queries: { kept: ({ state }) => state.kept },
  });
}

export function defineBank(objects: Objects) {
  const { defineObject, Refusal } = objects;
  const Till = defineObject("till", {
    initial: () => ({ total: 0, credits: 0, isClosed: false }),
    commands: {
      credit({ state }, amount: number) {
        if (state.isClosed) throw new Error("the till is closed");
        state.total += amount;
        state.credits += 1;
      },
      setClosed({ state }, isClosed: boolean) {
        state.isClosed = isClosed;
      },
    },
    queries: { takings: ({ state }) => ({ total: state.total, credits: state.credits }) },
  });
  const Wallet = defineObject("wallet", {
    initial: () => ({ balance: FUNDS, rings: 0 }),
    args: { pay: [String, Number] },
    commands: {
      pay({ state, send }, till, amount) {
        if (amount > state.balance) throw new Refusal("insufficient", { balance: state.balance });
        state.balance -= amount;
        send(Till, till, "credit", amount);
        return state.balance;
      },
      remind: ({ wakeAt, now }, afterMs: number) => wakeAt(now + afterMs),
    },
    queries: { balance: ({ state }) => state.balance, rings: ({ state }) => state.rings },
    alarm({ state }) {
      state.rings += 1;
    },
  });
  return { Box: defineBox(objects), Till, Wallet };
}

/** An object that uses everything which needs feature level 3. */
export function defineClerk({ defineObject }: Objects) {
  return defineObject("clerk", {
    initial: () => ({ seen: [] as string[] }),
    effects: { call: { run: async () => "effect", done: ({ state }, result: string) => void state.seen.push(result) } },
    commands: {
      start: ({ start }) => start("call"),
      schedule: ({ schedule, now }) => schedule("soon", now, "note", "timer"),
      expire: ({ expireAt, now }) => expireAt(now + 86_400_000),
      note: ({ state }, text: string) => void state.seen.push(text),
    },
    queries: { seen: ({ state }) => state.seen },
  });
}

export type Bank = ReturnType<typeof defineBank>;

/** Writes the module for `--app-module`, with the `drumline/objects` at this URL. Returns its path. */
export function writeBankModule(directory: string, objectsUrl: string): string {
  const lines = [
    `import * as objects from ${JSON.stringify(objectsUrl)};`,
    `import { defineBank, defineClerk } from ${JSON.stringify(import.meta.url)};`,
    "export const { Box, Till, Wallet } = defineBank(objects);",
    "export const Clerk = defineClerk(objects);",
  ];
  const path = join(directory, `${BANK}.mjs`);
  mkdirSync(directory, { recursive: true });
  writeFileSync(path, `${lines.join("\n")}\n`);
  return path;
}
