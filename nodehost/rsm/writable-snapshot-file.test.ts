/**
 * A snapshot file is synced while it is written: limited unsynced bytes, one sync at a time, and a failed sync is never
 * reported as success.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { FileHandle, Files } from "../../shared/files/port.js";
import { WritableSnapshotFile } from "./writable-snapshot-file.js";

const CHUNK = new Uint8Array(256 * 1024);

/** A file whose syncs the test completes by hand. */
class HandFile {
  written = 0;
  readonly syncs: { resolve: () => void; reject: (error: Error) => void }[] = [];
  closed = false;

  readonly files: Files = {
    open: () => Promise.resolve(this.#handle),
    makeDirectory: () => Promise.resolve(),
    list: () => Promise.resolve([]),
    exists: () => Promise.resolve(false),
    rename: () => Promise.resolve(),
    remove: () => Promise.resolve(),
    syncDirectory: () => Promise.resolve(),
    freeBytes: () => Promise.resolve(0),
  };

  readonly #handle: FileHandle = {
    read: () => Promise.resolve(0),
    write: (bytes) => {
      this.written += bytes.length;
      return Promise.resolve();
    },
    sync: () => new Promise<void>((resolve, reject) => this.syncs.push({ resolve, reject })),
    truncate: () => Promise.resolve(),
    size: () => Promise.resolve(this.written),
    close: () => {
      this.closed = true;
      return Promise.resolve();
    },
  };
}

function settle(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}

test("writing continues during one sync, up to 2 MiB of unsynced data", async () => {
  const disk = new HandFile();
  const file = await WritableSnapshotFile.create(disk.files, "f");
  for (let i = 0; i < 7; i++) await file.append(CHUNK);
  assert.equal(disk.syncs.length, 1, "one sync at a time");
  let taken = false;
  const eighth = file.append(CHUNK).then(() => {
    taken = true;
  });
  await settle();
  assert.equal(taken, false, "2 MiB are in the page cache");
  disk.syncs[0]?.resolve();
  await eighth;
  const synced = file.sync();
  await settle();
  assert.equal(disk.syncs.length, 2, "what came during the first sync");
  disk.syncs[1]?.resolve();
  await synced;
});

test("a failed background sync fails later writes, and closing waits for a sync", async () => {
  const disk = new HandFile();
  const file = await WritableSnapshotFile.create(disk.files, "f");
  await file.append(CHUNK);
  const closing = file.close();
  await settle();
  assert.equal(disk.closed, false);
  disk.syncs[0]?.reject(new Error("EIO"));
  await closing;
  assert.equal(disk.closed, true);
  await assert.rejects(file.append(CHUNK), /EIO/);
  await assert.rejects(file.sync(), /EIO/);
});
