/** Indexes through releases and rollbacks: what is filled again, what is left out, and what `find` sees meanwhile. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { OpError } from "../../../shared/errors.js";
import { type FindRequest, findAcrossShards, type RetrySchedule } from "../../../shared/objects/find.js";
import { all } from "../../../test/kit/data-model.js";
import { mode } from "../../../test/kit/import-target.js";
import { ObjectShards } from "../../../test/kit/object-shards.js";
import { defineObject, encodeValue, type ObjectDefinition, objectApp } from "../../objects.js";
import { checkStateMachine } from "../../testing.js";
import { seededRandom } from "../../testkit/seeded-random.js";
import { typeAndIndexVersionsOf } from "../releases/declarations.js";
import {
  encodeIndexBuildEntry,
  encodeIndexDeclareEntry,
  encodeRecountVersionsEntry,
} from "../state/formats/data-changes.js";
import { encodeFeatureLevelEntry, encodeVersionAnnouncementEntry } from "../state/formats/entry.js";
import { encodeOutcomesEntry, StateChangeKind } from "../state/formats/outcome.js";
import { indexStatusOf } from "../state/index-status.js";
import { ObjectMachine } from "../state/machine.js";
import { indexKeyPrefix } from "../state/stores/index-sets.js";

interface State {
  name: string;
  team?: string;
}
type Index = ((state: State) => string | string[]) | { version: number; value: (state: State) => string | string[] };

function userOf(version: number, indexes: Record<string, Index>, convert?: (old: State) => State): ObjectDefinition {
  return defineObject("user", {
    version,
    ...(convert && { migrate: { [version]: convert } }),
    initial: (): State => ({ name: "" }),
    indexes,
    commands: { put: ({ state }, fields: State) => void Object.assign(state, fields) },
  });
}

const name = (state: State) => state.name;
const minifiedName = (s: State) => s.name;
const lower = (state: State) => state.name.toLowerCase();
const team = (state: State) => [state.team as string, state.name];

async function shardsWith(definition: ObjectDefinition, count: number): Promise<ObjectShards> {
  const shards = new ObjectShards([definition]);
  for (let from = 0; from < count; from += 250) {
    const records = Array.from({ length: Math.min(250, count - from) }, (_, i) => {
      return { type: "user", key: `k${from + i}`, state: encodeValue({ name: "Ann" }, "state") };
    });
    await shards.operate(1, "import", { records, replace: false, mode });
  }
  await shards.world.run(100);
  return shards;
}

/** Resolves to the number of entries that the release has cost. */
async function release(shards: ObjectShards, definition: ObjectDefinition, shardId = 1): Promise<number> {
  const before = shards.machine(shardId).index;
  shards.definitions = [definition];
  await shards.restart(shardId);
  await shards.world.run(2_000);
  return shards.machine(shardId).index - before;
}

function find(
  shards: ObjectShards,
  index: string,
  options = {},
  more: { shardIds?: number[]; rounds?: RetrySchedule } = {},
) {
  const { shardIds = [1], ...rest } = more;
  const asks = shardIds.map((shardId) => (request: FindRequest) => shards.operate(shardId, "find", request));
  return findAcrossShards(asks, { type: "user", index, ...rest }, options);
}

async function count(shards: ObjectShards, index: string, options = {}): Promise<number> {
  return (await all(find(shards, index, options))).length;
}

/** Counts the hits like a client, which repeats the requests that a replica refuses for now. */
async function countSoon(shards: ObjectShards, index: string, options = {}): Promise<number> {
  for (let round = 0; round < 1_000; round++, await shards.world.run(1)) {
    try {
      return await count(shards, index, options);
    } catch (error) {
      if (!(error instanceof OpError) || !/_NOT_READY$/.test(error.code)) throw error;
    }
  }
  return assert.fail("find has waited for too long");
}

/** Restarts the shard with the index `name` of version 1, and lets no time pass. */
async function restartWith(shards: ObjectShards, value: (state: State) => string): Promise<void> {
  shards.definitions = [userOf(1, { name: { version: 1, value } })];
  await shards.restart();
}

