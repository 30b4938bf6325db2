/** A bank with standing orders, alarms, vouchers that expire, and payouts, for the tests of recoveries and corrections. */
import { existsSync } from "node:fs";
import { setTimeout as pause } from "node:timers/promises";
import { collection, defineObject } from "../../nodehost/objects.js";

/** A third of the payouts last until the test creates a file, so that even slow corrections find some payouts in flight. */
async function payOut({ key }: { readonly key: string }): Promise<void> {
  do await pause(200);
  while (Number(key.slice(1)) % 3 === 0 && !existsSync("provider-is-fast"));
}

const Other = defineObject("account", {
  initial: () => ({}),
  commands: { deposit(_, _amount: number) {}, approve() {} },
});

export const Account = defineObject("account", {
  initial: () => ({ balance: 0, limit: 500, payee: "", started: 0, finished: 0 }),
  collections: { ledger: collection<number>() },
  alarm({ state, send }) {
    state.balance -= 1;
    send(Other, state.payee, "deposit", 1);
  },
  commands: {
    deposit({ state, collections }, amount: number) {
      state.balance += amount;
      collections.ledger.append(amount);
    },
    plan({ state, schedule, wakeAt, expireAt }, dueMs: number, payee: string, isVoucher: boolean) {
      state.payee = payee;
      schedule("rent", dueMs, "pay");
      wakeAt(dueMs);
      if (isVoucher) expireAt(dueMs + 1);
    },
    pay({ state, send }) {
      state.balance -= 10;
      send(Other, state.payee, "deposit", 10);
    },
    /** What a bad release does. */
    damage({ state }) {
      state.limit = 0;
    },
    payOut({ state, ask }) {
      state.started += 1;
      ask("approved", Other, "treasury", "approve");
    },
    approve() {},
    approved: ({ start }) => void start("payout"),
  },
  effects: { payout: { run: payOut, done: ({ state }) => ++state.finished } },
});
