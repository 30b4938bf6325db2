/**
 * `drumline serve` on one machine of a cluster: supervises its hosts and, if the machine is in the list of masters, its
 * master and NATS server. Each runs in its own process. So the master is not affected when a host hangs or crashes
 * because of a command of an object or of another state machine. No child outlives this process.
 */
import { existsSync } from "node:fs";
import { MasterClient } from "../../../../shared/client/index.js";
import type { LoadedConfig } from "../../../../shared/config/index.js";
import type { Logger } from "../../../../shared/env/env.js";
import { warnIfHeapsExceedMemory } from "../../../../shared/env/heap.js";
import { createRealEnv } from "../../../../shared/env/real-env.js";
import { withPortOffset } from "../../../../shared/input/host-port.js";
import { InstanceSupervisor, type StartChild, startChild } from "../../../../shared/instances/index.js";
import type { ObjectStorage } from "../../../../shared/types/storage.js";
import type { ChangeLogSizeSetting } from "../../../server/change-log.js";
import { lockServeDirectory, masterAndHostDirectoriesOf } from "../../../server/directory.js";
import { formatMainAppArgument } from "../../../server/names.js";
import { tlsAndTokenOptionsOf } from "../../../server/settings.js";
import type { Output } from "../../common/output.js";
import { createProcessLogger } from "../../process/logger.js";
import { withReachableListenHost } from "../../process/own-name.js";
import { checkPortsProtected } from "../../process/port-check.js";
import { ProcessLifecycle } from "../../process/process-lifecycle.js";
import { EXIT_GRACE_MS, HOST_INSTANCE_SCRIPT_URL, type HostInstanceStartMessage } from "../../process/run-instances.js";
import { resolveHostInstanceCount } from "../../process/run-nodehost.js";
import { applyChangeLogSizeFlag } from "./change-log.js";
import { carryOutGrowth } from "./growth.js";
import { readPendingClusterGrowth } from "./growth-file.js";
import { claimMachineDataDirectory, waitUntilDirectoriesUnlocked } from "./machine-directory.js";
import { deriveMachineSettings, type MachineSettings } from "./machine-settings.js";
import type { MasterProcessOptions } from "./master-program.js";
import { checkNatsServerInstalled, prepareNatsServer } from "./nats-server.js";
import { formatFaultTolerance } from "./progress.js";

const MASTER_PROGRAM = new URL("./master-program.js", import.meta.url);

/** The module and the checked settings of `drumline serve`, on one machine or on several. */
export interface ServeArguments {
  readonly output: Output;
  /** Path of the module of objects. */
  readonly module: string | undefined;
  readonly shards: number | "auto" | undefined;
  readonly storage: ObjectStorage | undefined;
  readonly changeLog: ChangeLogSizeSetting | undefined;
  readonly config: LoadedConfig<"serve">;
}

interface Machine extends ServeArguments {
  readonly settings: MachineSettings;
  readonly lifecycle: ProcessLifecycle;
  readonly logger: Logger;
  /** Time for one child to stop. */
  readonly stopMs: number;
}

interface Children {
  readonly name: string;
  readonly count: number;
  readonly data: unknown;
  readonly startChild: StartChild;
}

/** Runs `drumline serve` as one machine of a cluster, until the process is told to stop, and then exits. */
export async function runCluster(serving: ServeArguments): Promise<never> {
  const { output, config: given } = serving;
  const { data, logLevel, shutdownTimeout } = given.values;
  const logger = createProcessLogger(output, logLevel);
  for (const text of given.warnings) logger.warn({}, text);
  const config = { ...given, values: await withReachableListenHost(given.values, logger) };
  const settings = deriveMachineSettings(config);
  // The NATS server listens on the same interface as the master beside it.
  if (settings.master !== undefined) await checkPortsProtected(settings.master.values);
  await checkPortsProtected(settings.host);
  const lifecycle = new ProcessLifecycle(output.json, logger);
  const machine = { ...serving, config, settings, lifecycle, logger, stopMs: shutdownTimeout + EXIT_GRACE_MS };
  return await lifecycle.run(2 * machine.stopMs, async () => {
    const lock = await lockServeDirectory(data);
    lifecycle.defer(() => lock.release());
    await claimMachineDataDirectory(data, settings);
    await waitUntilDirectoriesUnlocked(data, machine.stopMs);
    const count = await resolveHostInstanceCount(settings.host);
    warnIfHeapsExceedMemory(count, logger);
    await startNats(machine);
    const master = startMaster(machine);
    await Promise.all([startHosts(machine, count), master.then(() => grow(machine))]);
    lifecycle.becomeReady();
    if (serving.changeLog === undefined) return;
    const masters = settings.masters.map((address) => withPortOffset(address, 1));
    const access = { tls: tlsAndTokenOptionsOf(settings.host)?.mutualTls };
    applyChangeLogSizeFlag(serving.changeLog, { masters, access, logger, signal: lifecycle.signal }).catch(
      lifecycle.fatal,
    );
  });
}

