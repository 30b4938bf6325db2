/** A release adds a field to `initial`: which stored objects get it, and which do not. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { exportShards, importRecords } from "../../../shared/client/objects/transfer.js";
import { defineObject, type ObjectDefinition, Refusal } from "../../../shared/objects/define.js";
import type { ObjectRecord } from "../../../shared/objects/operations.js";
import { decodeValue } from "../../../shared/objects/value.js";
import { FEATURE_LEVEL_MAX } from "../../../shared/types/features.js";
import { all } from "../../../test/kit/data-model.js";
import { importTargetOf } from "../../../test/kit/import-target.js";
import { ObjectShards } from "../../../test/kit/object-shards.js";
import { SplitShards, streamOf } from "../../../test/kit/split-shards.js";
import { ReleaseCheck } from "../release-check/release-check.js";
import { readSnapshotInventory, readSnapshotObjects } from "../transfers/backup.js";
import { InitialFields } from "./initial-fields.js";

type State = Record<string, unknown>;

function accountOf(initial: () => State, parts: object = {}): ObjectDefinition {
  const definition = defineObject("account", {
    initial,
    commands: {
      set({ state }, field: string, value: unknown) {
        state[field] = value;
      },
      drop: ({ state }, field: string) => delete state[field],
      edit: ({ state }, field: string, key: string) => delete Object(state[field])[key],
      peek: ({ state }, field: string) => state[field],
      refuse({ state }, field: string) {
        throw new Refusal("no", { value: state[field] });
      },
      end: ({ remove }) => remove(),
    },
    queries: { all: ({ state }) => state, get: ({ state }, field: string) => state[field] },
  });
  const { name, ...own } = definition;
  return Reflect.apply(defineObject, undefined, [name, { ...own, ...parts }]);
}

const Plain = accountOf(() => ({ balance: 0 }));
const Limited = accountOf(() => ({ balance: 0, limit: 100 }));

async function deploy(shards: ObjectShards, definition: ObjectDefinition): Promise<void> {
  shards.definitions = [definition];
  await shards.restart();
}

/** "old" was written before the release of `next`, and has the balance 5. */
async function released(next: ObjectDefinition, shards = new ObjectShards([Plain])): Promise<ObjectShards> {
  for (const key of ["old", "other"]) await shards.call(key, "set", ["balance", 5]);
  await deploy(shards, next);
  return shards;
}

test("old objects get an added field, which a query does not store, and a rollback stays free", async () => {
  const shards = await released(Limited);
  assert.deepEqual(await shards.call("old", "all"), { balance: 5, limit: 100 });
  assert.deepEqual(shards.machine().find("account", "old")?.state, { balance: 5 });
  await shards.call("old", "set", ["balance", 6]);
  assert.deepEqual(shards.machine().find("account", "old")?.state, { balance: 6, limit: 100 });

  await deploy(shards, Plain);
  for (const key of ["old", "other", "born"]) await shards.call(key, "set", ["balance", 7]);
  await deploy(shards, Limited);
  for (const key of ["old", "other", "born"])
    assert.deepEqual(await shards.call(key, "all"), { balance: 7, limit: 100 });
});

test("a deleted field stays deleted, even if old code writes the object in between", async () => {
  const shards = await released(Limited);
  await shards.call("new", "set", ["balance", 5]);
  for (const key of ["old", "new"]) await shards.call(key, "drop", ["limit"]);
  await shards.world.until(
    Promise.all([shards.send("other", "drop", ["limit"]), shards.send("other", "set", ["balance", 5])]),
  );
  for (const release of [Limited, Plain, Limited]) {
    await deploy(shards, release);
    for (const key of ["old", "new", "other"]) {
      assert.deepEqual(await shards.call(key, "all"), { balance: 5 });
      for (const balance of [6, 5]) await shards.call(key, "set", ["balance", balance]);
    }
  }
  await shards.call("old", "set", ["limit", 1]);
  assert.deepEqual(shards.machine().find("account", "old")?.state, { balance: 5, limit: 1 });
  await shards.world.until(Promise.all([shards.send("new", "end"), shards.send("new", "set", ["balance", 1])]));
  assert.deepEqual(shards.machine().find("account", "new")?.state, { balance: 1, limit: 100 });
});

