/** The ordinary operations from which a seeded run of balancing draws its sequence. */

import type { ShardSpec } from "../../../master/db/index.js";
import { newShardPlacer } from "../../../master/plan/index.js";
import type { Random } from "../../../shared/env/env.js";
import { membersOf } from "../../../shared/types/membership.js";
import { type BalanceChecks, Violation } from "./balance-checks.js";
import { matchesRule } from "./balance-layouts.js";
import { healthyHosts } from "./balance-oracle.js";
import { APPS, type BalanceHost, type BalanceWorld, leaderHostOf, type Machine } from "./balance-world.js";
import { specOf } from "./planner-world.js";

export interface Scene {
  readonly world: BalanceWorld;
  readonly checks: BalanceChecks;
  readonly random: Random;
  /** A single empty string if the hosts have no zones. */
  readonly zones: readonly string[];
  /** If true, hosts get further labels, and shards get witnesses, non-voting members and rules about those labels. */
  readonly isMixed: boolean;
  /** If true, some hosts are reserved for a value of the label `pool`, and some shards have rules that name it. */
  readonly hasPools: boolean;
}

const LARGE_DISK_SHARDS = 10_000;
const POOLS = ["big", "big", "other"];
const MEMBER_COUNTS: readonly Partial<ShardSpec>[] = [
  { voters: 3 },
  { voters: 5 },
  { voters: 2, witnesses: 1 },
  { voters: 2, witnesses: 1 },
  { voters: 3, witnesses: 2 },
  { voters: 3, nonVotings: 1 },
  { voters: 2, witnesses: 1, nonVotings: 1 },
];

export function pick<T>({ random }: Pick<Scene, "random">, items: readonly T[]): T {
  const item = items[random.int(items.length)];
  if (item === undefined) throw new Error("there is nothing to pick from");
  return item;
}

function drawLabels({ world, random }: Scene, zone: string): Record<string, string> {
  const neighbour = world.hostsInUse.findLast(({ machine }) => machine.zone === zone)?.labels["machine"];
  return {
    ...(random.next() < 0.8 && { class: "data" }),
    ...(random.next() < 0.25 && { disk: "fast" }),
    ...(random.next() < 0.15 && { edge: "yes" }),
    ...(random.next() < 0.2 && neighbour !== undefined && { machine: neighbour }),
  };
}

export function addHost(scene: Scene, zone: string, given: Partial<Machine> = {}): BalanceHost {
  const slowness = pick(scene, [1, 1, 1, 2, 4]);
  const labels = scene.isMixed ? { labels: given.labels ?? drawLabels(scene, zone) } : {};
  const { diskShards = LARGE_DISK_SHARDS, pool } = given;
  const host = scene.world.addHost({ zone, diskShards, slowness, pool, ...labels });
  host.backoffUntilMs = scene.world.nowMs + scene.world.config.coldMs;
  return host;
}

export function addReservedHosts(scene: Scene): void {
  const pool = pick(scene, POOLS);
  for (let left = 1 + scene.random.int(3); left > 0; left--) addHost(scene, pick(scene, scene.zones), { pool });
}

/** Adds a host that can take all the replicas of `host`. */
function addTwin(scene: Scene, { machine, labels, reserved }: BalanceHost): BalanceHost {
  const { pool } = labels;
  const given = { ...machine.labels, ...(pool !== undefined && { pool }) };
  return addHost(scene, machine.zone, { labels: given, pool: reserved === undefined ? undefined : pool });
}

