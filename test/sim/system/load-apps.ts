/**
 * Applications whose calls cost virtual CPU time. Each call names its cost in a tag such as `#17@5;` (call 17, 5 ms).
 * A write appends its tag to a key, so the history checker can tell which writes were applied.
 */
import { KvMachine } from "../../../nodehost/apps/kv/kv.js";
import type { App } from "../../../nodehost/index.js";
import { type CommandContext, defineObject } from "../../../nodehost/objects.js";
import { VALUE_END } from "../hosts/history.js";

/** Blocks the host that runs the call with this tag. */
export type Charge = (tag: string, costMs: number) => void;

const TAG = /#\d+@([\d.]+);/;

export function tagOf(number: number, costMs: number): string {
  return `#${number}@${costMs}${VALUE_END}`;
}

/** Returns the length of the tag in `text`, or 0 if there is none. */
function chargeFor(text: string, charge: Charge): number {
  const [tag = "", costMs] = TAG.exec(text) ?? [];
  if (tag !== "") charge(tag, Number(costMs));
  return tag.length;
}

interface Journal {
  content: string;
}

export function defineJournal(charge: Charge) {
  return defineObject("journal", {
    initial: (): Journal => ({ content: "" }),
    commands: {
      append({ state }: CommandContext<Journal>, tag: string): number {
        chargeFor(tag, charge);
        state.content += tag;
        return state.content.length;
      },
    },
    queries: {
      content({ state }: { readonly state: Readonly<Journal> }, tag: string): string {
        chargeFor(tag, charge);
        return state.content;
      },
    },
  });
}

/** The app `kv` as a costly custom state machine. The tag of a query follows its last byte. */
export function costlyKv(charge: Charge): App {
  const textOf = (bytes: Uint8Array): string => Buffer.from(bytes).toString("latin1");
  class CostlyKv extends KvMachine {
    override update(entries: Parameters<KvMachine["update"]>[0]): ReturnType<KvMachine["update"]> {
      for (const { cmd } of entries) chargeFor(textOf(cmd), charge);
      return super.update(entries);
    }

    override lookup(query: Uint8Array): Uint8Array {
      return super.lookup(query.subarray(0, query.length - chargeFor(textOf(query), charge)));
    }
  }
  return { name: "kv", kind: "concurrent", create: () => new CostlyKv() };
}