test("the fields at the first recorded run are a baseline, also for objects from before the record", async () => {
  const shards = new ObjectShards([Limited]);
  const records = [{ type: "account", key: "a", version: 1, state: { balance: 0 } }];
  await importRecords(records, importTargetOf(shards.operate.bind(shards)));
  await shards.call("b", "drop", ["limit"]);
  await deploy(
    shards,
    accountOf(() => ({ balance: 0, limit: 100, fee: 1 })),
  );
  for (const key of ["a", "b"]) assert.deepEqual(await shards.call(key, "all"), { balance: 0, fee: 1 });
});

test("a rollback fills in a field that the newer release had removed from initial", async () => {
  const shards = new ObjectShards([Limited]);
  await shards.call("deleted", "drop", ["limit"]);
  await deploy(shards, Plain);
  for (const key of ["deleted", "born"]) await shards.call(key, "set", ["balance", 5]);
  await deploy(shards, Limited);
  assert.deepEqual(await shards.call("born", "all"), { balance: 5, limit: 100 });
  assert.deepEqual(await shards.call("deleted", "all"), { balance: 5 });
});

test("fields are filled in after migrate, and a new version keeps what was deleted", async () => {
  const shards = await released(Limited);
  await shards.call("other", "drop", ["limit"]);
  const initial = () => ({ cents: 0, limit: 100, fee: 1 });
  const step = ({ balance, ...rest }: State) => ({ ...rest, cents: Number(balance) * 100, fee: rest["fee"] });
  await deploy(shards, accountOf(initial, { version: 2, migrate: { 2: step } }));
  for (const _ of ["migrated", "stored"]) {
    assert.deepEqual(await shards.call("old", "all"), { cents: 500, limit: 100, fee: 1 });
    assert.deepEqual(await shards.call("other", "all"), { cents: 500, fee: 1 });
    for (const key of ["old", "other"]) for (const fee of [2, 1]) await shards.call(key, "set", ["fee", fee]);
  }
  assert.deepEqual(shards.machine().find("account", "old")?.state, { cents: 500, limit: 100, fee: 1 });

  await deploy(
    shards,
    accountOf(() => ({ cents: 0 }), { version: 3 }),
  );
  for (const key of ["other", "born"]) await shards.call(key, "set", ["cents", 1]);
  await deploy(shards, accountOf(initial, { version: 3 }));
  assert.deepEqual(await shards.call("other", "all"), { cents: 1, fee: 1 });
  assert.deepEqual(await shards.call("born", "all"), { cents: 1, limit: 100, fee: 1 });
});

test("a step sees an added field that is not stored yet, with the default that queries saw", async () => {
  const renames = ({ limit, ...rest }: State) => ({ ...rest, max: limit ?? "none" });
  const inPlace = (old: State) => {
    old["max"] = old["limit"] ?? "none";
    delete old["limit"];
    return old;
  };
  for (const migrate of [{ 2: renames }, { 2: inPlace }, renames]) {
    const shards = await released(Limited);
    await shards.call("other", "drop", ["limit"]);
    await deploy(
      shards,
      accountOf(() => ({ balance: 0, max: 7 }), { version: 2, migrate }),
    );
    assert.deepEqual(await shards.call("old", "all"), { balance: 5, max: 100 });
    assert.deepEqual(await shards.call("other", "all"), { balance: 5, max: "none" });
  }
});

test("a later step sees the fields of the version before it, and a field that no step names follows initial", async () => {
  const shards = await released(Limited);
  const first = { 2: (old: State) => old };
  const migrate = { ...first, 3: (old: State) => ({ ...old, fee: Number(old["fee"]) * 100 }) };
  await deploy(
    shards,
    accountOf(() => ({ balance: 0, limit: 100, fee: 2 }), { version: 2, migrate: first }),
  );
  await shards.call("other", "set", ["balance", 6]);
  await deploy(
    shards,
    accountOf(() => ({ balance: 0, limit: 300, fee: 900 }), { version: 3, migrate }),
  );
  assert.deepEqual(await shards.call("old", "all"), { balance: 5, limit: 300, fee: 200 });
});

