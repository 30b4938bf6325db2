/** The system's errors for a full disk reach the caller with a code that identifies them. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { noSmallDisk, SmallDisk } from "../../test/kit/small-disk.js";
import { HANG_MS } from "../../test/kit/wait.js";
import { createRealFiles } from "./real-files.js";

test("a directory for which a full disk has no space is refused with ENOSPC", {
  skip: noSmallDisk,
  timeout: HANG_MS,
}, async (t) => {
  const disk = await SmallDisk.mount(t, "ext4", 8);
  const files = createRealFiles();
  disk.fill();
  for (const path of ["a", "a/b/c"]) {
    await assert.rejects(files.makeDirectory(join(disk.path, path)), { code: "ENOSPC" }, path);
  }
  disk.free();
  await files.makeDirectory(join(disk.path, "a/b/c"));
  assert.ok(await files.exists(join(disk.path, "a/b/c")));
});
