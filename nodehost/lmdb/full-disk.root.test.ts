/** LMDB on a full disk: commits fail, and the same environment works again when there is space. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { noSmallDisk, SmallDisk } from "../../test/kit/small-disk.js";
import { HANG_MS } from "../../test/kit/wait.js";
import { commitLmdb, LmdbWriter, openLmdb } from "./index.js";

const DISK_FULL = { code: "DL_ERR_DISK_FULL" };

for (const kind of ["ext4", "tmpfs"] as const) {
  test(`${kind}: commits and opening are refused while the disk is full, and work afterwards in the same environment`, {
    skip: noSmallDisk,
    timeout: HANG_MS,
  }, async (t) => {
    const disk = await SmallDisk.mount(t, kind, 30);
    const directory = join(disk.path, "one");
    const db = await openLmdb<Uint8Array, string>(directory);
    const put = (key: string, bytes: number): Promise<void> =>
      commitLmdb(directory, () => db.transaction(() => db.putSync(key, new Uint8Array(bytes))));
    await put("a", 10);
    disk.fill();
    for (let i = 0; i < 3; i++) await assert.rejects(put("b", 50_000), DISK_FULL);
    await assert.rejects(openLmdb(join(disk.path, "two")), DISK_FULL);
    // Part of the pages fits. LMDB then reports EIO.
    disk.free(800_000);
    for (let i = 0; i < 3; i++) await assert.rejects(put("b", 2_000_000), DISK_FULL);
    assert.equal(db.get("a")?.length, 10);
    disk.free();
    await put("b", 2_000_000);
    assert.equal(db.get("b")?.length, 2_000_000);
    disk.fill();
    await assert.rejects(put("c", 5_000_000), DISK_FULL);
    await db.close();
  });
}

test("few commits are attempted while a disk stays full, and freed space is used immediately", {
  skip: noSmallDisk,
}, async (t) => {
  const disk = await SmallDisk.mount(t, "tmpfs", 30);
  const db = await openLmdb<Uint8Array, string>(disk.path);
  const writer = new LmdbWriter(disk.path);
  const printed = t.mock.method(console, "error", () => {});
  const put = (): Promise<void> => writer.commit(() => db.put("a", new Uint8Array(500_000)));
  disk.fill();
  for (let i = 0; i < 100; i++) await assert.rejects(put(), DISK_FULL);
  assert.ok(printed.mock.callCount() <= 6, `lmdb has printed ${printed.mock.callCount()} errors`);
  disk.free();
  await put();
  await db.close();
});
