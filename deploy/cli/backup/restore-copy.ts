/**
 * `drumline restore --as`: restores part of a backup as a new keyspace or shard (the "copy"), beside the running ones.
 * This process reads the backup, rewrites each snapshot for its new shard, and sends it to the host that the masters
 * have chosen.
 *
 * Invariants: every export that the copy needs is read completely before anything is created. The masters keep all
 * progress, so running the same command again continues an interrupted restore. Clients see the copy only when it is
 * complete.
 */

import { createHash } from "node:crypto";
import { findSplitThatRetiredShard, type MasterStateView, type ShardSpec } from "../../../master/db/index.js";
import { readSnapshotLogIndex, rewriteSnapshotForRestore } from "../../../nodehost/backups.js";
import type { KeyspaceRestoreRequest, RestoringShard } from "../../../shared/client/masters/backup-calls.js";
import { firstSlotOfNthEqualRange } from "../../../shared/codec/slots.js";
import { OpError } from "../../../shared/errors.js";
import { REPEATED_EFFECT_IDS_WARNING } from "../../../shared/objects/message.js";
import { pluralize } from "../../../shared/text/count.js";
import type { ShardId } from "../../../shared/types/ids.js";
import { appNameForStorage, storageOfApp } from "../../../shared/types/storage.js";
import { type AdminRequestFlags, finishIrreversibleCommand, printPlan, reasonOptionOfFlags } from "../admin/changes.js";
import type { CliContext } from "../common/call.js";
import { escapeControlChars } from "../common/escape.js";
import { WaitReporter } from "../common/wait-reporter.js";
import { type MemberFlags, parseMemberFlags } from "../common/words.js";
import { uploadShardExport } from "./restore-upload.js";
import { requireKeyspaceInBackup, StoredBackup } from "./stored.js";

const IMPORT_MS = 3_600_000;
/**
 * The empty membership for a restored snapshot. Its config change index is 1 instead of 0, because index 0 means that a
 * replica has not joined yet.
 */
const NO_MEMBERS = { lineage: 0, configChangeIndex: 1, voters: new Map(), nonVotings: new Map(), witnesses: new Map() };

/** The flags for restoring a backed-up keyspace or shard as a new keyspace or shard. */
export interface RestoreUnderNewNameFlags extends AdminRequestFlags, MemberFlags {
  readonly from: string;
  readonly keyspace?: string;
  readonly shard?: string;
  readonly app?: string;
  readonly storage?: string;
}

/** The part of a backup to restore: one keyspace or one shard. */
export interface RestoreSource {
  /** For example "keyspace main". */
  readonly what: string;
  readonly spec: ShardSpec;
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
}

/** Restores a keyspace or shard under a new name. This overwrites nothing, so it needs no --yes. */
export async function restoreUnderNewName(
  call: CliContext,
  name: string,
  flags: RestoreUnderNewNameFlags,
): Promise<number> {
  const { output, admin } = call;
  const backup = await StoredBackup.open(call, flags.from);
  backup.demandComplete(call, flags.force === true);
  const masters = await backup.masters();
  const copy = await prepareRestore(backup, originalOf(backup, masters, flags), name, flags);
  const plan = [describeRestore(copy), ...cautions(copy, masters)];
  if (flags.dryRun === true) {
    await admin.backups.restoreCopy(copy.request, { dryRun: true, ...reasonOptionOfFlags(flags) });
    await printPlan(output, { name, dryRun: true, plan: plan.map(escapeControlChars) });
    return finishIrreversibleCommand(output, flags);
  }
  const shardIds = await uploadAndAwaitRestore(call, copy, { ...reasonOptionOfFlags(flags), finish: true });
  const shards = shardIds.map((shardId, at) => ({ shardId, from: copy.original.shardIds[at] }));
  const { isKeyspace } = copy.request;
  if (isKeyspace) plan.push(`drumline keyspace promote ${name} --as <name> puts it in the place of a deleted keyspace`);
  else plan.push(`its id is ${shardIds[0]}`);
  await printPlan(output, {
    name,
    isKeyspace,
    shards,
    paused: copy.holdsObjects,
    dryRun: false,
    plan: plan.map(escapeControlChars),
  });
  return 0;
}

