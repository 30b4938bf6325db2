/** What readers of the change feed get after a release. test/sim/hosts/release-run.ts adds rolling releases and splits. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { FeedReader } from "../../../shared/client/objects/feed-reader.js";
import { NEVER_SPLIT_SUCCESSOR_FINDER } from "../../../shared/client/objects/successors.js";
import { KEYSPACE_SLOT_COUNT } from "../../../shared/codec/slots.js";
import type { ChangedObject } from "../../../shared/objects/changes.js";
import { FEATURE_LEVEL_MAX } from "../../../shared/types/features.js";
import { mode } from "../../../test/kit/import-target.js";
import { ObjectShards } from "../../../test/kit/object-shards.js";
import { collection, defineObject, encodeValue, type ObjectDefinition } from "../../objects.js";
import { DELETED_FIELDS_KEY } from "../state/formats/shapes.js";

interface State {
  balance: number;
}

function accountOf(parts: { version?: number; migrate?: object; initial?: () => State }, lines = {}): ObjectDefinition {
  return defineObject("account", {
    initial: (): State => ({ balance: 0 }),
    collections: { lines: collection<number>(lines) },
    commands: {
      deposit({ state, collections }, amount: number) {
        state.balance += amount;
        collections.lines.append(amount);
      },
    },
    ...(parts as object),
  });
}

const Euros = accountOf({});
const Cents = accountOf(
  { version: 2, migrate: { 2: (old: State) => ({ balance: 100 * old.balance }) } },
  { migrate: { 2: (amount: number) => 100 * amount } },
);
const Other = defineObject("other", { initial: () => ({ n: 0 }), commands: { add: ({ state }) => ++state.n } });

class Reader {
  cursor: string | undefined;
  readonly #shards: ObjectShards;
  readonly #mode: { readonly asRecords?: true; readonly migrates?: true };

  constructor(shards: ObjectShards, mode: { readonly asRecords?: true; readonly migrates?: true } = {}) {
    this.#shards = shards;
    this.#mode = mode;
  }

  /** Resolves to the changes of the accounts as lines, and to the keys of other objects. */
  async read(batchesMax = Number.POSITIVE_INFINITY): Promise<string[]> {
    const shards = this.#shards;
    const access = {
      route: {
        call: (call: never) => shards.world.until(shards.replica().calls.call(call, {})),
        watch: () => assert.fail("the reader stops when it has caught up"),
      },
      successors: NEVER_SPLIT_SUCCESSOR_FINDER,
      closed: new AbortController().signal,
      shards: async () => [{ shardId: 1, firstSlot: 0, lastSlot: KEYSPACE_SLOT_COUNT - 1 }],
      now: () => shards.now,
    };
    const { asRecords = false, migrates } = this.#mode;
    const lines: string[] = [];
    let batches = 0;
    for await (const batch of new FeedReader(access, { after: this.cursor, migrates }, asRecords).batches()) {
      lines.push(
        ...batch.changes.map((change) => (change.removed || change.type !== "account" ? change.key : lineOf(change))),
      );
      this.cursor = batch.cursor;
      if (batch.caughtUp || ++batches === batchesMax) break;
    }
    return lines;
  }
}

function lineOf({ key, version, state, collections }: ChangedObject): string {
  const rows = collections["lines"]?.set.map((row) => `v${row.version} ${row.value}`);
  return `${key} v${version} ${JSON.stringify(state)}, ${rows}`;
}

async function open(level = FEATURE_LEVEL_MAX): Promise<ObjectShards> {
  const shards = new ObjectShards([Euros, Other]);
  shards.level = level;
  await shards.operate(1, "changeLog", true);
  await shards.call("ann", "deposit", [5]);
  await shards.call("x", "add", [], { type: "other" });
  return shards;
}

async function release(shards: ObjectShards, definition: ObjectDefinition): Promise<void> {
  shards.definitions = [definition, Other];
  await shards.restart();
  await shards.world.run(100);
}

const IN_EUROS = 'ann v1 {"balance":5}, v1 5';
const IN_CENTS = 'ann v2 {"balance":500}, v2 500';

test("a new reader gets migrated states and rows, and only an archive gets them as stored", async () => {
  const shards = await open();
  const archive = new Reader(shards, { asRecords: true });
  await archive.read();
  await release(shards, Cents);
  assert.deepEqual(await new Reader(shards).read(), [IN_CENTS, "x"]);
  assert.deepEqual(await new Reader(shards, { asRecords: true, migrates: true }).read(), [IN_CENTS, "x"]);
  assert.deepEqual(await new Reader(shards, { asRecords: true }).read(), [IN_EUROS, "x"]);
  assert.deepEqual(await archive.read(), []);
});

test("a reader gets a type again after each release that changes what a query sees, and after no other", async () => {
  const shards = await open();
  const reader = new Reader(shards);
  await reader.read();
  const limited = (limit: number) => accountOf({ initial: () => ({ balance: 0, limit }) });
  for (const [definition, ...expected] of [
    [accountOf({})],
    [Cents, IN_CENTS],
    [Cents],
    [Euros, IN_EUROS],
    [limited(100), 'ann v1 {"balance":5,"limit":100}, v1 5'],
    [limited(200), 'ann v1 {"balance":5,"limit":200}, v1 5'],
  ] as const) {
    await release(shards, definition);
    assert.deepEqual(await reader.read(), expected);
  }
});

