/** `npm run bench -- paired`: the rows of the accounts on this build and on another one, in short turns. */
import { existsSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { command, positive, read } from "../../command.js";
import { commit, homeOf, isRelease, ROOT } from "../programs.js";
import { machine } from "../report.js";
import { drumline } from "./drumline-servers.js";
import { pairedTable, runPaired } from "./paired.js";
import { ROWS } from "./report.js";

interface Flags {
  readonly against: string;
  readonly rows: string[];
  readonly shards?: number;
  readonly repeat: number;
  readonly blocks: number;
  readonly warmup: number;
  readonly dir: string;
}

const TURN_MS = 200;
const STEADY_ROWS = ROWS.filter(({ kills }) => kills !== true);
const IDS = STEADY_ROWS.map(({ id }) => id);
const DEFAULT_IDS = ["writes-256", "writes-64", "writes-1", "reads-256", "http"];

function mistake({ against, rows, blocks }: Flags): string | undefined {
  const unknown = rows.find((id) => !IDS.includes(id));
  if (unknown !== undefined) return `there is no row ${unknown}, expected one of ${IDS.join(", ")}`;
  if (blocks < 2) return "--blocks must be at least 2, or the error is unknown";
  if (isRelease(against) || existsSync(join(against, "dist"))) return undefined;
  return `${against} is neither a built checkout nor a release of test/compat`;
}

const flags = read<Flags>(
  command("bench -- paired", "This build against another one, with the error of each ratio")
    .requiredOption("--against <build>", "a built checkout, or the commit of a release from 0.3 on, such as ef507d80")
    .option("--rows <ids>", "these rows of the accounts", (text) => text.split(","), DEFAULT_IDS)
    .option("--shards <n>", "of the keyspace; default: as keyspace create chooses", positive)
    .option("--repeat <n>", "times that both are started anew", positive, 2)
    .option("--blocks <n>", "blocks of 5 s for each row and start", positive, 12)
    .option("--warmup <seconds>", "load for each build before a row that does not count", positive, 10)
    .option("--dir <dir>", "disk to measure: data directories are made below it", tmpdir()),
  mistake,
);
const { against } = flags;
const results = await runPaired({
  base: drumline(against, await homeOf(against), flags.shards),
  changed: drumline("this build", ROOT, flags.shards),
  rows: STEADY_ROWS.filter(({ id }) => flags.rows.includes(id)),
  repetitions: flags.repeat,
  blocks: flags.blocks,
  turnMs: TURN_MS,
  warmupMs: 1000 * flags.warmup,
  under: flags.dir,
  note: (text) => process.stderr.write(`bench: ${text}\n`),
});
console.log(`commit ${commit()} against ${against}, ${JSON.stringify(machine())}`);
console.log(`${flags.repeat} starts with ${flags.blocks} blocks each; µs are processor time for one call`);
console.log(pairedTable(results));
