/**
 * Carries out requests of the masters. Each request has a fence, which names the host, data set and incarnation that
 * the request is meant for. The fence also has the lineage and term of the master that sent the request.
 *
 * Invariants: a request is refused if its fence is outdated, a request runs successfully at most once per requestId,
 * and requests for one shard run in order. The result of a request is only a hint: the masters rely on the next report.
 */

import * as path from "node:path";
import type { Env } from "../../shared/env/env.js";
import { type ErrorCode, errorText, hasErrorCode, isOpError, OpError } from "../../shared/errors.js";
import { type Files, readWholeFile } from "../../shared/files/port.js";
import { parseFields } from "../../shared/input/fields.js";
import { type FencingToken, isNewerToken } from "../../shared/types/fencing-token.js";
import type { HostAction, HostRequest, HostResult, ReplicaSettings } from "../../shared/types/host-request.js";
import { isSafeUint, type ReplicaId, type ShardId, type Target } from "../../shared/types/ids.js";
import type { ClusterInfo } from "../../shared/types/replica-report.js";
import type { HostCalls } from "../api/host-calls.js";
import type { MembershipChangeArgs } from "../api/requests/shard-calls.js";
import { uploadPlaceholderPath } from "../api/transfers/snapshot-uploads.js";
import { type HostIdentity, replaceFileDurably } from "../datadir/host-dir.js";
import type { ReplicaConfig } from "../engine/index.js";
import type { App } from "../rsm/index.js";
import type { LimitStore } from "./limit-store.js";
import { createSplitChildReplicas, runSplitPhaseRequest } from "./split-requests.js";

const REMEMBERED_RESULTS = 4096;
const STEP = { timeoutMs: 5_000 };
const FILE = "fence.json";

/** The dependencies of a `RequestExecutor`. */
export interface RequestExecutorOptions {
  readonly host: HostCalls;
  readonly identity: HostIdentity;
  readonly apps: ReadonlyMap<string, App>;
  readonly files: Files;
  readonly dataDir: string;
  readonly env: Env;
  readonly limits?: Pick<LimitStore, "add">;
  /** Called after a successful request, because the host's next report will differ. */
  readonly onDone?: () => void;
}

/** Carries out the masters' requests on this host, such as starting a replica or changing a membership. */
export class RequestExecutor {
  readonly #options: RequestExecutorOptions;
  readonly #done = new Map<string, HostResult>();
  readonly #running = new Map<string, Promise<HostResult>>();
  readonly #shards = new Map<ShardId, Promise<unknown>>();
  /** The highest (lineage, term) of any master's request. */
  #fence: FencingToken = { lineage: 0, term: 0 };
  /** The highest (lineage, term) that is stored durably. */
  #durableFence: FencingToken = { lineage: 0, term: 0 };
  #fenceWrite: Promise<void> = Promise.resolve();

  constructor(options: RequestExecutorOptions) {
    this.#options = options;
  }

  /**
   * Reads the highest lineage and term of the masters from disk. Throws DL_ERR_LOGDB_CORRUPT if the file is damaged.
   */
  async open(): Promise<void> {
    const { files, dataDir } = this.#options;
    const file = path.join(dataDir, FILE);
    if (!(await files.exists(file))) return;
    const fence = readFence(Buffer.from(await readWholeFile(files, file)).toString("utf8"));
    if (fence === undefined) throw new OpError("DL_ERR_LOGDB_CORRUPT", `${file} is not readable`);
    this.#fence = fence;
    this.#durableFence = fence;
  }

  /** The highest (lineage of shard 0, term) among the masters whose requests this host has accepted. */
  get highestMaster(): FencingToken {
    return this.#fence;
  }

