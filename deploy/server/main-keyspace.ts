/**
 * The start-up steps of a single-process deployment, from when its directories are open until its shards answer. Each
 * step decides from the deployment's current state, not from what this process has done so far. So the steps also
 * complete a first start that was interrupted.
 */
import { isShardOfUnfinishedRestore, type KeyspaceRecord, keyspaceGrowthOf } from "../../master/db/index.js";
import type { Master } from "../../master/loop/index.js";
import type { NodeHost } from "../../nodehost/index.js";
import { MasterClient } from "../../shared/client/index.js";
import { pause } from "../../shared/env/env.js";
import { errorText, OpError } from "../../shared/errors.js";
import { encodeShardOperationCall } from "../../shared/objects/operations.js";
import { pluralize } from "../../shared/text/count.js";
import { FEATURE_LEVEL_MAX } from "../../shared/types/features.js";
import type { ShardId } from "../../shared/types/ids.js";
import { appNameForStorage, type ObjectStorage, storageOfApp } from "../../shared/types/storage.js";
import type { ChangeLogSizeSetting } from "./change-log.js";
import { readServeFile, recordFirstStartStep } from "./directory.js";
import { DEFAULT_SHARD_COUNT, MAIN_KEYSPACE_AND_APP } from "./names.js";

/** The pause between two polls is `share` of the time waited so far, limited to `min` and `max` milliseconds. */
const PAUSE_MS = { min: 4, max: 100, share: 0.05 };
/**
 * Timeout of a start-up step that waits for the master. Loading data has no timeout, because its duration grows with
 * the data.
 */
const STEP_LIMIT_MS = 120_000;

/** What the start-up steps of a single-process deployment work with: its master, its host and its data directory. */
export interface SingleProcessStartupContext {
  readonly master: Master;
  readonly host: NodeHost;
  readonly data: string;
  readonly signal: AbortSignal;
  readonly warn: (text: string) => void;
}

/** Resolves when the master leads shard 0 and the deployment is initialised. */
export async function untilMasterLeads(master: Master, signal: AbortSignal): Promise<void> {
  await until("the master to lead", { master, signal, limitMs: Number.POSITIVE_INFINITY }, () => {
    const fault = master.store.fault();
    if (fault !== undefined) throw fault;
    master.store.host.campaignAlone();
    return master.loop.fence !== undefined && master.store.view().deploymentId !== 0;
  });
}

/** Resolves when the master has registered the host's current incarnation, or has refused its directory. */
export async function untilHostRegisteredOrRefused({
  master,
  host,
  signal,
}: SingleProcessStartupContext): Promise<void> {
  await until("the master to register the host", { master, signal }, () => {
    host.campaignAlone();
    const { hosts, featureLevel, scheduler } = master.store.view();
    const record = hosts.get(host.hostId);
    const isKnown = record?.incarnation.nonce === host.identity.incarnation.nonce;
    // A master that has just become leader waits for the hosts to report (its warm-up). This host is the only one, so
    // end the warm-up as soon as it has reported. Ending it before that report would make the master consider the
    // host's shards lost.
    if (isKnown && master.loop.view()?.detector.mode === "warming") {
      master.detector.endWarmUp();
      master.loop.poke();
      return false;
    }
    // Trigger a cycle of the master's control loop, because a report from a host without shards does not trigger one.
    if (!isKnown) master.loop.poke();
    if (directoryFaultOf(host) !== "" || record?.removed === true) return true;
    const isHeld = scheduler.paused || hosts.size > 1 || master.loop.view()?.observeOnly !== "";
    // The host must know which clients to refuse before it gets its first shard.
    const isFounded = master.store.view().shards.size > 0 || master.ancestry.hasTold(host.hostId);
    return isKnown && ((featureLevel >= FEATURE_LEVEL_MAX && isFounded) || isHeld);
  });
  const { hosts, featureLevel } = master.store.view();
  // Tell the host the feature level now. Otherwise the first commands after an upgrade would still run at the old
  // level.
  if (directoryFaultOf(host) === "" && hosts.get(host.hostId)?.removed !== true)
    await host.learnFeatureLevel(featureLevel);
}

