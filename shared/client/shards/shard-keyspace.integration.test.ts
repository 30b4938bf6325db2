/** `ShardClient.keyspace` on real hosts and masters: routing, errors, and a restore. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { crc32 } from "node:zlib";
import { runCaptured } from "../../../test/kit/backups.js";
import { Deployment } from "../../../test/kit/deployment.js";
import { kvAppend, kvGet, kvText, readText } from "../../../test/kit/kv-keyspace.js";
import { eventually, HANG_MS } from "../../../test/kit/wait.js";
import { ShardClient, ShardRegistry } from "../index.js";

const LONG_TIMEOUT = { timeoutMs: HANG_MS };
const KEYS = ["queue-17", "", "zwölf 😀", ...Array.from({ length: 20 }, (_, at) => `key ${at}`)];

test("a client without a registry cannot find a keyspace", async () => {
  await assert.rejects(new ShardClient(async () => []).keyspace("tasks"), { code: "DL_ERR_INVALID_OPERATION" });
});

test("keys find their shards, also after a restore has replaced the shards", async (t) => {
  const d = await Deployment.open(t, 1);
  const masters = [...d.masters.values()].map(({ api }) => api.address).join(",");
  const run = async (words: string): Promise<string> => {
    const { code, out, err } = await runCaptured("--master", masters, "--timeout", `${HANG_MS}ms`, ...words.split(" "));
    assert.equal(code, 0, `${words}: ${out}${err}`);
    return out;
  };
  const registry = await ShardRegistry.open([d.hosts.get(0)?.apiAddress ?? ""], {}, LONG_TIMEOUT);
  const client = new ShardClient(registry);
  t.after(() => [client, registry].map((open) => open.close()));

  await assert.rejects(client.keyspace("tasks", { timeoutMs: 10 }), { code: "DL_ERR_KEYSPACE_NOT_FOUND" });
  await assert.rejects(client.keyspace("tasks", { signal: AbortSignal.abort() }), { code: "DL_ERR_ABORTED" });
  const opening = client.keyspace("tasks", LONG_TIMEOUT);
  await run("keyspace create tasks --app kv --shards 3 --voters 1");
  const tasks = await opening;
  await assert.rejects(tasks.propose(7 as unknown as string, "x"), { code: "DL_ERR_INVALID_ARGUMENT" });

  // This is the rule that the manual gives to clients in other languages.
  const original = tasks.shardIds;
  for (const key of KEYS) {
    const slot = crc32(key) % 16_384;
    const owner = registry.shardsOf({}).find(({ slots }) => slots && slots.firstSlot <= slot && slot <= slots.lastSlot);
    assert.equal(tasks.shardOf(key), owner?.shardId);
  }
  assert.deepEqual(new Set(KEYS.map((key) => tasks.shardOf(key))), new Set(original));
  await Promise.all(KEYS.map((key) => tasks.propose(key, kvAppend(`k${key}`, "saved"), LONG_TIMEOUT)));
  for (const key of KEYS) assert.equal(await d.get(tasks.shardOf(key), `k${key}`), "saved");

  const append = (text: string) => tasks.propose("note", kvAppend("note", text), LONG_TIMEOUT);
  await append("saved");
  await run(`backup create --download ${d.pathOf("backup")}`);
  assert.match(await run(`backup verify ${d.pathOf("backup")}`), /^keyspace tasks: app kv, shards [\d ]+$/m);
  const watch = tasks.watch("note", kvGet("note"), LONG_TIMEOUT);
  const watched = async (): Promise<string> => kvText((await watch.next()).value?.value);
  assert.equal(await watched(), "saved");
  await append(", mistake");
  assert.equal(await watched(), "saved, mistake");

  await run(`restore --from ${d.pathOf("backup")} --keyspace tasks --as earlier`);
  assert.equal(await readText(await client.keyspace("earlier", LONG_TIMEOUT), "note"), "saved");
  const oldShardId = tasks.shardOf("note");
  await run("keyspace delete tasks --yes");
  await run("keyspace promote earlier --as tasks --yes");
  assert.equal(await watched(), "saved");
  await eventually("all shards are new", () => tasks.shardIds.every((id) => !original.includes(id)) || undefined);
  await append(", restored");
  assert.equal(await watched(), "saved, restored");
  for (const key of KEYS) assert.equal(kvText(await tasks.read(key, kvGet(`k${key}`), LONG_TIMEOUT)), "saved");
  assert.equal(await d.get(oldShardId, "note"), "saved, mistake", "the old shard still runs, and gets no more writes");

  const ended = assert.rejects(watch.next(), { code: "DL_ERR_CLOSED" });
  client.close();
  await ended;
  await assert.rejects(append("late"), { code: "DL_ERR_CLOSED", outcome: "rejected" });
});
