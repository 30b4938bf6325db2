/**
 * Clients of the shards in a simulated system: append unique values and read linearizably through any host with a
 * member, one operation at a time per shard. In the end their history must be possible (test/hosts/history.ts).
 */
import { decodeKvAnswer, decodeKvNumber, encodeKvCommand, encodeKvQuery, kvBytes } from "../../nodehost/apps/index.js";
import { type NodeHost, noOpSession, type RequestResult, type RequestState } from "../../nodehost/index.js";
import type { ShardId } from "../../shared/types/ids.js";
import { membersOf } from "../../shared/types/membership.js";
import { History, type Operation, VALUE_END } from "../hosts/history.js";
import type { Ledger } from "./ledger.js";
import type { SimSystem } from "./system.js";

const FILLER_BYTES = 100_000;

interface Open {
  readonly number: number;
  readonly next: () => void;
}

export class Clients {
  readonly history = new History();
  readonly #system: SimSystem;
  readonly #ledger: Ledger;
  readonly #served = new Set<ShardId>();
  readonly #open = new Map<Operation, Open>();
  #running = true;
  #values = 0;

  constructor(system: SimSystem, ledger: Ledger) {
    this.#system = system;
    this.#ledger = ledger;
  }

  get openCount(): number {
    return this.#open.size;
  }

  /** Starts the client of a shard that exists by now, unless it has one. */
  serve(shardId: ShardId): void {
    if (this.#served.has(shardId)) return;
    this.#served.add(shardId);
    this.#pause(shardId);
  }

  /** Gives some of the shards real data, so that a thin line delays their copies. Must be called before any fault. */
  async fill(shardIds: readonly ShardId[]): Promise<void> {
    const { cluster, world } = this.#system;
    for (const shardId of shardIds.filter(() => world.random.next() < 0.5)) {
      const leader = this.#ledger.leaderOf(shardId);
      if (leader !== undefined) await cluster.put(leader, "filler", "f".repeat(FILLER_BYTES), shardId);
    }
  }

  /** The shard was deleted, so its client stops. */
  forget(shardId: ShardId): void {
    this.#served.delete(shardId);
  }

  stop(): void {
    this.#running = false;
  }

  /** Ends all operations on this machine as unknown, because nobody will answer them. */
  died(number: number): void {
    for (const [operation, open] of [...this.#open]) {
      if (open.number !== number) continue;
      this.#open.delete(operation);
      this.history.end(operation, "maybe", "host died");
      open.next();
    }
  }

  #pause(shardId: ShardId): void {
    const { cluster, options } = this.#system;
    cluster.env.timers.after(cluster.world.random.next() * 12 * options.rttMs, () => {
      if (this.#running && this.#served.has(shardId)) this.#act(shardId);
    });
  }

  #act(shardId: ShardId): void {
    const membership = this.#ledger.newest(shardId);
    const targets = membership === undefined ? [] : [...membersOf(membership)];
    const { random } = this.#system.world;
    const number = this.#system.numberOf(targets[random.int(targets.length)]?.[1] ?? "");
    const host = this.#system.cluster.machines[number]?.host;
    const next = (): void => this.#pause(shardId);
    if (host === undefined) next();
    else if (random.next() < 0.3) this.#read(host, shardId, { number, next });
    else this.#append(host, shardId, { number, next });
  }

  #append(host: NodeHost, shardId: ShardId, open: Open): void {
    this.#values += 1;
    const operation = this.history.begin("append", String(shardId), `${this.#values}${VALUE_END}`);
    this.#open.set(operation, open);
    const command = encodeKvCommand({ op: "append", key: kvBytes("x"), value: kvBytes(operation.value) });
    const timeoutMs = 20 * this.#system.options.rttMs;
    this.#settled(host.propose(noOpSession(shardId), command, { timeoutMs }), operation, (outcome) => {
      if (outcome.result?.data !== undefined) operation.lengthAfter = decodeKvNumber(outcome.result.data);
      const { code, error } = outcome;
      return code === "completed" ? "ok" : error?.outcome === "rejected" ? "no" : "maybe";
    });
  }

  #read(host: NodeHost, shardId: ShardId, open: Open): void {
    const operation = this.history.begin("read", String(shardId), "");
    this.#open.set(operation, open);
    const request = host.readIndex(shardId, { timeoutMs: 20 * this.#system.options.rttMs });
    this.#settled(request, operation, ({ code }) => {
      const seen = code === "completed" ? contentOf(host, request) : undefined;
      if (seen !== undefined) operation.seen = seen;
      return seen === undefined ? "no" : "ok";
    });
  }

  #settled(request: RequestState, operation: Operation, outcomeOf: (result: RequestResult) => "ok" | "no" | "maybe") {
    request.onSettled((result) => {
      const open = this.#open.get(operation);
      if (open === undefined) return;
      this.#open.delete(operation);
      const outcome = outcomeOf(result);
      this.history.end(operation, outcome, `${result.code} ${result.error?.message ?? ""}`);
      this.#system.world.note(`${operation.kind} ${operation.value} ${outcome} ${operation.seen?.length ?? ""}`);
      open.next();
    });
  }

  /** Everything impossible in the history of a shard, checked after the faults have ended, or beside `faulty` hosts. */
  async problemsOf(shardId: ShardId, faulty: Pick<ReadonlySet<number>, "has"> = new Set()): Promise<string[]> {
    for (let attempt = 0; attempt < 20; attempt++) {
      for (const hostId of this.#ledger.newest(shardId)?.voters.values() ?? []) {
        const host = this.#system.host(hostId);
        if (host === undefined || faulty.has(this.#system.numberOf(hostId))) continue;
        const request = host.readIndex(shardId, { timeoutMs: 50 * this.#system.options.rttMs });
        await this.#system.world.until(request.completed);
        const content = (await request.completed).code === "completed" ? contentOf(host, request) : undefined;
        if (content !== undefined) return this.history.problems(new Map([[String(shardId), content]]));
      }
      await this.#system.world.run(10 * this.#system.options.rttMs);
    }
    return [`shard ${shardId}: no linearizable read at the end`];
  }
}

function contentOf(host: NodeHost, request: RequestState): string | undefined {
  try {
    const answer = host.readLocalNode(request, encodeKvQuery({ op: "get", key: kvBytes("x") }));
    if (!(answer instanceof Uint8Array)) throw new TypeError("kv answers bytes");
    return Buffer.from(decodeKvAnswer(answer).bytes).toString("utf8");
  } catch {
    return undefined; // stopped, removed or restoring by now
  }
}