/** Asks for one hit after each log entry until the scan has ended. Resolves to the codes of the failures. */
async function failuresDuringScan(shards: ObjectShards, index = "name"): Promise<string[]> {
  const scanOf = () => shards.machine().data.indexSets.all.get("user");
  const before = scanOf()?.scan;
  const codes = new Set<string>();
  for (let round = 0; scanOf()?.scan === before || scanOf()?.indexes.some(({ next }) => next !== undefined); round++) {
    assert.ok(round < 2_000, "the scan ends");
    await count(shards, index, { limit: 1 }).catch((error: OpError) => codes.add(error.code));
    await shards.world.run(1);
  }
  return [...codes];
}

test("an index with the same values keeps its entries through a release and a rollback", async () => {
  const indexes = { name: { version: 1, value: name } };
  const shards = await shardsWith(userOf(1, indexes), 1_500);
  const pages = find(shards, "name");
  await pages.next();
  for (const version of [2, 1, 3]) await release(shards, userOf(version, indexes));
  assert.equal((await all(pages)).length, 1_499);
});

test("find never gives the old values of a migrated field, even if only the last object differs", async () => {
  const indexes = { name: { version: 1, value: name } };
  const shards = await shardsWith(userOf(1, indexes), 1_500);
  await shards.call("z", "put", [{ name: " Bo" }]);
  for (const [definition, equals] of [
    [userOf(2, indexes, (old) => ({ name: old.name.trim() })), "Bo"],
    [userOf(1, indexes), " Bo"],
  ] as const) {
    shards.definitions = [definition];
    await shards.restart();
    assert.equal(await countSoon(shards, "name", { equals }), 1);
  }
});

test("find never gives the old values of a changed function, and fails if they change between its pages", async () => {
  const shards = await shardsWith(userOf(1, { name: { version: 1, value: name } }), 1_500);
  const pages = find(shards, "name");
  await pages.next();
  await restartWith(shards, lower);
  assert.equal(await countSoon(shards, "name", { equals: "ann" }), 1_500);
  await assert.rejects(all(pages), { code: "DL_ERR_INDEX_NOT_READY", message: /has changed its values during/ });
});

test("find answers while a changed function is compared, and waits from the first value that differs", async () => {
  const shards = await shardsWith(userOf(1, { name: { version: 1, value: name } }), 3_000);
  await shards.call("k2", "put", [{ name: " Bo" }]);
  await restartWith(shards, minifiedName);
  assert.deepEqual(await failuresDuringScan(shards), []);
  await restartWith(shards, (state) => state.name.trim());
  assert.equal(await count(shards, "name", { equals: "Ann" }), 2_999);
  assert.deepEqual(await failuresDuringScan(shards), ["DL_ERR_INDEX_NOT_READY"]);
  assert.equal(await count(shards, "name", { equals: "Bo" }), 1);
});

test("a corrected migration step and a new default each start a scan, without a new version", async () => {
  const definitionOf = (convert: (old: State) => State, added = {}) =>
    defineObject("user", {
      version: 2,
      migrate: { 2: convert },
      initial: (): State => ({ name: "", ...added }),
      indexes: { name: { version: 1, value: (state) => (state.name === "Bo" && state.team) || state.name } },
      commands: {},
    });
  const shards = await shardsWith(userOf(1, {}), 300);
  await shards.call("z", "put", [{ name: " Bo" }]);
  const trim = (old: State): State => ({ name: old.name.trim() });
  for (const [definition, equals] of [
    [definitionOf((old) => old), " Bo"],
    [definitionOf(trim), "Bo"],
    [definitionOf(trim, { team: "red" }), "red"],
    [definitionOf(trim, { team: "blue" }), "blue"],
  ] as const) {
    await release(shards, definition);
    assert.equal(await count(shards, "name", { equals }), 1, equals);
  }
});

test("a change in a function that the index calls is noticed too", async () => {
  const through = (helper: (state: State) => string) => (state: State) => helper(state);
  const shards = await shardsWith(userOf(1, { name: { version: 1, value: through(name) } }), 1_500);
  await restartWith(shards, through(lower));
  assert.equal(await countSoon(shards, "name", { equals: "ann" }), 1_500);
});

