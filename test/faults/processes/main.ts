/**
 * Runs host processes under kills, freezes and partitions for any length of time. Exit code 1 if the client history is
 * not linearizable or a host ended by itself. With `--workload objects` it runs objects/run.ts instead.
 *
 *   npm run chaos -- [--minutes 10] [--seed N] [--workload kv|objects] [--keep]
 */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Option } from "commander";
import { command, positive, read, whole } from "../../command.js";
import { reportText, runLinear } from "./linear-run.js";
import { runObjects } from "./objects/run.js";

interface Flags {
  readonly minutes: number;
  readonly seed?: number;
  readonly workload: "kv" | "objects";
  readonly keep?: boolean;
}

const SEEDS = 1_000_000;

const {
  minutes,
  workload,
  keep,
  seed = Math.floor(Math.random() * SEEDS),
} = read<Flags>(
  command("chaos", "Host processes under kills, stops and partitions; code 1 if clients saw what is not linearizable")
    .option("--minutes <n>", "how long", positive, 10)
    .option("--seed <n>", "of the faults; the times of the machine are not part of it (default: any)", whole)
    .addOption(
      new Option(
        "--workload <name>",
        "objects: accounts beside objects with bugs, wrong clocks, splits, releases, rollbacks, and a restored backup",
      )
        .choices(["kv", "objects"])
        .default("kv"),
    )
    .option("--keep", "keep the directory with the data and logs of the processes"),
);
const steps: (() => void)[] = [];
const dir = await mkdtemp(join(tmpdir(), "drumline-chaos-"));
say(`seed ${seed}`);
try {
  const options = { minutes, seed, dir, after: (step: () => void) => void steps.push(step), onFault: say };
  if (workload === "objects") say(`exact: ${(await runObjects(options)).text}`);
  else say(`linearizable: ${reportText(await runLinear(options))}`);
} catch (error) {
  say(error instanceof Error ? error.message : String(error));
  process.exitCode = 1;
} finally {
  for (const step of steps) step();
  if (keep === true) say(`kept ${dir}`);
  else await rm(dir, { recursive: true, force: true, maxRetries: 20 });
}

function say(text: string): void {
  process.stdout.write(`${text}\n`);
}
