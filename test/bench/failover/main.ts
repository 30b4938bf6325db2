/** `npm run bench -- failover`: what callers see when a server fails. The systems take turns at each fault. */
import { tmpdir } from "node:os";
import { command, positive, read, whole } from "../../command.js";
import { aligned, shown } from "../accounts/report.js";
import { buildGoProgram } from "../peers.js";
import { checkBuild, commit, homeOf, ROOT } from "../programs.js";
import { machine } from "../report.js";
import { percentile } from "../workload/calls.js";
import { WorkloadProcess } from "../workload/child.js";
import type { Balance, Measurement } from "./fault-meter.js";
import type { Request } from "./process.js";
import { FAULTS, type Fault } from "./subject.js";

interface Flags {
  readonly against: readonly string[];
  readonly faults: readonly Fault[];
  readonly shards: number;
  readonly tls: boolean;
  readonly repeat: number;
  readonly warmups: number;
  readonly dir: string;
}

function mistake({ against, faults, tls }: Flags): string | undefined {
  const unknown = faults.find((fault) => !FAULTS.includes(fault));
  if (unknown !== undefined) return `there is no fault ${unknown}, expected some of ${FAULTS.join(", ")}`;
  if (tls && against.includes("etcd")) return "etcd is measured only without --tls";
  return against.flatMap((build) => (build === "etcd" ? [] : (checkBuild(build) ?? [])))[0];
}

const flags = read<Flags>(
  command("bench -- failover", "What callers see when one of three servers fails")
    .option("--against <systems...>", "etcd, a built checkout, or the commit of the previous release, 0868bf46a", [])
    .option("--faults <names>", "the faults, in this order", (text) => text.split(","), [...FAULTS])
    .option("--shards <n>", "half for objects, and half for kv; etcd has one", positive, 48)
    .option("--tls", "use mutual TLS on all connections", false)
    .option("--repeat <n>", "how often each fault is measured", positive, 5)
    .option("--warmups <n>", "kills at the start, whose pauses do not count", whole, 3)
    .option("--dir <dir>", "disk to measure: data directories are made below it", tmpdir()),
  mistake,
);

const script = new URL("process.js", import.meta.url);
const systems: { name: string; child: WorkloadProcess<Request, Measurement & Balance> }[] = [];
for (const build of [ROOT, ...flags.against]) {
  const isEtcd = build === "etcd";
  const home = isEtcd ? buildGoProgram("etcd/failover") : await homeOf(build);
  const child = new WorkloadProcess<Request, Measurement & Balance>(script, { home, under: flags.dir });
  systems.push({ name: build === ROOT ? "this build" : build, child });
  await child.ask({ type: "start", isEtcd, shards: flags.shards, tls: flags.tls });
}

console.log(`commit ${commit()}, ${flags.shards} shards, ${JSON.stringify(machine())}`);
const lines = [["fault", "system", "median shard, ms", "each run", "slowest shard", "longest call", "failed calls"]];
const phases = [
  { title: "warm-up", fault: "kill" as Fault, runs: flags.warmups },
  ...flags.faults.map((fault) => ({ title: fault, fault, runs: flags.repeat })),
];
for (const { title, fault, runs } of phases.filter((phase) => phase.runs > 0)) {
  const results = systems.map((system) => ({ ...system, measurements: [] as Measurement[] }));
  for (let run = 0; run < runs; run++)
    for (const { child, measurements } of results) measurements.push(await child.ask({ type: "measure", fault }));
  for (const { name, measurements } of results) {
    const all = (figure: keyof Measurement): number[] => measurements.map((one) => one[figure]);
    const median = (figure: keyof Measurement): string => shown(percentile(all(figure), 50));
    const each = all("medianPauseMs").map(Math.round).join(" ");
    const failed = all("failed").reduce((sum, count) => sum + count);
    lines.push([
      title,
      name,
      median("medianPauseMs"),
      each,
      median("longestPauseMs"),
      median("longestCallMs"),
      `${failed}`,
    ]);
  }
}
console.log(aligned(lines));
for (const { name, child } of systems) {
  const { lost, appliedTwice } = await child.ask({ type: "audit" });
  console.log(`${name}: ${lost} writes were lost, and ${appliedTwice} applied twice`);
  if (lost + appliedTwice > 0) process.exitCode = 1;
  await child.stop();
}
