/**
 * Predicts the effect of a command before it is given: of draining hosts (where the members would go, which ones could
 * not leave, whether disks suffice), of the absence of hosts (which shards would lose their quorum), and of a changed
 * spec. It must use the planner's own rules.
 */
import type { HostId, ShardId } from "../../shared/types/ids.js";
import type { HostRecord, MasterView, ReadonlyTable, ShardRecord, ShardSpec } from "../db/index.js";
import { PlanContext } from "./context.js";
import { diskOf } from "./placement/disk-load.js";
import { readersOf } from "./placement/non-votings.js";
import { crowdingOf, placeReplica, whyUnfit } from "./placement/placement.js";
import { type Held, hostsHolding, type MemberFacts, type ShardFacts, shardFacts } from "./shard-status.js";
import type { PlanView, Reason } from "./types.js";

export interface DrainForecast {
  /** Number of members that have to leave. */
  readonly members: number;
  /** Members that could not leave, with the reason. */
  readonly blocked: readonly Reason[];
  /** Members that can leave as soon as a temporary obstacle is gone, with that obstacle. */
  readonly delayed: readonly Reason[];
  /** Shards whose spread would become worse. */
  readonly crowded: readonly ShardId[];
  /** Replicas that each host would receive. */
  readonly arrivals: ReadonlyMap<HostId, Arrival>;
  /** Hosts without enough disk space for their new replicas. */
  readonly short: readonly HostId[];
}

interface Arrival {
  readonly replicas: number;
  /** An estimate: the mean size of the replicas on the source host. */
  readonly bytes: number;
}

/** Fraction of the disk that should stay free. */
const FREE_PART = 0.1;

/** A forecast looks at every shard, so it yields regularly to the event loop. */
type Forecast<T> = Generator<void, T, undefined>;
const SHARDS_PER_SLICE = 2_048;
const MOVED_PER_SLICE = 16;

export function* forecastDrain(view: PlanView, nowMs: number, hostIds: readonly HostId[]): Forecast<DrainForecast> {
  const db = withHosts(view.db, hostIds, { draining: true });
  const ctx = new PlanContext({ ...view, db }, nowMs, 0);
  const leaving = new Set(hostIds);
  const arrivals = new Map<HostId, { replicas: number; bytes: number }>();
  const blocked: Reason[] = [];
  const delayed: Reason[] = [];
  const crowded: ShardId[] = [];
  let members = 0;
  let looked = 0;
  for (const shard of db.shards.values()) {
    looked += 1;
    if (looked % SHARDS_PER_SLICE === 0) yield;
    if (shard.tombstone) continue;
    const moving = membersOn(ctx, shard, leaving);
    members += moving.length;
    if (moving.length === 0) continue;
    if (members % MOVED_PER_SLICE === 0) yield;
    const facts = shard.confirmed === undefined ? undefined : shardFacts(ctx, shard, shard.confirmed);
    const { shardId } = shard;
    const passing = facts === undefined ? "it is still being created" : whyLater(facts);
    const why = facts === undefined || passing !== undefined ? undefined : whyFixed(facts);
    if (why !== undefined) {
      blocked.push({ shardId, text: why });
      continue;
    }
    // Even if the obstacle is temporary, the member needs a place.
    const held = { shard, members: facts?.members ?? shard.bootstrap };
    const isPlaced = placeAll({ ctx, held, arrivals, blocked, delayed, crowded }, moving);
    if (isPlaced && passing !== undefined) delayed.push({ shardId, text: passing });
  }
  const short = [...arrivals].filter(([hostId, { bytes }]) => isShort(view, hostId, bytes)).map(([hostId]) => hostId);
  return { members, blocked, delayed, crowded, arrivals, short };
}

type Moving = Pick<MemberFacts, "hostId" | "replicaId" | "role">;

function membersOn(ctx: PlanContext, shard: ShardRecord, hosts: ReadonlySet<HostId>): readonly Moving[] {
  const m = shard.confirmed;
  if (m === undefined) {
    return shard.bootstrap.filter((p) => hosts.has(p.hostId)).map((p) => ({ ...p, role: "voter" as const }));
  }
  const on = [m.voters, m.nonVotings, m.witnesses].some((group) => [...group.values()].some((h) => hosts.has(h)));
  return on ? shardFacts(ctx, shard, m).members.filter((member) => hosts.has(member.hostId)) : [];
}

