/** The module of the hosts in large-writes.long.test.ts and refusals.root.test.ts. */
import { defineObject } from "../../nodehost/objects.js";

export const Box = defineObject("box", {
  initial: () => ({ value: "" as string | Uint8Array }),
  commands: {
    put({ state }, value: string | Uint8Array) {
      state.value = value;
    },
    drop: ({ remove }) => remove(),
  },
  queries: { size: ({ state }) => state.value.length },
});
