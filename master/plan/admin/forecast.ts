/**
 * Predicts the effect of an admin request before it is carried out:
 * - a drain: where the members would go, which ones could not leave, and whether there is enough free space;
 * - the absence of hosts: which shards would lose their quorum;
 * - a changed spec: which members would be added, moved or removed.
 *
 * The forecasts must use the planner's own rules.
 */
import type { SteppedComputation } from "../../../shared/scheduling/sliced.js";
import { pluralize } from "../../../shared/text/count.js";
import type { HostId, ShardId } from "../../../shared/types/ids.js";
import { countVotes, isAmong } from "../../../shared/types/quorum.js";
import type { HostRecord, MasterStateView, ReadonlyTable, ShardRecord, ShardSpec } from "../../db/index.js";
import { addCosts, type PlacedMember, stayingMembers } from "../costs/placement-costs.js";
import { DISK_RESOURCE } from "../costs/resources.js";
import type { MemberFacts } from "../facts/member-facts.js";
import { matchNonVoterSlots } from "../facts/non-voter-slots.js";
import { deriveShardFacts, hostsWithReplicaOf, type ShardFacts, type ShardWithMembers } from "../facts/shard-facts.js";
import { PlanContext } from "../pass/plan-context.js";
import type { PlanView, ShardExplanationLine } from "../pass/types.js";
import { describeWaitReasons } from "../pass/wait-text.js";
import { findBrokenPlacementRule, type PlacementFailure, placeReplica } from "../placement/placement.js";
import { chooseNonVoterToPromote } from "../repair/repair.js";

interface Found {
  /** Members that could not leave, with the reason. */
  readonly blocked: ShardExplanationLine[];
  /** Members that can leave as soon as an obstacle is gone, with that obstacle. */
  readonly delayed: ShardExplanationLine[];
  /** Shards whose members would be spread worse over failure domains. */
  readonly crowded: ShardId[];
  /** The replicas that each host would receive, and the sum of their reported sizes. */
  readonly arrivals: Map<HostId, { readonly replicas: number; readonly bytes: number }>;
  /** Hosts that would have to take replicas although their disks are nearly full. */
  readonly short: Set<HostId>;
}

/** The predicted effect of draining some hosts: where their members would go, and which could not leave. */
export interface DrainForecast extends Found {
  /** Number of members that have to leave. */
  readonly members: number;
}

/** Predicts what draining these hosts would do: where their members would go, and which could not leave. */
export function* forecastDrain(
  view: PlanView,
  nowMs: number,
  hostIds: readonly HostId[],
): SteppedComputation<DrainForecast> {
  const db = withHosts(view.db, hostIds, { draining: true });
  const ctx = new PlanContext({ ...view, db }, nowMs, 0);
  const leaving = new Set(hostIds);
  const found: Found = { blocked: [], delayed: [], crowded: [], arrivals: new Map(), short: new Set() };
  let members = 0;
  for (const shard of db.shards.values()) {
    yield;
    if (shard.tombstone) continue;
    const moving = membersOn(ctx, shard, leaving);
    members += moving.length;
    if (moving.length === 0) continue;
    const facts = shard.confirmed === undefined ? undefined : deriveShardFacts(ctx, shard, shard.confirmed);
    const { shardId } = shard;
    const passing = facts === undefined ? "it is still being created" : whyLater(facts);
    const why = facts === undefined || passing !== undefined ? undefined : whyFixed(facts);
    if (why !== undefined) {
      found.blocked.push({ shardId, text: why });
      continue;
    }
    // A temporary obstacle (`passing`) only delays the drain of this shard. So look for new hosts for its members
    // anyway: if there are none, the forecast must report that instead of the delay.
    const held = { shard, members: facts?.members ?? shard.bootstrap };
    const voting = stayingMembers<PlacedMember>(facts?.members ?? initialVoters(shard));
    const isPlaced = placeAll({ ctx, held, facts, voting, found }, moving);
    if (isPlaced && passing !== undefined) found.delayed.push({ shardId, text: passing });
  }
  return { members, ...found };
}

type Moving = Pick<MemberFacts, "hostId" | "replicaId" | "role">;

function initialVoters({ bootstrap }: ShardRecord): Moving[] {
  return bootstrap.map((place) => ({ ...place, role: "voter" }));
}

