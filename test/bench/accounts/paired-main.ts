/** `npm run bench -- paired`: two builds take short turns, in the rows of the accounts or of the regression benchmark. */
import { tmpdir } from "node:os";
import { Option } from "commander";
import { command, positive, read } from "../../command.js";
import { checkBuild, commit, homeOf, ROOT } from "../programs.js";
import { REGRESSION_ROWS } from "../regressions/rows.js";
import { runRegressions } from "../regressions/run.js";
import { machine } from "../report.js";
import { drumline } from "./drumline-servers.js";
import { pairedTable, runPaired } from "./paired.js";
import { ROWS } from "./report.js";

interface Flags {
  readonly against: string;
  readonly build?: string;
  readonly regressions?: boolean;
  readonly rows?: string[];
  readonly shards?: number;
  readonly repeat?: number;
  readonly blocks: number;
  readonly warmup: number;
  readonly dir: string;
}

const TURN_MS = 200;
const STEADY_ROWS = ROWS.filter(({ kills }) => kills !== true);
const DEFAULT_IDS = ["writes-256", "writes-64", "writes-1", "reads-256", "http"];

function mistake({ against, build = ROOT, regressions, rows, blocks }: Flags): string | undefined {
  const ids = (regressions === true ? REGRESSION_ROWS : STEADY_ROWS).map(({ id }) => id);
  const unknown = rows?.find((id) => !ids.includes(id));
  if (unknown !== undefined) return `there is no row ${unknown}, expected one of ${ids.join(", ")}`;
  if (blocks < 2) return "--blocks must be at least 2, or the error is unknown";
  return checkBuild(against) ?? checkBuild(build);
}

const flags = read<Flags>(
  command("bench -- paired", "This build against another one, with the error of each ratio")
    .requiredOption("--against <build>", "a built checkout, or the commit of the previous release, 0868bf46a")
    .option("--build <build>", "measure this checkout or release in place of this build")
    .addOption(
      new Option("--regressions", "compare ordinary workloads, and mark the rows that are clearly worse").conflicts([
        "shards",
        "blocks",
        "warmup",
      ]),
    )
    .option("--rows <ids>", `default: ${DEFAULT_IDS}, or all rows of --regressions`, (text) => text.split(","))
    .option("--shards <n>", "of the keyspace; default: as keyspace create chooses", positive)
    .option(
      "--repeat <n>",
      "how often both builds are started; default: 2, or set by each row of --regressions",
      positive,
    )
    .option("--blocks <n>", "blocks of 5 s for each row and start", positive, 12)
    .option("--warmup <seconds>", "load for each build before a row that does not count", positive, 10)
    .option("--dir <dir>", "disk to measure: data directories are made below it", tmpdir()),
  mistake,
);
const { against, build } = flags;
const homes = { base: await homeOf(against), changed: await homeOf(build ?? ROOT) };
const common = { under: flags.dir, note: (text: string) => process.stderr.write(`bench: ${text}\n`) };
console.log(`${build ?? `commit ${commit()}`} against ${against}, ${JSON.stringify(machine())}`);
if (flags.regressions === true) {
  const rows = REGRESSION_ROWS.filter(({ id }) => flags.rows?.includes(id) ?? true);
  if (!(await runRegressions({ ...common, homes, rows, starts: flags.repeat }))) process.exitCode = 1;
} else {
  const { rows = DEFAULT_IDS, repeat = 2 } = flags;
  const results = await runPaired({
    ...common,
    base: drumline(against, homes.base, flags.shards),
    changed: drumline(build ?? "this build", homes.changed, flags.shards),
    rows: STEADY_ROWS.filter(({ id }) => rows.includes(id)),
    repetitions: repeat,
    blocks: flags.blocks,
    turnMs: TURN_MS,
    warmupMs: 1000 * flags.warmup,
  });
  console.log(`${repeat} starts with ${flags.blocks} blocks each; µs are CPU time per call`);
  console.log(pairedTable(results));
}
