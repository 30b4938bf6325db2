/** The objects of the width benchmark. */
import { collection, defineObject, Refusal } from "../../../nodehost/objects.js";

export const ROW_TEXT = "x".repeat(100);

/** Counts the runs of the index function, which shows how far a comparison has got. */
export const indexRuns = { count: 0 };

/** They give equal values but have different texts, so a release that swaps them compares the index. */
const RANKS = [
  ({ rank }: { rank: number }) => ++indexRuns.count && rank,
  ({ rank }: { rank: number }) => ++indexRuns.count && 0 + rank,
] as const;

export interface Release {
  readonly swapsIndex?: boolean;
  readonly addsField?: boolean;
}

export function defineItem({ swapsIndex = false, addsField = false }: Release = {}) {
  return defineObject("item", {
    initial: () => ({ count: 0, rank: 0, ...(addsField && { tags: ["new"] }) }),
    args: { add: [] },
    authorize: () => true,
    indexes: { rank: { version: 1, value: RANKS[swapsIndex ? 1 : 0] } },
    commands: { add: ({ state }) => ++state.count },
    queries: { count: ({ state }) => state.count },
  });
}

export const Item = defineItem();

export const Large = defineObject("large", {
  initial: () => ({
    map: new Map<string, number>(),
    set: new Set<string>(),
    dictionary: {} as Record<string, number>,
    array: [] as { id: number }[],
  }),
  args: { changeMap: [String], toggleMember: [String], changeDictionary: [String], search: [Number] },
  authorize: () => true,
  commands: {
    changeMap({ state }, key: string) {
      state.map.set(key, (state.map.get(key) ?? 0) + 1);
    },
    toggleMember({ state }, key: string) {
      if (!state.set.delete(key)) state.set.add(key);
    },
    changeDictionary({ state }, key: string) {
      state.dictionary[key] = (state.dictionary[key] ?? 0) + 1;
    },
  },
  queries: { search: ({ state }, id: number) => state.array.findIndex((element) => element.id === id) },
});

export const Room = defineObject("room", {
  initial: () => ({}),
  args: { edit: [Number], page: [Number] },
  authorize: () => true,
  collections: { rows: collection<string>({ follow: true }) },
  commands: {
    edit({ collections }, key: number) {
      collections.rows.set(key, ROW_TEXT);
    },
  },
  queries: { page: ({ collections }, after: number) => collections.rows.list({ after, limit: 20 }).length },
});

export const Job = defineObject("job", {
  initial: () => ({ finished: 0 }),
  commands: {
    finish({ state }) {
      state.finished += 1;
    },
    timers({ schedule, now }, first: number, count: number) {
      for (let i = first; i < first + count; i++) schedule(`timer ${i}`, now, "finish");
    },
    messages({ send }, _first: number, count: number) {
      for (let i = 0; i < count; i++) send(Job, "counter", "finish");
    },
    refusedMessages({ send }, _first: number, count: number) {
      for (let i = 0; i < count; i++) send(Job, "counter", "refuse");
      send(Job, "counter", "finishAll", count);
    },
    refuse() {
      throw new Refusal("closed");
    },
    finishAll({ state }, count: number) {
      state.finished += count;
    },
    effects({ start }, _first: number, count: number) {
      for (let i = 0; i < count; i++) start("work");
    },
  },
  queries: { finished: ({ state }) => state.finished },
  effects: {
    work: {
      run: () => 1,
      done({ send }) {
        send(Job, "counter", "finish");
      },
    },
  },
});

export const OTHER_TYPES = [Large, Room, Job];
