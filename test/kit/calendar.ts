/** An object that has a Date wherever a value can be. */
import { z } from "zod";
import { collection, defineObject, Refusal } from "../../nodehost/objects.js";

/** Before 1970, after the year 9999, and the ends of the range. */
export const TIMES = [0, 18, -1, 1_893_456_000_123, 3e14, 8.64e15, -8.64e15];

interface State {
  due: Date | null;
  seen: unknown[];
  byName: Map<string, Date>;
}

export const Calendar = defineObject("calendar", {
  initial: (): State => ({ due: null, seen: [], byName: new Map() }),
  args: {
    set: [z.date()],
    log: [z.date()],
    refuse: [z.date()],
    echo: [z.unknown()],
    isAfter: [z.date()],
    see: [z.unknown(), z.unknown()],
  },
  collections: { days: collection<{ at: Date }>({ follow: true }) },
  indexes: { due: (state) => state.due ?? undefined, pair: (state) => (state.due ? ["a", state.due] : undefined) },
  commands: {
    set({ state }, due) {
      state.due = due;
    },
    log: ({ collections }, at) => collections.days.append({ at }),
    echo: (_, value) => value,
    refuse(_, until) {
      throw new Refusal("closed", { until });
    },
    see({ state }, value, _more?) {
      state.seen.push(value);
    },
    name({ state }, name: string, at: Date) {
      state.byName.set(name, at);
    },
    postpone({ state }) {
      state.due?.setUTCHours(5);
      for (const at of state.byName.values()) at.setUTCHours(6);
    },
    tell({ send }, key: string, at: Date) {
      send(Calendar, key, "set", at);
    },
    askEcho({ ask }, key: string, at: Date) {
      ask("see", Calendar, key, "echo", at);
    },
    askEpoch({ ask }, key: string) {
      ask("see", Calendar, key, "epoch");
    },
    epoch: () => new Date(0),
    later({ schedule, now }, at: Date) {
      schedule("later", now + 1_000, "set", at);
    },
    work({ start }, at: Date | number) {
      start("work", at);
    },
  },
  queries: {
    due: ({ state }) => state.due,
    isAfter: ({ state }, at) => state.due !== null && state.due > at,
    seen: ({ state }) => state.seen,
    named: ({ state }) => state.byName,
    midnight: ({ state }) => state.due?.setUTCHours(0),
    midnights: ({ state }) => [...state.byName.values()].map((at) => at.setUTCHours(0)),
  },
  effects: {
    work: {
      run(_, at: Date | number) {
        if (at === -1) throw new Refusal("closed", { until: new Date(at) });
        return { at: new Date(at) };
      },
      done({ state }, result, at) {
        state.seen.push([result.at, at]);
      },
      failed({ state }, { outcome, code, data, message }) {
        state.seen.push([outcome, code, outcome === "rejected" ? data : message]);
      },
    },
  },
  authorize: () => true,
});
