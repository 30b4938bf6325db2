/** Tells an operator what happens to the messages between objects when shards return to an earlier state. */

import type { ShardId } from "../../shared/types/ids.js";
import { keyspacesWithCrossShardMessages } from "../backup/index.js";
import type { MasterStateView } from "../db/index.js";
import { appHoldsObjects } from "../views/object-apps.js";

const EFFECTS = "may be lost, may arrive twice, or may have arrived although the command that sent them is undone";

/**
 * Explains to an operator what happens to messages between objects when these shards return to an earlier state.
 * Returns one line for each keyspace that contains some of these shards and may have cross-shard messages.
 *
 * `consistent` names the keyspaces whose shards the backup saved at the same point in time. If all shards of such a
 * keyspace return, no message is lost or arrives twice.
 */
export function describeRollbackMessageRisks(
  db: Pick<MasterStateView, "hosts" | "keyspaces" | "shards">,
  shardIds: readonly ShardId[],
  consistent: readonly string[] = [],
): string[] {
  const returning = new Set(shardIds);
  return keyspacesWithCrossShardMessages(db).flatMap(({ name, shardIds: all }) => {
    const count = all.filter((shardId) => returning.has(shardId)).length;
    if (count === 0 || !appHoldsObjects(db, db.keyspaces.get(name)?.spec.app ?? "")) return [];
    if (count === all.length && consistent.includes(name)) {
      return [`keyspace ${name}: all shards return to the same moment, so no message is lost or arrives twice`];
    }
    const why =
      count === all.length
        ? "its shards do not return to the same moment"
        : `only ${count} of its ${all.length} shards ${count === 1 ? "returns" : "return"} to an earlier state`;
    return [`keyspace ${name}: ${why}. If it holds objects, messages between its shards ${EFFECTS}`];
  });
}
