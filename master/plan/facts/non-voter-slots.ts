/**
 * Determines which non-voting members a shard should have, and compares them with the existing members. A "slot" here
 * stands for one wanted member: a member of a `replica:` group in the placement rules, a member on a host that a
 * `cover` rule matches, or a member on any host. Each slot is filled by at most one member, and as many slots as
 * possible are filled.
 */

import type { HostId, ReplicaId } from "../../../shared/types/ids.js";
import type { Membership } from "../../../shared/types/membership.js";
import type { HostRecord, ShardRecord } from "../../db/index.js";
import {
  formatHostFilters,
  type HostFilter,
  matchesHostFilters,
  type PlacementRules,
} from "../costs/placement-rules.js";
import type { PlanContext } from "../pass/plan-context.js";
import { isHostTooOld } from "./host-levels.js";

/** One non-voting member that the shard should have, with the conditions for its host. */
export interface NonVoterSlot {
  /** The name under which the slot appears in messages, such as `group read`. */
  readonly name: string;
  readonly filters: readonly HostFilter[];
  /** The only host that can run this member. If undefined, any host that matches the filters can run it. */
  readonly hostId: HostId | undefined;
}

/** The result of comparing a shard's non-voting members with those that it should have. */
export interface NonVoterSlotMatchResult {
  readonly wanted: number;
  readonly missing: readonly NonVoterSlot[];
  /** Members that fill no slot, which means that they are not wanted. */
  readonly surplus: readonly ReplicaId[];
}

/** Compares the shard's non-voting members with those that it should have. Each wanted member is called a slot. */
export function matchNonVoterSlots(ctx: PlanContext, shard: ShardRecord, m: Membership): NonVoterSlotMatchResult {
  const slots = slotsOf(ctx, shard, m);
  const members = [...m.nonVotings].sort((a, b) => a[0] - b[0]);
  const filledBy = match(slots, members, (slot, hostId) => suits(ctx, slot, hostId));
  const used = new Set(filledBy);
  const missing = slots.filter((_, i) => filledBy[i] === undefined);
  const surplus = members.map(([id]) => id).filter((id) => !used.has(id));
  return { wanted: slots.length, missing, surplus };
}

function slotsOf(ctx: PlanContext, shard: ShardRecord, m: Membership): NonVoterSlot[] {
  const { spec } = shard;
  const { groups, cover } = ctx.rules(spec);
  const slots: NonVoterSlot[] = [];
  const add = (count: number, slot: NonVoterSlot): void => {
    for (let i = 0; i < count; i++) slots.push(slot);
  };
  for (const { name, count, filters } of groups) add(count, { name: `group ${name}`, filters, hostId: undefined });
  if (cover.length > 0) {
    const voting = new Set([...m.voters.values(), ...m.witnesses.values()]);
    for (const host of ctx.view.db.hosts.values()) {
      const rule = cover.find((filters) => matchesHostFilters(host, filters));
      if (rule === undefined || voting.has(host.hostId) || !isCoverable(ctx, host, spec.app)) continue;
      if (ctx.isReservedAgainst(host.hostId, spec)) continue;
      add(1, { name: `cover ${formatHostFilters(rule)}`, filters: rule, hostId: host.hostId });
    }
  }
  if (groups.length === 0) add(spec.nonVotings, { name: "non-voting", filters: [], hostId: undefined });
  return slots;
}

/**
 * True if a `cover` rule (a non-voting member on every matching host) may apply to the host. Such a rule applies only
 * to hosts that are in use, so it begins to apply when a host joins or returns. A host that has not reported to this
 * master yet still counts as in use, because it may only be slow to start. That host therefore keeps its members.
 */
function isCoverable(ctx: PlanContext, host: HostRecord, app: string): boolean {
  const liveness = ctx.host(host.hostId)?.liveness;
  const lost = liveness === undefined || liveness === "down";
  const isInUse = !lost && !host.removed && !host.draining && host.admitted && !isHostTooOld(ctx.view, host.hostId);
  return isInUse && host.apps.includes(app);
}

/** True if a `cover` rule asks for a member on this host. If its member leaves, the host gets a new one. */
export function isCovered({ cover }: PlacementRules, host: HostRecord): boolean {
  return cover.some((filters) => matchesHostFilters(host, filters));
}

/**
 * True if a non-voting member would still satisfy the same placement rules after moving between these hosts. A `cover`
 * rule ties a member to its host. A `replica:` rule asks for members on hosts with certain labels, so `to` must match
 * every such rule that `from` matches.
 */
export function fillsSameSlots(rules: PlacementRules, from: HostRecord, to: HostRecord): boolean {
  if (isCovered(rules, from) || isCovered(rules, to)) return false;
  return rules.groups.every(({ filters }) => !matchesHostFilters(from, filters) || matchesHostFilters(to, filters));
}

function suits(ctx: PlanContext, slot: NonVoterSlot, hostId: HostId): boolean {
  if (slot.hostId !== undefined) return slot.hostId === hostId;
  const host = ctx.view.db.hosts.get(hostId);
  // A host that is not registered matches only a slot without filters.
  return host === undefined ? slot.filters.length === 0 : matchesHostFilters(host, slot.filters);
}

type Member = readonly [ReplicaId, HostId];

/**
 * Returns the member that fills each slot. It computes a maximum bipartite matching with augmenting paths, which is
 * fast enough because there are few slots and members.
 */
function match(
  slots: readonly NonVoterSlot[],
  members: readonly Member[],
  suit: (slot: NonVoterSlot, hostId: HostId) => boolean,
): readonly (ReplicaId | undefined)[] {
  const filledBy: (ReplicaId | undefined)[] = slots.map(() => undefined);
  const place = ([replicaId, hostId]: Member, tried: Set<number>): boolean => {
    for (const [i, slot] of slots.entries()) {
      if (tried.has(i) || !suit(slot, hostId)) continue;
      tried.add(i);
      const holder = filledBy[i];
      const other = holder === undefined ? undefined : members.find(([id]) => id === holder);
      if (other !== undefined && !place(other, tried)) continue;
      filledBy[i] = replicaId;
      return true;
    }
    return false;
  };
  for (const member of members) place(member, new Set());
  return filledBy;
}
