/**
 * One seeded run of errands.ts: clients and faults for a while, then a phase without faults, then the checks. Odd seeds
 * keep their objects on disk.
 */
import { isOpError } from "../../nodehost/index.js";
import type { Random } from "../../shared/env/env.js";
import { returnedBy } from "../../shared/objects/handle.js";
import type { ClusterRun } from "../kit/seeds/cluster-shrink.js";
import { checkErrands, Errands, ledgerOf, MORTAL, type Note, type Surroundings, TIMERS } from "./errands.js";
import { type ObjectFault, ObjectFaults } from "./object-faults.js";
import { SHARDS, SimObjects } from "./sim-objects.js";

const KEYS = [...MORTAL, "2", "3", "6", "7"];
const TELLERS = ["8", "9", "10", "11"];
const CLIENTS = 6;
export const ROUNDS = 25;
const PAUSE_MS = 200;
/** Seeds take these in turn. */
const MIXES: readonly (readonly ObjectFault[])[] = [
  ["crash", "isolate", "cutOff", "transfer", "rollingRestart"],
  ["crash", "isolate", "transfer", "downtime"],
  ["transfer", "rollingRestart"],
];

export interface ErrandRunOptions {
  readonly seed: number;
  /** Number of times that each client calls. */
  readonly rounds?: number;
  /** Drawn from the seed by default. */
  readonly faults?: readonly ObjectFault[] | undefined;
}

function anyCall(random: Random, key: string): [name: string, args: unknown[]] {
  const pick = (list: readonly string[]): string => list[random.int(list.length)] ?? "";
  const kind = random.int(MORTAL.includes(key) ? 20 : 17);
  if (kind < 6) return ["start", [pick(["patient", "brief"]), random.int(8) === 0]];
  if (kind < 11) return ["schedule", [pick(TIMERS), random.int(1200) - 200]];
  if (kind < 13) return ["unschedule", [pick(TIMERS)]];
  if (kind < 17) return ["ask", [pick(TELLERS)]];
  if (kind < 19) return ["expire", random.int(3) === 0 ? [] : [random.int(1000)]];
  return ["remove", []];
}

export async function errandRun({ seed, rounds = ROUNDS, ...options }: ErrandRunOptions): Promise<ClusterRun> {
  const faults = options.faults ?? MIXES[seed % MIXES.length] ?? [];
  const storage = seed % 2 === 1 ? "disk" : "memory";
  const errands: Errands = new Errands((): Surroundings => ({ random, pause: (ms) => objects.pause(ms) }));
  const objects = await SimObjects.open(seed, errands.definition, { storage, effectsFinishMs: 100 });
  const { world } = objects.cluster;
  const { random } = world;
  const nemesis = new ObjectFaults(objects, SHARDS);
  const problems: string[] = [];
  try {
    await world.when("level 3", () => objects.machines().every(({ level }) => level >= 3));
    let running = true;
    const clients = Promise.all(Array.from({ length: CLIENTS }, () => client(objects, rounds))).finally(() => {
      running = false;
      errands.isTroubled = false;
    });
    await world.until(Promise.all([clients, nemesis.inject(faults, () => running)]), 300_000);
    if (random.int(2) === 0) {
      for (const number of [0, 1, 2]) objects.cluster.crash(number);
      for (const number of [0, 1, 2]) await world.until(objects.reopen(number));
    }
    // Timers become due, and what runs twice gets the time to do so.
    for (const ms of [2000, 4000]) {
      await world.run(ms);
      await objects.settle();
    }
    await check(objects, errands);
    await objects.cluster.close();
  } catch (error) {
    problems.push(error instanceof Error ? error.message : String(error));
  }
  const summary = `${storage}, ${errands.runs.length} attempts`;
  return { problems, trace: world.trace, summary, faults, log: nemesis.log };
}

async function client(objects: SimObjects, rounds: number): Promise<void> {
  const { world } = objects.cluster;
  const { random } = world;
  for (let i = 0; i < rounds; i++) {
    await objects.pause(random.int(PAUSE_MS));
    // Calls that arrive together run as one batch.
    const [key = "", host] = [KEYS[random.int(KEYS.length)], random.int(3)];
    const startMs = world.wallClockMs;
    const call = () =>
      objects.call(key, ...anyCall(random, key), host).catch((error: unknown) => {
        // The id of a call from before a downtime has expired.
        if (!isOpError(error) || error.code !== "DL_ERR_CALL_EXPIRED" || world.wallClockMs < startMs + 300_000)
          throw error;
      });
    await Promise.all(Array.from({ length: 1 + random.int(3) }, call));
  }
}

async function check(objects: SimObjects, { runs }: Errands): Promise<void> {
  const { world } = objects.cluster;
  const read = async (key: string) =>
    returnedBy(await world.until(objects.call(key, "state"))) as { life: number; notes: Note[] };
  const [ledgers, lives] = [new Map<string, Note[]>(), new Map<string, number>()];
  for (const key of [...KEYS, ...TELLERS]) ledgers.set(key, (await read(ledgerOf(key))).notes);
  for (const key of KEYS) lives.set(key, (await read(key)).life);
  checkErrands({ runs, ledgers, lives, nowMs: world.wallClockMs });
  const kinds = new Set([...ledgers.values()].flat().map(({ kind }) => kind));
  for (const kind of ["end", "ring", "reply"] as const) if (!kinds.has(kind)) throw new Error(`the run had no ${kind}`);
}
