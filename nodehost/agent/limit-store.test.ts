/** The limits that a host keeps on its disk. */
import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import path from "node:path";
import { test } from "node:test";
import { digestOfLimits } from "../../shared/codec/limit-shares.js";
import { createRealEnv } from "../../shared/env/real-env.js";
import { createRealFiles } from "../../shared/files/real-files.js";
import type { AssignedLimits } from "../../shared/types/shard-limits.js";
import { tempDir } from "../../test/kit/temp.js";
import { LimitStore } from "./limit-store.js";

const CLOSED: AssignedLimits = { shardId: 1, limits: { access: "none" }, slots: 0 };
const SMALL: AssignedLimits = { shardId: 2, limits: { maxBytes: 5e9, maxCallsPerSecond: 3 }, slots: 1_024 };

function storeIn(dataDir: string) {
  const state = { nowMs: 0, enforced: [] as readonly AssignedLimits[] };
  const env = { ...createRealEnv(), now: () => state.nowMs };
  const enforce = (rows: readonly AssignedLimits[]) => Object.assign(state, { enforced: rows });
  return { state, store: new LimitStore({ env, files: createRealFiles(), dataDir, enforce }) };
}

test("limits outlast a restart, and a damaged file is refused", async () => {
  const dataDir = await tempDir();
  await storeIn(dataDir).store.replace([CLOSED, SMALL], 0);
  const { store, state } = storeIn(dataDir);
  await store.open();
  assert.deepEqual([state.enforced, store.digest], [[CLOSED, SMALL], digestOfLimits([SMALL, CLOSED])]);
  for (const content of ["", "damaged"]) {
    await writeFile(path.join(dataDir, "limits"), content);
    await assert.rejects(storeIn(dataDir).store.open(), { code: "DL_ERR_LOGDB_CORRUPT", message: /delete it/ });
  }
});

test("a reply to an earlier report does not remove the limits that a request has brought", async () => {
  const { store, state } = storeIn(await tempDir());
  state.nowMs = 10;
  await store.add([CLOSED]);
  await store.replace([SMALL], 5);
  assert.deepEqual(state.enforced, [CLOSED, SMALL]);
  await store.replace([SMALL], 15);
  assert.deepEqual(state.enforced, [SMALL]);
});

test("limits that cannot be stored are enforced, and the digest asks for them again", async () => {
  const { store, state } = storeIn(path.join(await tempDir(), "missing"));
  await store.replace([CLOSED], 0);
  assert.deepEqual(state.enforced, [CLOSED]);
  assert.ok(![0, digestOfLimits([CLOSED])].includes(store.digest));
});