/** A temporary state: an election, or a new membership that is not confirmed yet. */
function whyLater(facts: ShardFacts): string | undefined {
  if (facts.leader !== undefined || facts.inconsistent !== "" || facts.verdict.quorum !== "confirmed") return undefined;
  return "no leader is known at the moment";
}

function whyFixed(facts: ShardFacts): string | undefined {
  if (facts.inconsistent !== "") return facts.inconsistent;
  if (facts.leader === undefined) return "fewer than a quorum of its voters are running";
  if (facts.margin < 0) return `${facts.margin + facts.quorum} live voters, quorum is ${facts.quorum}`;
  return undefined;
}

interface Placing {
  readonly ctx: PlanContext;
  readonly held: Held;
  readonly arrivals: Map<HostId, { replicas: number; bytes: number }>;
  readonly blocked: Reason[];
  readonly delayed: Reason[];
  readonly crowded: ShardId[];
}

/** Chooses places for all moving members. Returns true if each one has a place now. */
function placeAll({ ctx, held, arrivals, blocked, delayed, crowded }: Placing, moving: readonly Moving[]): boolean {
  const { shardId, spec } = held.shard;
  const taken = hostsHolding(ctx, held);
  const gone = new Set(moving.map((m) => m.hostId));
  const staying = held.members.map((m) => m.hostId).filter((h) => !gone.has(h));
  let worse = false;
  let isPlaced = true;
  for (const { role, hostId, replicaId } of moving) {
    const request = { role, shardId, spec, taken, staying, avoid: "", limited: false };
    const placement = placeReplica(ctx, request);
    if (!("place" in placement)) {
      isPlaced = false;
      const list = placement.temporary ? delayed : blocked;
      list.push({ shardId, text: `replica ${replicaId} on ${hostId}: ${placement.reason}` });
      continue;
    }
    const to = placement.place.hostId;
    worse ||= crowdingOf(ctx, to, staying) > crowdingOf(ctx, hostId, staying);
    taken.add(to);
    staying.push(to);
    ctx.notePlaced(to);
    if (role !== "witness") ctx.noteHeap(shardId, to);
    const arrival = arrivals.get(to) ?? { replicas: 0, bytes: 0 };
    arrivals.set(to, { replicas: arrival.replicas + 1, bytes: arrival.bytes + meanBytes(ctx.view, hostId) });
  }
  if (worse) crowded.push(shardId);
  return isPlaced;
}

function meanBytes(view: PlanView, hostId: HostId): number {
  const load = view.image.report(hostId)?.load;
  return load === undefined || load.replicas === 0 ? 0 : Math.ceil(load.diskUsedBytes / load.replicas);
}

function isShort(view: PlanView, hostId: HostId, bytes: number): boolean {
  const disk = diskOf(view.image.report(hostId)?.load);
  return disk !== undefined && bytes > disk.freeBytes - disk.sizeBytes * FREE_PART;
}

export interface ChangeForecast {
  readonly lines: readonly string[];
  /** Why the new spec could not be reached; empty = it can. */
  readonly against: string;
}

