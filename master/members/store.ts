/**
 * Access to shard 0: its local state, its leader, and proposals with typed results. Shard 0 runs on an ordinary
 * NodeHost.
 */

import { type HostListeners, NodeHost, type NodeHostOptions, VERSION, withPeerRules } from "../../nodehost/index.js";
import { isErrorCode, isOpError, OpError } from "../../shared/errors.js";
import { type Build, FEATURE_LEVEL_MAX, PEER_FEATURE_LEVEL_MIN } from "../../shared/types/features.js";
import { MASTER_SHARD_ID, type ReplicaId, type ShardId, type Term } from "../../shared/types/ids.js";
import { type Membership, membersOf } from "../../shared/types/membership.js";
import type { ClusterInfo } from "../../shared/types/replica-report.js";
import {
  checkCommandFeatureLevel,
  decodeMasterCommandResult,
  encodeMasterCommand,
  type MasterCommand,
  type MasterCommandResult,
  MasterDb,
  type MasterStateView,
  type ShardRecord,
} from "../db/index.js";
import { decideMasterStart, type MasterMember, type ReportedMasterMembership } from "./identify.js";
import { MasterVersionGuard } from "./version-guard.js";

const PROPOSE_TIMEOUT_MS = 5_000;
const HANDOVER_TIMEOUT_MS = 1_000;
/** Raft reports these faults without an error code. This map gives each of them a code. */
const FAULT_CODES: ReadonlyMap<string, string> = new Map([
  ["removed", "DL_ERR_REPLICA_REMOVED"],
  ["superseded", "DL_ERR_REPLICA_SUPERSEDED"],
]);
const NO_LEADER = { leaderId: 0, term: 0 };

export interface MasterStoreOptions extends NodeHostOptions {
  /** The configured initial masters. */
  readonly members: readonly MasterMember[];
  /**
   * Asks the running masters for the state of shard 0. Resolves to undefined if none of them answers. `present` lists
   * the replicas of shard 0 that have data in this master's directory.
   */
  readonly known: (present: readonly ReplicaId[]) => Promise<ReportedMasterMembership | undefined>;
  /** See `MasterOptions.assumeNew`. */
  readonly assumeNew?: boolean | undefined;
  /** Called after commands were applied to the local replica, and when shard 0 has another leader. */
  readonly onChange: () => void;
}

/** Who leads shard 0 in which term, as this master sees it. `leading` is true if this master is the leader. */
export interface MasterLeadership {
  readonly leading: boolean;
  readonly leaderId: ReplicaId;
  readonly term: Term;
}

interface StoreParts {
  readonly host: NodeHost;
  readonly db: MasterDb;
  readonly replicaId: ReplicaId;
  readonly address: string;
  readonly builds: MasterVersionGuard;
}

/** This master's replica of shard 0, through which it reads and changes the masters' replicated state. */
export class MasterStore {
  readonly #host: NodeHost;
  readonly #db: MasterDb;
  readonly #replicaId: ReplicaId;
  /** The address that others use, which may differ from the listen address. */
  readonly #address: string;
  readonly #builds: MasterVersionGuard;

  private constructor({ host, db, replicaId, address, builds }: StoreParts) {
    this.#address = address;
    this.#builds = builds;
    this.#host = host;
    this.#db = db;
    this.#replicaId = replicaId;
  }

