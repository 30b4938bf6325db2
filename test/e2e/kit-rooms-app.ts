/** The objects of kit-rooms.ts. */
import { collection, defineObject } from "../../nodehost/objects.js";

export const Room = defineObject("room", {
  initial: () => ({ said: 0 }),
  collections: { lines: collection<{ n: number; text: string }>({ follow: true }) },
  indexes: { said: (state) => (state.said % 5 === 0 ? undefined : state.said) },
  commands: {
    say({ state, collections }, n: number, text: string) {
      // A writer repeats a call whose outcome is unknown.
      if (n <= state.said) return n;
      state.said += 1;
      return collections.lines.append({ n, text });
    },
  },
});