function drawSpec(scene: Scene): Partial<ShardSpec> {
  const zone = pick(scene, scene.zones);
  const leaderRule = zone === "" ? [] : [`leader=zone=${zone}`];
  const placement = pick(scene, [[], [], [], [], [], leaderRule, leaderRule, ["balance=off"]]);
  const plain = { app: pick(scene, APPS), placement };
  if (!scene.isMixed) return plain;
  const { voters = 3, ...others } = pick<Partial<ShardSpec>>(scene, MEMBER_COUNTS);
  const rules = [
    pick(scene, [placement, placement, ["leader=disk=fast"]]),
    pick(scene, [[], [], [`member=${voters};class=data`], zone === "" ? [] : ["vary=zone"]]),
    others.nonVotings === undefined ? [] : pick(scene, [[], [], ["cover=edge"], ["replica:read=1;disk=fast"]]),
  ];
  if (scene.hasPools && scene.random.next() < 0.6) {
    const label = `pool=${pick(scene, POOLS)}`;
    const forNonVoters = others.nonVotings === undefined ? [] : [`cover=${label}`, `replica:read=1;${label}`];
    const choices = [[`leader=${label}`], [`member=${voters};${label}`], forNonVoters];
    const at = scene.random.int(forNonVoters.length === 0 ? 2 : 3);
    rules[at] = [pick(scene, choices[at] ?? [])];
  }
  const mixed = { ...plain, voters, ...others, placement: rules.flat() };
  return fitsOn(specOf(mixed), scene.world.hostsInUse) ? mixed : plain;
}

/** True if there are so many hosts that a voter finds a place, wherever the other members are. */
function fitsOn(spec: ShardSpec, hosts: readonly BalanceHost[]): boolean {
  const able = hosts.filter((host) => {
    const mayVote = matchesRule(spec, "cover", host) !== true && matchesRule(spec, "member", host) !== false;
    return host.machine.diskShards === LARGE_DISK_SHARDS && host.admits(spec) && mayVote;
  });
  return able.length >= spec.voters + spec.witnesses + spec.nonVotings;
}

export function createKeyspace(scene: Scene): void {
  const { world, checks } = scene;
  const spec = specOf({ ...drawSpec(scene), name: `k${world.state.nextShardId}` });
  const shardIds = Array.from({ length: pick(scene, [1, 2, 3, 4, 6, 8, 12, 16, 24, 32]) }, () => 0);
  world.note(`${spec.name} gets ${shardIds.length} shards [${spec.placement}]`);
  world.commit({ kind: "createKeyspace", spec, shardIds, atMs: world.nowMs });
  checks.run(10_000);
}

function createShards(scene: Scene, spec = drawSpec(scene), count = 1 + scene.random.int(12)): void {
  // A host takes no replicas just after a restart, so the masters refuse a creation that needs it, and its caller retries.
  const isPlaceable = (): boolean => "places" in newShardPlacer(scene.world.view(), 1)(specOf(spec));
  scene.checks.runUntil(isPlaceable, 30_000, "hosts for new shards");
  scene.world.note(`${count} shards are created: ${JSON.stringify(spec)}`);
  for (let created = 0; created < count; created++) scene.world.createShard(spec);
  scene.checks.run(10_000);
}

function stop({ world, checks }: Scene, host: BalanceHost): void {
  world.note(`${host.hostId} stops`);
  host.stopping = true;
  checks.run(2_000);
  world.kill(world.numberOf(host));
}

function start({ world, checks }: Scene, host: BalanceHost): void {
  world.note(`${host.hostId} starts`);
  world.start(world.numberOf(host));
  host.defect = undefined;
  const isReady = (): boolean => [...world.replicasOn(host)].some(({ running }) => running) || !hasMembers(world, host);
  checks.runUntil(isReady, 30_000, "a restart");
  checks.run(world.config.timing.reportIntervalMs);
}

function restart(scene: Scene, host: BalanceHost): void {
  stop(scene, host);
  scene.checks.run(1_000 * scene.random.int(12));
  start(scene, host);
}

function hasMembers(world: BalanceWorld, { hostId }: BalanceHost): boolean {
  return world.livingShards().some(({ shard }) => [...membersOf(shard.membership)].some(([, at]) => at === hostId));
}

function setDraining({ world }: Scene, host: BalanceHost, draining: boolean): void {
  world.note(`${host.hostId} is ${draining ? "drained" : "in use again"}`);
  world.commit({ kind: "setDraining", hostId: host.hostId, draining, atMs: world.nowMs });
  host.isOutOfUse = draining;
}

