import assert from "node:assert/strict";
import { test } from "node:test";
import { NEVER_SPLIT_SUCCESSOR_FINDER } from "../../../shared/client/objects/successors.js";
import type { ImportCounts, ImportOptions } from "../../../shared/client/objects/transfer.js";
import { pause } from "../../../shared/env/env.js";
import type { ObjectRecord } from "../../../shared/objects/operations.js";
import type { ObjectAnswer, ObjectCall } from "../../../shared/objects/port.js";
import { all } from "../../../test/kit/data-model.js";
import { ObjectShards } from "../../../test/kit/object-shards.js";
import {
  corrected,
  definePurse,
  EMPTY_PURSE,
  type ImporterPort,
  importerOf,
  overdueRing,
  type PurseState,
} from "../../../test/kit/purses.js";

const SHARDS = [1, 2, 3];
const KEYS = ["1a", "2a", "3a", "1b", "2b", "3b"];
const RING = overdueRing(KEYS);
const KILLED = { code: "DL_ERR_CLOSED" };

class Bank extends ObjectShards {
  readonly warnings: string[] = [];
  /** Stands between the importer and the shards. */
  intercept = (_call: ObjectCall, send: () => Promise<ObjectAnswer>): Promise<ObjectAnswer> => send();
  #ids = 0;
  readonly #port: ImporterPort = {
    shardIds: async () => SHARDS,
    shardOf: async (key) => this.shardOf(key),
    successors: NEVER_SPLIT_SUCCESSOR_FINDER,
    send: (call) => this.intercept(call, () => this.replica(call.shardId).calls.call(call, {})),
    newId: () => ({ client: "importer", number: ++this.#ids, confirmed: 0, latestMs: this.now + 60_000 }),
  };

  constructor() {
    super([]);
    this.definitions = [definePurse(() => pause(this.env.timers, 2_000))];
  }

  import(records: Iterable<ObjectRecord>, options: ImportOptions = {}, writes?: number): Promise<ImportCounts> {
    const onWarning = (text: string): void => void this.warnings.push(text);
    return this.world.until(importerOf(this.#port, writes).import(records, { onWarning, ...options }));
  }

  export(): Promise<ObjectRecord[]> {
    return this.world.until(all(importerOf(this.#port).export("purse", { revisions: true })));
  }

  /** One field of these purses, after all work has had the time to run. */
  async settled(keys: readonly string[], field: keyof PurseState = "balance"): Promise<unknown[]> {
    await this.world.run(8_000);
    return keys.map((key) => Object(this.machine(this.shardOf(key)).find("purse", key)?.state)[field]);
  }

  /** Rows that only an unfinished import or an open ask should leave. */
  get leftovers(): string[] {
    const prefixes = SHARDS.flatMap((shardId) => [...this.machine(shardId).data.tables.rows.counts().keys()]);
    return prefixes.filter((prefix) => ["held", "heldObjects", "imports", "asks"].includes(prefix));
  }
}

function purse(key: string, fields: Partial<ObjectRecord> = {}): ObjectRecord {
  return { type: "purse", key, state: EMPTY_PURSE, ...fields };
}

function payment(time: number, payee: string, name = "rent") {
  return { name, time, command: "pay", args: [payee] };
}

for (const replace of [false, true]) {
  test(`an import that is killed after any write and repeated runs all overdue work once (replace: ${replace})`, async () => {
    // Three notes, and a page and a release for each shard.
    for (let writes = 0; writes < 9; writes++) {
      const bank = new Bank();
      await assert.rejects(bank.import(RING.records.values(), { replace }, writes), KILLED);
      await bank.world.run(3_000);
      for (const shardId of SHARDS) await bank.restart(shardId);
      await bank.import(RING.records.values(), { replace });
      assert.deepEqual([await bank.settled(KEYS), bank.leftovers], [RING.balances, []], `after ${writes} writes`);
    }
  });
}

test("an interrupted import says that it holds work back, and live work runs meanwhile", async () => {
  const bank = new Bank();
  await assert.rejects(bank.import(RING.records, {}, 4), /held back until you repeat the import/);
  assert.equal((await bank.operate(1, "status", undefined)).heldObjects, 2);
  assert.deepEqual(
    (await bank.export()).map(({ timers, wakeAt }) => [timers?.[0]?.time, wakeAt]),
    RING.records.map(({ timers, wakeAt }) => [timers?.[0]?.time, wakeAt]),
  );
  await bank.call("1a", "payOut");
  await bank.call("1a", "payLater", ["live", 10, "1z"]);
  await bank.call("1a", "cancel", ["rent"]);
  await assert.rejects(bank.call("3b", "read"), /has expired.*import/);
  await bank.import([purse("1other")]);
  assert.match(bank.warnings.join(), /another import holds back .* of 2 objects/);
  await bank.import((await bank.export()).map(corrected), { keepWork: true });
  assert.deepEqual(
    [await bank.settled(["1z", "2a", "3b"]), await bank.settled(["1a"], "finished")],
    [[10, 100, 100], [1]],
  );
  // Without the original file, an import of the keyspace's own export releases everything.
  await bank.import(await bank.export());
  assert.deepEqual(await bank.settled(KEYS), RING.balances.with(1, 101));
});

test("timers that fall due later are held only if the first run found the keyspace empty", async () => {
  for (const isInUse of [false, true]) {
    const bank = new Bank();
    if (isInUse) await bank.call("3live", "deposit", [1]);
    const later = purse("2b", { timers: [payment(bank.now + 2_000, "1later")] });
    const records = [purse("1a"), purse("2a", { timers: [payment(0, "1overdue")] }), later, purse("3a")];
    await assert.rejects(bank.import(records, {}, isInUse ? 1 : 2), KILLED);
    await assert.rejects(bank.import(records, {}, 2), KILLED);
    assert.deepEqual(await bank.settled(["1overdue", "1later"]), [undefined, isInUse ? 10 : undefined]);
    await bank.import(records);
    assert.deepEqual(await bank.settled(["1overdue", "1later"]), [10, 10]);
  }
});

test("a repeated import adds the pages of timers that an object lacks", async () => {
  const bank = new Bank();
  const records = [
    purse("1a", { timers: Array.from({ length: 2_100 }, (_, at) => payment(1e12 + at, "1b", `${at}`.padStart(80))) }),
  ];
  await assert.rejects(bank.import(records, {}, 3), /lacks some of its timers/);
  await bank.call("1a", "cancel", ["1000".padStart(80)]);
  await bank.import(records);
  assert.deepEqual([await bank.settled(["1b"]), bank.leftovers], [[20_990], []]);
});

test("other records are not mistaken for an import that only has to release its objects", async () => {
  const bank = new Bank();
  await assert.rejects(bank.import(RING.records, {}, 5), KILLED);
  const records = [...RING.records, purse("1new")];
  await assert.rejects(bank.import(records), /had other records.*run this import again/);
  assert.deepEqual(await bank.import(records), { imported: 1, skipped: 6 });
});

test("a run that only finishes an interrupted import says so, and the next one writes", async () => {
  const bank = new Bank();
  await assert.rejects(bank.import(RING.records, {}, 5), KILLED);
  await bank.import(await bank.export());
  await bank.world.run(8_000);
  for (const imported of [0, 6]) {
    assert.equal((await bank.import(RING.records, { replace: true })).imported, imported);
    assert.equal(/only released their timers/.test(bank.warnings.splice(0).join()), imported === 0);
  }
});

test("skipped objects are named, even if a command overtakes the page and the first answer is lost", async () => {
  const bank = new Bank();
  await bank.call("1a", "deposit", [1]);
  bank.commitMs = 100;
  bank.intercept = async ({ name }, send) => {
    if (name === "import") await Promise.all([bank.send("1c", "deposit", [1]), pause(bank.env.timers, 50).then(send)]);
    return await send();
  };
  const records = ["1a", "1b", "1c"].map((key) => purse(key));
  assert.deepEqual(await bank.import(records), { imported: 1, skipped: 2 });
  const keys: string[] = [];
  await bank.import(records, { onSkipped: ({ key }) => keys.push(key) });
  assert.deepEqual(
    [bank.warnings, keys],
    [['the import skipped 2 existing objects: purse "1a", purse "1c"'], ["1a", "1b", "1c"]],
  );
});

test("a replaced object keeps its effects and awaited replies by default, and otherwise is named", async () => {
  for (const [keepWork, replace] of [
    [true, false],
    [true, true],
    [false, false],
    [false, true],
  ] as const) {
    const bank = new Bank();
    await bank.call("1idle", "askOther", ["3a"]);
    await bank.settled([]);
    // Shard 3 starts with the ask already waiting, so its scheduler pauses first.
    await bank.world.run(2_000);
    bank.away.add(2);
    await bank.call("1asks", "askOther", ["2a"]);
    assert.equal((await bank.operate(1, "status", undefined)).awaitingReplies, 1);
    await bank.call("1pays", "payOut");
    const records = (await bank.export()).map(corrected).map(({ ifRevision, ...record }) =>
      // The overdue timer makes the import hold the object.
      replace ? { ...record, timers: [payment(bank.now, "3payee")] } : { ...record, ifRevision: String(ifRevision) },
    );
    const { imported, droppedWork } = await bank.import(records, { replace, ...(!keepWork && { keepWork }) });
    bank.away.clear();
    const keys = ["1asks", "1pays"];
    assert.deepEqual([imported, droppedWork?.map(({ key }) => key)], [3, keepWork ? undefined : keys]);
    assert.deepEqual([await bank.settled(keys, "finished"), bank.leftovers], [keepWork ? [1, 1] : [0, 0], []]);
    assert.deepEqual(await bank.settled(keys, "corrections"), [1, 1]);
    assert.deepEqual(await bank.settled(["3payee"]), [replace ? 30 : undefined]);
  }
});

test("with keepWork, an object has exactly the timers of its line", async () => {
  const bank = new Bank();
  for (const name of ["dropped", "changed"]) await bank.call("1a", "payLater", [name, 1_000, "1wrong"]);
  const timers = [payment(bank.now, "1right", "changed"), payment(bank.now, "1right", "added")];
  await bank.import(
    (await bank.export()).map((record) => ({ ...corrected(record), timers })),
    { keepWork: true },
  );
  assert.deepEqual(await bank.settled(["1wrong", "1right"]), [undefined, 20]);
});

test("a timer that runs during a correction pays once", async () => {
  for (const keepWork of [true, false]) {
    for (let delayMs = 0; delayMs < 500; delayMs += 45) {
      const bank = new Bank();
      await bank.call("1a", "payLater", ["rent", 150, "2a"]);
      const records = (await bank.export()).map(corrected);
      bank.commitMs = 100;
      await bank.world.run(delayMs);
      await bank.import(records, { keepWork });
      assert.deepEqual(await bank.settled(["2a"]), [10], `after ${delayMs} ms`);
    }
  }
});
