/**
 * Objects that use what 0.4 adds: Dates, versions of indexes, rows and waiting work, and effects that are canceled or
 * given up. Version 1 counts euros, and version 2 cents. As in bank-app.ts, they run in released builds and in the present
 * one, and a command must never change what it does.
 */
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Objects } from "./bank-app.js";
import type { Line } from "./office-app.js";

export const DIARY = "diary";

export type DiaryVersion = 1 | 2;

export interface Expense {
  readonly on: Date;
  readonly amount: number;
}

interface State {
  last: Date;
  total: number;
  events: string[];
}

export function defineDiary({ defineObject, collection, GiveUp }: Objects, version: DiaryVersion, line: Line) {
  const own = (amount: number, from: number): number => (from < version ? amount * 100 : amount);
  const migrateRow = (row: Expense, from: number): Expense => ({ ...row, amount: own(row.amount, from) });
  return defineObject("diary", {
    version,
    initial: (): State => ({ last: new Date(0), total: 0, events: [] }),
    ...(version > 1 && { migrate: (old: State, from: number) => ({ ...old, total: own(old.total, from) }) }),
    collections: { expenses: collection<Expense>(version > 1 ? { migrate: migrateRow } : {}) },
    indexes: {
      last: { version: 1, value: (state: State) => state.last },
      total: { version, value: (state: State) => state.total },
    },
    commands: {
      spend({ state, collections }, on: Date, euros: number) {
        state.last = on;
        state.total += own(euros, 1);
        collections.expenses.append({ on, amount: own(euros, 1) });
      },
      /** Leaves a timer, an alarm and an effect that wait, one effect that is canceled, and one that is given up. */
      plan({ schedule, wakeAt, start, cancel, now }, on: Date, afterMs: number) {
        schedule("plan", now + afterMs, "planned", on);
        wakeAt(now + afterMs);
        start("remind", on);
        cancel("remind");
        start("remind", on);
        start("complain");
      },
      planned: ({ state, from }, on: Date) => void state.events.push(`timer of ${from}, ${on.toISOString()}`),
    },
    alarm: ({ state, from }) => void state.events.push(`alarm of ${from}`),
    queries: {
      events: ({ state }) => state.events,
      expenses: ({ collections }) => collections.expenses.list({ limit: 100 }).map(({ value }) => value),
    },
    effects: {
      remind: {
        retry: { minMs: 60_000, maxMs: 60_000 },
        async run({ id, from }, on: Date): Promise<string> {
          if (!line.isUp) throw new Error("the line is down");
          return `effect ${id} of ${from}, ${on.toISOString()}`;
        },
        done({ state }, result: string) {
          state.events.push(result);
        },
        failed({ state }, error) {
          state.events.push(error.code);
        },
      },
      complain: { run: () => Promise.reject(new GiveUp("nobody listens")) },
    },
  });
}

export type Diary = ReturnType<typeof defineDiary>;

/** Writes the module for `--app-module`, with the `drumline/objects` at this URL. Its line is down. Returns its path. */
export function writeDiaryModule(directory: string, objectsUrl: string, version: DiaryVersion = 1): string {
  const lines = [
    `import * as objects from ${JSON.stringify(objectsUrl)};`,
    `import { defineDiary } from ${JSON.stringify(import.meta.url)};`,
    `export const Diary = defineDiary(objects, ${version}, { isUp: false });`,
  ];
  const path = join(directory, `${DIARY}.mjs`);
  mkdirSync(directory, { recursive: true });
  writeFileSync(path, `${lines.join("\n")}\n`);
  return path;
}
