/** The limits of shards, from the masters' API to the hosts that enforce them. */
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { KvClient } from "../../nodehost/apps/kv/kv-client.js";
import { encodeKvQuery, encodeKvText } from "../../nodehost/apps/kv/kv-codec.js";
import { kvDiskApp } from "../../nodehost/apps/kv-disk/kv-disk-machine.js";
import type { App, LeaderContext } from "../../nodehost/index.js";
import { type LimitOptions, MasterClient, ShardClient } from "../../shared/client/index.js";
import { BackedUp } from "../../test/kit/backups.js";
import { codeIs } from "../../test/kit/deployment.js";
import { KV, kvPut } from "../../test/kit/hosts.js";
import { collect } from "../../test/kit/pages.js";
import { eventually, HANG_MS } from "../../test/kit/wait.js";

const LONG = { timeoutMs: HANG_MS };
const GET = encodeKvQuery({ op: "get", key: encodeKvText("a") });
const [SIZE, RATE, ACCESS] = ["DL_ERR_SIZE_LIMIT", "DL_ERR_RATE_LIMIT", "DL_ERR_ACCESS_LIMIT"];

async function rig(t: TestContext, app: App, limits: LimitOptions, { hosts = 1, voters = 1 } = {}) {
  const b = await BackedUp.open(t, { hosts, app });
  const addresses = [...b.d.masters.values()].map(({ api }) => api.address);
  const masters = new MasterClient(addresses, {}, LONG);
  const shards = new ShardClient(async () => b.hosts.map(({ apiAddress }) => apiAddress));
  t.after(() => [masters, shards].map((client) => client.close()));
  const options = { app: app.name, name: "acme", key: "acme", voters, ...limits };
  const id = await eventually("a shard", () => masters.createShard(options));
  await b.d.allHealthy();
  return { b, masters, shards, id, kv: new KvClient(shards, id) };
}

/** Repeats a call until it fails with this code. */
function untilRejected(code: string, call: () => Promise<unknown>): Promise<unknown> {
  return eventually(code, () => call().then(() => false, codeIs(code)));
}

for (const app of [KV, kvDiskApp()]) {
  test(`${app.name} stops at maxBytes, allows deletions, and then accepts writes again`, async (t) => {
    const { b, masters, kv } = await rig(t, app, { maxBytes: "300kB" });
    const value = "x".repeat(10_000);
    const keys: string[] = [];
    let attempts = 0;
    const put = (key: string) => kv.put(key, value, LONG).then(() => keys.push(key));
    await untilRejected(SIZE, async () => {
      await Promise.allSettled(Array.from({ length: 20 }, () => put(`k${attempts++}`)));
      await put(`k${attempts++}`);
    });
    assert.equal(await kv.count("", LONG), keys.length, "a rejected write has no effect");
    assert.ok(keys.length * value.length <= (app === KV ? 310_000 : 1_000_000), `${keys.length} values`);
    await eventually("the live size", async () => (await masters.shard("acme")).sizeBytes >= 280_000);
    assert.match(await b.ok("shard", "list", "--sort", "size"), / of 300 kB/);
    assert.equal((await masters.shard("acme")).state, "healthy");
    await b.download();
    await Promise.all([...keys.map((key) => kv.delete(key, LONG)), put("between").catch(codeIs(SIZE))]);
    await eventually("writes resume", () => put("again"));
  });
}

test("a custom state machine is measured by its snapshot, and whileLeader can shrink it", async (t) => {
  let leader: LeaderContext | undefined;
  const create = () => {
    let size = 0;
    return {
      update: ({ cmd }: { cmd: Uint8Array }) => {
        size = cmd.length === 1 ? 0 : size + cmd.length;
        return { value: 0 };
      },
      lookup: () => `${size}`,
      saveSnapshot: (sink: { write(bytes: Uint8Array): Promise<void> }) =>
        sink.write(crypto.getRandomValues(new Uint8Array(Math.min(size, 60_000)))),
      recoverFromSnapshot: async () => {},
      close() {},
    };
  };
  const whileLeader = (context: LeaderContext): void => {
    leader = context;
  };
  const { b, shards, id } = await rig(t, { name: "log", kind: "memory", create, whileLeader }, { maxBytes: 20_000 });
  const append = () => shards.propose(id, new Uint8Array(5_000), LONG);
  await untilRejected(SIZE, append);
  await b.ok("shard", "change", "acme", "--access", "none");
  await untilRejected(ACCESS, () => shards.read(id, "", LONG));
  await leader?.propose("0");
  assert.equal(await leader?.read(""), "0");
  await b.ok("shard", "change", "acme", "--access", "read-write");
  await eventually("writes resume", append);
});