/** The options with which the first start creates the keyspace. */
interface MainShape {
  readonly shards: number | "auto" | undefined;
  readonly storage?: ObjectStorage | undefined;
}

/**
 * Creates the keyspace `main` at the first start. At later starts, warns if the keyspace differs from the options in
 * `shape`, and tries to turn on automatic splitting if `shards` is "auto". `address` is the address of the master's
 * admin API.
 */
export async function ensureMainKeyspace(
  starting: SingleProcessStartupContext,
  address: string,
  shape: MainShape,
): Promise<void> {
  const { shards, storage } = shape;
  const { master, data, warn } = starting;
  const file = await readServeFile(data);
  const found = master.store.view().keyspaces.get(MAIN_KEYSPACE_AND_APP);
  if (found === undefined && file?.hadKeyspace === true) {
    const create = `drumline keyspace create ${MAIN_KEYSPACE_AND_APP} --app ${MAIN_KEYSPACE_AND_APP} --voters 1`;
    warn(
      `keyspace ${MAIN_KEYSPACE_AND_APP} was deleted: restore it from a backup, or create an empty one with ${create}`,
    );
  } else if (found === undefined) await createMain(address, shape);
  else if (shards === "auto") await turnOnAuto(found, address, warn);
  else if (shards !== undefined) compareShards(found, shards, warn);
  const kept = storageOfApp(master.store.view().keyspaces.get(MAIN_KEYSPACE_AND_APP)?.spec.app ?? "");
  if (found !== undefined && (storage ?? kept) !== kept) {
    warn(
      `storage is ${storage}, but keyspace ${MAIN_KEYSPACE_AND_APP} keeps the storage ${kept}: change it with restore --storage`,
    );
  }
  await recordFirstStartStep(data, "hadKeyspace");
}

/**
 * Turns on automatic splitting for an existing keyspace. If an operator has set a shard count, this function only
 * warns, because otherwise each restart would undo the operator's change.
 */
async function turnOnAuto(
  keyspace: KeyspaceRecord,
  address: string,
  warn: SingleProcessStartupContext["warn"],
): Promise<void> {
  const { wanted } = keyspaceGrowthOf(keyspace);
  if (wanted === "auto") return;
  if (wanted !== 0) {
    warn(
      `shards is auto, but keyspace ${MAIN_KEYSPACE_AND_APP} was set to ${pluralize(wanted, "shard")}: ${changeTo("auto")}`,
    );
    return;
  }
  const admin = new MasterClient([address], {}, { timeoutMs: STEP_LIMIT_MS });
  try {
    await admin.changeKeyspace(MAIN_KEYSPACE_AND_APP, { shards: "auto", reason: "the option shards is auto" });
  } catch (error) {
    warn(`shards is auto, but keyspace ${MAIN_KEYSPACE_AND_APP} keeps its shards for now: ${errorText(error)}`);
  } finally {
    admin.close();
  }
}

function compareShards(keyspace: KeyspaceRecord, shards: number, warn: SingleProcessStartupContext["warn"]): void {
  const { createdShards, wanted } = keyspaceGrowthOf(keyspace);
  const { length } = keyspace.ranges;
  if (shards === createdShards || shards === length || shards === wanted) return;
  const has =
    length === createdShards
      ? `keeps the ${pluralize(length, "shard")} of its first start`
      : `has ${pluralize(length, "shard")}`;
  warn(
    `shards is ${shards}, but keyspace ${MAIN_KEYSPACE_AND_APP} ${has}${shards > length ? `: ${changeTo(shards)}` : ""}`,
  );
}

function changeTo(shards: number | "auto"): string {
  return `change that with drumline keyspace change ${MAIN_KEYSPACE_AND_APP} --shards ${shards}`;
}

