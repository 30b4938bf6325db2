/**
 * Three hosts and a client in one process, on simulated time. Everything between a handle and the log's frames is the
 * product's code. Sockets and the disk only take a fixed time, so that the same calls always cause the same work.
 */

import { CallStreams, type CallsDuplex } from "../../../nodehost/grpc/call-streams.js";
import { ObjectService } from "../../../nodehost/grpc/object-service.js";
import type { App, NodeHost } from "../../../nodehost/index.js";
import { hostEnvOrDefault } from "../../../nodehost/objects/host-objects.js";
import { objectCalls } from "../../../nodehost/objects.js";
import type { Transport } from "../../../nodehost/transport/port.js";
import { MESSAGE_BATCH_DELAY_MAX_MS } from "../../../nodehost/transport/tcp-transport.js";
import { Access } from "../../../shared/access/index.js";
import { defined } from "../../../shared/assert.js";
import { ShardClient } from "../../../shared/client/index.js";
import { type Env, pause } from "../../../shared/env/env.js";
import type { FileHandle } from "../../../shared/files/port.js";
import type { WireMessage } from "../../../shared/raft/message.js";
import { SimApi } from "../../sim/hosts/sim-api.js";
import { SimCluster, type SimMachine } from "../../sim/hosts/sim-cluster.js";

const HOSTS = 3;
/** The default of the hosts. */
const RTT_MS = 50;
const SOCKET_MS = 0.1;
const FLUSH_MS = 0.5;
const SEGMENTS = { firstBytes: 4 * 1024 * 1024, maxBytes: 64 * 1024 * 1024 };

/** Sums over the hosts and the client. */
export interface Counts {
  readonly turns: number;
  /** Raft messages. */
  readonly messages: number;
  /** Writes to sockets. */
  readonly sends: number;
  /** Durable writes of the logs. */
  readonly flushes: number;
  /** Timers and immediates that have fired, without those that stand for sockets and the disk. */
  readonly timers: number;
}

export class Deployment {
  readonly cluster: SimCluster;
  #sends = 0;
  #flushes = 0;
  /** A replica that starts reads its log. Later nobody does. */
  #isStarted = false;

  private constructor() {
    this.cluster = new SimCluster({
      hosts: HOSTS,
      rttMs: RTT_MS,
      knobs: { delayMinMs: SOCKET_MS, delayMaxMs: SOCKET_MS },
      segmentSizes: SEGMENTS,
      diskLatencyMs: () => FLUSH_MS,
    });
    this.cluster.onBytes = () => {
      this.#sends += 1;
    };
  }

  /** Shard `n` is led by host `hostOf(n)`. */
  static async open(app: App, shards: number, snapshotEntries?: number): Promise<Deployment> {
    const deployment = new Deployment();
    const { cluster } = deployment;
    const { world } = cluster;
    const shardIds = Array.from({ length: shards }, (_, at) => at + 1);
    for (const machine of cluster.machines) {
      deployment.#discardLog(machine);
      const host = await world.until(cluster.openHost(machine.number));
      holdNotices(defined(machine.transport, "a transport"), cluster.env);
      objectCalls(host, { commandLimitMs: 0 });
      const config = { replicaId: machine.number + 1, ...(snapshotEntries && { snapshotEntries }) };
      const start = (shardId: number) => host.startApp(cluster.members(HOSTS), false, app, { shardId, ...config });
      await world.until(Promise.all(shardIds.map(start)));
    }
    for (const shardId of shardIds) {
      const wanted = hostOf(shardId) + 1;
      const leader = (): number => cluster.host(hostOf(shardId)).getLeaderId(shardId)?.leaderId ?? 0;
      while (leader() !== wanted) {
        if (leader() !== 0) cluster.host(leader() - 1).requestLeaderTransfer(shardId, wanted);
        await world.run(RTT_MS);
      }
    }
    deployment.#isStarted = true;
    return deployment;
  }

  get counts(): Counts {
    const { machines, world } = this.cluster;
    const sum = (count: (machine: SimMachine) => number | undefined): number =>
      machines.reduce((total, machine) => total + (count(machine) ?? 0), 0);
    return {
      turns: sum(({ host }) => host?.engineStats().turns),
      messages: sum(({ transport }) => transport?.stats().messagesSent),
      sends: this.#sends,
      flushes: this.#flushes,
      timers: world.fired - this.#sends - this.#flushes,
    };
  }

  /** A client whose call streams end in the hosts. */
  connect(): ShardClient {
    const { machines, env } = this.cluster;
    const delayMs = (): number => {
      this.#sends += 1;
      return SOCKET_MS;
    };
    const api = new SimApi({ env, reaches: () => true, delayMs });
    const networkOf = (address: string) => api.networkOf({ address, env, enter: (call) => call() });
    for (const { address, number } of machines) {
      const streams = callStreamsOf(this.cluster.host(number));
      networkOf(address).listen(address, { calls: (stream: CallsDuplex) => streams.serve(stream) });
    }
    const access = new Access({}, undefined, networkOf("client"));
    return new ShardClient(async (shardId) => [this.cluster.machine(hostOf(shardId)).address], access);
  }

  /** The simulated disk keeps every block for a power loss, which would cost more than the log itself. */
  #discardLog({ disk }: SimMachine): void {
    const { timers } = this.cluster.env;
    const open = disk.open.bind(disk);
    disk.open = async (path, options): Promise<FileHandle> => {
      const handle = await open(path, options);
      if (!path.startsWith("/wal/")) return handle;
      const write = handle.write.bind(handle);
      handle.write = async (bytes, position) => {
        if (!this.#isStarted) return await write(bytes, position);
        if (options.durable !== true) return;
        await pause(timers, FLUSH_MS);
        this.#flushes += 1;
      };
      return handle;
    };
  }
}

export function hostOf(shardId: number): number {
  return shardId % HOSTS;
}

/** As the transport over TCP does it. The simulated one sends every message immediately. */
function holdNotices(transport: Transport, { timers }: Env): void {
  const send = transport.send.bind(transport);
  const held = new Map<string, WireMessage[]>();
  const release = (target: string): void => {
    for (const message of held.get(target)?.splice(0) ?? []) send(target, message);
  };
  const releaseAll = (): void => {
    for (const target of held.keys()) release(target);
    held.clear();
    transport.flush();
  };
  transport.send = (target, message, mayWait) => {
    if (mayWait !== true) {
      release(target);
      send(target, message);
      return;
    }
    if (held.size === 0) timers.after(MESSAGE_BATCH_DELAY_MAX_MS, releaseAll);
    held.set(target, [...(held.get(target) ?? []), message]);
  };
}

function callStreamsOf(host: NodeHost): CallStreams {
  const unused = (): Promise<never> => Promise.reject(new Error("only calls of objects are counted"));
  const objects = new ObjectService({
    host,
    registry: { leaderOf: () => undefined },
    forwarder: { forwardTo: unused },
    isGuarded: false,
  });
  return new CallStreams({
    calls: { propose: unused, proposeBatch: unused, read: unused },
    objects,
    env: hostEnvOrDefault(host),
  });
}
