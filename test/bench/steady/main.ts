/** `npm run bench -- steady`: repairs, restarts, splits and backups of real data, and what callers notice of them. */

import { tmpdir } from "node:os";
import { command, positive, read } from "../../command.js";
import { aligned, shown } from "../accounts/report.js";
import { commit, homeOf, ROOT } from "../programs.js";
import { machine } from "../report.js";
import { startDrumline } from "./drumline.js";
import { HEAP_MIB, LARGE_SYSTEMS, LARGE_WORK, type LargePhase, measureLarge } from "./large.js";
import { VALUE_BYTES } from "./large-stores.js";
import { createTurns, type Figures, measureSteady } from "./run.js";
import { type Place, WORK } from "./subject.js";
import { startValkey } from "./valkey.js";

const SYSTEMS = ["memory", "disk", "valkey"] as const;

interface Flags {
  readonly systems?: string[];
  readonly rows?: string[];
  readonly megabytes?: number;
  readonly writes: number;
  readonly objects: number;
  readonly rate: number;
  readonly seconds: number;
  readonly repeat: number;
  readonly build?: string;
  readonly against?: string;
  readonly dir: string;
}

const list = (text: string): string[] => text.split(",");
const problemOf = (flag: string, given: readonly string[] | undefined, known: readonly string[]): string | undefined =>
  (given ?? []).every((id) => known.includes(id)) ? undefined : `${flag} takes some of ${known.join(", ")}`;

const flags = read<Flags>(
  command("bench -- steady", "The times of background work with real data, and of the calls beside it")
    .option("--systems <ids>", `some of ${SYSTEMS}; with --megabytes of ${LARGE_SYSTEMS}`, list)
    .option("--rows <ids>", `some of ${WORK}; with --megabytes of ${LARGE_WORK}`, list)
    .option(
      "--megabytes <n>",
      `values of 8 kB on each host, with heaps of ${HEAP_MIB} MiB and a cold page cache`,
      positive,
    )
    .option("--writes <percent>", "with --megabytes: the calls that write; the others read", positive, 100)
    .option("--objects <n>", "number of accounts", positive, 1_000_000)
    .option("--rate <n>", "calls a second", positive, 1_000)
    .option("--seconds <n>", "length of the rest", positive, 10)
    .option("--repeat <n>", "rounds of that work and of the restart, on the same data", positive, 1)
    .option("--build <build>", "measure the servers of a built checkout or the previous release, 0868bf46a")
    .option("--against <build>", "also measure that build, in alternating turns")
    .option("--dir <dir>", "disk to measure: data directories are made below it", tmpdir()),
  ({ rows, systems, megabytes, writes, against }) =>
    (against !== undefined && megabytes ? "--against does not work with --megabytes" : undefined) ??
    (writes > 100 || (writes < 100 && !megabytes) ? "--writes takes up to 100, and needs --megabytes" : undefined) ??
    problemOf("--rows", rows, megabytes ? LARGE_WORK : WORK) ??
    problemOf("--systems", systems, megabytes ? LARGE_SYSTEMS : SYSTEMS),
);

function report({ importMs, phases, maxima, memoryMiB, restartsMs }: Figures): string {
  const rows = phases.map(({ name, tookMs, p50Ms, p99Ms, slowestMs, ownMs, collectionMs, failed }) => {
    return [name, ...[tookMs / 1_000, p50Ms, p99Ms, slowestMs, ownMs, collectionMs].map(shown), `${failed}`];
  });
  return [
    aligned([["during", "seconds", "median", "p99", "longest call", "own stop", "collection", "failed"], ...rows]),
    `${shown(importMs / 1_000)} s to import the accounts`,
    `${maxima.map(shown).join(", ")} writes a second at most; ${shown(memoryMiB)} MiB of private memory in the largest server`,
    `${restartsMs.map((ms) => shown(ms / 1_000)).join(", ")} s from a start after a kill until all data answers`,
  ].join("\n");
}

function reportLarge(phases: readonly LargePhase[]): string {
  const rows = phases.map((one) => {
    const times = [one.tookMs / 1_000, one.p50Ms, one.p99Ms, one.slowestMs];
    const usage = [one.cpuMs / 1_000, one.readBytes / 1e6, one.memoryMiB, one.fileBytes / 1e6];
    return [one.name, ...[...times, ...usage].map(shown), `${one.waits}`, `${one.failed}`];
  });
  const usage = ["processor s", "MB read", "private MiB", "MB of files", "waits for the disk"];
  return aligned([["during", "seconds", "median", "p99", "longest call", ...usage, "failed"], ...rows]);
}

const noteOf = (name: string) => (text: string) => process.stderr.write(`bench: ${name}: ${text}\n`);
const home = flags.build === undefined ? ROOT : await homeOf(flags.build);
console.log(`${flags.build ?? `commit ${commit()}`}, ${JSON.stringify(machine())}`);
const objects = flags.megabytes === undefined ? flags.objects : Math.ceil((1e6 * flags.megabytes) / VALUE_BYTES);
console.log(`${objects} accounts, ${flags.rate} calls a second; times in ms`);
for (const system of flags.systems ?? (flags.megabytes === undefined ? SYSTEMS : LARGE_SYSTEMS)) {
  const options = {
    rounds: flags.repeat,
    objects,
    rate: flags.rate,
    restMs: 1_000 * flags.seconds,
    under: flags.dir,
    note: noteOf(system),
  };
  if (flags.megabytes !== undefined) {
    const work = flags.rows ?? LARGE_WORK;
    const phases = await measureLarge({ ...options, home, system, work, writePercent: flags.writes });
    console.log(`\n${system}\n${reportLarge(phases)}\nevery value is right, and the replicas are equal`);
    continue;
  }
  const builds = new Map([[system, home]]);
  if (flags.against !== undefined && system !== "valkey")
    builds.set(`${system} of ${flags.against}`, await homeOf(flags.against));
  const shared = { inTurn: createTurns(), work: WORK.filter((id) => flags.rows?.includes(id) ?? true) };
  const measure = async ([name, build]: [string, string]): Promise<string> => {
    const start = (place: Place) =>
      system === "valkey" ? startValkey(place) : startDrumline(build, system === "disk" ? "disk" : "memory", place);
    const figures = await measureSteady(start, { ...options, ...shared, note: noteOf(name) });
    return `\n${name}\n${typeof figures === "string" ? `left out: ${figures}` : report(figures)}`;
  };
  for (const text of await Promise.all([...builds].map(measure))) console.log(text);
}
