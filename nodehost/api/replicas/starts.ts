/**
 * Starts replicas, after checking their configuration and targets. A replica is restarted automatically in two cases:
 * its state machine was lost together with its worker thread, or its state machine found the disk full.
 */

import type { Logger } from "../../../shared/env/env.js";
import { errorText, isDiskFull, isOpError, OpError } from "../../../shared/errors.js";
import { formatForMessage } from "../../../shared/input/arguments.js";
import { isObject } from "../../../shared/kinds.js";
import { backoffMs } from "../../../shared/retries/backoff.js";
import { errorLogFields } from "../../../shared/text/thrown.js";
import type { Index } from "../../../shared/types/ids.js";
import {
  completeReplicaConfig,
  type Engine,
  type Replica,
  type ReplicaConfig,
  type ReplicaStartSpec,
  toUserConfig,
} from "../../engine/index.js";
import type { LogDb, ReplicaKey } from "../../logdb/port.js";
import {
  type App,
  type ConcurrentStateMachineFactory,
  checkStateMachineMethods,
  createAppStateMachine,
  type MachinePlace,
  type OnDiskStateMachineFactory,
  type StateMachineFactory,
  type StateMachineWithKind,
  type WhileLeader,
} from "../../rsm/index.js";
import { checkMembers, checkMemberTarget } from "../options/options.js";
import { logOrEmitWarning } from "../options/warn.js";
import type { Parts } from "../parts/parts.js";
import { ShardCalls } from "../requests/shard-calls.js";
import { createSnapshotExporter } from "../transfers/exporter.js";

/**
 * Delay before a restart after a full disk. The delay doubles each time that the state machine finds the disk full
 * again at the same log entry.
 */
const FULL_RETRY_MS = 1_000;
const FULL_RETRY_MS_MAX = 15_000;

/** The arguments for starting a replica. */
export interface ReplicaStartArgs extends Omit<ReplicaStartSpec, "config"> {
  readonly config: ReplicaConfig;
  readonly whileLeader?: WhileLeader | undefined;
}

/**
 * Describes how to create the state machine of a replica. `app` is "" if the replica was not started by the name of an
 * app.
 */
type MachineSpec = Pick<ReplicaStartArgs, "app" | "kind" | "make" | "whileLeader">;

/** Describes how to create a replica's in-memory state machine from a factory. */
export function toMemoryStateMachineSpec(create: StateMachineFactory, config: ReplicaConfig): MachineSpec {
  return toAppStateMachineSpec({ name: "", kind: "memory", create }, config);
}

/** Describes how to create a replica's concurrent state machine from a factory. */
export function toConcurrentStateMachineSpec(
  create: ConcurrentStateMachineFactory,
  config: ReplicaConfig,
): MachineSpec {
  return toAppStateMachineSpec({ name: "", kind: "concurrent", create }, config);
}

/** Describes how to create a replica's on-disk state machine from a factory. */
export function toOnDiskStateMachineSpec(create: OnDiskStateMachineFactory, config: ReplicaConfig): MachineSpec {
  return toAppStateMachineSpec({ name: "", kind: "onDisk", create }, config);
}

/** Describes how to create a replica's state machine from an app. Throws DL_ERR_APP_INVALID. */
export function toAppStateMachineSpec(app: App, config: ReplicaConfig): MachineSpec {
  const given: unknown = app.whileLeader;
  if (given !== undefined && typeof given !== "function") {
    throw new OpError(
      "DL_ERR_APP_INVALID",
      `whileLeader of app "${app.name}" is ${formatForMessage(given)}, expected a function`,
    );
  }
  const whileLeader = app.whileLeader?.bind(app);
  return { app: app.name, kind: app.kind, make: (place) => createAppStateMachine(app, config, place), whileLeader };
}

/** The state machine description for a witness, which has no state machine. */
export const WITNESS_STATE_MACHINE_SPEC: MachineSpec = { app: "", kind: "witness", make: undefined };

