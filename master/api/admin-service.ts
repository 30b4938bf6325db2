/**
 * The gRPC admin service of a master (proto/master.proto). Every master accepts all calls. A master that does not lead
 * forwards the calls that only the leader can answer. This file only connects each call to its implementation.
 */
import { Metadata, Server } from "@grpc/grpc-js";
import { bindServer, closeServer } from "../../nodehost/index.js";
import {
  Access,
  CallLimits,
  demandRole,
  Guard,
  INSECURE_NOTICE,
  refuseOtherDeployments,
} from "../../shared/access/index.js";
import type { MutualTls } from "../../shared/access/tls/index.js";
import { natsUrlWithoutCredentials } from "../../shared/bus/index.js";
import { toRestoreCopyRequest } from "../../shared/client/masters/backup-calls.js";
import type { Env } from "../../shared/env/env.js";
import { errorText, OpError } from "../../shared/errors.js";
import type { ReplicaSettings } from "../../shared/types/host-request.js";
import {
  createGrpcHandlers,
  GRPC_MESSAGE_SIZE_OPTIONS,
  type GrpcHandlers,
  MASTER_SERVICE,
  messages,
  type Received,
  toPlain,
} from "../../shared/wire/index.js";
import type { Master } from "../loop/index.js";
import { buildEventListReply } from "../views/event-views.js";
import { assessDeployment } from "../views/health.js";
import type { LeadingMasterState } from "../views/leader-state.js";
import { buildPlanReply } from "../views/plan-view.js";
import { backupAndCertificateStatus } from "../views/protection.js";
import { buildShardListReply, toDetailedShardMessage } from "../views/shard-views.js";
import { buildMasterStatusReply } from "../views/status-reply.js";
import { buildHostListReply, buildOperationListReply } from "../views/views.js";
import { AdminForwarder, withAuthenticatedAuthor } from "./admin-forwarder.js";
import { checkForcedRemovalRole, REQUIRED_ROLE_BY_ADMIN_CALL } from "./admin-permissions.js";
import { adoptShard } from "./adopt-shard.js";
import {
  createLocalMasterHandlers,
  downloadBackup,
  getBackupProgress,
  handleBackupRequest,
  type RestoreParts,
  restoreStoredBackup,
} from "./backup-calls.js";
import { listBackups, readBackupChunk } from "./backup-files.js";
import { confirmDeployment } from "./confirm-deployment.js";
import { createShards } from "./create-shards.js";
import type { DashboardContext } from "./dashboard/dashboard-overview.js";
import { answerDashboardQuery } from "./dashboard/dashboard-queries.js";
import { type AdminContext, acknowledgeLoss, setHostState } from "./host-admin.js";
import { changeKeyspace, createKeyspace, deleteKeyspace, listKeyspaces } from "./keyspaces.js";
import { setLimits } from "./limits.js";
import { changeMasters } from "./master-admin.js";
import { recoverShards } from "./recover-shards.js";
import { checkMasterRecoveryConfirmed, confirmRecovery } from "./recovery.js";
import { restoreAsNewKeyspaceOrShard, resumeRestoredKeyspace } from "./restore-keyspace.js";
import { restoreShards } from "./restore-shards.js";
import {
  cancelOperation,
  deleteShard,
  handleScrubRequest,
  holdShard,
  moveLeader,
  moveReplica,
  pauseOrResumeScheduler,
  releaseQuarantine,
  updateShard,
} from "./shard-admin.js";
import { setShardDefaults } from "./shard-defaults.js";
import { splitShard } from "./split-shard.js";

/** Timeout of dashboard queries that are forwarded to the leader. */
const QUERY_TIMEOUT_MS = 5_000;

export interface AdminServiceOptions {
  readonly env: Env;
  readonly master: Master;
  /** `host:port`; port 0 = any free port. */
  readonly address: string;
  /** Version of this program. */
  readonly version: string;
  /** Default settings for the replicas of new shards. */
  readonly settings: ReplicaSettings;
  /** The NATS servers of this master. The status reply lists them without their credentials. */
  readonly nats?: readonly string[];
  /** The default backup directory. A call that makes or lists backups uses it if the call names no directory. */
  readonly backupDir?: string | undefined;
  /** Certificates and roles. Default: everyone who can reach the port has all permissions. */
  readonly security?: AdminServiceAuthOptions | undefined;
  /** The setting `insecure`, which the status reply shows. The caller checks whether `address` may be bound. */
  readonly insecure?: boolean | undefined;
}

/** The TLS certificates and the token file with which a master's admin service authenticates callers. */
export interface AdminServiceAuthOptions {
  readonly mutualTls: MutualTls;
  readonly tokenFile?: string | undefined;
}

