/**
 * Failed commits of LMDB: a full disk is recognized by every error that the system reports for it, and no rejected
 * promise stays unhandled.
 */
import assert from "node:assert/strict";
import { constants } from "node:os";
import { test } from "node:test";
import { tempDir } from "../../test/kit/temp.js";
import { commitLmdb } from "./commit.js";

/** Rejects like lmdb 3.5: the reason is in a second promise, which rejects a moment later. */
function failing(number: number, message: string): () => Promise<never> {
  return () => {
    const reason = new Promise((_resolve, reject) => {
      setImmediate(() => reject(Object.assign(new Error(message), { code: number })));
    });
    const error = new Error("Commit failed (see commitError for details)");
    return Promise.reject(Object.assign(error, { commitError: reason }));
  };
}

test("a full disk and an exhausted quota are DL_ERR_DISK_FULL by their number, with any text", async () => {
  const directory = await tempDir();
  const { ENOSPC, EDQUOT } = constants.errno;
  for (const [number, message] of [
    [ENOSPC, "No space left on device: Attempting to write page"],
    [EDQUOT, "Disk quota exceeded"],
    [EDQUOT, "Disc quota exceeded"],
  ] as const) {
    await assert.rejects(commitLmdb(directory, failing(number, message)), { code: "DL_ERR_DISK_FULL" }, message);
  }
});

test("other failures are reported with their reason, also EIO on a disk with space", async () => {
  const directory = await tempDir();
  const broken = commitLmdb(directory, failing(constants.errno.EIO, "Input/output error"));
  await assert.rejects(broken, { code: constants.errno.EIO, message: "Input/output error" });
  const other = commitLmdb(directory, () => Promise.reject(new Error("Database is closed")));
  await assert.rejects(other, { message: "Database is closed" });
});
