/** Tests snapshots, views and the state machine of shard 0. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { create, facts, open, spec, withShard } from "../../../test/kit/db/db-fixtures.js";
import { CREATE_V1 } from "../../../test/kit/db/db-golden-v1.js";
import { fc } from "../../../test/kit/fast-check.js";
import {
  applyMasterCommand,
  decodeMasterCommand,
  decodeMasterCommandResult,
  encodeMasterCommand,
  encodeMasterSnapshot,
  type HostFacts,
  hashMasterState,
  type MasterCommand,
  MasterDb,
  MasterSnapshotDecoder,
} from "../index.js";
import { CopyOnWriteTable } from "./table.js";

test("a view does not change while commands are applied; its snapshot has the state of that moment", () => {
  const state = withShard();
  const view = state.view();
  const hash = hashMasterState(view);
  const chunks = encodeMasterSnapshot(view);
  const first = chunks.next();
  for (let i = 0; i < 200; i++) applyMasterCommand(state, create());
  applyMasterCommand(state, open());
  assert.equal(hashMasterState(view), hash);
  assert.equal(view.shards.size, 1);
  const decoder = new MasterSnapshotDecoder();
  if (first.done !== true) decoder.push(first.value);
  for (const chunk of chunks) decoder.push(chunk);
  assert.equal(hashMasterState(decoder.finish().view()), hash);
  assert.notEqual(hashMasterState(state.view()), hash);
});

test("a truncated, altered or extended snapshot is refused as malformed", () => {
  const [bytes] = [...encodeMasterSnapshot(withShard().view())];
  assert.ok(bytes !== undefined);
  const load = (b: Uint8Array): void => {
    const decoder = new MasterSnapshotDecoder();
    decoder.push(b);
    decoder.finish();
  };
  load(bytes);
  for (let length = 0; length < bytes.length; length++)
    assert.throws(() => load(bytes.subarray(0, length)), { name: "MalformedError" });
  assert.throws(() => load(new Uint8Array([...bytes, 1])), { name: "MalformedError" });
  for (let at = 0; at < bytes.length; at += 7) {
    const altered = bytes.slice();
    altered[at] = 0xff;
    try {
      load(altered);
    } catch (error) {
      assert.equal((error as Error).name, "MalformedError");
    }
  }
});

test("a command has the oldest version that can represent it", () => {
  const command = create({ clientKey: "k" });
  assert.deepEqual(decodeMasterCommand(CREATE_V1), command);
  assert.deepEqual(encodeMasterCommand(command), CREATE_V1);
  const newer = encodeMasterCommand(create({ spec: { ...spec, witnesses: 1 } }));
  assert.equal(newer[0], 2);
});

test("a reservation survives the log and a snapshot, and ends when its host registers without it", () => {
  const state = withShard();
  const register = (host: HostFacts): number | undefined => {
    const bytes = encodeMasterCommand({ kind: "registerHost", host, atMs: 1 });
    assert.equal(applyMasterCommand(state, decodeMasterCommand(bytes)).code, "ok");
    return bytes[0];
  };
  const before = state.hosts.get("h1");
  assert.equal(register(facts(1, { reserved: "pool=big" })), 2);
  const decoder = new MasterSnapshotDecoder();
  for (const chunk of encodeMasterSnapshot(state.view())) decoder.push(chunk);
  assert.deepEqual(decoder.finish().hosts.get("h1"), { ...before, reserved: "pool=big" });
  assert.equal(register(facts(1)), 1);
  assert.deepEqual(state.hosts.get("h1"), before);
});

test("a snapshot of another version is refused", () => {
  const [bytes] = [...encodeMasterSnapshot(withShard().view())];
  for (const version of [0, 1, 3]) {
    const other = Uint8Array.from(bytes ?? []);
    other[4] = version;
    const expected = { name: "MalformedError", message: `snapshot version ${version}, expected 2` };
    assert.throws(() => new MasterSnapshotDecoder().push(other), expected);
  }
});

test("MasterDb: results by entry, lookups, save while updating, recover", async () => {
  let applied = 0;
  const db = new MasterDb(() => {
    applied += 1;
  });
  const commands: MasterCommand[] = [
    { kind: "initDeployment", deploymentId: 7, atMs: 1 },
    ...[1, 2, 3].map((i): MasterCommand => ({ kind: "registerHost", host: facts(i), atMs: 1 })),
    create(),
  ];
  const results = db.update(commands.map((c, i) => ({ index: i + 1, cmd: encodeMasterCommand(c) })));
  assert.deepEqual(
    results.map((r) => decodeMasterCommandResult(r).code),
    ["ok", "ok", "ok", "ok", "ok"],
  );
  assert.equal(applied, 1);
  assert.equal(db.view(), db.lookup("view"));
  const prepared = db.prepareSnapshot();
  const hash = db.lookup("hash");
  const chunks: Uint8Array[] = [];
  const sink = {
    async write(bytes: Uint8Array): Promise<void> {
      chunks.push(bytes.slice());
      db.update([{ index: 9, cmd: encodeMasterCommand(create()) }]);
    },
  };
  const signal = new AbortController().signal;
  await db.saveSnapshot(prepared, sink, signal);
  const other = new MasterDb();
  async function* source(): AsyncGenerator<Uint8Array> {
    yield* chunks;
  }
  await other.recoverFromSnapshot(source(), signal);
  assert.equal(other.hash(), hash);
  const whole = other.hash();
  async function* half(): AsyncGenerator<Uint8Array> {
    yield (chunks[0] ?? new Uint8Array()).subarray(0, 20);
  }
  await assert.rejects(other.recoverFromSnapshot(half(), signal), { name: "MalformedError" });
  assert.equal(other.hash(), whole, "a broken snapshot leaves the state as it was");
});

test("Table: views are fixed, iteration order depends on keys only", async () => {
  await fc.assert(
    fc.property(
      fc.array(fc.tuple(fc.integer({ min: 0, max: 3_000 }), fc.option(fc.nat())), { maxLength: 100 }),
      (writes) => {
        const table = new CopyOnWriteTable<number, number>();
        const model = new Map<number, number>();
        const views: (readonly [unknown, unknown])[] = [];
        const sorted = (): unknown => [...model].sort((a, b) => a[0] - b[0]);
        for (const [key, value] of writes) {
          if (value === null) assert.equal(table.delete(key), model.delete(key));
          else {
            table.set(key, value);
            model.set(key, value);
          }
          assert.equal(table.size, model.size);
          if (key % 3 === 0) views.push([table.freeze(), sorted()]);
        }
        const entries = (t: unknown): unknown =>
          [...(t as CopyOnWriteTable<number, number>).entries()].sort((a, b) => a[0] - b[0]);
        for (const [view, expected] of views) assert.deepEqual(entries(view), expected);
        const again = new CopyOnWriteTable<number, number>();
        for (const [key, value] of [...model].reverse()) again.set(key, value);
        assert.deepEqual([...again.entries()], [...table.entries()]);
      },
    ),
  );
});

test("equal parts of records share one object, after commands and after a restore", () => {
  const state = withShard();
  for (let i = 0; i < 3; i++) applyMasterCommand(state, create());
  const decoder = new MasterSnapshotDecoder();
  for (const chunk of encodeMasterSnapshot(state.view())) decoder.push(chunk);
  for (const { shards } of [state.view(), decoder.finish().view()]) {
    const [first, ...others] = [...shards.values()];
    assert.ok(first !== undefined && others.length > 0);
    for (const { spec: other, bootstrap } of others) {
      assert.equal(other.settings, first.spec.settings);
      assert.deepEqual(
        bootstrap.map((place) => place.hostId),
        first.bootstrap.map((place) => place.hostId),
      );
    }
  }
});