/** Checks the types of `initialMembers` and `config`, because callers in plain JavaScript may mix up the arguments. */
export function checkReplicaStartArgs({
  initialMembers,
  config,
}: Pick<ReplicaStartArgs, "initialMembers" | "config">): void {
  checkMembers("initialMembers", initialMembers);
  const given: unknown = config;
  if (isObject(given)) return;
  throw new OpError("DL_ERR_INVALID_CONFIG", `config is ${formatForMessage(given)}, expected { shardId, replicaId }`);
}

/** Validates a replica's configuration and initial members, and starts it in the engine. */
export async function startReplica(parts: Parts, start: ReplicaStartArgs): Promise<void> {
  const config = completeReplicaConfig(start.config);
  if (config.isWitness !== (start.kind === "witness")) {
    const given = start.kind === "witness" ? "no machine" : `a machine of kind ${start.kind}`;
    const expected = config.isWitness ? "none for a witness" : "one, unless isWitness is true";
    throw new OpError(
      "DL_ERR_INVALID_CONFIG",
      `isWitness is ${config.isWitness}, ${given} is given, expected ${expected}`,
    );
  }
  for (const target of start.initialMembers.values()) checkMemberTarget(target);
  const onStarted = start.whileLeader && leaderRunsOf(parts, start.whileLeader);
  await startInEngine(
    parts.engine,
    { ...start, config, make: start.make && checkedMake(parts, start.make, config) },
    { logger: parts.env.logger, onStarted, stuckAt: 0, times: 0 },
  );
}

/**
 * Wraps a state machine factory, to validate its result and to log the stack if it throws. The stack would otherwise be
 * lost: the masters, which start most replicas, only get the error's message.
 */
function checkedMake(
  { env, machineWarnings }: Parts,
  make: (place: MachinePlace) => Promise<StateMachineWithKind>,
  { shardId, replicaId }: Pick<ReplicaConfig, "shardId" | "replicaId">,
): (place: MachinePlace) => Promise<StateMachineWithKind> {
  return async (place) => {
    const made = await make(place).catch((error: unknown) => {
      const thrown = isOpError(error) ? error.cause : error;
      if (thrown !== undefined) {
        env.logger.error(
          { shardId, replicaId, method: "create", ...errorLogFields(thrown) },
          "the state machine threw",
        );
      }
      throw error;
    });
    const warning = checkStateMachineMethods(made);
    if (warning !== undefined && !machineWarnings.has(warning)) {
      machineWarnings.add(warning);
      logOrEmitWarning(env.logger, { shardId, replicaId }, warning);
    }
    return made;
  };
}

function leaderRunsOf(parts: Parts, whileLeader: WhileLeader): (replica: Replica) => void {
  const calls = new ShardCalls(parts.engine, parts.env, createSnapshotExporter(parts));
  return (replica) => parts.leaderRuns.attach(replica, whileLeader, calls);
}

async function startInEngine(engine: Engine, spec: ReplicaStartSpec, again: Again): Promise<void> {
  const { make } = spec;
  let lost: Promise<void> | undefined;
  const noting =
    make &&
    (async (place: MachinePlace): Promise<StateMachineWithKind> => {
      const made = await make(place);
      lost = made.machine.lost;
      return made;
    });
  let onDiskFull: (() => void) | undefined;
  const full = new Promise<void>((resolve) => {
    // The `onDiskFull` callback reports a full disk. As long as the callback exists, it keeps all variables of this
    // function in memory. So set it only where it is needed: for on-disk state machines.
    if (spec.kind === "onDisk") onDiskFull = resolve;
  });
  const replica = await engine.startReplica({ ...spec, make: noting, onDiskFull });
  again.onStarted?.(replica);
  void lost?.then(() => {
    again.logger.warn(nameOf(replica), "the state machine was lost with its thread: the replica is started again");
    return startAgain(engine, replica, { spec, again }, "DL_ERR_SHARD_NOT_READY");
  });
  void full.then(() => restartAfterDiskFull(engine, replica, { spec, again }));
}

