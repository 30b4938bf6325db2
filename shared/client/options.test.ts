/** Tests that the clients ignore no option silently. No call reaches a server: each client is closed first. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { KvClient } from "../../nodehost/apps/index.js";
import { HostClient, MasterClient, ShardClient, ShardRegistry } from "./index.js";

const NOWHERE = "127.0.0.1:1";
/** Options as a program without types passes them. */
const loose = (options: object): never => options as never;

test("an admin request is refused if it would do something other than its options say", async () => {
  const masters = new MasterClient(NOWHERE);
  masters.close();
  const calls = [
    [() => masters.createShard(loose({ app: "kv", dryRun: true })), /"dryRun" is not an option/],
    [() => masters.deleteShard(1, loose({ dryrun: true })), /did you mean dryRun/],
    [() => masters.removeHosts(["h"], loose({ dryRun: "true" })), /dryRun is a string/],
    [() => masters.setLimits(loose({ copies: 2, dryRun: true })), /"dryRun" is not an option/],
    [() => masters.setLimits({ copiesPerHost: Number.NaN }), /copiesPerHost is NaN/],
    [() => masters.createShard({ app: "kv", key: "" }), /key is an empty string/],
    [() => masters.createShard({ app: "kv", voters: 2.5 }), /voters is 2.5/],
    [() => masters.createKeyspace("k", { app: "a", shards: 0 }), /shards is 0/],
    [() => masters.changeShard(1, { voters: 5, revision: 0 }), /revision is 0/],
    [() => masters.changeShards({ named: "" }, { voters: 5 }), /pattern of names is empty/],
    [() => masters.changeShards(loose({ name: "a*", app: "kv" }), { voters: 5 }), /did you mean named/],
    [() => masters.changeShards(loose({ ids: [1] }), { voters: 5 }), /"ids" is not an option/],
    [() => masters.restoreShards({ from: "/b", shards: [] }), /shards is empty/],
    [() => masters.recoverShards({ shards: [] }), /shards is empty/],
    [() => masters.scrub({ shards: [] }), /shards is empty/],
    [() => masters.restoreShards(loose({ from: "/b", shards: undefined })), /shards is undefined/],
    [() => masters.recoverShards(loose({ shards: [{ shard: 1, survivior: 2 }] })), /expected an array of/],
    [() => masters.changeShard(1, loose({ voters: 5, revision: undefined })), /revision is undefined/],
    [() => masters.changeShards({ named: undefined, app: "kv" }, { voters: 5 }), /named is undefined/],
    [() => masters.changeShards({ app: "kv" }, loose({ revision: 3 })), /belong to changeShard/],
    [() => masters.shards(loose({ host: undefined })), /host is undefined/],
    [() => masters.holdShard(1, { forMs: 0 }), /forMs is 0/],
    [() => masters.backup({ to: "/b", keep: -1 }), /keep is -1/],
    [() => masters.pauseScheduler(loose({ dryRun: true })), /"dryRun" is not an option/],
    [() => masters.cancelOperation(1, loose({ dryRun: true })), /"dryRun" is not an option/],
  ] as const;
  for (const [call, message] of calls) await assert.rejects(call, { code: "DL_ERR_INVALID_ARGUMENT", message });
});

test("a call is refused if it would read or write more than its options say", async () => {
  const host = new HostClient(NOWHERE);
  host.close();
  const kv = new KvClient(host, 1);
  const shards = new ShardClient(async () => []);
  shards.close();
  const registry = ShardRegistry.create([NOWHERE], {});
  registry.close();
  const calls = [
    [() => kv.delete("k", loose({ expected: undefined })), /use compareAndSet/],
    [() => kv.list("tmp/" as never), /the options are a string/],
    [() => kv.list(loose({ prefix: undefined })), /prefix is undefined/],
    [() => registry.waitFor(loose({ name: undefined })), /name is undefined/],
    [() => host.read(1, "q", { stale: true, maxAgeMs: 5 }), /both stale and maxAgeMs/],
    [() => host.requestSnapshot(1, { exportPath: "" }), /exportPath is an empty string/],
    [() => host.requestSnapshot(1, { compactionOverhead: 0 }), /compactionOverhead is 0/],
    [() => shards.read(1, "q", loose({ from: "near" })), /expected "leader" or "nearest" or "random"/],
  ] as const;
  for (const [call, message] of calls) await assert.rejects(call, { code: "DL_ERR_INVALID_ARGUMENT", message });
  await assert.rejects(kv.list(loose({ first: undefined, limit: undefined })), { code: "DL_ERR_CLOSED" });
});