/** Predicts which members would be added, moved and removed by another spec. */
export function placeChange(view: PlanView, shard: ShardRecord, spec: ShardSpec): ChangeForecast {
  const ctx = new PlanContext(view, view.detector.effectiveMs, 0);
  const { shardId, confirmed } = shard;
  if (confirmed === undefined) return { lines: ["after it has been created"], against: "" };
  const facts = shardFacts(ctx, shard, confirmed);
  const taken = hostsHolding(ctx, facts);
  const staying = facts.members.map((m) => m.hostId);
  const { lines, against } = moveUnfit({ ctx, facts, spec, taken, staying });
  const readers = readersOf(ctx, { ...shard, spec }, confirmed);
  const counts = [
    ["voter", facts.voters.length, spec.voters],
    ["witness", facts.witnesses.length, spec.witnesses],
    ["nonVoting", facts.nonVotings.length, readers.wanted],
  ] as const;
  for (const [role, has, wanted] of counts) {
    const leaving = role === "nonVoting" ? readers.surplus.length : Math.max(0, has - wanted);
    if (leaving > 0) lines.push(`${leaving} of ${has} members of role ${role} leave`);
    for (let n = has - leaving; n < wanted; n++) {
      const slot = role === "nonVoting" ? readers.missing.at(n - wanted) : undefined;
      const placement = placeReplica(ctx, { role, slot, shardId, spec, taken, staying, avoid: "", limited: false });
      if (!("place" in placement)) {
        // A group may be defined before hosts with its labels join.
        const temporary = placement.temporary || (slot?.filters.length ?? 0) > 0;
        tellUnplaced({ lines, against }, `${wanted - n} of role ${role} cannot be placed`, { ...placement, temporary });
        break;
      }
      const { hostId } = placement.place;
      lines.push(`one more of role ${role}, for example on ${hostId}`);
      taken.add(hostId);
      staying.push(hostId);
    }
  }
  return { lines: lines.length === 0 ? ["no member is added or removed"] : lines, against: against.join("; ") };
}

interface Findings {
  readonly lines: string[];
  readonly against: string[];
}

function tellUnplaced(
  findings: Findings,
  what: string,
  { reason, temporary }: { reason: string; temporary: boolean },
): void {
  if (temporary) findings.lines.push(`${what} yet: ${reason}`);
  else findings.against.push(`${what}: ${reason}`);
}

interface Changing {
  readonly ctx: PlanContext;
  readonly facts: ShardFacts;
  readonly spec: ShardSpec;
  readonly taken: Set<HostId>;
  readonly staying: HostId[];
}

/** Moves of the voters whose hosts the new rules do not allow. */
function moveUnfit({ ctx, facts, spec, taken, staying }: Changing): Findings {
  const findings: Findings = { lines: [], against: [] };
  for (const { replicaId, hostId } of facts.voters) {
    const host = ctx.view.db.hosts.get(hostId);
    const others = staying.filter((other) => other !== hostId);
    const request = { role: "voter" as const, shardId: facts.shard.shardId, spec, taken, staying: others, avoid: "" };
    if (host === undefined || whyUnfit(ctx, host, request) === undefined) continue;
    const placement = placeReplica(ctx, { ...request, limited: false });
    if ("place" in placement) {
      const to = placement.place.hostId;
      findings.lines.push(`voter ${replicaId} moves from ${hostId}, for example to ${to}`);
      taken.add(to);
      staying.splice(staying.indexOf(hostId), 1, to);
    } else
      tellUnplaced(
        findings,
        `voter ${replicaId} on ${hostId} violates a rule, and no other host can take it`,
        placement,
      );
  }
  return findings;
}

/** Shards that would lose their quorum while these hosts are down. Shards without a quorum now are not included. */
export function* forecastAbsence(
  view: PlanView,
  nowMs: number,
  hostIds: readonly HostId[],
): Forecast<readonly Reason[]> {
  const ctx = new PlanContext(view, nowMs, 0);
  const away = new Set(hostIds);
  const lost: Reason[] = [];
  let looked = 0;
  for (const shard of view.db.shards.values()) {
    looked += 1;
    if (looked % SHARDS_PER_SLICE === 0) yield;
    if (shard.tombstone || shard.confirmed === undefined || membersOn(ctx, shard, away).length === 0) continue;
    const { members, quorum } = shardFacts(ctx, shard, shard.confirmed);
    const live = members.filter((m) => m.live && m.role !== "nonVoting");
    const left = live.filter((m) => !away.has(m.hostId)).length;
    if (live.length < quorum || left >= quorum) continue;
    lost.push({ shardId: shard.shardId, text: `${left} live voters would be left, quorum is ${quorum}` });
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
function withHosts(db: MasterView, hostIds: Iterable<HostId>, change: Partial<HostRecord>): MasterView {
  const over = new Map<HostId, HostRecord>();
  for (const hostId of hostIds) {
    const host = db.hosts.get(hostId);
    if (host !== undefined) over.set(hostId, { ...host, ...change });
  }
  return { ...db, hosts: new OverlayTable(db.hosts, over) };
}