async function createMain(address: string, { shards, storage }: MainShape): Promise<void> {
  const admin = new MasterClient([address], {}, { timeoutMs: STEP_LIMIT_MS });
  try {
    await admin.createKeyspace(MAIN_KEYSPACE_AND_APP, {
      app: appNameForStorage(MAIN_KEYSPACE_AND_APP, storage),
      shards: shards ?? DEFAULT_SHARD_COUNT,
      voters: 1,
    });
  } finally {
    admin.close();
  }
}

/**
 * Waits until each shard of the keyspace has applied all its data, or is known not to start. Resolves to the number of
 * shards that answer. Warns about the other shards, which need an operator.
 */
export async function waitForMainKeyspace(starting: SingleProcessStartupContext): Promise<number> {
  const { master, host, signal, warn } = starting;
  const readiness = host.watchReadiness();
  const stored = new Set(host.getNodeHostInfo({ skipStateHash: true }).logInfo.map(({ shardId }) => shardId));
  const shardIds = (): ShardId[] =>
    master.store
      .view()
      .keyspaces.get(MAIN_KEYSPACE_AND_APP)
      ?.ranges.map((range) => range.shardId) ?? [];
  const [answering, asked, problems] = [new Set<ShardId>(), new Set<ShardId>(), new Map<ShardId, string>()];
  const isSettled = (shardId: ShardId): boolean => {
    if (answering.has(shardId)) return true;
    if (readiness.isStarting(shardId) && host.machineOf(shardId) === undefined && directoryFaultOf(host) === "")
      return false;
    const isRunning = shardId !== 0 && host.machineOf(shardId) !== undefined;
    const isBroken = isRunning ? host.getShardInfo(shardId, { skipStateHash: true }).fault !== "" : stored.has(shardId);
    const problem =
      directoryFaultOf(host) || (isBroken ? readiness.why : isRunning ? "" : whyNotStarted(starting, shardId));
    if (problem !== "") problems.set(shardId, problem);
    else if (isRunning && !asked.has(shardId) && (host.getLeaderId(shardId)?.leaderId ?? 0) !== 0) {
      asked.add(shardId);
      host
        .readIndex(shardId)
        .onSettled(({ code }) => (code === "completed" ? answering.add(shardId) : asked.delete(shardId)));
    }
    return problem !== "";
  };
  const limitMs = shardIds().every((id) => stored.has(id)) ? Number.POSITIVE_INFINITY : STEP_LIMIT_MS;
  await until(`the shards of keyspace ${MAIN_KEYSPACE_AND_APP}`, { master, signal, limitMs }, () => {
    host.campaignAlone();
    problems.clear();
    return shardIds().map(isSettled).every(Boolean);
  });
  for (const problem of new Set(problems.values())) warn(`keyspace ${MAIN_KEYSPACE_AND_APP}: ${problem}`);
  // Report to the master now. Otherwise the master would show the shards as leaderless until the next regular report.
  host.reportNow();
  return answering.size;
}

/**
 * Sets the change log size of each shard of the keyspace. Call this function only once the shards answer. If a shard
 * fails, this function only warns: one broken shard, which needs an operator, must not keep the whole deployment from
 * starting.
 */
export async function applyChangeLogSize(
  { master, host, warn }: SingleProcessStartupContext,
  bound: ChangeLogSizeSetting,
): Promise<void> {
  const ranges = master.store.view().keyspaces.get(MAIN_KEYSPACE_AND_APP)?.ranges ?? [];
  const options = { timeoutMs: STEP_LIMIT_MS };
  const calls = ranges.map(({ shardId }) =>
    host.objects?.call(encodeShardOperationCall(shardId, "changeLog", bound), options),
  );
  const failed = (await Promise.allSettled(calls)).filter((result) => result.status === "rejected");
  if (failed.length === 0) return;
  warn(
    `the change log of ${pluralize(failed.length, "shard")} of keyspace ${MAIN_KEYSPACE_AND_APP} stays as it was: ${errorText(failed[0]?.reason)}`,
  );
}

