import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { all } from "../../../test/kit/data-model.js";
import { mode } from "../../../test/kit/import-target.js";
import { generator } from "../../../test/kit/linearizability/generate.js";
import { HANG_MS } from "../../../test/kit/wait.js";
import { hashKeyToSlot, KEYSPACE_SLOT_COUNT } from "../../codec/slots.js";
import { OpError } from "../../errors.js";
import { findAcrossShards } from "../../objects/find.js";
import { SHARD_OPERATIONS } from "../../objects/operations.js";
import { encodeIndexValue } from "../../objects/order.js";
import type { ObjectCall } from "../../objects/port.js";
import { encodeValue } from "../../objects/value.js";
import { RegistryTable } from "../../registry/index.js";
import type { ShardRegistry } from "../index.js";
import { SlotMap } from "../shards/slot-map.js";
import { createFindPageReaders } from "./data-calls.js";
import { writeImportPage } from "./import-route.js";
import { readShardPages } from "./successors.js";

const KEYS = Array.from({ length: 600 }, (_, i) => `key ${i}`).sort();
const SEEDS = 12;

function splitError(outcome: "rejected" | "unknown" = "rejected"): OpError {
  return new OpError("DL_ERR_INVALID_OPERATION", "it was split", { outcome, fields: { reason: "wasSplit" } });
}

/** A keyspace that begins with one shard. Its registry hears of each shard in a turn of its own. */
class Keyspace {
  readonly map: SlotMap;
  readonly ranges = new Map([[1, { firstSlot: 0, lastSlot: KEYSPACE_SLOT_COUNT - 1 }]]);
  readonly #table = new RegistryTable();
  #told: Promise<unknown> = Promise.resolve();
  readonly #former = new Map<number, { firstSlot: number; lastSlot: number }>();
  #lastId = 1;

