/** The objects of the programs beside this file. Version 1 counts euros, and version 2 cents. */
import { collection, defineObject, GiveUp, RetryAfter } from "drumline/objects";

export function defineBooking(version) {
  const own = (amount, from) => (from < version ? amount * 100 : amount);
  return defineObject("booking", {
    version,
    initial: () => ({ owner: "", on: new Date(0), total: 0, seen: [] }),
    ...(version > 1 && {
      migrate: (old, from, { key }) => ({
        ...old,
        total: own(old.total, from),
        seen: [...old.seen, ["migrated", key]],
      }),
    }),
    collections: { items: collection({ follow: true, ...(version > 1 && { migrate: own }) }) },
    indexes: { on: { version: 1, value: (state) => state.on }, total: { version, value: (state) => state.total } },
    authorize: (caller, _key, name, { state }) => caller === undefined || name === "book" || caller === state.owner,
    commands: {
      book({ state, caller = "" }, on) {
        Object.assign(state, { owner: caller, on });
        return on;
      },
      add({ state, collections, from }, amount) {
        state.total += own(amount, from);
        return collections.items.append(own(amount, from));
      },
      notify: ({ start }, manner) => void start("mail", manner),
      report: ({ start }) => void start("report"),
      stop: ({ cancel }) => void cancel("mail"),
      fail() {
        throw new Error("a bug", { cause: new Error("its cause") });
      },
      end: ({ remove }) => remove(),
    },
    queries: {
      on: ({ state }) => state.on,
      seen: ({ state }) => state.seen,
      amounts: ({ collections }) => collections.items.list({ limit: 10 }),
    },
    effects: {
      mail: {
        retry: { minMs: 200, maxMs: 200 },
        concurrency: 1,
        async run({ attempt, from }, manner) {
          if (manner === "gives up") throw new GiveUp("no such address");
          if (manner === "later" && attempt === 1) throw new RetryAfter(5_000);
          if (manner === "down" || (manner === "slow" && attempt === 1)) throw new Error("no answer");
          return { attempt, from };
        },
        done: ({ state }, result) => void state.seen.push(result),
        failed: ({ state }, { code, outcome }) => void state.seen.push([code, outcome]),
      },
      report: { run: () => Promise.reject(new GiveUp("nobody reads it")) },
    },
  });
}
