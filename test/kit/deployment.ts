/**
 * A deployment for tests: three masters and some NodeHosts in one process, with real disks and sockets and a simulated
 * broker. Tests control it only through the gRPC admin API.
 */
import assert from "node:assert/strict";
import * as path from "node:path";
import type { TestContext } from "node:test";
import { Client, credentials } from "@grpc/grpc-js";
import { freePortTriples } from "../../deploy/cli/local/ports.js";
import { fetchShardZeroMembership } from "../../deploy/cli/process/find-shard-zero.js";
import { type AdminService, startAdminService } from "../../master/api/index.js";
import { deriveDetectorTiming } from "../../master/detect/index.js";
import { Master } from "../../master/loop/index.js";
import type { MasterMember } from "../../master/members/index.js";
import { decodeKvAnswer, encodeKvCommand, encodeKvQuery, encodeKvText, kvApp } from "../../nodehost/apps/index.js";
import { type App, NodeHost, type NodeHostOptions } from "../../nodehost/index.js";
import { SimBroker } from "../../nodehost/testkit/bus/sim-broker.js";
import type { Bus } from "../../shared/bus/index.js";
import { ShardClient } from "../../shared/client/index.js";
import { isOpError } from "../../shared/errors.js";
import { withPortOffset } from "../../shared/input/host-port.js";
import { callUnary, MASTER_SERVICE, type Method } from "../../shared/wire/index.js";
import { createSteadyEnv } from "./steady.js";
import { tempDir } from "./temp.js";
import { eventually, HANG_MS } from "./wait.js";

const DEPLOYMENT = 77;
export const TIMING = deriveDetectorTiming(2_000);
const SETTINGS = { electionTicks: 10, heartbeatTicks: 1, snapshotEntries: 100, compactionOverhead: 10 };
const RTT_MS = 20;
const LONG_TIMEOUT = { timeoutMs: HANG_MS };

/** Errors that a call may get during an election. */
const BETWEEN_LEADERS = ["DL_ERR_NOT_LEADER", "DL_ERR_UNREACHABLE", "DL_ERR_SHARD_NOT_READY"];

interface RunningMaster {
  readonly master: Master;
  readonly api: AdminService;
}

export class Deployment {
  readonly #dir: string;
  readonly #env = createSteadyEnv();
  /** Takes the place of NATS. */
  readonly broker = new SimBroker({ env: createSteadyEnv() });
  readonly members: readonly MasterMember[];
  readonly masters = new Map<number, RunningMaster>();
  readonly hosts = new Map<number, NodeHost>();
  readonly #hostBuses = new Map<number, Bus>();
  readonly #clients = new Map<string, Client>();
  readonly shards: ShardClient;
  /** Raft addresses of spare masters. */
  spares: readonly string[] = [];
  /** Gives each master a `backupDir` of its own, such as m1-backups. */
  hasBackupDirs = false;
  #balanceUntilMs = 0;

