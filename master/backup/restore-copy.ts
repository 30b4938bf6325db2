/**
 * Restores part of a backup as a new keyspace or shard (the "copy"), beside the running ones. This process reads the
 * backup, rewrites each snapshot for its new shard, and sends it to the host that the masters have chosen.
 *
 * Invariants: every export that the copy needs is read completely before anything is created. The masters keep all
 * progress, so running the same command again continues an interrupted restore. Clients see the copy only when it is
 * complete.
 */

import { createHash } from "node:crypto";
import { readSnapshotLogIndex, rewriteSnapshotForRestore } from "../../nodehost/backups.js";
import type { BackupCalls, KeyspaceRestoreRequest } from "../../shared/client/masters/backup-calls.js";
import type { ShardDefaults } from "../../shared/client/masters/master-types.js";
import { firstSlotOfNthEqualRange } from "../../shared/codec/slots.js";
import { OpError } from "../../shared/errors.js";
import { pluralize } from "../../shared/text/count.js";
import type { ShardId } from "../../shared/types/ids.js";
import { appNameForStorage, storageOfApp } from "../../shared/types/storage.js";
import type { Received } from "../../shared/wire/index.js";
import type { MasterStateView, ShardSpec } from "../db/index.js";
import { type UploadContext, uploadShardExport } from "./export-upload.js";
import { requireKeyspaceInBackup, type StoredBackup } from "./stored-backup.js";

const IMPORT_MS = 3_600_000;
/**
 * The empty membership for a restored snapshot. Its config change index is 1 instead of 0, because index 0 means that a
 * replica has not joined yet.
 */
const NO_MEMBERS = { lineage: 0, configChangeIndex: 1, voters: new Map(), nonVotings: new Map(), witnesses: new Map() };

/** The state in which the shards of a replacement begin (nodehost/rsm/seal.ts). */
const STANDBY = { sealedAt: 0, isStandby: true };

/** What a restore needs from the process that runs it. */
export interface RestoreContext extends UploadContext {
  readonly calls: Pick<BackupCalls, "restoreCopy">;
  progress(text: string): Promise<void>;
  /** Reports what the restore waits for, and resolves at the time for the next poll. */
  pause(reason: string): Promise<void>;
}

/** The settings in which a restored keyspace or shard differs from its original. */
export interface RestoreOverrides {
  /** The id or name by which the caller has chosen a single shard. */
  readonly shard?: string | undefined;
  readonly app?: string | undefined;
  readonly storage?: string | undefined;
  readonly members?: Partial<ShardDefaults>;
}

/** The part of a backup to restore: one keyspace or one shard. */
export interface RestoreSource {
  /** For example "keyspace main". */
  readonly what: string;
  readonly spec: Omit<ShardSpec, "settings">;
  readonly shardIds: readonly ShardId[];
  /**
   * Object keys are hashed to slots, and each shard of a keyspace serves one range of slots. This lists the first slot
   * of each shard's range. Absent if all ranges have the same size.
   */
  readonly firstSlots?: readonly number[];
  readonly isKeyspace: boolean;
}

/** A prepared restore of one keyspace or shard. Its exports have been verified. */
export interface PreparedRestore {
  readonly backup: StoredBackup;
  readonly original: RestoreSource;
  readonly request: KeyspaceRestoreRequest;
  readonly holdsObjects: boolean;
  readonly exportedAtMs: number;
  /** Restores the export of a sealed shard as a sealed shard. By default the restored shard is not sealed. */
  readonly keepsSeal?: boolean;
}

/** Describes a keyspace in the backup as the source of a restore. */
export function restoreSourceOfKeyspace(backup: StoredBackup, masters: MasterStateView, name: string): RestoreSource {
  const { spec, shardIds, ranges } = requireKeyspaceInBackup(backup, masters, name);
  const firstSlots = ranges.map(({ firstSlot }) => firstSlot);
  const areEqual = firstSlots.every((slot, at) => slot === firstSlotOfNthEqualRange(at, ranges.length));
  return { what: `keyspace ${name}`, spec, shardIds, ...(!areEqual && { firstSlots }), isKeyspace: true };
}

