/**
 * Durable records about other hosts. They detect a data directory (data set) that was restored from an older copy, is
 * used by two processes, or replaces a lost directory. Replicas in such a directory must not vote.
 *
 * - For each data set, the register stores the newest incarnation, and how far the data set's write-ahead log is known
 *   to be durable: the highest sequence number that its host has acknowledged.
 * - For each replica, the register stores the data set from which the replica first sent a message.
 *
 * Invariant: a peer's incarnation and a replica's data set are durable before their messages are used. The sequence
 * number is only written periodically, so the stored value may be out of date by up to `LIMITS.peerSequenceLagMs`;
 * docs/reference/guarantees.md describes the consequence.
 *
 * Keys and values of the rows in the file `peers` (durable-string-map.ts):
 *   host <dataSetId>           JSON: hostId, counter, nonce, raftAddress, sequence
 *   replica <shard> <replica>  <dataSetId> <lineage>
 *   unproven <shard> <replica> no value. This local replica may not take part in Raft yet (identity-check.ts)
 *   refused                    JSON: code, detail. Peers have permanently refused this directory
 */
import type { Env, TimerHandle } from "../../shared/env/env.js";
import { errorText, isErrorCode, OpError } from "../../shared/errors.js";
import { parseFields } from "../../shared/input/fields.js";
import { LIMITS } from "../../shared/limits.js";
import {
  type DataSetId,
  type HostId,
  isSafeUint,
  isUuid,
  type ReplicaId,
  type ShardId,
} from "../../shared/types/ids.js";
import type { DirectoryRefusal, PeerRecordStore } from "../engine/index.js";
import type { Hello } from "../transport/port.js";
import { DurableStringMap, type DurableStringMapOptions } from "./durable-string-map.js";
import type { EarlierIncarnation } from "./host-move-verifier.js";

export const PEERS_FILE = "peers";
const REFUSED = "refused";

interface Known {
  readonly hostId: HostId;
  counter: number;
  nonce: string;
  /** Where this incarnation accepts connections; empty if a Drumline version before 0.2 wrote the row. */
  raftAddress: string;
  /**
   * Nonce of the peer's previous incarnation, if this process has seen that incarnation as well as the current one. The
   * nonce is used if a handshake later arrives with an older counter. If that handshake has this nonce, two processes
   * are running concurrently. If it has any other nonce, an old copy of the directory was restored.
   */
  earlierNonce: string;
  /**
   * The highest sequence number of the peer's log that any incarnation of this data set has acknowledged as durable. A
   * peer that restarts with a shorter log runs on an outdated copy.
   */
  sequence: number;
  /** The write in flight that makes `counter` and `nonce` durable. Undefined once the write has ended. */
  saving: Promise<void> | undefined;
  /** True once `counter` and `nonce` are durable. It stays false if their write fails; `settled` then writes again. */
  saved: boolean;
}

interface Origin {
  readonly dataSetId: DataSetId;
  lineage: number;
  saved: boolean;
}

/** The identity of this host. `counter` is its incarnation, and `nonce` a random value chosen at this start. */
export interface LocalHostIdentity {
  readonly hostId: HostId;
  readonly dataSetId: DataSetId;
  readonly counter: number;
  readonly nonce: string;
  readonly deploymentId: number;
}

/** The durable records about other hosts, with which a host detects outdated or copied data directories. */
export class DurablePeerRecordStore implements PeerRecordStore {
  readonly #self: LocalHostIdentity;
  readonly #rows: DurableStringMap;
  readonly #env: Env;
  readonly #hosts = new Map<DataSetId, Known>();
  readonly #replicas = new Map<ShardId, Map<ReplicaId, Origin>>();
  readonly #unproven = new Set<string>();
  #replicaCount = 0;
  #refusal: DirectoryRefusal | undefined;
  /** Data sets whose sequence has grown since it was last written. */
  readonly #grown = new Set<DataSetId>();
  readonly #ticker: TimerHandle;

  constructor(self: LocalHostIdentity, rows: DurableStringMap, env: Env) {
    this.#self = self;
    this.#rows = rows;
    this.#env = env;
    for (const [key, value] of rows.rows) this.#load(key, value);
    this.#ticker = env.timers.every(LIMITS.peerSequenceLagMs, () => this.#saveSequences());
  }

  // Peers.

