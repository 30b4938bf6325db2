/** Operator commands for the consistency scrub (master/loop/scrub.ts). */
import type { ShardId } from "../../shared/types/ids.js";
import type { Master } from "../loop/index.js";
import { type Audit, auditText } from "./audit.js";
import type { OrderContext } from "./host-orders.js";

interface ScrubRequest extends Audit {
  readonly shardIds: readonly ShardId[];
  readonly progressOnly: boolean;
}

export function scrub({ master }: OrderContext, request: ScrubRequest) {
  if (!request.progressOnly) master.scrubber.begin(request.shardIds, auditText(request));
  return progressOf(master);
}

function progressOf(master: Master) {
  const { findings, ...progress } = master.scrubber.progress;
  return { ...progress, findings: findings.map((f) => ({ ...f, replicaIds: [...f.replicaIds] })) };
}

/** Rejects with DL_ERR_REJECTED if no replica of the shard is quarantined. */
export async function releaseQuarantine(
  { env, master, view }: OrderContext,
  request: Audit & { readonly shardId: ShardId },
): Promise<{ replicaIds: number[] }> {
  const { shardId } = request;
  const replicaIds = [...(view.db.quarantines.get(shardId)?.replicaIds ?? [])];
  const atMs = Math.floor(env.wallClockMs());
  await master.store.commit({ kind: "releaseQuarantine", shardId, reason: auditText(request), atMs });
  master.loop.poke();
  return { replicaIds };
}