test("a restart with unchanged code never makes find wait, and a helper that changes only the last object is noticed", async () => {
  const through = (helper: (name: string) => string) => (state: State) => helper(state.name);
  const shards = await shardsWith(userOf(1, { name: { version: 1, value: through(String) } }), 1_500);
  await shards.call("z", "put", [{ name: " Bo" }]);
  await restartWith(shards, through(String));
  assert.deepEqual(await failuresDuringScan(shards), []);
  await restartWith(
    shards,
    through((text) => text.trim()),
  );
  await shards.world.run(2_000);
  assert.equal(await count(shards, "name", { equals: "Bo" }), 1);
});

test("a function that never returns the same value is scanned once, and not for ever", async () => {
  let calls = 0;
  const value = () => `${calls++}`;
  const shards = await shardsWith(userOf(1, { name: { version: 1, value } }), 3);
  assert.equal(await release(shards, userOf(1, { name: { version: 1, value } })), 2);
  assert.equal(await count(shards, "name"), 3);
});

test("the outcome of a former runner with other code is corrected, and its page is ignored", async (t) => {
  const old = userOf(1, { name: { version: 1, value: name } });
  const [shards, former] = [await shardsWith(old, 300), await shardsWith(old, 300)];
  const update = t.mock.method(former.machine(), "update");
  await former.call("z", "put", [{ name: "Bo" }]);
  const written = update.mock.calls[0]?.arguments[0][0]?.cmd ?? assert.fail();
  await release(shards, userOf(1, { name: { version: 1, value: lower } }));
  const machine = shards.machine();
  const { scan: number = 0, indexes: [{ start } = assert.fail()] = [] } = machine.data.indexSets.all.get("user") ?? {};
  const step = { from: "", next: "" };
  const page = encodeIndexBuildEntry({ type: "user", starts: [start], step, objects: [], scan: { number, seen: 301 } });
  for (const cmd of [written, page]) machine.update([{ index: machine.index + 1, cmd }]);
  assert.equal(machine.data.indexesOf("user")[0]?.next, "");
  await shards.world.run(100);
  assert.equal(await count(shards, "name", { equals: "bo" }), 1);
});

test("objects that a rollback refuses neither start a rebuild nor make find fail, and return with their code", async () => {
  const indexes = { name: { version: 1, value: name } };
  const shards = await shardsWith(userOf(2, indexes), 3);
  await release(shards, userOf(1, { ...indexes, team: { version: 1, value: team } }));
  assert.deepEqual([await count(shards, "name"), await count(shards, "team")], [3, 0]);
  await release(shards, userOf(2, { ...indexes, team: { version: 1, value: team } }));
  await assert.rejects(count(shards, "team"), /would miss user "k0"/);
  await release(shards, userOf(1, { ...indexes, team: { version: 1, value: team } }));
  assert.equal(await count(shards, "team"), 0);
});

test("objects that were left out before level 11 stay left out, and make find neither wait nor fail", async () => {
  const shards = new ObjectShards([userOf(2, { team })]);
  await shards.replay("left-out users, level 3");
  assert.deepEqual(await failuresDuringScan(shards, "team"), []);
  await shards.restart();
  assert.deepEqual(await failuresDuringScan(shards, "team"), []);
  assert.deepEqual([await count(shards, "team"), indexStatusOf(shards.machine())[0]?.failed], [1, 2]);
});

test("a plain index is filled with each version, and find waits for it instead of giving old values", async () => {
  const shards = await shardsWith(userOf(1, { name }), 1_500);
  for (const [version, value, equals] of [
    [2, lower, "ann"],
    [1, name, "Ann"],
  ] as const) {
    shards.definitions = [userOf(version, { name: value })];
    await shards.restart();
    await assert.rejects(count(shards, "name", { equals }), { code: "DL_ERR_INDEX_NOT_READY" });
    async function* rounds(): AsyncIterable<void> {
      for (let round = 0; round < 1_000; round++) yield await shards.world.run(1);
    }
    assert.equal((await all(find(shards, "name", { equals }, { rounds }))).length, 1_500);
  }
  await shards.world.run(2_000);
  assert.equal(shards.machine().data.rowCounts().entries, 1_500);
});

