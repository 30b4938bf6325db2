/**
 * A simulated host: reports through the real master client what a host with that many replicas would report. Its
 * replicas are only rows. When another host dies, they report it as missing, and followers take over from its leaders.
 */
import { HostAgent } from "../../../nodehost/agent/host-agent.js";
import { NatsMasterClient } from "../../../nodehost/agent/nats-master-client.js";
import type { IMasterClient } from "../../../nodehost/api/options/imaster-client.js";
import type { Bus } from "../../../shared/bus/port.js";
import type { Env } from "../../../shared/env/env.js";
import { FEATURE_LEVEL_MAX } from "../../../shared/types/features.js";
import type { NodeHostInfo } from "../../../shared/types/host-report.js";
import { HOST_REQUEST_PROTOCOL_LEVEL, type HostRequest } from "../../../shared/types/host-request.js";
import type { ShardId } from "../../../shared/types/ids.js";
import type { ClusterInfo } from "../../../shared/types/replica-report.js";
import { VERSION } from "../../../shared/version.js";
import {
  APP,
  DEPLOYMENT,
  hostIdOf,
  hostsOf,
  leaderOf,
  membershipOf,
  raftAddressOf,
  replicaIdOf,
  type Size,
} from "./layout.js";

const COMMIT = 1_000;
/** Time until followers replace a lost leader. */
const ELECTION_MS = 1_000;

export interface SimHostOptions {
  readonly env: Env;
  readonly bus: Bus;
  readonly size: Size;
  readonly host: number;
  readonly shardIds: readonly ShardId[];
  readonly reportIntervalMs: number;
  readonly peerEvidenceMs: number;
  /** Dead hosts, with the time of their death. */
  readonly dead: ReadonlyMap<number, number>;
  readonly onRequest: (request: HostRequest) => void;
}

export class SimHost {
  readonly #options: SimHostOptions;
  readonly #rows: ClusterInfo[];
  readonly #agent: HostAgent;
  readonly #client: IMasterClient;
  /**
   * Positions in `#rows` of shards with a member on a dead host, and the number of deaths for which they were computed.
   */
  #bereaved: { readonly deaths: number; readonly places: readonly number[] } = { deaths: 0, places: [] };
  #isDead = false;
  #lastReportMs = 0;

  constructor(options: SimHostOptions) {
    this.#options = options;
    const { env, bus, size, host, shardIds, reportIntervalMs, onRequest } = options;
    this.#rows = shardIds.map((shardId) => this.#row(shardId, leaderOf(size, shardId)));
    const client = new NatsMasterClient({
      bus,
      env,
      deploymentId: DEPLOYMENT,
      reportIntervalMs,
      onPushed: () => void client.handleMasterRequests(),
      host: {
        hostId: hostIdOf(host),
        // Records the request, and refuses it.
        execute: async (request) => {
          onRequest(request);
          const { requestId } = request;
          return { requestId, hostId: hostIdOf(host), ok: false, code: "DL_ERR_SYSTEM_BUSY", detail: "simulated" };
        },
        refuseDirectory: (code, detail) => {
          throw new Error(`host ${host} is refused: ${code} ${detail}`);
        },
        learnAddress: () => {},
        learnRegistry: () => {},
      },
    });
    this.#client = client;
    const sendNodeHostInfo: IMasterClient["sendNodeHostInfo"] = async (url, report, call) => {
      if (this.#isDead) return;
      this.#lastReportMs = Date.now();
      await client.sendNodeHostInfo(url, report, call);
    };
    const mortal: IMasterClient = {
      name: client.name,
      stop: () => client.stop(),
      getDeploymentId: (url, call) => client.getDeploymentId(url, call),
      handleMasterRequests: () => client.handleMasterRequests(),
      sendNodeHostInfo,
    };
    const info = async (sequence: number): Promise<NodeHostInfo> => this.infoNow(sequence);
    this.#agent = new HostAgent({ client: mortal, url: "", env, reportIntervalMs, info });
  }

  start(): void {
    this.#agent.start();
  }

  /** Power loss: the host is silent from now on. Returns the time of its last report, by the machine's clock. */
  die(): number {
    this.#isDead = true;
    void this.#client.stop();
    return this.#lastReportMs;
  }

  #row(shardId: ShardId, leader: number): ClusterInfo {
    const { size, host, dead, env } = this.#options;
    const hosts = hostsOf(size, shardId);
    const own = hosts.indexOf(host);
    const isLeader = own === leader;
    const progress = hosts.flatMap((other, k) => {
      const since = dead.get(other);
      const silentMs = since === undefined ? 20 : Math.round(env.now() - since);
      return k === own ? [] : [{ replicaId: replicaIdOf(shardId, k), match: COMMIT, silentMs }];
    });
    return {
      shardId,
      replicaId: replicaIdOf(shardId, own),
      app: APP,
      isLeader,
      leaderId: replicaIdOf(shardId, leader),
      term: 2 + (leader === leaderOf(size, shardId) ? 0 : 1),
      role: "voter",
      membership: membershipOf(size, shardId),
      configChangeIndex: 3,
      lineage: 0,
      pending: false,
      incomplete: false,
      applied: COMMIT,
      commit: COMMIT,
      progress: isLeader ? progress : [],
      fault: "",
      stateHash: "",
      waiting: "",
    };
  }

