/**
 * Measures the cost of calling a state machine in a worker thread: CPU time of both threads per command for
 * several batch sizes, compared with the same machine in this thread. Run `node dist/test/bench/worker-cost.js` after
 * `npm run build`; takes seconds.
 */
import { type SmEntry, type StateMachine, workerMachine } from "../../nodehost/index.js";
import { MemorySlots } from "./ours/machine.js";

const PAYLOAD_BYTES = 16;
const BATCHES = [1, 16, 64, 256];
const CALLS = 4_000;
const REPETITIONS = 5;

/** Microseconds of CPU time per command. */
async function cost(machine: StateMachine, batch: number): Promise<number> {
  const cmd = new Uint8Array(PAYLOAD_BYTES);
  const entries: readonly SmEntry[] = Array.from({ length: batch }, (_, index) => ({ index, cmd }));
  const calls = Math.ceil(CALLS / Math.sqrt(batch));
  const before = process.cpuUsage();
  for (let call = 0; call < calls; call++) {
    if (machine.updateBatch !== undefined) await machine.updateBatch(entries);
    else for (const entry of entries) void machine.update(entry);
  }
  const { user, system } = process.cpuUsage(before);
  return (user + system) / calls / batch;
}

/** The first run is a warm-up and does not count. */
async function median(machine: StateMachine, batch: number): Promise<string> {
  await cost(machine, batch);
  const costs: number[] = [];
  for (let i = 0; i < REPETITIONS; i++) costs.push(await cost(machine, batch));
  return (costs.sort((a, b) => a - b)[Math.floor(REPETITIONS / 2)] ?? 0).toFixed(2);
}

const module = new URL(`./ours/worker-slots.js?payloadBytes=${PAYLOAD_BYTES}`, import.meta.url);
const remote = await workerMachine(module)(1, 1);
const local = new MemorySlots(PAYLOAD_BYTES);
console.log("commands in a batch | CPU µs per command in a worker thread | in the host's thread");
for (const batch of BATCHES) console.log(`${batch} | ${await median(remote, batch)} | ${await median(local, batch)}`);
await remote.close();
