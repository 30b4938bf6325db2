/**
 * The callers of tallies.ts, and their invariants. Half of their calls are routed by ranges from before a split.
 *
 * - Commands, messages, timers and alarms count once, and a repeated call gets its first answer.
 * - The messages from one object to another keep their order.
 * - No read is stale, no revision goes back, and a watch neither goes back nor stops.
 * - A listing has all keys, or fails. Rows and index entries are in the shard of their object, and in no other.
 */
import assert from "node:assert/strict";
import { encodeValue, type ObjectAnswer } from "../../../nodehost/objects.js";
import { hasErrorReason } from "../../../shared/errors.js";
import { unwrapAnswer } from "../../../shared/objects/handle.js";
import { createShardOperationCaller } from "../../../shared/objects/operations.js";
import { decodeIndexValue } from "../../../shared/objects/order.js";
import { decodeWatchAnswer, encodeWatchQuery } from "../../../shared/objects/watch-codec.js";
import type { SimObjects } from "./sim-objects.js";
import { type Range, type SimRegistry, shardIn } from "./sim-registry.js";
import { CALLER, GROUPS, type Row, Tally, type TallyState } from "./tallies.js";

const KEYS = Array.from({ length: 12 }, (_, at) => `key ${at}`);
const WATCHED = KEYS.slice(0, 4);
const TILL_INDEXES = 2;
const REPEAT_MS = 1_500;

interface Stored {
  readonly state: TallyState;
  readonly log: readonly Row[];
}

export class TallyClients {
  readonly #objects: SimObjects;
  readonly #registry: SimRegistry;
  /** The rows that each object must have, apart from those of `hear`. */
  readonly #expected = new Map(KEYS.map((key) => [key, [] as string[]]));
  /** The highest count and log index that a caller has got. */
  readonly #known = new Map<string, { readonly count: number; readonly index: number }>();
  readonly #watched = new Map<string, number>();
  readonly #left = new AbortController();
  readonly #repeats: Promise<unknown>[] = [];
  readonly #problems: unknown[] = [];
  #tokens = 0;

  constructor(objects: SimObjects, registry: SimRegistry) {
    this.#objects = objects;
    this.#registry = registry;
    for (const key of WATCHED) this.#watch(key).catch((error: unknown) => this.#problems.push(error));
  }

