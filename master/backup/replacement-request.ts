/**
 * Answers a RestoreCopy call with `replace`. The restore first goes into a copy under a temporary name. When the copy
 * is complete, the call begins the replacement, and later calls report its progress.
 */
import { OpError } from "../../shared/errors.js";
import { invalidArgument } from "../../shared/input/arguments.js";
import type { ShardId } from "../../shared/types/ids.js";
import { appNameForStorage } from "../../shared/types/storage.js";
import type { Received } from "../../shared/wire/index.js";
import {
  copyShardIdOf,
  describeTenant,
  findTenant,
  isShardOfUnfinishedRestore,
  lastReplacementOf,
  type MasterStateView,
  nameAfterReplacement,
  nameWhileRestoring,
  type Replacement,
  type ShardSpec,
  slotsByShard,
} from "../db/index.js";
import type { Replacer } from "./replacer.js";

/** The fields of RestoreCopyRequest (proto/backups.proto) that concern the replacement. */
export interface ReplacementRequest {
  readonly replace: boolean;
  readonly name: string;
  readonly isKeyspace: boolean;
  readonly source: string;
  readonly app: string;
  readonly copyShardId: ShardId;
  readonly again: boolean;
  readonly dryRun: boolean;
}

/** What `requestReplacement` needs from the leading master. */
export interface ReplacementContext {
  readonly db: MasterStateView;
  readonly replacer: Replacer;
  readonly reason: string;
  /** Starts or continues the restore of a copy with this spec, without finishing it. */
  readonly restoreCopy: (spec: ShardSpec) => Promise<{ readonly shards: Received.CopyShard[] }>;
}

/**
 * Rejects with DL_ERR_SHARD_NOT_FOUND, DL_ERR_KEYSPACE_NOT_FOUND, DL_ERR_INVALID_ARGUMENT,
 * DL_ERR_OPERATION_OPEN, DL_ERR_REJECTED, or the errors of `restoreCopy`.
 */
export async function requestReplacement(context: ReplacementContext, request: ReplacementRequest) {
  const { db, replacer, reason } = context;
  const { name, isKeyspace, source } = request;
  const begun = findBegunReplacement(db, request);
  if (begun !== undefined) return progressOf(context, begun);
  const { spec, shardIds: oldShardIds } = requireReplaceable(db, request);
  const copyName = nameWhileRestoring(db, { name, isKeyspace, oldShardIds });
  const isFirstCall = findTenant(db, { name: copyName, isKeyspace }) === undefined;
  if (request.dryRun || isFirstCall) await replacer.checkQuorums(request, oldShardIds);
  const { shards } = await context.restoreCopy({ ...spec, name: copyName });
  if (request.dryRun || shards.some(({ waiting }) => waiting !== "")) {
    const oldName = nameAfterReplacement(db, { name, isKeyspace, oldShardIds });
    return { shards, finished: false, app: spec.app, oldShardIds: [...oldShardIds], oldName };
  }
  const replacement = { name, isKeyspace, source, oldShardIds, newShardIds: shards.map(({ shardId }) => shardId) };
  await replacer.begin(replacement, reason);
  return progressOf(context, { ...replacement, stage: "sealing" });
}

/** Returns the replacement that the caller has begun earlier. Throws if another replacement is in the way. */
function findBegunReplacement(db: MasterStateView, request: ReplacementRequest): Replacement | undefined {
  const own = db.replacements.get(request.copyShardId);
  if (own?.source === request.source) return own;
  const last = lastReplacementOf(db, request);
  if (last === undefined) return undefined;
  const tenant = describeTenant(request);
  if (last.stage !== "done") {
    if (last.source === request.source) return last;
    throw new OpError("DL_ERR_OPERATION_OPEN", `${tenant} is being replaced with ${last.source}: see drumline status`);
  }
  // The masters may have finished after the command was killed. Repeating that command must not discard newer writes.
  if (last.source !== request.source || request.again) return undefined;
  const what = `${tenant} was already restored from this backup, into shard ${copyShardIdOf(last)}`;
  throw new OpError("DL_ERR_REJECTED", `${what}: to discard the writes since then too, add --force`);
}

function requireReplaceable(db: MasterStateView, request: ReplacementRequest) {
  const { name, isKeyspace, app } = request;
  const tenant = describeTenant({ name: name.slice(0, 128), isKeyspace });
  const live = findTenant(db, request);
  if (live === undefined) {
    const code = isKeyspace ? "DL_ERR_KEYSPACE_NOT_FOUND" : "DL_ERR_SHARD_NOT_FOUND";
    throw new OpError(code, `there is no ${tenant} to replace: restore it with --as, and without --replace`);
  }
  const [first = 0] = live.shardIds;
  if (isKeyspace ? db.keyspaces.get(name)?.isCopy : isShardOfUnfinishedRestore(db.shards.get(first))) {
    throw invalidArgument(`${tenant} is not live, but a copy: delete it, and restore with --as`);
  }
  const keyspace = isKeyspace ? undefined : slotsByShard(db.keyspaces).get(first)?.keyspace;
  if (keyspace !== undefined) {
    throw invalidArgument(`${tenant} belongs to keyspace ${keyspace}: replace the whole keyspace, with --keyspace`);
  }
  if (appNameForStorage(app, "memory") !== appNameForStorage(live.spec.app, "memory")) {
    const advice = `if both read the same snapshots, add --app ${live.spec.app}`;
    throw invalidArgument(`${tenant} has app ${live.spec.app}, but the backup has app ${app}: ${advice}`);
  }
  return live;
}

function progressOf({ db, replacer }: ReplacementContext, replacement: Replacement) {
  const { stage, oldShardIds, newShardIds } = replacement;
  const finished = stage === "done";
  const step = stage === "sealing" ? "the old data is being sealed" : "its tasks are being resumed";
  const waiting = finished ? "" : `all its voters; ${replacer.problemOf(replacement) ?? step}`;
  const shards = newShardIds.map((shardId) => ({ shardId, hasData: true, waiting }));
  const app = db.shards.get(copyShardIdOf(replacement))?.spec.app ?? "";
  return { shards, finished, app, oldShardIds: [...oldShardIds], oldName: nameAfterReplacement(db, replacement) };
}