  /** Carries out a request. A repeated requestId returns the first result without running again. Never rejects. */
  execute(request: HostRequest): Promise<HostResult> {
    const { requestId, shardId } = request;
    const earlier = this.#done.get(requestId);
    if (earlier !== undefined) return Promise.resolve(earlier);
    const running = this.#running.get(requestId);
    if (running !== undefined) return running;
    const receivedMs = this.#options.env.now();
    const before = this.#shards.get(shardId) ?? Promise.resolve();
    const result = before.then(() => this.#run(request, receivedMs));
    this.#running.set(requestId, result);
    this.#shards.set(shardId, result);
    return result.finally(() => {
      this.#running.delete(requestId);
      if (this.#shards.get(shardId) === result) this.#shards.delete(shardId);
    });
  }

  async #run(request: HostRequest, receivedMs: number): Promise<HostResult> {
    const { requestId, shardId, action } = request;
    const { hostId } = this.#options.identity;
    let result: HostResult;
    try {
      await this.#checkFence(request, receivedMs);
      if (request.peers !== undefined) await this.#options.host.storeAddresses(request.peers);
      if (request.limits !== undefined) await this.#options.limits?.add(request.limits);
      await this.#perform(shardId, action);
      result = { requestId, hostId, ok: true, code: "", detail: "" };
    } catch (error) {
      const code: ErrorCode = isOpError(error) ? error.code : "DL_ERR_REJECTED";
      result = { requestId, hostId, ok: false, code, detail: errorText(error) };
      // Errors that may be transient are not cached, so that a repeated request runs again.
      if (!isOpError(error) || error.retryable) return result;
    }
    this.#remember(result);
    if (result.ok) this.#options.onDone?.();
    return result;
  }

  #remember(result: HostResult): void {
    this.#done.set(result.requestId, result);
    if (this.#done.size <= REMEMBERED_RESULTS) return;
    for (const oldest of this.#done.keys()) {
      this.#done.delete(oldest);
      return;
    }
  }

  async #checkFence(request: HostRequest, receivedMs: number): Promise<void> {
    const { fence } = request;
    const { identity, env } = this.#options;
    const refuse = (what: string): never => {
      throw new OpError("DL_ERR_FENCED", what);
    };
    if (fence.deploymentId !== identity.deploymentId)
      refuse(`the request is for another deployment, ${fence.deploymentId}`);
    if (fence.hostId !== identity.hostId) refuse(`the request is for another host, ${fence.hostId}`);
    if (fence.dataSetId !== identity.dataSetId) refuse(`the request is for another data set, ${fence.dataSetId}`);
    if (fence.incarnation !== identity.incarnation.counter)
      refuse(`the request is for another start of this host, ${fence.incarnation}`);
    if (env.now() - receivedMs > fence.ttlMs) refuse(`the request expired after ${fence.ttlMs} ms`);
    const master = { lineage: fence.masterLineage, term: fence.masterTerm };
    if (isNewerToken(this.#fence, master))
      refuse(`the request has master term ${master.term}, but this host has seen term ${this.#fence.term}`);
    this.#fence = master;
    if (isNewerToken(master, this.#durableFence)) {
      this.#fenceWrite = this.#fenceWrite.then(
        () => this.#saveFence(),
        () => this.#saveFence(),
      );
    }
    await this.#fenceWrite;
  }

  async #saveFence(): Promise<void> {
    const { files, dataDir } = this.#options;
    const fence = this.#fence;
    if (!isNewerToken(fence, this.#durableFence)) return;
    await replaceFileDurably(files, dataDir, FILE, Buffer.from(`${JSON.stringify(fence)}\n`));
    this.#durableFence = fence;
  }

  async #perform(shardId: ShardId, action: HostAction): Promise<void> {
    const { host, apps } = this.#options;
    const { replicaId } = action;
    switch (action.kind) {
      case "create":
        return this.#startOrRestart(shardId, action, action.initial);
      case "join":
        return this.#startOrRestart(shardId, action, new Map());
      case "restart":
        if (this.#infoOf(shardId, replicaId)?.trouble?.canRestart === true) await host.stopReplica(shardId, replicaId);
        if (this.#runs(shardId, replicaId)) return;
        return host.restartReplica(shardId, replicaId, apps);
      case "addNonVoting":
        return host.syncRequestAddNonVoting(shardId, replicaId, action.target, action.configChangeIndex, STEP);
      case "addWitness":
        if (action.replaces !== undefined) return this.#beginJoint("addWitness", shardId, action, action.replaces);
        return host.syncRequestAddWitness(shardId, replicaId, action.target, action.configChangeIndex, STEP);
      case "promote":
        if (action.replaces !== undefined) return this.#beginJoint("addVoter", shardId, action, action.replaces);
        return host.syncRequestAddReplica(shardId, replicaId, action.target, action.configChangeIndex, STEP);
      case "remove":
        return host.syncRequestDeleteReplica(shardId, replicaId, action.configChangeIndex, STEP);
      case "transferLeader":
        await host.syncRequestLeaderTransfer(shardId, replicaId, { ...STEP, isPlanned: true });
        return;
      case "goOnAlone":
        return this.#goOnAlone(shardId, action);
      case "restore":
        return this.#restore(shardId, action);
      case "joinWitness":
        return this.#joinWitness(shardId, action);
      case "freeze":
      case "thaw":
      case "retire":
        return runSplitPhaseRequest(this.#options, shardId, action);
      case "createChildren":
        return createSplitChildReplicas(this.#options, action);
      case "stop":
        if (action.supersededBy !== undefined) return host.stopSuperseded(shardId, replicaId, action.supersededBy);
        if (this.#holds(shardId, replicaId)) await host.stopReplica(shardId, replicaId);
        return;
      case "removeData":
        if (this.#holds(shardId, replicaId)) await host.stopReplica(shardId, replicaId);
        if (host.hasNodeInfo(shardId, replicaId)) await host.removeData(shardId, replicaId);
        return;
    }
  }

  /** The masters' request may arrive before the reply from which this host learns the feature level. */
  async #beginJoint(
    kind: "addVoter" | "addWitness",
    shardId: ShardId,
    { replicaId, target, configChangeIndex }: Omit<MembershipChangeArgs, "shardId">,
    replaces: ReplicaId,
  ): Promise<void> {
    const { host } = this.#options;
    await host.level.requireJointConsensus();
    await host.beginJointConsensus(kind, { shardId, replicaId, target, configChangeIndex, replaces }, STEP);
  }

  async #startOrRestart(
    shardId: ShardId,
    action: { readonly replicaId: ReplicaId; readonly app: string; readonly settings: ReplicaSettings },
    initial: ReadonlyMap<ReplicaId, Target>,
  ): Promise<void> {
    const { host, apps } = this.#options;
    const { replicaId, settings } = action;
    if (this.#runs(shardId, replicaId)) return;
    if (host.hasNodeInfo(shardId, replicaId)) return host.restartReplica(shardId, replicaId, apps);
    const app = apps.get(action.app);
    if (app === undefined) {
      const known = [...apps.keys()].join(", ");
      throw new OpError("DL_ERR_APP_UNKNOWN", `app ${action.app}, this host has ${known}`);
    }
    // The masters assign each replica id only once, and the request's `fence` ensures that it is meant for this data
    // directory. The directory does not have the replica, so the replica is certainly new (`assumeNew`). It need not
    // ask the other members whether its id was used before (see IdentityCheck).
    const config: ReplicaConfig = { shardId, replicaId, ...settings, managed: true, assumeNew: true };
    if (initial.size === 0) host.capacity.heap.expect(shardId, replicaId);
    await host.startApp(initial, initial.size === 0, app, config);
  }

  /**
   * Recovers a shard from a lost quorum by making the local replica its only voter. The replica is restarted even if
   * the change fails, because a stopped replica does not help the shard.
   */
  async #goOnAlone(shardId: ShardId, action: Extract<HostAction, { readonly kind: "goOnAlone" }>): Promise<void> {
    const { host, apps, identity } = this.#options;
    const { replicaId, lineage, logEnd } = action;
    if (this.#holds(shardId, replicaId)) await host.stopReplica(shardId, replicaId);
    try {
      await host.makeSoleMember(shardId, replicaId, { lineage, logEnd, target: identity.hostId });
    } finally {
      if (host.hasNodeInfo(shardId, replicaId)) await host.restartReplica(shardId, replicaId, apps);
    }
  }

  /**
   * Imports an exported snapshot to create a replica that is its shard's only voter, and starts that replica. The
   * imported replica is stored durably before it starts. So if the restore is interrupted after the import, a repeated
   * request finds the replica and resumes from there.
   */
  async #restore(shardId: ShardId, action: Extract<HostAction, { readonly kind: "restore" }>): Promise<void> {
    const { host, apps, identity } = this.#options;
    const { replicaId, lineage } = action;
    const isUploaded = action.from === uploadPlaceholderPath(shardId);
    const from = isUploaded ? host.uploads.directoryOf(shardId) : action.from;
    if (this.#runs(shardId, replicaId)) return;
    if (!host.hasNodeInfo(shardId, replicaId)) {
      const { shardId: exported } = await host.importReplica({
        ...{ from, replicaId, lineage, dryRun: true },
        members: new Map([[replicaId, identity.hostId]]),
      });
      if (exported !== shardId)
        throw new OpError("DL_ERR_INVALID_ARGUMENT", `${from} is an export of shard ${exported}`);
      await host.importReplica({ from, replicaId, lineage, members: new Map([[replicaId, identity.hostId]]) });
    }
    if (isUploaded) await host.uploads.remove(shardId);
    host.capacity.heap.expect(shardId, replicaId);
    await host.restartReplica(shardId, replicaId, apps);
  }

  async #joinWitness(
    shardId: ShardId,
    { replicaId, settings }: { readonly replicaId: ReplicaId; readonly settings: ReplicaSettings },
  ): Promise<void> {
    const { host, apps } = this.#options;
    if (this.#runs(shardId, replicaId)) return;
    if (host.hasNodeInfo(shardId, replicaId)) return host.restartReplica(shardId, replicaId, apps);
    const config: ReplicaConfig = { shardId, replicaId, ...settings, isWitness: true, managed: true, assumeNew: true };
    await host.startReplica(new Map(), true, undefined, config);
  }

  #runs(shardId: ShardId, replicaId: ReplicaId): boolean {
    return this.#infoOf(shardId, replicaId)?.fault === "";
  }

  #holds(shardId: ShardId, replicaId: ReplicaId): boolean {
    return this.#infoOf(shardId, replicaId) !== undefined;
  }

  #infoOf(shardId: ShardId, replicaId: ReplicaId): ClusterInfo | undefined {
    try {
      const info = this.#options.host.getShardInfo(shardId, { skipStateHash: true });
      return info.replicaId === replicaId ? info : undefined;
    } catch (error) {
      if (hasErrorCode(error, "DL_ERR_SHARD_NOT_FOUND")) return undefined;
      throw error;
    }
  }
}

function readFence(text: string): FencingToken | undefined {
  const { lineage, term } = parseFields(text);
  return isSafeUint(lineage) && isSafeUint(term) ? { lineage, term } : undefined;
}
