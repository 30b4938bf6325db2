/**
 * Moves all leaderships away from a host. Each shard's leadership is transferred to its best caught-up voter, so that
 * clients wait only for a round trip instead of an election. If a transfer does not succeed in time, the leader steps
 * down. Until the drain ends, the replicas of this host avoid leadership (`setAvoidsLeadership` in
 * nodehost/raft/timers.ts).
 */
import type { ShardId, TimeMs } from "../../../shared/types/ids.js";
import type { Replica } from "../replica/replica.js";
import { pickLeadershipTransferTarget } from "../requests/leader-transfer.js";
import { RequestState } from "../requests/requests.js";
import { type HostRestartSource, LeadershipTargetRanker, shardActivityOf } from "./target-ranker.js";

const CONCURRENT_TRANSFERS = 64;

/** The parts of the engine that a `LeadershipDrain` needs. */
export interface LeadershipDrainDeps {
  readonly now: () => TimeMs;
  /** Times out the request at its deadline. */
  readonly watch: (request: RequestState) => void;
  readonly ready: (replica: Replica) => void;
  readonly hosts: HostRestartSource;
}

/**
 * What happened to the shards that the host led when it was drained. This drain moves only leaderships, not replicas.
 */
export interface DrainResult {
  /** Number of shards that another replica leads now. */
  readonly moved: number;
  /** Number of shards that have no leader until their next election. */
  readonly steppedDown: number;
}

/** Moves all leaderships away from this host, and keeps them away until the drain ends. */
export class LeadershipDrain {
  readonly #replicas: ReadonlyMap<ShardId, Replica>;
  readonly #deps: LeadershipDrainDeps;
  #on = false;

  constructor(replicas: ReadonlyMap<ShardId, Replica>, deps: LeadershipDrainDeps) {
    this.#replicas = replicas;
    this.#deps = deps;
  }

  /** True while the replicas of this host avoid leadership. */
  get on(): boolean {
    return this.#on;
  }

  /** Moves all leaderships away, trying until `endMs` at the latest. If the caller aborts, the drain ends. */
  async begin(endMs: TimeMs, signal: AbortSignal | undefined): Promise<DrainResult> {
    if (signal?.aborted !== true) this.#avoidLeadership(true);
    const deps = this.#deps;
    const move = {
      endMs,
      signal,
      spread: new LeadershipTargetRanker(this.#replicas.values(), deps.hosts, deps.now()),
      deps,
    };
    const result = await moveLeaders(this.#replicas.values(), move);
    if (signal?.aborted === true) this.end();
    return result;
  }

  /** Ends the drain: the replicas of this host campaign again like any other replica. */
  end(): void {
    this.#avoidLeadership(false);
  }

  /** Must be called for every replica that starts. */
  started(replica: Replica): void {
    if (this.#on) replica.setDrained(true);
  }

  #avoidLeadership(on: boolean): void {
    if (this.#on === on) return;
    this.#on = on;
    for (const replica of this.#replicas.values()) {
      replica.setDrained(on);
      this.#deps.ready(replica);
    }
  }
}

async function moveLeaders(replicas: Iterable<Replica>, move: Move): Promise<DrainResult> {
  const led = [...replicas].filter((replica) => leads(replica) && !isAlone(replica));
  const { deps } = move;
  let moved = 0;
  let steppedDown = 0;
  const canceled = (): boolean => move.signal?.aborted === true;
  const mover = async (): Promise<void> => {
    for (let replica = led.pop(); replica !== undefined; replica = led.pop()) {
      if (canceled()) return;
      if (await moveOne(replica, move)) moved += 1;
      else if (leads(replica) && !canceled()) {
        steppedDown += 1;
        replica.raft.stepDown(deps.now());
        deps.ready(replica);
      }
    }
  };
  await Promise.all(Array.from({ length: Math.min(CONCURRENT_TRANSFERS, led.length) }, mover));
  return { moved, steppedDown };
}

interface Move {
  readonly endMs: TimeMs;
  /** After an abort no further leadership is moved or given up. */
  readonly signal: AbortSignal | undefined;
  readonly spread: LeadershipTargetRanker;
  readonly deps: LeadershipDrainDeps;
}

/** Tries to transfer the leadership to one voter after another. Returns true if another replica now leads. */
async function moveOne(replica: Replica, { endMs, signal, spread, deps }: Move): Promise<boolean> {
  const tried = new Set<number>();
  const kind = shardActivityOf(replica);
  while (leads(replica) && deps.now() < endMs && signal?.aborted !== true) {
    const status = replica.status();
    const target = pickLeadershipTransferTarget(status, { tried, compare: (a, b) => spread.compare(kind, a, b) });
    if (target === undefined) return false;
    tried.add(target);
    const host = status.membership.voters.get(target) ?? "";
    spread.add(kind, host);
    const request = new RequestState("transfer", replica.shardId, endMs);
    const refusal = replica.askLeader((requests) => requests.transfer(request, target));
    if (refusal !== undefined) request.fail("rejected", refusal);
    deps.watch(request);
    const { code, error } = await request.completed;
    if (code === "completed" || error?.code === "DL_ERR_TIMEOUT") spread.noteResult(host, code === "completed");
    if (code === "completed") return true;
  }
  return !leads(replica) && replica.raft.leaderId !== 0;
}

/**
 * True if the replica is the only voter of its shard. A drain skips such a replica. No other member can lead, not even
 * a witness, so stepping down would only stop the shard.
 */
function isAlone({ raft: { membership } }: Replica): boolean {
  return membership.voters.size === 1;
}

function leads(replica: Replica): boolean {
  return replica.working && replica.raft.role === "leader";
}
