/** The object of react.long.test.ts. */
import { collection, defineObject } from "../../nodehost/objects.js";

export const Room = defineObject("room", {
  initial: () => ({ count: 0 }),
  collections: { messages: collection<string, number>({ follow: true }) },
  args: { say: [String], label: [String] },
  authorize: () => true,
  commands: {
    say({ state, collections, key }, text: string) {
      state.count += 1;
      collections.messages.append(`${key}:${text}`);
    },
  },
  queries: { label: ({ state, key }, separator: string) => `${key}${separator}${state.count}` },
});
