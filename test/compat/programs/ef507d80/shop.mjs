/** The objects of the programs beside this file. */
import { collection, defineObject, Refusal } from "drumline/objects";

export const Stock = defineObject("stock", {
  initial: () => ({ count: 3 }),
  internal: ["reserve"],
  commands: {
    reserve({ state }, count) {
      if (count > state.count) throw new Refusal("sold out", { left: state.count });
      state.count -= count;
      return state.count;
    },
  },
});

export const Order = defineObject("order", {
  initial: () => ({ customer: "", cents: 0, seen: [] }),
  collections: { notes: collection({ follow: true }), lines: collection() },
  indexes: { cents: (state) => state.cents || undefined, byCustomer: (state) => [state.customer, state.cents] },
  args: { note: [String], place: [String, Number] },
  internal: ["see"],
  authorize: (caller, _key, name) => caller !== "mallory" || name === "cents",
  commands: {
    place: ({ state }, customer, cents) => void Object.assign(state, { customer, cents }),
    note: ({ collections }, text) => collections.notes.append(text),
    setLine: ({ collections }, key, value) => collections.lines.set(key, value),
    deleteLine: ({ collections }, key) => collections.lines.delete(key),
    clearNotes: ({ collections }) => collections.notes.clear(),
    remind: ({ schedule, now }, name, afterMs) => schedule(name, now + afterMs, "see", name),
    forget: ({ unschedule }, name) => unschedule(name),
    expire: ({ expireAt, now }, afterMs) => expireAt(now + afterMs),
    reserve: ({ ask }, count) => ask("see", Stock, "apples", "reserve", count),
    pay: ({ start }, card) => void start("charge", card),
    see: ({ state }, ...what) => void state.seen.push(what),
  },
  queries: {
    cents: ({ state }) => state.cents,
    seen: ({ state }) => state.seen,
    lines: ({ collections }, options) => collections.lines.list(options),
  },
  effects: {
    charge: {
      attempts: 2,
      async run({ attempt }, card) {
        if (card === "declined") throw new Refusal("declined", { card });
        if (card === "broken" || (card === "slow" && attempt === 1)) throw new Error("no answer");
        return attempt;
      },
      done: ({ state }, result, card) => void state.seen.push(["done", result, card]),
      failed: ({ state }, { code, outcome, data }, card) => void state.seen.push([code, outcome, data, card]),
    },
  },
});