test("a misspelled name in a step fails instead of giving the default", async () => {
  const withStep = (step: (old: State) => State) =>
    accountOf(() => ({ credit: 0, nick: undefined }), { version: 2, migrate: { 2: step } });
  const shards = await released(Plain);
  for (const step of [
    (old: State) => ({ credit: old["balnce"] }),
    (old: State) => ({ ...old, credit: old["balnce"] }),
  ]) {
    await deploy(shards, withStep(step));
    await assert.rejects(shards.call("old", "set", ["nick", "x"]), /sets state\.credit to undefined/);
  }
  await deploy(
    shards,
    withStep((old) => ({ credit: old["balance"], nick: old["alias"] })),
  );
  assert.deepEqual(await shards.call("old", "all"), { credit: 5, nick: undefined });
});

test("a step that overlooks an added field fails, but a dropped field that returns to initial is filled in", async () => {
  const parts = { version: 2, migrate: { 2: (old: State) => ({ cents: old["balance"] }) } };
  const WithLimit = accountOf(() => ({ cents: 0, limit: 100 }), parts);
  for (const isDroppedFirst of [false, true]) {
    const shards = await released(Limited);
    await shards.call("old", "set", ["limit", 1]);
    if (isDroppedFirst)
      await deploy(
        shards,
        accountOf(() => ({ cents: 0 }), parts),
      );
    await shards.call("new", "set", ["cents", 1]);
    await deploy(shards, WithLimit);
    if (isDroppedFirst) assert.deepEqual(await shards.call("old", "all"), { cents: 5, limit: 100 });
    else await assert.rejects(shards.call("old", "all"), /migrate leaves out the stored field "limit"/);
  }
});

test("an object that needs a deleted step fails, and converted objects keep working", async () => {
  const initial = () => ({ cents: 0 });
  const migrate = { 2: (old: State) => ({ cents: Number(old["balance"]) * 100 }) };
  const shards = await released(accountOf(initial, { version: 2, migrate }));
  await shards.call("other", "set", ["cents", 1]);
  for (const parts of [{ version: 2 }, { version: 3, migrate: { 3: (old: State) => old } }]) {
    await deploy(shards, accountOf(initial, parts));
    await assert.rejects(shards.call("old", "all"), /account\.migrate has lost its step 2/);
    assert.deepEqual(await shards.call("other", "all"), { cents: 1 });
  }
});

test("object check fails for a stored field that a release no longer finds", async () => {
  const shards = await released(Limited);
  await shards.call("other", "set", ["limit", 5]);
  const check = async (definition: ObjectDefinition): Promise<string[]> => {
    const chunks = await shards.snapshot();
    const release = new ReleaseCheck(new Map([[definition.name, definition]]), { now: () => performance.now() });
    await release.shard(() => streamOf(chunks));
    return release.report.findings.map(({ severity, cause, count }) => `${severity} ${cause} ${count}`);
  };
  const cents = () => ({ cents: 0, limit: 100 });
  const withStep = (step: (old: State) => State) => accountOf(cents, { version: 2, migrate: { 2: step } });
  assert.deepEqual(await check(accountOf(cents)), ["failure moved 2"]);
  assert.deepEqual(await check(withStep((old) => ({ cents: old["balance"] }))), ["failure migrate 1"]);
  const onlyLimit = { version: 2, migrate: { 2: (old: State) => ({ limit: old["limit"] }) } };
  assert.deepEqual(await check(accountOf(Limited.initial as () => State, onlyLimit)), ["failure drops 2"]);
  assert.deepEqual(await check(withStep((old) => ({ ...old, cents: old["balance"] }))), []);
  assert.deepEqual(await check(Plain), []);

  const cart = { initial: () => ({}), commands: { touch() {} } };
  assert.deepEqual(await check(defineObject("cart", cart)), ["failure renamed 2"]);
  await deploy(shards, defineObject("cart", { ...cart, dropped: { types: ["account"] } }));
  await shards.world.run(5_000);
  assert.deepEqual(await check(defineObject("cart", cart)), ["warning missing 2"]);
});

