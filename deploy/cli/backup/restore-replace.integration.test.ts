/** The backup of one shard or keyspace, and `restore --replace`, by the command. */
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { codeIs } from "../../../test/kit/deployment.js";
import { Tenants } from "../../../test/kit/tenants.js";
import { eventually } from "../../../test/kit/wait.js";

const SEALED = codeIs("DL_ERR_SHARD_SEALED");

function filesMatching(directory: string, pattern: RegExp): string[] {
  const files = readdirSync(directory, { recursive: true, withFileTypes: true }).filter((entry) => entry.isFile());
  const paths = files.map(({ parentPath, name }) => join(parentPath, name));
  return paths.filter((file) => pattern.test(readFileSync(file, "latin1")));
}

test("one shard is backed up and replaced; its old data is sealed and kept, and its neighbour is untouched", async (t) => {
  const tenants = await Tenants.open(t, 1);
  const { b, masters, runs } = tenants;
  const [old, other] = [await tenants.shard("acme", "good"), await tenants.shard("globex", "own")];
  const saved = b.d.pathOf("saved");
  assert.match(await b.ok("backup", "create", "--shard", "acme", "--download", saved), /^2 of 2 shards/);
  assert.match(await b.ok("backup", "list", saved), /2 of 2, only shard acme/);
  assert.match(await b.ok("backup", "verify", saved), /it has only shard acme\n.*is complete/);
  assert.deepEqual(filesMatching(saved, /globex/), []);
  const { master } = b.d.masters.get(await b.d.leaderId()) ?? assert.fail();
  assert.equal(master.backups.history.lastComplete, undefined, "it is no backup of the deployment");
  await b.d.put(old, "plan", "bad");

  const restore = ["restore", "--from", saved];
  const replace = [...restore, "--shard", "acme", "--replace"];
  const refusals: [readonly string[], RegExp][] = [
    [replace, /add --yes to confirm/],
    [[...replace, "--yes", "--voters", "1"], /--voters has no effect together with --replace/],
    [[...replace, "--yes", "--as", "nobody"], /there is no shard nobody to replace/],
    [[...replace, "--yes", "--app", "notes"], /has app kv, but the backup has app notes/],
    [[...restore, "--shard", "globex", "--replace", "--yes"], /has no shard "globex", only shard acme/],
    [[...restore, "--replace", "--yes"], /--replace needs --keyspace or --shard/],
    [[...restore, "--everything", "--yes"], /has only shard acme/],
    [
      [
        "master",
        "recover",
        "--from",
        saved,
        "--data",
        b.d.pathOf("master"),
        "--deployment-id",
        "77",
        "--ports",
        "7400",
      ],
      /the backup has only some shards/,
    ],
    [["backup", "create", "--shard", "nobody", "--to", saved], /shard "nobody" is unknown/],
    [["backup", "create", "--shard", "acme", "--keep", "1", "--to", saved], /keep has no effect/],
  ];
  for (const [args, message] of refusals) assert.match(await tenants.fails(...args), message);
  assert.equal((await masters.shards()).length, 2, "a refusal creates nothing");

  assert.match(await b.ok(...replace, "--yes"), new RegExp(`kept as acme.replaced-${old}`));
  const restored = await masters.shardId("acme");
  assert.deepEqual([await b.d.get(restored, "plan"), await b.d.get(other, "plan")], ["good", "own"]);
  await assert.rejects(b.d.put(old, "plan", "late"), SEALED);
  await assert.rejects(b.d.get(old, "plan"), SEALED);
  assert.match(await b.ok("shard", "list"), /acme\.replaced-\d+ .*sealed: shard acme was restored/);
  assert.equal(await masters.createShard({ app: "kv", name: "acme", key: "acme", voters: 1 }), restored);
  const again = masters.createShard({ app: "kv", name: "acme", key: "acme", voters: 1, access: "none" });
  await assert.rejects(again, codeIs("DL_ERR_SHARD_EXISTS", /has access read-write, not access none: .*changeShard/));
  assert.match(await b.ok("events", "--shard", "acme"), /shard\.created.*replacement\.begun.*replacement\.switched/s);
  assert.doesNotMatch(await b.ok("events", "--shard", "acme"), /globex/);
  assert.match(await b.ok("shard", "change", "acme", "--max-bytes", "1GB"), /shard acme gets maxBytes 1.0 GB/);
  await eventually("the restored shard runs whileLeader", () => runs.some(({ shardId }) => shardId === restored));
  const running = runs.filter(({ signal }) => !signal.aborted).map(({ shardId }) => shardId);
  assert.deepEqual(running, [other, restored]);

  await b.d.put(restored, "plan", "newer");
  assert.match(await tenants.fails(...replace, "--yes"), /already restored from this backup/);

  // The sealed data can come back, here from its export.
  const exported = b.d.pathOf("export");
  await b.ok("shard", "export", `acme.replaced-${old}`, "--to", exported);
  await b.ok("backup", "verify", exported);
  const fromExport = ["restore", "--from", exported, "--replace", "--yes"];
  assert.match(await tenants.fails(...fromExport, "--shard", "globex"), /the export is of shard \d+, but shard globex/);
  await b.ok(...fromExport, "--as", "acme");
  assert.equal(await b.d.get(await masters.shardId("acme"), "plan"), "bad");
});