/** A hold also stops repairs and drains, and a target may first have to remove the data of a former replica. */
function emptyingLimitMs({ world, checks }: Pick<Scene, "world" | "checks">): number {
  const heldMs = Math.max(0, ...[...world.state.shards.values()].map(({ holdUntilMs }) => holdUntilMs - world.nowMs));
  return heldMs + world.config.timing.zombieHoldMs + checks.movesLimitMs;
}

/** A lost voter leaves before its replacement is promoted. A second death in between would cost the shard its quorum. */
function isRepairing(world: BalanceWorld): boolean {
  return [...world.state.operations.values()].some(({ kind }) => kind === "replace");
}

function awaitEmpty(scene: Scene, host: BalanceHost, delayMs: number): void {
  const { world, checks } = scene;
  const isEmpty = (): boolean =>
    !hasMembers(world, host) && world.state.placedCount(host.hostId) === 0 && !isRepairing(world);
  checks.runUntil(isEmpty, delayMs + emptyingLimitMs(scene), `emptying ${host.hostId}`);
}

function decommission(scene: Scene, host: BalanceHost): void {
  setDraining(scene, host, true);
  awaitEmpty(scene, host, 0);
  stop(scene, host);
  scene.world.commit({ kind: "removeHost", hostId: host.hostId, reason: "", atMs: scene.world.nowMs });
}

function anyHost(scene: Scene): BalanceHost {
  return pick(scene, scene.world.hostsInUse);
}

/** Returns a host whose replicas fit on the others, if there is one. */
function spareHost(scene: Scene): BalanceHost | undefined {
  const large = scene.world.hostsInUse.filter(({ machine }) => machine.diskShards === LARGE_DISK_SHARDS);
  const host = large.filter(({ reserved }) => reserved === undefined).length > 3 ? anyHost(scene) : undefined;
  const others = large.filter((other) => other !== host);
  return scene.world.livingShards().every(({ spec }) => fitsOn(spec, others)) ? host : undefined;
}

function replaceDeadHost(scene: Scene, host: BalanceHost): BalanceHost {
  const { world } = scene;
  world.note(`${host.hostId} dies`);
  world.kill(world.numberOf(host));
  const replacement = addTwin(scene, host);
  awaitEmpty(scene, host, world.config.timing.downMs);
  return replacement;
}

/** Lets the host misbehave for a while after a restart. The masters must try it less and less often. */
function misbehave(scene: Scene, defect: BalanceHost["defect"]): void {
  const { world, checks } = scene;
  checks.settle();
  const host = anyHost(scene);
  stop(scene, host);
  world.start(world.numberOf(host));
  host.defect = defect;
  world.note(`${host.hostId} starts, and ${defect} its leaders`);
  const startMs = world.nowMs;
  checks.runUnchecked(240_000);
  const late = world.attempts.filter(({ to, atMs }) => to === host.hostId && atMs > startMs + 120_000);
  const bursts = new Set(late.map(({ atMs }) => Math.floor(atMs / 10_000))).size;
  if (bursts > 2) throw new Violation(`B5: ${host.hostId} is offered leaders ${bursts} times in two minutes`);
  restart(scene, host);
}

/** Waits until the members have left the hosts that are reserved for other shards. */
function awaitReservations({ world, checks }: Scene): void {
  const isMisplaced = ({ spec, shard }: ReturnType<BalanceWorld["livingShards"]>[number]): boolean =>
    [...membersOf(shard.membership)].some(([, hostId]) => world.hosts.get(hostId)?.admits(spec) === false);
  const isDone = (): boolean => !world.livingShards().some(isMisplaced) && !isRepairing(world);
  checks.runUntil(isDone, emptyingLimitMs({ world, checks }), "leaving the reserved hosts");
}

