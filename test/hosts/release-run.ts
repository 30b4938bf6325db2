/**
 * One seeded run of tills.ts: releases and rollbacks as rolling restarts, under calls and faults. Odd seeds keep their
 * objects on disk. Invariants:
 *
 * - No code gets work, a row or a state of a newer version.
 * - A command is refused only if a version that some host lacks has changed its object.
 * - The unchanged index is right on every replica at every moment. The changed one is right once a release has settled.
 * - With the last version, every acknowledged payment is booked once and in the right unit, and no other.
 * - The provider sees one id for each payment, and the right amount.
 */
import assert from "node:assert/strict";
import { isOpError } from "../../nodehost/index.js";
import type { ShardMachine } from "../../nodehost/objects/state/machine.js";
import type { Stored } from "../../nodehost/objects/state/stored-object.js";
import { awaitsVersion } from "../../nodehost/objects/state/task-store.js";
import { returnedBy } from "../../shared/objects/handle.js";
import type { ClusterRun } from "../kit/seeds/cluster-shrink.js";
import { type ObjectFault, ObjectFaults } from "./object-faults.js";
import { SHARDS, SimObjects } from "./sim-objects.js";
import { factorOf, LAST_VERSION, type Payment, Tills, WAYS } from "./tills.js";

export const RELEASES = 4;
export const RELEASE_FAULTS: readonly ObjectFault[] = ["crash", "isolate", "transfer", "killedStop"];
/** What runs must meet for the invariants to mean something. */
export const RELEASE_SITUATIONS = ["old work", "old row", "old state", "refused", "work waits"] as const;

const HOSTS = [0, 1, 2];
const CLIENTS = 3;
const KEYS_PER_RELEASE = 4;
const TIMER_MS = 15_000;

export interface ReleaseRunOptions {
  readonly seed: number;
  readonly releases?: number;
  readonly faults?: readonly ObjectFault[] | undefined;
}

export async function releaseRun(options: ReleaseRunOptions): Promise<ClusterRun & { met: ReadonlySet<string> }> {
  const { seed, releases = RELEASES, faults = RELEASE_FAULTS } = options;
  const storage = seed % 2 === 1 ? "disk" : "memory";
  const tills = new Tills();
  const versions = HOSTS.map(() => 1);
  const objects = await SimObjects.open(seed, ({ env, number }) => tills.definitionOf(versions[number] ?? 1, env), {
    storage,
    effectsFinishMs: 100,
  });
  const { world } = objects.cluster;
  const run = new Releases(objects, versions);
  const problems: string[] = [];
  try {
    await world.when("level 4", () => objects.machines().every(({ level }) => level >= 4));
    // No later command touches it, so only a fill can bring it into a changed index.
    await world.until(objects.call("till at rest", "pay", ["call", { token: 0, amount: 1 }, {}]));
    const calls = Array.from({ length: CLIENTS }, () => run.callUntilEnd());
    await world.until(Promise.all([run.release(releases, faults), ...calls]), 600_000);
    await world.run(TIMER_MS);
    await objects.settle();
    await world.until(run.checkBooks(tills));
    await objects.cluster.close();
  } catch (error) {
    problems.push(error instanceof Error ? error.message : String(error));
  }
  const newer = tills.meetings.find(({ version, from }) => from > version);
  if (newer !== undefined) problems.unshift(`old code gets something of a newer version: ${JSON.stringify(newer)}`);
  for (const { version, from, what } of tills.meetings) if (from < version) run.met.add(`old ${what}`);
  const summary = [storage, `versions ${run.deployed.join(" ")}`, ...[...run.met].sort()].join(", ");
  return { problems, trace: world.trace, summary, faults, log: run.nemesis.log, met: run.met };
}

class Releases {
  readonly met = new Set<string>();
  readonly deployed = [1];
  readonly nemesis: ObjectFaults;
  readonly #objects: SimObjects;
  /** The version with which each host starts. */
  readonly #versions: number[];
  /** The acknowledged payments, in the unit of version 1, by the till that books them. */
  readonly #expected = new Map<string, Payment[]>();
  #tokens = 0;
  #hasEnded = false;

  constructor(objects: SimObjects, versions: number[]) {
    this.#objects = objects;
    this.#versions = versions;
    this.nemesis = new ObjectFaults(objects, SHARDS);
  }

