/**
 * `drumline master`: runs a master. Which member of shard 0 it is depends on its directory and on the masters that are
 * running (identify.ts). The admin API uses the Raft port + 1. Health checks and metrics use the Raft port + 2. Without
 * NATS the master still runs, and logs the absence of NATS once.
 */

import { existsSync } from "node:fs";
import { type AdminService, PlannerModulePoller, startAdminService } from "../../../master/api/index.js";
import { createDashboardHandler, type MasterDashboardAddress } from "../../../master/dashboard/index.js";
import { deriveDetectorTiming } from "../../../master/detect/index.js";
import {
  checkSchedules,
  Master,
  type MasterOptions,
  ScheduledJobRunner,
  type ScheduledJobRunnerOptions,
} from "../../../master/loop/index.js";
import {
  decideMasterStart,
  type MasterMember,
  type ReportedMasterMembership,
  SPARE_MASTER_POLL_MS,
} from "../../../master/members/index.js";
import { readIdentity } from "../../../nodehost/index.js";
import { Access } from "../../../shared/access/index.js";
import type { BusStatus } from "../../../shared/bus/port.js";
import { advertisedAddressesOf, listenAddressesOf, type MasterConfig } from "../../../shared/config/index.js";
import type { Env } from "../../../shared/env/env.js";
import { sleep } from "../../../shared/env/real-env.js";
import { createRealFiles } from "../../../shared/files/real-files.js";
import { invalidConfig } from "../../../shared/input/arguments.js";
import { withPortOf, withPortOffset } from "../../../shared/input/host-port.js";
import { type ProcessHttpOptions, startProcessHttp } from "../../server/http-server.js";
import { type MetricsScrapeState, updateMasterMetrics } from "../../server/master-metrics.js";
import { isDashboardLocal, type TlsAndTokenOptions, tlsAndTokenOptionsOf } from "../../server/settings.js";
import type { Output } from "../common/output.js";
import { loadSettings, type SettingFlags } from "../common/settings.js";
import { programVersion } from "../common/version.js";
import { fetchShardZeroMembership } from "./find-shard-zero.js";
import { createProcessLogger } from "./logger.js";
import { withReachableListenHost } from "./own-name.js";
import { PlannerProcess } from "./planner-process.js";
import { checkPortsProtected } from "./port-check.js";
import { ProcessLifecycle } from "./process-lifecycle.js";
import { connectBus, createProcessEnv, listenAddressOptionOf } from "./process-setup.js";

export async function runMaster(output: Output, flags: SettingFlags, configPath: string | undefined): Promise<never> {
  const { assumeNew, ...settings } = flags;
  const { values: given, warnings } = loadSettings("master", settings, configPath);
  const logger = createProcessLogger(output, given.logLevel);
  for (const text of warnings) logger.warn({}, text);
  const values = await withReachableListenHost(given, logger);
  checkSchedules(values);
  const members = initialMasterMembersOf(values);
  const raftAddress = ownAddress(values, members);
  await checkPortsProtected(values, raftAddress);
  const spares = values.spareMasters ?? [];
  const all = [...members.map((m) => m.raftAddress), ...spares].filter((address) => address !== raftAddress);
  const mutualTls = tlsAndTokenOptionsOf(values)?.mutualTls;
  const ask = (spareAddress = "") =>
    fetchShardZeroMembership(
      all.map((address) => withPortOffset(address, 1)),
      values.deploymentId,
      new Access({ tls: mutualTls }),
      { spareAddress },
    );
  // `decideMasterStart` is called below only as a check: it throws if an empty directory must not become a master. It
  // runs before anything is created, so such a directory stays empty.
  const identity = await readIdentity(createRealFiles(), values.data);
  const isSpare = identity === undefined && spares.includes(raftAddress);
  const known = isSpare ? await untilNeeded(output, raftAddress, () => ask(raftAddress)) : await ask();
  if (identity === undefined) decideMasterStart({ raftAddress, dataDir: values.data, initial: members }, [], known);
  const lifecycle = new ProcessLifecycle(output.json, logger);
  const context = {
    output,
    values,
    lifecycle,
    members,
    raftAddress,
    known: async () => known,
    assumeNew: assumeNew === true,
  };
  return await lifecycle.run(values.shutdownTimeout, async () => void (await openMaster(context)));
}

/** Makes a spare master wait until the leading master has added it to replace a lost master. */
async function untilNeeded(
  output: Output,
  raftAddress: string,
  ask: () => Promise<ReportedMasterMembership | undefined>,
): Promise<ReportedMasterMembership> {
  output.note(`spare master at ${raftAddress}: waits until a master is lost`);
  for (;;) {
    const known = await ask();
    if (known?.members.some((member) => member.raftAddress === raftAddress)) return known;
    await sleep(SPARE_MASTER_POLL_MS);
  }
}

