import assert from "node:assert/strict";
import { test } from "node:test";
import type { Files } from "../../shared/files/port.js";
import { DiskSpaceMeter } from "./disk-space-meter.js";

test("a report about the log's disk also includes the data disk, which stores received snapshots", async () => {
  const [small, large] = [
    { freeBytes: 1, sizeBytes: 10 },
    { freeBytes: 500, sizeBytes: 1_000 },
  ];
  const files = { space: async (path: string) => (path === "/small" ? small : large) } as Files;
  assert.deepEqual(await new DiskSpaceMeter(files, { dataDir: "/large", walDir: "/small" }).space(), {
    ...small,
    data: large,
  });
  assert.deepEqual(await new DiskSpaceMeter(files, { dataDir: "/small", walDir: "/large" }).space(), small);
});
