/**
 * Transfers between 100 accounts while hosts crash, networks split and leaders change, on virtual time. Each account
 * keeps a journal of its changes, with which everything is compared at the end:
 * - The sum stays, and each transfer is withdrawn once and deposited once, in the order of its sender.
 * - Answers and refusals come from states that stayed.
 * - Each alarm runs once, and not early.
 * - A watcher never goes back.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { isOpError } from "../../../shared/errors.js";
import { defineObject, Refusal } from "../../../shared/objects/define.js";
import { unwrapAnswer } from "../../../shared/objects/handle.js";
import { decodeValue, encodeValue } from "../../../shared/objects/value.js";
import { decodeWatchAnswer, encodeWatchQuery } from "../../../shared/objects/watch-codec.js";
import { seedsOf } from "../../../test/kit/volume.js";
import { SimObjects, shardOf } from "../../../test/sim/hosts/sim-objects.js";

const START = 100;
const ACCOUNTS = Array.from({ length: 100 }, (_, i) => `${i}`);
/** Half of the transfers use these accounts, so that commands contend for the same objects. */
const BUSY = ["0", "4", "5"];

interface Change {
  readonly tag: string;
  readonly balance: number;
  /** The other account of a transfer. */
  readonly from?: string;
  readonly to?: string;
}

const Account = defineObject("account", {
  initial: () => ({ balance: START, journal: [] as Change[], dueMs: 0 }),
  commands: {
    transfer({ state, key, send }, tag: string, to: string, amount: number) {
      if (amount > state.balance)
        throw new Refusal("insufficient", { balance: state.balance, version: state.journal.length });
      state.balance -= amount;
      state.journal.push({ tag, balance: state.balance, to });
      send(Account, to, "deposit", tag, key, amount);
      return { balance: state.balance, version: state.journal.length };
    },
    deposit({ state }, tag: string, from: string, amount: number) {
      state.balance += amount;
      state.journal.push({ tag, balance: state.balance, from });
    },
    remind({ state, now, wakeAt }, afterMs: number) {
      state.dueMs = now + afterMs;
      wakeAt(state.dueMs);
    },
  },
  // The alarm leaves the state unchanged, so the revision check cannot be what prevents a second run.
  alarm({ state, key, now, send }) {
    send(Account, "bell", "deposit", now < state.dueMs ? `${key}, early` : key, key, 0);
  },
  queries: { journal: ({ state }) => state.journal, version: ({ state }) => state.journal.length },
});

interface Transfer {
  readonly tag: string;
  readonly from: string;
  readonly to: string;
  readonly amount: number;
}

class Bank {
  readonly objects: SimObjects;
  readonly done: (Transfer & { refused: boolean; balance: number; version: number })[] = [];
  readonly reminders: string[] = [];
  readonly watched: number[] = [];

  constructor(objects: SimObjects) {
    this.objects = objects;
  }

  async transfer(transfer: Transfer, first = 0): Promise<boolean> {
    const { tag, from, to, amount } = transfer;
    const { value, refusal } = await this.objects.call(from, "transfer", [tag, to, amount], first);
    this.done.push({ ...transfer, refused: refusal !== undefined, ...Object(decodeValue(value)) });
    return refusal === undefined;
  }

  /** Watches an account on one host after the other. */
  async watch(key: string, running: () => boolean): Promise<void> {
    const { world, machines } = this.objects.cluster;
    const query = encodeWatchQuery({ type: "account", key, name: "version", args: encodeValue([], "arguments") });
    let after = 0;
    const follow = async (signal: AbortSignal): Promise<void> => {
      const objects = machines[world.random.int(3)]?.host?.objects;
      for await (const { value, index } of objects?.watch(shardOf(key), query, { after, signal }) ?? []) {
        after = index;
        this.watched.push(Number(unwrapAnswer(decodeWatchAnswer(value, index))));
      }
    };
    while (running()) {
      const left = new AbortController();
      follow(left.signal).catch((error) => assert.ok(isOpError(error), error));
      await this.objects.pause(world.random.int(150));
      left.abort();
    }
  }