  /** Ends with the last version. */
  async release(count: number, faults: readonly ObjectFault[]): Promise<void> {
    const objects = this.#objects;
    const { random } = objects.cluster.world;
    for (let left = count; left > 0; left--) {
      await objects.pause(500 + random.int(2_000));
      const present = this.deployed.at(-1) ?? 1;
      const version = left === 1 ? LAST_VERSION : 1 + ((present + random.int(LAST_VERSION - 1)) % LAST_VERSION);
      this.deployed.push(version);
      const first = random.int(HOSTS.length);
      for (const number of HOSTS.map((offset) => (first + offset) % HOSTS.length)) {
        for (const other of HOSTS) await objects.cluster.host(other).watchReadiness().whenReady;
        await objects.stop(number);
        this.#versions[number] = version;
        await objects.reopen(number);
        await objects.pause(random.int(1_000));
        const fault = faults[random.int(2 * faults.length + 1)];
        if (fault !== undefined) await this.nemesis.strike(fault);
      }
    }
    this.#hasEnded = true;
  }

  async callUntilEnd(): Promise<void> {
    const objects = this.#objects;
    const { random } = objects.cluster.world;
    // Each release brings new tills, so that there are always some which no newer version has changed.
    const anyKey = (): string => `till ${random.int(KEYS_PER_RELEASE * this.deployed.length)}`;
    while (!this.#hasEnded) {
      await objects.pause(random.int(600));
      const [key, target, way = "call"] = [anyKey(), anyKey(), WAYS[random.int(WAYS.length)]] as const;
      const payment = { token: ++this.#tokens, amount: 1 + random.int(9) };
      const since = this.deployed.length;
      try {
        returnedBy(
          await objects.call(key, "pay", [way, payment, { target, afterMs: random.int(TIMER_MS) }], random.int(3)),
        );
        const till = way === "message" ? target : key;
        this.#expected.set(till, [...(this.#expected.get(till) ?? []), payment]);
      } catch (error) {
        if (!isOpError(error) || error.code !== "DL_ERR_INVALID_OPERATION") throw error;
        const oldest = Math.min(...this.deployed.slice(Math.max(0, since - 2)));
        const isNewer = objects.machines().some((machine) => (machine.find("till", key)?.version ?? 0) > oldest);
        assert.ok(isNewer, `a command is refused on an object that no newer version has changed: ${error.message}`);
        this.met.add("refused");
      }
      for (const machine of objects.machines()) {
        checkIndex(machine, "unchanged", 1);
        if ([...machine.tasks.all.values()].some(awaitsVersion)) this.met.add("work waits");
      }
    }
  }

  async checkBooks({ charges }: Tills): Promise<void> {
    const factor = factorOf(LAST_VERSION);
    for (let at = 0; at < KEYS_PER_RELEASE * this.deployed.length; at++) {
      const key = `till ${at}`;
      const books = returnedBy(await this.#objects.call(key, "books")) as { total: number; payments: Payment[] };
      const expected = (this.#expected.get(key) ?? []).map(({ token, amount }) => ({ token, amount: amount * factor }));
      const byToken = (a: Payment, b: Payment): number => a.token - b.token;
      assert.deepEqual(books.payments.sort(byToken), expected.sort(byToken), `${key} books each payment once, rightly`);
      const total = expected.reduce((sum, { amount }) => sum + amount, 0);
      assert.equal(books.total, total, `the total of ${key} is in the right unit`);
    }
    for (const machine of this.#objects.machines()) checkIndex(machine, "changed", factor);
    const amounts = new Map([...this.#expected.values()].flat().map(({ token, amount }) => [token, amount]));
    const ids = new Map(charges.map(({ token, id }) => [token, id]));
    assert.equal(new Set(ids.values()).size, ids.size, "no two payments share an id");
    for (const { token, id, amount } of charges)
      assert.deepEqual([id, amount], [ids.get(token), amounts.get(token)], `payment ${token} has one id and amount`);
  }
}

/** The index has each till's total, in a unit that is `factor` times smaller than that of version 1. */
function checkIndex(machine: ShardMachine, name: string, factor: number): void {
  for (const key of machine.keys("till", undefined, 1_000)) {
    const stored = machine.find("till", key) as Stored & { readonly state: { readonly total: number } };
    const expected = (stored.state.total * factor) / factorOf(stored.version);
    assert.equal(machine.data.valuesOf(stored)[name], expected, `the index "${name}" has the value of ${key}`);
  }
}
