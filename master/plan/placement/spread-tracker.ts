/**
 * Tracks the shards that are not spread as well as they could be. In such a shard, more votes or more copies of the
 * data share a machine, a zone, a region, or a value of a `vary` rule's label than is necessary with the hosts in use.
 * For example, three voters run in two zones although three zones are available. A host counts as in use if it is
 * admitted, and neither draining nor removed.
 *
 * The result depends only on the state of shard 0, and on which hosts are down. So a shard is checked only when its
 * record or the hosts change, and an unchanged shard costs nothing.
 */
import type { SteppedComputation } from "../../../shared/scheduling/sliced.js";
import type { HostId, ShardId } from "../../../shared/types/ids.js";
import { changedKeys, type HostRecord, type MasterStateView, type ShardRecord } from "../../db/index.js";
import type { DetectorView } from "../../detect/index.js";
import type { Cost } from "../costs/placement-costs.js";
import type { Crowding } from "../pass/types.js";
import { LayoutSearches } from "./layout-search.js";

/** Tracks the shards that are not spread over machines, zones or other labels as well as they could be. */
export class SpreadTracker {
  readonly crowded = new Map<ShardId, Crowding>();
  #searches: LayoutSearches | undefined;
  #db: MasterStateView | undefined;
  #down: ReadonlySet<HostId> = new Set();

  *update(db: MasterStateView, { hosts }: Pick<DetectorView, "hosts">): SteppedComputation<void> {
    const [before, downBefore] = [this.#db, this.#down];
    this.#db = db;
    this.#down = new Set([...hosts].filter(([, { state }]) => state === "Down").map(([hostId]) => hostId));
    const differs = (hostId: string): boolean =>
      placeText(before?.hosts.get(hostId)) !== placeText(db.hosts.get(hostId));
    const isAll = before?.featureLevel !== db.featureLevel || [...changedKeys(before.hosts, db.hosts)].some(differs);
    if (isAll || this.#searches === undefined) {
      const inUse = [...db.hosts.values()].filter((host) => host.admitted && !host.draining && !host.removed);
      this.#searches = new LayoutSearches(db, inUse);
    }
    yield* this.#check(db, isAll ? idsOf(db) : changedKeys(before.shards, db.shards));
    if (!isAll && [...this.#down].join() !== [...downBefore].join()) yield* this.#check(db, [...this.crowded.keys()]);
  }

  *#check(db: MasterStateView, shardIds: Iterable<ShardId>): SteppedComputation<void> {
    for (const shardId of shardIds) {
      yield;
      const shard = db.shards.get(shardId);
      const crowding = shard && this.#crowdingOf(shard);
      if (crowding === undefined) this.crowded.delete(shardId);
      else this.crowded.set(shardId, crowding);
    }
  }

  #crowdingOf(shard: ShardRecord): Crowding | undefined {
    const search = this.#searches?.of(shard);
    if (search === undefined) return undefined;
    const { costs } = search;
    const excess = search.excessOf(shard);
    const move = search.findMove(shard, undefined, excess);
    const labelOf = (change: Cost = []): string | undefined => costs.worseLabel(change.map((part) => -part));
    const label = costs.worseLabel(excess ?? []) ?? labelOf(move?.change);
    if (label === undefined) return undefined;
    if (costs.rules.balance !== "on") return { label, obstacle: "balanceRule" };
    // The membership of a shard with an open operation is about to change, so it is too early to give up.
    if (shard.operationId !== 0) return { label, obstacle: undefined };
    if (move === undefined) return { label, obstacle: "noMove" };
    const isUp = ({ hostId }: HostRecord): boolean => !this.#down.has(hostId);
    const canMove = this.#down.size === 0 || search.findMove(shard, (_, to) => isUp(to), excess) !== undefined;
    return { label, obstacle: canMove ? undefined : "hostsDown" };
  }
}

function* idsOf({ shards }: MasterStateView): Generator<ShardId> {
  for (const { shardId } of shards.values()) yield shardId;
}

/** Everything about a host that decides which members it may take, as a string for comparison. */
function placeText(host: HostRecord | undefined): string {
  if (host === undefined) return "";
  const { labels, reserved, region, apps, admitted, draining, removed } = host;
  return JSON.stringify([labels, reserved, region, apps, admitted, draining, removed]);
}