/**
 * Starts and supervises child processes. Resolves when all of them are ready for the first time. Rejects if every child
 * has failed before any was ready.
 */
function supervise({ output, lifecycle, logger, stopMs }: Machine, { name, ...children }: Children): Promise<void> {
  if (lifecycle.signal.aborted) return Promise.resolve();
  const env = createRealEnv({ logger: logger.child({ process: name }) });
  const onReady = (line: unknown): void => {
    if (typeof line === "string") output.line(line);
  };
  const supervisor = new InstanceSupervisor({ ...children, env, onReady });
  let stopping: Promise<boolean> | undefined;
  const stop = (): Promise<boolean> => (stopping ??= supervisor.stop(stopMs));
  lifecycle.defer(stop);
  // Stop supervising at the first signal: Ctrl-C also reaches the master and the hosts, which must not be restarted.
  // The NATS server keeps running until the master and the hosts have exited.
  if (name !== "nats-server") lifecycle.signal.addEventListener("abort", stop);
  // Kill the children on any exit, including the immediate exit after a second signal.
  process.once("exit", () => supervisor.kill());
  return supervisor.ready;
}

async function startNats(machine: Machine): Promise<void> {
  const { settings, logger, config } = machine;
  const { master, withNats } = settings;
  if (master === undefined || withNats.length === 0) return;
  checkNatsServerInstalled();
  const { data, host, listenHost = host } = config.values;
  const tls = tlsAndTokenOptionsOf(master.values)?.mutualTls;
  const starter = await prepareNatsServer({
    masters: withNats,
    own: master.raftAddress,
    listenHost,
    tls,
    directory: data,
    logger,
  });
  await supervise(machine, { name: "nats-server", count: 1, data: undefined, startChild: starter });
}

async function startMaster(machine: Machine): Promise<void> {
  const { output, settings, logger, config } = machine;
  const { data, host } = config.values;
  if (settings.master === undefined) {
    const level = existsSync(masterAndHostDirectoriesOf(data).master) ? "warn" : "info";
    logger[level](
      { host, masters: settings.masters.join(" ") },
      "this machine is not in masters, so it runs hosts only",
    );
    return;
  }
  const input: MasterProcessOptions = { json: output.json, data, ...settings.master };
  const start: StartChild = (instance, listener) => startChild(MASTER_PROGRAM, instance, listener);
  await supervise(machine, { name: "master", count: 1, data: input, startChild: start });
}

function startHosts(machine: Machine, count: number): Promise<void> {
  const { output, module, settings } = machine;
  const apps = module === undefined ? settings.host.apps : [...settings.host.apps, formatMainAppArgument(module)];
  const input: HostInstanceStartMessage = { json: output.json, values: { ...settings.host, apps }, hasNats: true };
  const start: StartChild = (instance, listener) => startChild(HOST_INSTANCE_SCRIPT_URL, instance, listener, count);
  return supervise(machine, { name: "host", count, data: input, startChild: start });
}

async function grow({ output, shards, storage, config, settings, logger, lifecycle }: Machine): Promise<void> {
  const { data } = config.values;
  const growth = await readPendingClusterGrowth(data);
  if (storage !== undefined && growth?.kind !== "found") {
    logger.info({ storage }, "--storage has no effect here: the first machine fixes it when the deployment begins");
  }
  if (shards !== undefined && growth?.kind !== "found") {
    logger.info(
      { shards },
      "--shards applies only on the first machine, when the deployment begins: see drumline keyspace change",
    );
  }
  if (growth === undefined) return;
  const { masters, deploymentId } = settings;
  const apiAddresses = masters.map((address) => withPortOffset(address, 1));
  const admin = new MasterClient(apiAddresses, { tls: tlsAndTokenOptionsOf(settings.host)?.mutualTls });
  try {
    const progress = await carryOutGrowth(growth, {
      data,
      admin,
      masters,
      shards,
      storage,
      logger,
      signal: lifecycle.signal,
    });
    if (progress === undefined) return;
    output.result(
      { event: "complete", deploymentId, ...progress },
      `deployment ${deploymentId} is ${formatFaultTolerance(progress)}`,
    );
  } finally {
    admin.close();
  }
}