/** The arguments of `openMaster`. */
export interface OpenMasterOptions {
  readonly output: Output;
  readonly values: MasterConfig;
  readonly lifecycle: ProcessLifecycle;
  /** The masters listed in the configuration. */
  readonly members: readonly MasterMember[];
  readonly raftAddress: string;
  /**
   * Resolves to what the running masters report about shard 0, or to undefined if there is no usable answer. `present`
   * lists the replicas of shard 0, by id, that have data in this master's directory.
   *
   * If that directory is empty, nothing is written to it until the promise resolves.
   */
  readonly known: (present: readonly number[]) => Promise<ReportedMasterMembership | undefined>;
  readonly assumeNew: boolean;
  /**
   * Set by `drumline serve` on several machines, where the first master starts alone and the others are added later.
   * `initial` has the members of a new shard 0, and `whyStarting` says why this master is still waiting.
   */
  readonly joining?: { readonly initial: readonly MasterMember[]; readonly whyStarting: () => string };
  readonly move?: MasterOptions["move"];
}

/** Opens a master with its ports, and prints its ready line. `lifecycle` closes the master and the ports. */
export async function openMaster(context: OpenMasterOptions): Promise<Master> {
  const { output, values, lifecycle, members, raftAddress, known, assumeNew, joining } = context;
  const { deploymentId, data, rttMs, downAfter } = values;
  const { env, registry } = createProcessEnv(output, values);
  const addresses = advertisedAddressesOf(values);
  const listen = { ...listenAddressesOf(values), ...listenAddressOptionOf(values, raftAddress) };
  const late: { master?: Master; api?: AdminService; readiness?: { readonly why: string } } = {};
  const scrapes: MetricsScrapeState = {};
  const bus = connectBus(values, env, `master-${raftAddress}`);
  // Always close the bus, because its connection would keep the process alive after a failed start.
  lifecycle.defer(() => bus.close());
  const { mutualTls, tokenFile }: Partial<TlsAndTokenOptions> = tlsAndTokenOptionsOf(values) ?? {};
  // The HTTP server starts before the master and closes after it, so that the process reports "alive" while the master
  // recovers and "not ready" while the master stops.
  const http: string = await startProcessHttp(lifecycle, {
    address: listen.httpAddress,
    registry,
    notReady: () => whyNotReceiving(bus.status()) || (late.readiness?.why ?? ""),
    whyStarting: () => joining?.whyStarting() ?? "",
    onScrape: () => late.master !== undefined && updateMasterMetrics(late.master, env.metrics, scrapes),
    ...dashboardOf(context, env, late, () => http),
  });
  if ((await readIdentity(createRealFiles(), data)) === undefined) await known([]);
  const master = await Master.open({
    env,
    bus,
    deploymentId,
    raftAddress,
    members: joining?.initial ?? members,
    wanted: members.length,
    known,
    assumeNew,
    move: context.move,
    spares: values.spareMasters,
    dataDir: data,
    backupDir: values.backupDir,
    timing: deriveDetectorTiming(downAfter),
    ...{ removeDownMs: values.removeDownAfter, rttMs, dataCheckIntervalMs: values.dataCheckInterval },
    logger: env.logger,
    onFatal: lifecycle.fatal,
    ...(listen.listenAddress === undefined ? {} : { listenAddress: listen.listenAddress }),
    mutualTls,
    controlSignatures: values.controlSignatures,
  });
  late.master = master;
  late.readiness = master.store.host.watchReadiness();
  lifecycle.defer(() => master.close());
  const { electionTicks, heartbeatTicks, snapshotEntries, compactionOverhead } = values;
  const settings = { electionTicks, heartbeatTicks, snapshotEntries, compactionOverhead };
  const address = listen.apiAddress ?? withPortOffset(listen.listenAddress ?? raftAddress, 1);
  const api = await startAdminService({
    backupDir: values.backupDir,
    env,
    master,
    address,
    version: programVersion(),
    settings,
    nats: values.nats,
    insecure: values.insecure,
    security: mutualTls && { mutualTls, tokenFile },
  });
  late.api = api;
  lifecycle.defer(() => api.close());
  const schedules = new ScheduledJobRunner(env, master, schedulesOf(values));
  lifecycle.defer(() => schedules.close());
  startPlanner(lifecycle, master, values.planner);
  lifecycle.becomeReady();
  const apiAddress = withPortOf(addresses.apiAddress ?? raftAddress, api.address);
  const httpAddress = addresses.httpAddress === undefined ? "" : withPortOf(addresses.httpAddress, http);
  tellReady(output, master, { raftAddress, apiAddress, httpAddress });
  return master;
}