  async call(): Promise<void> {
    const { random } = this.#objects.cluster.world;
    const anyKey = (): string => KEYS[random.int(KEYS.length)] ?? "";
    const [key, other, token, kind] = [anyKey(), anyKey(), ++this.#tokens, random.int(20)];
    if (kind < 5) await this.#add(key, token).then(() => this.#read(key));
    else if (kind < 11) await this.#call(key, "tell", [[other, anyKey(), anyKey(), anyKey(), other]]);
    else if (kind < 13) await this.#expect(key, `ring ${token}`, this.#call(key, "plan", [token, random.int(1500)]));
    else if (kind < 14) await this.#expect(key, `wake ${token}`, this.#call(key, "sleep", [token, random.int(1500)]));
    else if (kind < 15) await this.#expect(other, `late ${token}`, this.#call(key, "sendLate", [token, other]));
    else if (kind < 16) await this.#call(key, "scrap", []);
    else if (kind < 17) await this.#list();
    else await this.#read(key);
  }

  /** Resolves when the repeats of all commands so far are answered. */
  repeated(): Promise<unknown> {
    return Promise.all(this.#repeats);
  }

  /** Call it when the faults have ended. The last commands must reach the watches that are open. */
  async finish(): Promise<void> {
    await this.repeated();
    for (const key of WATCHED) await this.#add(key, ++this.#tokens);
  }

  /** Call it when all work has run. Rejects at the first broken invariant. */
  async check(): Promise<void> {
    this.#left.abort();
    if (this.#problems.length > 0) throw this.#problems[0];
    const all = await checkMessages((key) => this.#call(key, "all", []).then(unwrapAnswer));
    for (const [key, { state, log }] of all) {
      const found = log.flatMap((row) => (row.kind === "hear" ? [] : `${row.kind} ${row.token}`));
      assert.deepEqual(found.sort(), this.#expected.get(key)?.sort(), `all work of ${key} counts once`);
      if (WATCHED.includes(key)) assert.equal(this.#watched.get(key), state.count, `the watch of ${key} continues`);
    }
    for (const range of this.#registry.ranges) await this.#checkRows(range, all);
  }

  async #checkRows({ shardId }: Range, all: ReadonlyMap<string, Stored>): Promise<void> {
    const [machine] = this.#objects.machines([shardId]);
    const own = [...all].filter(
      ([key]) => shardIn(this.#registry.ranges, key) === shardId && machine?.find(Tally.name, key),
    );
    const refs = [Tally.name, "till"].flatMap(
      (type) => machine?.keys(type, undefined, 1_000).flatMap((key) => machine.find(type, key)?.refs ?? []) ?? [],
    );
    const rows = refs.flatMap(({ collections }) => collections).reduce((sum, { size }) => sum + size, 0);
    const entries = own.length + TILL_INDEXES * (machine?.counts().get("till") ?? 0);
    assert.deepEqual(machine?.data.rowCounts(), { rows, entries }, `shard ${shardId} has only its rows`);
    assert.equal(machine?.data.timers.count, 0, `shard ${shardId} has no timer left`);
    const operate = createShardOperationCaller((call) => this.#objects.send({ ...call, caller: CALLER }));
    const { found } = await operate(shardId, "find", {
      type: Tally.name,
      index: "group",
      limit: 100,
      query: undefined,
    });
    const hits = found.map(({ place }) => decodeIndexValue(place)).map(({ value, rest }) => `${value} ${rest}`);
    const scanned = own.map(([key, { state }]) => `${state.count % GROUPS} ${key}`);
    assert.deepEqual(hits.sort(), scanned.sort(), `find agrees with a scan of shard ${shardId}`);
  }

  #call(key: string, name: string, args: unknown[]): Promise<ObjectAnswer> {
    const objects = this.#objects;
    const call = { ...objects.callOf(key, name, args), type: Tally.name, caller: CALLER };
    return objects.send(call, objects.cluster.world.random.int(3));
  }

  async #expect(key: string, row: string, call: Promise<unknown>): Promise<void> {
    await call;
    this.#expected.get(key)?.push(row);
  }

  async #add(key: string, token: number): Promise<void> {
    const objects = this.#objects;
    const before = this.#known.get(key) ?? { count: 0, index: 0 };
    const call = { ...objects.callOf(key, "add", [token]), type: Tally.name, caller: CALLER };
    const answer = await objects.send(call);
    const [count, { index }] = [Number(unwrapAnswer(answer)), answer];
    this.#expected.get(key)?.push(`add ${token}`);
    assert.ok(count > before.count, `a command of ${key} has run on a stale state`);
    assert.ok(index > before.index, `the revision of ${key} goes back`);
    if (count > (this.#known.get(key)?.count ?? 0)) this.#known.set(key, { count, index });
    const repeat = async (): Promise<void> => {
      const again = await objects.send({ ...call, shardId: shardIn(this.#registry.anyRanges(), key) });
      assert.equal(unwrapAnswer(again), count, `a repeated call of ${key} runs again`);
    };
    const repeated = objects.pause(objects.cluster.world.random.int(REPEAT_MS)).then(repeat);
    this.#repeats.push(repeated.catch((error: unknown) => this.#problems.push(error)));
  }

  async #read(key: string): Promise<void> {
    const before = this.#known.get(key)?.count ?? 0;
    assert.ok(Number(unwrapAnswer(await this.#call(key, "count", []))) >= before, `a read of ${key} is stale`);
  }

  /** As a released client does it, which takes its list of shards once. */
  async #list(): Promise<void> {
    const existing = [...this.#known.keys()];
    const { operate } = this.#objects;
    const pages = this.#registry
      .anyRanges()
      .map(({ shardId }) => operate(shardId, "keys", { type: Tally.name, after: undefined }));
    try {
      const keys = (await Promise.all(pages)).flat();
      assert.deepEqual(
        existing.filter((key) => !keys.includes(key)),
        [],
        "a listing lacks keys",
      );
    } catch (error) {
      if (!hasErrorReason(error, "wasSplit")) throw error;
    }
  }

  async #watch(key: string): Promise<void> {
    const query = encodeWatchQuery({
      type: Tally.name,
      key,
      name: "count",
      args: encodeValue([], "arguments"),
      caller: CALLER,
    });
    let lastIndex = 0;
    for await (const { value, index } of this.#registry.watch(
      shardIn(this.#registry.ranges, key),
      query,
      this.#left.signal,
    )) {
      const count = Number(unwrapAnswer(decodeWatchAnswer(value, index)));
      assert.ok(count >= (this.#watched.get(key) ?? 0) && index >= lastIndex, `the watch of ${key} goes back`);
      this.#watched.set(key, count);
      lastIndex = index;
    }
  }
}

/** Resolves to the answers of the query `all`, by key. */
export async function checkMessages(read: (key: string) => Promise<unknown>): Promise<Map<string, Stored>> {
  const all = new Map<string, Stored>();
  for (const key of KEYS) all.set(key, (await read(key)) as Stored);
  for (const [key, { log }] of all) {
    for (const [from, sender] of all) {
      const heard = log.flatMap((row) => (row.kind === "hear" && row.from === from ? row.number : []));
      const told = Array.from({ length: sender.state.told[key] ?? 0 }, (_, at) => at + 1);
      assert.deepEqual(heard, told, `the messages from ${from} to ${key} arrive once and in order`);
    }
  }
  return all;
}
