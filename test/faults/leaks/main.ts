/**
 * The leak test from the command line, with any number of shards:
 *   npm run chaos -- leaks [--rounds 10] [--shards 1000]
 */
import { command, positive, read } from "../../command.js";
import { BYTES_PER_REPLICA_MAX, grown, startAndStop } from "./rounds.js";

interface Flags {
  readonly rounds: number;
  readonly shards: number;
}

const { rounds, shards: shardsPerRound } = read<Flags>(
  command("chaos -- leaks", "Shards started and stopped on three hosts; code 1 if something stays behind")
    .option("--rounds <n>", "how often; the first two only warm up", positive, 10)
    .option("--shards <n>", "new shards of a round, all at once", positive, 1_000),
);
const report = await startAndStop({
  rounds,
  shardsPerRound,
  onRound: ({ number, heapBytes }) => say(`round ${number}: ${(heapBytes / 1024 / 1024).toFixed(1)} MiB`),
});
const more = report.rounds.flatMap(({ resources }) => grown(report.before.resources, resources));
const left = grown(report.initial, report.closed);
say(`${Math.round(report.bytesPerReplica)} bytes per replica started, bound ${BYTES_PER_REPLICA_MAX}`);
for (const what of [...more, ...left]) say(`left behind: ${what}`);
process.exitCode = more.length + left.length > 0 || report.bytesPerReplica >= BYTES_PER_REPLICA_MAX ? 1 : 0;

function say(text: string): void {
  process.stdout.write(`${text}\n`);
}
