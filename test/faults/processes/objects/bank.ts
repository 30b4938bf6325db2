/**
 * The clients of the healthy accounts, and what they know: each account has one client, which makes one transfer at a
 * time. A transfer with an unknown outcome may count once or not at all, also later.
 */
import assert from "node:assert/strict";
import { setTimeout as pause } from "node:timers/promises";
import type { ObjectClient } from "../../../../nodehost/objects.js";
import { firstSlotOfNthEqualRange, hashKeyToSlot } from "../../../../shared/codec/slots.js";
import { isOpError } from "../../../../shared/errors.js";
import { generator } from "../../../kit/linearizability/generate.js";
import type { Account, Books, Order } from "./accounts.js";
import { pollUntil, SHARDS } from "./deployment.js";

const PAUSE_MS = 1_200;
const RUSH_PAUSE_MS = 150;
const SMALL = { parts: 1, paddingBytes: 0 };
const LARGE = { parts: 8, paddingBytes: 60_000 };

/** A key with this beginning in the shard that has this position before the first split. */
export function keyIn(shard: number, prefix: string): string {
  for (let i = 0; ; i++) {
    const slot = hashKeyToSlot(`${prefix}-${i}`);
    if (slot >= firstSlotOfNthEqualRange(shard, SHARDS) && slot < firstSlotOfNthEqualRange(shard + 1, SHARDS))
      return `${prefix}-${i}`;
  }
}

/** Two accounts in each shard. Neighbours in the list are in different shards. */
export const KEYS = ["a", "b"].flatMap((prefix) => Array.from({ length: SHARDS }, (_, shard) => keyIn(shard, prefix)));

/** The number of transfers that an account has made, at least and at most. */
export type Bounds = ReadonlyMap<string, { readonly min: number; readonly max: number }>;

class Teller {
  /** Number of the last call. */
  call = 0;
  acknowledged = 0;
  /** Calls in progress, or with an unknown outcome. */
  open = 0;
  /** The count of transfers in the last answer. */
  answer = 0;
  /** Large transfers that are to be made. */
  large = 0;
}

export class Bank {
  /** Failed transfers, by error code. */
  readonly errors = new Map<string, number>();
  /** The longest time that one transfer took. */
  slowestMs = 0;
  /** While set, transfers follow each other quickly, so that many messages are on their way. */
  rush = false;
  /** While set, the hosts may have older code than the accounts. */
  isRolledBack = false;
  readonly #client: ObjectClient;
  readonly #tellers = new Map(KEYS.map((key) => [key, new Teller()]));
  #running: Promise<unknown> = Promise.resolve();
  #failure: unknown;
  #isStopped = false;

