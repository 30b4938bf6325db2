/** `npm run bench -- open`: deposits in one process, beside SQLite and other builds, in short turns. */
import { existsSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { command, positive, read } from "../../command.js";
import { commit, homeOf, isRelease, ROOT } from "../programs.js";
import { machine } from "../report.js";
import { opened, SQLITE } from "./embedded.js";
import { pairedTable, runPaired } from "./paired.js";
import type { System } from "./servers.js";

interface Flags {
  readonly against: string[];
  readonly callers: number[];
  readonly repeat: number;
  readonly blocks: number;
  readonly warmup: number;
  readonly dir: string;
}

const TURN_MS = 100;
const PEER = "sqlite";

const note = (text: string): void => void process.stderr.write(`bench: ${text}\n`);

function mistake({ against, blocks }: Flags): string | undefined {
  if (blocks < 2) return "--blocks must be at least 2, or the error is unknown";
  const unknown = against.find((name) => name !== PEER && !isRelease(name) && !existsSync(join(name, "dist")));
  return unknown && `${unknown} is not ${PEER}, a built checkout or a release of test/compat`;
}

async function systemOf(name: string): Promise<System> {
  return name === PEER ? SQLITE : opened(name, await homeOf(name));
}

const flags = read<Flags>(
  command("bench -- open", "One process with open() against SQLite or another build, with the error of each ratio")
    .option("--against <systems...>", `${PEER}, built checkouts, or the previous release, 0868bf46a`, [PEER])
    .option("--callers <counts>", "a row for each", (text) => text.split(",").map((count) => positive(count)), [256, 1])
    .option("--repeat <n>", "times that both are started anew", positive, 2)
    .option("--blocks <n>", "blocks of 2.4 s for each row and start", positive, 6)
    .option("--warmup <seconds>", "load for each system before a row that does not count", positive, 3)
    .option("--dir <dir>", "disk to measure: data directories are made below it", tmpdir()),
  mistake,
);
console.log(`commit ${commit()}, ${JSON.stringify(machine())}`);
console.log(`${flags.repeat} starts with ${flags.blocks} blocks each; µs are processor time for one call`);
for (const name of flags.against) {
  const base = await systemOf(name);
  const results = await runPaired({
    base,
    changed: opened("this build", ROOT),
    rows: flags.callers.map((callers) => ({ id: `open-${callers}`, operation: "write", callers })),
    repetitions: flags.repeat,
    blocks: flags.blocks,
    turnMs: TURN_MS,
    warmupMs: 1000 * flags.warmup,
    under: flags.dir,
    note,
  });
  console.log(`\nthe other build is ${base.name}\n${pairedTable(results)}`);
}