/** Describes a single shard in the backup as the source of a restore. */
export function restoreSourceOfShard({
  shardId,
  spec,
}: {
  readonly shardId: ShardId;
  readonly spec: Omit<ShardSpec, "settings">;
}): RestoreSource {
  return { what: `shard ${shardId}`, spec, shardIds: [shardId], isKeyspace: false };
}

/**
 * Verifies the exports of `original`, and builds the restore request. Clients reach objects only through a keyspace, so
 * even a single shard is restored as a keyspace if it holds objects.
 */
export async function prepareRestore(
  backup: StoredBackup,
  original: RestoreSource,
  name: string,
  overrides: RestoreOverrides,
): Promise<PreparedRestore> {
  const { spec, shardIds, what } = original;
  const descriptions = [];
  for (const shardId of shardIds) descriptions.push((await backup.verify(shardId)).description);
  const holdsObjects = await backup.holdsObjects(shardIds[0] ?? 0);
  const exportedAtMs = Math.min(...descriptions.map((description) => description.exportedAtMs));
  const identity = descriptions.map((d) => [d.deploymentId, d.shardId, d.index, d.term, d.exportedAtMs]);
  const digest = createHash("sha256").update(JSON.stringify(identity)).digest("hex").slice(0, 16);
  const given = overrides.members ?? {};
  const request: KeyspaceRestoreRequest = {
    name,
    source: `${what} of ${new Date(exportedAtMs).toISOString()} (${digest})`,
    app: appOf(spec.app, holdsObjects, overrides),
    voters: given.voters ?? spec.voters,
    nonVotings: given.nonVoters ?? spec.nonVotings,
    witnesses: given.witnesses ?? spec.witnesses,
    placement: given.place ?? spec.placement,
    region: spec.region,
    ...(spec.limits && { limits: spec.limits }),
    shards: shardIds.length,
    ...(original.firstSlots && { firstSlots: original.firstSlots }),
    isKeyspace: original.isKeyspace || holdsObjects,
  };
  return { backup, original, request, holdsObjects, exportedAtMs };
}

/**
 * Returns the app name for the restored shards. For objects, the name also selects the storage kind: disk if it ends
 * with ":disk", and otherwise memory. Objects keep their storage kind even if --app names another app, unless --storage
 * is given or --app ends with ":disk".
 *
 * A shard without objects has no storage kind to change. For such a shard, --storage is an error if the shard was
 * selected with --shard, and is ignored otherwise, as with --everything.
 */
function appOf(original: string, holdsObjects: boolean, { app = original, storage, shard }: RestoreOverrides): string {
  if (holdsObjects) return appNameForStorage(app, storage ?? (storageOfApp(original) === "disk" ? "disk" : undefined));
  if (storage === undefined || shard === undefined) return app;
  throw new OpError("DL_ERR_INVALID_ARGUMENT", `--storage is for objects, and shard ${shard} holds none`);
}

export function describeRestore({ original, request, exportedAtMs }: PreparedRestore): string {
  const copy = `${request.isKeyspace ? "keyspace" : "shard"} ${request.name}`;
  const { shards, app, voters } = request;
  const size = `${shards} ${shards === 1 ? "shard" : "shards"} of app ${app}, voters: ${voters}`;
  return `${copy} has the state of ${original.what} at ${new Date(exportedAtMs).toISOString()}: ${size}`;
}

/** Returns a warning if the keyspace holds objects and its shards were not saved at the same point in time. */
export function inconsistencyWarnings({ backup, original, request, holdsObjects }: PreparedRestore): string[] {
  if (!holdsObjects || request.shards === 1 || backup.manifest?.consistent.includes(original.spec.name) === true)
    return [];
  return [
    `warning: the shards of ${original.what} were not saved at the same point in time, so messages may be lost or repeated`,
  ];
}