test("a reader that loses the cursor of its first migrated batch gets the old format back after a rollback", async () => {
  const shards = await open();
  const reader = new Reader(shards);
  await reader.read();
  await release(shards, Cents);
  assert.deepEqual(await reader.read(1), []);
  const { cursor } = reader;
  assert.deepEqual(await reader.read(), [IN_CENTS]);
  reader.cursor = cursor;
  await release(shards, Euros);
  assert.deepEqual(await reader.read(), [IN_EUROS]);
});

test("an object that a rollback refuses arrives as stored, with its higher version", async () => {
  const shards = await open();
  await release(shards, Cents);
  await shards.call("ann", "deposit", [1]);
  await release(shards, Euros);
  assert.deepEqual(await new Reader(shards).read(), ['ann v2 {"balance":501}, v1 5,v2 1', "x"]);
});

test("the list of deleted fields of a refused object reaches only an archive", async () => {
  const shards = await open();
  const state = encodeValue({ balance: 1, [DELETED_FIELDS_KEY]: ["limit"] }, "state");
  await release(shards, Cents);
  await shards.operate(1, "import", {
    records: [{ type: "account", key: "bo", version: 2, state }],
    replace: false,
    mode,
  });
  await release(shards, Euros);
  assert.equal((await new Reader(shards).read())[1], 'bo v2 {"balance":1}, undefined');
  assert.match((await new Reader(shards, { asRecords: true }).read())[1] ?? "", /\["limit"\]/);
});

test("a migration that throws fails the feed and names the object, until it is corrected", async () => {
  const shards = await open();
  const reader = new Reader(shards);
  await release(shards, accountOf({ version: 2, migrate: { 2: () => assert.fail("a bug") } }));
  await assert.rejects(reader.read(), { code: "DL_ERR_COMMAND_FAILED", message: /account "ann": .*a bug/ });
  await release(shards, Cents);
  assert.deepEqual(await reader.read(), [IN_CENTS, "x"]);
});

const centsOf = (ofState: (balance: number) => number, ofRow = (amount: number) => 100 * amount) =>
  accountOf(
    { version: 2, migrate: { 2: (old: State) => ({ balance: ofState(old.balance) }) } },
    { migrate: { 2: (amount: number) => ofRow(amount) } },
  );

test("a corrected helper of migrate delivers the type again, even if only the last of many objects changes", async () => {
  const shards = await open();
  for (let at = 0; at < 300; at++) await shards.call(`a${at}`, "deposit", [1]);
  const reader = new Reader(shards);
  await release(
    shards,
    centsOf((balance) => 100 * balance),
  );
  await reader.read();
  const corrected = (value: number): number => (value === 5 ? 501 : 100 * value);
  for (const [definition, last] of [
    [centsOf(corrected), 'ann v2 {"balance":501}, v2 500'],
    [centsOf(corrected, corrected), 'ann v2 {"balance":501}, v2 501'],
  ] as const) {
    shards.definitions = [definition, Other];
    await shards.restart();
    // The background job stalls, so the reader's own requests must finish the comparison.
    shards.nextStep = () => (++steps === 1 ? new Promise(() => {}) : undefined);
    let steps = 0;
    await shards.world.run(10);
    const lines = await reader.read();
    assert.deepEqual([lines.length, lines.at(-1)], [301, last]);
  }
});

test("a restart, a minified build or a refactoring delivers nothing again, whatever was written in between", async () => {
  const shards = await open();
  await shards.call("bo", "deposit", [1]);
  await release(shards, Cents);
  const reader = new Reader(shards);
  await reader.read();
  await shards.call("bo", "deposit", [1]);
  const records = [{ type: "account", key: "cy", version: 1, state: encodeValue({ balance: 7 }, "state") }];
  await shards.operate(1, "import", { records, replace: false, mode });
  await reader.read();
  const minified = accountOf(
    { version: 2, migrate: { 2: (o: State) => ({ balance: o.balance * 1e2 }) } },
    { migrate: { 2: (a: number) => a * 1e2 } },
  );
  for (const definition of [Cents, minified, centsOf((balance) => balance / 0.01)]) {
    await release(shards, definition);
    assert.deepEqual(await reader.read(), []);
  }
  const kept = shards.machine().data.fingerprints.list("account", "", 9);
  assert.equal(kept.length, 4, "the states of ann and cy, and the old rows of ann and bo");
});

test("a reader that was away during a rollback and a corrected release gets the corrected values", async () => {
  const shards = await open();
  const reader = new Reader(shards);
  await release(
    shards,
    centsOf((balance) => 10 * balance),
  );
  await reader.read();
  for (const definition of [Euros, Cents]) await release(shards, definition);
  assert.deepEqual(await reader.read(), [IN_CENTS]);
});

test("level 12 delivers only those types again that have a migrate", async () => {
  for (const [definition, ...expected] of [[Euros], [Cents, IN_CENTS]] as const) {
    const shards = await open(11);
    const reader = new Reader(shards);
    await release(shards, definition);
    await reader.read();
    shards.level = FEATURE_LEVEL_MAX;
    await shards.world.run(2_000);
    assert.deepEqual(await reader.read(), expected);
  }
});