test("access holds on every path, after a move, and after a restart without masters", async (t) => {
  const { b, masters, shards, id, kv } = await rig(t, KV, {}, { hosts: 2 });
  await kv.put("a", "1", LONG);
  const watch = collect(shards.watch(id, GET, LONG));
  await masters.changeShard("acme", { access: "read-only" });
  await untilRejected(ACCESS, () => kv.put("a", "1", LONG));
  assert.equal(await kv.getText("a", LONG), "1");
  await masters.changeShard("acme", { access: "none" });
  await eventually("the watch ends", () => watch.error && codeIs(ACCESS, /has access none/)(watch.error));
  await b.download();

  const from = (await masters.shard("acme")).replicas[0]?.hostId ?? "";
  const [index = 0, target] = [...b.d.hosts].find(([, { hostId }]) => hostId !== from) ?? [];
  await b.ok("shard", "move", "acme", "--from", from, "--to", target?.hostId ?? "", "--wait");
  for (const master of [...b.d.masters.keys()]) await b.d.closeMaster(master);
  await b.d.closeHost(index);
  const host = await b.openHost(index);
  await host.waitReady(id, LONG);
  const session = host.getNoOPSession(id);
  const calls = [
    () => kv.get("a", LONG),
    () => kv.put("a", "2", LONG),
    () => shards.read(id, GET, { stale: true, ...LONG }),
    () => shards.withSession(id, LONG),
    () => shards.watch(id, GET, LONG).next(),
    () => host.syncPropose(session, kvPut("a", "2")),
    () => host.syncRead(id, GET),
    () => host.getNodeUser(id).syncRead(GET),
    () => host.watch(id, GET)[Symbol.asyncIterator]().next(),
    async () => host.staleRead(id, GET),
    async () => Promise.reject((await host.proposeBatch(session, [kvPut("a", "2")]).completed).error),
  ];
  for (const call of calls) await assert.rejects(call, { code: ACCESS, outcome: "rejected" }, String(call));
  assert.match(host.writeHealthMetrics(), /^drumline_access_limit_rejections_total [1-9]/m);
});

test("the replicas of a shard share its rate, and the limit can be lifted", async (t) => {
  const { b, masters, id, kv } = await rig(t, KV, { maxCallsPerSecond: 1 }, { hosts: 3, voters: 3 });
  const [first, second] = b.hosts;
  assert.ok(first !== undefined && second !== undefined);
  // This batch uses up the calls of the next 1,000 seconds.
  const batch = new Array<Uint8Array>(1_000).fill(kvPut("a", "1"));
  await eventually(
    "a batch",
    async () => (await first.proposeBatch(first.getNoOPSession(id), batch).completed).results,
  );
  // `readIndexFor` counts nothing, so only the first host's count can empty the other buckets.
  await eventually("the other hosts know it", () => b.hosts.every((host) => host.readIndexFor(id, GET).outcome?.error));
  await assert.rejects(second.syncRead(id, GET), codeIs(RATE, /maxCallsPerSecond 1/));
  await assert.rejects(Promise.all([kv.put("a", "2", LONG), kv.put("b", "2", LONG)]), codeIs(RATE));
  await b.ok("shard", "change", "acme", "--max-calls-per-second", "unlimited");
  assert.equal((await masters.shard("acme")).limits, undefined);
  assert.equal(await eventually("reads resume", () => kv.getText("a", LONG)), "1");
  for (const bad of [{ maxBytes: 500 }, { maxBytes: "lots" }, { maxCallsPerSecond: 0 }, { access: "write-only" }])
    await assert.rejects(masters.changeShard("acme", bad as LimitOptions), codeIs("DL_ERR_INVALID_ARGUMENT"));
});
