/**
 * A type for tests of the change feed, whose objects change in every way that the feed must follow. Its state has the sum
 * of its rows, so a mirror can tell whether it has an object as it was at one moment.
 */
import { collection, defineObject, type ObjectRecord } from "../../nodehost/objects.js";

const SIDES = ["left", "right"] as const;
const STEPS = ["put", "put", "fill", "take", "clear", "note", "plan", "cancel", "wake", "expire", "remove"] as const;

export const Shelf = defineObject("shelf", {
  initial: () => ({ sum: 0, note: 0 }),
  collections: { left: collection<number>(), right: collection<number>() },
  commands: {
    /** Any whole number selects a step and its arguments. */
    step(context, drawn: number) {
      const { state, now } = context;
      const [step, n] = [STEPS[drawn % STEPS.length], Math.floor(drawn / STEPS.length)];
      const rows = context.collections[SIDES[n % 2] ?? "left"];
      if (step === "remove") return context.remove();
      if (step === "put") rows.set(`row ${n % 5}`, n);
      else if (step === "fill") for (let row = 0; row < n % 71; row++) rows.append(n + row);
      else if (step === "take") for (const { key } of rows.list({ limit: 1 + (n % 7) })) rows.delete(key);
      else if (step === "clear") rows.clear();
      else if (step === "note") state.note = n;
      else if (step === "plan") context.schedule(`timer ${n % 3}`, now + (n % 2 === 0 ? n % 900 : 1e11), "ring");
      else if (step === "cancel") context.unschedule(`timer ${n % 3}`);
      else if (step === "wake") context.wakeAt(now + (n % 900));
      else context.expireAt(now + (n % 2 === 0 ? n % 900 : 1e11));
      const all = SIDES.flatMap((side) => context.collections[side].list({ limit: 10_000 }));
      state.sum = all.reduce((sum, { value }) => sum + value, 0);
    },
    /** These two change nothing but their own timer. */
    ring() {},
  },
  alarm() {},
});

export function shelfRecord(key: string, rows: number): ObjectRecord {
  const left = { rows: Array.from({ length: rows }, (_, at) => ({ key: at + 1, value: 1 })) };
  return { type: "shelf", key, state: { sum: rows, note: 0 }, collections: { left } };
}