  async check(): Promise<void> {
    const { cluster } = this.objects;
    await this.objects.settle();
    const read = async (key: string) =>
      [key, unwrapAnswer(await this.objects.call(key, "journal")) as Change[]] as const;
    const journals = new Map(await cluster.world.until(Promise.all([...ACCOUNTS, "bell"].map(read))));
    const tags = (key: string, has: (change: Change) => boolean) =>
      (journals.get(key) ?? []).filter(has).map(({ tag }) => tag);
    for (const { tag, from, to, refused, balance, version } of this.done) {
      const sent = tags(from, (change) => change.to === to);
      assert.equal(sent.filter((other) => other === tag).length, refused ? 0 : 1, `withdrawals of ${tag}`);
      assert.deepEqual(
        tags(to, (change) => change.from === from),
        sent,
        `deposits from ${from} to ${to}`,
      );
      assert.equal(
        balance,
        version === 0 ? START : journals.get(from)?.[version - 1]?.balance,
        `${tag} saw a state that did not stay`,
      );
    }
    const sum = ACCOUNTS.reduce((total, key) => total + (journals.get(key)?.at(-1)?.balance ?? START), 0);
    assert.equal(sum, START * ACCOUNTS.length, "money is neither made nor lost");
    assert.deepEqual(tags("bell", () => true).sort(), this.reminders.sort(), "each alarm ran once");
    assert.deepEqual(
      this.watched,
      this.watched.toSorted((a, b) => a - b),
      "the watcher never went back",
    );
    await cluster.close();
  }
}

const SEEDS = seedsOf(4, 60);
const TRANSFERS = 25;
const CLIENTS = 6;
/** Longest pause of a client between two transfers, so that faults hit the load. */
const PAUSE_MS = 200;

for (const seed of SEEDS) {
  test(`each transfer and alarm applies once, whatever happens to the hosts: seed ${seed}`, async () => {
    const objects = await SimObjects.open(seed, Account);
    const bank = new Bank(objects);
    const { world } = objects.cluster;
    const { random } = world;
    const pick = (keys = random.int(2) === 0 ? BUSY : ACCOUNTS): string => keys[random.int(keys.length)] ?? "";
    let running = true;
    const background = Promise.all([objects.trouble(() => running), bank.watch("0", () => running)]);
    const client = async (name: number): Promise<void> => {
      for (let i = 0; i < TRANSFERS; i++) {
        const tag = `${name}-${i}`;
        await objects.pause(random.int(PAUSE_MS));
        await bank.transfer({ tag, from: pick(), to: pick(), amount: 1 + random.int(90) }, random.int(3));
        if (random.int(3) > 0) continue;
        bank.reminders.push(tag);
        await objects.call(tag, "remind", [random.int(1000)]);
      }
    };
    await world.until(Promise.all(Array.from({ length: CLIENTS }, (_, name) => client(name))));
    running = false;
    await world.until(background);
    assert.ok(new Set(bank.watched).size > 5, "the watcher saw changes");
    await bank.check();
  });
}

test("a leader that is cut off answers nothing that may be lost, not even a refusal", async () => {
  const objects = await SimObjects.open(1, Account);
  const bank = new Bank(objects);
  const { cluster } = objects;
  const { world } = cluster;
  const leaderNow = (): number => cluster.leaderNow(shardOf("0"));
  const pay = (tag: string, amount: number) => bank.transfer({ tag, from: "0", to: "1", amount }, leaderNow());
  const leader = leaderNow();
  objects.isolate(leader);
  const calls = [pay("x", START), pay("y", START)];
  await world.run(5);
  assert.equal(bank.done.length, 0, "no answer yet");
  await world.when("another leader", () => ![-1, leader].includes(leaderNow()));
  assert.ok(await world.until(pay("other", 10)));
  cluster.network.heal();
  assert.deepEqual(await world.until(Promise.all(calls)), [false, false], "there is less money now");
  await bank.check();
});

test("an alarm runs on time without any call, after its shard has quiesced and all hosts were restarted", async () => {
  const objects = await SimObjects.open(1, Account);
  const { cluster } = objects;
  const { world } = cluster;
  await world.until(objects.call("a", "remind", [60_000]));
  const dueMs = world.nowMs + 60_000;
  for (const number of [0, 1, 2]) cluster.crash(number);
  for (const number of [0, 1, 2]) await world.until(objects.reopen(number));
  await world.run(30_000);
  assert.ok(cluster.host(0).stats(shardOf("a")).resting);
  await world.when("the alarm has run", () => objects.machines().every(({ tasks }) => tasks.alarms === 0));
  assert.ok(Math.abs(world.nowMs - dueMs) < 100, `${world.nowMs - dueMs} ms late`);
  await cluster.close();
});