  /** `books` are those of a restored deployment. */
  constructor(client: ObjectClient, books?: ReadonlyMap<string, Books>) {
    this.#client = client;
    for (const [key, { calls, recentCalls }] of books ?? []) {
      Object.assign(this.#teller(key), { call: Math.max(0, ...recentCalls), acknowledged: calls, answer: calls });
    }
  }

  get acknowledged(): number {
    return [...this.#tellers.values()].reduce((sum, { acknowledged }) => sum + acknowledged, 0);
  }

  bounds(): Bounds {
    return new Map([...this.#tellers].map(([key, t]) => [key, { min: t.acknowledged, max: t.acknowledged + t.open }]));
  }

  start(seed: number): void {
    const serve = async (key: string, i: number): Promise<void> => {
      const random = generator(seed * KEYS.length + i);
      while (!this.#isStopped) {
        await this.#transfer(key, random);
        await pause(random() * (this.rush ? RUSH_PAUSE_MS : PAUSE_MS));
      }
    };
    this.#running = Promise.all(KEYS.map(serve)).catch((error: unknown) => {
      this.#failure ??= error;
    });
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#running;
  }

  /** Throws what a client has found wrong. */
  check(): void {
    if (this.#failure !== undefined) throw this.#failure;
  }

  /** The next three transfers of this account send nearly as much as a command may. */
  orderLarge(key: string): void {
    this.#teller(key).large += 3;
  }

  /** Resolves when each account has made a new transfer and run an alarm, and all messages sent so far have arrived. */
  async proveProgress(): Promise<void> {
    const before = this.bounds();
    await Promise.all(KEYS.map((key) => pollUntil(`${key} sets an alarm`, () => this.#remind(key))));
    await pollUntil("each account makes a transfer", async () => {
      const waiting = KEYS.filter((key) => {
        const { acknowledged, large } = this.#teller(key);
        return large > 0 || acknowledged === before.get(key)?.min;
      });
      assert.ok(this.#failure !== undefined || waiting.length === 0, `${waiting} wait`);
      return true;
    });
    this.check();
    const senders = await pollUntil("the accounts answer", () => readBooks(this.#client));
    const books = await pollUntil("alarms run and messages arrive", async () => {
      const now = await readBooks(this.#client);
      const ringing = [...now].filter(([, { alarmIsSet }]) => alarmIsSet).map(([key]) => `the alarm of ${key}`);
      assert.deepEqual([...ringing, ...unequal(senders, now, (sent, got) => got < sent)], []);
      return now;
    });
    assertNoViolations(books);
  }

  async #remind(key: string): Promise<true> {
    await this.#client.object<typeof Account>("account", key).remind("");
    return true;
  }

  #teller(key: string): Teller {
    return this.#tellers.get(key) ?? assert.fail(`no account ${key}`);
  }

  async #transfer(key: string, random: () => number): Promise<void> {
    const teller = this.#teller(key);
    const isLarge = teller.large > 0;
    const to = KEYS[isLarge ? (KEYS.indexOf(key) + 1) % KEYS.length : Math.floor(random() * KEYS.length)] ?? key;
    teller.call += 1;
    teller.open += 1;
    const order: Order = { call: teller.call, to, amount: 1 + Math.floor(random() * 99), ...(isLarge ? LARGE : SMALL) };
    const beganMs = performance.now();
    try {
      const answer = await this.#client.object<typeof Account>("account", key).transfer(order);
      const fits = answer > teller.answer && answer <= teller.acknowledged + teller.open;
      assert.ok(fits, `${key} counts ${answer} transfers, expected one more than in ${JSON.stringify(teller)}`);
      teller.answer = answer;
      teller.acknowledged += 1;
      teller.open -= 1;
      if (isLarge) teller.large -= 1;
    } catch (error) {
      // Only an outage or a rollback may fail a healthy call.
      if (!isOpError(error)) throw error;
      const isRefused = this.isRolledBack && error.code === "DL_ERR_INVALID_OPERATION";
      if (!(error.retryable || error.outcome === "unknown" || isRefused)) throw error;
      if (error.outcome === "rejected") teller.open -= 1;
      this.errors.set(error.code, (this.errors.get(error.code) ?? 0) + 1);
    }
    this.slowestMs = Math.max(this.slowestMs, performance.now() - beganMs);
  }
}

async function readBooks(client: ObjectClient): Promise<Map<string, Books>> {
  const read = async (key: string) => [key, await client.object<typeof Account>("account", key).books()] as const;
  return new Map(await Promise.all(KEYS.map(read)));
}

/** The pairs of accounts whose counts of messages are wrong. */
function unequal(
  senders: ReadonlyMap<string, Books>,
  receivers: ReadonlyMap<string, Books>,
  isWrong: (sent: number, got: number) => boolean,
): string[] {
  return KEYS.flatMap((from) =>
    KEYS.flatMap((to) => {
      const [sent, got] = [senders.get(from)?.sent[to] ?? 0, receivers.get(to)?.got[from] ?? 0];
      return isWrong(sent, got) ? [`${from} sent ${sent} messages to ${to}, which got ${got}`] : [];
    }),
  );
}

function assertNoViolations(books: ReadonlyMap<string, Books>): void {
  assert.deepEqual(
    [...books].flatMap(([key, { violations }]) => violations.map((what) => `${key}: ${what}`)),
    [],
  );
}

/** Checks accounts that have no clients at work: all money is there, and each has made as many transfers as it should. */
export async function audit(client: ObjectClient, bounds: Bounds): Promise<ReadonlyMap<string, Books>> {
  const books = await pollUntil("every message arrives once", async () => {
    const now = await readBooks(client);
    const isViolated = [...now.values()].some(({ violations }) => violations.length > 0);
    if (!isViolated)
      assert.deepEqual(
        unequal(now, now, (sent, got) => got !== sent),
        [],
      );
    return now;
  });
  assertNoViolations(books);
  const sum = [...books.values()].reduce((total, { balance }) => total + balance, 0);
  assert.equal(sum, 0, "money is neither made nor lost");
  for (const [key, { min, max }] of bounds) {
    const calls = books.get(key)?.calls ?? 0;
    assert.ok(calls >= min && calls <= max, `${key} has made ${calls} transfers, expected ${min} to ${max}`);
  }
  return books;
}