  constructor(t: TestContext) {
    t.after(() => this.#table.close());
    this.map = new SlotMap(this.#table as unknown as ShardRegistry, "main");
    void this.tell(1);
  }

  get successors() {
    return this.map.successorsWithin(HANG_MS);
  }

  tell(shardId: number, range = this.ranges.get(shardId)): Promise<unknown> {
    const rest = { name: "", app: "a", configChangeIndex: 0, leaderReplicaId: 0, leaderTerm: 0, replicas: [] };
    const role =
      range === undefined
        ? { retiredSlots: { keyspace: "main", ...(this.#former.get(shardId) ?? assert.fail()) } }
        : { slots: { keyspace: "main", ...range } };
    const change = { revision: 1, hosts: [], removedHostIds: [], removedShardIds: [], isCurrent: true };
    this.#told = this.#told.then(() => {
      this.#table.apply({ ...change, isComplete: true, shards: [{ shardId, ...rest, ...role }] });
      return setImmediate();
    });
    return this.#told;
  }

  split(shardId: number): [number, number] {
    const { firstSlot, lastSlot } = this.ranges.get(shardId) ?? assert.fail();
    const middle = Math.ceil((firstSlot + lastSlot) / 2);
    const [low, high] = [++this.#lastId, ++this.#lastId];
    this.ranges.delete(shardId);
    this.#former.set(shardId, { firstSlot, lastSlot });
    this.ranges.set(low, { firstSlot, lastSlot: middle - 1 }).set(high, { firstSlot: middle, lastSlot });
    for (const changed of [high, shardId, low]) void this.tell(changed);
    return [low, high];
  }

  /** The keys of a shard, which `random` may split first. */
  keysOf(shardId: number, random = () => 1): string[] {
    if (this.ranges.has(shardId) && this.ranges.size < 8 && random() < 0.4) this.split(shardId);
    const range = this.ranges.get(shardId);
    if (range === undefined) throw splitError();
    return KEYS.filter((key) => range.firstSlot <= hashKeyToSlot(key) && hashKeyToSlot(key) <= range.lastSlot);
  }

  shards(): Promise<readonly number[]> {
    return this.map.shards(AbortSignal.timeout(HANG_MS));
  }
}

test("a list of shards never has a parent beside one of its children", async (t) => {
  const keyspace = new Keyspace(t);
  assert.deepEqual(await keyspace.shards(), [1]);
  await keyspace.tell(3, { firstSlot: 100, lastSlot: KEYSPACE_SLOT_COUNT - 1 });
  await assert.rejects(keyspace.map.shards(AbortSignal.abort()), { code: "DL_ERR_SHARD_NOT_READY" });
  const waiting = [keyspace.shards(), keyspace.map.allWithin("main", HANG_MS), keyspace.successors(1, splitError())];
  await keyspace.tell(2, { firstSlot: 0, lastSlot: 99 });
  for (const shardIds of waiting) assert.deepEqual(await shardIds, [2, 3]);
});

test("the children get their slots back after a host that lags has named their parent", async (t) => {
  const keyspace = new Keyspace(t);
  keyspace.split(1);
  await keyspace.tell(1, { firstSlot: 0, lastSlot: KEYSPACE_SLOT_COUNT - 1 });
  assert.deepEqual([await keyspace.shards(), keyspace.map.isRetired(1)], [[1], false]);
  const { version } = keyspace.map;
  await keyspace.tell(1);
  assert.deepEqual([await keyspace.shards(), keyspace.map.isRetired(1)], [[2, 3], true]);
  assert.ok(keyspace.map.version > version);
});

test("other errors, and a split of which the registry never hears, reach the caller", async (t) => {
  const keyspace = new Keyspace(t);
  await keyspace.shards();
  const other = new OpError("DL_ERR_INVALID_OPERATION");
  await assert.rejects(keyspace.successors(1, other), other);
  const busy = setInterval(() => {}, HANG_MS);
  t.after(() => clearInterval(busy));
  await assert.rejects(keyspace.map.successorsWithin(0)(1, splitError()), { reason: "wasSplit" });
});

test("a listing has each key once, wherever its shards are split", async (t) => {
  for (let seed = 1; seed <= SEEDS; seed++) {
    const [keyspace, random] = [new Keyspace(t), generator(seed)];
    const read = async (shardId: number, after = "") => {
      const later = keyspace.keysOf(shardId, random).filter((key) => key > after);
      const page = later.slice(0, 50);
      return { page, next: page.at(-1) };
    };
    const pages = await all(readShardPages(keyspace.successors, await keyspace.shards(), read));
    assert.deepEqual(pages.flat().sort(), KEYS, `seed ${seed}`);
    assert.ok(keyspace.ranges.size > 1);
  }
});

test("find keeps its order, without gap or repeat, wherever its shards are split", async (t) => {
  const rankOf = (key: string): number => hashKeyToSlot(`${key}!`) % 40;
  const placeOf = (key: string): string => encodeIndexValue(rankOf(key), "value") + key;
  const places = new Map(KEYS.map((key) => [key, placeOf(key)]));
  const inOrder = KEYS.toSorted((a, b) => (placeOf(a) < placeOf(b) ? -1 : 1));
  for (let seed = 1; seed <= SEEDS; seed++) {
    const [keyspace, random] = [new Keyspace(t), generator(seed)];
    const call = async ({ shardId, args }: ObjectCall) => {
      const { from = "", to, reverse, limit } = SHARD_OPERATIONS.find.parse(args);
      const own = keyspace.keysOf(shardId, random).map((key) => places.get(key) ?? "");
      const within = own.filter((place) => place >= from && (to === undefined || place < to)).sort();
      const page = (reverse ? within.reverse() : within).slice(0, Math.min(limit, 1 + Math.floor(random() * 60)));
      const found = page.map((place) => ({ place }));
      return { value: encodeValue({ found, isLast: page.length === within.length }, "page"), index: 0 };
    };
    const shards = createFindPageReaders(
      { call, watch: () => assert.fail() },
      await keyspace.shards(),
      keyspace.successors,
    );
    const reverse = seed % 2 === 0;
    const hits = await all(findAcrossShards(shards, { type: "a", index: "b" }, { reverse }));
    const keys = hits.map(({ key }) => key);
    assert.deepEqual(keys, reverse ? inOrder.toReversed() : inOrder, `seed ${seed}`);
    assert.ok(keyspace.ranges.size > 1);
  }
});

test("a page of an import is written and counted once, even if its answer is lost in a split", async (t) => {
  const records = KEYS.slice(0, 40).map((key) => ({ type: "a", key, state: new Uint8Array(0) }));
  let swallowed = 0;
  for (let seed = 1; seed <= 4 * SEEDS; seed++) {
    const [keyspace, random] = [new Keyspace(t), generator(seed)];
    const answers = new Map<number, string[] | undefined>();
    const written: string[] = [];
    const maySplit = (shardId: number): void => {
      if (keyspace.ranges.size >= 8 || random() >= 0.3) return;
      for (const child of keyspace.split(shardId)) answers.set(child, answers.get(shardId));
    };
    const send = async ({ shardId, args }: ObjectCall) => {
      if (keyspace.ranges.has(shardId)) maySplit(shardId);
      const own = keyspace.keysOf(shardId);
      const keys = SHARD_OPERATIONS.import.parse(args).records.map(({ key }) => key);
      const stored = answers.get(shardId);
      if (stored !== undefined && stored.join() !== keys.join()) throw new OpError("DL_ERR_CALL_ID_REUSED");
      if (stored === undefined) written.push(...keys.map((key) => (own.includes(key) ? key : "in the wrong shard")));
      answers.set(shardId, keys);
      maySplit(shardId);
      if (keyspace.ranges.has(shardId)) return { value: encodeValue(new Uint8Array(keys.length), "results"), index: 0 };
      swallowed += 1;
      throw splitError("unknown");
    };
    await keyspace.shards();
    const shardOf = async (key: string) => keyspace.map.known(hashKeyToSlot(key)) ?? 0;
    const results = await writeImportPage({ successors: keyspace.successors, shardOf }, send, 1, {
      records,
      replace: true,
      mode,
    });
    assert.deepEqual([results, written.sort()], [new Uint8Array(40), KEYS.slice(0, 40)], `seed ${seed}`);
  }
  assert.ok(swallowed > SEEDS);
});