  /** The rows at this moment. Only rows of shards with a member on a dead host change over time. */
  #now(): readonly ClusterInfo[] {
    const { size, dead, env } = this.#options;
    if (this.#bereaved.deaths !== dead.size) {
      const places = this.#rows.flatMap((row, i) => (hostsOf(size, row.shardId).some((h) => dead.has(h)) ? [i] : []));
      this.#bereaved = { deaths: dead.size, places };
    }
    const rows = [...this.#rows];
    for (const i of this.#bereaved.places) {
      const shardId = this.#rows[i]?.shardId ?? 0;
      const hosts = hostsOf(size, shardId);
      const first = leaderOf(size, shardId);
      const next = hosts.findIndex((host) => !dead.has(host));
      const sinceMs = env.now() - (dead.get(hosts[first] ?? -1) ?? Number.POSITIVE_INFINITY);
      rows[i] = this.#row(shardId, sinceMs > ELECTION_MS ? next : first);
    }
    return rows;
  }

  /** The report of this moment. */
  infoNow(sequence: number): NodeHostInfo {
    const { host, env, dead, peerEvidenceMs } = this.#options;
    const clusterInfo = this.#now();
    const silent = [...dead].map(([other, since]) => ({
      target: hostIdOf(other),
      silentMs: Math.round(env.now() - since),
    }));
    return {
      deploymentId: DEPLOYMENT,
      hostId: hostIdOf(host),
      dataSetId: `data-${host}`,
      incarnation: { counter: 1, nonce: "0123456789abcdef" },
      sequence,
      stateVersion: 0,
      digest: "",
      raftAddress: raftAddressOf(host),
      apiAddress: "",
      region: "",
      labels: {},
      apps: [APP],
      clusterInfo,
      logInfoIncluded: true,
      logInfo: clusterInfo,
      silentPeers: silent.filter(({ silentMs }) => silentMs >= peerEvidenceMs),
      stopping: false,
      highestMasterLineage: 0,
      highestMasterTerm: 0,
      directoryFault: "",
      recoveredSequence: 0,
      durableSequence: 0,
      controlLevel: HOST_REQUEST_PROTOCOL_LEVEL,
      version: VERSION,
      featureLevel: FEATURE_LEVEL_MAX,
      load: {
        replicas: clusterInfo.length,
        leaders: clusterInfo.filter((row) => row.isLeader).length,
        diskUsedBytes: 1e9,
        diskFreeBytes: 1e11,
        rssBytes: 1e8,
        diskWriteMs: 1,
        loopDelayMs: 1,
        cpuPercent: 10,
        diskSizeBytes: 1.01e11,
        diskFull: false,
        writesPerSecond: 0,
      },
    };
  }
}
