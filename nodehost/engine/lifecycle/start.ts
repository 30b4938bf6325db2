/**
 * Starts a replica from its data on disk, in one of three forms:
 * - the first start of an initial member, which is given all initial members;
 * - the first start of a member that joins later, with `join`;
 * - a restart, with neither initial members nor `join`.
 *
 * The bootstrap record says which form the first start used; it is durable before the replica runs, and later starts
 * must match the record. If a start fails, the state machine is closed again.
 */

import { type ErrorCode, errorText, hasErrorCode, isOpError, OpError } from "../../../shared/errors.js";
import { BlockBuilder, type EntryBlock, EntryType, sealBlock } from "../../../shared/raft/block.js";
import { encodeConfigChange } from "../../../shared/raft/membership-codec.js";
import { errorLogFields } from "../../../shared/text/thrown.js";
import type { Index, ReplicaId, Target } from "../../../shared/types/ids.js";
import { emptyMembership, type Membership } from "../../../shared/types/membership.js";
import type { BootstrapRecord, LogUpdate, MachineKind, RecoveredReplica } from "../../logdb/port.js";
import { Raft } from "../../raft/index.js";
import type { EntryRejection } from "../../rsm/index.js";
import {
  MachineFailure,
  type MachinePlace,
  type ReplicaStateMachine,
  Rsm,
  type RsmListener,
  type StateMachineWithKind,
  WitnessRsm,
} from "../../rsm/index.js";
import type { Result } from "../../rsm/state-machine.js";
import { AsyncLogReader, type LogReadListener } from "../disk/async-log-reader.js";
import { FENCE_CODES } from "../identity/removal-grace.js";
import type { FullReplicaConfig } from "../ports/config.js";
import type { ReplicaDeps, StateMachineDirectoryStore } from "../ports/ports.js";
import { Replica, type ReplicaEngineDeps } from "../replica/replica.js";
import { toRaftConfig } from "./raft-config.js";

/** Describes a replica to start: its configuration, its state machine, and whether it is an initial member or joins. */
export interface ReplicaStartSpec {
  readonly config: FullReplicaConfig;
  /** Name of the registered app; "" for a state machine that was passed in code. */
  readonly app: string;
  readonly kind: MachineKind;
  /**
   * Creates the state machine; undefined for a witness. Called once, before anything is written. `place` is the
   * directory of an on-disk state machine.
   */
  readonly make: ((place: MachinePlace) => Promise<StateMachineWithKind>) | undefined;
  /**
   * At the first start of an initial member, this lists all initial members. A later start may repeat the same list. In
   * all other cases the list is empty.
   */
  readonly initialMembers: ReadonlyMap<ReplicaId, Target>;
  readonly join: boolean;
  /**
   * Called when the state machine's disk was full during an update. The replica must then be restarted after a while.
   */
  readonly onDiskFull?: (() => void) | undefined;
  /** Aborting this signal cancels the start, which then rejects with the signal's reason. */
  readonly signal?: AbortSignal | undefined;
}

interface MadeSpec extends ReplicaStartSpec {
  readonly machine: StateMachineWithKind | undefined;
}

/** A replica that is ready to run, with the state that was found for it in the log. */
export interface StartedReplica extends Prepared {
  readonly replica: Replica;
}

const READ_BYTES = 4 * 1024 * 1024;
const DAMAGE: readonly ErrorCode[] = ["DL_ERR_LOGDB_CORRUPT", "DL_ERR_MACHINE_AHEAD", "DL_ERR_MACHINE_BEHIND"];
const NO_PLACE: MachinePlace = { dataDir: "" };

/** Creates a replica that is ready to run. */
export async function startReplica(
  spec: ReplicaStartSpec,
  deps: ReplicaEngineDeps,
  machines: StateMachineDirectoryStore,
): Promise<StartedReplica> {
  const { shardId, replicaId } = spec.config;
  const place = spec.kind === "onDisk" ? await machines.prepare({ shardId, replicaId }) : NO_PLACE;
  const machine = await spec.make?.(place);
  try {
    const prepared = await prepareRecord(spec, deps);
    const replica = await makeReplica({ ...spec, machine }, prepared.found, deps);
    // The members that found a shard have missed nothing, and a witness serves nothing.
    replica.isCatchingUp = (!prepared.isFirst || spec.join) && spec.kind !== "witness";
    return { ...prepared, replica };
  } catch (error) {
    await machine?.machine.close();
    throw error;
  }
}

