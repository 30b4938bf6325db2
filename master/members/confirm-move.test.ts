/** Tests which lineages the move of the only master confirms. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { createRealEnv } from "../../shared/env/real-env.js";
import { fresh } from "../../test/kit/db/db-fixtures.js";
import { applyMasterCommand, type MasterCommand } from "../db/index.js";
import { confirmMasterAddressMove, type MasterAddressMove } from "./confirm-move.js";

async function confirmedAfter(confirmed: number, move: MasterAddressMove): Promise<number> {
  const state = fresh();
  const commit = async (command: MasterCommand): Promise<number> => applyMasterCommand(state, command).id;
  // The replica learns of the earlier confirmation only when it catches up.
  const catchUp = async (): Promise<void> => {
    await commit({ kind: "confirmLineage", lineage: confirmed, reason: "", atMs: 1 });
  };
  await confirmMasterAddressMove(
    { view: () => state.view(), catchUp, commit, raftAddress: "a:7400" },
    createRealEnv(),
    move,
  );
  return state.confirmedLineage;
}

test("a move confirms itself, but not a recovery that nobody has reviewed", async () => {
  assert.equal(await confirmedAfter(0, { lineageBefore: 0, lineage: 2 }), 2);
  assert.equal(await confirmedAfter(1, { lineageBefore: 1, lineage: 2 }), 2);
  assert.equal(await confirmedAfter(0, { lineageBefore: 1, lineage: 2 }), 0);
});
