/**
 * One seeded run of errands.ts: clients and faults for a while, then a phase without faults, then the checks. Odd seeds
 * keep their objects on disk.
 */
import { returnedBy } from "../../shared/objects/handle.js";
import type { ClusterRun } from "../kit/seeds/cluster-shrink.js";
import { checkErrands } from "./errand-checks.js";
import { ErrandClients, TELLERS } from "./errand-clients.js";
import type { Situation } from "./errand-history.js";
import { Errands, ledgerOf, type Note } from "./errands.js";
import { type ObjectFault, ObjectFaults } from "./object-faults.js";
import { SimObjects } from "./sim-objects.js";
import type { SimSplits } from "./sim-splits.js";

const CLIENTS = 6;
export const ROUNDS = 20;
/** Seeds take these in turn. The first has only planned stops, so there the count of attempts is exact. */
const MIXES: readonly (readonly ObjectFault[])[] = [
  ["rollingRestart", "transfer"],
  ["crash", "isolate", "cutOff", "transfer", "killedStop", "rollingRestart"],
  ["downtime", "crash", "isolate", "transfer", "killedStop"],
];
/** Short enough that a stop finds attempts still running. */
const FINISH_MS = [0, 100, 30, 300, 100];

export interface ErrandRunOptions {
  readonly seed: number;
  /** Number of times that each client calls. */
  readonly rounds?: number;
  /** Drawn from the seed by default. */
  readonly faults?: readonly ObjectFault[] | undefined;
  /** Splits shards while the clients call. */
  readonly splits?: SimSplits;
}

export interface ErrandRunResult extends ClusterRun {
  readonly situations: ReadonlyMap<Situation, number>;
}

export function faultsOf(seed: number): readonly ObjectFault[] {
  // Without restarts, long attempts outlast their lease on hosts that no longer lead.
  return seed % 9 === 0 ? ["transfer"] : (MIXES[seed % MIXES.length] ?? []);
}

export async function errandRun({
  seed,
  rounds = ROUNDS,
  splits,
  ...options
}: ErrandRunOptions): Promise<ErrandRunResult> {
  const faults = options.faults ?? faultsOf(seed);
  const storage = seed % 2 === 1 ? "disk" : "memory";
  const errands = new Errands();
  const objects = await SimObjects.open(seed, (process) => errands.definitionOn(process), {
    storage,
    effectsFinishMs: FINISH_MS[seed % FINISH_MS.length] ?? 0,
    keyspace: splits?.attach,
  });
  const { world } = objects.cluster;
  const clients = new ErrandClients(objects);
  const nemesis = new ObjectFaults(objects, objects.shardIds, clients);
  const situations = new Map<Situation, number>();
  const problems: string[] = [];
  try {
    await world.when("level 4", () => objects.machines().every(({ level }) => level >= 4));
    let running = true;
    const calls = Promise.all(Array.from({ length: CLIENTS }, () => clients.callWhile((round) => round < rounds)));
    const called = calls.finally(() => {
      running = false;
    });
    const injected = nemesis.injectFirst(faults).then(() => nemesis.inject(faults, () => running));
    await world.until(Promise.all([called, injected, splits?.splitWhile(() => running)]), 300_000);
    await world.until(Promise.all(clients.visits));
    errands.isTroubled = false;
    if (faults.includes("crash") && world.random.int(2) === 0) await world.until(nemesis.strike("crashAll"));
    // Timers become due, and what runs twice gets the time to do so.
    for (const ms of [2000, 4000]) {
      await world.run(ms);
      await objects.settle();
    }
    const count = (one: Situation): void => void situations.set(one, (situations.get(one) ?? 0) + 1);
    const stored = await world.until(readAll(objects, clients.keys));
    splits?.check();
    const incidents = [...nemesis.incidents, ...(splits?.incidents ?? [])];
    checkErrands({ ...stored, runs: errands.runs, looks: clients.looks, incidents, nowMs: world.wallClockMs, count });
    await objects.cluster.close();
  } catch (error) {
    problems.push(error instanceof Error ? error.message : String(error));
  }
  const summary = [storage, ...[...situations].sort().map(([what, count]) => `${count} × ${what}`)].join(", ");
  return { problems, trace: world.trace, summary, faults, log: nemesis.log, situations };
}

async function readAll(objects: SimObjects, keys: readonly string[]) {
  const read = async (key: string) => returnedBy(await objects.call(key, "state")) as { life: number; notes: Note[] };
  const ledgers = [...keys, ...TELLERS].map(async (key) => [key, (await read(ledgerOf(key))).notes] as const);
  const lives = keys.map(async (key) => [key, (await read(key)).life] as const);
  return { ledgers: new Map(await Promise.all(ledgers)), lives: new Map(await Promise.all(lives)) };
}
