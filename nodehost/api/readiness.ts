/**
 * Decides when a host that has just opened is ready: each replica with data here runs, and has caught up once if its
 * shard has a leader. A rolling restart waits for this before it stops the next host.
 *
 * Invariant: a host that was ready stays ready. So failures of other hosts, masters or NATS never make it unready.
 */
import type { Env, TimerHandle } from "../../shared/env/env.js";
import type { ReplicaId, ShardId, TimeMs } from "../../shared/types/ids.js";
import type { Engine, Replica } from "../engine/index.js";
import type { LogDb } from "../logdb/port.js";
import type { Calls } from "./calls.js";

const CHECK_MS = 100;
/** After this many election timeouts without a leader, the shard has none. An election begins within two. */
const LEADERLESS_TIMEOUTS = 3;
const NAMED_MAX = 20;
/** Faults of replicas that are no longer members of their shard. */
const LEFT = ["removed", "superseded"];

export interface ReadinessOptions {
  readonly engine: Pick<Engine, "replica" | "restarts" | "closed" | "isBusy">;
  readonly logDb: Pick<LogDb, "list" | "state">;
  readonly env: Pick<Env, "now" | "timers">;
  readonly calls: Pick<Calls, "read">;
  /** Why the replica of a shard could not be started. */
  readonly failures: ReadonlyMap<ShardId, string> | undefined;
}

/** A replica that has not caught up yet. */
interface Pending {
  readonly shardId: ShardId;
  readonly replicaId: ReplicaId;
  /** When it was first seen running, or last seen with a leader. Undefined until it runs. */
  contactMs: TimeMs | undefined;
  isReading: boolean;
}

export class Readiness {
  /** Resolves when the host is ready. */
  readonly whenReady: Promise<void>;
  readonly #options: ReadinessOptions;
  readonly #pending = new Set<Pending>();
  readonly #starting = new Set<ShardId>();
  readonly #timer: TimerHandle;
  #onReady = (): void => {};
  #why = "";

  constructor(options: ReadinessOptions) {
    this.#options = options;
    for (const { shardId, replicaId } of options.logDb.list().present) {
      this.#pending.add({ shardId, replicaId, contactMs: undefined, isReading: false });
    }
    this.whenReady = new Promise((resolve) => {
      this.#onReady = resolve;
    });
    this.#timer = options.env.timers.every(CHECK_MS, () => this.#check());
    this.#check();
  }

  /** One line for each replica that the host waits for, those that cannot start first. Empty if the host is ready. */
  get why(): string {
    return this.#why;
  }

  /** A replica is stored before it runs. True if `why` names this shard only for that reason. */
  isStarting(shardId: ShardId): boolean {
    return this.#starting.has(shardId);
  }

  #check(): void {
    this.#starting.clear();
    if (this.#options.engine.closed) {
      this.#timer.cancel();
      return;
    }
    const failed: string[] = [];
    const behind: string[] = [];
    for (const pending of this.#pending) {
      const { shardId, replicaId } = pending;
      const replica = this.#options.engine.replica(shardId);
      if (!this.#shouldRun(pending, replica)) {
        this.#pending.delete(pending);
        continue;
      }
      const why = replica?.working === true ? this.#whyBehind(pending, replica) : this.#whyDown(pending, replica);
      if (why !== "")
        (replica?.working === true ? behind : failed).push(`shard ${shardId} replica ${replicaId} ${why}`);
    }
    const lines = [...failed, ...behind];
    const more = lines.length > NAMED_MAX ? [`and ${lines.length - NAMED_MAX} more replicas`] : [];
    this.#why = [...lines.slice(0, NAMED_MAX), ...more].join("\n");
    if (lines.length > 0) return;
    this.#timer.cancel();
    this.#pending.clear();
    this.#onReady();
  }

  /** False if the replica was deleted, removed from its shard, replaced by another one, or stopped by an order. */
  #shouldRun(pending: Pending, replica: Replica | undefined): boolean {
    const { logDb, engine } = this.#options;
    const stored = logDb.state(pending);
    if (stored === undefined || stored.fence !== undefined) return false;
    if (replica !== undefined) return replica.replicaId === pending.replicaId && !LEFT.includes(replica.fault);
    return pending.contactMs === undefined || engine.restarts.has(pending.shardId);
  }

  #whyDown({ shardId }: Pending, replica: Replica | undefined): string {
    const { engine, failures } = this.#options;
    const why = replica?.fault ?? engine.restarts.get(shardId)?.code ?? failures?.get(shardId);
    if (why !== undefined) return `cannot start: ${why.replace(/\s+/g, " ")}`;
    if (!engine.isBusy(shardId)) return "cannot start: it has no app here";
    this.#starting.add(shardId);
    return "is starting";
  }

  /** Empty if the shard has no leader. The replica stays pending then, in case that one appears in time. */
  #whyBehind(pending: Pending, replica: Replica): string {
    const nowMs = this.#options.env.now();
    const knowsLeader = replica.serving && replica.raft.leaderId !== 0;
    pending.contactMs = Math.max(pending.contactMs ?? nowMs, replica.leaderContactMs(nowMs));
    if (knowsLeader && replica.config.isWitness) {
      this.#pending.delete(pending);
      return "";
    }
    if (knowsLeader && !pending.isReading) this.#read(pending);
    if (nowMs - pending.contactMs > LEADERLESS_TIMEOUTS * replica.electionTimeoutMs) return "";
    return knowsLeader ? "is catching up" : "is looking for its leader";
  }

  /** A read point completes when the replica has applied all that the leader had committed. */
  #read(pending: Pending): void {
    pending.isReading = true;
    this.#options.calls.read(pending.shardId).onSettled(({ code }) => {
      pending.isReading = false;
      if (code === "completed") this.#pending.delete(pending);
    });
  }
}