/** A running gRPC admin service of a master. */
export interface AdminService {
  /** The address that is actually bound. */
  readonly address: string;
  /** Resolves to the leading master's JSON answer to a dashboard query. Rejects with the errors of the gRPC call. */
  look(question: string): Promise<string>;
  close(): Promise<void>;
}

/** Starts the service. Rejects with DL_ERR_ADDRESS_IN_USE or DL_ERR_INVALID_ADDRESS. */
export async function startAdminService(options: AdminServiceOptions): Promise<AdminService> {
  const { env, master, security } = options;
  const guard = security === undefined ? undefined : new Guard({ ...security, env });
  const limits = new CallLimits(env);
  const guarded = guard?.serverOptions(MASTER_SERVICE, REQUIRED_ROLE_BY_ADMIN_CALL);
  const interceptors = [...(guarded?.interceptors ?? []), refuseOtherDeployments(() => master.ancestry.deployment)];
  const server = new Server({ ...GRPC_MESSAGE_SIZE_OPTIONS, ...limits.serverOptions({ ...guarded, interceptors }) });
  const forwarder = new AdminForwarder(master, new Access({ tls: security?.mutualTls }));
  const onBug = (method: string, error: unknown): void =>
    env.logger.error(
      { method, error: errorText(error) },
      "a call failed with an internal error; please report this bug",
    );
  server.addService(MASTER_SERVICE, createGrpcHandlers(MASTER_SERVICE, handlers(options, forwarder), onBug, limits));
  const address = await bindServer(server, options.address, guard);
  limits.limitConnections(server);
  const notice = options.insecure === true && guard === undefined ? INSECURE_NOTICE : undefined;
  const removePort = master.certificates.addPort(() => notice ?? guard?.tokenRefusal);
  const close = async (): Promise<void> => {
    removePort();
    forwarder.close();
    guard?.close();
    await closeServer(server);
  };
  const queryDashboard = async (question: string): Promise<string> => {
    const own = leadingOf(master);
    if (own !== undefined) return await answerDashboardQuery(dashboardContextOf(master, own), question);
    const context = { signal: AbortSignal.timeout(QUERY_TIMEOUT_MS), metadata: new Metadata() };
    return (await forwarder.forward(MASTER_SERVICE.look, { question }, context)).json;
  };
  return { address, look: queryDashboard, close };
}

function handlers(options: AdminServiceOptions, forwarder: AdminForwarder): GrpcHandlers<typeof MASTER_SERVICE> {
  const { master, version, settings, env } = options;
  const leading = (): LeadingMasterState | undefined => leadingOf(master);
  // The status lists the NATS servers of this master, even if the call is forwarded to the leader. The leader's list
  // may contain a loopback address, which is valid only on the leader's machine.
  const natsServers = (options.nats ?? []).flatMap((server) => natsUrlWithoutCredentials(server) ?? []);
  return {
    // `status` is the only call that must succeed without a leader, so that it can report that there is no leader.
    async status(request, context) {
      master.spares.onAsked(request.spareAddress);
      if (request.emptyAddress !== "") {
        demandRole(context.metadata, "admin", "asking for the replacement of a master");
        master.emptyMasters.onAsked(request.emptyAddress);
      }
      const own = leading();
      if (own === undefined && !forwarder.isForwarded(context)) {
        try {
          return { ...(await forwarder.forward(MASTER_SERVICE.status, request, context)), natsServers };
        } catch (error) {
          return {
            ...buildMasterStatusReply(master, version, {
              leading: undefined,
              health: undefined,
              why: errorText(error),
            }),
            natsServers,
          };
        }
      }
      const health = own && (await master.slicer.run(assessDeployment(own, masterFactsOf(master, own)), "urgent"));
      const replacement =
        master.emptyMasters.waiting() || master.requestedReplacement.waiting() || master.spares.waiting();
      const spares = { spares: master.spares.list(), replacement };
      return { ...buildMasterStatusReply(master, version, { leading: own, health, why: "" }), natsServers, ...spares };
    },
    listHosts: forwarder.atLeader(MASTER_SERVICE.listHosts, leading, (_request, { view }) => buildHostListReply(view)),
    listShards: forwarder.atLeader(MASTER_SERVICE.listShards, leading, (request, own) =>
      buildShardListReply(own, request),
    ),
    listKeyspaces: forwarder.atLeader(MASTER_SERVICE.listKeyspaces, leading, (r, own) => listKeyspaces(own, r)),
    getShard: forwarder.atLeader(MASTER_SERVICE.getShard, leading, ({ shardId }, { view, plan }) => {
      return toDetailedShardMessage(view, plan, shardId);
    }),
    listOperations: forwarder.atLeader(MASTER_SERVICE.listOperations, leading, (request, { view, plan }) => {
      return buildOperationListReply(view, plan, request);
    }),
    listEvents: forwarder.atLeader(MASTER_SERVICE.listEvents, leading, (request, { view }) =>
      buildEventListReply(view, request),
    ),
    createShard: forwarder.atLeader(MASTER_SERVICE.createShard, leading, (request, { view }, { signal }) => {
      checkMasterRecoveryConfirmed(view);
      return createShards({ env, master, settings, signal }, request);
    }),
    getPlan: forwarder.atLeader(MASTER_SERVICE.getPlan, leading, (request, own) => buildPlanReply(own, request)),
    look: forwarder.atLeader(MASTER_SERVICE.look, leading, async ({ question }, own) => {
      return { json: await answerDashboardQuery(dashboardContextOf(master, own), question) };
    }),
    confirmDeployment: forwarder.atLeader(MASTER_SERVICE.confirmDeployment, leading, (request, { view }) =>
      confirmDeployment({ env, master, view }, request),
    ),
    ...mutatingHandlers(options, forwarder, leading),
    ...backupCalls(options, forwarder, leading),
    ...createLocalMasterHandlers(master, options.backupDir),
  };
}

