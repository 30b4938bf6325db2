/** Finds the keyspaces whose shards may send messages to each other. Such shards depend on each other's history. */
import { builtinApps } from "../../nodehost/apps/index.js";
import type { ShardId } from "../../shared/types/ids.js";
import type { MasterStateView } from "../db/index.js";

/** A keyspace whose shards may send messages to each other. */
export interface MessagingKeyspace {
  readonly name: string;
  readonly shardIds: readonly ShardId[];
}

/**
 * Returns the keyspaces that have several shards and may contain objects. Only the built-in apps are left out: a backup
 * must not lose its consistency to an outdated list of a host's apps, so it asks the shards of all other apps.
 */
export function keyspacesWithCrossShardMessages({
  keyspaces,
  shards,
}: Pick<MasterStateView, "keyspaces" | "shards">): MessagingKeyspace[] {
  const builtIn = new Set(builtinApps().map(({ name }) => name));
  return [...keyspaces.values()].flatMap(({ name, spec, ranges }) => {
    const shardIds = ranges.map(({ shardId }) => shardId).filter((shardId) => shards.get(shardId)?.tombstone === false);
    return shardIds.length > 1 && !builtIn.has(spec.app) ? [{ name, shardIds }] : [];
  });
}
