/**
 * Tracks the shards whose voters are not spread as well as they could be. In such a shard, more voters share a machine,
 * a zone, or a value of a `vary` rule's label than is necessary with the hosts in use. For example, three voters run in
 * two zones although three zones are available.
 *
 * A host counts as in use if it is admitted, is neither draining nor removed, has the shard's app, and matches the
 * shard's region and voter filters.
 *
 * The result depends only on the state of shard 0. So a shard is checked only when its record or the host records
 * change, and an unchanged shard costs nothing.
 */
import type { SteppedComputation } from "../../../shared/scheduling/sliced.js";
import type { ShardId } from "../../../shared/types/ids.js";
import {
  changedKeys,
  type HostRecord,
  type MasterStateView,
  type ShardRecord,
  type ShardSpec,
} from "../../db/index.js";
import { hostLabelValue, matchesHostFilters, parsePlacementRules } from "./placement-rules.js";

/**
 * A label over which voters should be spread. `least` is the number of voters that must share a value of the label even
 * in the best placement on the hosts in use. For example, it is 2 for three voters in two zones.
 */
interface Demand {
  readonly key: string;
  readonly domainOf: (host: HostRecord) => string;
  readonly least: number;
}

/** Tracks the shards whose voters are not spread over machines, zones or other labels as well as they could be. */
export class VoterSpreadTracker {
  /** Maps each badly spread shard to a label. Too many of the shard's voters have the same value for that label. */
  readonly crowded = new Map<ShardId, string>();
  readonly #demands = new Map<string, readonly Demand[]>();
  #db: MasterStateView | undefined;

  *update(db: MasterStateView): SteppedComputation<void> {
    const before = this.#db;
    this.#db = db;
    const differs = (hostId: string): boolean =>
      placeText(before?.hosts.get(hostId)) !== placeText(db.hosts.get(hostId));
    const isAll = before === undefined || [...changedKeys(before.hosts, db.hosts)].some(differs);
    if (isAll) this.#demands.clear();
    for (const shardId of isAll ? idsOf(db) : changedKeys(before.shards, db.shards)) {
      yield;
      const key = this.#crowdedLabel(db, db.shards.get(shardId));
      if (key === undefined) this.crowded.delete(shardId);
      else this.crowded.set(shardId, key);
    }
  }

  #crowdedLabel(db: MasterStateView, shard: ShardRecord | undefined): string | undefined {
    if (shard?.confirmed === undefined || shard.tombstone) return undefined;
    const { spec, confirmed } = shard;
    const hosts: HostRecord[] = [];
    for (const hostId of confirmed.voters.values()) {
      const host = db.hosts.get(hostId);
      if (host !== undefined) hosts.push(host);
    }
    if (spec.placement.length === 0 && !sharesDomain(hosts)) return undefined;
    const kind = `${confirmed.voters.size} ${spec.app} ${spec.region} ${spec.placement}`;
    const demands = this.#demands.get(kind) ?? demandsOf(db, spec, confirmed.voters.size);
    this.#demands.set(kind, demands);
    return demands.find(({ domainOf, least }) => Math.max(...sizesOf(hosts.map(domainOf))) > least)?.key;
  }
}

/** True if two of the hosts share a machine or a zone. This cheap first check is false for nearly all shards. */
function sharesDomain(hosts: readonly HostRecord[]): boolean {
  return hosts.some(({ labels: { machine, zone } }, at) =>
    hosts.some(
      ({ labels }, other) =>
        other > at && ((machine && labels["machine"] === machine) || (zone && labels["zone"] === zone)),
    ),
  );
}

function* idsOf({ shards }: MasterStateView): Generator<ShardId> {
  for (const { shardId } of shards.values()) yield shardId;
}

/** Everything about a host that decides which voters it may take, as a string for comparison. */
function placeText(host: HostRecord | undefined): string {
  return JSON.stringify(host && [host.labels, host.region, host.apps, host.admitted, host.draining, host.removed]);
}

/**
 * Returns the labels over which the shard's voters should be spread. If the shard has `vary` rules, their labels are
 * used instead of `zone`, because a `vary` rule has priority and may make a spread over zones impossible.
 */
function demandsOf({ hosts }: MasterStateView, spec: ShardSpec, voters: number): Demand[] {
  const { vary, voters: filters } = parsePlacementRules(spec.placement).rules;
  const able = [...hosts.values()].filter((host) => {
    const isInUse = host.admitted && !host.draining && !host.removed && host.apps.includes(spec.app);
    return isInUse && (spec.region === "" || host.region === spec.region) && matchesHostFilters(host, filters);
  });
  return ["machine", ...(vary.length === 0 ? ["zone"] : vary.map(({ key }) => key))].map((key, at) => {
    // A domain is a set of hosts that count as having the same value of the label. For a `vary` rule, all hosts without
    // the label form one domain. For the default labels `machine` and `zone`, each host without the label is a domain
    // of its own.
    const domainOf = (host: HostRecord): string =>
      hostLabelValue(host, key) || (at > 0 && vary.length > 0 ? "" : host.hostId);
    const sizes = sizesOf(able.map(domainOf));
    let least = 1;
    while (least < voters && sizes.reduce((sum, size) => sum + Math.min(size, least), 0) < voters) least += 1;
    return { key, domainOf, least };
  });
}

/** How often each value occurs. */
function sizesOf(values: readonly string[]): number[] {
  const sizes = new Map<string, number>();
  for (const value of values) sizes.set(value, (sizes.get(value) ?? 0) + 1);
  return [...sizes.values()];
}