function membersOn(ctx: PlanContext, shard: ShardRecord, hosts: ReadonlySet<HostId>): readonly Moving[] {
  const m = shard.confirmed;
  if (m === undefined) return initialVoters(shard).filter(({ hostId }) => hosts.has(hostId));
  const on = [m.voters, m.nonVotings, m.witnesses].some((group) => [...group.values()].some((h) => hosts.has(h)));
  return on ? deriveShardFacts(ctx, shard, m).members.filter((member) => hosts.has(member.hostId)) : [];
}

/**
 * Returns why the shard cannot change yet, if the cause is temporary: an election, or a new membership that is not
 * confirmed yet.
 */
function whyLater(facts: ShardFacts): string | undefined {
  if (facts.leader !== undefined || facts.inconsistent !== "" || facts.verdict.quorum !== "confirmed") return undefined;
  return "no leader is known at the moment";
}

function whyFixed(facts: ShardFacts): string | undefined {
  if (facts.inconsistent !== "") return facts.inconsistent;
  if (facts.leader === undefined) return "fewer than a quorum of its voters are running";
  if (facts.margin < 0) return `${pluralize(facts.margin + facts.quorum, "live voter")}, quorum is ${facts.quorum}`;
  return undefined;
}

interface Placing {
  readonly ctx: PlanContext;
  readonly held: ShardWithMembers;
  readonly facts: ShardFacts | undefined;
  /** The voters and witnesses that are not lost. */
  readonly voting: readonly PlacedMember[];
  readonly found: Found;
}

/** Chooses a new host for each moving member. Returns true if a host is available for all of them now. */
function placeAll({ ctx, held, facts, voting, found }: Placing, moving: readonly Moving[]): boolean {
  const { shardId, spec } = held.shard;
  const taken = hostsWithReplicaOf(ctx, held);
  const staying = voting.filter(({ hostId }) => !moving.some((m) => m.hostId === hostId));
  let isPlaced = true;
  // The drain may promote a non-voting member. A new host is then needed for that member's successor instead.
  const voter = facts?.voters.find(({ replicaId }) => moving.some((m) => m.replicaId === replicaId));
  const promoted = facts && voter && chooseNonVoterToPromote(ctx, facts, voter, false);
  if (promoted !== undefined) staying.push({ role: "voter", hostId: promoted.hostId });
  for (const { hostId, replicaId, ...member } of moving) {
    const role = promoted !== undefined && replicaId === voter?.replicaId ? "nonVoting" : member.role;
    const request = { role, shardId, spec, taken, staying, avoid: "", limited: false, waitsForBetterSpread: true };
    const placement = placeReplica(ctx, request);
    // If no host was found, try again with the more generous capacity limits of the command `shard move`
    // (`mark: "admin"`). If that finds a host, space is tight but may be enough, so the member only counts as delayed.
    // A lack of space refuses the drain only if it would refuse `shard move` as well.
    const manual = "place" in placement ? placement : placeReplica(ctx, { ...request, mark: "admin" });
    if ("place" in manual && ctx.capacity.isAbove(manual.place.hostId, DISK_RESOURCE, "relief"))
      found.short.add(manual.place.hostId);
    if (!("place" in placement)) {
      isPlaced = false;
      const list = placement.temporary || "place" in manual ? found.delayed : found.blocked;
      list.push({ shardId, text: `replica ${replicaId} on ${hostId}: ${describeWaitReasons(placement.waits)}` });
      continue;
    }
    const to = placement.place.hostId;
    taken.add(to);
    if (role !== "nonVoting") staying.push({ role, hostId: to });
    ctx.notePlaced(to);
    if (role !== "witness") ctx.capacity.assume(to, shardId);
    const { replicas = 0, bytes = 0 } = found.arrivals.get(to) ?? {};
    const sizeBytes = role === "witness" ? 0 : (ctx.view.reports.lastLeaderOf(shardId)?.info.load?.sizeBytes ?? 0);
    found.arrivals.set(to, { replicas: replicas + 1, bytes: bytes + sizeBytes });
  }
  const costs = ctx.costs(spec);
  const before = [
    ...voting,
    ...moving.filter((m) => m.role !== "nonVoting" && !voting.some((v) => v.hostId === m.hostId)),
  ];
  if (costs.worseLabel(addCosts(costs.ofLayout(staying), costs.ofLayout(before), -1))) found.crowded.push(shardId);
  return isPlaced;
}

/** The predicted effect of giving a shard another spec. */
export interface SpecChangeForecast {
  readonly lines: readonly string[];
  /** Why the new spec cannot be fulfilled; empty if it can. */
  readonly against: string;
}

