/**
 * The child process that loads a planner module and calls it. Arguments: the module's path, and the master's process
 * id.
 */
import { existsSync } from "node:fs";
import { pathToFileURL } from "node:url";
import { isMainThread, Worker, workerData } from "node:worker_threads";
import type { ManagedShard, PlannerInput } from "../../../shared/client/masters/index.js";
import { errorText } from "../../../shared/errors.js";

const WATCH_MS = 500;
/**
 * Allowed length of the module's JSON answer, per shard. This limit bounds how much the master has to parse. The
 * largest valid placement of one shard is shorter than the limit.
 */
const CHARACTERS_PER_SHARD = 8_192;

async function answerOf(path: string, input: PlannerInput): Promise<unknown> {
  const lengthMax = CHARACTERS_PER_SHARD * (input.shards.length + 1);
  const { plan } = await import(pathToFileURL(path).href).catch((error: unknown) => {
    throw new Error(existsSync(path) ? `${path} cannot be loaded: ${errorText(error)}` : `${path} does not exist`);
  });
  if (typeof plan !== "function") throw new Error(`${path} exports no function plan`);
  const answer: unknown = await plan(input);
  const { length } = JSON.stringify({ answer });
  if (length > lengthMax) throw new Error(`the answer has ${length} characters, expected at most ${lengthMax}`);
  return answer;
}

function serve(path: string): void {
  const received: ManagedShard[] = [];
  process.on("message", ({ hosts, shards = [] }: Partial<PlannerInput>) => {
    received.push(...shards);
    if (hosts === undefined) return;
    answerOf(path, { hosts, shards: received.splice(0) }).then(
      (answer) => process.send?.({ answer }),
      (error: unknown) => process.send?.({ error: errorText(error).slice(0, CHARACTERS_PER_SHARD) }),
    );
  });
}

if (isMainThread) {
  const [path = "", masterPid] = process.argv.slice(2);
  // Ignore signals that are sent to the master's whole process group, so that they do not count as failures of the
  // module. The master itself stops this process.
  for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => {});
  new Worker(new URL(import.meta.url), { workerData: Number(masterPid) }).unref();
  serve(path);
} else {
  // Kill this process if the master has died, which shows as a changed parent pid. The check runs in a worker thread,
  // so that it works even if the planner module blocks the main thread with an endless loop.
  setInterval(() => {
    if (process.ppid !== workerData) process.kill(process.pid, "SIGKILL");
  }, WATCH_MS);
}
