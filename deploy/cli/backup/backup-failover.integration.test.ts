/** Tests backups, their retention and their status when each master has its own `backupDir`, and leadership moves. */
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { type TestContext, test } from "node:test";
import { ScheduledJobRunner } from "../../../master/loop/index.js";
import type { DetailedStatus, ListedBackup } from "../../../shared/client/index.js";
import { BackedUp } from "../../../test/kit/backups.js";
import { eventually } from "../../../test/kit/wait.js";

async function open(t: TestContext) {
  const b = await BackedUp.open(t, { shards: 1, hasBackupDirs: true });
  const json = async (...args: string[]) => JSON.parse(await b.ok(...args, "--json"));
  const leader = async () => b.d.masters.get(await b.d.leaderId())?.master ?? assert.fail();
  const status = async () => ((await json("status")) as DetailedStatus).backup ?? assert.fail();
  return { b, json, leader, status };
}

test("list, verify, retention and status cover the backups of all masters", async (t) => {
  const { b, json, status } = await open(t);
  assert.match(await b.ok("status"), /^backups +none is recorded; none is scheduled/m);
  const first = await json("backup", "create");
  const former = await b.d.leaderId();
  await b.d.closeMaster(former);
  const next = await b.d.leaderId();
  assert.match(
    await b.ok("status"),
    new RegExp(`^backups +complete .* ago \\(${first.id} on master ${former}\\)`, "m"),
  );
  const second = await json("backup", "create", "--keep", "1");
  assert.deepEqual(second.pruned, [], "a master that is down keeps its backups");
  const unknown = new RegExp(`the backups of master ${former} are not known`);
  assert.match((await b.run("backup", "list")).err, unknown);
  assert.match((await b.run("backup", "verify", first.id)).err, unknown);

  const back = await b.d.openMaster(former);
  const listed = async (): Promise<unknown[]> =>
    (await json("backup", "list")).backups.map(({ id, state, masterId }: ListedBackup) => [id, state, masterId]);
  await eventually("it is asked again", async () => (await listed()).length === 2);
  assert.deepEqual(await listed(), [
    [first.id, "complete", former],
    [second.id, "complete", next],
  ]);
  await b.ok("backup", "verify", first.id);
  const { endedAtMs } = (await status()).lastComplete ?? assert.fail();
  await eventually("its metric is that of the others", () => back.backups.endedAtMs.complete === endedAtMs);
  assert.deepEqual((await json("backup", "create", "--keep", "3")).pruned, []);
  assert.deepEqual((await json("backup", "create", "--keep", "3")).pruned, [first.id]);
  assert.equal(existsSync(first.directory), false);
});

test("the next leader waits for a running backup, and repeats one whose master has died", async (t) => {
  const { b, leader, status } = await open(t);
  const host = b.hosts[0] ?? assert.fail();
  let release = (): void => {};
  const gate = new Promise<void>((resolve) => (release = resolve));
  t.after(release);
  const streamExport = host.streamExport.bind(host);
  t.mock.method(host, "streamExport", async function* (shardId: number) {
    await gate;
    yield* streamExport(shardId);
  });
  const first = await leader();
  // The last scheduled backup was years ago.
  await first.store.commit({ kind: "setBackupSchedule", schedule: { doneUntilMs: 1, isBegun: false } });
  for (const [id, { master }] of b.d.masters) {
    const backup = { expression: "0 0 29 2 *", directory: b.d.pathOf(`m${id}-backups`), keep: 7, mastersOnly: false };
    const schedules = new ScheduledJobRunner(master.options.env, master, {
      backup,
      balance: undefined,
      scrub: undefined,
    });
    t.after(() => schedules.close());
  }
  const id = await eventually("it runs", async () => (await status()).runningId || undefined);
  const other = [...b.d.masters.values()].find(({ master }) => master !== first)?.master ?? assert.fail();
  const asked = t.mock.method(other.peers, "ask");
  await eventually("the next leader has asked the former one twice", () => {
    if (first.store.leadership().leading) first.store.host.requestLeaderTransfer(0, other.replicaId);
    return asked.mock.callCount() >= 2;
  });
  assert.deepEqual([(await status()).runningId, other.backups.running], [id, undefined]);

  // Like a process that is killed, it records nothing more.
  t.mock.method(first.store, "commit", () => Promise.reject(new Error("killed")));
  await b.d.closeMaster(first.replicaId);
  await eventually("another one runs", async () => !["", id].includes((await status()).runningId));
  const { last, needsAttention, text } = await status();
  assert.deepEqual([last?.id, needsAttention], [id, true]);
  assert.match(text, /^failed .* ago \(interrupted: master \d has stopped.*; no complete one; one has been running/);
  release();
  await eventually("it has ended", async () => {
    const { runningId, dueAtMs } = await status();
    return runningId === "" && dueAtMs > Date.now();
  });
  assert.match((await status()).text, /^complete .*; next in /);
  assert.equal((await status()).needsAttention, false);
});