const ADMIN_LIMITS = { avoid: "", limited: false, mark: "admin" } as const;

/** Predicts which members would be added, moved and removed if the shard were given this spec. */
export function forecastSpecChange(view: PlanView, shard: ShardRecord, spec: ShardSpec): SpecChangeForecast {
  const ctx = new PlanContext(view);
  const { shardId, confirmed } = shard;
  const renaming = renameLines(shard.spec.name, spec.name);
  if (confirmed === undefined) return { lines: [...renaming, "after it has been created"], against: "" };
  const facts = deriveShardFacts(ctx, shard, confirmed);
  const taken = hostsWithReplicaOf(ctx, facts);
  // The pair of a joint configuration counts as one member, because its outgoing member leaves with any spec.
  const members = facts.members.filter(({ replicaId }) => replicaId !== confirmed.joint?.outgoing);
  const voters = members.filter(({ role }) => role === "voter");
  const staying = stayingMembers<PlacedMember>(members);
  const { lines, against } = moveUnfit({ ctx, shardId, voters, spec, taken, staying });
  for (const { role, replicaId, hostId } of members) {
    if (role !== "voter" && ctx.isReservedAgainst(hostId, spec))
      lines.push(`replica ${replicaId} of role ${role} leaves ${hostId}, which is reserved`);
  }
  const nonVoterSlots = matchNonVoterSlots(ctx, { ...shard, spec }, confirmed);
  const counts = [
    ["voter", voters.length, spec.voters],
    ["witness", members.filter(({ role }) => role === "witness").length, spec.witnesses],
    ["nonVoting", facts.nonVotings.length, nonVoterSlots.wanted],
  ] as const;
  for (const [role, has, wanted] of counts) {
    const leaving = role === "nonVoting" ? nonVoterSlots.surplus.length : Math.max(0, has - wanted);
    if (leaving > 0)
      lines.push(`${leaving} of ${pluralize(has, "member")} of role ${role} ${leaving === 1 ? "leaves" : "leave"}`);
    for (let n = has - leaving; n < wanted; n++) {
      const slot = role === "nonVoting" ? nonVoterSlots.missing.at(n - wanted) : undefined;
      const placement = placeReplica(ctx, { role, slot, shardId, spec, taken, staying, ...ADMIN_LIMITS });
      if (!("place" in placement)) {
        // A `replica:` group in the placement rules may be defined before any host with its labels has joined. So if
        // the slot has such label filters, the lack of a host counts as a temporary obstacle.
        const temporary = placement.temporary || (slot?.filters.length ?? 0) > 0;
        tellUnplaced({ lines, against }, `${wanted - n} of role ${role} cannot be placed`, { ...placement, temporary });
        break;
      }
      const { hostId } = placement.place;
      lines.push(`one more of role ${role}, for example on ${hostId}`);
      if (role !== "witness") lines.push(...ctx.capacity.warnings(hostId, shardId));
      taken.add(hostId);
      staying.push({ role, hostId });
    }
  }
  lines.unshift(...renaming);
  return { lines: lines.length === 0 ? ["no member is added or removed"] : lines, against: against.join("; ") };
}

function renameLines(before: string, after: string): string[] {
  if (before === after) return [];
  const [was, is] = [JSON.stringify(before), JSON.stringify(after)];
  if (before === "") return [`named ${is}`];
  return [after === "" ? `loses its name ${was}` : `renamed from ${was} to ${is}`];
}

/** Warns if the number of voters or witnesses changes. Unlike a move, such a change may weaken the shard on its way. */
export function voteChangeWarnings(before: ShardSpec, { voters, witnesses }: ShardSpec): string[] {
  if (voters === before.voters && witnesses === before.witnesses) return [];
  return [
    "warning: votes are added and removed one at a time, so a shard may pass through a layout such as 2+1+1, in which the loss of one zone or machine stops it",
  ];
}

interface Findings {
  readonly lines: string[];
  readonly against: string[];
}

function tellUnplaced(findings: Findings, what: string, { waits, temporary }: PlacementFailure): void {
  if (temporary) findings.lines.push(`${what} yet: ${describeWaitReasons(waits)}`);
  else findings.against.push(`${what}: ${describeWaitReasons(waits)}`);
}

interface Changing {
  readonly ctx: PlanContext;
  readonly shardId: ShardId;
  readonly voters: readonly MemberFacts[];
  readonly spec: ShardSpec;
  readonly taken: Set<HostId>;
  readonly staying: PlacedMember[];
}