/** The operations that only runs with reserved hosts draw. */
export const POOL_OPERATIONS = {
  addReservedHosts,
  /** A host that has replicas restarts with a reservation. */
  reserveHost(scene) {
    const host = spareHost(scene);
    if (host === undefined) return;
    stop(scene, host);
    host.reserveFor(pick(scene, POOLS));
    scene.world.note(`${host.hostId} is reserved for ${host.reserved}`);
    start(scene, host);
    awaitReservations(scene);
  },
  /** The host keeps its label. */
  endReservation(scene) {
    const host = scene.world.hostsInUse.find(({ reserved }) => reserved !== undefined);
    if (host === undefined) return;
    stop(scene, host);
    host.reserved = undefined;
    start(scene, host);
  },
  dropPoolRules(scene) {
    const { world, checks } = scene;
    world.note("the shards that fit on the other hosts lose their rules about pools");
    for (const { shardId, spec: before } of world.livingShards()) {
      const spec = { ...before, placement: before.placement.filter((rule) => !rule.includes("pool=")) };
      if (fitsOn(spec, world.hostsInUse)) world.commit({ kind: "updateSpec", shardId, spec, atMs: world.nowMs });
    }
    checks.noteChange();
    awaitReservations(scene);
  },
} satisfies Record<string, (scene: Scene) => void>;