/** Why the master will not start a shard that has no data on the host; empty if it will. */
function whyNotStarted({ master, host }: SingleProcessStartupContext, shardId: ShardId): string {
  const { scheduler, hosts } = master.store.view();
  const record = master.store.shard(shardId);
  if (isShardOfUnfinishedRestore(record) && record?.confirmed === undefined) {
    return "its restore from a backup is not finished: repeat drumline restore";
  }
  const voters =
    record?.confirmed === undefined
      ? record?.bootstrap.map((place) => place.hostId)
      : [...record.confirmed.voters.values()];
  if (voters !== undefined && !voters.includes(host.hostId)) {
    return "its data was in a directory of the host that is gone: put that back, or restore a backup";
  }
  if (hosts.get(host.hostId)?.removed === true) return "the only host was removed";
  if (scheduler.paused) return "shards are missing, and the scheduler is paused: drumline scheduler resume";
  return master.loop.view()?.observeOnly ?? "";
}

/** Describes the part of the keyspace `main` that is not running; empty if all its shards run. */
export function whyMainKeyspaceIsNotReady({ master, host }: SingleProcessStartupContext): string {
  const ranges = master.store.view().keyspaces.get(MAIN_KEYSPACE_AND_APP)?.ranges;
  if (ranges === undefined) return `keyspace ${MAIN_KEYSPACE_AND_APP} does not exist`;
  const missing = ranges.filter(({ shardId }) => host.machineOf(shardId) === undefined).length;
  return missing === 0
    ? ""
    : `${missing} of ${pluralize(ranges.length, "shard")} of keyspace ${MAIN_KEYSPACE_AND_APP} ${missing === 1 ? "does" : "do"} not run`;
}

/**
 * Returns why no replica in the host's data directory may run: the directory is an outdated copy, two processes use it,
 * or the host was removed. Returns "" if the directory is not refused.
 */
export function directoryFaultOf(host: NodeHost): string {
  return host.getNodeHostInfo({ skipLogInfo: true, skipStateHash: true }).directoryFault;
}

interface Wait extends Pick<SingleProcessStartupContext, "master" | "signal"> {
  readonly limitMs?: number;
}

async function until(
  what: string,
  { master, signal, limitMs = STEP_LIMIT_MS }: Wait,
  isDone: () => boolean,
): Promise<void> {
  const { env } = master.options;
  for (const startMs = env.now(); ;) {
    signal.throwIfAborted();
    if (isDone()) return;
    const passedMs = env.now() - startMs;
    if (passedMs > limitMs) throw new OpError("DL_ERR_TIMEOUT", `waited ${limitMs / 1_000} s for ${what}`);
    const pauseMs = Math.min(PAUSE_MS.max, Math.max(PAUSE_MS.min, passedMs * PAUSE_MS.share));
    await pause(env.timers, pauseMs);
  }
}

interface ObjectShard {
  newerObjects?(): readonly (readonly [type: string, count: number])[];
}

/**
 * Returns a warning for each object type in which some objects were written by a newer version of the application. This
 * process must refuse calls to those objects. Call this function only once the shards answer, because it asks the
 * shards for the object counts.
 */
export function collectNewerObjectVersionWarnings({ master, host }: SingleProcessStartupContext): string[] {
  const shardIds = new Set<ShardId>(
    master.store
      .view()
      .keyspaces.get(MAIN_KEYSPACE_AND_APP)
      ?.ranges.map(({ shardId }) => shardId),
  );
  const counts = new Map<string, number>();
  for (const shardId of shardIds) {
    const shard: ObjectShard = Object(shardId === 0 ? undefined : host.machineOf(shardId));
    for (const [type, count] of shard.newerObjects?.() ?? []) counts.set(type, (counts.get(type) ?? 0) + count);
  }
  return [...counts].map(([type, count]) => {
    const ways =
      "deploy that version again, or release this code with a higher version and a migrate that converts back";
    return `a newer version of ${type} has changed ${count} of its objects, whose calls are refused: ${ways}`;
  });
}
