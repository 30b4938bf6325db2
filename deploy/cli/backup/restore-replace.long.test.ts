/** Replacements by a program: under load, under limits, and while a process goes away at each of their steps. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { isOpError } from "../../../shared/errors.js";
import { codeIs } from "../../../test/kit/deployment.js";
import { Tenants } from "../../../test/kit/tenants.js";
import { eventually } from "../../../test/kit/wait.js";

const SEALED = codeIs("DL_ERR_SHARD_SEALED");

test("a program replaces a keyspace under load; clients and watches follow, and the old one starts no effect", async (t) => {
  const tenants = await Tenants.open(t, 1);
  const { b, masters, paid } = tenants;
  const [acme, globex] = [await tenants.keyspace("acme", 2), await tenants.keyspace("globex", 1)];
  await acme("payer").set("good");
  await acme("payer").start();
  const to = b.d.pathOf("backups");
  const { directory, entries, failed } = await masters.backup({ to, keyspace: "acme" });
  assert.deepEqual([entries.length, failed], [3, 0]);
  const { pruned } = await masters.backup({ to, keep: 1 });
  assert.deepEqual(pruned, [], "retention leaves the backup of one keyspace alone");
  await acme("payer").set("bad");
  await eventually("the bad value is paid", () => paid.includes("bad"));

  const watch = acme("payer").watch("text")[Symbol.asyncIterator]();
  assert.equal((await watch.next()).value, "bad");
  let isOver = false;
  let neighbourCount = 0;
  const load = (async () => {
    while (!isOver) {
      await acme("counter").add().catch(SEALED);
      assert.equal(await globex("counter").add(), ++neighbourCount);
    }
  })();
  const part = masters.backups.restore({ from: directory, shard: "acme-1", as: "acme", replace: true });
  await assert.rejects(part, codeIs("DL_ERR_INVALID_ARGUMENT", /only a part of a keyspace/));
  const { oldName, shards } = await masters.backups.restore({ from: directory, keyspace: "acme", replace: true });
  isOver = true;
  await load;

  const keyspace = await masters.keyspace("acme");
  assert.deepEqual(
    keyspace.shards.map(({ shardId }) => shardId),
    shards.map(({ shardId }) => shardId),
  );
  assert.equal((await masters.keyspace(oldName)).copy, "replaced");
  assert.equal(await acme("payer").text(), "good");
  assert.equal((await watch.next()).value, "good");
  await watch.return?.();
  await eventually("the restored keyspace pays", () => paid.slice(-5).every((text) => text === "good"));
  assert.match(paid.join(" "), /^(good )*(bad )+(good ?)+$/, "the two keyspaces never pay at the same time");
  assert.match(await b.ok("object", "get", oldName, "note", "payer"), /bad/);
  await assert.rejects(masters.backups.resume(oldName), codeIs("DL_ERR_INVALID_ARGUMENT", /sealed permanently/));
  await masters.deleteKeyspace(oldName, { deleteShards: true });
  assert.equal(await acme("payer").text(), "good");
});

test("backups and replacements work under every limit, and the live limits survive", async (t) => {
  const tenants = await Tenants.open(t, 1);
  const { b, masters } = tenants;
  const old = await tenants.shard("acme", "good");
  const globex = await tenants.keyspace("globex", 2);
  await globex("a").set("x".repeat(5_000));
  await b.d.put(old, "large", "x".repeat(5_000));
  const tight = { maxBytes: 1_000, maxCallsPerSecond: 1, access: "none" } as const;
  await masters.changeShard("acme", tight);
  await masters.changeKeyspace("globex", tight);
  const isDenied = (call: Promise<unknown>) =>
    call.then(
      () => false,
      (error) => error.code === "DL_ERR_ACCESS_LIMIT",
    );
  await eventually(
    "the limits apply",
    async () => (await isDenied(b.d.get(old, "plan"))) && isDenied(globex("a").text()),
  );
  const to = b.d.pathOf("backups");
  const saved = [await masters.backup({ to, shards: ["acme"] }), await masters.backup({ to, keyspace: "globex" })];
  assert.deepEqual(
    saved.map(({ failed }) => failed),
    [0, 0],
  );
  const live = { ...tight, maxCallsPerSecond: 2 };
  await masters.changeShard("acme", live);
  await masters.changeKeyspace("globex", live);
  await masters.backups.restore({ from: saved[0]?.directory ?? "", shard: "acme", replace: true });
  await masters.backups.restore({ from: saved[1]?.directory ?? "", keyspace: "globex", replace: true });
  assert.deepEqual([(await masters.shard("acme")).limits, (await masters.keyspace("globex")).limits], [live, live]);
  assert.ok(await isDenied(b.d.get(await masters.shardId("acme"), "plan")), "the new shard is never unrestricted");
  assert.ok(await isDenied(globex("a").text()));
});

for (const victim of ["caller", "master", "host"] as const) {
  for (const step of ["import", "seal", "activate"] as const) {
    test(`a replacement keeps both copies if its ${victim} goes away at the step ${step}`, async (t) => {
      // A host that returns at a new address may get no replicas for a while, so there is one to spare.
      const tenants = await Tenants.open(t, victim === "host" ? 4 : 3);
      const { b, masters } = tenants;
      const { d } = b;
      const old = await tenants.shard(step, "good");
      const { directory } = await masters.backup({ to: d.pathOf("backups"), shards: [step] });
      await d.put(old, "plan", "bad");
      const caller = new AbortController();
      let onReached = (_host: number): void => {};
      const reached = new Promise<number>((resolve) => (onReached = resolve));
      const struck = reached.then(async (i) => {
        const masterId = await d.leaderId();
        if (victim === "caller") caller.abort();
        else await (victim === "master" ? d.closeMaster(masterId) : d.closeHost(i));
        return () => (victim === "master" ? d.openMaster(masterId) : victim === "host" && tenants.openHost(i));
      });
      // The host carries out the step, but its answer is held back until the victim has gone.
      const hold = async <T>(i: number, isStep: boolean, done: Promise<T>): Promise<T> => {
        const result = await done;
        if (isStep) onReached(i);
        if (isStep && victim !== "host") await struck;
        return result;
      };
      for (const [i, host] of d.hosts) {
        const [changeSeal, importReplica] = [host.changeSeal.bind(host), host.importReplica.bind(host)];
        t.mock.method(host, "changeSeal", (...args: Parameters<typeof changeSeal>) =>
          hold(i, args[1] === step, changeSeal(...args)),
        );
        t.mock.method(host, "importReplica", (...args: Parameters<typeof importReplica>) =>
          hold(i, step === "import", importReplica(...args)),
        );
      }
      const options = { from: directory, shard: step, replace: true };
      const restoring = masters.backups.restore({ ...options, signal: caller.signal }).catch((error: unknown) => error);
      await (await struck)();
      t.mock.restoreAll();
      // Only a restore that has not reached the seal needs its caller again.
      const result = await restoring;
      if (step === "import" && isOpError(result)) await masters.backups.restore(options);
      else if (victim !== "caller") assert.ok(!(result instanceof Error), String(result));
      await eventually("the replacement ends", async () => {
        const { master } = d.masters.get(await d.leaderId()) ?? assert.fail();
        const own = [...master.store.view().replacements.values()].filter(({ name }) => name === step);
        return own.length === 1 && own[0]?.stage === "done";
      });
      assert.equal(await d.get(await masters.shardId(step), "plan"), "good");
      await assert.rejects(d.put(old, "plan", "late"), SEALED);
      await d.allHealthy();
      // If the host of the unfinished copy was away, the second restore has deleted that copy.
      await eventually("no host has data of a deleted copy", async () => {
        const { master } = d.masters.get(await d.leaderId()) ?? assert.fail();
        return master.loop.lastPlan?.shards.every(({ health }) => health !== "deleting");
      });
      const kept = await masters.backup({ to: d.pathOf("backups"), shards: [old] });
      await masters.backups.restore({ from: kept.directory, shard: old, as: `${step}-kept` });
      assert.equal(await d.get(await masters.shardId(`${step}-kept`), "plan"), "bad");
    });
  }
}

test("a shard without a quorum is not replaced, and serves again when its hosts return", async (t) => {
  const tenants = await Tenants.open(t, 3);
  const { b, masters } = tenants;
  const old = await tenants.shard("acme", "good");
  const saved = await b.download();
  await b.d.put(old, "plan", "bad");
  for (const i of [0, 1]) await b.d.closeHost(i);
  const message = await tenants.fails("restore", "--from", saved, "--shard", "acme", "--replace", "--yes");
  assert.match(message, /shard acme cannot be replaced, because shard 1 has no quorum.*drumline recover/s);
  await tenants.openHost(0);
  assert.deepEqual([await b.d.get(old, "plan"), (await masters.shards()).length], ["bad", 1]);
});

test("restore --everything brings the old data of a replacement back sealed", async (t) => {
  const first = await Tenants.open(t, 1);
  const old = await first.shard("acme", "good");
  await first.b.ok("restore", "--from", await first.b.download("before"), "--shard", "acme", "--replace", "--yes");
  const saved = await first.b.download("after");
  const { b, masters } = await Tenants.open(t, 1);
  await b.ok("restore", "--from", saved, "--everything", "--yes");
  assert.equal(await b.d.get(await masters.shardId("acme"), "plan"), "good");
  await assert.rejects(b.d.get(await masters.shardId(`acme.replaced-${old}`), "plan"), SEALED);
});