test("a filled id is stored by the command that reveals it", async () => {
  let ids = 0;
  const indexes = { id: (state: State) => String(state["id"]) };
  const shards = await released(accountOf(() => ({ balance: 0, id: ++ids }), { indexes }));
  const peeked = await shards.call("old", "peek", ["id"]);
  const refused = await shards.call("other", "refuse", ["id"]).catch((refusal: Refusal) => Object(refusal.data).value);
  for (const [key, id] of [["old", peeked] as const, ["other", refused] as const]) {
    assert.equal(await shards.call(key, "get", ["id"]), id);
    assert.deepEqual((await shards.operate(1, "inspect", { type: "account", key })).indexes, { id: String(id) });
  }
});

test("a constant is not stored, even if it looks like a time and stands beside one", async () => {
  const shards = new ObjectShards([accountOf(() => ({ balance: 0, since: Date.now() }))]);
  const constants = { quota: 2 * 1024 ** 3, end: new Date("2030-01-01") };
  await released(
    accountOf(() => ({ balance: 0, since: Date.now(), ...constants })),
    shards,
  );
  const { state } = shards.machine().find("account", "old") ?? assert.fail();
  assert.deepEqual(await shards.call("old", "all"), { ...state, ...constants });
  assert.deepEqual(Object.keys(shards.machine().find("account", "old")?.state ?? {}), ["balance", "since"]);
});

const Shallow = accountOf(() => ({ balance: 0, limits: { overdraft: 0, card: {} } }));
const LIMITS = { overdraft: 0, card: { online: 7 }, daily: 100 };
const Deep = accountOf(() => ({ balance: 0, limits: structuredClone(LIMITS) }));

test("a nested field is filled in at any depth, unless a command has deleted it or replaced its parent", async () => {
  const shards = await released(Deep, new ObjectShards([Shallow]));
  assert.deepEqual(await shards.call("old", "get", ["limits"]), LIMITS);
  await shards.call("other", "edit", ["limits", "daily"]);
  for (const [key, limits] of [
    ["replaced", { overdraft: 1 }],
    ["none", null],
  ] as const) {
    await shards.call(key, "set", ["balance", 1]);
    await shards.call(key, "set", ["limits", limits]);
  }
  const keys = ["old", "other", "replaced", "none"];
  const limitsIn = (of: ObjectShards) => Array.fromAsync(keys, (key) => of.call(key, "get", ["limits"]));
  const expected = [LIMITS, { overdraft: 0, card: { online: 7 } }, { overdraft: 1 }, null];
  assert.deepEqual(await limitsIn(shards), expected);
  await deploy(shards, Shallow);
  for (const key of keys) await shards.call(key, "set", ["balance", 9]);
  const exported = await all(exportShards(shards.operate.bind(shards), [1], undefined));
  const fresh = new ObjectShards([Deep]);
  await importRecords(exported, importTargetOf(fresh.operate.bind(fresh)));
  await deploy(shards, Deep);
  for (const one of [shards, fresh]) assert.deepEqual(await limitsIn(one), expected);
});

test("a nested key that was deleted below level 12 stays deleted, and only later fields are filled in", async () => {
  const shards = new ObjectShards([Shallow]);
  await shards.replay("deleted nested keys, level 11");
  await deploy(
    shards,
    accountOf(() => ({ balance: 0, fee: 1, limits: { overdraft: 0, card: {} } })),
  );
  await shards.world.run(2_000);
  await deploy(
    shards,
    accountOf(() => ({ balance: 0, fee: 1, limits: structuredClone(LIMITS) })),
  );
  const { overdraft: _, ...limits } = LIMITS;
  for (const _ of ["filled", "stored"]) {
    assert.deepEqual(await shards.call("whole", "all"), { balance: 5, fee: 1, limits: LIMITS });
    assert.deepEqual(await shards.call("deleted", "all"), { balance: 5, fee: 1, limits });
    assert.deepEqual(await shards.call("listed", "all"), { balance: 5, limits });
    for (const key of ["whole", "deleted", "listed"])
      for (const balance of [6, 5]) await shards.call(key, "set", ["balance", balance]);
  }
});