  /** Opens the directory and starts this master's replica of shard 0, for the first time or again. */
  static async open(options: MasterStoreOptions): Promise<MasterStore> {
    const { members, known: ask, onChange, assumeNew, ...rest } = options;
    const { raftAddress, dataDir } = rest;
    const db = new MasterDb(onChange);
    const builds = new MasterVersionGuard(() => db.featureLevel, rest.env?.wallClockMs() ?? 0);
    const transport = withPeerRules(builds, rest.factories?.transport);
    const leaderUpdated: HostListeners["leaderUpdated"] = (event) => {
      onChange();
      return rest.listeners?.leaderUpdated?.(event);
    };
    const listeners = { ...rest.listeners, leaderUpdated };
    const host = await NodeHost.open({ ...rest, listeners, factories: { ...rest.factories, transport } });
    try {
      const present = replicasHere(host, dataDir);
      const known = await ask(present);
      const start = decideMasterStart({ raftAddress, dataDir, initial: members }, present, known);
      for (const removed of start.removed) await host.removeData(MASTER_SHARD_ID, removed);
      const first = start.how === "initial" ? members : [];
      const initial = new Map(first.map((m) => [m.replicaId, m.raftAddress]));
      const { replicaId } = start;
      // `assumeNew` skips asking the other masters whether this replica has run before. If shard 0 has a leader, the
      // deployment is not new, so the option is ignored.
      const isNew = assumeNew === true && start.how !== "join" && known?.led !== true;
      const snapshots = { snapshotEntries: 5_000, compactionOverhead: 1_000 };
      const config = { shardId: MASTER_SHARD_ID, replicaId, ...snapshots, ...(isNew ? { assumeNew: true } : {}) };
      await host.startConcurrentReplica(initial, start.how === "join", () => db, config);
      return new MasterStore({ host, db, replicaId, address: raftAddress, builds });
    } catch (error) {
      await host.close();
      throw db.refusal ?? error;
    }
  }

  /** The NodeHost that runs this master's replica. It is used to change the membership of shard 0. */
  get host(): NodeHost {
    return this.#host;
  }

  get raftAddress(): string {
    return this.#host.raftAddress;
  }

  get hostId(): string {
    return this.#host.hostId;
  }

  /** The locally applied state. A new leader must call `catchUp` before it relies on this state. */
  view(): MasterStateView {
    return this.#db.view();
  }

  /**
   * Returns one shard's record from the state that `view()` shows. Prefer this method for frequent reads while commands
   * are being applied, because taking a view forces later commands to copy state.
   */
  shard(shardId: ShardId): ShardRecord | undefined {
    return this.#db.shard(shardId);
  }

  /** The feature level of `view()`. This getter does not create a view, so it causes no copying of state. */
  get featureLevel(): number {
    return this.#db.featureLevel;
  }

