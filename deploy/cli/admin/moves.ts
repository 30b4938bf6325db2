/** `drumline shard move` and `shard lead`: move one replica, or the leadership of a shard, to a named host. */
import { OpError } from "../../../shared/errors.js";
import type { Call } from "../common/call.js";
import { UNTIL_DONE } from "../common/output.js";
import { type OrderFlags, orderOf, tell } from "./orders.js";
import { waitForOperation } from "./show.js";

export interface MoveFlags extends OrderFlags {
  readonly from: string;
  readonly to: string;
}

/** With --wait the exit code is 1 unless the move was done. */
export async function moveReplica(
  { output, admin }: Call,
  word: string,
  flags: MoveFlags,
): Promise<number | undefined> {
  const dryRun = flags.dryRun === true;
  const options = { from: flags.from, to: flags.to, force: flags.force === true, ...orderOf(flags) };
  const { shardId, replicaId, operationId, plan } = await admin.detailed.moveReplica(word, options);
  await tell(output, { shardId, replicaId, operationId, dryRun, plan });
  if (dryRun || operationId === 0) return undefined;
  if (flags.wait === true) return await waitForOperation(output, admin, String(operationId));
  output.note(`drumline op wait ${operationId} waits for its end`);
  return undefined;
}

export interface LeadFlags extends OrderFlags {
  readonly on: string;
}

/** Waits until the replica leads, for --timeout at most. */
export async function moveLeader({ output, admin, timeoutMs }: Call, word: string, flags: LeadFlags): Promise<void> {
  const endMs = performance.now() + timeoutMs;
  const { plan, ...moved } = await admin.detailed.moveLeader(word, flags.on, {
    ...orderOf(flags),
    ...UNTIL_DONE,
    onProgress({ shardId, replicaId }) {
      const what = `replica ${replicaId} does not lead yet; drumline plan --shard ${shardId} says why`;
      if (performance.now() > endMs) throw new OpError("DL_ERR_TIMEOUT", what);
    },
  });
  await tell(output, { ...moved, dryRun: flags.dryRun === true, plan });
}
