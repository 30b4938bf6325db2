/**
 * Adopts shards: the masters start to manage shards that they did not create. An adoption is based on the reports of
 * the shard's replicas, and happens in two cases:
 * - The call AdoptShard adopts a shard that was started manually.
 * - When a recovery of the masters ends, all unknown shards are adopted (recovery.ts).
 *
 * The shard's current app and member counts become its spec, the configuration that the masters maintain. The spec can
 * be changed afterwards.
 */

import { OpError } from "../../shared/errors.js";
import { invalidArgument } from "../../shared/input/arguments.js";
import type { ReplicaSettings } from "../../shared/types/host-request.js";
import type { ShardId } from "../../shared/types/ids.js";
import { type Membership, membersOf } from "../../shared/types/membership.js";
import { votingAfter } from "../../shared/types/quorum.js";
import type { Received } from "../../shared/wire/index.js";
import { compareMembershipVersions, type ShardToAdopt } from "../db/index.js";
import { CurrentReports } from "../detect/index.js";
import type { PlanView } from "../plan/index.js";
import { formatAuditReason } from "./audit.js";
import { checkNewShardName, checkShardSpec } from "./create-shards.js";
import type { AdminContext } from "./host-admin.js";

/**
 * Registers a running shard with the masters, which manage it from then on. Rejects with DL_ERR_SHARD_NOT_FOUND if no
 * host runs the shard, with DL_ERR_SHARD_NOT_READY if it has no leader, and with DL_ERR_REJECTED if masters could not
 * manage it: it has no app, or its members are identified by address instead of by host id. It is not an error if the
 * masters already know the shard.
 */
export async function adoptShard(
  context: AdminContext,
  settings: ReplicaSettings,
  request: Received.AdoptShardRequest,
) {
  const { env, master, view } = context;
  const { shardId, name, dryRun } = request;
  if (shardId < 1) throw invalidArgument(`shard_id is ${shardId}, expected at least 1`);
  const known = view.db.shards.get(shardId);
  if (known !== undefined && name !== "" && name !== known.spec.name) {
    const what = `shard ${shardId} already exists, and is not named ${JSON.stringify(name.slice(0, 128))}`;
    throw new OpError("DL_ERR_SHARD_EXISTS", `${what}: rename it with shard change`);
  }
  if (known !== undefined) return { adopted: false, plan: [`shard ${shardId} already exists`] };
  const found = buildShardToAdopt(view, shardId, settings);
  if (found === undefined) {
    const runs = view.reports.replicasOf(shardId).length > 0;
    if (!runs) throw new OpError("DL_ERR_SHARD_NOT_FOUND", `no reachable host runs shard ${shardId}`);
    const what = `shard ${shardId} runs without an app, and masters could not start it elsewhere`;
    throw new OpError("DL_ERR_REJECTED", what);
  }
  const entry = { ...found, spec: { ...found.spec, name } };
  checkShardSpec(entry.spec);
  checkNewShardName(name);
  checkMembers(view, entry);
  if (name !== "" && view.db.names.get(name) !== undefined) {
    throw new OpError("DL_ERR_SHARD_EXISTS", `shard ${view.db.names.get(name)} has the name ${name}`);
  }
  const plan = [`shard ${shardId} (${entry.spec.app}) is taken over with ${formatMembers(entry.membership)}`];
  if (dryRun) return { adopted: false, plan };
  const atMs = env.wallClockMs();
  const adopted = await master.store.commit({ kind: "adoptShards", entries: [entry], highestShardId: shardId, atMs });
  const text = `${plan[0]}: ${formatAuditReason(request)}`;
  const event = { kind: "appendEvent", severity: "info", event: "shard.adopted", subject: `shard:${shardId}` } as const;
  if (adopted > 0) await master.store.commit({ ...event, text, atMs });
  master.loop.poke();
  return { adopted: adopted > 0, plan };
}

function checkMembers(view: PlanView, { shardId, membership }: ShardToAdopt): void {
  for (const [replicaId, target] of membersOf(membership)) {
    if (view.db.hosts.get(target)?.removed === false) continue;
    const what = `replica ${replicaId} of shard ${shardId} is at ${target}, expected the id of a host`;
    throw new OpError("DL_ERR_REJECTED", `${what}: replace it with a member that is addressed by host id`);
  }
  if (new CurrentReports(view).leaderOf(shardId) !== undefined) return;
  throw new OpError("DL_ERR_SHARD_NOT_READY", `shard ${shardId} has no reachable leader`);
}

/** Formats the members of a shard for an operator, as "replica <id> on <host id>, …". */
export function formatMembers(m: Membership): string {
  return [...membersOf(m)].map(([id, hostId]) => `replica ${id} on ${hostId}`).join(", ");
}

/**
 * Builds the record with which a shard is adopted, from the newest membership that any of its replicas reports. Returns
 * undefined if no report contains both a membership and an app.
 */
export function buildShardToAdopt(
  view: PlanView,
  shardId: ShardId,
  settings: ReplicaSettings,
): ShardToAdopt | undefined {
  let best: { readonly membership: Membership; readonly app: string } | undefined;
  for (const { info } of view.reports.replicasOf(shardId)) {
    if (info?.membership === undefined || info.fault !== "" || info.membership.voters.size === 0) continue;
    const { membership, app } = info;
    if (best === undefined || compareMembershipVersions(membership, best.membership) > 0) best = { membership, app };
  }
  if (best === undefined || best.app === "") return undefined;
  const { membership, app } = best;
  // The members of a joint pair count as one, because one of them is about to leave.
  const { joint } = membership;
  const { voters, witnesses } = joint
    ? votingAfter(membership, { kind: "remove", replicaId: joint.outgoing })
    : membership;
  const sizes = { voters: voters.size, nonVotings: membership.nonVotings.size, witnesses: witnesses.size };
  return { shardId, spec: { name: "", app, ...sizes, placement: [], settings, region: "" }, membership };
}
