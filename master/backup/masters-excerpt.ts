/**
 * The export of shard 0 in a backup of chosen shards or of one keyspace. Such a backup may be handed to its tenant, so
 * the export is only an excerpt with the records that a restore of these shards needs.
 *
 * Invariant: the excerpt is built up from an empty state, so that what a later version adds to shard 0 stays out of it.
 */
import { SnapshotReader } from "../../nodehost/backups.js";
import type { Env } from "../../shared/env/env.js";
import {
  encodeMasterSnapshot,
  findSplitThatRetiredShard,
  MasterSnapshotDecoder,
  MasterState,
  type MasterStateView,
} from "../db/index.js";
import type { ExportSource } from "./backup-hosts.js";
import type { BackupSelection } from "./backup-selection.js";

/** The `app` in the export.json of an excerpt. Masters must not be rebuilt from an excerpt. */
export const MASTERS_EXCERPT_APP = "excerpt";

/** Returns the records of the selected shards and of their keyspaces, without the notes of operators. */
export function excerptOfMasters(db: MasterStateView, only: BackupSelection): MasterStateView {
  const state = new MasterState();
  state.deploymentId = db.deploymentId;
  state.featureLevel = db.featureLevel;
  for (const shard of only.shardIdsIn(db).flatMap((shardId) => db.shards.get(shardId) ?? [])) {
    state.restoreShard({ ...shard, operationId: 0, failure: undefined, holdUntilMs: 0, holdReason: "" }, undefined);
    const split = findSplitThatRetiredShard(db, shard.shardId);
    if (split !== undefined) state.splits.set(shard.shardId, split);
  }
  for (const keyspace of db.keyspaces.values()) {
    if (keyspace.ranges.some(({ shardId }) => state.shards.has(shardId))) state.keyspaces.set(keyspace.name, keyspace);
  }
  return state.view();
}

/** Returns a source that reduces the export of shard 0 from `whole` to its excerpt. */
export function exportExcerpt({ crc32 }: Pick<Env, "crc32">, whole: ExportSource, only: BackupSelection): ExportSource {
  async function* payload(original: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    const decoder = new MasterSnapshotDecoder();
    for await (const chunk of original) decoder.push(chunk);
    yield* encodeMasterSnapshot(excerptOfMasters(decoder.finish().view(), only));
  }
  return {
    hostId: whole.hostId,
    async *stream() {
      let description = "";
      async function* chunks(): AsyncGenerator<Uint8Array> {
        for await (const part of whole.stream()) {
          description ||= part.description;
          if (part.data.length > 0) yield part.data;
        }
      }
      const excerpt: Uint8Array[] = [];
      const reader = new SnapshotReader(chunks(), crc32, "the export of shard 0");
      await reader.copyTo(async (bytes) => void excerpt.push(Uint8Array.from(bytes)), { header: {}, payload });
      const marked = JSON.stringify({ ...JSON.parse(description), app: MASTERS_EXCERPT_APP });
      yield { description: marked, data: new Uint8Array(0) };
      for (const data of excerpt) yield { description: "", data };
    },
  };
}
