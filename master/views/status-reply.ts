/** Builds a master's reply to the status request. */
import { pluralize } from "../../shared/text/count.js";
import type { Master, ScrubProgress } from "../loop/index.js";
import { featureLevelNoteLines } from "../plan/index.js";
import type { DeploymentHealth } from "./health.js";
import type { LeadingMasterState } from "./leader-state.js";
import { backupAndCertificateStatus } from "./protection.js";
import { countShardsShownInStatus } from "./shard-views.js";
import { NO_LEADER_VERDICT } from "./verdict.js";
import { masterModeWithReason } from "./views.js";

interface StatusContext {
  readonly leading: LeadingMasterState | undefined;
  /** Undefined if another master leads. */
  readonly health: DeploymentHealth | undefined;
  /** Why the request could not be forwarded to the leading master. */
  readonly why: string;
}

/** Only a leading master has the figures about hosts and shard health. */
export function buildMasterStatusReply(master: Master, version: string, { leading, health, why }: StatusContext) {
  const { deploymentId, bus, timing, mutualTls, controlSignatures = "require" } = master.options;
  const { replicaId } = master;
  const { lineage, configChangeIndex } = master.store.info();
  const { leaderId, term } = master.store.leadership();
  const db = master.store.view();
  return {
    deploymentId,
    version,
    replicaId,
    leaderId,
    term,
    masters: master.members(),
    lineage,
    configChangeIndex,
    busConnected: bus.status().connected,
    ...masterModeWithReason(leading, [why, waitingText(master)].filter((text) => text !== "").join("; ")),
    ...(health === undefined
      ? { shards: countShardsShownInStatus(db, undefined), shardsUnknown: true, verdict: NO_LEADER_VERDICT }
      : healthFieldsOf(health)),
    operationsOpen: db.operations.size,
    featureLevel: db.featureLevel,
    featureLevelNotes: leading === undefined ? [] : featureLevelNoteLines(leading.view),
    downAfterMs: timing.downMs,
    scrub: leading === undefined ? "" : scrubText(master.scrubber.progress),
    controlSignatures: mutualTls === undefined ? "" : controlSignatures,
    unverifiedSenders: master.unverified.list(),
    ...backupAndCertificateStatus(master, leading?.view),
  };
}

function healthFieldsOf({ mode: _, ...health }: DeploymentHealth) {
  const { shards, shardStates, shardsUnknown } = health;
  const { healthy, unavailable } = shardStates;
  // Programs conclude from these two counts that all other shards are healthy, so every other state is "degraded" here.
  return {
    ...health,
    shardsUnavailable: unavailable,
    shardsDegraded: shardsUnknown ? 0 : shards - healthy - unavailable,
  };
}

const FIRST_START = "if those have never run, start a majority of the masters with --assume-new";
/**
 * The `--assume-new` hint is shown only after the master has run for this long. Masters never start at exactly the same
 * moment, so even in a normal start a master waits briefly for the others. The hint must not appear then, because the
 * flag skips a safety check.
 */
const FIRST_START_HINT_MS = 30_000;

/** Returns why this master does not take part in shard 0 yet, or "" if it does. */
function waitingText(master: Master): string {
  const { store } = master;
  const { waiting } = store.info();
  if (waiting === "" || store.view().deploymentId !== 0) return waiting;
  return master.uptimeMs() < FIRST_START_HINT_MS ? waiting : `${waiting}; ${FIRST_START}`;
}

function scrubText({ startedAtMs, endedAtMs, running, total, checked, equal, findings }: ScrubProgress): string {
  if (startedAtMs === 0) return "";
  const bad = new Set(findings.filter((f) => f.verdict !== "unchecked").map((f) => f.shardId)).size;
  const problems = bad === 0 ? "no damage or differences reported" : `${bad} with damaged or differing replicas`;
  const rest = checked - equal - bad;
  const when = running ? "in progress" : `ended ${new Date(endedAtMs).toISOString()}`;
  return `${checked} of ${pluralize(total, "shard")} processed, ${problems}${rest > 0 ? `, ${rest} not fully compared` : ""}; ${when}`;
}
