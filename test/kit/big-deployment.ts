/**
 * Builds, in memory, a leading master's view of a deployment of any size, with some silent hosts. For tests of the
 * dashboard and of command output.
 */
import { applyMasterCommand, MasterState, type ReplicaLocation } from "../../master/db/index.js";
import { deriveDetectorTiming, FailureDetector, ReportStore, registeredHosts } from "../../master/detect/index.js";
import {
  derivePlanConfig,
  EMPTY_PLAN_MEMORY,
  type Plan,
  type PlanView,
  runPlanningPass,
} from "../../master/plan/index.js";
import type { NodeHostInfo } from "../../shared/types/host-report.js";
import type { Membership } from "../../shared/types/membership.js";
import type { ClusterInfo, ShardLoad } from "../../shared/types/replica-report.js";
import { info, replica } from "./detect/detect-fixtures.js";

export interface BigOptions {
  readonly hosts: number;
  readonly shards: number;
  /** Number of hosts, from the first one on, that fall silent. */
  readonly silent: number;
  readonly zones: number;
  /** Time since they fell silent. By default long enough to count as down. */
  readonly silentForMs?: number;
  /** Replaces figures of the last host. */
  readonly lastLoad?: Partial<NodeHostInfo["load"]>;
}

const IDLE = { diskWriteMs: 1, loopDelayMs: 1, cpuPercent: 5, diskFull: false, writesPerSecond: 40 };
const SETTINGS = { electionTicks: 10, heartbeatTicks: 1, snapshotEntries: 0, compactionOverhead: 0 };
const VOTERS = [0, 1, 2] as const;
const ZERO_WALL_MS = 1_700_000_000_000;
const STEP_MS = 500;
const END_MS = 20_000;
const SILENT_FOR_MS = 10_000;
const REPORT_MS = 1_000;
const COVERAGE_MS = 5_000;

export function hostIdOf(i: number): string {
  return `00000000-0000-4000-8000-${String(i).padStart(12, "0")}`;
}

/** Time and memory grow with the size; 20,000 shards take about a second. */
export function bigDeployment(options: BigOptions): { readonly view: PlanView; readonly plan: Plan } {
  const state = new MasterState();
  const timing = deriveDetectorTiming(5_000);
  applyMasterCommand(state, { kind: "initDeployment", deploymentId: 7, atMs: ZERO_WALL_MS });
  for (let i = 0; i < options.hosts; i++) {
    applyMasterCommand(state, { kind: "registerHost", host: reportOf(i, options, []), atMs: ZERO_WALL_MS });
  }
  const reports = shardsOf(state, options);
  const detector = new FailureDetector(timing, 0);
  const store = new ReportStore(timing.reportIntervalMs);
  for (const report of reports) store.onReport(report);
  detector.onLink(true, 0);
  detector.onLeadership(true, 0);
  detector.setHosts(registeredHosts(state.view(), ZERO_WALL_MS));
  const dead = reports.slice(0, options.silent).map(({ raftAddress }) => ({ target: raftAddress, silentMs: END_MS }));
  const viewAt = (atMs: number): PlanView => ({
    db: state.view(),
    detector: detector.view(),
    reports: store,
    config: derivePlanConfig(timing),
    masterLineage: 0,
    masterTerm: 1,
    memory: EMPTY_PLAN_MEMORY,
    observeOnly: "",
    balanceUntilMs: 0,
    refusals: new Map(),
    wallClockMs: ZERO_WALL_MS + atMs,
  });
  let nowMs = 0;
  for (let sequence = 1; nowMs < END_MS; sequence++) {
    nowMs += STEP_MS;
    const isLate = nowMs > END_MS - (options.silentForMs ?? SILENT_FOR_MS);
    const silentPeers = isLate ? dead : [];
    detector.onProbe(nowMs);
    const heard = nowMs % REPORT_MS > 0 ? [] : isLate ? reports.slice(options.silent) : reports;
    for (const report of heard) detector.onReport({ ...report, sequence, silentPeers }, nowMs);
    // This reads every shard, so it runs only often enough to end the warm-up and to notice losses.
    if (nowMs % COVERAGE_MS === 0) {
      const { led, shards } = runPlanningPass(viewAt(nowMs), nowMs, 1).coverage;
      detector.onCoverage(led, shards);
    }
    detector.tick(nowMs);
  }
  const view = viewAt(nowMs);
  return { view, plan: runPlanningPass(view, view.detector.effectiveMs, 1) };
}

