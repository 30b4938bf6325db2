/**
 * Sends planned leader transfers to the API port of a host that does not receive requests over NATS
 * (master/plan/repair/cut-off-leaders.ts). These requests need no protection against a former leading master: a late
 * transfer only costs the time of an election, and changes no membership.
 */
import type { ClientAccess } from "../../shared/access/index.js";
import { createCallTimeLimits } from "../../shared/client/hosts/call-sender.js";
import { HostClient } from "../../shared/client/index.js";
import { ASK_MS } from "../../shared/client/port.js";
import type { Env } from "../../shared/env/env.js";
import { errorText } from "../../shared/errors.js";
import type { HostId, ReplicaId, ShardId } from "../../shared/types/ids.js";
import { NODE_HOST_SERVICE } from "../../shared/wire/index.js";
import type { HostRecord } from "../db/index.js";
import type { Plan, PlanView } from "../plan/index.js";

/** A request that the replica `replicaId` become the leader of its shard. */
export interface LeaderTransfer {
  readonly shardId: ShardId;
  readonly replicaId: ReplicaId;
}

/**
 * A function that asks a host to transfer leaderships. Its promise must settle within `ASK_MS`, and rejects if a
 * transfer has failed.
 */
export type LeaderTransferSender = (host: HostRecord, transfers: readonly LeaderTransfer[]) => Promise<unknown>;

/** Sends planned leader transfers to the API port of hosts that do not receive requests over NATS. */
export class TransferFallback {
  readonly #env: Pick<Env, "now" | "logger">;
  readonly #transfer: LeaderTransferSender;
  readonly #askedMs = new Map<HostId, number>();

  constructor(env: Pick<Env, "now" | "logger">, transfer: LeaderTransferSender) {
    this.#env = env;
    this.#transfer = transfer;
  }

  /** Sends the transfers that the plan asks for. The leading master must call this after each plan. */
  send(view: PlanView | undefined, plan: Plan | undefined): void {
    if (view === undefined || plan === undefined) return;
    const { now, logger } = this.#env;
    // Wait between two requests to the same host, so that its reports can show the effect of the first request.
    const pauseMs = ASK_MS + view.config.timing.reportIntervalMs;
    for (const [hostId, atMs] of this.#askedMs) if (now() - atMs >= pauseMs) this.#askedMs.delete(hostId);
    const byHost = new Map<HostId, LeaderTransfer[]>();
    for (const { shardId, apiTransfer } of plan.shards) {
      if (apiTransfer === undefined || this.#askedMs.has(apiTransfer.hostId)) continue;
      const transfers = byHost.getOrInsert(apiTransfer.hostId, []);
      if (transfers.length < view.config.transfersMax) transfers.push({ shardId, replicaId: apiTransfer.replicaId });
    }
    for (const [hostId, transfers] of byHost) {
      const host = view.db.hosts.get(hostId);
      if (host === undefined) continue;
      this.#askedMs.set(hostId, now());
      logger.warn(
        { hostId, shards: transfers.length },
        "a host gets no requests over NATS, so leaders are moved off it",
      );
      this.#transfer(host, transfers).catch((error: unknown) => {
        logger.warn({ hostId, error: errorText(error) }, "a leader could not be moved on the API port of its host");
      });
    }
  }
}

/** Returns a function that requests leader transfers by calling the host's API port. */
export function createApiLeaderTransferSender(access: ClientAccess): LeaderTransferSender {
  return async ({ apiAddress }, transfers) => {
    const client = new HostClient(apiAddress, access);
    const calls = transfers.map(({ shardId, replicaId: targetReplicaId }) => {
      const request = { shardId, targetReplicaId, timeoutMs: ASK_MS, isPlanned: true };
      return client.link.call(NODE_HOST_SERVICE.requestLeaderTransfer, request, createCallTimeLimits(ASK_MS));
    });
    await Promise.allSettled(calls);
    client.close();
    return await Promise.all(calls);
  };
}
