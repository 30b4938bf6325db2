/** Tests how much of the transfer limits a shard uses. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { DEFAULT_MASTER_LIMITS } from "../../db/index.js";
import { shardRepairWeight } from "./transfer-weight.js";
import type { PlanView } from "./types.js";

test("a tiny shard with a long log weighs as much as its log", () => {
  const weight = (logBytes: number): number => {
    const reports = { lastLeaderOf: () => ({ info: { load: { sizeBytes: 1_000, logBytes } } }) };
    return shardRepairWeight({ db: { limits: DEFAULT_MASTER_LIMITS }, reports } as unknown as PlanView, 1);
  };
  assert.deepEqual([weight(0), weight(8 * 2 ** 20), weight(64 * 2 ** 20)], [1 / 32, 1 / 4, 1]);
});