test("an index that throws for an old state makes find fail and name the object, and the other indexes answer", async () => {
  const shards = await shardsWith(userOf(1, { name }), 3);
  await release(shards, userOf(2, { name, team }));
  assert.equal(await count(shards, "name"), 3);
  await assert.rejects(count(shards, "team"), { code: "DL_ERR_COMMAND_FAILED", message: /would miss user "k0": / });
  const [{ failed, error } = assert.fail()] = indexStatusOf(shards.machine());
  assert.match(`${failed} ${error}`, /^3 "k0": .*index user.team is undefined/);
  await assert.rejects(shards.call("k0", "put", [{ name: "Bo" }]), /index user.team is undefined/);
});

test("the count of left-out objects falls with a command, a removal and corrected code, and their export imports", async () => {
  const shards = await shardsWith(userOf(1, {}), 600);
  await release(shards, userOf(1, { team: { version: 1, value: team } }));
  const failed = () => indexStatusOf(shards.machine())[0]?.failed;
  assert.equal(failed(), 600);
  await shards.call("k0", "put", [{ team: "a" }]);
  await shards.operate(1, "amend", { type: "user", key: "k1", action: "remove", dryRun: false });
  assert.equal(failed(), 598);
  const records = (await shards.operate(1, "export", { type: "user", after: undefined })).slice(0, 3);
  const copies = records.map((record) => ({ ...record, key: `copy ${record.key}` }));
  assert.deepEqual(await shards.operate(1, "import", { records: copies, replace: false, mode }), new Uint8Array(3));
  assert.equal(failed(), 600);
  await assert.rejects(count(shards, "team"), /would miss user "copy k10": /);
  await release(shards, userOf(1, { team: { version: 1, value: (state) => [state.team ?? "", state.name] } }));
  assert.deepEqual([failed(), await count(shards, "team")], [0, 602]);
});

test("the old build serves all objects that the new one has not changed, and the shard counts the others", async () => {
  const [old, next] = [userOf(1, { name }), userOf(2, { name: lower })];
  const shards = await shardsWith(old, 5);
  await release(shards, next);
  for (const key of ["k0", "k1", "new"]) await shards.call(key, "put", [{ name: "Bo" }]);
  shards.definitions = [old];
  await shards.restart();
  for (const key of ["k2", "other"]) await shards.call(key, "put", [{ name: "Cy" }]);
  await assert.rejects(
    shards.call("k0", "put", [{}]),
    /version 2 wrote user "k0", and this host has version 1: deploy version 2 again, or release this code as version 3/,
  );
  await shards.world.run(2_000);
  assert.deepEqual((await shards.operate(1, "status", undefined)).newer, { user: 3 });
  assert.deepEqual([shards.replica().figures()?.newer, await count(shards, "name")], [3, 4]);
  await shards.operate(1, "amend", { type: "user", key: "new", action: "remove", dryRun: false });
  assert.deepEqual(shards.machine().newerObjects(), [["user", 2]]);
  await release(shards, userOf(3, { name }));
  assert.deepEqual([(await shards.operate(1, "status", undefined)).newer, await count(shards, "name")], [undefined, 6]);
});

test("a shard of level 3 keeps its indexes at the upgrade, counts its objects, and can then go back", async () => {
  const shards = new ObjectShards([userOf(2, { name })]);
  await shards.replay("indexed users, level 3");
  const [{ start } = assert.fail()] = shards.machine().data.indexesOf("user");
  await shards.world.when("the recount has begun", () => shards.machine().data.versionCounts.above("user", 1) > 0);
  assert.deepEqual(shards.machine().data.versionCounts.uncounted, ["user"]);
  await Promise.all(["a", "z"].map((key) => shards.call(key, "put", [{ name: "Bo" }])));
  assert.deepEqual([shards.machine().data.indexesOf("user")[0]?.start, await count(shards, "name")], [start, 1_202]);
  await release(shards, userOf(1, { name }));
  await shards.call("new", "put", [{ name: "Bo" }]);
  assert.deepEqual(shards.machine().newerObjects(), [["user", 1_202]]);
});