/**
 * Uploads the exports that the restore still lacks. Resolves to the new shard ids once every shard has all its voters.
 */
export async function uploadAndAwaitRestore(
  context: RestoreContext,
  copy: PreparedRestore,
  options: { reason: string; finish: boolean },
): Promise<ShardId[]> {
  const sent = new Set<ShardId>();
  let { request } = copy;
  const { name } = request;
  for (;;) {
    const { shards } = await context.calls.restoreCopy(request, options);
    request = { ...request, copyShardId: shards[0]?.shardId ?? 0 };
    const [first, ...others] = shards.filter((shard) => shard.waiting !== "");
    if (first === undefined) return shards.map(({ shardId }) => shardId);
    const lacking = shards.filter(({ shardId, hasData }) => !hasData && !sent.has(shardId));
    for (const [at, shard] of lacking.entries()) {
      await context.progress(
        `${name}: ${shards.length - lacking.length + at} of ${pluralize(shards.length, "shard is", "shards are")} sent`,
      );
      await send(context, copy, shards, shard);
      sent.add(shard.shardId);
    }
    if (lacking.length > 0) continue;
    await context.pause(
      `shard ${first.shardId} of ${name} (${others.length + 1} are incomplete), which has ${first.waiting}`,
    );
  }
}

/**
 * Returns the snapshot metadata that changes when a restore moves objects from memory to disk storage, or from disk to
 * memory. Returns undefined if the storage kind stays the same. The snapshot's payload (the objects' data) needs no
 * conversion, because both storage kinds use the same format.
 */
async function movedOf({ backup, original, request, holdsObjects }: PreparedRestore, from: ShardId) {
  const storage = storageOfApp(request.app);
  if (!holdsObjects || storage === storageOfApp(original.spec.app)) return undefined;
  if (storage === "memory") return { kind: "concurrent", disk: undefined } as const;
  const machineIndex = await backup.checked(from, () => readSnapshotLogIndex(backup.snapshot(from).payload()));
  return { kind: "onDisk", disk: { machineIndex, shrunk: false } } as const;
}

async function send(
  context: RestoreContext,
  copy: PreparedRestore,
  all: readonly Received.CopyShard[],
  shard: Received.CopyShard,
): Promise<void> {
  const { backup, original, holdsObjects } = copy;
  const { shardId, replicaId, dataSetId, apiAddress } = shard;
  const { app } = copy.request;
  const from = original.shardIds[all.indexOf(shard)] ?? 0;
  const shardIds = new Map(original.shardIds.map((old, at) => [old, all[at]?.shardId ?? 0]));
  // Do not keep the backup's list of removed replicas, because its replica ids may be those of another deployment.
  const membership = { ...NO_MEMBERS, removed: new Set<number>() };
  const moved = await movedOf(copy, from);
  const seal = copy.keepsSeal === true ? {} : { seal: copy.request.replace === true ? STANDBY : undefined };
  const header = { shardId, replicaId, membership, ...seal, ...(moved && { disk: moved.disk }) };
  const payload = (bytes: AsyncIterable<Uint8Array>) =>
    holdsObjects ? rewriteSnapshotForRestore(bytes, shardIds) : bytes;
  const { description } = await backup.verify(from);
  // Clear `isNonVoting`: the export may come from a non-voting replica, but the restored replica must vote.
  const config = JSON.stringify({ ...JSON.parse(description.config), isNonVoting: undefined });
  await uploadShardExport(context, {
    apiAddress,
    description: { ...description, shardId, app, config, kind: moved?.kind ?? description.kind },
    write: (output) => backup.checked(from, () => backup.snapshot(from).copyTo(output, { header, payload })),
    use: (host) => host.import({ shardId, replicaId, dataSetId, app, holdsObjects }, IMPORT_MS),
  });
}
