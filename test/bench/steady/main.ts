/** `npm run bench -- steady`: repairs, restarts, splits and backups of real data, and what callers notice of them. */
import { tmpdir } from "node:os";
import { command, positive, read } from "../../command.js";
import { aligned, shown } from "../accounts/report.js";
import { commit, homeOf, ROOT } from "../programs.js";
import { machine } from "../report.js";
import { startDrumline } from "./drumline.js";
import { type Figures, measureSteady } from "./run.js";
import { type Place, WORK, type Work } from "./subject.js";
import { startValkey } from "./valkey.js";

const SYSTEMS = ["memory", "disk", "valkey"] as const;

interface Flags {
  readonly systems: (typeof SYSTEMS)[number][];
  readonly rows: Work[];
  readonly objects: number;
  readonly rate: number;
  readonly seconds: number;
  readonly repeat: number;
  readonly build?: string;
  readonly dir: string;
}

const list = (text: string): string[] => text.split(",");
const problemOf = (flag: string, given: readonly string[], known: readonly string[]): string | undefined =>
  given.every((id) => known.includes(id)) ? undefined : `${flag} takes some of ${known.join(", ")}`;

const flags = read<Flags>(
  command("bench -- steady", "The times of background work with real data, and of the calls beside it")
    .option("--systems <ids>", "objects in memory, objects on disk, and Valkey", list, [...SYSTEMS])
    .option("--rows <ids>", "only this work", list, [...WORK])
    .option("--objects <n>", "number of accounts", positive, 1_000_000)
    .option("--rate <n>", "calls a second", positive, 1_000)
    .option("--seconds <n>", "length of the rest", positive, 10)
    .option("--repeat <n>", "rounds of that work and of the restart, on the same data", positive, 1)
    .option("--build <build>", "measure the servers of a built checkout or a release, such as 5b8cd093")
    .option("--dir <dir>", "disk to measure: data directories are made below it", tmpdir()),
  ({ rows, systems }) => problemOf("--rows", rows, WORK) ?? problemOf("--systems", systems, SYSTEMS),
);

function report({ phases, maximum, memoryMiB, restartsMs }: Figures): string {
  const rows = phases.map(({ name, tookMs, p50Ms, p99Ms, slowestMs, ownMs, collectionMs, failed }) => {
    return [name, ...[tookMs / 1_000, p50Ms, p99Ms, slowestMs, ownMs, collectionMs].map(shown), `${failed}`];
  });
  return [
    aligned([["during", "seconds", "median", "p99", "longest call", "own stop", "collection", "failed"], ...rows]),
    `${shown(maximum)} writes a second at most; ${shown(memoryMiB)} MiB of private memory in the largest server`,
    `${restartsMs.map((ms) => shown(ms / 1_000)).join(", ")} s from a start after a kill until all data answers`,
  ].join("\n");
}

const home = flags.build === undefined ? ROOT : await homeOf(flags.build);
console.log(`${flags.build ?? `commit ${commit()}`}, ${JSON.stringify(machine())}`);
console.log(`${flags.objects} accounts, ${flags.rate} calls a second; times in ms`);
for (const system of flags.systems) {
  const start = (place: Place) => (system === "valkey" ? startValkey(place) : startDrumline(home, system, place));
  const figures = await measureSteady(start, {
    work: flags.rows,
    rounds: flags.repeat,
    objects: flags.objects,
    rate: flags.rate,
    restMs: 1_000 * flags.seconds,
    under: flags.dir,
    note: (text) => process.stderr.write(`bench: ${system}: ${text}\n`),
  });
  console.log(`\n${system}\n${typeof figures === "string" ? `left out: ${figures}` : report(figures)}`);
}
