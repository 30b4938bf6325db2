/**
 * Confirms the new lineage of shard 0 after the only master has moved to another address.
 *
 * Both such a move and a recovery of shard 0 raise the lineage. The masters then only observe, and change nothing,
 * until the new lineage is confirmed. After a recovery, an operator reviews the state and confirms the lineage. A move
 * loses no data, so this file confirms the lineage without a review.
 *
 * Invariant: only a rise of the lineage that the move caused is confirmed here. A recovery before or after the move
 * still needs an operator's review.
 */
import { type Env, pause } from "../../shared/env/env.js";
import { isOpError } from "../../shared/errors.js";
import type { MasterStore } from "./store.js";

const AGAIN_MS = 50;

/** The lineage of shard 0 before and after its only master has moved. */
export interface MasterAddressMove {
  readonly lineageBefore: number;
  readonly lineage: number;
}

/** Resolves when the move is confirmed, or is left to an operator. Waits for a quorum as long as it takes. */
export async function confirmMasterAddressMove(
  store: Pick<MasterStore, "view" | "catchUp" | "commit" | "raftAddress">,
  env: Pick<Env, "timers" | "wallClockMs">,
  { lineageBefore, lineage }: MasterAddressMove,
): Promise<void> {
  while (store.view().confirmedLineage < lineage) {
    try {
      await store.catchUp();
      const { confirmedLineage } = store.view();
      if (confirmedLineage < lineageBefore || confirmedLineage >= lineage) return;
      const reason = `the only master has moved to ${store.raftAddress}, to grow to several machines`;
      await store.commit({ kind: "confirmLineage", lineage, reason, atMs: env.wallClockMs() });
    } catch (error) {
      if (!isOpError(error)) throw error;
      await pause(env.timers, AGAIN_MS);
    }
  }
}
