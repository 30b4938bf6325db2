/** `npm run bench -- split`: how long a split pauses its shard, and what automatic shards cost. */
import { tmpdir } from "node:os";
import { command, positive, read } from "../../command.js";
import { commit, homeOf, ROOT } from "../programs.js";
import { machine } from "../report.js";
import { compareCounts } from "./counts.js";
import { measureGrowth } from "./growth.js";
import { measurePause, type Pause, pauseTable } from "./pause.js";

interface Flags {
  readonly rows: string[];
  readonly mib: number;
  readonly objectBytes: number;
  readonly accounts: number;
  readonly repeat: number;
  readonly shards: number[];
  readonly rounds: number;
  readonly warmup: number;
  readonly build?: string;
  readonly dir: string;
}

const ROWS = ["memory", "disk", "auto", "growth"];
const list = (text: string): string[] => text.split(",");

function mistake({ rows, rounds }: Flags): string | undefined {
  const unknown = rows.find((id) => !ROWS.includes(id));
  if (unknown !== undefined) return `there is no row ${unknown}, expected one of ${ROWS.join(", ")}`;
  return rounds < 2 ? "--rounds must be at least 2, or the error is unknown" : undefined;
}

const flags = read<Flags>(
  command("bench -- split", "The pause of a split on three hosts, and automatic shards against fixed numbers")
    .option("--rows <ids>", "only these", list, ROWS)
    .option("--mib <n>", "size of the shard that is split", positive, 64)
    .option("--object-bytes <n>", "size of each of its objects", positive, 1_024)
    .option("--repeat <n>", "splits for each storage, each in a new deployment", positive, 3)
    .option("--accounts <n>", "accounts that the row growth creates", positive, 3_000_000)
    .option("--shards <counts>", "fixed numbers of shards", (text) => list(text).map((n) => positive(n)), [1, 3, 6, 12])
    .option("--rounds <n>", "turns of 500 ms for each number of shards", positive, 40)
    .option("--warmup <seconds>", "load for each number of shards that does not count", positive, 15)
    .option("--build <build>", "pauses with the servers of a built checkout or the previous release, 0868bf46a")
    .option("--dir <dir>", "disk to measure: data directories are made below it", tmpdir()),
  mistake,
);
const note = (text: string): void => void process.stderr.write(`bench: ${text}\n`);
const home = flags.build === undefined ? ROOT : await homeOf(flags.build);
console.log(`${flags.build ?? `commit ${commit()}`}, ${JSON.stringify(machine())}`);
const pauses: Pause[] = [];
for (const storage of (["memory", "disk"] as const).filter((id) => flags.rows.includes(id))) {
  for (let round = 1; round <= flags.repeat; round++) {
    note(`${storage}, split ${round} of ${flags.repeat}`);
    pauses.push(
      await measurePause({
        storage,
        bytes: flags.mib * 2 ** 20,
        objectBytes: flags.objectBytes,
        under: flags.dir,
        home,
      }),
    );
  }
}
if (pauses.length > 0) {
  console.log(`a shard of ${flags.mib} MiB in objects of ${flags.objectBytes} B; times in ms [goal: a pause of 3,000]`);
  console.log(pauseTable(pauses));
}
if (flags.rows.includes("auto")) {
  const { shards: counts, rounds, warmup, dir: under } = flags;
  console.log(await compareCounts({ counts, rounds, warmupMs: 1_000 * warmup, under, note }));
}
if (flags.rows.includes("growth")) console.log(await measureGrowth(flags.accounts, flags.dir));
