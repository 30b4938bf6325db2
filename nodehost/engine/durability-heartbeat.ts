/**
 * Tells the hosts of all other members how far this host's log is durable, once a second while the host writes.
 * Acknowledgements reach only the leader of a shard. With these messages the host of every member knows the current
 * incarnation of the others and roughly what they have acknowledged, so any of them can detect an old copy of a data
 * directory.
 */
import { LIMITS } from "../../shared/limits.js";
import type { Target, TimeMs } from "../../shared/types/ids.js";
import { membersOf } from "../../shared/types/membership.js";
import type { LogDb } from "../logdb/port.js";
import type { Transport } from "../transport/port.js";
import type { Replica } from "./replica.js";

export class DurabilityHeartbeat {
  readonly #logDb: LogDb;
  readonly #transport: Transport;
  readonly #targets = new Set<Target>();
  #stale = true;
  #sentSequence = -1;
  #nextMs: TimeMs = 0;

  constructor(logDb: LogDb, transport: Transport) {
    this.#logDb = logDb;
    this.#transport = transport;
  }

  /** A replica started or stopped, or a membership changed. */
  changed(): void {
    this.#stale = true;
  }

  tick(nowMs: TimeMs, replicas: Iterable<Replica>): void {
    if (nowMs < this.#nextMs) return;
    const sequence = this.#logDb.durableSequence();
    if (sequence <= this.#sentSequence && !this.#stale) return;
    if (this.#stale) this.#collect(replicas);
    this.#stale = false;
    this.#sentSequence = sequence;
    this.#nextMs = nowMs + LIMITS.peerBeatMs;
    for (const target of this.#targets) this.#transport.beat(target);
    this.#transport.flush();
  }

  #collect(replicas: Iterable<Replica>): void {
    this.#targets.clear();
    for (const { replicaId, raft, working } of replicas) {
      if (!working) continue;
      for (const [id, target] of membersOf(raft.membership)) if (id !== replicaId) this.#targets.add(target);
    }
  }
}