  leadership(): MasterLeadership {
    // This is called for every report, so it avoids the more expensive `info()`.
    try {
      const { leaderId, term } = this.#host.getLeaderId(MASTER_SHARD_ID) ?? NO_LEADER;
      return { leading: leaderId === this.#replicaId, leaderId, term };
    } catch (error) {
      if (!isOpError(error)) throw error;
      return { leading: false, ...NO_LEADER }; // the replica does not run any more
    }
  }

  lineage(): number {
    return this.info().lineage;
  }

  /** Resolves when everything that was committed before the call is applied locally. */
  async catchUp(): Promise<void> {
    const { error } = await this.#host.readIndex(MASTER_SHARD_ID, { timeoutMs: PROPOSE_TIMEOUT_MS }).completed;
    if (error !== undefined) throw error;
  }

  /** Version and feature level of the master at this address, as received when it connected. */
  buildOf(raftAddress: string): Build | undefined {
    if (raftAddress === this.#address) {
      return { version: VERSION, featureLevel: FEATURE_LEVEL_MAX, startedAtMs: this.#builds.startedAtMs };
    }
    return this.#builds.of(raftAddress);
  }

  /**
   * Raises the feature level, which cannot be undone. As soon as this method is called, this master refuses connections
   * from masters that do not support the level.
   */
  raiseFeatureLevel(level: number): Promise<number> {
    return this.#builds.whileProposing(level, () => this.commit({ kind: "setFeatureLevel", level }));
  }

  /**
   * Raises an initialised deployment, new or old, to the level that every peer supports. This waits for no host, master
   * or operator, because this version has no rules for proposing below that level.
   */
  async liftToFloor(): Promise<void> {
    if (this.featureLevel >= PEER_FEATURE_LEVEL_MIN || this.view().deploymentId === 0) return;
    await this.raiseFeatureLevel(PEER_FEATURE_LEVEL_MIN);
  }

  /**
   * Commits one command and returns its result. Throws OpError if the command was not applied or its outcome is
   * unknown, and DL_ERR_VERSION if some master might not support the command.
   */
  async propose(command: MasterCommand): Promise<MasterCommandResult> {
    if (this.featureLevel < PEER_FEATURE_LEVEL_MIN && command.kind !== "setFeatureLevel") await this.liftToFloor();
    checkCommandFeatureLevel(this.#db, command.kind);
    const session = this.#host.getNoOPSession(MASTER_SHARD_ID);
    const result = await this.#host.syncPropose(session, encodeMasterCommand(command), {
      timeoutMs: PROPOSE_TIMEOUT_MS,
    });
    return decodeMasterCommandResult(result);
  }

  /**
   * Like `propose`, but also throws if the command is refused. Returns the id of what the command has created, such as
   * an operation.
   */
  async commit(command: MasterCommand): Promise<number> {
    const { code, id, detail } = await this.propose(command);
    if (code !== "ok") throw new OpError(code, detail);
    return id;
  }

  get replicaId(): ReplicaId {
    return this.#replicaId;
  }

  /**
   * State of the local replica. On the leader it includes the progress of all members. This method is called in every
   * cycle, so it skips the state hash of shard 0.
   */
  info(): ClusterInfo {
    return this.#host.getShardInfo(MASTER_SHARD_ID, { skipStateHash: true });
  }

  /** Locally applied membership of shard 0; undefined before the first entry is applied. */
  membership(): Membership | undefined {
    return this.info().membership;
  }

  /**
   * Returns why this master is permanently unable to take part in shard 0: it was removed, its data is lost, its
   * version is too old, or the directory belongs to another master.
   */
  fault(): OpError | undefined {
    const tooOld = this.#db.refusal ?? this.#builds.fault;
    if (tooOld !== undefined) return tooOld;
    const { fault, membership, applied, commit } = this.info();
    const own = membership === undefined ? undefined : new Map(membersOf(membership)).get(this.#replicaId);
    // While the log is replayed (`applied < commit`), the membership may still contain this master's former address. So
    // a different address counts as a fault only after the replay.
    if (fault === "" && (own === undefined || own === this.#address || applied < commit)) return undefined;
    const who = `master ${this.#replicaId}`;
    if (fault === "") {
      const what = `${who} is at ${own}, its directory is used by one at ${this.#address}`;
      return new OpError("DL_ERR_HOST_MISMATCH", what);
    }
    const word = /DL_ERR_[A-Z_]+/.exec(fault)?.[0] ?? FAULT_CODES.get(fault) ?? "";
    return new OpError(isErrorCode(word) ? word : "DL_ERR_REPLICA_FENCED", `${who}: ${fault}`);
  }

  /** Gives up the leadership, with a leadership transfer if possible. */
  async stepDown(): Promise<void> {
    await this.#host.drain({ timeoutMs: HANDOVER_TIMEOUT_MS });
  }

  close(): Promise<void> {
    return this.#host.close();
  }
}

/**
 * Returns the ids of the replicas of shard 0 that have data in the directory. Throws if the directory has data of
 * other shards. It then belongs to an ordinary host, and a master must not run that host's shards.
 */
function replicasHere(host: NodeHost, directory: string): ReplicaId[] {
  const { logInfo } = host.getNodeHostInfo();
  if (logInfo.some((log) => log.shardId !== MASTER_SHARD_ID)) {
    throw new OpError("DL_ERR_HOST_MISMATCH", `${directory} is the directory of a NodeHost, this is a master`);
  }
  return logInfo.map((log) => log.replicaId);
}
