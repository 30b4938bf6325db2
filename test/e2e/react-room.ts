/** The objects of react.long.test.ts. */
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

/** Each user gets another answer under the same key. */
export const Note = defineObject("note", {
  initial: () => ({}),
  authorize: () => true,
  commands: {},
  queries: { title: ({ caller, key }) => `${caller}:${key}` },
});

/** Only the web server invites. */
export const Team = defineObject("team", {
  initial: () => ({ members: new Set<string>() }),
  collections: { messages: collection<string, number>({ follow: true }) },
  authorize: (caller, _key, _name, { state }) => caller === undefined || state.members.has(caller),
  commands: {
    invite({ state, collections }, user: string) {
      state.members.add(user);
      collections.messages.append(`${user}:welcome`);
    },
  },
  queries: { greeting: ({ caller }) => `${caller}:member` },
});