/** Predicts the moves of the voters whose hosts the new placement rules do not allow. */
function moveUnfit({ ctx, shardId, voters, spec, taken, staying }: Changing): Findings {
  const findings: Findings = { lines: [], against: [] };
  for (const { replicaId, hostId } of voters) {
    const host = ctx.view.db.hosts.get(hostId);
    const others = staying.filter((other) => other.hostId !== hostId);
    const request = { role: "voter" as const, shardId, spec, taken, staying: others };
    if (host === undefined || findBrokenPlacementRule(ctx, host, request) === undefined) continue;
    const placement = placeReplica(ctx, { ...request, ...ADMIN_LIMITS });
    if ("place" in placement) {
      const to = placement.place.hostId;
      findings.lines.push(
        `voter ${replicaId} moves from ${hostId}, for example to ${to}, when balancing runs: see drumline plan`,
        ...ctx.capacity.warnings(to, request.shardId),
      );
      taken.add(to);
      staying.splice(0, staying.length, ...others, { role: "voter", hostId: to });
    } else
      tellUnplaced(
        findings,
        `voter ${replicaId} on ${hostId} violates a rule, and no other host can take it`,
        placement,
      );
  }
  return findings;
}

/**
 * True while a new leading master may still lack the reports of running hosts, so that healthy shards can appear to
 * have no quorum. This ends after `warmUpMs` even if the warm-up continues: hosts that have not reported by then are
 * really silent, and an operator must be able to put them into maintenance.
 */
export function mayLackReports({ detector }: PlanView): boolean {
  return detector.connected && detector.isNew && !detector.mayPlan;
}

/**
 * Returns the shards that have a quorum now, but would lose it while these hosts are down. While `mayLackReports` is
 * true, a shard that appears to have no quorum is also returned, because it may well have one.
 */
export function* forecastQuorumLoss(
  view: PlanView,
  nowMs: number,
  hostIds: readonly HostId[],
): SteppedComputation<readonly ShardExplanationLine[]> {
  const ctx = new PlanContext(view, nowMs);
  const away = new Set(hostIds);
  const lost: ShardExplanationLine[] = [];
  for (const shard of view.db.shards.values()) {
    yield;
    if (shard.tombstone || shard.confirmed === undefined || membersOn(ctx, shard, away).length === 0) continue;
    const { members, quorum, leader } = deriveShardFacts(ctx, shard, shard.confirmed);
    // Only a leader can confirm that a member is live. During an election, the members that run have to do.
    const isElecting = leader === undefined && !mayLackReports(view);
    const live = members.filter(
      (m) => (m.live || (isElecting && m.condition === "unconfirmed")) && !ctx.isMissed(m.hostId),
    );
    const left = countVotes(shard.confirmed, isAmong(live.filter((m) => !away.has(m.hostId))));
    const isLostAlready = countVotes(shard.confirmed, isAmong(live)) < quorum && !mayLackReports(view);
    if (isLostAlready || left >= quorum) continue;
    lost.push({ shardId: shard.shardId, text: `${pluralize(left, "live voter")} would be left, quorum is ${quorum}` });
  }
  return lost;
}

class OverlayTable<K extends string | number, V> implements ReadonlyTable<K, V> {
  readonly #base: ReadonlyTable<K, V>;
  readonly #over: ReadonlyMap<K, V>;

  /** All keys of `over` must exist in `base`. */
  constructor(base: ReadonlyTable<K, V>, over: ReadonlyMap<K, V>) {
    this.#base = base;
    this.#over = over;
  }

  get size(): number {
    return this.#base.size;
  }
  get(key: K): V | undefined {
    return this.#over.get(key) ?? this.#base.get(key);
  }
  has(key: K): boolean {
    return this.#base.has(key);
  }
  *entries(): IterableIterator<readonly [K, V]> {
    for (const [key, value] of this.#base.entries()) yield [key, this.#over.get(key) ?? value];
  }
  *values(): IterableIterator<V> {
    for (const [, value] of this.entries()) yield value;
  }
}

/** A view of the state as if these hosts had been changed. Unknown hosts are ignored. */
function withHosts(db: MasterStateView, hostIds: Iterable<HostId>, change: Partial<HostRecord>): MasterStateView {
  const over = new Map<HostId, HostRecord>();
  for (const hostId of hostIds) {
    const host = db.hosts.get(hostId);
    if (host !== undefined) over.set(hostId, { ...host, ...change });
  }
  return { ...db, hosts: new OverlayTable(db.hosts, over) };
}
