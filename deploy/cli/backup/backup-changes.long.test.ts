/** Tests backups of a deployment that changes: it loses a quorum, deletes shards, or is replaced by a namesake. */
import assert from "node:assert/strict";
import { cpSync, existsSync, readdirSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { test } from "node:test";
import { MASTER_SERVICE } from "../../../shared/wire/index.js";
import { ACCOUNTS, BackedUp } from "../../../test/kit/backups.js";
import { eventually } from "../../../test/kit/wait.js";

/** Makes a backup that keeps no other one, and resolves to its directory. */
async function backUp(b: BackedUp): Promise<string> {
  return JSON.parse(await b.ok("backup", "create", "--to", b.d.pathOf("backups"), "--keep", "1", "--json")).directory;
}

async function createKeyspace(b: BackedUp, name: string, shards: number): Promise<void> {
  await b.d.call(MASTER_SERVICE.createKeyspace, { name, app: ACCOUNTS.name, shards, voters: 1 });
  await b.ok("object", "status", name);
}

test("without a quorum a backup fails and prunes nothing; --stale rescues", async (t) => {
  const b = await BackedUp.open(t, { hosts: 2, shards: 1 });
  const good = await backUp(b);
  await b.d.closeHost(1);
  const host = b.hosts[0] ?? assert.fail();
  await eventually("no leader is known", () => host.getLeaderId(1) === undefined);
  const failed = await b.run("backup", "create", "--to", b.d.pathOf("backups"), "--keep", "1");
  assert.deepEqual([failed.code, existsSync(good)], [1, true], failed.out);
  assert.match((await b.run("shard", "export", "1", "--api", host.apiAddress, "--to", b.d.pathOf("x"))).err, /--stale/);

  await b.ok("shard", "export", "1", "--api", host.apiAddress, "--to", b.d.pathOf("x"), "--stale");
  assert.match((await b.run("backup", "create", "--to", b.d.pathOf("backups"), "--stale")).err, /needs --download/);
  const rescued = b.d.pathOf("rescued");
  const stale = await b.run("backup", "create", "--download", rescued, "--stale");
  assert.deepEqual([stale.code, /shard 1: exported without a quorum/.test(stale.out)], [1, true], stale.out);
  assert.match(stale.out, /^2 of 2 shards are in .*not complete.*--force/);
  const verified = await b.run("backup", "verify", rescued);
  assert.deepEqual([verified.code, /the exports are intact.*--force/.test(verified.err)], [1, true], verified.err);
  const restore = ["restore", "--from", rescued, "--keyspace", "main", "--as", "copy", "--voters", "1"];
  assert.match((await b.run(...restore)).err, /--force/);
  await b.ok(...restore, "--force");
});

test("a backup is complete without what is deleted meanwhile, and all the rest is restored", async (t) => {
  const b = await BackedUp.open(t, { shards: 1 });
  await createKeyspace(b, "single", 1);
  await createKeyspace(b, "pair", 2);
  const host = b.hosts[0] ?? assert.fail();
  const pinState = host.pinState.bind(host);
  let deleted: Promise<void> | undefined;
  const deleteBoth = async (): Promise<void> => {
    for (const name of ["single", "pair"]) await b.d.call(MASTER_SERVICE.deleteKeyspace, { name, deleteShards: true });
    await eventually("the replicas are gone", () => host.getNodeHostInfo().clusterInfo.length === 1);
  };
  t.mock.method(host, "pinState", async (...args: Parameters<typeof pinState>) => {
    deleted ??= deleteBoth();
    await deleted;
    return await pinState(...args);
  });
  const from = await b.download();
  assert.deepEqual(readdirSync(from), ["backup.json", "shard-0", "shard-1"]);
  await b.ok("backup", "verify", from);
  assert.match((await b.run("restore", "--from", from, "--keyspace", "pair", "--as", "x")).err, /was deleted during/);
  const other = await BackedUp.open(t, {});
  const restored = await other.ok("restore", "--from", from, "--everything", "--yes");
  assert.deepEqual(restored.match(/\S+ is restored/g), ["main is restored"]);
});

test("retention spares the backups of an earlier keyspace, and of an earlier deployment with the same id", async (t) => {
  const b = await BackedUp.open(t, { shards: 1 });
  const earlier = await backUp(b);
  await b.d.call(MASTER_SERVICE.deleteKeyspace, { name: "main", deleteShards: true });
  await createKeyspace(b, "main", 1);
  await backUp(b);
  const last = await backUp(b);
  assert.deepEqual(readdirSync(dirname(last)), [basename(earlier), basename(last)]);

  const empty = await BackedUp.open(t, {});
  const base = dirname(await backUp(empty));
  cpSync(last, join(base, basename(last)), { recursive: true });
  const own = await backUp(empty);
  assert.deepEqual(readdirSync(base), [basename(last), basename(own)]);
});