type MutatingCalls =
  | "cancelOperation"
  | "holdShard"
  | "moveReplica"
  | "moveLeader"
  | "splitShard"
  | "recoverShards"
  | "restoreShards"
  | "adoptShard"
  | "updateShard"
  | "deleteShard"
  | "setHostState"
  | "acknowledgeLoss"
  | "setScheduler"
  | "setLimits"
  | "setShardDefaults"
  | "changeMasters"
  | "confirmRecovery"
  | "scrub"
  | "releaseQuarantine"
  | "createKeyspace"
  | "changeKeyspace"
  | "deleteKeyspace";

/** Returns the handlers of the calls that change something. */
function mutatingHandlers(
  { env, master, settings }: AdminServiceOptions,
  forwarder: AdminForwarder,
  leading: () => LeadingMasterState | undefined,
): Pick<GrpcHandlers<typeof MASTER_SERVICE>, MutatingCalls> {
  const at = ({ view }: LeadingMasterState): AdminContext => ({ env, master, view });
  const sure = (own: LeadingMasterState): AdminContext => {
    checkMasterRecoveryConfirmed(own.view);
    return at(own);
  };
  const setAtLeader = forwarder.atLeader(MASTER_SERVICE.setHostState, leading, (r, own) => setHostState(at(own), r));
  return {
    cancelOperation: forwarder.atLeader(MASTER_SERVICE.cancelOperation, leading, (r, own) =>
      cancelOperation(at(own), r),
    ),
    adoptShard: forwarder.atLeader(MASTER_SERVICE.adoptShard, leading, (r, own) => adoptShard(sure(own), settings, r)),
    recoverShards: forwarder.atLeader(MASTER_SERVICE.recoverShards, leading, (r, own) =>
      recoverShards(at(own), own.plan, r),
    ),
    restoreShards: forwarder.atLeader(MASTER_SERVICE.restoreShards, leading, (r, own) =>
      restoreShards(sure(own), own.plan, r),
    ),
    holdShard: forwarder.atLeader(MASTER_SERVICE.holdShard, leading, (r, own) => holdShard(at(own), r)),
    moveReplica: forwarder.atLeader(MASTER_SERVICE.moveReplica, leading, (r, own) => moveReplica(sure(own), r)),
    moveLeader: forwarder.atLeader(MASTER_SERVICE.moveLeader, leading, (r, own) => moveLeader(sure(own), r)),
    splitShard: forwarder.atLeader(MASTER_SERVICE.splitShard, leading, (r, own) => splitShard(sure(own), r)),
    updateShard: forwarder.atLeader(MASTER_SERVICE.updateShard, leading, (r, own) => updateShard(sure(own), own, r)),
    deleteShard: forwarder.atLeader(MASTER_SERVICE.deleteShard, leading, (r, own) => deleteShard(sure(own), r)),
    setHostState: async (request, context) => {
      checkForcedRemovalRole(request, context);
      return await setAtLeader(request, context);
    },
    acknowledgeLoss: forwarder.atLeader(MASTER_SERVICE.acknowledgeLoss, leading, (r, own) =>
      acknowledgeLoss(at(own), r),
    ),
    setLimits: forwarder.atLeader(MASTER_SERVICE.setLimits, leading, (r, own) => setLimits(at(own), r)),
    setShardDefaults: forwarder.atLeader(MASTER_SERVICE.setShardDefaults, leading, (r, own) =>
      setShardDefaults(at(own), settings, r),
    ),
    setScheduler: forwarder.atLeader(MASTER_SERVICE.setScheduler, leading, (r, own) =>
      pauseOrResumeScheduler(at(own), r),
    ),
    changeMasters: forwarder.atLeader(MASTER_SERVICE.changeMasters, leading, (r, own) => changeMasters(at(own), r)),
    scrub: forwarder.atLeader(MASTER_SERVICE.scrub, leading, (r, own) => handleScrubRequest(at(own), r)),
    releaseQuarantine: forwarder.atLeader(MASTER_SERVICE.releaseQuarantine, leading, (r, own) =>
      releaseQuarantine(at(own), r),
    ),
    createKeyspace: forwarder.atLeader(MASTER_SERVICE.createKeyspace, leading, (r, own) =>
      createKeyspace(sure(own), own, settings, r),
    ),
    changeKeyspace: forwarder.atLeader(MASTER_SERVICE.changeKeyspace, leading, (r, own) =>
      changeKeyspace(sure(own), own, r),
    ),
    deleteKeyspace: forwarder.atLeader(MASTER_SERVICE.deleteKeyspace, leading, (r, own) =>
      deleteKeyspace(sure(own), own, r),
    ),
    confirmRecovery: forwarder.atLeader(MASTER_SERVICE.confirmRecovery, leading, (r, own) =>
      confirmRecovery(at(own), settings, r),
    ),
  };
}