  /**
   * Accepts the handshake of a peer, or throws DL_ERR_DEPLOYMENT_MISMATCH, DL_ERR_HOST_MISMATCH, DL_ERR_HOST_CLONED or
   * DL_ERR_DATA_STALE. An accepted incarnation is recorded as the peer's newest one. Its messages may be used only once
   * that record is durable, that is, once `settled` returns undefined.
   *
   * Before a later incarnation replaces an earlier one, this method passes the earlier one to `examine`. That callback
   * must throw if the earlier incarnation may still be running.
   */
  check(hello: Hello, examine: (earlier: EarlierIncarnation) => void = () => {}): void {
    const { hostId, incarnation, deploymentId, dataSetId } = hello;
    if (deploymentId !== this.#self.deploymentId) {
      const what = `deployment ${deploymentId}, expected ${this.#self.deploymentId}`;
      throw new OpError("DL_ERR_DEPLOYMENT_MISMATCH", what);
    }
    if (hostId === this.#self.hostId) {
      if (incarnation.nonce === this.#self.nonce) return;
      throw new OpError("DL_ERR_HOST_CLONED", `host ${hostId} at ${hello.raftAddress} is also this host`);
    }
    const known = this.#hosts.get(dataSetId);
    if (known?.nonce === incarnation.nonce && known.counter === incarnation.counter) {
      known.raftAddress = hello.raftAddress;
      return;
    }
    if (known !== undefined) {
      checkLater(hello, known);
      if (known.raftAddress !== "") examine(known);
    }
    const next: Known = {
      hostId,
      counter: incarnation.counter,
      nonce: incarnation.nonce,
      raftAddress: hello.raftAddress,
      earlierNonce: known?.nonce ?? "",
      sequence: Math.max(known?.sequence ?? 0, hello.recoveredWalSequence),
      saving: undefined,
      saved: false,
    };
    this.#hosts.delete(dataSetId);
    this.#hosts.set(dataSetId, next);
    this.#forgetOldest();
    void this.#saveStart(dataSetId, next);
  }

  /**
   * Returns undefined if the peer's incarnation is durably recorded here, so that its messages may be used. Otherwise
   * returns the write to wait for.
   */
  settled(from: Hello): Promise<void> | undefined {
    const known = this.#hosts.get(from.dataSetId);
    if (known === undefined || known.saved) return undefined;
    return known.saving ?? this.#saveStart(from.dataSetId, known);
  }

  /**
   * Records how far the peer's log is durable. Returns false if a newer incarnation of the peer is known. The messages
   * of the older incarnation `from` must then be ignored.
   */
  acknowledge(from: Hello, sequence: number): boolean {
    const known = this.#hosts.get(from.dataSetId);
    if (known === undefined) return from.hostId === this.#self.hostId;
    if (known.nonce !== from.incarnation.nonce) return false;
    if (sequence > known.sequence) {
      known.sequence = sequence;
      this.#grown.add(from.dataSetId);
    }
    return true;
  }

  // Replicas (PeerRecordStore).

  originOf(shardId: ShardId, replicaId: ReplicaId): Origin | undefined {
    return this.#replicas.get(shardId)?.get(replicaId);
  }

  async setOrigin(shardId: ShardId, replicaId: ReplicaId, dataSetId: DataSetId, lineage: number): Promise<void> {
    const shard = this.#replicas.get(shardId) ?? new Map<ReplicaId, Origin>();
    if (!shard.has(replicaId)) {
      if (this.#replicaCount >= LIMITS.peerReplicasMax) {
        const what = `${this.#replicaCount} replicas of peers are remembered, at most ${LIMITS.peerReplicasMax}`;
        throw new OpError("DL_ERR_SYSTEM_BUSY", what);
      }
      this.#replicaCount += 1;
    }
    const origin: Origin = { dataSetId, lineage, saved: false };
    this.#replicas.set(shardId, shard);
    shard.set(replicaId, origin);
    await this.#rows.set(`replica ${shardId} ${replicaId}`, `${dataSetId} ${lineage}`);
    origin.saved = true;
  }

  isUnproven(shardId: ShardId, replicaId: ReplicaId): boolean {
    return this.#unproven.has(`unproven ${shardId} ${replicaId}`);
  }

  setUnproven(shardId: ShardId, replicaId: ReplicaId, unproven: boolean): Promise<void> {
    const key = `unproven ${shardId} ${replicaId}`;
    if (unproven === this.#unproven.has(key)) return Promise.resolve();
    if (unproven) this.#unproven.add(key);
    else this.#unproven.delete(key);
    return this.#rows.set(key, unproven ? "" : null);
  }

  // This directory.

  /** Set if peers have refused this directory, now or before a restart. */
  get refusal(): DirectoryRefusal | undefined {
    return this.#refusal;
  }

  /**
   * Records a refusal permanently, because a restart does not repair an outdated or copied directory. Resolves when the
   * record is durable.
   */
  setRefusal(refusal: DirectoryRefusal): Promise<void> {
    this.#refusal ??= refusal;
    return this.#rows.set(REFUSED, JSON.stringify(this.#refusal));
  }

  /** Writes the remaining sequences and closes the file. */
  async close(): Promise<void> {
    this.#ticker.cancel();
    this.#saveSequences();
    await this.#rows.close();
  }

  /** True for another process with the identity of this host. */
  isTwin(hello: Hello): boolean {
    return hello.hostId === this.#self.hostId && hello.incarnation.nonce !== this.#self.nonce;
  }

  /**
   * True if `twin`, another process with this host's identity, started before this process. In that case, it is this
   * process that runs on the copy of the data directory.
   */
  startedAfter(twin: Hello): boolean {
    return twin.dataSetId === this.#self.dataSetId && twin.incarnation.counter < this.#self.counter;
  }

  #saveStart(dataSetId: DataSetId, known: Known): Promise<void> {
    const saving = this.#set(dataSetId, known).then(
      () => {
        known.saved = true;
        known.saving = undefined;
      },
      (error: unknown) => {
        known.saving = undefined;
        throw error;
      },
    );
    known.saving = saving;
    saving.catch((error: unknown) => this.#warn(error));
    return saving;
  }

  #saveSequences(): void {
    for (const dataSetId of this.#grown) {
      const known = this.#hosts.get(dataSetId);
      if (known !== undefined) this.#set(dataSetId, known).catch((error: unknown) => this.#warn(error));
    }
    this.#grown.clear();
  }

