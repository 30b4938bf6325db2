/** What the tests of releases know about the ledger (kit-ledger-app.ts) from outside: its orders and its provider. */
import assert from "node:assert/strict";
import type { Deadline } from "../../deploy/cli/local/deadline.js";
import type { ObjectClient } from "../../nodehost/objects.js";
import { all } from "../kit/data-model.js";
import { type Charge, type Ledger, partnerOf, regionOf } from "./kit-ledger-app.js";

/** An even number of keys, so that each has its partner among them. */
export function accountsNamed(name: string, count: 2 | 4 | 6 | 8): string[] {
  return Array.from({ length: count }, (_, i) => `${name}-${i}`);
}

export function account(client: ObjectClient, key: string) {
  return client.object<Ledger>("account", key);
}

export function findAll(client: ObjectClient, index: "unchanged" | "changed" | "added") {
  return all(client.find<Ledger, "changed">("account", index as "changed"));
}

/** The hits of an index that has the regions of these accounts. */
export function byRegion(keys: readonly string[]): { key: string; value: number }[] {
  return keys
    .toSorted()
    .map((key) => ({ key, value: regionOf(key) }))
    .sort((a, b) => a.value - b.value);
}

interface AcceptedOrder {
  readonly key: string;
  readonly euros: number;
}

/** The orders of an earlier run, by name, and the requests that the provider got in it. */
interface EarlierOrders {
  readonly accepted: readonly (readonly [string, AcceptedOrder])[];
  readonly charges: readonly Charge[];
}

export class Orders {
  /** Every request that the provider has got, also those that it has refused. */
  readonly charges: Charge[];
  readonly #accepted: Map<string, AcceptedOrder>;
  #count: number;

  constructor({ accepted, charges }: EarlierOrders = { accepted: [], charges: [] }) {
    this.charges = [...charges];
    this.#accepted = new Map(accepted);
    this.#count = accepted.length;
  }

  get size(): number {
    return this.#accepted.size;
  }

  /** The name of an order begins with `kind`. One whose call rejects must never be booked. */
  async place(client: ObjectClient, key: string, afterMs: number, kind = "plain"): Promise<void> {
    const [order, euros] = [`${kind} ${++this.#count}`, 1 + (this.#count % 7)];
    await account(client, key).order(order, euros, afterMs);
    this.#accepted.set(order, { key, euros });
  }

  /** Checks that each order is booked once and in the right unit, at the partners of these accounts. */
  async checkBooks(client: ObjectClient, keys: readonly string[], limit: Deadline): Promise<void> {
    for (const key of keys) {
      const own = [...this.#accepted].filter(([, order]) => order.key === key);
      const books = await limit.until(`the orders of ${key} are booked`, async () => {
        const found = await account(client, partnerOf(key)).books();
        return found.rows.length >= own.length ? found : undefined;
      });
      assert.deepEqual(books.rows.toSorted(), own.map(([order, { euros }]) => `${order}: ${euros}`).sort(), key);
      assert.equal(
        books.total,
        own.reduce((sum, [, { euros }]) => sum + euros, 0),
        key,
      );
    }
  }

  /** Waits until nothing is left to do, and checks the books and that the provider saw one id for each order. */
  async checkAll(client: ObjectClient, keys: readonly string[], limit: Deadline): Promise<void> {
    await this.checkBooks(client, keys, limit);
    await limit.until("no work is left", async () => {
      return (await client.status()).every(
        ({ messages, timers = 0, effects = 0 }) => messages + timers + effects === 0,
      );
    });
    await this.checkBooks(client, keys, limit);
    const ids = new Map(this.charges.map(({ id, order }) => [id, order]));
    assert.deepEqual([...ids.values()].sort(), [...this.#accepted.keys()].sort());
    assert.deepEqual(
      this.charges.filter(({ order, euros }) => euros !== this.#accepted.get(order)?.euros),
      [],
    );
  }
}
