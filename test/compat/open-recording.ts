/**
 * The layout of `<release>/open/`, which record-open.ts writes and recorded-open.e2e.test.ts opens. It has a tarball for
 * each storage, with `data/` (the directory of `open`), `backup/` and `export.jsonl`. All three hold the same objects,
 * except that the directory also has the desk `caller`, whose effect was running when the process stopped.
 */
import type { Objects } from "./bank-app.js";

/** The room `filled` has this many rows, which is more than one page of an export. */
export const FILLED_ROWS = 4_100;

/** From 0.4 on, the desk `kept` has a file with this Date. */
export const RECORDED_DATE = new Date("2030-01-31T12:00:00.123Z");

export function defineRoom({ defineObject, collection }: Objects) {
  return defineObject("room", {
    initial: () => ({}),
    collections: { messages: collection<unknown>({ follow: true }) },
    commands: {
      fill({ collections }, count: number) {
        for (let i = 0; i < count; i++) collections.messages.append(i);
      },
    },
    queries: { size: ({ collections }) => collections.messages.size },
  });
}
