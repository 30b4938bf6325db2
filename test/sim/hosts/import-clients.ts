/**
 * Two kinds of import in the simulator of objects, both through the real client: recoveries of purses with overdue work,
 * which are killed and repeated, and corrections with `keepWork` of purses that are in use.
 *
 * Invariants:
 * - No imported timer or alarm runs before every page of its import is acknowledged.
 * - Each recovered purse ends with the balance that it would have after a restore from a backup.
 * - A correction applies once if it is acknowledged, and otherwise not at all. Every effect, reply and timer of a
 *   corrected purse runs once.
 * - In the end no object is held, and no ask is counted as open.
 */
import assert from "node:assert/strict";
import {
  IMPORT_HELD_OBJECT_ROW_PREFIX,
  OPEN_ASK_COUNT_ROW_PREFIX,
} from "../../../nodehost/objects/state/stores/import-rows.js";
import { IMPORT_HELD_TIMER_ROW_PREFIX } from "../../../nodehost/objects/state/stores/timer-rows.js";
import { type Env, pause } from "../../../shared/env/env.js";
import { hasErrorReason, isOpError } from "../../../shared/errors.js";
import type { ObjectDefinition } from "../../../shared/objects/define.js";
import { unwrapAnswer } from "../../../shared/objects/handle.js";
import { all } from "../../kit/data-model.js";
import { corrected, definePurse, EMPTY_PURSE, type ImporterPort, importerOf, overdueRing } from "../../kit/purses.js";
import type { SimObjects } from "./sim-objects.js";
import { type Range, type SimRegistry, shardIn } from "./sim-registry.js";

const RING_PURSES = 5;
const LIVE_PURSES = 4;
const PAYEE = "payee";

export type ImportSituation = "import killed" | "recovered" | "corrected with open work" | "correction refused";

export class Purses {
  /** The purses of a recovery that has not begun to release. */
  readonly unplaced = new Set<string>();
  readonly ranEarly: string[] = [];

  definitionOn({ timers, random }: Pick<Env, "timers" | "random">): ObjectDefinition {
    const onDue = (key: string): void => void (this.unplaced.has(key) && this.ranEarly.push(key));
    return definePurse(() => pause(timers, random.int(1_500)), onDue);
  }
}

export class ImportClients {
  readonly #objects: SimObjects;
  readonly #purses: Purses;
  readonly #registry: SimRegistry;
  readonly #count: (situation: ImportSituation) => void;
  readonly #expected = new Map<string, typeof EMPTY_PURSE>();
  /** The slots of each shard that the client has seen, by which it finds the successors. */
  readonly #ranges = new Map<number, Range>();
  /** The recovery that has not finished. */
  #ring: ReturnType<typeof overdueRing> | undefined;
  #numbers = 0;

  constructor(objects: SimObjects, purses: Purses, registry: SimRegistry, count: (situation: ImportSituation) => void) {
    this.#objects = objects;
    this.#purses = purses;
    this.#registry = registry;
    this.#count = count;
  }