test("a step sees a nested field that is not stored yet, and an import completes a state at any depth", async () => {
  const shards = await released(Deep, new ObjectShards([Shallow]));
  const records = [{ type: "account", key: "typed", state: { limits: { overdraft: 0 } } }];
  await importRecords(records, importTargetOf(shards.operate.bind(shards)));
  assert.deepEqual(await shards.call("typed", "get", ["limits"]), LIMITS);
  await shards.world.run(100);
  const migrate = { 2: ({ balance, limits }: State) => ({ balance, cents: Object(limits).daily * 100 }) };
  await deploy(
    shards,
    accountOf(() => ({ balance: 0, cents: 0 }), { version: 2, migrate }),
  );
  assert.deepEqual(await shards.call("old", "all"), { balance: 5, cents: 10_000 });
});

test("a key that changes with the day is no field", async () => {
  const daily = () => ({ balance: 0, visits: { [new Date().toDateString()]: 0 } });
  const shards = await released(accountOf(daily), new ObjectShards([accountOf(() => ({ balance: 0, visits: {} }))]));
  assert.deepEqual(await shards.call("old", "all"), { balance: 5, visits: {} });
});

test("a renamed field refuses old and new objects, until a step moves it or the drop is declared", async () => {
  const initial = () => ({ cents: 0 });
  const remedy = /account\.cents is new.*migrate step.*dropped: \{ fields: \["balance"\] \}/;
  const migrate = { 2: ({ balance }: State) => ({ cents: balance }) };
  for (const [level, next, expected] of [
    [11, Plain, { balance: 5 }],
    [12, Plain, { balance: 5 }],
    [12, accountOf(initial, { version: 2, migrate }), { cents: 5 }],
    [12, accountOf(initial, { dropped: { fields: ["balance"] } }), { balance: 5, cents: 0 }],
  ] as const) {
    const shards = await released(accountOf(initial), Object.assign(new ObjectShards([Plain]), { level }));
    for (const _ of ["unrecorded", "recorded", "at level 12"]) {
      await assert.rejects(shards.call("old", "all"), remedy);
      for (const key of ["old", "new"]) await assert.rejects(shards.call(key, "set", ["cents", 1]), remedy);
      shards.level = FEATURE_LEVEL_MAX;
      await shards.world.run(2_000);
    }
    await deploy(shards, next);
    assert.deepEqual(await shards.call("old", "all"), expected);
    await shards.call("new", "set", ["note", 1]);
  }
});

test("a nested field may be renamed too, and dropped covers what a field contains and is needed only once", async () => {
  const initial = () => ({ balance: 0, caps: { overdraft: 0 } });
  const shards = await released(
    accountOf(() => ({ balance: 0, limits: { credit: 0, card: {} } })),
    new ObjectShards([Shallow]),
  );
  await assert.rejects(shards.call("old", "all"), /account\.limits\.credit is new.*\["limits\.overdraft"\]/);
  for (const parts of [{ dropped: { fields: ["limits"] } }, {}]) {
    await deploy(shards, accountOf(initial, parts));
    await shards.world.run(100);
    assert.deepEqual(await shards.call("old", "get", ["caps"]), { overdraft: 0 });
  }
});

test("removing a field needs no further step, and neither does adding one in the next release", async () => {
  const shards = await released(Plain, new ObjectShards([Limited]));
  assert.equal(await shards.call("old", "get", ["balance"]), 5);
  await shards.world.run(100);
  await deploy(
    shards,
    accountOf(() => ({ balance: 0, fee: 1 })),
  );
  assert.equal(await shards.call("old", "get", ["fee"]), 1);
});

