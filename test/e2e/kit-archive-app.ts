/** Two releases of an account whose rows and timer follow from its balance, so that a mix of two moments shows. */
import { collection, defineObject } from "../../nodehost/objects.js";

export const ROWS_KEPT = 5;

function release(isBad: boolean) {
  return defineObject("account", {
    initial: () => ({ balance: 0, limit: 0, name: "" }),
    collections: { entries: collection<number>() },
    commands: {
      deposit({ state, collections: { entries }, schedule, now }) {
        entries.delete(entries.append(++state.balance) - ROWS_KEPT);
        schedule("statement", now + 86_400_000, "report", state.balance);
      },
      report(_, _balance: number) {},
      rename({ state }, name: string) {
        state.name = name;
        if (isBad) state.limit = 0;
      },
    },
  });
}

export const Account = release(false);
export const BadAccount = release(true);
