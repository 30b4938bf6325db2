/** A release drops one name and adds another: when that counts as a rename. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { collection } from "../../../shared/objects/collection.js";
import { defineObject, type ObjectDefinition } from "../../../shared/objects/define.js";
import { ObjectShards } from "../../../test/kit/object-shards.js";
import { encodeShapesEntry } from "../state/formats/shapes.js";

const Target = defineObject("wallet", { initial: () => ({}), commands: { deposit(_, _amount: number) {} } });

function typeOf(name: string, rows = "log", dropped: ObjectDefinition["dropped"] = {}): ObjectDefinition {
  return defineObject(name, {
    initial: () => ({ balance: 0 }),
    dropped,
    collections: { [rows]: collection<number>({ follow: true }) },
    commands: {
      deposit: ({ state }, amount: number) => (state.balance += amount),
      note: ({ collections }) => collections[rows]?.append(1),
      pay: ({ send }): void => send(Target, "a", "deposit", 1),
      end: ({ remove }) => remove(),
    },
    queries: { balance: ({ state }) => state.balance, rows: ({ collections }) => collections[rows]?.size },
  });
}

const [Account, Wallet, Purse, Other] = [typeOf("account"), typeOf("wallet"), typeOf("purse"), typeOf("other")];
const RENAMED = { code: "DL_ERR_INVALID_OPERATION", message: /"wallet" is new.*dropped: \{ types: \["account"\] \}/ };

/** Calls go to the first type of the release. */
async function deploy(shards: ObjectShards, ...definitions: ObjectDefinition[]): Promise<void> {
  shards.definitions = definitions;
  await shards.restart();
  await shards.world.run(10);
}

async function withAccount(): Promise<ObjectShards> {
  const shards = new ObjectShards([Account, Other]);
  await shards.call("a", "deposit", [100]);
  await shards.call("a", "note");
  return shards;
}

test("every way to a renamed type fails with the remedy, while other types work, until the name is put back", async () => {
  const shards = await withAccount();
  await deploy(shards, Wallet, Other);
  const object = { type: "wallet", key: "a" };
  await assert.rejects(shards.call("a", "balance"), RENAMED);
  await assert.rejects(shards.call("b", "deposit", [1]), RENAMED);
  await assert.rejects(shards.operate(1, "exists", object), RENAMED);
  await assert.rejects(shards.operate(1, "follow", { ...object, collection: "log", after: 0 }), RENAMED);
  await assert.rejects(shards.replica().reads.keys({ shardId: 1, type: "wallet", limit: 1 }, {}), RENAMED);
  await shards.call("x", "pay", [], { type: "other" });
  await shards.world.run(100);
  assert.match((await shards.operate(1, "status", undefined)).failing[0]?.error ?? "", RENAMED.message);

  await deploy(shards, Purse, Other);
  await assert.rejects(shards.call("a", "balance"), /"purse" is new, and "account"/);
  await deploy(shards, Account, Other);
  assert.equal(await shards.call("a", "balance"), 100);
  await deploy(shards, Wallet, Other);
  await assert.rejects(shards.call("a", "balance"), RENAMED);
});

test("a replica refuses a renamed type before any runner has recorded the release", async () => {
  const shards = await withAccount();
  shards.commitMs = 1_000;
  await deploy(shards, Wallet);
  await assert.rejects(shards.call("a", "balance"), RENAMED);
  assert.equal(shards.machine().shapes.types.has("wallet"), false);
});

test("a drop that is declared, or made in a release of its own, is no rename, and neither is its rollback", async () => {
  const Declared = typeOf("wallet", "log", { types: ["account"] });
  for (const releases of [
    [[Declared]],
    [[Wallet], [Declared]],
    [[Other], [Wallet, Other]],
    [[Wallet, Account], [Wallet]],
    [[Wallet], [Wallet, Account]],
  ]) {
    const shards = await withAccount();
    for (const release of releases) await deploy(shards, ...release);
    assert.equal(await shards.call("a", "deposit", [1]), 1);
    await deploy(shards, Account);
    assert.equal(await shards.call("a", "balance"), 100);
    await deploy(shards, Wallet);
    assert.equal(await shards.call("a", "balance"), 1);
  }
});

test("a type without objects may be renamed, unless old code still creates one", async () => {
  const shards = await withAccount();
  await shards.call("a", "end");
  await deploy(shards, Wallet);
  assert.equal(await shards.call("a", "balance"), 0);
  await deploy(shards, Account);
  await shards.call("a", "deposit", [100]);
  await deploy(shards, Wallet);
  await assert.rejects(shards.call("a", "balance"), RENAMED);
});

test("names without a definition at the first run of level 11 are a baseline", async () => {
  const shards = new ObjectShards([Other]);
  await shards.replay("indexed users, level 3");
  await shards.world.run(100);
  await deploy(shards, Wallet, Other);
  assert.equal(await shards.call("a", "deposit", [1]), 1);
  assert.equal(shards.machine().shapes.types.get("user")?.isDefined, false);
});

test("a renamed collection fails, also in new objects, until the drop is declared", async () => {
  const shards = await withAccount();
  await deploy(shards, typeOf("account", "ledger"));
  const remedy = /account\.ledger is new.*dropped: \{ collections: \["log"\] \}/;
  for (const name of ["rows", "note"]) await assert.rejects(shards.call("a", name), remedy);
  await assert.rejects(shards.call("new", "note"), remedy);
  const followed = { type: "account", key: "a", collection: "ledger", after: 0 };
  await assert.rejects(shards.operate(1, "follow", followed), remedy);
  assert.equal(await shards.call("a", "deposit", [1]), 101);

  await deploy(shards, typeOf("account", "ledger", { collections: ["log"] }));
  assert.equal(await shards.call("a", "rows"), 0);
  await shards.call("a", "note");
  await deploy(shards, Account);
  assert.equal(await shards.call("a", "rows"), 1);
});

test("a collection without rows may be renamed, unless old code still adds some", async () => {
  const shards = new ObjectShards([Account]);
  await shards.call("a", "deposit", [1]);
  await deploy(shards, typeOf("account", "ledger"));
  assert.equal(await shards.call("a", "note"), 1);
  await deploy(shards, Account);
  await shards.call("z", "note");
  for (let i = 0; i < 256; i++) await shards.call(`b${i}`, "deposit", [1]);
  await deploy(shards, typeOf("account", "ledger"));
  await assert.rejects(shards.call("z", "rows"), /account\.ledger is new/);
});

test("a restart with the same code records nothing, and a record that missed another one is ignored", async () => {
  const shards = await withAccount();
  const { shapes } = shards.machine();
  await deploy(shards, Other, Account);
  const machine = shards.machine();
  machine.update([{ index: machine.index + 1, cmd: encodeShapesEntry({ number: shapes.number, types: new Map() }) }]);
  assert.deepEqual(machine.shapes, shapes);
});

test("dropped takes only lists of names", () => {
  assert.throws(() => typeOf("a", "log", { types: "b" as never }), /dropped\.types is .*expected an array of names/);
  assert.throws(() => typeOf("a", "log", { type: ["b"] } as never), /type/);
  assert.throws(() => typeOf("a", "log", ["b"] as never), /dropped/);
});
