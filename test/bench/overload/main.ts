/** `npm run bench -- overload`: open-loop load below and above the capacity of three hosts. */
import { tmpdir } from "node:os";
import { errorText } from "../../../shared/errors.js";
import { command, positive, read } from "../../command.js";
import { checkBuild, commit, homeOf, ROOT } from "../programs.js";
import { machine } from "../report.js";
import { WorkloadProcess } from "../workload/child.js";
import type { OverloadPlan } from "./client.js";
import { type OverloadResult, printResult } from "./report.js";
import { OVERLOAD_ROWS } from "./rows.js";

interface Flags {
  readonly build?: string;
  readonly rows: string[];
  readonly timeout: number;
  readonly seconds: number;
  readonly dir: string;
}

const IDS = OVERLOAD_ROWS.map(({ id }) => id);

function mistake({ build = ROOT, rows }: Flags): string | undefined {
  const unknown = rows.find((id) => !IDS.includes(id));
  return unknown === undefined ? checkBuild(build) : `there is no row ${unknown}, expected one of ${IDS.join(", ")}`;
}

const {
  build,
  rows,
  timeout: timeoutMs,
  seconds,
  dir,
} = read<Flags>(
  command("bench -- overload", "Offers 0.7, 1.5 and 3 times the capacity of three hosts, and checks the goals")
    .option("--build <build>", "measure a built checkout or the previous release, 0868bf46a, in place of this build")
    .option("--rows <ids>", "the workloads", (text) => text.split(","), IDS)
    .option("--timeout <ms>", "the timeout of each call", positive, 2_000)
    .option("--seconds <n>", "measured time at each load", positive, 8)
    .option("--dir <dir>", "disk to measure: data directories are made below it", tmpdir()),
  mistake,
);
const home = await homeOf(build ?? ROOT);
console.log(`${build ?? `commit ${commit()}`}, timeout ${timeoutMs} ms, ${JSON.stringify(machine())}`);
for (const id of rows) {
  const client = new WorkloadProcess<OverloadPlan, OverloadResult>(new URL("client.js", import.meta.url), {
    home,
    under: dir,
  });
  try {
    const result = await client.ask({ id, timeoutMs, measureMs: 1_000 * seconds });
    if (!printResult(id, result, timeoutMs)) process.exitCode = 1;
  } catch (error) {
    console.log(`\n${id}: FAILED: ${errorText(error)}`);
    process.exitCode = 1;
  } finally {
    await client.stop();
  }
}