function originalOf(
  backup: StoredBackup,
  masters: MasterStateView,
  { keyspace, shard }: RestoreUnderNewNameFlags,
): RestoreSource {
  if (shard !== undefined) {
    const record = masters.shards.get(/^\d+$/.test(shard) ? Number(shard) : (masters.names.get(shard) ?? 0));
    const children =
      record && findSplitThatRetiredShard(masters, record.shardId)?.children.map(({ shardId }) => shardId);
    if (children !== undefined) {
      const what = `shard ${shard} was split before the backup, and has no objects: name ${children.join(" or ")}`;
      throw new OpError("DL_ERR_INVALID_ARGUMENT", what);
    }
    if (record !== undefined && !record.tombstone) return restoreSourceOfShard(record);
    throw new OpError("DL_ERR_SHARD_NOT_FOUND", `backup ${backup.directory} has no shard ${JSON.stringify(shard)}`);
  }
  if (keyspace !== undefined) return restoreSourceOfKeyspace(backup, masters, keyspace);
  throw new OpError("DL_ERR_INVALID_ARGUMENT", "--as needs --keyspace or --shard, which names the part of the backup");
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
  readonly spec: ShardSpec;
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
  flags: RestoreUnderNewNameFlags,
): Promise<PreparedRestore> {
  const { spec, shardIds, what } = original;
  const descriptions = [];
  for (const shardId of shardIds) descriptions.push((await backup.verify(shardId)).description);
  const holdsObjects = await backup.holdsObjects(shardIds[0] ?? 0);
  const exportedAtMs = Math.min(...descriptions.map((description) => description.exportedAtMs));
  const identity = descriptions.map((d) => [d.deploymentId, d.shardId, d.index, d.term, d.exportedAtMs]);
  const digest = createHash("sha256").update(JSON.stringify(identity)).digest("hex").slice(0, 16);
  const given = parseMemberFlags(flags);
  const request: KeyspaceRestoreRequest = {
    name,
    source: `${what} of ${new Date(exportedAtMs).toISOString()} (${digest})`,
    app: appOf(spec.app, holdsObjects, flags),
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
function appOf(
  original: string,
  holdsObjects: boolean,
  { app = original, storage, shard }: RestoreUnderNewNameFlags,
): string {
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

function cautions(copy: PreparedRestore, masters: MasterStateView): string[] {
  const { original, request, holdsObjects } = copy;
  if (!holdsObjects) return [];
  const paused = `its alarms and messages are paused; drumline keyspace resume ${request.name} lets them run`;
  const hasIt = ({ shardId }: { readonly shardId: ShardId }): boolean => original.shardIds.includes(shardId);
  const whole = [...masters.keyspaces.values()].find(({ ranges }) => ranges.some(hasIt));
  if (whole === undefined || whole.ranges.length === request.shards)
    return [paused, REPEATED_EFFECT_IDS_WARNING, ...inconsistencyWarnings(copy)];
  return [
    paused,
    `it lacks the objects of the other shards of ${whole.name}: a message to such an object would create it here`,
  ];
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
  call: CliContext,
  copy: PreparedRestore,
  options: { reason: string; finish: boolean },
): Promise<ShardId[]> {
  const waiting = new WaitReporter(call.output);
  const sent = new Set<ShardId>();
  const { name } = copy.request;
  for (;;) {
    const { shards } = await call.admin.backups.restoreCopy(copy.request, options);
    const [first, ...others] = shards.filter((shard) => shard.waiting !== "");
    if (first === undefined) return shards.map(({ shardId }) => shardId);
    const lacking = shards.filter(({ shardId, hasData }) => !hasData && !sent.has(shardId));
    for (const [at, shard] of lacking.entries()) {
      waiting.progress(
        `${name}: ${shards.length - lacking.length + at} of ${pluralize(shards.length, "shard is", "shards are")} sent`,
      );
      await send(call, copy, shards, shard);
      sent.add(shard.shardId);
    }
    if (lacking.length > 0) continue;
    await waiting.pause(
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
  call: CliContext,
  copy: PreparedRestore,
  all: readonly RestoringShard[],
  shard: RestoringShard,
): Promise<void> {
  const { backup, original, holdsObjects } = copy;
  const { shardId, replicaId, dataSetId, apiAddress } = shard;
  const { app } = copy.request;
  const from = original.shardIds[all.indexOf(shard)] ?? 0;
  const shardIds = new Map(original.shardIds.map((old, at) => [old, all[at]?.shardId ?? 0]));
  // Do not keep the backup's list of removed replicas, because its replica ids may be those of another deployment.
  const membership = { ...NO_MEMBERS, removed: new Set<number>() };
  const moved = await movedOf(copy, from);
  const header = { shardId, replicaId, membership, ...(moved && { disk: moved.disk }) };
  const payload = (bytes: AsyncIterable<Uint8Array>) =>
    holdsObjects ? rewriteSnapshotForRestore(bytes, shardIds) : bytes;
  const { description } = await backup.verify(from);
  // Clear `isNonVoting`: the export may come from a non-voting replica, but the restored replica must vote.
  const config = JSON.stringify({ ...JSON.parse(description.config), isNonVoting: undefined });
  await uploadShardExport(call, {
    apiAddress,
    description: { ...description, shardId, app, config, kind: moved?.kind ?? description.kind },
    write: (output) => backup.checked(from, () => backup.snapshot(from).copyTo(output, { header, payload })),
    use: (host) => host.import({ shardId, replicaId, dataSetId, app, holdsObjects }, IMPORT_MS),
  });
}
