/**
 * The app of the demo's hosts. It is `kv`, except that its updates never return once the process has received SIGUSR2.
 * The demo uses that signal to simulate a state machine that hangs.
 */
import { kvApp } from "../../../nodehost/apps/index.js";
import type { App, ConcurrentStateMachine } from "../../../nodehost/index.js";
import { assert } from "../../../shared/assert.js";

const illness = new AbortController();
process.on("SIGUSR2", () => illness.abort());

async function create(shardId: number, replicaId: number): Promise<ConcurrentStateMachine> {
  const kv = kvApp();
  assert(kv.kind === "concurrent", "kv keeps its pairs in memory");
  const machine = await kv.create(shardId, replicaId);
  const update = machine.update.bind(machine);
  machine.update = (entries) => (illness.signal.aborted ? new Promise(() => {}) : update(entries));
  return machine;
}

/** The `kv` app, changed so that its state machines hang after SIGUSR2. */
export const app: App = { name: "kv", kind: "concurrent", create };