test("a keyspace is replaced although other tenants have its temporary names, and keeps its signup and events", async (t) => {
  const tenants = await Tenants.open(t, 1);
  const { b, masters } = tenants;
  const signUp = (name: string) => masters.createKeyspace(name, { app: "kv", shards: 1, voters: 1, maxBytes: "20MB" });
  await eventually("a keyspace", () => signUp("acme"));
  const old = (await masters.waitForKeyspace("acme")).shards[0]?.shardId;
  const others = ["acme.restoring", `acme.replaced-${old}`];
  for (const name of others) await signUp(name);
  await masters.changeKeyspace("acme", { maxBytes: "20MB", reason: "unpaid invoice" });
  const { directory } = await masters.backup({ to: b.d.pathOf("backups"), keyspace: "acme" });
  assert.deepEqual(
    filesMatching(directory, /acme\.re|invoice/),
    [],
    "it has no other tenants, and no operator's notes",
  );
  const { oldName } = await masters.backups.restore({ from: directory, keyspace: "acme", replace: true });
  assert.equal(oldName, `acme.replaced-${old}_`);
  assert.match((await masters.detailed.deleteKeyspace(oldName, { dryRun: true })).plan.join(), /add --shards/);
  await masters.deleteKeyspace(oldName, { deleteShards: true });
  assert.deepEqual((await masters.keyspaces()).map(({ name }) => name).sort(), ["acme", ...others].sort());

  await signUp("acme");
  await masters.changeKeyspace("acme", { maxBytes: "50MB" });
  await assert.rejects(signUp("acme"), codeIs("DL_ERR_KEYSPACE_EXISTS", /50 MB, not maxBytes 20 MB: .*changeKeyspace/));
  await assert.rejects(masters.changeKeyspace("acme", {}), /nonVoters, witnesses, place, shards, maxBytes/);
  const moved = masters.changeKeyspace("acme", { place: ["member=1;pool=acme"] });
  await assert.rejects(moved, codeIs("DL_ERR_UNSAFE", /1 without pool=acme/));

  const events = await b.ok("events", "--keyspace", "acme");
  assert.match(events, /keyspace\.created.*shard\.created.*replacement\.switched.*keyspace\.changed/s);
  assert.doesNotMatch(events, /keyspace acme\.restoring/);
  assert.match(await tenants.fails("events", "--keyspace", "acm"), /DL_ERR_KEYSPACE_NOT_FOUND/);
});