/** The state that is carried from one automatic restart of a replica to the next. */
interface Again {
  readonly logger: Logger;
  /** Called after the first start, and after each restart. */
  readonly onStarted: ((replica: Replica) => void) | undefined;
  /** The applied index at which the state machine last found the disk full. */
  readonly stuckAt: Index;
  /** The number of retries at the index `stuckAt`. It determines the backoff. */
  readonly times: number;
}

/**
 * Waits for a backoff, and then restarts a replica whose state machine found the disk full. Until the restart, the
 * replica takes part in its shard, and its state machine answers stale reads.
 */
async function restartAfterDiskFull(
  engine: Engine,
  replica: Replica,
  { spec, again }: { readonly spec: ReplicaStartSpec; readonly again: Again },
): Promise<void> {
  const stuckAt = replica.rsm.applied;
  const times = stuckAt === again.stuckAt ? again.times + 1 : 0;
  if (times === 0) {
    again.logger.warn(nameOf(replica), "the state machine found its disk full: retrying until there is free space");
  }
  await engine.pause(backoffMs(FULL_RETRY_MS, FULL_RETRY_MS_MAX, times));
  await startAgain(engine, replica, { spec, again: { ...again, stuckAt, times } }, "DL_ERR_DISK_FULL");
}

/**
 * Restarts the replica with its current configuration, unless someone else stops or replaces it. During the restart,
 * calls fail with the error `code`, and callers retry them.
 */
async function startAgain(
  engine: Engine,
  replica: Replica,
  { spec, again }: { readonly spec: ReplicaStartSpec; readonly again: Again },
  code: "DL_ERR_DISK_FULL" | "DL_ERR_SHARD_NOT_READY",
): Promise<void> {
  const { shardId, replicaId, config } = replica;
  if (engine.replica(shardId) !== replica || engine.closed) return;
  const next = { ...spec, config, initialMembers: new Map(), join: false, signal: undefined };
  const restart = { replicaId, code };
  const isWanted = (): boolean => engine.restarts.get(shardId) === restart;
  try {
    const stopped = engine.stopReplica(shardId, replicaId);
    engine.restarts.set(shardId, restart);
    await stopped;
    while (isWanted() && !(await tryStart(engine, next, again))) await engine.pause(FULL_RETRY_MS);
  } catch (error) {
    if (!engine.closed)
      again.logger.error({ ...nameOf(replica), error: errorText(error) }, "could not restart a replica");
  } finally {
    if (isWanted()) engine.restarts.delete(shardId);
  }
}

/** Tries to start the replica. Returns false if the disk is still full. */
async function tryStart(engine: Engine, spec: ReplicaStartSpec, again: Again): Promise<boolean> {
  try {
    await startInEngine(engine, spec, again);
    return true;
  } catch (error) {
    if (!isDiskFull(error)) throw error;
    return false;
  }
}

function nameOf({ shardId, replicaId }: Replica): ReplicaKey {
  return { shardId, replicaId };
}

/**
 * Reads the app and configuration with which a replica was first started. Throws DL_ERR_SHARD_NOT_BOOTSTRAPPED or
 * DL_ERR_APP_UNKNOWN.
 */
export function readStoredStartSpec(
  logDb: LogDb,
  key: ReplicaKey,
  apps: ReadonlyMap<string, App>,
): MachineSpec & { readonly config: ReplicaConfig } {
  const { shardId, replicaId } = key;
  const found = logDb.state(key);
  if (found === undefined) throw new OpError("DL_ERR_SHARD_NOT_BOOTSTRAPPED", `shard ${shardId}`);
  const { bootstrap } = found;
  const config: ReplicaConfig = { ...toUserConfig(JSON.parse(bootstrap.config)), shardId, replicaId };
  if (bootstrap.kind === "witness") return { ...WITNESS_STATE_MACHINE_SPEC, config };
  const app = apps.get(bootstrap.app);
  if (app === undefined) {
    const known = [...apps.keys()].join(", ");
    throw new OpError("DL_ERR_APP_UNKNOWN", `shard ${shardId} runs ${bootstrap.app}, this host has ${known}`);
  }
  return { ...toAppStateMachineSpec(app, config), config };
}