/** Returns the options with which the HTTP server shows the dashboard. `httpAddress` returns the bound address. */
function dashboardOf(
  { values, members, raftAddress }: OpenMasterOptions,
  env: Env,
  late: { readonly master?: Master; readonly api?: AdminService },
  httpAddress: () => string,
): Pick<ProcessHttpOptions, "names" | "pages" | "arePagesLocal" | "logger"> {
  const arePagesLocal = isDashboardLocal(values);
  const pages = createDashboardHandler({
    env,
    ask: async (question) => await late.api?.look(question),
    // A browser cannot switch to another master's dashboard if that one answers only on its own machine.
    masters: () => (arePagesLocal ? [] : masterPages(late.master?.members() ?? members, raftAddress, httpAddress())),
  });
  const names = [raftAddress, ...members.map((member) => member.raftAddress)];
  return { names, pages, arePagesLocal, logger: env.logger };
}

/** Returns why the master cannot receive messages from NATS, or "" if it can. */
function whyNotReceiving({ connected, lostSubscription }: BusStatus): string {
  if (lostSubscription !== undefined)
    return `not receiving messages: NATS refuses the subscription to ${lostSubscription}`;
  return connected ? "" : "not connected to NATS";
}

function tellReady(output: Output, master: Master, bound: Record<`${"raft" | "api" | "http"}Address`, string>): void {
  const { raftAddress, apiAddress, httpAddress } = bound;
  const { replicaId } = master;
  const { deploymentId } = master.options;
  if (output.json) {
    output.object({ event: "ready", kind: "master", ...bound, replicaId, deploymentId, pid: process.pid });
    return;
  }
  const listens = [`raft ${raftAddress}`, `api ${apiAddress}`, httpAddress && `http ${httpAddress}`];
  output.line(`master ${replicaId} of deployment ${deploymentId} ready: ${listens.filter(Boolean).join(", ")}`);
}

/**
 * Starts polling the planner module, the operator's own code that chooses the hosts for shards. A missing module is
 * only a warning, because the deployment needs this master for its quorum and for repairs.
 */
function startPlanner(lifecycle: ProcessLifecycle, master: Master, path: string | undefined): void {
  if (path !== undefined && !existsSync(path)) {
    master.options.env.logger.warn({ planner: path }, "the planner module does not exist: copy it to this master");
  }
  const rounds = new PlannerModulePoller(master, path === undefined ? undefined : new PlannerProcess(path));
  lifecycle.defer(async () => rounds.close());
}

/**
 * Returns the dashboard URLs of all masters. Masters do not know each other's HTTP ports, so this function assumes that
 * the offset between the Raft port and the HTTP port is the same on every master.
 */
function masterPages(all: readonly MasterMember[], raftAddress: string, httpAddress: string): MasterDashboardAddress[] {
  const portOf = (address: string): number => Number(address.slice(address.lastIndexOf(":") + 1));
  const offset = portOf(httpAddress) - portOf(raftAddress);
  return all.map((master) => ({
    raftAddress: master.raftAddress,
    origin: `http://${withPortOffset(master.raftAddress, offset)}`,
  }));
}

function schedulesOf(values: MasterConfig): ScheduledJobRunnerOptions {
  const { backupDir, backupSchedule, backupKeep, balanceWindow, balanceWindowLength, scrubSchedule } = values;
  const backup = { expression: backupSchedule, keep: backupKeep, mastersOnly: false };
  return {
    backup: backupDir === undefined ? undefined : { ...backup, directory: backupDir },
    balance: balanceWindow === undefined ? undefined : { expression: balanceWindow, lengthMs: balanceWindowLength },
    scrub: scrubSchedule,
  };
}

/**
 * Returns the initial masters from the setting `masters`. The API port of a master is its Raft port + 1. The replica id
 * of an initial master is its position in the list.
 */
export function initialMasterMembersOf(values: MasterConfig): MasterMember[] {
  if (values.masters === undefined) {
    throw invalidConfig("masters is missing; `drumline init` writes it");
  }
  return values.masters.map((raftAddress, at) => {
    return { replicaId: at + 1, raftAddress, apiAddress: withPortOffset(raftAddress, 1) };
  });
}

/**
 * Returns this master's Raft address as it is written in the setting `masters`. That list and --host may use different
 * names for this machine. In that case the entry with this master's port is chosen, if there is exactly one.
 */
function ownAddress(values: MasterConfig, members: readonly MasterMember[]): string {
  const { raftAddress } = advertisedAddressesOf(values);
  if (values.spareMasters?.includes(raftAddress)) return raftAddress;
  if (members.some((member) => member.raftAddress === raftAddress)) return raftAddress;
  const port = (address: string): string => address.slice(address.lastIndexOf(":"));
  const [only, ...more] = members.filter((member) => port(member.raftAddress) === port(raftAddress));
  return only !== undefined && more.length === 0 ? only.raftAddress : raftAddress;
}
