/**
 * Finds out whether the host of a future member is running. Every host answers an IdentityQuery, even if it has no
 * replica of the shard. An open connection would prove less, because a frozen host keeps its connections.
 */

import { HostMessageType, type IdentityQueryMessage, type IdentityRespMessage } from "../../../shared/raft/message.js";
import type { ReplicaId, Target, TimeMs } from "../../../shared/types/ids.js";
import type { ReplicaDeps } from "../ports/ports.js";
import type { IdentityCheckedReplica } from "./identity-check.js";

const RETRY_MS = 200;
const NONCE_BOUND = 2 ** 48;

/** A request to find out whether the host of a future member is running. */
export interface NewMemberHostProbe {
  readonly asker: Pick<IdentityCheckedReplica, "shardId" | "replicaId" | "raft">;
  readonly replicaId: ReplicaId;
  readonly target: Target;
  readonly deadlineMs: TimeMs;
  /** Called once with the result of the probe, unless this host closes first. */
  readonly done: (hasAnswered: boolean) => void;
}

interface OpenProbe extends NewMemberHostProbe {
  readonly query: IdentityQueryMessage;
  retryAtMs: TimeMs;
}

/** Sends queries to the hosts of future members, to find out whether these hosts are running. */
export class HostProbes {
  readonly #deps: Pick<ReplicaDeps, "env" | "transport">;
  /** The probes that are waiting for an answer, by the nonce of their query. */
  readonly #open = new Map<number, OpenProbe>();

  constructor(deps: Pick<ReplicaDeps, "env" | "transport">) {
    this.#deps = deps;
  }

  begin(probe: NewMemberHostProbe): void {
    const { env } = this.#deps;
    const { shardId, replicaId: from, raft } = probe.asker;
    const nonce = 1 + Math.floor(env.random.next() * (NONCE_BOUND - 1));
    const { lineage } = raft.membership;
    const type = HostMessageType.IdentityQuery;
    const query = { type, shardId, from, to: probe.replicaId, term: 0, lineage, nonce };
    const open = { ...probe, query, retryAtMs: 0 };
    this.#open.set(nonce, open);
    this.#ask(open, env.now());
  }

  onAnswer({ nonce }: IdentityRespMessage): void {
    this.#end(nonce, true);
  }

  tick(nowMs: TimeMs): void {
    for (const [nonce, open] of this.#open) {
      if (open.deadlineMs <= nowMs) this.#end(nonce, false);
      else if (open.retryAtMs <= nowMs) this.#ask(open, nowMs);
    }
  }

  #ask(open: OpenProbe, nowMs: TimeMs): void {
    open.retryAtMs = nowMs + RETRY_MS;
    this.#deps.transport.send(open.target, open.query);
    this.#deps.transport.flush();
  }

  #end(nonce: number, hasAnswered: boolean): void {
    const open = this.#open.get(nonce);
    this.#open.delete(nonce);
    open?.done(hasAnswered);
  }
}