/** Creates the shards, each on three hosts in different zones, and returns the hosts' reports about them. */
function shardsOf(state: MasterState, options: BigOptions): NodeHostInfo[] {
  const { hosts, shards } = options;
  const clusters = Array.from({ length: hosts }, (): ClusterInfo[] => []);
  const atMs = ZERO_WALL_MS;
  for (let i = 0; i < shards; i++) {
    const places = VOTERS.map((v): ReplicaLocation => {
      const hostId = hostIdOf((i + v) % hosts);
      return { replicaId: 0, hostId, dataSetId: hostId };
    });
    const spec = { name: `name-${i + 1}`, app: "kv", voters: 3, nonVotings: 0, witnesses: 0, placement: [] };
    const full = { ...spec, region: "", settings: SETTINGS };
    applyMasterCommand(state, { kind: "createShard", clientKey: "", spec: full, places, atMs });
  }
  // One view for all shards, because each write after a view copies the state.
  for (const { shardId, bootstrap, operationId } of [...state.view().shards.values()]) {
    const membership = { ...NOBODY, voters: new Map(bootstrap.map((place) => [place.replicaId, place.hostId])) };
    applyMasterCommand(state, { kind: "confirmMembership", entries: [{ shardId, membership }], atMs });
    applyMasterCommand(state, { kind: "finishOperation", operationId, fromStep: 0, state: "done", note: "", atMs });
    const progress = bootstrap.map(({ replicaId }) => ({ replicaId, match: 5, silentMs: 0 }));
    for (const [nth, { replicaId }] of bootstrap.entries()) {
      const leads = nth === 0 ? { isLeader: true, progress, membership, incomplete: false, load: loadOf(shardId) } : {};
      clusters[(shardId - 1 + nth) % hosts]?.push(replica(shardId, replicaId, leads));
    }
  }
  return clusters.map((clusterInfo, i) => reportOf(i, options, clusterInfo));
}

/** A few shards are hot, and a few are large. */
function loadOf(shardId: number): ShardLoad {
  const writesPerSecond = shardId % 10 === 3 ? 100 * (shardId % 50) : 0;
  const sizeBytes = 1e6 * (shardId % 7);
  return { writesPerSecond, readsPerSecond: shardId % 3, bytesPerSecond: 100 * writesPerSecond, sizeBytes };
}

const NOBODY: Membership = {
  lineage: 0,
  configChangeIndex: 3,
  voters: new Map(),
  nonVotings: new Map(),
  witnesses: new Map(),
  removed: new Set(),
};

function reportOf(
  i: number,
  { zones, hosts, lastLoad }: BigOptions,
  clusterInfo: readonly ClusterInfo[],
): NodeHostInfo {
  const hostId = hostIdOf(i);
  const leaders = clusterInfo.filter((one) => one.isLeader).length;
  const load = {
    replicas: clusterInfo.length,
    leaders,
    diskUsedBytes: i * 1e9,
    diskFreeBytes: 2e12,
    diskSizeBytes: i * 1e9 + 2e12,
    rssBytes: 3e8,
    ...IDLE,
    ...(i === hosts - 1 && lastLoad),
  };
  return info(hostId, 1, {
    dataSetId: hostId,
    raftAddress: `host-${i}:7500`,
    apiAddress: `host-${i}:7501`,
    labels: { zone: `zone-${i % zones}`, machine: `machine-${i >> 1}` },
    apps: ["kv"],
    clusterInfo,
    uptimeMs: 1e7,
    load,
  });
}
