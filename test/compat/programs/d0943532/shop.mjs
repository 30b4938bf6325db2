/** The objects of the programs beside this file. */
import { defineObject, Refusal } from "drumline/objects";

export const Ledger = defineObject("ledger", {
  initial: () => ({ lines: [] }),
  args: { note: [String] },
  commands: { note: ({ state }, line) => state.lines.push(line) },
  queries: { lines: ({ state }) => state.lines },
});

export const Cart = defineObject("cart", {
  initial: () => ({ items: {}, tags: new Set(), extra: null }),
  args: { add: [String, Number], checkOut: [], crash: [], count: [String] },
  commands: {
    add({ state }, item, count) {
      if (count <= 0) throw new Refusal("count", { count });
      state.items[item] = (state.items[item] ?? 0) + count;
      state.tags.add(item[0]);
      return state.items;
    },
    keep({ state }, value) {
      state.extra = value;
      return state.extra;
    },
    expire: ({ wakeAt, now }, afterMs) => wakeAt(now + afterMs),
    checkOut({ state, key, send, remove }) {
      send(Ledger, "all", "note", `${key}: ${Object.keys(state.items)}`);
      remove();
    },
    crash({ state }) {
      state.items.lost = 1;
      throw new Error("a bug");
    },
    // Names that a later version might want for itself.
    follow: () => "followed",
    find: () => "found",
  },
  queries: {
    all: ({ state }) => state,
    count: ({ state }, item) => state.items[item],
    who: ({ caller, key }) => [caller, key],
  },
  alarm: ({ remove }) => remove(),
  authorize: (caller) => caller !== "mallory",
});
