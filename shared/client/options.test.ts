/** Tests that the clients ignore no option silently. No call reaches a server: each client is closed first. */
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { KvClient } from "../../nodehost/apps/index.js";
import { HostClient, MasterClient, ShardClient } from "./index.js";

const NOWHERE = "127.0.0.1:1";
const ignore = (): void => {};
/** Options as a program without types passes them. */
const loose = (options: object): never => options as never;

function warningsOf(t: TestContext): () => unknown[] {
  const { mock } = t.mock.method(process, "emitWarning", ignore);
  return () => mock.calls.map((call) => call.arguments[0]);
}

test("an admin request is refused if it would do something other than its options say", async () => {
  const masters = new MasterClient(NOWHERE);
  masters.close();
  const calls = [
    [() => masters.createShard(loose({ app: "kv", dryRun: true })), /dryRun is not supported/],
    [() => masters.deleteShard(1, loose({ dryrun: true })), /expected dryRun: true/],
    [() => masters.removeHosts(["h"], loose({ dryRun: "true" })), /expected dryRun: true/],
    [() => masters.setLimits(loose({ copies: 2, dryRun: true })), /dryRun is not supported/],
    [() => masters.setLimits({ copiesPerHost: Number.NaN }), /copiesPerHost is NaN/],
    [() => masters.createShard({ app: "kv", key: "" }), /key is empty/],
    [() => masters.createShard({ app: "kv", voters: 2.5 }), /voters is 2.5/],
    [() => masters.createKeyspace("k", { app: "a", shards: 0 }), /shards is 0/],
    [() => masters.changeShard(1, { voters: 5, revision: 0 }), /revision is 0/],
    [() => masters.changeShards({ named: "" }, { voters: 5 }), /pattern of names is empty/],
    [() => masters.changeShards(loose({ name: "a*", app: "kv" }), { voters: 5 }), /"name", expected named/],
    [() => masters.changeShards(loose({ ids: [1] }), { voters: 5 }), /"ids", expected named, app or place/],
    [() => masters.restoreShards({ from: "/b", shards: [] }), /shards is empty/],
    [() => masters.recoverShards({ shards: [] }), /shards is empty/],
    [() => masters.scrub({ shards: [] }), /shards is empty/],
    [() => masters.holdShard(1, { forMs: 0 }), /forMs is 0/],
    [() => masters.backup({ to: "/b", keep: -1 }), /keep is -1/],
    [() => masters.pauseScheduler(loose({ dryRun: true })), /dryRun is not supported/],
    [() => masters.cancelOperation(1, loose({ dryRun: true })), /dryRun is not supported/],
  ] as const;
  for (const [call, message] of calls) await assert.rejects(call, { code: "DL_ERR_INVALID_ARGUMENT", message });
});

test("an unknown option causes one warning, which suggests the closest name and omits the value", async (t) => {
  const warnings = warningsOf(t);
  const masters = new MasterClient(NOWHERE, loose({ tokn: "secret" }));
  const host = new HostClient(NOWHERE);
  masters.close();
  host.close();
  const shards = new ShardClient(async () => []);
  shards.close();
  for (let i = 0; i < 2; i++) {
    await assert.rejects(masters.createShard(loose({ app: "kv", voter: 5, other: undefined })), /closed/);
    await masters.drainHosts(["h"], loose({ force: "yes", reason: "r" })).catch(ignore);
    await host.read(1, "q", { stale: true, maxAgeMs: 5 }).catch(ignore);
    await host.addWitness(1, 2, "a:1", { configChangeIndex: 3 }).catch(ignore);
    await new KvClient(host, 1).list(loose({ prefix: "a", limit: 5, timeout: 5 })).catch(ignore);
    await shards.propose(1, "c", loose({ stale: true })).catch(ignore);
    await shards.read(1, "q", loose({ stale: true, from: "near" })).catch(ignore);
  }
  assert.deepEqual(warnings(), [
    'The client ignores "tokn", which is not an option; did you mean token?',
    'MasterClient ignores "voter", which is not an option; did you mean voters?',
    "MasterClient ignores force, which is a string, expected true or false",
    "HostClient ignores maxAgeMs beside stale, which allows any age: leave out stale",
    'HostClient ignores "timeout", which is not an option; did you mean timeoutMs?',
    'ShardClient ignores "stale", which is not an option',
    'ShardClient ignores from: "near", expected leader, nearest or random',
  ]);
});
