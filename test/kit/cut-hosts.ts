/**
 * Three hosts in this process with a kv shard and an object shard, and a fourth host without replicas that knows the
 * registry. The registry lists a TCP proxy (`Front`) for each of the three. A proxy can block a client's traffic and still
 * pass the traffic of the fourth host.
 */
import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { type IMasterClient, NodeHost, type NodeHostOptions } from "../../nodehost/index.js";
import { BaseObjectMachine } from "../../nodehost/objects/state/machine.js";
import { type ObjectDefinition, objectApp, objectCalls } from "../../nodehost/objects.js";
import { SimBroker } from "../../nodehost/testkit/bus/sim-broker.js";
import { Access, type ClientAccess } from "../../shared/access/index.js";
import { ShardRegistry } from "../../shared/client/index.js";
import { KEYSPACE_SLOT_COUNT } from "../../shared/codec/slots.js";
import type { RegistryView } from "../../shared/types/registry.js";
import { Hosts, reservedAddress, SHARD } from "./hosts.js";
import { createSteadyEnv } from "./steady.js";
import { tempDir } from "./temp.js";
import { eventually, HANG_MS } from "./wait.js";

export const OBJECT_SHARD = 2;

export class Front {
  /** Whose traffic is held back. The connections stay open. */
  #cut: "nobody" | "clients" | "all" = "nobody";
  readonly #sockets = new Map<Socket, { readonly isClient: boolean }>();
  readonly #target: string;
  address = "";

  private constructor(target: string) {
    this.#target = target;
  }

  static async open(t: TestContext, target: string): Promise<Front> {
    const front = new Front(target);
    const server = createServer((socket) => {
      socket.on("error", () => {}).once("data", (first: Buffer) => front.#pass(socket, first));
    }).listen(0, "127.0.0.1");
    t.after(() => {
      server.close();
      for (const socket of front.#sockets.keys()) socket.destroy();
    });
    await once(server, "listening");
    front.address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
    return front;
  }

  cut(whom: "nobody" | "clients" | "all"): void {
    this.#cut = whom;
    for (const [socket, { isClient }] of this.#sockets) {
      if (this.#holds(isClient)) socket.pause();
      else socket.resume();
    }
  }

  #holds(isClient: boolean): boolean {
    return this.#cut === "all" || (isClient && this.#cut === "clients");
  }

  #pass(socket: Socket, first: Buffer): void {
    const isClient = first.toString("latin1").startsWith("CONNECT ");
    const host = connect(Number(this.#target.split(":")[1]), "127.0.0.1").on("error", () => {});
    if (isClient) socket.write("HTTP/1.1 200 OK\r\n\r\n");
    else host.write(first);
    for (const [from, to] of [
      [socket, host],
      [host, socket],
    ] as const) {
      from.setNoDelay().on("data", (bytes) => to.write(bytes));
      from.once("close", () => to.destroy());
      this.#sockets.set(from, { isClient });
    }
    this.cut(this.#cut);
  }
}

export class CutHosts {
  readonly hosts: Hosts;
  readonly fronts: readonly Front[];
  readonly outsider: NodeHost;
  readonly #t: TestContext;

  private constructor(t: TestContext, hosts: Hosts, fronts: readonly Front[], outsider: NodeHost) {
    this.#t = t;
    this.hosts = hosts;
    this.fronts = fronts;
    this.outsider = outsider;
  }

  /** Without `definition` no replica runs. */
  static async open(
    t: TestContext,
    definition?: ObjectDefinition,
    extra: Partial<NodeHostOptions> = {},
  ): Promise<CutHosts> {
    const options = { apiAddress: "127.0.0.1:0", deploymentId: 7, ...extra };
    // Long election timeouts, so that a busy machine moves no leader.
    const hosts = await Hosts.open(t, 3, { rttMs: 30, ...options });
    const fronts = await Promise.all([0, 1, 2].map((i) => Front.open(t, hosts.host(i).apiAddress)));
    if (definition !== undefined) await startShards(hosts, definition);
    const env = createSteadyEnv();
    const client: IMasterClient = {
      name: "test",
      stop: async () => {},
      getDeploymentId: async () => options.deploymentId,
      sendNodeHostInfo: async () => {},
      handleMasterRequests: async () => {},
      readRegistry: async () => viewOf(hosts, fronts),
    };
    const master = { nats: new SimBroker({ env }).createBus("host"), client: () => client };
    const dataDir = join(await tempDir(), "outsider");
    const apiAddress = await reservedAddress();
    const outsider = await NodeHost.open({ raftAddress: "127.0.0.1:0", dataDir, env, master, ...options, apiAddress });
    t.after(() => outsider.close());
    return new CutHosts(t, hosts, fronts, outsider);
  }

  front(i: number): Front {
    return this.fronts[i] ?? assert.fail(`there is no host ${i}`);
  }

  /** Opens a client's registry. The proxies recognize its connections by the HTTP CONNECT with which they begin. */
  async registry(credentials: ClientAccess = {}): Promise<ShardRegistry> {
    const access = new Access(credentials);
    const channelOf = access.channel.bind(access);
    access.channel = (address) => {
      const channel = channelOf(address);
      if (address === this.outsider.apiAddress) return channel;
      return { ...channel, options: { ...channel.options, "grpc.http_connect_target": `dns:${address}` } };
    };
    const registry = await ShardRegistry.open([this.outsider.apiAddress], access, { timeoutMs: HANG_MS });
    this.#t.after(() => registry.close());
    return registry;
  }
}

async function startShards(hosts: Hosts, definition: ObjectDefinition): Promise<void> {
  const app = objectApp("objects", [definition]);
  for (const i of [0, 1, 2]) {
    objectCalls(hosts.host(i), { commandLimitMs: 0, showErrors: true });
    await hosts.host(i).startApp(hosts.members(3), false, app, { shardId: OBJECT_SHARD, replicaId: i + 1 });
  }
  await hosts.startKv(3);
  await eventually("collections can be used", () =>
    hosts.hosts.every((host) => {
      const machine = host?.machineOf(OBJECT_SHARD);
      return machine instanceof BaseObjectMachine && machine.level >= 3;
    }),
  );
}

function viewOf(hosts: Hosts, fronts: readonly Front[]): RegistryView {
  const rows = fronts.map(({ address }, i) => {
    const { hostId, raftAddress } = hosts.host(i);
    return { hostId, raftAddress, apiAddress: address, incarnation: 1 };
  });
  const replicas = rows.map(({ hostId }, i) => ({ replicaId: i + 1, hostId, role: "voter" as const }));
  const shard = { name: "", app: "", configChangeIndex: 1, leaderReplicaId: 0, leaderTerm: 0, replicas };
  const slots = { keyspace: "main", firstSlot: 0, lastSlot: KEYSPACE_SLOT_COUNT - 1 };
  const shards = [
    { shardId: SHARD, ...shard },
    { shardId: OBJECT_SHARD, ...shard, slots },
  ];
  return { revision: 1, hosts: rows, shards, removedHostIds: [], nextShardId: 0, afterShardId: 0, throughShardId: 0 };
}
