/**
 * One seeded run in which shards split under faults (sim-splits.ts). Seeds take turns in pairs, one on disk and one in
 * memory: tallies.ts checks calls, reads and messages, and errands.ts effects, replies and expiry.
 */
import { errorText } from "../../shared/errors.js";
import type { ClusterRun } from "../kit/seeds/cluster-shrink.js";
import { type ErrandRunOptions, errandRun, faultsOf, ROUNDS } from "./errand-run.js";
import { ObjectFaults } from "./object-faults.js";
import { SimObjects } from "./sim-objects.js";
import { SimSplits } from "./sim-splits.js";
import { Tally } from "./tallies.js";
import { TallyClients } from "./tally-clients.js";

const CLIENTS = 8;

export interface SplitRunResult extends ClusterRun {
  readonly counts: SimSplits["counts"];
}

export async function splitRun(options: Omit<ErrandRunOptions, "splits">): Promise<SplitRunResult> {
  const splits = new SimSplits();
  const hasErrands = Math.ceil(options.seed / 2) % 2 === 0;
  const run = await (hasErrands ? errandRun({ ...options, splits }) : tallyRun(options, splits));
  const log = [...run.log, ...splits.log].sort((a, b) => Number.parseInt(a, 10) - Number.parseInt(b, 10));
  return { ...run, log, summary: `${splits.summary}, ${run.summary}`, counts: splits.counts };
}

async function tallyRun(options: ErrandRunOptions, splits: SimSplits): Promise<ClusterRun> {
  const { seed, rounds = ROUNDS } = options;
  // After a downtime a call would have expired, and nobody would know whether it has run.
  const faults = (options.faults ?? faultsOf(seed)).map((fault) => (fault === "downtime" ? "crashAll" : fault));
  const storage = seed % 2 === 1 ? "disk" : "memory";
  const objects = await SimObjects.open(seed, Tally, { storage, keyspace: splits.attach });
  const { world } = objects.cluster;
  const nemesis = new ObjectFaults(objects, objects.shardIds);
  const problems: string[] = [];
  const clients = new TallyClients(objects, splits.registry);
  try {
    await world.when("level 4", () => objects.machines().every(({ level }) => level >= 4));
    let running = true;
    const calls = Promise.all(Array.from({ length: CLIENTS }, () => clients.callWhile((round) => round < 2 * rounds)));
    const called = calls.finally(() => {
      running = false;
    });
    await world.until(
      Promise.all([called, nemesis.inject(faults, () => running), splits.splitWhile(() => running)]),
      300_000,
    );
    if (faults.includes("crash") && world.random.int(2) === 0) await world.until(nemesis.strike("crashAll"));
    await world.until(clients.finish());
    for (const ms of [2000, 1000]) {
      await world.run(ms);
      await objects.settle();
    }
    splits.check();
    await world.until(clients.check());
    await objects.cluster.close();
  } catch (error) {
    problems.push(errorText(error));
  }
  const { calls, listings, refusedListings } = clients.counts;
  const summary = `${storage}, ${calls} calls, ${listings} listings, ${refusedListings} refused`;
  return { problems, trace: world.trace, summary, faults, log: nemesis.log };
}
