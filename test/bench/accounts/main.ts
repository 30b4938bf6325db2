/**
 * The benchmark of the path that users take: a client process of its own deposits on 1,000 accounts, and every answer
 * waits for a flushed majority of three servers. See docs/performance.md.
 */
import { tmpdir } from "node:os";
import { resolve } from "node:path";
import { command, positive, read } from "../../command.js";
import { commit, ROOT } from "../programs.js";
import { machine } from "../report.js";
import { drumline } from "./drumline-servers.js";
import { PEERS } from "./peer-servers.js";
import { ROWS, table, warmupLines } from "./report.js";
import { runAccounts } from "./run.js";

interface Flags {
  readonly rows: string[];
  readonly systems: string[];
  readonly shards?: number[];
  readonly against?: string[];
  readonly repeat: number;
  readonly seconds: number;
  readonly warmup: number;
  readonly pause?: number;
  readonly dir: string;
}

const SYSTEMS = [drumline("Drumline", ROOT), ...PEERS];
const NAMES = SYSTEMS.map(({ name }) => name.toLowerCase());
const IDS = ROWS.map(({ id }) => id);
const list = (text: string): string[] => (text === "none" ? [] : text.toLowerCase().split(","));
const counts = (text: string): number[] => list(text).map((count) => positive(count));

function mistake({ rows, systems }: Flags): string | undefined {
  const unknown = rows.find((id) => !IDS.includes(id)) ?? systems.find((name) => !NAMES.includes(name));
  return unknown === undefined ? undefined : `there is no row or system ${unknown}`;
}

const flags = read<Flags>(
  command("bench -- accounts", "Objects from a client process of its own, beside the peers")
    .option("--rows <ids>", "only these", list, IDS)
    .option("--systems <names>", "only these, or none", list, NAMES)
    .option("--shards <counts>", "also Drumline with these numbers of shards", counts)
    .option("--against <dir...>", "also these built checkouts")
    .option("--repeat <n>", "rounds of each row", positive, 3)
    .option("--seconds <n>", "length of a round", positive, 3)
    .option("--warmup <seconds>", "load before each round that does not count", positive, 8)
    .option("--pause <seconds>", "idle time before each round but the first; V8 may discard code after 100", positive)
    .option("--dir <dir>", "disk to measure: data directories are made below it", tmpdir()),
  mistake,
);
const results = await runAccounts({
  systems: [
    ...SYSTEMS.filter(({ name }) => flags.systems.includes(name.toLowerCase())),
    ...(flags.shards ?? []).map((shards) => drumline(`${shards} shards`, ROOT, shards)),
    ...(flags.against ?? []).map((home) => drumline(home, resolve(home))),
  ],
  rows: ROWS.filter(({ id }) => flags.rows.includes(id)),
  rounds: flags.repeat,
  roundMs: 1000 * flags.seconds,
  warmupMs: 1000 * flags.warmup,
  pauseMs: 1000 * (flags.pause ?? 0),
  under: flags.dir,
  note: (text) => process.stderr.write(`bench: ${text}\n`),
});
console.log(`commit ${commit()}, ${JSON.stringify(machine())}`);
console.log(`medians of ${flags.repeat} rounds of ${flags.seconds} s, each after ${flags.warmup} s of warm-up`);
console.log(
  "µs, writes and sleeps are for one call; the first second is that of the warm-up, which follows any --pause",
);
console.log(table(results));
console.log(warmupLines(results).join("\n"));
console.log("the sums were right after every row");