test("the checksum of initial changes with its fields and defaults, but not with their order or made-up values", () => {
  const of = (initial: () => State): number => InitialFields.of(accountOf(initial)).checksum();
  const checksum = of(() => ({ a: 1, id: Math.random() }));
  assert.equal(
    of(() => ({ id: crypto.randomUUID(), a: 1 })),
    checksum,
  );
  for (const other of [{ a: 2 }, { a: 1, b: 1 }])
    assert.notEqual(
      of(() => ({ ...other, id: Math.random() })),
      checksum,
    );
});

test("the children of a split, and a new keyspace that imports an export or a backup, give the same answers", async () => {
  const shards = new SplitShards([Plain]);
  await released(Limited, shards);
  await shards.call("other", "drop", ["limit"]);
  const answersOf = async (of: ObjectShards) => [await of.call("old", "all"), await of.call("other", "all")];
  const expected = [{ balance: 5, limit: 100 }, { balance: 5 }];

  const exported = (await shards.operate(1, "export", { type: "account", after: undefined })).map(
    ({ type, key, version, state }) => {
      return { type, key, version, state: decodeValue(state) } as ObjectRecord;
    },
  );
  const chunks = await shards.snapshot();
  const inventory = await readSnapshotInventory(streamOf(chunks));
  const backedUp: ObjectRecord[] = [];
  for await (const batch of readSnapshotObjects(() => streamOf(chunks), inventory)) backedUp.push(...batch);
  for (const records of [exported, backedUp]) {
    const fresh = new ObjectShards([Limited]);
    await importRecords(records, importTargetOf(fresh.operate.bind(fresh)));
    assert.deepEqual(await answersOf(fresh), expected);
  }
  await shards.split(1);
  assert.deepEqual(await answersOf(shards), expected);
});

test("a new keyspace with newer code fills in the fields that were added after an export or a backup", async () => {
  const source = new ObjectShards([Plain]);
  await source.call("old", "set", ["balance", 5]);
  await source.call("other", "drop", ["balance"]);
  const chunks = await source.snapshot();
  const inventory = await readSnapshotInventory(streamOf(chunks));
  const backedUp = (await all(readSnapshotObjects(() => streamOf(chunks), inventory))).flat();
  const exported = await all(exportShards(source.operate.bind(source), [1], undefined));
  assert.deepEqual(backedUp, exported);
  const Migrated = accountOf(() => ({ balance: 0, limit: 100 }), { version: 2, migrate: { 2: (old: State) => old } });
  for (const definition of [Limited, Migrated]) {
    const fresh = new ObjectShards([definition]);
    await importRecords(exported, importTargetOf(fresh.operate.bind(fresh)));
    assert.deepEqual(await fresh.call("old", "all"), { balance: 5, limit: 100 });
    assert.deepEqual(await fresh.call("other", "all"), { limit: 100 });
  }
});

test("a field stays deleted when its object is imported into a keyspace that has added the field later", async () => {
  const source = new ObjectShards([Limited]);
  await source.call("moved", "drop", ["limit"]);
  const target = await released(Limited);
  const records = await all(exportShards(source.operate.bind(source), [1], undefined));
  await importRecords(records, importTargetOf(target.operate.bind(target)));
  assert.deepEqual(await target.call("moved", "all"), { balance: 0 });
});

test("an import completes a state from initial, unless a version shows that it comes from an export", async () => {
  const shards = new ObjectShards([Limited]);
  const records = [
    { type: "account", key: "typed", state: { balance: 5, nested: { limit: 1 } } },
    { type: "account", key: "exported", version: 1, state: { balance: 5 } },
  ];
  await importRecords(records, importTargetOf(shards.operate.bind(shards)));
  assert.deepEqual(await shards.call("typed", "all"), { balance: 5, nested: { limit: 1 }, limit: 100 });
  assert.deepEqual(await shards.call("exported", "all"), { balance: 5 });
});
