/** `npm run bench -- steady`: what callers notice of background work, under a fixed load. */
import { tmpdir } from "node:os";
import { command, positive, read } from "../../command.js";
import { aligned, shown } from "../accounts/report.js";
import { commit, homeOf, ROOT } from "../programs.js";
import { machine } from "../report.js";
import { measureSteady, WORK, type Work } from "./run.js";

interface Flags {
  readonly rows: Work[];
  readonly objects: number;
  readonly rate?: number;
  readonly seconds: number;
  readonly build?: string;
  readonly dir: string;
}

const IDS = Object.keys(WORK);

const flags = read<Flags>(
  command("bench -- steady", "The times of calls at rest and during background work, on four hosts")
    .option("--rows <ids>", "only this work", (text) => text.split(","), IDS)
    .option("--objects <n>", "number of accounts", positive, 1_000_000)
    .option("--rate <n>", "calls a second; default: a third of the measured maximum", positive)
    .option("--seconds <n>", "length of the rest", positive, 10)
    .option("--build <build>", "measure the servers of a built checkout or a release, such as fceb3eff")
    .option("--dir <dir>", "disk to measure: data directories are made below it", tmpdir()),
  ({ rows }) => (rows.every((id) => IDS.includes(id)) ? undefined : `--rows takes some of ${IDS.join(", ")}`),
);
const { maximum, rate, phases } = await measureSteady({
  home: flags.build === undefined ? ROOT : await homeOf(flags.build),
  work: flags.rows,
  objects: flags.objects,
  rate: flags.rate,
  restMs: 1_000 * flags.seconds,
  under: flags.dir,
  note: (text) => process.stderr.write(`bench: ${text}\n`),
});
const restMs = phases[0]?.p99Ms ?? Number.NaN;
console.log(`${flags.build ?? `commit ${commit()}`}, ${JSON.stringify(machine())}`);
console.log(`${flags.objects} accounts; ${rate} calls a second, of at most ${shown(maximum)}; times in ms`);
console.log(
  aligned([
    ["during", "seconds", "median", "p99", "to rest [3]", "longest call", "own stop [25]", "collection", "failed"],
    ...phases.map(({ name, tookMs, p50Ms, p99Ms, slowestMs, ownMs, collectionMs, failed }) => {
      return [
        name,
        ...[tookMs / 1_000, p50Ms, p99Ms, p99Ms / restMs, slowestMs, ownMs, collectionMs].map(shown),
        `${failed}`,
      ];
    }),
  ]),
);
