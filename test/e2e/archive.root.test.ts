import assert from "node:assert/strict";
import { symlinkSync } from "node:fs";
import { test } from "node:test";
import { exportOf, marksOf, readerOf } from "../kit/archives.js";
import { noSmallDisk, SmallDisk } from "../kit/small-disk.js";
import { accounts, Bank, Depositors } from "./kit-archive.js";

test("an archiver exits on a full disk, keeps its marks, and continues its base after a restart", {
  skip: noSmallDisk,
}, async (t) => {
  const [disk, bank] = [await SmallDisk.mount(t, "tmpfs", 32), await Bank.create(t)];
  symlinkSync(disk.path, bank.archive);
  await bank.serve();
  const client = await bank.connect();
  await client.import(accounts(500));
  const depositors = new Depositors(t, client, 500, 8);
  const first = bank.archiver();
  await bank.nextMark(first);
  disk.fill(300_000);
  for (const start of [() => first, () => bank.archiver()]) {
    const archiver = start();
    assert.equal(await archiver.exited, 70, archiver.output);
    assert.match(archiver.output, /ENOSPC.*free some space/);
    const { objects, mark } = exportOf(bank.archive, {});
    depositors.check(objects, mark);
  }
  disk.free();
  await bank.nextMark(bank.archiver());
  await depositors.stop();
  assert.equal(readerOf(bank.archive).bases.length, 1);
  for (const mark of marksOf(bank.archive)) depositors.check(exportOf(bank.archive, { at: mark.to }).objects, mark);
});
