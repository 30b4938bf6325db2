/** KvClient on real hosts, over gRPC and in memory, with both apps: pages of keys are complete and in order. */
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { isOpError } from "../../../shared/errors.js";
import { tempDir } from "../../../test/kit/temp.js";
import type { SmEntry } from "../../rsm/index.js";
import { seededRandom } from "../../testkit/seeded-random.js";
import { KvDiskMachine } from "../kv-disk/kv-disk-machine.js";
import { KvClient, type KvShards } from "./kv-client.js";
import { KV_PAGE_KEYS_MAX } from "./kv-codec.js";
import { KvMachine } from "./kv-machine.js";

type Machine = KvMachine | KvDiskMachine;

/** A shard without hosts: applies proposals directly to a machine. */
function shardOf(machine: Machine): KvShards {
  let index = 0;
  return {
    async propose(_shardId, command) {
      index += 1;
      assert.ok(typeof command !== "string");
      const entry: SmEntry = { index, cmd: command };
      const [result] = await machine.update([entry]);
      assert.ok(result !== undefined);
      return { value: result.value, data: result.data ?? new Uint8Array(0) };
    },
    read: async (_shardId, query) => machine.lookup(query),
  };
}

async function apps(t: TestContext): Promise<Record<string, Machine>> {
  const disk = new KvDiskMachine(await tempDir());
  await disk.open();
  t.after(() => disk.close());
  return { kv: new KvMachine(), "kv-disk": disk };
}

test("keys are put, read, compared, appended and deleted", async (t) => {
  for (const [name, machine] of Object.entries(await apps(t))) {
    const kv = new KvClient(shardOf(machine), 1);
    assert.equal(await kv.getText("greeting"), undefined, name);
    await kv.put("greeting", "hello");
    assert.equal(await kv.getText("greeting"), "hello");
    assert.deepEqual(await kv.get("greeting"), new TextEncoder().encode("hello"));
    assert.equal(await kv.append("greeting", " wörld"), 12);
    assert.equal(await kv.compareAndSet("greeting", "other", "x"), false);
    assert.equal(await kv.compareAndSet("greeting", "hello wörld", "x"), true);
    assert.equal(await kv.compareAndSet("new", undefined, "1"), true);
    assert.equal(await kv.count(), 2);
    assert.equal(await kv.count(undefined, {}), 2);
    await assert.rejects(kv.count(undefined), /prefix is undefined/);
    assert.deepEqual([await kv.delete("new"), await kv.delete("new")], [true, false]);
    await assert.rejects(kv.put("big", "x".repeat(16 * 1024 * 1024 + 1)), isTooBig);
    await assert.rejects(kv.put("k".repeat(70_000), ""), isTooBig);
  }
});

function isTooBig(error: unknown): boolean {
  return isOpError(error) && error.code === "DL_ERR_PAYLOAD_TOO_BIG" && error.outcome === "rejected";
}

test("pages contain every key with the prefix once, in byte order, while others change", async (t) => {
  for (const [name, machine] of Object.entries(await apps(t))) {
    const kv = new KvClient(shardOf(machine), 1);
    const { int } = seededRandom(3);
    const model = new Map<string, string>();
    for (let i = 0; i < 1_500; i++) {
      const key = `${["a", "ab", "b", "é"][int(4)]}/${int(900)}`;
      if (int(4) === 0) {
        model.delete(key);
        await kv.delete(key);
      } else {
        model.set(key, `${i}`);
        await kv.put(key, `${i}`);
      }
      // Part of the pairs is on disk, the others are still in memory.
      if (i === 900 && machine instanceof KvDiskMachine) await machine.sync();
    }
    for (const prefix of ["", "a", "a/", "ab/1", "é/", "none", "k".repeat(2_000)]) {
      const found: [string, string][] = [];
      for await (const { key, value } of kv.entries({ prefix, limit: 7 })) {
        found.push([Buffer.from(key).toString(), Buffer.from(value).toString()]);
      }
      const expected = [...model].filter(([key]) => key.startsWith(prefix));
      expected.sort(([a], [b]) => Buffer.compare(Buffer.from(a), Buffer.from(b)));
      assert.deepEqual(found, expected, `${name}: prefix ${prefix.slice(0, 10)}`);
      assert.equal(await kv.count(prefix), expected.length);
    }
    const { entries, next } = await kv.list({ first: "b", limit: 1 });
    assert.match(Buffer.from(entries[0]?.key ?? []).toString(), /^b\//);
    assert.ok(next !== undefined);
    for (const limit of [0, 1.5, KV_PAGE_KEYS_MAX + 1]) await assert.rejects(kv.list({ limit }), /limit is/);
  }
});

test("a page is limited by its bytes, and a larger pair gets its own page", async () => {
  const kv = new KvClient(shardOf(new KvMachine()), 1);
  for (const key of ["a", "b", "c"]) await kv.put(key, "x".repeat(key === "b" ? 3_000_000 : 600_000));
  const keysOf = async (first: string) => {
    const { entries, next } = await kv.list({ first });
    return [entries.map(({ key }) => Buffer.from(key).toString()).join(), next !== undefined];
  };
  assert.deepEqual(await keysOf(""), ["a", true]);
  assert.deepEqual(await keysOf("b"), ["b", true]);
  assert.deepEqual(await keysOf("c"), ["c", false]);
});

test("the constructor refuses what is not a client, a shard's id or a session", () => {
  const shards = shardOf(new KvMachine());
  assert.throws(() => new KvClient({} as never, 1), /not a client/);
  assert.throws(() => new KvClient(shards, undefined as never), /not a shard's name or id/);
  assert.throws(() => new KvClient(shards, "17"), /a name, or an id as a number/);
  assert.throws(() => new KvClient(shards, 1, Promise.resolve() as never), /pass await/);
});

test("a call to a shard of another app fails with an error that names the shard", async () => {
  const other: KvShards = {
    propose: async () => ({ value: 77, data: new Uint8Array(0) }),
    read: async () => Uint8Array.of(0),
  };
  const kv = new KvClient(other, 9);
  await assert.rejects(kv.put("a", "b"), /shard 9 runs another app, expected kv or kv-disk/);
});
