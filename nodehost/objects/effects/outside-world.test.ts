/**
 * Effects, timers, expiry and replies while hosts crash, networks split, leaders change and replicas get snapshots, on
 * virtual time. test/hosts/errands.ts has the application and the invariants.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Random } from "../../../shared/env/env.js";
import { returnedBy } from "../../../shared/objects/handle.js";
import {
  checkErrands,
  Errands,
  ledgerOf,
  MORTAL,
  type Note,
  type Surroundings,
  TIMERS,
} from "../../../test/hosts/errands.js";
import { SimObjects } from "../../../test/hosts/sim-objects.js";
import { volume } from "../../../test/kit/volume.js";

const KEYS = [...MORTAL, "2", "3", "6", "7"];
const TELLERS = ["8", "9", "10", "11"];
const CLIENTS = 6;
const ROUNDS = 25;
const PAUSE_MS = 200;
/** `OBJECT_SEEDS=100-300` runs other seeds. */
const [FIRST = 1, LAST = volume(3, 10)] = process.env["OBJECT_SEEDS"]?.split("-").map(Number) ?? [];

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

for (let seed = FIRST; seed <= LAST; seed++) {
  test(`effects, timers, expiry and replies keep their promises, whatever happens to the hosts: seed ${seed}`, async () => {
    const errands: Errands = new Errands((): Surroundings => ({ random, pause: (ms) => objects.pause(ms) }));
    const objects = await SimObjects.open(seed, errands.definition);
    const { world } = objects.cluster;
    const { random } = world;
    await world.when("level 3", () => objects.machines().every(({ level }) => level >= 3));
    let running = true;
    const trouble = objects.trouble(() => running);
    const client = async (): Promise<void> => {
      for (let i = 0; i < ROUNDS; i++) {
        await objects.pause(random.int(PAUSE_MS));
        // Calls that arrive together run as one batch.
        const [key = "", host] = [KEYS[random.int(KEYS.length)], random.int(3)];
        const call = () => objects.call(key, ...anyCall(random, key), host);
        await Promise.all(Array.from({ length: 1 + random.int(3) }, call));
      }
    };
    await world.until(Promise.all(Array.from({ length: CLIENTS }, client)), 300_000);
    running = false;
    errands.isTroubled = false;
    await world.until(trouble);
    if (seed % 2 === 0) {
      for (const number of [0, 1, 2]) objects.cluster.crash(number);
      for (const number of [0, 1, 2]) await world.until(objects.reopen(number));
    }
    // Timers become due, and what runs twice gets the time to do so.
    for (const ms of [2000, 4000]) {
      await world.run(ms);
      await objects.settle();
    }

    const read = async (key: string) =>
      returnedBy(await world.until(objects.call(key, "state"))) as { life: number; notes: Note[] };
    const [ledgers, lives] = [new Map<string, Note[]>(), new Map<string, number>()];
    for (const key of [...KEYS, ...TELLERS]) ledgers.set(key, (await read(ledgerOf(key))).notes);
    for (const key of KEYS) lives.set(key, (await read(key)).life);
    checkErrands({ runs: errands.runs, ledgers, lives, nowMs: world.nowMs });
    const kinds = new Set([...ledgers.values()].flat().map(({ kind }) => kind));
    for (const kind of ["end", "ring", "reply"] as const) assert.ok(kinds.has(kind), `the run had no ${kind}`);
    await objects.cluster.close();
  });
}
