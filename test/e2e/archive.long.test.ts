/** The archive on real processes under deposits, with the commands and programs of the manual as they are printed. */

import assert from "node:assert/strict";
import { mkdirSync, rmSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { DatabaseSync } from "node:sqlite";
import { type TestContext, test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import { seededRandom } from "../../nodehost/testkit/seeded-random.js";
import { exportOf, joined, marksOf, readerOf } from "../kit/archives.js";
import { skipWithoutRclone, startBucket } from "../kit/bucket.js";
import { all } from "../kit/data-model.js";
import { saveFiles } from "../kit/project.js";
import { printed } from "../kit/recipes.js";
import { eventually } from "../kit/wait.js";
import { ARCHIVES, accounts, Bank, Depositors, GUIDE, PRINTED_TIME } from "./kit-archive.js";
import { Account } from "./kit-archive-app.js";

async function open(t: TestContext, count: number, callers: number) {
  const bank = await Bank.create(t);
  await bank.serve();
  const client = await bank.connect();
  await client.import(accounts(count));
  return { bank, client, depositors: new Depositors(t, client, count, callers) };
}

test("the 100 of 5,000 accounts that a release has corrupted are corrected, and no deposit is lost", async (t) => {
  const { bank, client, depositors } = await open(t, 5_000, 8);
  const archiver = bank.archiver();
  await bank.nextMark(archiver);
  const released = new Date().toISOString();
  await bank.serve("BadAccount");
  const spoiled = Array.from({ length: 100 }, (_, n) => `a${n * 50}`);
  await Promise.all(spoiled.map((key) => client.object(Account, key).rename("new")));
  await bank.serve();
  await bank.nextMark(archiver);

  await bank.type(printed(ARCHIVES, "--changed-after").replace(PRINTED_TIME, released));
  saveFiles(bank.dir, { "correct.mjs": printed(ARCHIVES, "isSpoiled") });
  const corrected: string[] = [];
  for (let [round, code]: [number, unknown] = [1, 1]; code !== 0; round++) {
    const command = bank.start(printed(ARCHIVES, "corrections.jsonl"));
    code = await command.exited;
    const named = [...command.output.matchAll(/^not replaced: account "(\w+)"/gm)].map(([, key]) => key);
    assert.ok(code === Math.sign(named.length) && round < 50, command.output);
    corrected.push(...[...bank.read("corrections.jsonl").keys()].filter((key) => !named.includes(key)));
    t.diagnostic(`round ${round}: ${corrected.length} corrected, ${named.length} changed meanwhile`);
  }
  await depositors.stop();
  assert.deepEqual(corrected.sort(), spoiled.sort());
  const objects = joined(await all(client.export(undefined, { force: true })));
  depositors.check(objects);
  for (const { key, state } of accounts(5_000))
    assert.equal(Object(objects.get(key)?.state).limit, Object(state).limit);
  await bank.nextMark(archiver);
  assert.deepEqual(exportOf(bank.archive, {}).objects, objects);
  t.diagnostic(
    `${depositors.acknowledged} deposits, ${bank.read("before.jsonl").size} accounts changed after the release`,
  );
});

test("every mark is right after kills, a failed write, a split and a gap, and a damaged file exports nothing", async (t) => {
  const { bank, client, depositors } = await open(t, 2_000, 8);
  const random = seededRandom(7);
  for (let kills = 0; kills < 20; kills++) {
    if (kills === 8) await bank.type("npx drumline keyspace change main --shards 6");
    if (kills === 14)
      for (const size of ["off", "4MiB"]) await bank.type(`npx drumline keyspace change main --change-log ${size}`);
    const archiver = bank.archiver();
    await eventually("the archiver has begun", () => /beginning|continuing/.test(archiver.output));
    if (kills > 3 && kills % 2 === 1) await bank.nextMark(archiver);
    await pause(random.next() ** 2 * (kills < 3 ? 200 : 4_000));
    assert.ok(archiver.running && !archiver.output.includes("damaged"), archiver.output);
    archiver.signal("SIGKILL");
    await archiver.exited;
  }
  // This cuts a write short without root. archive.root.test.ts fills a disk.
  const limited = bank.start(`ulimit -f 2000; exec ${printed(ARCHIVES, "--keep")}`);
  assert.equal(await limited.exited, 70, limited.output);
  const archiver = bank.archiver();
  await bank.nextMark(archiver);
  assert.match(await bank.type(`! ${printed(ARCHIVES, "--keep")}`), /DL_ERR_DIRECTORY_LOCKED/);
  await depositors.stop();
  archiver.signal("SIGTERM");
  assert.equal(await archiver.exited, 0);
  const [marks, { bases }] = [marksOf(bank.archive), readerOf(bank.archive)];
  assert.deepEqual([bases.length, (await client.status()).length], [2, 6]);
  for (const mark of marks) depositors.check(exportOf(bank.archive, { at: mark.to }).objects, mark);
  t.diagnostic(`${marks.length} marks, ${depositors.acknowledged} deposits`);

  const exporting = printed(ARCHIVES, "earlier.jsonl").replace(PRINTED_TIME, "now").trim();
  for (const damage of ["truncate -s -40", "rm"]) {
    const output = await bank.type(`${damage} archive/${bases[1]}/000001.jsonl && ! ${exporting} && ! ls earlier*`);
    assert.match(output, /DL_ERR_ARCHIVE_DAMAGED.*000001.jsonl is (cut off|missing)/);
  }
});

for (const place of ["its directory", "a bucket"]) {
  const skip = place === "a bucket" && skipWithoutRclone();
  test(`after the loss of all disks, the archive in ${place} has all that its last mark promises`, {
    skip,
  }, async (t) => {
    const { bank, client, depositors } = await open(t, 1_000, 8);
    const archiver = bank.archiver();
    for (let marks = 0; marks < 4; marks++) await bank.nextMark(archiver);
    bank.server?.signal("SIGKILL");
    await bank.server?.exited;
    client.close();
    await depositors.stop();
    archiver.signal(place === "a bucket" ? "SIGTERM" : "SIGKILL");
    await archiver.exited;
    const mark = marksOf(bank.archive).at(-1);
    let rescue = printed(ARCHIVES, "rescued.jsonl").replace(PRINTED_TIME, new Date().toISOString());
    const crontab = printed(ARCHIVES, "--immutable").replace(/^(\S+ ){5}/gm, "");
    if (place === "a bucket") {
      const bucket = await startBucket(t);
      mkdirSync(join(bucket.directory, "../shop-archive"));
      bank.env["RCLONE_CONFIG"] = bucket.config;
      symlinkSync(bank.dir, join(bank.dir, "shop"));
      assert.match(await bank.type(crontab.split("\n")[1] ?? ""), /lapsed/);
      assert.equal(await bank.type(crontab), "");
      rmSync(bank.archive, { recursive: true });
    } else rescue = rescue.replace("rclone copy offsite:shop-archive", "cp -r archive");
    rmSync(join(bank.dir, "data"), { recursive: true });

    // The machine comes back empty, and its jobs run before anybody restores it.
    await bank.serve();
    await bank.nextMark(bank.archiver());
    if (place === "a bucket") await bank.type(crontab);
    assert.ok((await bank.type(rescue)).includes(`before ${mark?.from}`));
    depositors.check(joined(await all((await bank.connect()).export(undefined, { force: true }))), mark);
  });
}

test("the guide's mirror and the printed lines continue after a kill", {}, async (t) => {
  const { bank, client, depositors } = await open(t, 200, 2);
  saveFiles(bank.dir, { "mirror.mjs": printed(GUIDE, "mirror.db").replace("127.0.0.1:7501", bank.address) });
  const mirrored = (): Map<unknown, unknown> => {
    const db = new DatabaseSync(join(bank.dir, "mirror.db"), { readOnly: true });
    try {
      return new Map(
        db
          .prepare("SELECT * FROM accounts")
          .all({})
          .map(({ key, balance }) => [key, balance]),
      );
    } finally {
      db.close();
    }
  };
  const piped = new Map<string, number>();
  const pipe = async (flags: string): Promise<string> => {
    const printer = bank.start(`exec npx drumline object changes main ${flags}`);
    const text = await eventually("a mark", () => /^.*?"mark":.*?(?=\n)/s.exec(printer.output)?.[0]);
    printer.signal("SIGKILL");
    const lines = text.split("\n").map((line) => JSON.parse(line));
    for (const { key, removed, state } of lines) {
      if (removed) piped.delete(key);
      else if (state) piped.set(key, state.balance);
    }
    return lines.at(-1).cursor;
  };
  const first = bank.start("exec node mirror.mjs");
  const cursor = await pipe("");
  await eventually("the first listing", () => mirrored().size === 200);
  first.signal("SIGKILL");
  await bank.serve();
  await depositors.stop();
  await bank.type("npx drumline object remove main account a1 --yes");
  const expected = new Map(
    (await all(client.export(undefined, { force: true }))).map(({ key, state }) => [key, Object(state).balance]),
  );
  bank.start("exec node mirror.mjs");
  await pipe(`--after ${cursor}`);
  assert.deepEqual(piped, expected);
  await eventually("the mirror is right", () => isDeepStrictEqual(mirrored(), expected));
});
