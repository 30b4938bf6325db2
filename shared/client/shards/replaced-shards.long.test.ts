/** Clients that name their shard or keyspace, while a restored one replaces it on real hosts and masters. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { KvClient } from "../../../nodehost/apps/kv/kv-client.js";
import { connectKeyspaces } from "../../../nodehost/objects.js";
import { kvAppend, kvGet, kvText } from "../../../test/kit/kv-keyspace.js";
import { type Note, Tenants } from "../../../test/kit/tenants.js";
import { eventually, HANG_MS } from "../../../test/kit/wait.js";
import { isOpError } from "../../errors.js";
import { ShardClient, ShardRegistry } from "../index.js";

const LONG_TIMEOUT = { timeoutMs: HANG_MS };

/** Calls `write` with rising numbers until `stop`. Only a write with an unknown outcome may fail. */
function startWriter(write: (n: number) => Promise<unknown>) {
  const acknowledged: number[] = [];
  let isOver = false;
  const done = (async () => {
    for (let n = 1; !isOver; n++) {
      try {
        await write(n);
        acknowledged.push(n);
      } catch (error) {
        if (!isOpError(error) || error.outcome !== "unknown") throw error;
      }
    }
  })();
  const stop = async (): Promise<void> => {
    const count = acknowledged.length;
    await Promise.race([done, eventually("further writes", () => acknowledged.length > count + 2)]);
    isOver = true;
    await done;
  };
  return { acknowledged, stop };
}

test("calls, sessions and watches by name follow a replacement, and no write takes effect on both shards", async (t) => {
  const tenants = await Tenants.open(t, 1);
  const { b, masters } = tenants;
  const old = await tenants.shard("acme", "good");
  await tenants.shard("globex", "own");
  const { directory } = await masters.backup({ to: b.d.pathOf("backups"), shards: ["acme"] });
  const registry = await ShardRegistry.open([b.d.hosts.get(0)?.apiAddress ?? ""], {}, LONG_TIMEOUT);
  const client = new ShardClient(registry);
  t.after(() => [client, registry].map((one) => one.close()));
  const kv = new KvClient(client, "acme");
  const session = await client.withSession("acme", LONG_TIMEOUT);
  await kv.put("plan", "bad", LONG_TIMEOUT);
  const watchOf = (shard: string | number) => client.watch(shard, kvGet("plan"), LONG_TIMEOUT);
  const [byName, byId] = [watchOf("acme"), watchOf(old)];
  for (const watch of [byName, byId]) assert.equal(kvText((await watch.next()).value?.value), "bad");
  const [followed, ended] = [byName.next(), assert.rejects(byId.next(), { code: "DL_ERR_SHARD_SEALED" })];
  const writers = Object.entries({
    kv: startWriter((n) => kv.append("kv", `${n} `, LONG_TIMEOUT)),
    plain: startWriter((n) => client.propose("acme", kvAppend("plain", `${n} `), LONG_TIMEOUT)),
    session: startWriter((n) => session.propose(kvAppend("session", `${n} `), LONG_TIMEOUT)),
  });
  const globex = new KvClient(client, "globex");
  const neighbour = startWriter((n) => globex.append("kv", `${n} `, LONG_TIMEOUT));
  const ownWatch = client.watch("globex", kvGet("plan"), LONG_TIMEOUT);
  assert.equal(kvText((await ownWatch.next()).value?.value), "own");
  const ownChange = ownWatch.next();

  await masters.backups.restore({ from: directory, shard: "acme", replace: true });
  assert.equal(kvText((await followed).value?.value), "good");
  await ended;
  for (const [, writer] of writers) await writer.stop();
  assert.equal(await kv.getText("plan", LONG_TIMEOUT), "good");
  await assert.rejects(client.propose(old, kvAppend("plain", "late")), { code: "DL_ERR_SHARD_SEALED" });
  await assert.rejects(new KvClient(client, `acme.replaced-${old}`).put("plan", "late", LONG_TIMEOUT), {
    code: "DL_ERR_SHARD_SEALED",
  });

  await neighbour.stop();
  const all = neighbour.acknowledged.map((_, at) => at + 1);
  assert.deepEqual(neighbour.acknowledged, all, "the neighbour sees no error");
  assert.equal(await globex.getText("kv", LONG_TIMEOUT), `${all.join(" ")} `);
  await globex.put("plan", "next", LONG_TIMEOUT);
  assert.equal(kvText((await ownChange).value?.value), "next");
  await ownWatch.return(undefined);

  const exported = b.d.pathOf("export");
  await b.ok("shard", "export", String(old), "--to", exported);
  await masters.backups.restore({ from: exported, as: "former" });
  for (const [key, { acknowledged }] of writers) {
    const numbersOn = async (shard: string): Promise<number[]> =>
      kvText(await client.read(shard, kvGet(key), LONG_TIMEOUT))
        .trim()
        .split(" ")
        .map(Number);
    const [before, after] = [await numbersOn("former"), await numbersOn("acme")];
    const applied = new Set([...before, ...after]);
    assert.ok(before.length > 1 && after.length > 1, `${key} wrote to both shards`);
    assert.equal(applied.size, before.length + after.length, `${key} repeated a write`);
    assert.ok(
      acknowledged.every((n) => applied.has(n)),
      `${key} lost a write`,
    );
  }
});

test("the keyspaces of one client follow their replacements separately", async (t) => {
  const tenants = await Tenants.open(t, 1);
  const { b, masters } = tenants;
  for (const name of ["globex", "acme"]) await (await tenants.keyspace(name, 2))("plan").set(`good ${name}`);
  const { directory } = await masters.backup({ to: b.d.pathOf("backups"), keyspace: "acme" });
  const keyspaces = await connectKeyspaces(b.d.hosts.get(0)?.apiAddress ?? "", LONG_TIMEOUT);
  t.after(() => keyspaces.close());
  const [acme, globex] = [await keyspaces.keyspace("acme"), await keyspaces.keyspace("globex")];
  const plan = acme.object<Note>("note", "plan");
  await plan.set("bad");
  const watch = plan.watch("text")[Symbol.asyncIterator]();
  assert.equal((await watch.next()).value, "bad");
  const followed = watch.next();
  const writer = startWriter(() => acme.object<Note>("note", "counter").add());

  const { oldName } = await masters.backups.restore({ from: directory, keyspace: "acme", replace: true });
  assert.equal((await followed).value, "good acme");
  await writer.stop();
  assert.deepEqual([await plan.text(), await globex.object<Note>("note", "plan").text()], ["good acme", "good globex"]);
  await watch.return?.();
  const sealed = (await keyspaces.keyspace(oldName)).object<Note>("note", "plan");
  await assert.rejects(sealed.set("late"), { code: "DL_ERR_SHARD_SEALED" });
});