test("objects that a fill of level 3 has left out are found again after the upgrade, while the index answers", async () => {
  const shards = new ObjectShards([userOf(2, { team })]);
  await shards.replay("left-out users, level 3");
  assert.equal(indexStatusOf(shards.machine())[0]?.failed, 3);
  await shards.world.when("the level rises", () => shards.machine().level === shards.level);
  assert.equal(await count(shards, "team"), 1);
  await shards.world.run(2_000);
  assert.equal(indexStatusOf(shards.machine())[0]?.failed, 2);
});

test("a fill that began at level 3 continues after the upgrade", async () => {
  const shards = new ObjectShards([userOf(2, { name })]);
  await shards.replay("half-indexed users, level 3");
  const [{ start, isReady } = assert.fail()] = shards.machine().data.indexesOf("user");
  await shards.world.run(2_000);
  assert.deepEqual(
    [isReady, await count(shards, "name"), shards.machine().data.indexesOf("user")[0]?.start],
    [false, 1_200, start],
  );
});

test("find mixes versions neither between shards nor between pages", async () => {
  const shards = await shardsWith(userOf(1, { name }), 300);
  await shards.call("2a", "put", [{ name: "Ann" }]);
  const [pages, both] = [find(shards, "name"), { shardIds: [1, 2, 3] }];
  await pages.next();
  await release(shards, userOf(2, { name: lower }));
  await assert.rejects(all(pages), /has changed from version 1 of user to version 2 of user during this find/);
  await assert.rejects(all(find(shards, "name", {}, both)), {
    code: "DL_ERR_INDEX_NOT_READY",
    message: /some shards have the values of version 1 of user, and some those of version 2 of user/,
  });
  async function* rounds(): AsyncIterable<void> {
    yield;
    yield void (await release(shards, userOf(2, { name: lower }), 2));
  }
  assert.equal((await all(find(shards, "name", { equals: "ann" }, { ...both, rounds }))).length, 301);
  const refuse = () => Promise.reject(new OpError("DL_ERR_NOT_AUTHORIZED"));
  const never = { type: "user", index: "name", rounds: () => assert.fail("only an index is waited for") };
  await assert.rejects(all(findAcrossShards([refuse], never)), { code: "DL_ERR_NOT_AUTHORIZED" });
});

test("an index stays as it is while another replica announces its older version", async () => {
  const old = userOf(1, { name: { version: 1, value: name } });
  const shards = await shardsWith(old, 3);
  const cmd = encodeVersionAnnouncementEntry(2, typeAndIndexVersionsOf(new Map([["user", old]])));
  shards.machine().update([{ index: shards.machine().index + 1, cmd }]);
  await release(shards, userOf(1, { name: { version: 2, value: lower } }));
  assert.equal(await count(shards, "name", { equals: "Ann" }), 3);
  assert.deepEqual((await shards.operate(1, "status", undefined)).versions, { 1: { user: 1 }, 2: { user: 1 } });
  await shards.world.run(10_000);
  assert.equal(await count(shards, "name", { equals: "ann" }), 3);
});

test("a full disk lets the old build declare its indexes, and the fill waits for free space", async () => {
  const shards = await shardsWith(userOf(1, { name, gone: lower }), 3);
  shards.isDiskFull = true;
  await release(shards, userOf(2, { name }));
  assert.equal(shards.machine().data.rowCounts().entries, 0);
  shards.isDiskFull = false;
  await shards.world.run(2_000);
  assert.equal(await count(shards, "name"), 3);
});

function outcome(
  key: string,
  revision: number,
  version: number,
  own?: { values: string[]; code?: number },
): Uint8Array {
  const state = { stateChange: StateChangeKind.Whole, size: 2, bytes: [encodeValue({}, "state")], alarmMs: undefined };
  const collections = [
    { name: "c", isCleared: false, last: 0, staged: undefined, rows: [[`s${version}`, "\u0001"] as const] },
  ];
  const data = { isReset: false, collections, indexed: own && { version, names: ["i"], versions: [7], ...own } };
  return encodeOutcomesEntry(1, [
    { type: "t", key, revision, version, calls: [], tasks: [], sent: [], data, ...state },
  ]);
}

