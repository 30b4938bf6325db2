/** Collects the leading master's counts, warnings and verdict. Both `status` and the dashboard's overview show them. */
import type { SteppedComputation } from "../../shared/scheduling/sliced.js";
import { buildCapacityStatus, explainBrokenLinks, type PlanView } from "../plan/index.js";
import { summarizeHostFaults } from "./host-notes.js";
import { collectKeyspaceStats, keyspaceSummaryOf } from "./keyspace-views.js";
import type { LeadingMasterState } from "./leader-state.js";
import { describeBrokenLinks, describeExcessiveRoundTrip } from "./network-notes.js";
import { describeOverloadedHosts } from "./overload-notes.js";
import { countRestrictedShards } from "./shard-restrictions.js";
import {
  collectShardWarnings,
  countShardsByState,
  countShardsShownInStatus,
  describeTroubledReplicas,
  isCutOffFromBus,
} from "./shard-views.js";
import { type DeploymentVerdict, judgeDeployment, type VerdictFacts } from "./verdict.js";
import { countHostsByState, masterModeWithReason } from "./views.js";

/** What the running master knows besides its view and its plan. */
export interface MasterFacts extends Pick<VerdictFacts, "masters" | "backup" | "certificates"> {
  readonly rttMs?: number | undefined;
}

/** The counts and warnings about a deployment, and the verdict that follows from them. */
export interface DeploymentHealth
  extends Omit<VerdictFacts, keyof MasterFacts | "keyspaces" | "hostsDrained" | "awaitsRestore"> {
  readonly keyspaces: ReturnType<typeof keyspaceSummaryOf>[];
  /** Says whether the data fits after the loss of one machine. It does not affect the verdict. */
  readonly machineLoss: string;
  readonly verdict: DeploymentVerdict;
}

/** Assesses the deployment, in steps. */
export function* assessDeployment(
  leading: LeadingMasterState,
  master: MasterFacts,
): SteppedComputation<DeploymentHealth> {
  const { view, plan } = leading;
  const shardsUnknown = isCutOffFromBus(leading);
  const found = {
    mode: masterModeWithReason(leading, "").mode,
    hosts: countHostsByState(view),
    shards: countShardsShownInStatus(view.db, plan),
    shardStates: yield* countShardsByState(leading),
    shardRestrictions: yield* countRestrictedShards(view),
    shardsUnknown,
    ...collectShardWarnings(leading),
    stalledReplicas: describeTroubledReplicas(plan),
    keyspaces: (yield* collectKeyspaceStats(view)).map(keyspaceSummaryOf),
    // These notes describe the present from the last reports, which do not age while the master cannot receive any.
    ...(shardsUnknown ? NO_HOST_NOTES : yield* notesAboutHosts(leading, master)),
  };
  const others = { hostsDrained: countDrainedHosts(view), awaitsRestore: view.db.ancestry.awaitsRestore };
  return { ...found, verdict: judgeDeployment({ ...found, ...master, ...others }) };
}

const NO_HOST_NOTES = {
  hostNotes: [],
  overloadNotes: [],
  heapNotes: [],
  diskNotes: [],
  networkNotes: [],
  machineLoss: "",
};

function* notesAboutHosts({ view, plan }: LeadingMasterState, { rttMs }: MasterFacts) {
  const capacity = yield* buildCapacityStatus(view, plan);
  return {
    hostNotes: summarizeHostFaults(view).lines,
    overloadNotes: describeOverloadedHosts(view),
    heapNotes: capacity.heap.lines,
    diskNotes: capacity.disk.lines,
    machineLoss: capacity.machineLoss,
    networkNotes: [
      ...describeExcessiveRoundTrip(view.detector.hosts.values(), rttMs),
      ...describeBrokenLinks(explainBrokenLinks(view)),
    ],
  };
}

function countDrainedHosts({ db }: PlanView): number {
  const draining = [...db.hosts.values()].filter(({ draining, removed }) => draining && !removed);
  return draining.filter(({ hostId }) => (db.placedCounts.get(hostId) ?? 0) === 0).length;
}
