/** Chat rooms with a history of any length, readers that miss nothing, and a list of the rooms by their last message. */
import { collection, defineObject, Refusal } from "drumline/objects";

interface Message {
  readonly from: string;
  readonly text: string;
  readonly at: number;
}

export const Room = defineObject("room", {
  initial: () => ({ lastAt: 0 }),
  collections: { messages: collection<Message, number>({ follow: true }) },
  indexes: { active: (state) => state.lastAt },
  args: { say: [String], unsay: [Number], before: [Number] },
  commands: {
    say({ state, collections, caller = "somebody", now }, text) {
      state.lastAt = now;
      return collections.messages.append({ from: caller, text, at: now });
    },
    unsay({ collections, caller = "somebody" }, key) {
      if (collections.messages.get(key)?.from !== caller) throw new Refusal("not yours");
      collections.messages.delete(key);
    },
  },
  queries: {
    /** For scrolling back: the newest messages before this one. */
    before: ({ collections }, key) => collections.messages.list({ before: key, reverse: true, limit: 50 }),
    size: ({ collections }) => collections.messages.size,
  },
});
