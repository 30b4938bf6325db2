/**
 * The callers of the kv shards in a simulated system. They share a real ShardClient, append unique values and read
 * linearizably, one operation at a time per shard. In the end their history must be possible (test/sim/hosts/history.ts).
 */

import {
  decodeKvAnswer,
  decodeKvNumber,
  encodeKvCommand,
  encodeKvQuery,
  encodeKvText,
} from "../../../nodehost/apps/index.js";
import { isOpError, type NodeHost, type RequestState } from "../../../nodehost/index.js";
import { type HostClient, ShardClient, ShardRegistry } from "../../../shared/client/index.js";
import type { ShardId } from "../../../shared/types/ids.js";
import { membersOf } from "../../../shared/types/membership.js";
import { History, type Operation, VALUE_END } from "../hosts/history.js";
import type { Ledger } from "./ledger.js";
import type { SimSystem } from "./system.js";

const FILLER_BYTES = 100_000;
const QUERY = encodeKvQuery({ op: "get", key: encodeKvText("x") });

export class Clients {
  readonly history = new History();
  readonly #system: SimSystem;
  readonly #ledger: Ledger;
  readonly #served = new Set<ShardId>();
  #shards: ShardClient | undefined;
  #open = 0;
  #running = true;
  #values = 0;

  constructor(system: SimSystem, ledger: Ledger) {
    this.#system = system;
    this.#ledger = ledger;
  }

  get openCount(): number {
    return this.#open;
  }

  /** Connects at first use. */
  get shards(): ShardClient {
    if (this.#shards === undefined) {
      const registry = ShardRegistry.create(this.#system.apiAddresses, this.#system.clientAccess());
      this.#shards = new ShardClient(registry);
      void registry.start({ timeoutMs: Number.MAX_SAFE_INTEGER });
    }
    return this.#shards;
  }

  /** Starts the client of a shard that exists by now, unless it has one. */
  serve(shardId: ShardId): void {
    if (this.#served.has(shardId)) return;
    this.#served.add(shardId);
    this.#pause(shardId);
  }

  /** Gives some of the shards real data, so that a slow link delays their copies. Must be called before any fault. */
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

  #pause(shardId: ShardId): void {
    const { cluster, options } = this.#system;
    cluster.env.timers.after(cluster.world.random.next() * 12 * options.rttMs, () => {
      if (this.#running && this.#served.has(shardId)) void this.#act(shardId);
    });
  }

  async #act(shardId: ShardId): Promise<void> {
    const { world } = this.#system;
    const operation =
      world.random.next() < 0.3
        ? this.history.begin("read", String(shardId), "")
        : this.history.begin("append", String(shardId), `${++this.#values}${VALUE_END}`);
    this.#open += 1;
    try {
      await this.#perform(shardId, operation);
      this.history.end(operation, "ok", "");
    } catch (error) {
      if (!isOpError(error)) throw error;
      const hadNoEffect = operation.kind === "read" || error.outcome === "rejected";
      this.history.end(operation, hadNoEffect ? "no" : "maybe", error.message);
    }
    this.#open -= 1;
    world.note(`${operation.kind} ${operation.value} ${operation.outcome} ${operation.seen?.length ?? ""}`);
    this.#pause(shardId);
  }

  async #perform(shardId: ShardId, operation: Operation): Promise<void> {
    const client = this.#clientFor(shardId);
    const limit = { timeoutMs: 20 * this.#system.options.rttMs };
    if (operation.kind === "read") operation.seen = textOf(await client.read(shardId, QUERY, limit));
    else {
      const command = encodeKvCommand({ op: "append", key: encodeKvText("x"), value: encodeKvText(operation.value) });
      operation.lengthAfter = decodeKvNumber((await client.propose(shardId, command, limit)).data);
    }
  }

  /** ShardClient avoids followers and unhealthy hosts, so half of the calls go directly to a random member. */
  #clientFor(shardId: ShardId): ShardClient | HostClient {
    const { world, apiAddresses } = this.#system;
    const membership = this.#ledger.newest(shardId);
    if (membership === undefined || world.random.next() < 0.5) return this.shards;
    const members = [...membersOf(membership)];
    const address = apiAddresses[this.#system.numberOf(members[world.random.int(members.length)]?.[1] ?? "")];
    return address === undefined ? this.shards : this.shards.host(address);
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
    return textOf(host.readLocalNode(request, QUERY));
  } catch {
    return undefined; // stopped, removed or restoring by now
  }
}

function textOf(answer: unknown): string {
  if (!(answer instanceof Uint8Array)) throw new TypeError("kv answers bytes");
  return Buffer.from(decodeKvAnswer(answer).bytes).toString("utf8");
}
