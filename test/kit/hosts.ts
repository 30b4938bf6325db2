/** A few NodeHosts in one process, with real disks and sockets and one kv shard. */
import * as path from "node:path";
import type { TestContext } from "node:test";
import { freePortTriples } from "../../deploy/cli/local/ports.js";
import { decodeKvAnswer, encodeKvCommand, encodeKvQuery, encodeKvText, kvApp } from "../../nodehost/apps/index.js";
import {
  type ClusterInfo,
  NodeHost,
  type NodeHostOptions,
  noOpSession,
  type ReplicaConfig,
} from "../../nodehost/index.js";
import { createSteadyEnv } from "./steady.js";
import { tempDir } from "./temp.js";
import { eventually } from "./wait.js";

export const SHARD = 1;
export const KV = kvApp();
export const APPS = new Map([[KV.name, KV]]);

export class Hosts {
  readonly #dir: string;
  readonly hosts: (NodeHost | undefined)[] = [];
  readonly addresses: string[] = [];
  readonly #extra: Partial<NodeHostOptions>;

  constructor(dir: string, extra: Partial<NodeHostOptions>) {
    this.#dir = dir;
    this.#extra = extra;
  }

  static async open(t: TestContext, count: number, extra: Partial<NodeHostOptions> = {}): Promise<Hosts> {
    const cluster = new Hosts(await tempDir(), extra);
    t.after(() => cluster.close());
    for (let i = 0; i < count; i++) await cluster.openHost(i);
    return cluster;
  }

  /** Opens or reopens host `i`, at its previous address if it had one. */
  async openHost(i: number): Promise<NodeHost> {
    const host = await NodeHost.open({
      raftAddress: this.addresses[i] ?? (await reservedAddress()),
      dataDir: this.dataDir(i),
      rttMs: 10,
      env: createSteadyEnv(),
      ...this.#extra,
      ...(this.#extra.apiAddress === "127.0.0.1:0" ? { apiAddress: await reservedAddress() } : {}),
    });
    this.hosts[i] = host;
    this.addresses[i] = host.raftAddress;
    return host;
  }

  dataDir(i: number): string {
    return path.join(this.#dir, `host-${i}`);
  }

  host(i: number): NodeHost {
    const host = this.hosts[i];
    if (host === undefined) throw new Error(`host ${i} is not open`);
    return host;
  }

  /** The initial members of the shard: replica i + 1 on host i. */
  members(count: number): Map<number, string> {
    return new Map(this.addresses.slice(0, count).map((address, i) => [i + 1, address]));
  }

  async startKv(count: number, config: Partial<ReplicaConfig> = {}): Promise<void> {
    const members = this.members(count);
    for (let i = 0; i < count; i++) {
      await this.host(i).startApp(members, false, KV, { shardId: SHARD, replicaId: i + 1, ...config });
    }
    // A new replica waits until it has heard from the other members, so no test may stop one before that.
    for (let i = 0; i < count; i++) {
      await eventually("a member takes part", () => this.host(i).getShardInfo(SHARD).waiting === "" || undefined);
    }
  }

  /** Writes through host `i` until acknowledged. Repeating a put is harmless. */
  async put(i: number, key: string, value: string): Promise<void> {
    await eventually(`put ${key}`, () =>
      this.host(i).syncPropose(noOpSession(SHARD), kvPut(key, value), { timeoutMs: 10_000 }),
    );
  }

  /** Reads linearizably through host `i`. */
  async get(i: number, key: string): Promise<string | undefined> {
    return eventually(`get ${key}`, async () => {
      const answer = await this.host(i).syncRead(SHARD, encodeKvQuery({ op: "get", key: encodeKvText(key) }));
      if (!(answer instanceof Uint8Array)) throw new TypeError("kv answers bytes");
      const { found, bytes } = decodeKvAnswer(answer);
      return { value: found ? Buffer.from(bytes).toString("utf8") : undefined };
    }).then((found) => found.value);
  }

  /** Reads the local state of host `i`, which need not lead; undefined if the key does not exist. */
  async staleGet(i: number, key: string): Promise<string | undefined> {
    const answer = await this.host(i).staleRead(SHARD, encodeKvQuery({ op: "get", key: encodeKvText(key) }));
    if (!(answer instanceof Uint8Array)) throw new TypeError("kv answers bytes");
    const { found, bytes } = decodeKvAnswer(answer);
    return found ? Buffer.from(bytes).toString("utf8") : undefined;
  }

  /** Index of the host whose replica leads. */
  leader(shardId = SHARD): Promise<number> {
    return eventually("a leader", () => {
      const leads = (info: ClusterInfo): boolean => info.isLeader && info.shardId === shardId;
      const at = this.hosts.findIndex((host) => host?.getNodeHostInfo().clusterInfo.some(leads));
      return at === -1 ? undefined : { at };
    }).then((found) => found.at);
  }

  async close(): Promise<void> {
    await Promise.all(this.hosts.map((host) => host?.close()));
  }
}

/**
 * An address that can be bound again after it was closed. With port 0, the kernel could give the port to another socket
 * meanwhile.
 */
export async function reservedAddress(): Promise<string> {
  const [port] = await freePortTriples(1);
  return `127.0.0.1:${port}`;
}

export function kvPut(key: string, value: string): Uint8Array {
  return encodeKvCommand({ op: "put", key: encodeKvText(key), value: encodeKvText(value) });
}
