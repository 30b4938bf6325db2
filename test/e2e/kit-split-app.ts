/** The bank of splits.long.test.ts. Each transfer sends a message, adds a row, sets a timer and starts an effect. */
import { setTimeout as pause } from "node:timers/promises";
import { collection, defineObject } from "../../nodehost/objects.js";

const TIMER_MS = 150;
const EFFECT_MS = 100;

export const Account = defineObject("account", {
  initial: () => ({
    balance: 0,
    transfers: 0,
    timers: 0,
    effects: 0,
    /** Number of messages, by the other account. */
    sent: {} as Record<string, number>,
    got: {} as Record<string, number>,
    outOfOrder: 0,
  }),
  collections: { history: collection<number>({ follow: true }) },
  indexes: { byBalance: (state) => state.balance },
  commands: {
    transfer({ state, key, now, collections, send, schedule, start }, to: string, amount: number): number {
      const number = (state.sent[to] ?? 0) + 1;
      state.sent[to] = number;
      state.balance -= amount;
      state.transfers += 1;
      collections.history.append(state.transfers);
      send(Account, to, "deposit", key, number, amount);
      schedule(`after ${state.transfers}`, now + TIMER_MS, "ring");
      start("notify");
      return state.transfers;
    },
    deposit({ state }, from: string, number: number, amount: number) {
      if (number !== (state.got[from] ?? 0) + 1) state.outOfOrder += 1;
      state.got[from] = number;
      state.balance += amount;
    },
    ring({ state }) {
      state.timers += 1;
    },
  },
  effects: {
    notify: {
      run: (): Promise<void> => pause(EFFECT_MS),
      done({ state }) {
        state.effects += 1;
      },
    },
  },
  queries: { books: ({ state }) => state, transfers: ({ state }) => state.transfers },
});