type BackupCalls =
  `${"run" | "get" | "download" | "read" | "restore"}Backup` | "listBackups" | "restoreCopy" | "resumeCopy";

function backupCalls(
  { env, master, settings, backupDir }: AdminServiceOptions,
  forwarder: AdminForwarder,
  leading: () => LeadingMasterState | undefined,
): Pick<GrpcHandlers<typeof MASTER_SERVICE>, BackupCalls> {
  const at = ({ view }: LeadingMasterState): AdminContext => ({ env, master, view });
  const service = MASTER_SERVICE;
  const restoreCopyAt = (r: Received.RestoreCopyRequest, own: LeadingMasterState) => {
    checkMasterRecoveryConfirmed(own.view);
    return restoreAsNewKeyspaceOrShard(at(own), own, settings, r);
  };
  return {
    runBackup: forwarder.atLeader(service.runBackup, leading, (r, own) => handleBackupRequest(at(own), backupDir, r)),
    getBackup: forwarder.atLeader(service.getBackup, leading, (r, own) => getBackupProgress(at(own), r)),
    listBackups: forwarder.atLeader(service.listBackups, leading, (r) => listBackups(master, backupDir, r.directory)),
    readBackup: forwarder.atLeader(service.readBackup, leading, (r) => readBackupChunk(master, r)),
    downloadBackup(request, context) {
      const own = leading();
      if (own === undefined) return forwarder.forwardStream(service.downloadBackup, request, context);
      return downloadBackup(at(own), request, context.signal);
    },
    restoreBackup(request, context) {
      const own = leading();
      if (own === undefined) return forwarder.forwardStream(service.restoreBackup, request, context);
      const { by } = withAuthenticatedAuthor(request, context);
      // The request and the reply take the form that they have on the wire, as in a restore by the command.
      const { requestSerialize, requestDeserialize } = service.restoreCopy;
      const restoreCopy: RestoreParts["restoreCopy"] = async (restore, options) => {
        const now = leading();
        if (now === undefined) throw new OpError("DL_ERR_NOT_LEADER", `master ${master.replicaId} no longer leads`);
        const sent = requestSerialize(toRestoreCopyRequest(restore, { ...options, by }));
        const reply = await restoreCopyAt(requestDeserialize(sent), now);
        return toPlain.RestoreCopyReply(messages.RestoreCopyReply.fromObject(reply));
      };
      return restoreStoredBackup(at(own), { backupDir, restoreCopy }, request);
    },
    restoreCopy: forwarder.atLeader(service.restoreCopy, leading, restoreCopyAt),
    resumeCopy: forwarder.atLeader(service.resumeCopy, leading, (r, own) => resumeRestoredKeyspace(at(own), r)),
  };
}

/**
 * Returns the leader's view of the deployment and its latest plan. Returns undefined until this master has taken over
 * the leadership and made its first plan, because answers before that would be wrong.
 */
function leadingOf(master: Master): LeadingMasterState | undefined {
  const view = master.loop.view();
  const plan = master.loop.lastPlan;
  return view === undefined || plan === undefined ? undefined : { view, plan };
}

function dashboardContextOf(master: Master, leading: LeadingMasterState): DashboardContext {
  const { deploymentId, timing } = master.options;
  const about = { deploymentId, masterId: master.replicaId, masters: master.members(), downAfterMs: timing.downMs };
  return {
    ...leading,
    slicer: master.slicer,
    about,
    masterFacts: () => masterFactsOf(master, leading),
  };
}

function masterFactsOf(master: Master, { view }: LeadingMasterState) {
  const { backup, certificates } = backupAndCertificateStatus(master, view);
  return { masters: master.members(), rttMs: master.options.rttMs, backup, certificates };
}