  #set(dataSetId: DataSetId, known: Known): Promise<void> {
    const { hostId, counter, nonce, raftAddress, sequence } = known;
    return this.#rows.set(`host ${dataSetId}`, JSON.stringify({ hostId, counter, nonce, raftAddress, sequence }));
  }

  #warn(error: unknown): void {
    this.#env.logger.warn({ error: errorText(error) }, "could not write the record of peers");
  }

  /** Limits the number of data sets: the one that was accepted least recently is removed. */
  #forgetOldest(): void {
    if (this.#hosts.size <= LIMITS.peerDataSetsMax) return;
    for (const oldest of this.#hosts.keys()) {
      this.#hosts.delete(oldest);
      this.#rows.set(`host ${oldest}`, null).catch((error: unknown) => this.#warn(error));
      return;
    }
  }

  /**
   * Loads one row of the file, whose checksums are already verified. A row of an unknown kind comes from a later
   * version, and stays in the file unchanged.
   */
  #load(key: string, value: string): void {
    const [kind, first = "", second = ""] = key.split(" ");
    if (kind === "host" && isUuid(first)) {
      const known = readKnown(value);
      if (known !== undefined) this.#hosts.set(first, known);
    } else if (kind === "replica") {
      const origin = readOrigin(value);
      if (origin === undefined) return;
      const shard = this.#replicas.getOrInsert(Number(first), new Map());
      shard.set(Number(second), origin);
      this.#replicaCount += 1;
    } else if (kind === "unproven") {
      this.#unproven.add(key);
    } else if (kind === REFUSED) {
      this.#refusal = readRefusal(value);
    }
  }
}

/** If the directory records that peers have refused it as outdated or copied, throws the recorded error. */
export async function throwIfDirectoryRefused(place: Omit<DurableStringMapOptions, "name">): Promise<void> {
  const value = (await DurableStringMap.read({ ...place, name: PEERS_FILE })).get(REFUSED);
  const refusal = value === undefined ? undefined : readRefusal(value);
  if (refusal !== undefined) throw new OpError(refusal.code, `${place.directory}: ${refusal.detail}`);
}

/**
 * Checks that `hello` can come from a later start of the known data directory on the same disk, rather than from a copy
 * of that directory. Throws if the check fails.
 */
function checkLater(hello: Hello, known: Known): void {
  const { hostId, incarnation, recoveredWalSequence } = hello;
  const { counter, nonce } = incarnation;
  const name = `host ${hostId}`;
  if (hostId !== known.hostId) {
    throw new OpError(
      "DL_ERR_HOST_MISMATCH",
      `data set ${hello.dataSetId} is of host ${known.hostId}, not of ${hostId}`,
    );
  }
  if (counter === known.counter) {
    const what = `${name} runs twice, or on an older copy: its start ${counter} was seen with another nonce`;
    throw new OpError("DL_ERR_HOST_CLONED", what);
  }
  if (counter < known.counter && nonce === known.earlierNonce) {
    throw new OpError(
      "DL_ERR_HOST_CLONED",
      `${name} runs twice: starts ${counter} and ${known.counter} are both active`,
    );
  }
  if (counter < known.counter) {
    throw new OpError(
      "DL_ERR_DATA_STALE",
      `${name} has start counter ${counter}, but ${known.counter} was already seen`,
    );
  }
  if (recoveredWalSequence < known.sequence) {
    const what = `${name} recovered its log up to ${recoveredWalSequence}, it had acknowledged ${known.sequence}`;
    throw new OpError("DL_ERR_DATA_STALE", what);
  }
}

function readKnown(value: string): Known | undefined {
  const { hostId, counter, nonce, sequence, raftAddress: address } = parseFields(value);
  if (typeof hostId !== "string" || typeof nonce !== "string") return undefined;
  if (!isSafeUint(counter) || !isSafeUint(sequence)) return undefined;
  const raftAddress = typeof address === "string" ? address : "";
  return { hostId, counter, nonce, raftAddress, sequence, earlierNonce: "", saving: undefined, saved: true };
}

function readOrigin(value: string): Origin | undefined {
  const [dataSetId = "", lineage = ""] = value.split(" ");
  if (!isUuid(dataSetId) || !isSafeUint(Number(lineage))) return undefined;
  return { dataSetId, lineage: Number(lineage), saved: true };
}

function readRefusal(value: string): DirectoryRefusal | undefined {
  const { code, detail } = parseFields(value);
  if (typeof code !== "string" || typeof detail !== "string") return undefined;
  return { code: isErrorCode(code) ? code : "DL_ERR_DATA_STALE", detail };
}
