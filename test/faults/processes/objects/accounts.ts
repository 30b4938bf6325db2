/**
 * The application of the chaos run: accounts that count what they send and get, in a state of bounded size. The objects
 * with bugs have the same type as the healthy ones, so that stopping a whole type or command does not pass for isolation.
 */
import { defineObject } from "../../../../nodehost/objects.js";

export type Bug = "throw" | "leak" | "hang" | "exhaust";

export interface Order {
  /** Differs in each call of an account. */
  readonly call: number;
  readonly to: string;
  readonly amount: number;
  /** Number of messages, each with the whole amount. */
  readonly parts: number;
  readonly paddingBytes: number;
}

export interface Books {
  balance: number;
  /** Number of transfers. */
  calls: number;
  recentCalls: number[];
  /** Number of messages, by the other account. */
  sent: Record<string, number>;
  got: Record<string, number>;
  alarmIsSet: boolean;
  /** The first things that must never happen. */
  violations: string[];
  bug: Bug | "";
}

/** The run changes this line for each release. A version stores money in units of 1 / VERSION. */
const VERSION = 2;
const RECENT_CALLS = 32;
const VIOLATIONS_MAX = 5;

function note({ violations }: Books, what: string): void {
  if (violations.length < VIOLATIONS_MAX) violations.push(what);
}

function misbehave(bug: Bug | ""): void {
  if (bug === "throw") throw new Error("a planted exception");
  if (bug === "leak") void Promise.reject(new Error("a planted rejection"));
  for (const kept: number[][] = []; bug === "exhaust";) kept.push(new Array<number>(8_000_000).fill(0.5));
  while (bug === "hang");
}

export const Account = defineObject("account", {
  version: VERSION,
  ...(VERSION > 1 && { migrate: (old: Books, from: number) => ({ ...old, balance: (old.balance / from) * VERSION }) }),
  initial: (): Books => {
    return { balance: 0, calls: 0, recentCalls: [], sent: {}, got: {}, alarmIsSet: false, violations: [], bug: "" };
  },
  commands: {
    transfer({ state, key, send }, { call, to, amount, parts, paddingBytes }: Order): number {
      if (state.recentCalls.includes(call)) note(state, `call ${call} ran twice`);
      state.recentCalls = [...state.recentCalls.slice(1 - RECENT_CALLS), call];
      for (let part = 0; part < parts; part++) {
        const number = (state.sent[to] ?? 0) + 1;
        state.sent[to] = number;
        state.balance -= amount * VERSION;
        send(
          Account,
          to,
          "deposit",
          { from: key, number, amount: amount * VERSION, bug: "" },
          "x".repeat(paddingBytes),
        );
      }
      state.calls += 1;
      return state.calls;
    },
    deposit(
      { state, from: version },
      message: { from: string; number: number; amount: number; bug: Bug | "" },
      _padding: string,
    ) {
      const { from, number, amount, bug } = message;
      misbehave(bug);
      const expected = (state.got[from] ?? 0) + 1;
      if (number !== expected) note(state, `message ${number} of ${from} came in the place of ${expected}`);
      state.got[from] = expected;
      state.balance += (amount / version) * VERSION;
    },
    remind({ state, now, wakeAt }, bug: Bug | "") {
      state.alarmIsSet = true;
      state.bug = bug;
      wakeAt(now + 50);
    },
    fail: (_, bug: Bug) => misbehave(bug),
    sendBug({ key, send }, to: string, bug: Bug) {
      send(Account, to, "deposit", { from: key, number: 1, amount: 0, bug }, "");
    },
  },
  alarm({ state }) {
    misbehave(state.bug);
    if (!state.alarmIsSet) note(state, "an alarm ran twice");
    state.alarmIsSet = false;
  },
  queries: { books: ({ state }): Books => ({ ...state, balance: state.balance / VERSION }) },
});
