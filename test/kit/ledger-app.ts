/** An object that keeps every number that it is given, so that a test sees lost and repeated calls. */
import { defineObject } from "../../nodehost/objects.js";

export const Ledger = defineObject("ledger", {
  initial: () => ({ numbers: [] as number[] }),
  commands: {
    add({ state }, number: number) {
      state.numbers.push(number);
    },
  },
  queries: { all: ({ state }) => [...state.numbers] },
});