/**
 * Returns a description of `error` if it will prevent every start of this replica, and "" otherwise. The engine reports
 * that description to the masters, so that they replace the replica.
 */
export function describePermanentStartFailure(error: unknown): string {
  if (hasErrorCode(error, "DL_ERR_HEAP_FULL")) return errorText(error);
  const damaged = error instanceof MachineFailure || (isOpError(error) && DAMAGE.includes(error.code));
  return damaged ? `damaged: ${errorText(error)}` : "";
}

interface Prepared {
  readonly found: RecoveredReplica;
  /** True if this host had no data of the replica, so that the bootstrap record was just written. */
  readonly isFirst: boolean;
}

/**
 * Checks the kind of start (initial member, join or restart) against the bootstrap record on disk, or writes the record
 * if there is none.
 *
 * An initial member that looks new may have run before, on a data directory that is lost. Unless `assumeNew` is set,
 * the other members must therefore confirm that it is new (see identity-check.ts). The replica is durably marked as
 * "unproven" for that purpose, before the bootstrap record is written.
 */
async function prepareRecord(spec: ReplicaStartSpec, deps: ReplicaDeps): Promise<Prepared> {
  const key = { shardId: spec.config.shardId, replicaId: spec.config.replicaId };
  const name = `shard ${key.shardId} replica ${key.replicaId}`;
  const found = deps.logDb.state(key);
  if (found !== undefined) {
    checkSameBootstrap(found.bootstrap, spec, name);
    if (found.damage !== undefined) throw new OpError("DL_ERR_LOGDB_CORRUPT", `${name}: ${found.damage}`);
    if (found.fence !== undefined) throw new OpError(FENCE_CODES[found.fence], `${name}: remove its data`);
    if (spec.config.assumeNew) await deps.peers.setUnproven(key.shardId, key.replicaId, false);
    return { found, isFirst: false };
  }
  if (deps.logDb.isRemoved(key)) {
    throw new OpError("DL_ERR_REPLICA_REMOVED", `${name}: its data was removed here; ids are never used again`);
  }
  const { incomplete } = deps.logDb.recovery();
  if (incomplete !== undefined) {
    // The replica may have run here and voted. As a new replica it could vote again in the same term (P49 in
    // docs/internals/pitfalls.md).
    const what = `${name} may have been here, but the log lost records: ${incomplete}; use an empty directory`;
    throw new OpError("DL_ERR_DATA_LOST", what);
  }
  if (spec.join && spec.initialMembers.size > 0) {
    throw new OpError(
      "DL_ERR_INVALID_ARGUMENT",
      `${name}: join cannot be combined with initial members, but ${spec.initialMembers.size} were given`,
    );
  }
  if (!spec.join && spec.initialMembers.size === 0) throw new OpError("DL_ERR_SHARD_NOT_BOOTSTRAPPED", name);
  if (!spec.join && spec.kind === "witness") {
    throw new OpError(
      "DL_ERR_INVALID_ARGUMENT",
      `${name}: a witness cannot be an initial member: add it and let it join`,
    );
  }
  if (!spec.join) checkInitialMembers(spec, name);
  await deps.peers.setUnproven(key.shardId, key.replicaId, !spec.join && !spec.config.assumeNew);
  await appendDurably(deps, firstUpdate(spec, deps));
  const written = deps.logDb.state(key);
  if (written === undefined) throw new OpError("DL_ERR_STORAGE_FAILED", `${name}: bootstrap record not found`);
  return { found: written, isFirst: true };
}