export const OPERATIONS = {
  restart: (scene) => restart(scene, anyHost(scene)),
  rollingRestart(scene) {
    for (const host of scene.world.hostsInUse) restart(scene, host);
  },
  crash(scene) {
    const { world, checks } = scene;
    // A host that crashes repeatedly is failing, and loses its replicas.
    const host = pick(scene, world.hostsInUse);
    if (host.hasCrashed) return;
    world.note(`${host.hostId} crashes`);
    world.kill(world.numberOf(host));
    checks.run(3_000);
    host.hasCrashed = true;
    host.backoffUntilMs = world.nowMs + world.config.calmMs + world.config.timing.reportIntervalMs;
    start(scene, host);
  },
  maintenance(scene) {
    const { world, checks } = scene;
    const [host, forMs] = [anyHost(scene), pick(scene, [10_000, 50_000])];
    world.note(`${host.hostId} is in maintenance for ${forMs} ms`);
    world.commit({ kind: "setMaintenance", hostId: host.hostId, untilMs: world.nowMs + forMs, reason: "", atMs: 0 });
    host.isOutOfUse = true;
    // The masters already use the host in the step in which the maintenance ends.
    checks.run(forMs - 1_000);
    host.isOutOfUse = false;
  },
  replace(scene) {
    for (const host of scene.world.hostsInUse.slice(0, 1 + scene.random.int(3))) {
      addTwin(scene, host);
      scene.checks.run(5_000);
      decommission(scene, host);
    }
  },
  replaceDead(scene) {
    const replacement = replaceDeadHost(scene, anyHost(scene));
    if (scene.random.next() < 0.5) replaceDeadHost(scene, replacement);
  },
  /** The host stays dead for longer than `downAfter`. With three hosts, nothing can replace it. */
  longAbsence(scene) {
    const { world, checks } = scene;
    const host = anyHost(scene);
    stop(scene, host);
    checks.run(world.config.timing.downMs + 60_000);
    start(scene, host);
  },
  scaleOut(scene) {
    const zone = pick(scene, scene.zones);
    for (let added = scene.random.int(2); added < 2; added++) addHost(scene, zone);
  },
  addSmallHost: (scene) => void addHost(scene, pick(scene, scene.zones), { diskShards: 12 }),
  scaleIn(scene) {
    const host = spareHost(scene);
    if (host !== undefined) decommission(scene, host);
  },
  drainAndReturn(scene) {
    const host = spareHost(scene);
    if (host === undefined) return;
    setDraining(scene, host, true);
    awaitEmpty(scene, host, 0);
    setDraining(scene, host, false);
  },
  createKeyspace,
  createShards: (scene) => createShards(scene),
  createUnplaceable: (scene) => createShards(scene, { placement: ["replica:gpu=1;gpu"] }, 1),
  deleteKeyspace(scene) {
    const { world } = scene;
    if (world.state.keyspaces.size < 2) return;
    const keyspace = pick(scene, [...world.state.keyspaces.values()]).name;
    world.note(`${keyspace} is deleted`);
    world.commit({ kind: "deleteKeyspace", keyspace, deletesShards: true, reason: "", atMs: world.nowMs });
  },
  masterFailover({ world, checks }) {
    world.note("the other master takes over");
    world.failover(1 - world.leading);
    world.pinnedUntilMs.clear();
    checks.runUnchecked(world.config.timing.warmUpMs);
  },
  hold(scene) {
    const { world } = scene;
    for (const { shardId } of world.livingShards().filter(() => scene.random.next() < 0.3))
      world.commit({ kind: "holdShard", shardId, untilMs: world.nowMs + 50_000, reason: "", atMs: world.nowMs });
  },
  chooseLeaders(scene) {
    const { world, checks } = scene;
    checks.settle();
    const { hostId } = pick(scene, healthyHosts(world).length > 0 ? healthyHosts(world) : world.hostsInUse);
    // The masters refuse `shard lead` for a shard that is held.
    const isHeld = (shardId: number): boolean => (world.state.shards.get(shardId)?.holdUntilMs ?? 0) > world.nowMs;
    const shards = world.livingShards().filter(({ shardId, spec }) => spec.placement.length === 0 && !isHeld(shardId));
    const chosen = shards.slice(0, 6).flatMap(({ shardId, shard }) => {
      const [replicaId] = [...shard.membership.voters].find(([, at]) => at === hostId) ?? [];
      return replicaId === undefined ? [] : [{ shardId, shard, replicaId }];
    });
    world.note(`an operator chooses ${hostId} to lead shards ${chosen.map(({ shardId }) => shardId)}`);
    world.requestedLeaders = new Map(chosen.map(({ shardId, replicaId }) => [shardId, replicaId]));
    for (const { shardId } of chosen) world.pinnedUntilMs.set(shardId, world.nowMs + 3_000 + world.config.coolMs);
    checks.run(3_000);
    world.requestedLeaders = new Map();
    const stays = chosen.filter(({ shard }) => leaderHostOf(shard) === hostId);
    const { nextOperationId } = world.state;
    checks.run(40_000);
    if (world.state.nextOperationId === nextOperationId && stays.some(({ shard }) => leaderHostOf(shard) !== hostId))
      throw new Violation("B5: balancing has undone the choice of an operator");
  },
  /** Makes some shards hot, most of them on one host. */
  load(scene) {
    const { hostId } = anyHost(scene);
    scene.world.note(`the shards that ${hostId} leads become hot`);
    for (const { shard } of scene.world.livingShards()) {
      const rates = leaderHostOf(shard) === hostId ? [0, 600, 1_000, 2_000] : [0, 0, 0, 50, 200];
      shard.writesPerSecond = pick(scene, rates);
    }
    scene.checks.noteChange();
  },
  /** The preferred hosts may then have only witnesses and non-voting members, which have to make way. */
  preferFastLeaders({ world, checks }) {
    world.note("the shards without a rule for leaders get one");
    for (const { shardId, spec } of world.livingShards()) {
      if (spec.placement.some((rule) => rule.startsWith("leader="))) continue;
      const placement = [...spec.placement, "leader=disk=fast"];
      world.commit({ kind: "updateSpec", shardId, spec: { ...spec, placement }, atMs: world.nowMs });
    }
    checks.noteChange();
  },
  refuseLeaders: (scene) => misbehave(scene, "refuses"),
  returnLeaders: (scene) => misbehave(scene, "returns"),
  ...POOL_OPERATIONS,
} satisfies Record<string, (scene: Scene) => void>;

export const OPERATION_NAMES = Object.keys(OPERATIONS);
