/** A worker thread that runs many seeds. */
import { parentPort, workerData } from "node:worker_threads";
import { Raft } from "../../../nodehost/raft/raft.js";
import type { WorkerJob } from "./jobs.js";
import { runSeed } from "./simulate.js";

// Failing requests create thousands of errors, and stack traces cost time. A failed seed is run again with them
// (report.ts).
Error.stackTraceLimit = 0;
const job: WorkerJob = workerData;
for (let seed = job.firstSeed; seed < job.endSeed; seed += job.stride) {
  const { steps, overrides } = job;
  const result = await runSeed({ seed, steps, overrides, createCore: (deps) => new Raft(deps) });
  parentPort?.postMessage(result);
  if (!result.ok && job.stopAtFailure) break;
}
