/**
 * `drumline dev`: runs a module of objects on one master and three hosts on this machine, and restarts the hosts when
 * one of its files changes. The hosts keep their ports and data, so clients keep working.
 */

import { dirname, join, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { MasterClient } from "../../../shared/client/index.js";
import { SCHEMAS, settingsOf } from "../../../shared/config/index.js";
import { createRealEnv, sleep } from "../../../shared/env/real-env.js";
import { errorText, hasErrorCode } from "../../../shared/errors.js";
import { invalidConfig } from "../../../shared/input/arguments.js";
import { newDevDeploymentId } from "../../../shared/types/deployment.js";
import type { Output } from "../common/output.js";
import type { Flags } from "../flags/flag.js";
import type { DEV } from "../flags/local.js";
import { type ClusterLifecycleOptions, exitCodeOf, withCluster } from "../local/cluster-lifecycle.js";
import type { LocalCluster } from "../local/local-cluster.js";
import { type CheckedModule, checkModule } from "./check-module.js";
import { confirmMasterAddressChange, openDevDataDirectory, updateMasterAddress } from "./dev-data.js";
import { DevHosts } from "./dev-hosts.js";
import { claimDefaultPorts, claimGivenPorts, DEFAULT_FIRST_DEV_PORT, parsePortsFlag } from "./dev-ports.js";
import { showHostLine } from "./host-output.js";
import { LOADED_FILES_LOG_NAME, SOURCE_FILES_POLL_MS, SourceWatcher } from "./source-watcher.js";

const PACKAGE = "drumline/objects";
const HOSTS = 3;
const SHARDS = 4;
const KEYSPACE = "main";
const DOWN_AFTER_MS = 5_000;
/** How long to wait for the startup, in case it hangs. The timeout is far longer than a slow machine needs. */
const READY_LIMIT_MS = 120_000;
/**
 * A module that cannot be loaded is tried again after this time, even if no change was seen. The module may import a
 * missing file. The creation of that file would go unnoticed, because only loaded files are watched.
 */
const RETRY_MS = 3_000;
const PROGRAM = fileURLToPath(new URL("../dev-program.js", import.meta.url));

/**
 * Runs `drumline dev` on the module in `file`, and resolves to the exit code. Rejects with DL_ERR_APP_INVALID if the
 * module cannot be used.
 */
export async function runDev(output: Output, file: string, flags: Flags<typeof DEV>): Promise<number> {
  const allowed = allowedOf(flags);
  const first = flags.ports === undefined ? undefined : parsePortsFlag(flags.ports);
  const keep = flags.data === undefined ? undefined : resolve(flags.data);
  const path = resolve(file);
  // In development mode, callers also get the text of exceptions in commands.
  process.env["NODE_ENV"] ??= "development";
  const module = await checkModule(path);
  const data = keep === undefined ? undefined : await openDevDataDirectory(keep, module.app);
  try {
    const ports = await (first === undefined ? claimDefaultPorts() : claimGivenPorts(first));
    if (first === undefined && ports.hosts[0] !== DEFAULT_FIRST_DEV_PORT) {
      output.note(`The usual ports from ${DEFAULT_FIRST_DEV_PORT} on are in use, so this run has others.`);
    }
    if (keep !== undefined) await updateMasterAddress(keep, ports.masters[0] ?? 0);
    const options: ClusterLifecycleOptions = {
      name: "dev",
      keep,
      ports,
      deploymentId: data?.deploymentId ?? newDevDeploymentId(createRealEnv().random),
      downAfterMs: DOWN_AFTER_MS,
      program: PROGRAM,
      hostFlags: (host) => ["--app-module", path, "--objects-port", `${ports.objects[host - 1]}`, ...allowed],
      hostProcess: { cwd: process.cwd(), onOutput: (line) => showHostLine(output, line) },
    };
    const note = (text: string): void => output.note(text);
    return await withCluster(options, { phase: note, note, end: () => {} }, async (cluster, stop) => {
      try {
        await start(cluster, module.app, stop);
        // Print the HTTP address of the last host, because the printed hints invite the user to kill the first host.
        tell(output, cluster, { file, keep, http: `http://127.0.0.1:${ports.objects.at(-1)}/${KEYSPACE}` });
        await follow({ output, cluster, stop }, path, module);
      } catch (error) {
        if (!stop.aborted) throw error;
      }
      return exitCodeOf(stop);
    });
  } finally {
    await data?.lock.release();
  }
}

interface Running {
  readonly output: Output;
  readonly cluster: LocalCluster;
  readonly stop: AbortSignal;
}

/**
 * Until `stop` aborts, restarts the hosts after each change of a source file, and restarts any host that exits. No host
 * is started with a broken module.
 */
async function follow({ output, cluster, stop }: Running, path: string, first: CheckedModule): Promise<void> {
  const hosts = new DevHosts(cluster, output, stop);
  const sources = new SourceWatcher(join(dirname(cluster.configPath), LOADED_FILES_LOG_NAME), first.files);
  let isOutdated = false;
  let problem = "";
  let retryMs = 0;
  for (; !stop.aborted; await sleep(SOURCE_FILES_POLL_MS)) {
    if (sources.takeChanges()) [isOutdated, retryMs] = [true, 0];
    if (performance.now() < retryMs || (!isOutdated && hosts.ended.length === 0)) continue;
    let isDone = false;
    if (isOutdated) {
      const checked = await checkAgain(path, first.app, stop);
      if (stop.aborted) return;
      if (typeof checked !== "string") {
        sources.replace(checked.files);
        isDone = await hosts.restartAll();
      } else if (checked !== problem) output.note(`${checked}\nThe hosts keep running the previous version.`);
      problem = typeof checked === "string" ? checked : "";
      isOutdated = !isDone;
    } else isDone = await hosts.revive();
    retryMs = isDone ? 0 : performance.now() + RETRY_MS;
  }
}

/** Checks the changed module. If the hosts cannot use the module, resolves to a description of the problem. */
async function checkAgain(path: string, app: string, stop: AbortSignal): Promise<CheckedModule | string> {
  const checked = await checkModule(path, stop).catch(errorText);
  if (typeof checked === "string" || checked.app === app) return checked;
  return `The module is now app "${checked.app}", but the objects belong to "${app}": change its name back.`;
}

/**
 * Returns the host flags for `objectsHosts` and `objectsOrigins`. It validates them here, because a host would report a
 * mistake only in its log.
 */
function allowedOf(flags: Flags<typeof DEV>): string[] {
  return settingsOf("nodehost").flatMap(({ key, flag, env }) => {
    if (key !== "objectsHosts" && key !== "objectsOrigins") return [];
    const value = flags[key] ?? process.env[env];
    if (value === undefined) return [];
    const [issue] = SCHEMAS.nodehost.shape[key].safeParse(value).error?.issues ?? [];
    if (issue === undefined) return [`${flag}=${value}`];
    throw invalidConfig(`${flag} is ${JSON.stringify(value)}, ${issue.message}`);
  });
}

async function start(cluster: LocalCluster, app: string, stop: AbortSignal): Promise<void> {
  await cluster.startBroker();
  await cluster.startMasters(1);
  await cluster.startHosts(HOSTS);
  const masters = new MasterClient(cluster.masters.map(({ apiAddress }) => apiAddress));
  try {
    // Retry, because a master that has just started may reject these calls while it waits for reports from hosts that
    // it does not know yet.
    for (const endMs = performance.now() + READY_LIMIT_MS; ; await sleep(100)) {
      try {
        await confirmMasterAddressChange(masters);
        await masters.createKeyspace(KEYSPACE, { app, shards: SHARDS });
        break;
      } catch (error) {
        // The keyspace is left from an earlier run, and differs because the user has changed or recreated it. Keep it.
        if (hasErrorCode(error, "DL_ERR_KEYSPACE_EXISTS")) break;
        if (stop.aborted || performance.now() > endMs) throw error;
      }
    }
    await masters.waitForKeyspace(KEYSPACE, { timeoutMs: READY_LIMIT_MS, signal: stop });
  } finally {
    masters.close();
  }
}

interface Facts {
  readonly file: string;
  readonly keep: string | undefined;
  readonly http: string;
}

function tell(output: Output, cluster: LocalCluster, { file, keep, http }: Facts): void {
  const logs = join(dirname(cluster.configPath), "logs");
  const hosts = cluster.hosts.map(({ apiAddress }) => apiAddress).join(",");
  const master = cluster.masters[0]?.apiAddress;
  const { dashboard } = cluster;
  const pids = cluster.hosts.map((host) => host.process.pid);
  if (output.json) {
    output.object({ event: "ready", hosts, pids, keyspace: KEYSPACE, dashboard, http, master, logs });
    return;
  }
  output.line(`${file} runs on ${HOSTS} hosts. Call its objects from any program:`);
  output.line("");
  output.line(`  import { connect } from ${JSON.stringify(PACKAGE)};`);
  output.line(`  const drumline = await connect("${hosts}");`);
  output.line("");
  output.line(`Over HTTP: ${http}/TYPE/KEY/METHOD`);
  output.line(`Alarms and messages: npx drumline object status ${KEYSPACE} --master ${master}`);
  output.line(`Dashboard: ${dashboard}`);
  output.line(`To see a failure, kill a host and call again: kill -9 ${pids[0]}`);
  output.line(`Logs: ${logs}`);
  const end = keep === undefined ? " and removes the data; --data DIR keeps it" : `; the data stays in ${keep}`;
  output.line(`A change of a source file restarts the hosts. Ctrl-C ends everything${end}.`);
}
