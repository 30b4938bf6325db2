/** Command line of the seeded runs of whole hosts: `npm run sim -- hosts …`. */
import { clusterMain } from "../seeds/cluster-command.js";
import type { ClusterRun, ClusterSpec } from "../seeds/cluster-shrink.js";
import { FAULTS, type Fault, UNHEALTHY_HOST } from "./nemesis.js";
import { seededRun } from "./seeded-run.js";
import { STORAGE_FAULTS } from "./storage-faults.js";

const ALL: readonly Fault[] = [...FAULTS, ...STORAGE_FAULTS, UNHEALTHY_HOST];

async function run({ seed, steps, faults, sessions = 0 }: ClusterSpec): Promise<ClusterRun> {
  const chosen = faults === undefined ? {} : { faults: ALL.filter((fault) => faults.includes(fault)) };
  const result = await seededRun({ seed, forMs: steps, sessionClients: sessions, ...chosen });
  const { acknowledged, reads, witness, commitsBesideIt, updatesOnDisk } = result;
  const beside = witness ? `, a witness, ${commitsBesideIt} commits with it and one voter` : "";
  const onDisk = updatesOnDisk > 0 ? ", machines on disk" : "";
  return { ...result, summary: `${acknowledged} appends, ${reads} reads${beside}${onDisk}` };
}

process.exitCode = await clusterMain({
  name: "hosts",
  about: "Whole hosts on virtual time",
  faults: ALL,
  steps: { unit: "milliseconds of virtual time", normal: 6_000 },
  sessions: 3,
  run,
});