  constructor(dir: string, members: readonly MasterMember[]) {
    this.#dir = dir;
    this.members = members;
    this.shards = new ShardClient((shardId) => this.#route(shardId));
  }

  /** Creates a deployment in which nothing runs yet. */
  static async make(t: TestContext): Promise<Deployment> {
    const ports = await freePortTriples(3);
    const members = ports.map((port, at) => memberAt(at + 1, `127.0.0.1:${port}`));
    const deployment = new Deployment(await tempDir(), members);
    t.after(() => deployment.close());
    return deployment;
  }

  /** `app` returns the app that each host runs as kv. */
  static async open(
    t: TestContext,
    hosts: number,
    app: (i: number) => App = () => kvApp(),
    hasBackupDirs = false,
  ): Promise<Deployment> {
    const deployment = await Deployment.make(t);
    deployment.hasBackupDirs = hasBackupDirs;
    const { members } = deployment;
    await Promise.all(members.map(({ replicaId }) => deployment.openMaster(replicaId)));
    await Promise.all(Array.from({ length: hosts }, (_, i) => deployment.openHost(i, app(i))));
    await eventually("all hosts are up", async () => {
      const { hosts: all } = await deployment.call(MASTER_SERVICE.listHosts, {});
      return all.length === hosts && all.every((host) => host.state === "up");
    });
    return deployment;
  }

  /** Opens one of the three initial masters. */
  openMaster(replicaId: number, assumeNew = false): Promise<Master> {
    const { raftAddress = "" } = this.members[replicaId - 1] ?? {};
    return this.#openMaster(`m${replicaId}`, raftAddress, { members: this.members, assumeNew });
  }

  /** Opens a master in this directory at this address. It first asks the running masters, as the command does. */
  openMasterAt(directory: string, raftAddress: string, onFatal?: (error: unknown) => void): Promise<Master> {
    return this.#openMaster(directory, raftAddress, {
      members: this.members,
      ...(onFatal === undefined ? {} : { onFatal }),
    });
  }

  /** Opens a master whose member list contains only itself, so it has no other master to ask. */
  openAlone(replicaId: number, directory: string, raftAddress: string): Promise<Master> {
    return this.#openMaster(directory, raftAddress, { members: [memberAt(replicaId, raftAddress)] });
  }

  async #openMaster(
    directory: string,
    raftAddress: string,
    options: {
      readonly members: readonly MasterMember[];
      readonly onFatal?: (error: unknown) => void;
      readonly assumeNew?: boolean;
    },
  ): Promise<Master> {
    const bus = this.broker.createBus(`master-${directory}`);
    const dataDir = this.pathOf(directory);
    const running = [...this.masters.values()].map(({ api }) => api.address);
    const listed = options.members.map((m) => m.apiAddress);
    const known = () =>
      fetchShardZeroMembership(options.members === this.members ? [...listed, ...running] : [], DEPLOYMENT);
    const { spares } = this;
    const base = { spares, env: this.#env, bus, deploymentId: DEPLOYMENT, raftAddress, known, dataDir, ...options };
    const master = await Master.open({ ...base, timing: TIMING, rttMs: RTT_MS });
    master.setBalanceWindow(this.#balanceUntilMs);
    const address = withPortOffset(raftAddress, 1);
    const backupDir = this.hasBackupDirs ? `${dataDir}-backups` : undefined;
    const service = { env: this.#env, master, address, backupDir };
    const api = await startAdminService({ ...service, version: "test", settings: SETTINGS });
    this.masters.set(master.replicaId, { master, api });
    return master;
  }

  /** Balancing and automatic splits are off by default, because they would race with a test's own moves and calls. */
  enableBalancing(): void {
    this.#balanceUntilMs = Number.POSITIVE_INFINITY;
    for (const { master } of this.masters.values()) master.setBalanceWindow(this.#balanceUntilMs);
  }

  /** Path of a directory of this deployment. */
  pathOf(directory: string): string {
    return path.join(this.#dir, directory);
  }

  async closeMaster(replicaId: number): Promise<void> {
    const running = this.masters.get(replicaId);
    this.masters.delete(replicaId);
    await running?.api.close();
    await running?.master.close();
    await running?.master.options.bus.close();
  }

  async openHost(i: number, app = kvApp(), options: Partial<NodeHostOptions> = {}): Promise<NodeHost> {
    const bus = this.broker.createBus(`host-${i}`);
    this.#hostBuses.set(i, bus);
    const host = await NodeHost.open({
      raftAddress: "127.0.0.1:0",
      apiAddress: "127.0.0.1:0",
      dataDir: path.join(this.#dir, `h${i}`),
      deploymentId: DEPLOYMENT,
      rttMs: RTT_MS,
      labels: { machine: `m${i}`, name: `host-${i}` },
      apps: [app],
      master: {
        nats: bus,
        reportIntervalMs: TIMING.reportIntervalMs,
        peerSilenceMs: TIMING.peerEvidenceMs,
        // These masters have no certificates, even if a host has some.
        controlSignatures: "accept",
      },
      env: this.#env,
      ...options,
    });
    this.hosts.set(i, host);
    return host;
  }

  async closeHost(i: number): Promise<void> {
    const host = this.hosts.get(i);
    this.hosts.delete(i);
    await host?.close();
    // Closes the bus, so that the host can be opened again.
    await this.#hostBuses.get(i)?.close();
  }

  /** Asks the running masters in order until one answers. Rejects if the call is refused permanently. */
  call<Sent, Got>(method: Method<Sent, unknown, never, Got, false>, request: Sent): Promise<Got> {
    return eventually("a master answers", async () => {
      for (const replicaId of this.masters.keys()) {
        try {
          return { answer: await this.callAt(replicaId, method, request) };
        } catch (error) {
          if (!isOpError(error)) throw error;
          if (!BETWEEN_LEADERS.includes(error.code)) return { error };
        }
      }
      return undefined;
    }).then((result) => {
      if ("error" in result) throw result.error;
      return result.answer;
    });
  }

  callAt<Sent, Got>(id: number, method: Method<Sent, unknown, never, Got, false>, request: Sent): Promise<Got> {
    const running = this.masters.get(id);
    const address = running?.api.address ?? this.members[id - 1]?.apiAddress ?? "";
    let client = this.#clients.get(address);
    if (client === undefined) {
      client = new Client(address, credentials.createInsecure(), { "grpc.max_reconnect_backoff_ms": 200 });
      this.#clients.set(address, client);
    }
    return callUnary(client, method, request, LONG_TIMEOUT);
  }

  /** The leader's status. A master that cannot reach a leader answers from its own state, which may be stale. */
  status() {
    return eventually("the leader gives the status", async () => {
      for (const replicaId of this.masters.keys()) {
        const status = await this.callAt(replicaId, MASTER_SERVICE.status, {});
        if (status.mode !== "following") return status;
      }
      return undefined;
    });
  }

  leaderId(): Promise<number> {
    return eventually("a master leads", () => {
      for (const [id, { master }] of this.masters) if (master.loop.lastPlan !== undefined) return id;
      return undefined;
    });
  }

  async #route(shardId: number): Promise<string[]> {
    const { replicas } = await this.call(MASTER_SERVICE.getShard, { shardId });
    const { hosts } = await this.call(MASTER_SERVICE.listHosts, {});
    const leaderFirst = [...replicas].sort((a, b) => Number(b.isLeader ?? false) - Number(a.isLeader ?? false));
    return leaderFirst.map((r) => hosts.find((h) => h.hostId === r.hostId)?.apiAddress ?? "");
  }

  /**
   * Resolves when the leading master knows that every host is reachable by its peers. Until then it prefers the hosts known
   * to be reachable.
   */
  allReached(): Promise<void> {
    return eventually("all hosts reach each other", () =>
      [...this.masters.values()].some(({ master }) => {
        const view = master.loop.view();
        const hosts = [...(view?.detector.hosts.values() ?? [])];
        // A host also counts as reached before anybody has tried.
        const hasTried = (hostId: string): boolean => view?.reports.of(hostId)?.contacts?.length === hosts.length - 1;
        return hosts.length > 0 && hosts.every(({ hostId, reached }) => reached && hasTried(hostId));
      }),
    ).then(() => {});
  }

  allHealthy(): Promise<void> {
    return eventually("all shards are healthy", async () => {
      const shards = (await this.allShards()).filter(({ state }) => state !== "tombstoned");
      for (const { shardId, state, reason } of shards)
        assert.ok(state === "healthy", `shard ${shardId} is ${state}: ${reason}`);
      return shards.length > 0;
    }).then(() => {});
  }

  /** Reads all pages, because the first one is empty after a restore that has skipped many ids. */
  async allShards() {
    let page = await this.call(MASTER_SERVICE.listShards, {});
    const shards = [...page.shards];
    while (page.nextShardId !== 0) {
      page = await this.call(MASTER_SERVICE.listShards, { afterShardId: page.nextShardId });
      shards.push(...page.shards);
    }
    return shards;
  }

  /** Number of replicas of all shards on these hosts. */
  async membersOn(hostIds: readonly string[]): Promise<number> {
    const shards = await this.allShards();
    return shards.flatMap((s) => s.replicas ?? []).filter((r) => hostIds.includes(r.hostId ?? "")).length;
  }

  async put(shardId: number, key: string, value: string): Promise<void> {
    const command = encodeKvCommand({ op: "put", key: encodeKvText(key), value: encodeKvText(value) });
    const { value: status } = await this.shards.propose(shardId, command, LONG_TIMEOUT);
    assert.equal(status, 0);
  }

  async get(shardId: number, key: string): Promise<string> {
    const bytes = await this.shards.read(shardId, encodeKvQuery({ op: "get", key: encodeKvText(key) }), LONG_TIMEOUT);
    return new TextDecoder().decode(decodeKvAnswer(bytes ?? new Uint8Array([0])).bytes);
  }

  async close(): Promise<void> {
    this.shards.close();
    for (const client of this.#clients.values()) client.close();
    for (const i of [...this.hosts.keys()]) await this.closeHost(i);
    for (const id of [...this.masters.keys()]) await this.closeMaster(id);
  }
}

function memberAt(replicaId: number, raftAddress: string): MasterMember {
  return { replicaId, raftAddress, apiAddress: withPortOffset(raftAddress, 1) };
}

export function codeIs(code: string, detail: RegExp = /./) {
  return (error: unknown): boolean => {
    assert.ok(isOpError(error), String(error));
    assert.equal(error.code, code, error.message);
    assert.match(error.message, detail);
    return true;
  };
}
