/** Embeds a host with both key-value apps, and uses them through their client. */
import { NodeHost } from "drumline";
import { ShardClient } from "drumline/client";
import { KvClient, kvApp, kvDiskApp } from "drumline/kv";
import { bytes, fails, PATIENT, text, works } from "../kit.mjs";

const apps = [kvApp(), kvDiskApp()];
const addresses = { raftAddress: "127.0.0.1:0", apiAddress: "127.0.0.1:0" };
const host = await NodeHost.open({ ...addresses, dataDir: "host", rttMs: 20, apps });
const shards = new ShardClient(async () => [host.apiAddress]);
for (const [i, app] of apps.entries()) {
  const shardId = i + 1;
  await host.startApp(new Map([[1, host.raftAddress]]), false, app, { shardId, replicaId: 1 });
  await host.waitReady(shardId, PATIENT);
  const kv = new KvClient(shards, shardId, i === 0 ? undefined : await shards.withSession(shardId, PATIENT));
  await works(`${app.name}: put`, () => kv.put("order/1", "3 apples", PATIENT));
  await works("put bytes", () => kv.put(bytes("order/2"), new Uint8Array(0), PATIENT));
  await works("append", () => kv.append("order/1", ", 1 pear", PATIENT));
  await works("get", () => Promise.all(["order/1", "order/2", "none"].map((key) => kv.getText(key, PATIENT))));
  await works("set if absent", () => kv.compareAndSet("stock", undefined, "1", PATIENT));
  await works("set if equal", () => kv.compareAndSet("stock", "2", "3", PATIENT));
  await works("count", async () => [await kv.count("order/", PATIENT), await kv.count(undefined, PATIENT)]);
  await works("a page", async () => {
    const { entries, next } = await kv.list({ prefix: "order/", limit: 1, ...PATIENT });
    return [entries.map(({ key, value }) => [text(key), text(value)]), next !== undefined];
  });
  await works("delete", async () => [await kv.delete("stock", PATIENT), await kv.delete("stock", PATIENT)]);
  await fails("a number as key", () => kv.get(7, PATIENT));
}
await works(
  "text as a command",
  async () => (await host.syncPropose(host.getNoOPSession(1), "no command", PATIENT)).value,
);
shards.close();
await host.close();
