/** Operator commands that move one replica, or the leadership of a shard, to a named host. */
import { OpError } from "../../shared/errors.js";
import type { HostId, ShardId } from "../../shared/types/ids.js";
import { orderLeader, orderMove } from "../plan/index.js";
import { type Audit, auditText } from "./audit.js";
import type { OrderContext } from "./host-orders.js";

interface MoveRequest extends Audit {
  readonly shardId: ShardId;
  readonly fromHostId: HostId;
  readonly toHostId: HostId;
  readonly dryRun: boolean;
  readonly force: boolean;
}

/** Rejects with the errors of `orderMove`, and with DL_ERR_UNSAFE if the placement gets worse, unless forced. */
export async function moveReplica({ master, view }: OrderContext, request: MoveRequest) {
  const { shardId, fromHostId: from, toHostId: to, dryRun, force } = request;
  const ordered = orderMove(view, { shardId, from, to, why: auditText(request) });
  const { replicaId, command, lines, against } = ordered;
  if (against !== "" && !force && !dryRun) throw new OpError("DL_ERR_UNSAFE", against);
  const plan =
    against === "" ? [...lines] : [...lines, `${force ? "forced despite this risk" : "refused"}: ${against}`];
  if (dryRun || command === undefined) return { operationId: ordered.operationId, replicaId, plan };
  const operationId = await master.store.commit(command);
  master.loop.poke();
  return { operationId, replicaId, plan };
}

interface LeaderRequest extends Audit {
  readonly shardId: ShardId;
  readonly hostId: HostId;
  readonly dryRun: boolean;
}

/**
 * Resolves when the command is accepted, without waiting for the transfer. Rejects with the errors of `orderLeader`.
 */
export async function moveLeader({ env, master, view }: OrderContext, request: LeaderRequest) {
  const { shardId, hostId, dryRun } = request;
  const why = auditText(request);
  const { replicaId, leads, lines } = orderLeader(view, shardId, hostId);
  if (!leads && !dryRun) {
    const text = `moving the leader to replica ${replicaId} on ${hostId}: ${why}`;
    const event = { kind: "appendEvent", severity: "info", event: "shard.leader" } as const;
    await master.store.commit({ ...event, subject: `shard:${shardId}`, text, atMs: env.wallClockMs() });
    master.loop.orderLeader(shardId, replicaId);
  }
  return { replicaId, leads, plan: [...lines] };
}
