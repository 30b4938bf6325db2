/**
 * Applications whose calls cost virtual CPU time. Each call names its cost in a tag such as `#17@5;` (call 17, 5 ms).
 * With `~` in place of `@`, an `update` waits for that time, as it would for a database. A write appends its tag to a key,
 * so the history checker can tell which writes were applied. Padding makes a write larger, and is not appended.
 */
import { KvMachine } from "../../../nodehost/apps/kv/kv-machine.js";
import type { App, ConcurrentStateMachine } from "../../../nodehost/index.js";
import { type CommandContext, defineObject } from "../../../nodehost/objects.js";
import { pause, type Timers } from "../../../shared/env/env.js";
import { VALUE_END } from "../hosts/history.js";

/** Blocks the host that runs the call with this tag. */
export type Charge = (tag: string, costMs: number) => void;

const TAG = /#\d+([@~])([\d.]+);/;
/** A command of kv ends with its tag, within this many bytes. */
const COMMAND_BYTES_MAX = 100;

export function tagOf(number: number, costMs: number, isAsync = false): string {
  return `#${number}${isAsync ? "~" : "@"}${costMs}${VALUE_END}`;
}

/** Returns the length of the tag in `text`, or 0 if there is none. */
function chargeFor(text: string, charge: Charge): number {
  const [tag = "", mark, costMs] = TAG.exec(text) ?? [];
  if (mark === "@") charge(tag, Number(costMs));
  return tag.length;
}

interface Journal {
  content: string;
  padding: string;
}

export function defineJournal(charge: Charge) {
  return defineObject("journal", {
    initial: (): Journal => ({ content: "", padding: "" }),
    commands: {
      append({ state }: CommandContext<Journal>, tag: string, padding: string = ""): number {
        chargeFor(tag, charge);
        state.padding = padding;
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

/**
 * The app `kv` as a costly custom state machine. The tag of a query follows its last byte, as does the padding of a
 * command. Each call of `update` also waits for `batchMs`.
 */
export function costlyKv(charge: Charge, timers: Timers, batchMs: () => number): App {
  const textOf = (bytes: Uint8Array): string => Buffer.from(bytes).toString("latin1");
  class CostlyKv extends KvMachine {
    override lookup(query: Uint8Array): Uint8Array {
      return super.lookup(query.subarray(0, query.length - chargeFor(textOf(query), charge)));
    }
  }
  const create = (): ConcurrentStateMachine => {
    const machine: ConcurrentStateMachine = new CostlyKv();
    const update = machine.update.bind(machine);
    machine.update = (padded) => {
      let waitMs = batchMs();
      const entries = padded.map((entry) => {
        const text = textOf(entry.cmd.subarray(0, COMMAND_BYTES_MAX));
        const found = TAG.exec(text);
        if (found === null) return entry;
        if (found[1] === "~") waitMs += Number(found[2]);
        return { ...entry, cmd: entry.cmd.subarray(0, found.index + chargeFor(text, charge)) };
      });
      return waitMs === 0 ? update(entries) : pause(timers, waitMs).then(() => update(entries));
    };
    return machine;
  };
  return { name: "kv", kind: "concurrent", create };
}
