/**
 * A type that records everything that happens to its objects, so that tally-clients.ts can tell whether anything was
 * lost, repeated or overtaken. It has rows, an index, garbage, messages, timers, alarms and work that fails.
 */
import { type CommandContext, collection, defineObject } from "../../../nodehost/objects.js";
import { withFixedStack } from "./fixed-stack.js";

export const CALLER = "alice";
export const GROUPS = 3;
/** Enough rows that `clear` removes them in the background. */
const SCRAP_ROWS = 40;

export type Row =
  | { readonly kind: "add" | "ring" | "wake" | "late"; readonly token: number }
  | { readonly kind: "hear"; readonly from: string; readonly number: number };

export interface TallyState {
  count: number;
  /** Number of messages that it has sent, by their target. */
  told: Record<string, number>;
  /** The tokens that wait for its alarm. */
  sleeping: number[];
}

export const Tally = defineObject("tally", {
  initial: (): TallyState => ({ count: 0, told: {}, sleeping: [] }),
  collections: { log: collection<Row>({ follow: true }), scrap: collection<number>() },
  indexes: { group: (state: TallyState) => state.count % GROUPS },
  authorize: (caller) => caller === CALLER,
  internal: ["hear", "ring", "late"],
  commands: {
    add({ state, collections }, token: number) {
      collections.log.append({ kind: "add", token });
      return ++state.count;
    },
    tell(context, keys: string[]) {
      const { state, key } = context;
      for (const target of keys) {
        state.told[target] = (state.told[target] ?? 0) + 1;
        sendTo(context, target, "hear", key, state.told[target]);
      }
    },
    hear: ({ collections }, from: string, number: number) =>
      void collections.log.append({ kind: "hear", from, number }),
    plan: ({ schedule, now }, token: number, afterMs: number) =>
      void schedule(`${token}`, now + afterMs, "ring", token),
    ring: ({ collections }, token: number) => void collections.log.append({ kind: "ring", token }),
    sleep({ state, wakeAt, now }, token: number, afterMs: number) {
      if (state.sleeping.push(token) === 1) wakeAt(now + afterMs);
    },
    sendLate: (context, token: number, key: string) => sendTo(context, key, "late", token, context.now + 500),
    late({ collections, now }, token: number, fromMs: number) {
      if (now < fromMs) throw withFixedStack(new Error("too early"));
      collections.log.append({ kind: "late", token });
    },
    scrap({ collections }) {
      collections.scrap.clear();
      for (let row = 0; row < SCRAP_ROWS; row++) collections.scrap.append(row);
    },
  },
  alarm({ state, collections }) {
    for (const token of state.sleeping.splice(0)) collections.log.append({ kind: "wake", token });
  },
  queries: {
    count: ({ state }) => state.count,
    all: ({ state, collections }) => ({
      state,
      log: collections.log.list({ limit: 1000 }).map(({ value }) => value),
    }),
  },
});

/** The definition cannot name its own type while it is being made. */
function sendTo(
  { send }: Pick<CommandContext<TallyState>, "send">,
  key: string,
  name: string,
  ...args: unknown[]
): void {
  (send as (...all: unknown[]) => void)(Tally, key, name, ...args);
}
