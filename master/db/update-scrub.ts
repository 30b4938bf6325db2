/**
 * Applies the commands that quarantine diverged replicas and release them (scrub-commands.ts).
 *
 * These invariants hold no matter which master proposed the command:
 * - Only a strict minority of a shard's voters is in quarantine, and the remaining members can form a quorum.
 * - A shard is quarantined at most once a day.
 * - At most `PER_DAY_MAX` shards are quarantined per day.
 *
 * The last limit guards against false alarms. If a scrub finds different state hashes in many shards at the same time,
 * the states themselves are probably equal. More likely, the app hashes the same state differently on different hosts,
 * for example during an upgrade.
 */
import { roleOf } from "../../shared/types/membership.js";
import { isQuorum, toleratedLosses } from "../../shared/types/quorum.js";
import { type MasterCommandResult, okResult, refusedResult } from "./result.js";
import type { ScrubCommand } from "./scrub-commands.js";
import type { MasterState } from "./state/state.js";

const DAY_MS = 24 * 3_600_000;
const PER_DAY_MAX = 8;

export function applyScrubCommand(state: MasterState, c: ScrubCommand): MasterCommandResult {
  if (c.kind === "quarantine") return quarantine(state, c);
  const known = state.quarantines.get(c.shardId);
  if (known === undefined || known.replicaIds.length === 0) {
    return refusedResult("DL_ERR_REJECTED", `no replica of shard ${c.shardId} is in quarantine`);
  }
  state.quarantines.set(c.shardId, { ...known, replicaIds: [] });
  return okResult(c.shardId);
}

type NewQuarantine = Extract<ScrubCommand, { readonly kind: "quarantine" }>;

function quarantine(state: MasterState, c: NewQuarantine): MasterCommandResult {
  const { shardId, replicaIds, index, atMs } = c;
  const problem = unfit(state, c);
  if (problem !== undefined) return problem;
  forgetOld(state, atMs);
  if (state.quarantines.has(shardId)) {
    return refusedResult("DL_ERR_REJECTED", `shard ${shardId} had replicas in quarantine within a day`);
  }
  const today = [...state.quarantines.values()].filter((q) => atMs - q.atMs < DAY_MS).length;
  if (today >= PER_DAY_MAX) {
    const what = `${today} shards differed within a day: does the app hash alike on all hosts?`;
    return refusedResult("DL_ERR_REJECTED", what);
  }
  state.quarantines.set(shardId, { shardId, replicaIds: [...replicaIds], index, atMs });
  return okResult(shardId);
}

function unfit(
  state: MasterState,
  { shardId, replicaIds, lineage, cci }: NewQuarantine,
): MasterCommandResult | undefined {
  const shard = state.shards.get(shardId);
  if (shard === undefined || shard.tombstone) return refusedResult("DL_ERR_SHARD_NOT_FOUND", `shard ${shardId}`);
  const m = shard.confirmed;
  if (m === undefined || m.lineage !== lineage || m.configChangeIndex !== cci) {
    return refusedResult("DL_ERR_FENCED", `shard ${shardId} is not at lineage ${lineage}, membership ${cci}`);
  }
  const roles = replicaIds.map((replicaId) => roleOf(m, replicaId));
  const known = roles.every((role) => role === "voter" || role === "nonVoting");
  if (roles.length === 0 || !known || new Set(replicaIds).size !== replicaIds.length) {
    return refusedResult("DL_ERR_INVALID_ARGUMENT", `replicas ${replicaIds.join(", ")} of shard ${shardId}`);
  }
  const voters = roles.filter((role) => role === "voter").length;
  const keepsQuorum = isQuorum(m, (id) => !replicaIds.includes(id));
  if (voters > 0 && (voters > toleratedLosses(m.voters.size) || !keepsQuorum)) {
    return refusedResult("DL_ERR_UNSAFE", `${voters} of ${m.voters.size} voters of shard ${shardId} are no minority`);
  }
  return undefined;
}

/** Removes the quarantine records that are older than a day and whose replicas are no longer members. */
function forgetOld(state: MasterState, atMs: number): void {
  for (const { shardId, replicaIds, atMs: sinceMs } of [...state.quarantines.values()]) {
    const m = state.shards.get(shardId)?.confirmed;
    const stays = m !== undefined && replicaIds.some((replicaId) => roleOf(m, replicaId) !== undefined);
    if (!stays && atMs - sinceMs >= DAY_MS) state.quarantines.delete(shardId);
  }
}
