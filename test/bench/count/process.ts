/**
 * Runs one workload, and prints its counts as JSON. Arguments: its id, and `callgrind` if that is what runs this process.
 * It then counts instructions between the warm-up and the end, and runs several times as fast before.
 */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { setFlagsFromString } from "node:v8";
import { prepare, WORKLOADS } from "./workloads.js";

const [id, tool] = process.argv.slice(2);
const workload = WORKLOADS.find((one) => one.id === id) ?? assert.fail(`no workload ${id}`);

async function instrument(state: "on" | "off"): Promise<void> {
  if (tool === "callgrind") await promisify(execFile)("vgdb", [`--pid=${process.pid}`, "instrumentation", state]);
}

const run = await prepare(workload);
await run(workload.warmup);
// Otherwise a small change could move a full collection into the counted calls, or out of them.
globalThis.gc?.();
await run(workload.calls);
// Code that runs rarely is compiled late, and one such compilation costs as much as hundreds of calls.
setFlagsFromString("--max-optimized-bytecode-size=0 --no-maglev");
await instrument("on");
const counts = await run(workload.calls);
await instrument("off");
console.log(JSON.stringify(counts));
process.exit(0);
