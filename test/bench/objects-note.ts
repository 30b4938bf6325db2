/** The object of the benchmark in objects.ts: it stores a text, as a put of the app kv does. */
import { defineObject } from "../../nodehost/objects.js";

export const Note = defineObject("note", {
  initial: () => ({ text: "", writes: 0 }),
  commands: {
    write({ state }, text: string) {
      state.text = text;
      state.writes += 1;
      return state.writes;
    },
  },
});