/** Restores the newest snapshot, loads the entries after it, and creates the replica. */
async function makeReplica(spec: MadeSpec, found: RecoveredReplica, deps: ReplicaEngineDeps): Promise<Replica> {
  const { config } = spec;
  const key = { shardId: config.shardId, replicaId: config.replicaId };
  const link = new ReplicaLink(config, deps);
  const rsm = makeRsm(spec, found, deps, link);
  await rsm.start(found, spec.signal ?? new AbortController().signal);
  // A crash may have kept the snapshotter from removing the files of a retired shard.
  if (rsm.retirement !== undefined) await rsm.retirement.then(() => deps.machines.remove(key));
  const from = Math.max(found.first, rsm.applied + 1);
  const blocks = await readAll(deps, found, from);
  const raft = new Raft({
    config: toRaftConfig(config, deps.rttMs),
    start: {
      hardState: found.hardState,
      membership: rsm.membership,
      applied: rsm.applied,
      held: rsm.held,
      first: found.first,
      precedingTerm: found.precedingTerm,
      blocks,
      last: found.last,
      snapshot: found.snapshot,
    },
    reader: new AsyncLogReader(deps.logDb, key, link),
    random: deps.draw,
    lostMs: deps.lostMs,
    crc32: deps.env.crc32,
    nowMs: deps.env.now(),
  });
  const replica = new Replica({ config, app: spec.app, raft, rsm, snapshot: found.snapshot }, deps);
  link.replica = replica;
  return replica;
}

function makeRsm(spec: MadeSpec, found: RecoveredReplica, deps: ReplicaDeps, sink: RsmListener): ReplicaStateMachine {
  const { config, machine } = spec;
  const { incarnation, snapshots: store, wait } = deps;
  const { shardId, replicaId, snapshotCompression } = config;
  const { crc32, now } = deps.env;
  const membership = found.bootstrap.initial;
  const witness = { shardId, replicaId, incarnation, membership, sink, crc32, now };
  if (machine === undefined) return new WitnessRsm(witness);
  if (machine.kind === "onDisk")
    machine.machine.useHostEnv?.({
      logger: deps.env.logger.child({ shardId }),
      now,
      changes: deps.diskChanges,
      shared: deps.diskShared,
    });
  return new Rsm({
    shardId,
    replicaId,
    incarnation,
    membership,
    sink,
    crc32,
    now,
    machine,
    store,
    wait,
    slicer: deps.slicer,
    pace: deps.restoreRate,
    onDiskFull: spec.onDiskFull,
    snapshotCompression,
  });
}

/**
 * Appends one update with the host's next append. Resolves when it is durable; rejects with DL_ERR_DISK_FULL or
 * FatalStorageError.
 */
export function appendDurably(deps: ReplicaDeps, update: LogUpdate): Promise<void> {
  return new Promise((resolve, reject) => {
    if (deps.wal.diskFull) {
      reject(new OpError("DL_ERR_DISK_FULL"));
      return;
    }
    deps.wal.add(update, resolve, { failed: reject, refuseWhenFull: true });
    deps.wal.start();
  });
}

async function readAll(deps: ReplicaDeps, found: RecoveredReplica, from: Index): Promise<EntryBlock[]> {
  const blocks: EntryBlock[] = [];
  let next = from;
  while (next <= found.last) {
    const chunk = await deps.logDb.read(found, next, found.last, READ_BYTES);
    const end = chunk.at(-1);
    if (end === undefined || end.last < next) {
      throw new OpError("DL_ERR_LOGDB_CORRUPT", `shard ${found.shardId}: no entries at index ${next}`);
    }
    blocks.push(...chunk);
    next = end.last + 1;
  }
  return blocks;
}

