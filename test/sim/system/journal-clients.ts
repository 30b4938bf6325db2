/**
 * The callers of a keyspace of journal-machine.ts, through a real `ShardClient`. Their timeouts outlast every fault.
 *
 * Invariants (V6): no write fails, except that its result may be lost. Each write is in its key's list once, at the position of its
 * result. No read misses a write that was acknowledged before it. Each watch only advances, and ends with the last value. All
 * replicas of a shard end with the same state, which has only the shard's own keys.
 */
import { isOpError } from "../../../nodehost/index.js";
import { ShardClient, type ShardKeyspace, ShardRegistry } from "../../../shared/client/index.js";
import { pause } from "../../../shared/env/env.js";
import type { SimSystem } from "./system.js";

const KEYS = Array.from({ length: 8 }, (_, i) => `journal-${i}`);
const PATIENT = { timeoutMs: 3_600_000 };

export class JournalClients {
  acknowledged = 0;
  /** The number of callers that have not ended. */
  open = 0;
  isRunning = true;
  readonly #system: SimSystem;
  readonly #keyspace: ShardKeyspace;
  readonly #problems: string[] = [];
  readonly #written = new Map(KEYS.map((key) => [key, [] as string[]]));
  readonly #watched = new Map<string, number>();
  readonly #watching = new AbortController();

  private constructor(system: SimSystem, keyspace: ShardKeyspace) {
    this.#system = system;
    this.#keyspace = keyspace;
    for (const key of KEYS) {
      void this.#watch(key).catch((error) => this.#problems.push(`the watch of ${key} failed: ${String(error)}`));
      void this.#call(key).catch((error) => this.#problems.push(`a call of ${key} failed: ${String(error)}`));
    }
  }

  static async start(system: SimSystem, name: string): Promise<JournalClients> {
    const registry = ShardRegistry.create(system.apiAddresses, system.clientAccess());
    void registry.start({ timeoutMs: Number.MAX_SAFE_INTEGER });
    return new JournalClients(system, await system.world.until(new ShardClient(registry).keyspace(name, PATIENT)));
  }

  async problems(): Promise<readonly string[]> {
    const { world, timing, hostMachines } = this.#system;
    const isCurrent = (key: string): boolean => this.#watched.get(key) === this.#written.get(key)?.length;
    for (let tries = 0; tries < 20 && !KEYS.every(isCurrent); tries++) await world.run(timing.downMs);
    this.#watching.abort();
    for (const key of KEYS) {
      await world.until(this.#read(key));
      if (!isCurrent(key)) this.#problems.push(`the watch of ${key} ends at ${this.#watched.get(key)}`);
    }
    await world.run(timing.downMs);
    for (const shardId of this.#keyspace.shardIds) {
      const own = [...this.#written].filter(
        ([key, list]) => list.length > 0 && this.#keyspace.shardOf(key) === shardId,
      );
      for (const { host, number } of hostMachines) {
        const hash = host?.getNodeHostInfo().clusterInfo.find((row) => row.shardId === shardId)?.stateHash ?? "";
        const found = hash === "" ? own : JSON.parse(hash.slice(hash.indexOf(":") + 1)).sort();
        if (JSON.stringify(found) !== JSON.stringify(own))
          this.#problems.push(`shard ${shardId} on ${number} has ${hash}`);
      }
    }
    return this.#problems;
  }

  async #call(key: string): Promise<void> {
    const { world, options, cluster } = this.#system;
    const list = this.#written.get(key) ?? [];
    this.open += 1;
    try {
      while (this.isRunning) {
        const value = `${list.length + 1}`;
        const answer = await this.#keyspace.propose(key, `${key} ${value}`, PATIENT).catch((error: unknown) => {
          if (isOpError(error) && error.outcome === "applied") return { value: list.length + 1 };
          throw error;
        });
        if (answer.value !== list.push(value))
          this.#problems.push(`write ${value} of ${key} was answered with ${answer.value}`);
        this.acknowledged += 1;
        if (world.random.next() < 0.3) await this.#read(key);
        await pause(cluster.env.timers, world.random.next() * 8 * options.rttMs);
      }
    } finally {
      this.open -= 1;
    }
  }

  async #read(key: string): Promise<void> {
    const found = new TextDecoder().decode(await this.#keyspace.read(key, key, PATIENT));
    const expected = JSON.stringify(this.#written.get(key));
    if (found !== expected) this.#problems.push(`${key} has ${found}, expected ${expected}`);
  }

  async #watch(key: string): Promise<void> {
    for await (const { value } of this.#keyspace.watch(key, key, { ...PATIENT, signal: this.#watching.signal })) {
      const { length } = JSON.parse(new TextDecoder().decode(value));
      if (length < (this.#watched.get(key) ?? 0)) this.#problems.push(`the watch of ${key} went back to ${length}`);
      this.#watched.set(key, length);
    }
  }
}
