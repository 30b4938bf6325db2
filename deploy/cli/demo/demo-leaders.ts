/**
 * Tracks the leader of every shard through one stream of leader updates per host. When a host's stream ends, it is
 * reopened. Until the stream is open again, writers do not use that host.
 */
import { HostClient } from "../../../shared/client/index.js";
import { sleep } from "../../../shared/env/real-env.js";

/** The leader of a shard as reported by one replica. */
export interface ReplicaLeaderReport {
  readonly replicaId: number;
  readonly leaderId: number;
  readonly term: number;
}

const RECONNECT_MS = 100;

/** Returns the host addresses in the order in which to try them. The leader's address comes first. */
export function listAddressesLeaderFirst(rows: ReadonlyMap<string, ReplicaLeaderReport>): string[] {
  let newest: ReplicaLeaderReport | undefined;
  for (const row of rows.values()) {
    if (row.leaderId !== 0 && (newest === undefined || row.term > newest.term)) newest = row;
  }
  const leaderId = newest?.leaderId ?? 0;
  const isLeader = (address: string): boolean => rows.get(address)?.replicaId === leaderId;
  const all = [...rows.keys()];
  return [...all.filter(isLeader), ...all.filter((address) => !isLeader(address))];
}

/** Tracks the leader of each shard, as the hosts report it. */
export class DemoLeaders {
  readonly #rows = new Map<number, Map<string, ReplicaLeaderReport>>();
  readonly #streams = new Map<string, AbortController>();

  /** Sets the hosts to follow. Stops following all others. */
  setHosts(addresses: readonly string[]): void {
    for (const [address, stream] of this.#streams) {
      if (addresses.includes(address)) continue;
      stream.abort();
      this.#streams.delete(address);
    }
    for (const address of addresses) {
      if (this.#streams.has(address)) continue;
      const stream = new AbortController();
      this.#streams.set(address, stream);
      void this.#follow(address, stream.signal);
    }
  }

  /** Addresses of the hosts with a replica of the shard, the leader's first. */
  route(shardId: number): string[] {
    return listAddressesLeaderFirst(this.#rows.get(shardId) ?? new Map());
  }

  close(): void {
    this.setHosts([]);
  }

  async #follow(address: string, signal: AbortSignal): Promise<void> {
    const client = new HostClient(address);
    while (!signal.aborted) {
      try {
        for await (const { shardId, ...row } of client.watchLeaders({ signal })) this.#put(shardId, address, row);
      } catch {
        // The host is not available. Try again.
      }
      for (const rows of this.#rows.values()) rows.delete(address);
      if (!signal.aborted) await sleep(RECONNECT_MS);
    }
    client.close();
  }

  #put(shardId: number, address: string, row: ReplicaLeaderReport): void {
    let rows = this.#rows.get(shardId);
    if (rows === undefined) {
      rows = new Map();
      this.#rows.set(shardId, rows);
    }
    rows.set(address, row);
  }
}