function firstUpdate(spec: ReplicaStartSpec, deps: ReplicaDeps): LogUpdate {
  const { kind, config } = spec;
  const { shardId, replicaId } = config;
  const initial: Membership = { ...emptyMembership(), voters: new Map(spec.initialMembers) };
  const { assumeNew, ...recorded } = config;
  const bootstrap = { join: spec.join, kind, app: spec.app, initial, config: JSON.stringify(recorded) };
  if (spec.join) return { shardId, replicaId, bootstrap, hardState: { term: 0, vote: 0, commit: 0 } };
  const builder = new BlockBuilder();
  const members = [...spec.initialMembers].sort((a, b) => a[0] - b[0]);
  for (const [index, [id, target]] of members.entries()) {
    const change = { kind: "addVoter", replicaId: id, target, expectedConfigChangeIndex: 0, bootstrap: true } as const;
    builder.add(EntryType.ConfigChange, { replicaId: 0, incarnation: 0, sequence: index }, encodeConfigChange(change));
  }
  const block = sealBlock(builder.finish(), { shardId, firstIndex: 1, term: 1 }, deps.env.crc32);
  const hardState = { term: 1, vote: 0, commit: members.length };
  return { shardId, replicaId, bootstrap, hardState, blocks: [block] };
}

function checkInitialMembers(spec: ReplicaStartSpec, name: string): void {
  const { initialMembers, config } = spec;
  if (!initialMembers.has(config.replicaId)) {
    const ids = [...initialMembers.keys()].join(", ");
    throw new OpError("DL_ERR_INVALID_ARGUMENT", `${name} is not among the initial members ${ids}`);
  }
  const targets = new Set([...initialMembers.values()].map((t) => t.trim().toLowerCase()));
  if (targets.size !== initialMembers.size) {
    throw new OpError("DL_ERR_INVALID_TARGET", `${name}: two initial members have the same target`);
  }
}

function checkSameBootstrap(record: BootstrapRecord, spec: ReplicaStartSpec, name: string): void {
  if (spec.kind !== record.kind) {
    const what = `${name}: machine kind ${spec.kind}, first started as ${record.kind}`;
    throw new OpError("DL_ERR_BOOTSTRAP_MISMATCH", what);
  }
  if (!spec.join && spec.initialMembers.size === 0) return;
  const same =
    spec.join === record.join &&
    spec.initialMembers.size === record.initial.voters.size &&
    [...spec.initialMembers].every(([id, target]) => record.initial.voters.get(id) === target);
  if (!same)
    throw new OpError(
      "DL_ERR_BOOTSTRAP_MISMATCH",
      `${name}: the initial members or the join flag differ from the first start`,
    );
}

/**
 * Connects a replica's state machine and log reader to the replica. The state machine and the log reader are created
 * before the replica, and call nothing until the replica exists. The link is one object without closures. That saves
 * memory, because a host has tens of thousands of replicas.
 */
class ReplicaLink implements RsmListener, LogReadListener {
  /** Set once, when the replica is created. */
  replica: Replica | undefined;
  readonly #config: FullReplicaConfig;
  readonly #deps: ReplicaDeps;
  #lastError: string | undefined;

  constructor(config: FullReplicaConfig, deps: ReplicaDeps) {
    this.#config = config;
    this.#deps = deps;
  }

  /**
   * Logs an error that the state machine threw. Snapshots and hashes are requested again and again, so a repeated error
   * is logged only once.
   */
  onMachineError(method: string, error: unknown): void {
    const { shardId, replicaId } = this.#config;
    const fields = errorLogFields(error);
    if (this.#lastError === `${method} ${fields.text}`) return;
    this.#lastError = `${method} ${fields.text}`;
    this.#deps.env.logger.error({ shardId, replicaId, method, ...fields }, "the state machine threw");
  }

  onResult(sequence: number, index: Index, result: Result): void {
    this.replica?.onResult(sequence, index, result);
  }

  onSealChanged(): void {
    this.replica?.onSealChanged();
  }

  onDamaged(): void {
    this.replica?.onDamaged();
  }

  onRejected(sequence: number, index: Index, code: EntryRejection): void {
    this.replica?.onRejected(sequence, index, code);
  }

  onConfigChange(...change: Parameters<RsmListener["onConfigChange"]>): void {
    this.replica?.onConfigChange(...change);
  }

  entriesFetched(): void {
    this.replica?.entriesFetched();
  }

  readFailed(error: unknown): void {
    this.replica?.fence(`log read failed: ${error instanceof Error ? error.message : String(error)}`);
  }
}