const ENTRIES = [
  encodeFeatureLevelEntry(3),
  outcome("a", 0, 2),
  outcome("b", 0, 2),
  encodeFeatureLevelEntry(4),
  encodeIndexDeclareEntry({ type: "t", version: 3, names: ["i"], versions: [7], checksums: [9] }),
  outcome("a", 2, 3, { values: ["snew\u0000"] }),
  encodeIndexBuildEntry({
    ...{ type: "t", starts: [indexKeyPrefix(3, 0)], step: { from: "", next: "" } },
    objects: [2, 3].map((revision, at) => ({ key: "ab"[at] ?? "", revision, values: ["!why"] })),
  }),
  encodeRecountVersionsEntry("t"),
];

/** The last four entries, and the hash of the state. What is stored must stay readable: change these only with a new level. */
const GOLDEN = [
  "01140174030101690709",
  "010a01010174016102030000000002010163000000000102733301010301016905736e657700070202020d00",
  "01150174010ac380080000000000000001000002016102010421776879016203010421776879",
  "01160174",
  "2:688f7659",
];

test("replicas keep newer values than those of a page, and write these bytes at level 4", async () => {
  const machine = new ObjectMachine(1, new Map());
  for (const cmd of ENTRIES) assert.equal(machine.update([{ index: machine.index + 1, cmd }])[0]?.value, 0);
  const [index = assert.fail()] = machine.data.indexesOf("t");
  assert.deepEqual(machine.data.places(index, {}, 9), ["snew\u0000a"]);
  assert.deepEqual(
    [machine.data.indexSets.firstFailure(index), machine.data.versionCounts.above("t", 2)],
    ['"b": why', 1],
  );
  const hex = ENTRIES.slice(4).map((bytes) => Buffer.from(bytes).toString("hex"));
  assert.deepEqual([...hex, await machine.getHash()], GOLDEN);
});

const SCAN_ENTRIES = [
  encodeFeatureLevelEntry(11),
  encodeIndexDeclareEntry({ type: "t", version: 3, names: ["i"], versions: [7], checksums: [8], code: 300 }),
  outcome("c", 0, 3, { values: ["!why"], code: 301 }),
  encodeIndexBuildEntry({
    ...{ type: "t", starts: [indexKeyPrefix(3, 0)], step: { from: "", next: "b" }, scan: { number: 2, seen: 1 } },
    objects: [{ key: "a", revision: 6, values: ["snewer\u0000"] }],
  }),
];

test("replicas write these bytes for a scan at level 11", async () => {
  const machine = new ObjectMachine(1, new Map());
  for (const cmd of [...ENTRIES, ...SCAN_ENTRIES])
    assert.equal(machine.update([{ index: machine.index + 1, cmd }])[0]?.value, 0);
  const [index = assert.fail()] = machine.data.indexesOf("t");
  assert.deepEqual([index.isReady, index.failed, machine.data.indexSets.firstBlocker(index)], [false, 2, '"c": why']);
  const hex = SCAN_ENTRIES.slice(1).map((bytes) => Buffer.from(bytes).toString("hex"));
  assert.deepEqual(
    [...hex, await machine.data.tables.rows.hash(() => undefined)],
    [
      "0126ac020174030101690708",
      "010a010101740163000300000000060101630000000001027333010103010169042177687907ad020202020d00",
      "012702010174010ac380080000000000000001000162010161060107736e6577657200",
      -1108608359,
    ],
  );
});

test("damaged entries of indexes never stop a replica, and leave a state that snapshots hold", async () => {
  const random = seededRandom(1);
  const damage = (cmd: Uint8Array) => cmd.map((byte, at) => (at > 1 && random.int(40) === 0 ? random.int(256) : byte));
  for (let round = 0; round < 150; round++) {
    const entries = [...ENTRIES, ...SCAN_ENTRIES].map((cmd, at) =>
      [0, 3, 8].includes(at) ? cmd : damage(new Uint8Array(cmd)),
    );
    assert.deepEqual(await checkStateMachine(objectApp("t", []), entries), [], `round ${round}`);
  }
});
