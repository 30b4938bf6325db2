/**
 * Payments that arrive with an idempotency key, and are passed on in a message that its receiver refuses. Invariants:
 *
 * - A payment that is delivered again after its call's deadline, but within a day, gets its first answer.
 * - No refused message is lost: once an operator has retried them, each payment is booked exactly once.
 */
import assert from "node:assert/strict";
import { defineObject, Refusal } from "../../../nodehost/objects.js";
import { LIMITS } from "../../../shared/limits.js";
import { unwrapAnswer } from "../../../shared/objects/handle.js";
import type { SimObjects } from "./sim-objects.js";
import type { SimRegistry } from "./sim-registry.js";

const KEYS = Array.from({ length: 6 }, (_, at) => `hook ${at}`);

export const Hook = defineObject("hook", {
  initial: () => ({ received: 0, isOpen: false, booked: [] as number[] }),
  commands: {
    receive({ state, send }, token: number, payee: string) {
      send(Hook, payee, "book", token);
      return ++state.received;
    },
    book({ state }, token: number) {
      if (!state.isOpen) throw new Refusal("closed");
      state.booked.push(token);
    },
    open({ state }) {
      state.isOpen = true;
    },
  },
  queries: { booked: ({ state }) => state.booked },
});

export class Webhooks {
  readonly #objects: SimObjects;
  readonly #registry: SimRegistry;
  /** The first answer to each payment, by its token. */
  readonly #answers = new Map<number, unknown>();
  readonly #sentAtMs = new Map<number, number>();
  #tokens = 0;

  constructor(objects: SimObjects, registry: SimRegistry) {
    this.#objects = objects;
    this.#registry = registry;
  }

  async call(): Promise<void> {
    const token = ++this.#tokens;
    this.#sentAtMs.set(token, this.#objects.cluster.world.wallClockMs);
    this.#answers.set(token, await this.#deliver(token));
  }

  /** Call it when all work has run. It advances the time by several minutes. */
  async check(): Promise<void> {
    const objects = this.#objects;
    objects.skip(2 * LIMITS.objectCallLatestMs);
    // These commands also make the shards drop the answers whose deadline has passed.
    for (const key of KEYS) await this.#call(key, "open");
    // Two downtimes can outlast a key. The margin covers the time that this loop takes.
    const forgottenMs = objects.cluster.world.wallClockMs - LIMITS.objectKeyMs + LIMITS.objectCallLatestMs;
    for (const [token, answer] of this.#answers) {
      if ((this.#sentAtMs.get(token) ?? 0) < forgottenMs) continue;
      assert.equal(await this.#deliver(token), answer, `payment ${token} is applied again after its deadline`);
    }
    for (const { shardId } of this.#registry.ranges)
      await objects.operate(shardId, "amend", { action: "retryGivenUp", type: Hook.name, dryRun: false });
    await objects.pause(3_000);
    const booked: number[] = [];
    for (const key of KEYS) booked.push(...((await this.#call(key, "booked")) as number[]));
    assert.deepEqual(booked.sort(), [...this.#answers.keys()].sort(), "each refused message is kept, and runs once");
  }

  async #deliver(token: number): Promise<unknown> {
    const objects = this.#objects;
    const [key = "", payee] = [KEYS[token % KEYS.length], KEYS[(token * token + 1) % KEYS.length]];
    const latestMs = objects.cluster.world.wallClockMs + 1.5 * LIMITS.objectCallLatestMs;
    const id = { client: `payment ${token}`, number: 1, latestMs, confirmed: 0 };
    return unwrapAnswer(await objects.send({ ...objects.callOf(key, "receive", [token, payee]), type: Hook.name, id }));
  }

  async #call(key: string, name: string): Promise<unknown> {
    return unwrapAnswer(await this.#objects.send({ ...this.#objects.callOf(key, name), type: Hook.name }));
  }
}
