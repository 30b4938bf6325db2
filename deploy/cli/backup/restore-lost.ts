/**
 * Restores shards whose data is lost on all hosts, under their original ids. This file requests the restores, and the
 * masters complete them.
 */
import {
  checkNotSplitSinceBackup,
  type StoredBackup,
  uploadShardExport,
  type VerifiedExport,
} from "../../../master/backup/index.js";
import type { ManagedShard } from "../../../shared/client/index.js";
import { pluralize } from "../../../shared/text/count.js";
import type { ShardId } from "../../../shared/types/ids.js";
import type { CliContext } from "../common/call.js";
import { WaitReporter } from "../common/wait-reporter.js";

interface RestoreLostOptions {
  /** The shards to restore. An empty list means all lost shards. */
  readonly shardIds: readonly ShardId[];
  readonly reason: string;
  readonly dryRun: boolean;
}

type Children = ReadonlyMap<ShardId, readonly ShardId[]>;

/**
 * Returns a map from each shard that has been split (the parent) to the shards that have replaced it (its children).
 */
export async function fetchChildrenOfSplitShards({ admin }: CliContext): Promise<Children> {
  return new Map((await admin.shards()).flatMap(({ shardId, splitInto }) => (splitInto ? [[shardId, splitInto]] : [])));
}

/** Returns the shards that are not healthy. Waits while the masters cannot tell whether a shard is lost. */
export async function fetchUnhealthyShards({ admin, output }: CliContext): Promise<readonly ManagedShard[]> {
  const waiting = new WaitReporter(output);
  for (;;) {
    const shards = await admin.shards({ unhealthy: true });
    const unknown = shards.find(({ state }) => state === "unknown");
    if (unknown === undefined) return shards;
    await waiting.pause(`the state of shard ${unknown.shardId}: ${unknown.reason}`);
  }
}

/** Rejects unless the shard can be restored from its export. */
export async function verifyLostShardExport(
  backup: StoredBackup,
  children: Children,
  shardId: ShardId,
): Promise<VerifiedExport> {
  checkNotSplitSinceBackup(shardId, children, backup.manifest);
  return await backup.verify(shardId);
}

/** Verifies the exports of all shards to restore. Then sends each export to the host where its shard restarts. */
export async function restoreLostShardsByUpload(
  call: CliContext,
  backup: StoredBackup,
  { shardIds, reason, dryRun }: RestoreLostOptions,
) {
  const { admin, output } = call;
  const unavailable = (await fetchUnhealthyShards(call)).filter(({ state }) => state === "unavailable");
  const children = await fetchChildrenOfSplitShards(call);
  // A directory of single exports has no shard 0.
  const saved = await backup.masters().catch(() => undefined);
  const uploads = [];
  const unusable = new Map<ShardId, unknown>();
  for (const shardId of shardIds.length > 0 ? shardIds : unavailable.map((shard) => shard.shardId)) {
    try {
      const { description, highest } = await verifyLostShardExport(backup, children, shardId);
      const { index, exportedAtMs, deploymentId } = description;
      const createdAtMs = saved?.shards.get(shardId)?.createdAtMs ?? 0;
      uploads.push({ shardId, hostId: "", index, exportedAtMs, highest, deploymentId, createdAtMs });
    } catch (error) {
      if (shardIds.length > 0) throw error;
      unusable.set(shardId, error);
    }
  }
  const options = { consistent: backup.manifest?.consistent ?? [], reason };
  const preview = await admin.backups.restoreUploaded(uploads, { ...options, shardIds, dryRun: true });
  const notNow = [
    ...preview.notNow.filter(({ shardId }) => !unusable.has(shardId)),
    ...[...unusable].map(([shardId, error]) => ({ shardId, text: String(Object(error).message) })),
  ];
  if (dryRun) return { ...preview, notNow };
  const hosts = await admin.hosts();
  const waiting = new WaitReporter(output);
  const shards = [];
  for (const { shardId, hostId } of preview.shards) {
    waiting.progress(`${shards.length} of ${pluralize(preview.shards.length, "shard is", "shards are")} sent`);
    await uploadShardExport(call, {
      apiAddress: hosts.find((host) => host.hostId === hostId)?.apiAddress ?? "",
      description: (await backup.verify(shardId)).description,
      write: async (write) => {
        for await (const chunk of backup.chunks(shardId)) await write(chunk);
      },
    });
    const sent = uploads.filter((one) => one.shardId === shardId).map((one) => ({ ...one, hostId }));
    shards.push(...(await admin.backups.restoreUploaded(sent, { ...options, shardIds: [shardId] })).shards);
  }
  return { ...preview, notNow, shards };
}
