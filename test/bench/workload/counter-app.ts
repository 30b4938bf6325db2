/**
 * A custom state machine whose `update` waits, as for a database. Hosts load this file as an app module, so it imports
 * no code of Drumline, and works with every build.
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { App } from "../../../nodehost/index.js";

/** Adds 1 to one of 256 counters, after `waitMs`. The rest of the `bytes` is padding. */
export function incrementOf(counter: number, waitMs: number, bytes = 2): Uint8Array {
  const command = new Uint8Array(bytes);
  command.set([counter, waitMs]);
  return command;
}

export const app: App = {
  name: "counter",
  kind: "memory",
  create() {
    let counts: number[] = new Array(256).fill(0);
    return {
      async update({ cmd: [counter = 0, waitMs = 0] }) {
        if (waitMs > 0) await sleep(waitMs);
        counts[counter] = (counts[counter] ?? 0) + 1;
        return { value: 0 };
      },
      lookup: (query) => String(counts[(query as Uint8Array)[0] ?? 0]),
      saveSnapshot: (sink) => sink.write(Buffer.from(JSON.stringify(counts))),
      async recoverFromSnapshot(source) {
        const chunks: Uint8Array[] = [];
        for await (const chunk of source) chunks.push(Buffer.from(chunk));
        counts = JSON.parse(Buffer.concat(chunks).toString());
      },
      close() {},
    };
  },
};
