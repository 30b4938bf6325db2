/**
 * The callers of tills.ts, and their invariants.
 *
 * - No code gets work, a row or a state of a newer version.
 * - A command is refused only if a version that some host lacks has changed its object.
 * - The unchanged index is right on every replica at every moment. The changed one is right once a release has settled.
 * - With the newest version, every acknowledged payment is booked once and in the right unit, and no other. So no expiry
 *   overtakes a renewal. The same holds in a restored copy for the payments from before its backup.
 * - Each `done` has exactly one payment at a provider that deduplicates by id, even after a restore. A payment without a
 *   `done` is of an object that an import has replaced, and is listed as given up.
 */

import assert from "node:assert/strict";
import { isOpError } from "../../../nodehost/index.js";
import type { StoredObject } from "../../../nodehost/objects/state/formats/stored-object.js";
import type { BaseObjectMachine } from "../../../nodehost/objects/state/machine.js";
import { isAwaitingTypeVersion } from "../../../nodehost/objects/state/stores/task-store.js";
import { hasErrorReason } from "../../../shared/errors.js";
import { unwrapAnswer } from "../../../shared/objects/handle.js";
import { encodeValue } from "../../../shared/objects/value.js";
import { mode } from "../../kit/import-target.js";
import type { Situation } from "./errand-history.js";
import type { SimObjects } from "./sim-objects.js";
import { type SimRegistry, shardIn } from "./sim-registry.js";
import { factorOf, type Payment, type Tills, WAYS, type Way } from "./tills.js";

const KEYS_PER_VERSION = 4;
const TIMER_MS = 5_000;

/** An acknowledged payment, in the unit of version 1. `till` books it. */
type Paid = Payment & { readonly way: Way; readonly key: string; readonly till: string };
type Read = (key: string) => Promise<unknown>;

export class TillClients {
  readonly #objects: SimObjects;
  readonly #tills: Tills;
  readonly #registry: SimRegistry;
  readonly #count: (situation: Situation) => void;
  readonly #paid: Paid[] = [];
  readonly #keys = new Set<string>();
  #tokens = 0;

  constructor(objects: SimObjects, tills: Tills, registry: SimRegistry, count: (situation: Situation) => void) {
    this.#objects = objects;
    this.#tills = tills;
    this.#registry = registry;
    this.#count = count;
  }

  get acknowledged(): number {
    return this.#paid.length;
  }

  /** No later command touches this till, so only a fill can bring it into a changed index. */
  begin(): Promise<void> {
    return this.#pay("till at rest", "call");
  }

