/** Builds the report that a host sends to its masters. */

import type { Env } from "../../shared/env/env.js";
import { parseReservation } from "../../shared/input/reservation.js";
import type { TimeSlicer } from "../../shared/scheduling/time-slicer.js";
import { FEATURE_LEVEL_MAX } from "../../shared/types/features.js";
import type { FencingToken } from "../../shared/types/fencing-token.js";
import type { HostLoad, NodeHostInfo } from "../../shared/types/host-report.js";
import { HOST_REQUEST_PROTOCOL_LEVEL } from "../../shared/types/host-request.js";
import type { ShardId, TimeMs } from "../../shared/types/ids.js";
import type { ClusterInfo, MemberProgress } from "../../shared/types/replica-report.js";
import { VERSION } from "../../shared/version.js";
import type { HostInfoOptions, NodeHostState } from "../api/observing/info.js";
import type { NodeHostOptions } from "../api/options/options.js";
import type { LocalSplit } from "../api/transfers/split-children.js";
import type { DiskSpaceMeter } from "./disk-space-meter.js";
import type { LoadMeter } from "./load-meter.js";
import type { ShardLoadMeter } from "./shard-loads.js";

/**
 * Adds the replica's load to its report row. If the size of a snapshot transfer is unknown, the shard's size is used as
 * an estimate.
 */
function withLoad(row: ClusterInfo, loads: Pick<ShardLoadMeter, "of">): ClusterInfo {
  const load = loads.of(row.shardId);
  if (load === undefined) return row;
  if (row.progress.every(({ copy }) => copy?.totalBytes !== 0)) return { ...row, load };
  const progress = row.progress.map((member): MemberProgress => {
    const { copy } = member;
    if (copy?.totalBytes !== 0) return member;
    return { ...member, copy: { ...copy, totalBytes: Math.max(copy.sentBytes, load.sizeBytes) } };
  });
  return { ...row, progress, load };
}

function withSplit(row: ClusterInfo, host: ReportedHost): ClusterInfo {
  const split = row.fault === "" ? host.splitOf(row.shardId) : undefined;
  if (split === undefined) return row;
  const { childIndex: _, ...reported } = split;
  return { split: reported, ...row };
}

/** A reserved host also has the label of its reservation, so that it matches the rules that name that label. */
function labelsAndReservationOf({ options }: ReportedHost): Pick<NodeHostInfo, "labels" | "reserved"> {
  const { labels = {}, reserved } = options;
  const label = parseReservation(reserved);
  return label === undefined ? { labels } : { labels: { ...labels, [label.key]: label.value }, reserved };
}

/** The part of a host that its report needs. */
interface ReportedHost {
  readonly options: Pick<NodeHostOptions, "region" | "labels" | "reserved">;
  readonly capacity: { readonly heap: { use(): Partial<HostLoad> } };
  readonly slicer: Pick<TimeSlicer, "calls">;
  getNodeHostInfo(options: HostInfoOptions): NodeHostState;
  splitOf(shardId: ShardId): LocalSplit | undefined;
}

/** The meters and values, besides the host itself, from which a host's report is built. */
export interface HostReportContext {
  readonly env: Pick<Env, "now" | "rssBytes">;
  readonly disk: Pick<DiskSpaceMeter, "space">;
  readonly meter: Pick<LoadMeter, "effort" | "writesPerSecond">;
  readonly loads: Pick<ShardLoadMeter, "of" | "measure">;
  readonly apiAddress: string;
  /** Time at which the host was opened. */
  readonly openedMs: TimeMs;
  readonly apps: ReadonlyMap<string, unknown>;
  readonly sequence?: number;
  readonly stopping?: boolean;
  /**
   * Returns the peers that do not respond. It is called right after the replicas are read, so that the peers and the
   * replicas are reported as of the same moment. Default: no silent peers.
   */
  readonly silentPeers?: () => NodeHostInfo["silentPeers"];
  /** Omits the state hashes of the replicas (see ShardInfoOptions). The masters do not use the hashes in reports. */
  readonly skipStateHash?: boolean;
  /** The highest lineage and term of any master whose request this host has accepted. */
  readonly highestMaster?: FencingToken;
}

/** Creates the complete report of a host, for masters and for the gRPC API. */
export async function buildHostReport(host: ReportedHost, context: HostReportContext): Promise<NodeHostInfo> {
  const { freeBytes, sizeBytes, data } = await context.disk.space();
  await context.loads.measure();
  const { identity, clusterInfo, logInfo, raftAddress, log, ...rest } = host.getNodeHostInfo({
    skipStateHash: context.skipStateHash ?? false,
  });
  const { directoryFault, recoveredSequence, durableSequence } = rest;
  const overload = host.slicer.calls.meter.overload();
  return {
    deploymentId: identity.deploymentId,
    hostId: identity.hostId,
    dataSetId: identity.dataSetId,
    incarnation: identity.incarnation,
    sequence: context.sequence ?? 0,
    stateVersion: 0,
    digest: "",
    raftAddress,
    apiAddress: context.apiAddress,
    region: host.options.region ?? "",
    ...labelsAndReservationOf(host),
    apps: [...context.apps.keys()],
    clusterInfo: clusterInfo.map((row) => withLoad(withSplit(row, host), context.loads)),
    logInfoIncluded: true,
    logInfo,
    silentPeers: context.silentPeers?.() ?? [],
    stopping: context.stopping ?? false,
    highestMasterLineage: context.highestMaster?.lineage ?? 0,
    highestMasterTerm: context.highestMaster?.term ?? 0,
    directoryFault,
    recoveredSequence,
    durableSequence,
    controlLevel: HOST_REQUEST_PROTOCOL_LEVEL,
    version: VERSION,
    featureLevel: FEATURE_LEVEL_MAX,
    uptimeMs: Math.round(context.env.now() - context.openedMs),
    load: {
      replicas: clusterInfo.length,
      leaders: clusterInfo.filter((info) => info.isLeader).length,
      diskUsedBytes: log.diskBytes,
      diskFreeBytes: freeBytes,
      diskSizeBytes: sizeBytes,
      ...(data && { dataFreeBytes: data.freeBytes, dataSizeBytes: data.sizeBytes }),
      diskFull: rest.diskFull,
      rssBytes: context.env.rssBytes?.() ?? 0,
      writesPerSecond: context.meter.writesPerSecond(clusterInfo),
      ...context.meter.effort(),
      ...host.capacity.heap.use(),
      ...(overload && { overload }),
    },
  };
}
