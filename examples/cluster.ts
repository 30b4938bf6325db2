/**
 * Starts three hosts in this process for the examples, with data in a temporary directory that `close` removes. A real
 * deployment has one host per process and machine.
 */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import * as path from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { isOpError, NodeHost } from "drumline";

export interface Cluster {
  readonly hosts: readonly [NodeHost, NodeHost, NodeHost];
  /** Replica ids 1, 2 and 3 with the addresses of their hosts: the initial members of a shard. */
  readonly members: ReadonlyMap<number, string>;
  /** Calls `start` once for each host, with the id of its replica. */
  startEverywhere(start: (host: NodeHost, replicaId: number) => Promise<void>): Promise<void>;
  close(): Promise<void>;
}

export async function openCluster(): Promise<Cluster> {
  const directory = await mkdtemp(path.join(tmpdir(), "drumline-example-"));
  const open = (name: string): Promise<NodeHost> =>
    NodeHost.open({ raftAddress: "127.0.0.1:0", dataDir: path.join(directory, name) });
  const hosts = [await open("one"), await open("two"), await open("three")] as const;
  return {
    hosts,
    members: new Map(hosts.map((host, i) => [i + 1, host.raftAddress] as const)),
    startEverywhere: async (start) => {
      // Start them concurrently: at its first start, a member asks the others whether it was a member before.
      await Promise.all(hosts.map((host, i) => start(host, i + 1)));
    },
    close: async () => {
      await Promise.all(hosts.map((host) => host.close()));
      await rm(directory, { recursive: true });
    },
  };
}

/** Waits until `host` knows the leader of the shard; returns the leader's replica id. */
export async function leaderOf(host: NodeHost, shardId: number): Promise<number> {
  for await (const { leaderId } of host.leaderUpdates(shardId)) if (leaderId !== 0) return leaderId;
  throw new Error("the host was closed");
}

/**
 * Retries a call as long as its error says that it had no effect and may succeed later, for example after a leader
 * change. A call with an unknown outcome is not retried: that needs a session, or commands that may be applied twice.
 */
export async function persistently<T>(call: () => Promise<T>): Promise<T> {
  for (;;) {
    try {
      return await call();
    } catch (error) {
      if (!isOpError(error) || !error.retryable || error.outcome !== "rejected") throw error;
      await delay(50);
    }
  }
}

export function bytesOf(text: string): Uint8Array {
  return new TextEncoder().encode(text);
}

export function textOf(bytes: Uint8Array): string {
  return new TextDecoder().decode(bytes);
}
