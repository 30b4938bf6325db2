/** Tests backups that fail partway, and stored ones that are damaged or incomplete. */
import assert from "node:assert/strict";
import { cpSync, mkdirSync, readdirSync, readFileSync, rmSync, statSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { OpError } from "../../../nodehost/index.js";
import { MasterClient } from "../../../shared/client/index.js";
import { MASTER_SERVICE } from "../../../shared/wire/index.js";
import { account, BackedUp, runCaptured } from "../../../test/kit/backups.js";
import { eventually, HANG_MS } from "../../../test/kit/wait.js";

function flip(file: string): void {
  const bytes = readFileSync(file);
  writeFileSync(file, bytes.with(-40, (bytes.at(-40) ?? 0) ^ 1));
}

test("a damaged or incomplete backup is rejected with an error that names the file, and nothing is created", async (t) => {
  const b = await BackedUp.open(t, { shards: 2 });
  const main = await b.connect();
  const credit = () => Promise.all(["a", "b", "c", "d", "e", "f"].map((key) => account(main, key).credit(1)));
  await credit();
  const older = await b.download("older");
  await credit();
  const whole = await b.download("whole");
  assert.equal(statSync(whole).mode & 0o77, 0);
  const failed = (text: string): string =>
    text.replace('"failed": 0', '"failed": 1').replace(/"error": ""(?!.*"error")/s, '"error": "no quorum"');
  const harms: readonly (readonly [string, (file: string) => void, RegExp])[] = [
    ["shard-2/snapshot.dls", flip, /shard-2\/snapshot.dls at offset \d+: checksum/],
    ["shard-0/snapshot.dls", flip, /shard-0\/snapshot.dls at offset \d+: checksum/],
    ["shard-2/snapshot.dls", (file) => truncateSync(file, statSync(file).size - 1), /shard-2\/snapshot.dls .* ends/],
    ["shard-2/snapshot.dls", (file) => writeFileSync(file, "x", { flag: "a" }), /shard-2\/snapshot.dls .* after/],
    ["shard-1/snapshot.dls", rmSync, /shard-1\/snapshot.dls is missing/],
    ["shard-1", (file) => rmSync(file, { recursive: true }), /shard-1\/export.json is missing/],
    ["shard-1/export.json", (file) => writeFileSync(file, "{"), /shard-1\/export.json is not readable/],
    [
      "shard-2",
      (file) => cpSync(join(older, "shard-2"), file, { recursive: true }),
      /shard-2\S+ belongs to another backup/,
    ],
    ["shard-2/snapshot.dls", (file) => cpSync(join(whole, "shard-1/snapshot.dls"), file), /shardId is 1, but 2/],
    [
      "backup.json",
      (file) => writeFileSync(file, failed(readFileSync(file, "utf8"))),
      /not complete for shard 2: no quorum/,
    ],
    ["backup.json", rmSync, /backup.json is missing/],
  ];
  const from = b.d.pathOf("harmed");
  const restore = ["restore", "--from", from, "--keyspace", "main", "--as", "copy"];
  for (const [file, harm, named] of harms) {
    rmSync(from, { recursive: true, force: true });
    cpSync(whole, from, { recursive: true });
    harm(join(from, file));
    for (const args of [["backup", "verify", from], restore, ["object", "export", "main", "--from", from]]) {
      const { code, out, err } = await b.run(...args);
      assert.deepEqual([code, /DL_ERR_BACKUP_DAMAGED/.test(err), out.includes("balance")], [1, true, false], err);
      assert.match(err, named);
    }
  }
  assert.equal((await b.d.call(MASTER_SERVICE.listShards, {})).shards.length, 2);
  const { backups } = JSON.parse((await runCaptured("backup", "list", b.d.pathOf(""), "--json")).out);
  assert.deepEqual(
    backups.map((one: { state: string }) => one.state),
    ["complete", "complete", "interrupted"],
  );
  assert.match((await b.run("backup", "verify", b.d.pathOf(""))).err, /is a directory of backups: name one/);
  assert.match((await b.run("backup", "verify", b.d.pathOf("none"))).err, /none is not found on this machine/);
  await b.ok(...restore, "--force");
  assert.equal((await account(await b.connect("copy"), "a").state()).balance, 2);

  assert.match((await b.run("backup", "create", "--download", whole)).err, /DL_ERR_FILE_EXISTS/);
  assert.match(
    (await b.run("backup", "create", "--download", join(whole, "backup.json", "x"))).err,
    /cannot be written/,
  );
  mkdirSync(b.d.pathOf("empty"));
  await b.ok("master", "backup", "--download", b.d.pathOf("empty"), "--masters-only");
  assert.deepEqual(readdirSync(b.d.pathOf("empty")), ["backup.json", "shard-0"]);
  assert.match((await b.run(...restore.with(2, b.d.pathOf("empty")))).err, /has only shard 0/);
});

test("a host that dies between pin and write costs a second cut, not the backup", async (t) => {
  const b = await BackedUp.open(t, { hosts: 3, shards: 2 });
  const main = await b.connect();
  await account(main, "a").pay("b", 1);
  let onWrite: ((i: number) => Promise<void>) | undefined;
  for (const [i, host] of b.d.hosts) {
    const pinState = host.pinState.bind(host);
    t.mock.method(host, "pinState", async (...args: Parameters<typeof pinState>) => {
      const pin = await pinState(...args);
      const meet = async (): Promise<void> => {
        const fate = onWrite;
        onWrite = undefined;
        await fate?.(i);
      };
      async function* stream() {
        for await (const part of pin.stream()) {
          yield part;
          if (part.data.length > 0) await meet();
        }
      }
      return { ...pin, stream };
    });
  }
  const consistentIn = (directory: string) =>
    JSON.parse(readFileSync(join(directory, "backup.json"), "utf8")).consistent;
  onWrite = () => Promise.reject(new OpError("DL_ERR_CLOSED"));
  const { directory } = JSON.parse(await b.ok("master", "backup", "--to", b.d.pathOf("shared"), "--json"));
  assert.deepEqual([onWrite, consistentIn(directory)], [undefined, ["main"]]);
  let closed: Promise<void> | undefined;
  onWrite = (i) => {
    closed = b.d.closeHost(i);
    return Promise.reject(new OpError("DL_ERR_CLOSED"));
  };
  const downloaded = await b.download();
  await closed;
  assert.deepEqual([b.hosts.length, consistentIn(downloaded)], [2, ["main"]]);
  await b.ok("backup", "verify", downloaded);
});

test("a backup shows its progress through any master, and an abandoned download is ended", async (t) => {
  const b = await BackedUp.open(t, { shards: 1 });
  const leaderId = await b.d.leaderId();
  const [, follower] = [...b.d.masters].find(([id]) => id !== leaderId) ?? assert.fail();
  const admin = new MasterClient(follower.api.address, {}, { timeoutMs: HANG_MS });
  t.after(() => admin.close());
  const host = b.hosts[0] ?? assert.fail();
  const streamExport = host.streamExport.bind(host);
  let open = (): void => {};
  const gate = new Promise<void>((resolve) => (open = resolve));
  t.mock.method(host, "streamExport", async function* (shardId: number) {
    await gate;
    yield* streamExport(shardId);
  });
  const { id } = await admin.backups.begin({ to: b.d.pathOf("shared") });
  await eventually("shard 0 is saved", async () => (await admin.backups.get(id)).done === 1);
  assert.deepEqual(
    (await admin.backups.list()).map(({ state, saved, shards }) => [state, saved, shards]),
    [["running", 1, 2]],
  );
  // This is also what a master that dies now leaves behind.
  assert.match((await runCaptured("backup", "list", b.d.pathOf("shared"))).out, /interrupted +1 of 2 /);
  const ended = await admin.backups.wait(id, { onProgress: open });
  assert.deepEqual([ended.running, ended.failed, ended.done], [false, 0, 2]);

  for await (const { data } of admin.backups.download(false)) if (data.length > 0) break;
  await eventually("it has ended", async () => (await admin.backups.list()).every(({ state }) => state !== "running"));
  let manifest = "";
  for await (const part of admin.backups.download(false)) manifest += part.manifest;
  assert.equal(JSON.parse(manifest).failed, 0);
  await assert.rejects(admin.backups.read(b.d.pathOf("h0/host.json"), 0), { code: "DL_ERR_INVALID_ARGUMENT" });
});