  async call(): Promise<void> {
    const way = WAYS[this.#objects.cluster.world.random.int(WAYS.length)] ?? "call";
    await this.#pay(way === "plan" ? `plan ${++this.#tokens}` : this.#anyKey(), way);
    for (const machine of this.#objects.machines()) {
      checkIndex(machine, "unchanged", 1);
      if ([...machine.tasks.all.values()].some(isAwaitingTypeVersion)) this.#count("work waits");
    }
  }

  /** Replaces a till by an import, while its charge may be in flight. */
  async replace(): Promise<void> {
    const key = `replaced ${++this.#tokens}`;
    await this.#pay(key, "effect");
    await this.#objects.pause(this.#objects.cluster.world.random.int(1_000));
    const records = [{ type: "till", key, version: 1, state: encodeValue({ total: 0 }, "state") }];
    await this.#objects
      .operate(shardIn(this.#registry.ranges, key), "import", { records, replace: true, mode })
      .catch((error: unknown) => assert.ok(hasErrorReason(error, "wasSplit"), String(error)));
  }

  /** Call it when all work has run. */
  async check(): Promise<void> {
    const givenUp = this.#givenUp();
    if (givenUp.length > 0) this.#count("effect replaced");
    const booked = await this.#checkBooks((key) => this.#call(key, "books", []));
    for (const paid of this.#paid)
      assert.notEqual(booked.has(paid), givenUp.includes(paid), `either booked or given up: ${JSON.stringify(paid)}`);
    const factor = factorOf(Math.max(...this.#objects.versions));
    for (const machine of this.#objects.machines()) checkIndex(machine, "changed", factor);
    const older = this.#tills.meetings.filter(({ version, from }) => from < version);
    for (const what of new Set(older.map((meeting) => meeting.what))) this.#count(`old ${what}`);
  }

  /** `count` payments were acknowledged before the backup. */
  async checkRestored(count: number, read: Read): Promise<void> {
    const [booked, givenUp] = [await this.#checkBooks(read), this.#givenUp()];
    const lost = this.#paid.slice(0, count).filter((paid) => !booked.has(paid) && !givenUp.includes(paid));
    assert.equal(lost.length, 0, `a restore loses payments from before its backup: ${JSON.stringify(lost)}`);
  }

  #givenUp(): Paid[] {
    const listed = this.#objects.machines().flatMap(({ givenUp }) => givenUp.stored);
    return this.#paid.filter(({ key }) => listed.some((one) => one.key === key && one.reason === "replaced"));
  }

  /** Resolves to the payments that are booked. */
  async #checkBooks(read: Read): Promise<Set<Paid>> {
    const { meetings, charges } = this.#tills;
    const newer = meetings.find(({ version, from }) => from > version);
    assert.equal(newer, undefined, `old code gets something of a newer version: ${JSON.stringify(newer)}`);
    const paidOf = (token: number): Paid =>
      this.#paid.find((paid) => paid.token === token) ?? assert.fail(`payment ${token} was refused`);
    const ids = new Map(charges.map(({ token, id }) => [token, id]));
    assert.equal(new Set(ids.values()).size, ids.size, "no two payments share an id");
    for (const { token, id, amount } of charges)
      assert.deepEqual([id, amount], [ids.get(token), paidOf(token).amount], `payment ${token} has one id and amount`);
    const booked = new Set<Paid>();
    for (const key of this.#keys) {
      const { version, total, payments } = (await read(key)) as { version: number; total: number; payments: Payment[] };
      for (const { token, amount } of payments) {
        const paid = paidOf(token);
        const what = JSON.stringify(paid);
        assert.ok(!booked.has(paid) && paid.till === key, `a payment is booked twice, or by ${key}: ${what}`);
        assert.equal(amount, paid.amount * factorOf(version), `a payment is booked in the wrong unit: ${what}`);
        assert.equal(ids.has(token), ["effect", "bill"].includes(paid.way), `done has its payment: ${what}`);
        booked.add(paid);
      }
      assert.equal(
        total,
        payments.reduce((sum, { amount }) => sum + amount, 0),
        `the total of ${key} is in the right unit`,
      );
    }
    return booked;
  }

  /** Each version brings new tills, so that there are always some which no newer version has changed. */
  #anyKey(): string {
    const { cluster, versions } = this.#objects;
    return `till ${cluster.world.random.int(KEYS_PER_VERSION * (1 + Math.max(...versions)))}`;
  }

  async #pay(key: string, way: Way): Promise<void> {
    const objects = this.#objects;
    const { random } = objects.cluster.world;
    const [target, before] = [this.#anyKey(), [...objects.versions]];
    const payment = { token: ++this.#tokens, amount: 1 + random.int(9) };
    this.#keys.add(key).add(target);
    try {
      await this.#call(key, "pay", [way, payment, { target, afterMs: random.int(TIMER_MS) }]);
      this.#paid.push({ ...payment, way, key, till: ["message", "effect", "transfer"].includes(way) ? target : key });
    } catch (error) {
      if (!isOpError(error) || error.code !== "DL_ERR_INVALID_OPERATION") throw error;
      const oldest = Math.min(...before, ...objects.versions);
      const isNewer = objects.machines().some((machine) => (machine.find("till", key)?.version ?? 0) > oldest);
      assert.ok(isNewer, `a command is refused on an object that no newer version has changed: ${error.message}`);
      this.#count("refused");
    }
  }

  async #call(key: string, name: string, args: unknown[]): Promise<unknown> {
    const objects = this.#objects;
    const call = { ...objects.callOf(key, name, args), type: "till" };
    return unwrapAnswer(await objects.send(call, objects.cluster.world.random.int(3)));
  }
}

/** The index has each till's total, in a unit that is `factor` times smaller than that of version 1. */
function checkIndex(machine: BaseObjectMachine, name: string, factor: number): void {
  for (const key of machine.keys("till", undefined, 1_000)) {
    const stored = machine.find("till", key) as StoredObject & { readonly state: { readonly total: number } };
    const expected = (stored.state.total * factor) / factorOf(stored.version);
    assert.equal(machine.data.valuesOf(stored)[name], expected, `the index "${name}" has the value of ${key}`);
  }
}
