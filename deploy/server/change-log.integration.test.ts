/** The change log of a deployment in one process: its option and flags, and cursors across restarts and restores. */
import assert from "node:assert/strict";
import { cp } from "node:fs/promises";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { HostClient } from "../../shared/client/hosts/host-client.js";
import { silentLogger } from "../../shared/env/env.js";
import { runCaptured } from "../../test/kit/backups.js";
import { Mirror } from "../../test/kit/mirror.js";
import { Shelf, shelfRecord } from "../../test/kit/shelves.js";
import { tempDir } from "../../test/kit/temp.js";
import { longTest } from "../../test/kit/volume.js";
import { eventually, HANG_MS } from "../../test/kit/wait.js";
import { parseChangeLogFlag, parseChangeLogSize } from "./change-log.js";
import { type OpenDeploymentOptions, open } from "./index.js";

const RESTORED = { code: "DL_ERR_CURSOR_EXPIRED", message: /restored or recovered/ };

async function opened(t: TestContext, data: string, options: Partial<OpenDeploymentOptions> = {}) {
  const drumline = await open({
    objects: [Shelf],
    data,
    shards: 2,
    timeoutMs: HANG_MS,
    logger: silentLogger,
    ...options,
  });
  t.after(() => drumline.close());
  return drumline;
}

async function run(data: string, words: string, ...more: string[]): Promise<string> {
  const { code, out, err } = await runCaptured(...words.split(" "), ...more, "--master", data);
  assert.equal(code, 0, err);
  return out;
}

const shelves = (count: number, rows: number) => Array.from({ length: count }, (_, at) => shelfRecord(`${at}`, rows));

test("a bound is a boolean, or a size within the limits", () => {
  assert.deepEqual([true, false, 1024, "1GiB", "1.5 mb"].map(parseChangeLogSize), [true, 0, 1024, 2 ** 30, 1.5e6]);
  for (const wrong of [0, 1023, 2 ** 30 + 1, "64", "64Mb", "7d", "", null, -2048, [2048]])
    assert.equal(parseChangeLogSize(wrong), undefined);
  assert.deepEqual([undefined, true, "on", "off", "2KiB"].map(parseChangeLogFlag), [undefined, true, true, 0, 2048]);
  assert.throws(() => parseChangeLogFlag("objects.ts"), { code: "DL_ERR_INVALID_ARGUMENT" });
});

test("a cursor survives a restart and a split on disk, but not a return to an older copy of the directory", async (t) => {
  const [data, older, mirror] = [await tempDir(), await tempDir(), new Mirror()];
  const first = await opened(t, data, { storage: "disk", changeLog: "64KiB" });
  await first.import(shelves(20, 3));
  const [after] = (await mirror.catchUp(first.changes())).slice(-1);
  await first.import(shelves(100, 20), { replace: true });
  await first.close();
  await cp(data, older, { recursive: true });

  const second = await opened(t, data);
  await second.import(shelves(10, 1), { replace: true });
  const [ahead] = (await new Mirror().catchUp(second.changes())).slice(-1);
  await run(data, "keyspace change main --shards 3 --wait");
  await mirror.catchUp(second.changes({ after }));
  await mirror.checkEquals(second.export());

  const third = await opened(t, older, { changeLog: true });
  assert.equal((await third.status())[0]?.changeLog?.bytesMax, 65_536, "true keeps the size");
  await assert.rejects(third.changes({ after: ahead }).next(), RESTORED);
  await third.import(shelves(100, 2), { replace: true });
  await assert.rejects(third.changes({ after: ahead }).next(), RESTORED, "the other history is now the longer one");
});

test("commands turn the log on and off, and a reader that waits learns of that and of a promoted copy", async (t) => {
  const [data, backup] = [await tempDir(), join(await tempDir(), "backup")];
  const drumline = await opened(t, data, { ports: 0 });
  const off = { code: "DL_ERR_NO_CHANGE_LOG" };
  const metrics = async () => (await fetch(`http://${drumline.addresses.http}/metrics`)).text();
  const failsWith = async (expected: object, cause: () => Promise<unknown>): Promise<void> => {
    const feed = drumline.changes();
    while ((await feed.next()).value?.caughtUp === false);
    await Promise.all([assert.rejects(feed.next(), expected), cause()]);
  };
  await run(data, "keyspace change main --change-log --dry-run");
  await assert.rejects(drumline.changes().next(), off);
  assert.doesNotMatch(await metrics(), /^drumline_object_change_log/m);
  await run(data, "keyspace change main --change-log");
  assert.match(await metrics(), /^drumline_object_change_log_seconds\{.*keyspace="main"/m);
  await run(data, "backup create --download", backup);
  await run(data, "restore --keyspace main --as copy --from", backup);
  await failsWith(RESTORED, async () => {
    await run(data, "keyspace delete main --yes");
    await run(data, "keyspace promote copy --as main --yes");
  });
  await failsWith(off, () => run(data, "keyspace change main --change-log off"));
  await run(data, "keyspace create other --app main --voters 1 --shards 1 --change-log 2MiB");
  assert.equal(JSON.parse(await run(data, "object status other --json")).shards[0].changeLog.bytesMax, 2 * 2 ** 20);
});

test("an idle reader watches each shard, and not only the shard of one key", async (t) => {
  const drumline = await opened(t, await tempDir(), { shards: 3, changeLog: true });
  const { mock } = t.mock.method(HostClient.prototype, "openWatch");
  const feed = drumline.changes();
  while ((await feed.next()).value?.caughtUp === false);
  const waiting = feed.next();
  await eventually("three watches", () => mock.callCount() >= 3);
  assert.deepEqual(mock.calls.map((call) => call.arguments[0]).sort(), [1, 2, 3]);
  await feed.return();
  assert.equal((await waiting).done, true);
});

longTest("the largest states and rows of many shards reach a reader", async (t) => {
  const drumline = await opened(t, await tempDir(), { shards: 20, changeLog: true });
  const [after] = (await new Mirror().catchUp(drumline.changes())).slice(-1);
  const value = "x".repeat(2 ** 20 - 20);
  const collections = { left: { rows: [1, 2, 3].map((key) => ({ key, value })) } };
  await drumline.import([
    ...shelves(100, 1),
    ...["a", "b"].map((key) => ({ type: "shelf", key, version: 1, state: { value }, collections })),
  ]);
  for (const options of [{ after }, {}]) {
    const mirror = new Mirror();
    await mirror.catchUp(drumline.changes(options));
    await mirror.checkEquals(drumline.export());
  }
});
