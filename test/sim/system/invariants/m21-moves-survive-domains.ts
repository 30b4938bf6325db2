/**
 * M21: if a shard survives the loss of a failure domain before and after a move, it survives that loss at every step of
 * the move. A step counts when it is requested, because it may commit after the domain has failed. A move is any
 * operation that replaces a voter or a witness: a drain, balancing, relief or `shard move`. Shard 0 has no operations,
 * so its steps are checked when one master has taken the place of another.
 *
 * An old member that has just been failing counts as lost throughout, so that M9 may remove it first. A new member has
 * no vote to give until its host has started it. The promise begins with feature level 10.
 */
import { stepTargetOf } from "../../../../master/db/index.js";
import type { HostId, ReplicaId, ShardId, TimeMs } from "../../../../shared/types/ids.js";
import { type Membership, membersOf } from "../../../../shared/types/membership.js";
import { survives } from "../../../kit/survival.js";
import { textOf } from "../ledger.js";
import { textOfRequest } from "../tap.js";
import { applied } from "./change.js";
import type { Invariant, Sight } from "./invariant.js";

/** The replacement of one voting member by another. */
interface Move {
  readonly before: Membership;
  readonly after: Membership;
  /** The members that do not count at any time, and those that do not count at this step only. */
  readonly lost: readonly ReplicaId[];
  readonly notStarted: readonly ReplicaId[];
}

/** A domain whose loss the memberships before and after the move survive, but `step` does not. */
function fatalDomain(
  { before, after, lost, notStarted }: Move,
  step: Membership,
  domainsOf: (target: string) => readonly string[],
): string | undefined {
  const members = [...new Map([...membersOf(before), ...membersOf(after)])];
  return [...new Set(members.flatMap(([, target]) => domainsOf(target)))].find((domain) => {
    const gone = [...lost, ...members.flatMap(([id, target]) => (domainsOf(target).includes(domain) ? id : []))];
    return survives(before, gone) && survives(after, gone) && !survives(step, [...gone, ...notStarted]);
  });
}

/** The plain membership in which `member` has the place of `otherId`. */
function withOnly(
  { lineage, configChangeIndex, voters, nonVotings, witnesses, removed }: Membership,
  group: "voters" | "witnesses",
  member: { readonly replicaId: ReplicaId; readonly hostId: HostId },
  otherId: ReplicaId,
): Membership {
  const plain = { lineage, configChangeIndex, voters, nonVotings, witnesses, removed };
  const members = new Map(plain[group]).set(member.replicaId, member.hostId);
  members.delete(otherId);
  return { ...plain, [group]: members };
}

export function m21(sight: Sight): Invariant {
  return { ...checkShards(sight), ...checkMasters(sight) };
}

function checkMasters({ system, fail }: Sight): Pick<Invariant, "onMasterMembership"> {
  const numberAt = (address: string): number => system.masterAt(address)?.number ?? -1;
  /** The memberships since the last one with the configured number of voters, and the voters that were away at each. */
  let steps: { readonly membership: Membership; readonly lost: readonly ReplicaId[] }[] = [];
  return {
    onMasterMembership: (after) => {
      const last = steps.at(-1)?.membership;
      if (after.configChangeIndex <= (last?.configChangeIndex ?? 0)) return;
      const away = [...(last?.voters ?? [])].filter(([, at]) => system.awaySince(numberAt(at)) !== undefined);
      steps.push({ membership: after, lost: away.map(([id]) => id) });
      if (after.voters.size !== system.options.masters) return;
      const before = steps.find(({ membership }) => membership.voters.size === after.voters.size)?.membership ?? after;
      for (const { membership, lost } of steps.filter(
        (one) => one.membership.configChangeIndex > before.configChangeIndex,
      )) {
        const move = { before, after, lost: lost.filter((id) => !after.voters.has(id)), notStarted: [] };
        const domain = fatalDomain(move, membership, (address) => system.domainsOf(numberAt(address)));
        if (domain !== undefined)
          fail(`M21: the loss of ${domain} costs the quorum of the masters, ${textOf(membership)}`);
      }
      steps = steps.slice(-1);
    },
  };
}

function checkShards({ system, ledger, blindMs, fail }: Sight): Invariant {
  const domainsOf = (hostId: HostId): string[] => system.domainsOf(system.numberOf(hostId));
  /** Last time at which each member was seen dead, cut off or not running. */
  const failedMs = new Map<ReplicaId, TimeMs>();
  const noteFailures = (shardId: ShardId): void => {
    const m = ledger.newest(shardId);
    for (const [id, hostId] of m === undefined ? [] : [...m.voters, ...m.witnesses])
      if (ledger.isFailing(shardId, id, hostId)) failedMs.set(id, system.world.nowMs);
  };
  const hasStarted = (shardId: ShardId, replicaId: ReplicaId, hostId: HostId): boolean =>
    system.world.nowMs - (system.wipedMs.get(system.numberOf(hostId)) ?? -Infinity) < blindMs ||
    system.host(hostId)?.hasNodeInfo(shardId, replicaId) !== false;
  return {
    sample: () => {
      for (const shardId of ledger.shards) noteFailures(shardId);
    },
    onRequest: ({ master, request }) => {
      const { shardId, action, operationId } = request;
      const now = ledger.newest(shardId);
      const step = now && applied(now, action);
      const operation = system.masters.get(master)?.store.view().operations.get(operationId);
      if (now === undefined || step === undefined || operation === undefined || action.kind === "addNonVoting") return;
      const old = stepTargetOf(operation, "remove");
      const added = stepTargetOf(operation, "promote") ?? stepTargetOf(operation, "addWitness");
      if (old === undefined || added === undefined) return;
      const group = operation.kind === "addWitness" ? "witnesses" : "voters";
      if (!now[group].has(old.replicaId)) return;
      noteFailures(shardId);
      const move = {
        before: withOnly(now, group, old, added.replicaId),
        after: withOnly(now, group, added, old.replicaId),
        lost: system.world.nowMs - (failedMs.get(old.replicaId) ?? -Infinity) > blindMs ? [] : [old.replicaId],
        notStarted: hasStarted(shardId, added.replicaId, added.hostId) ? [] : [added.replicaId],
      };
      const domain = fatalDomain(move, step, domainsOf);
      if (domain !== undefined)
        fail(`M21: after ${textOfRequest(request)}, the loss of ${domain} costs the quorum of ${textOf(step)}`);
    },
  };
}