  /** Runs or repeats a recovery, and kills it after this many writes. */
  async recover(writes = this.#int(5 + 3 * this.#registry.ranges.length)): Promise<void> {
    const { unplaced } = this.#purses;
    if (this.#ring === undefined) {
      for (let at = 0; at < RING_PURSES; at++) unplaced.add(`recovered ${++this.#numbers}`);
      this.#ring = overdueRing([...unplaced], 0);
    }
    const { records, balances } = this.#ring;
    const port = this.#port((name) => name === "heldObjects" && unplaced.clear());
    try {
      await importerOf(port, writes).import(records.values(), { replace: this.#int(2) === 0, onWarning() {} });
    } catch (error) {
      if (!isOpError(error) || error.code !== "DL_ERR_CLOSED") throw error;
      return this.#count("import killed");
    }
    for (const [at, { key }] of records.entries()) this.#expectedOf(key).balance = balances[at] ?? 0;
    this.#ring = undefined;
    this.#count("recovered");
  }

  /** Starts an effect, an ask or a timer of a purse that gets corrections. */
  async call(): Promise<void> {
    const [key, way] = [`live ${this.#int(LIVE_PURSES)}`, this.#int(3)];
    if (way === 0) {
      await this.#call(key, "payLater", [`${++this.#numbers}`, this.#int(1_000), PAYEE]);
      this.#expectedOf(PAYEE).balance += 10;
      return;
    }
    await (way === 1 ? this.#call(key, "payOut") : this.#call(key, "askOther", [`asked ${this.#int(8)}`]));
    this.#expectedOf(key).started += 1;
    this.#expectedOf(key).finished += 1;
  }

  async correct(): Promise<void> {
    const client = importerOf(this.#port());
    const records = (await all(client.export("purse", { revisions: true }))).filter(({ key }) =>
      key.startsWith("live"),
    );
    const { conflicts = [], droppedWork } = await client.import(records.map(corrected), {
      keepWork: true,
      onWarning: assert.fail,
    });
    assert.equal(droppedWork, undefined, "a correction with keepWork drops work");
    for (const { key, state } of records) {
      if (conflicts.some((one) => one.key === key)) {
        this.#count("correction refused");
        continue;
      }
      this.#expectedOf(key).corrections += 1;
      if (Object(state).started > Object(state).finished) this.#count("corrected with open work");
    }
  }

  async finish(): Promise<void> {
    if (this.#ring !== undefined) await this.recover(Number.POSITIVE_INFINITY);
  }

  /** Call it when all work has run. */
  async check(): Promise<void> {
    assert.deepEqual(this.#purses.ranEarly, [], "imported work runs before all objects are in place");
    for (const [key, expected] of this.#expected) {
      const state = { ...Object(await this.#call(key, "read")), payee: "" };
      assert.deepEqual(
        state,
        expected,
        `purse ${key} is ${JSON.stringify(state)}, expected ${JSON.stringify(expected)}`,
      );
    }
    for (const { data } of this.#objects.machines()) {
      const left = [IMPORT_HELD_TIMER_ROW_PREFIX, IMPORT_HELD_OBJECT_ROW_PREFIX, OPEN_ASK_COUNT_ROW_PREFIX].filter(
        (prefix) => data.tables.rows.counts().has(prefix),
      );
      assert.deepEqual(left, [], `rows are left under ${left}`);
    }
  }

  #expectedOf(key: string): typeof EMPTY_PURSE {
    const expected = this.#expected.get(key) ?? { ...EMPTY_PURSE };
    this.#expected.set(key, expected);
    return expected;
  }

  #int(bound: number): number {
    return this.#objects.cluster.world.random.int(bound);
  }

  async #call(key: string, name: string, args: unknown[] = []): Promise<unknown> {
    return unwrapAnswer(
      await this.#objects.send({ ...this.#objects.callOf(key, name, args), type: "purse" }, this.#int(3)),
    );
  }

  #port(onOperation?: (name: string) => void): ImporterPort {
    const ranges = (): readonly Range[] => {
      for (const range of this.#registry.ranges) this.#ranges.set(range.shardId, range);
      return this.#registry.ranges;
    };
    return {
      shardIds: async () => ranges().map(({ shardId }) => shardId),
      shardOf: async (key) => shardIn(ranges(), key),
      successors: async (shardId, error) => {
        const parent = this.#ranges.get(shardId);
        if (!hasErrorReason(error, "wasSplit") || parent === undefined) throw error;
        const children = ranges().filter(
          ({ firstSlot }) => parent.firstSlot <= firstSlot && firstSlot <= parent.lastSlot,
        );
        return children.map((child) => child.shardId);
      },
      send: (call) => {
        onOperation?.(call.name);
        return this.#objects.send(call, this.#int(3));
      },
      newId: () => this.#objects.callOf("", "").id,
    };
  }
}
