/**
 * `drumline serve` on one machine: runs the same single-process deployment as `open`, and adds signal handling, a log
 * and ports.
 */

import { isObjectApp } from "../../../nodehost/objects.js";
import { formatHostPort, isLoopback, withPortOf } from "../../../shared/input/host-port.js";
import { omitUndefined } from "../../../shared/input/omit-undefined.js";
import { readServeFile } from "../../server/directory.js";
import { formatMainAppArgument, MAIN_KEYSPACE_AND_APP } from "../../server/names.js";
import { ProcessMetrics } from "../../server/process-metrics.js";
import {
  isDashboardLocal,
  SINGLE_PROCESS_DEFAULTS,
  SINGLE_PROCESS_SETTING_KEYS,
  tlsAndTokenOptionsOf,
  withSingleProcessDefaults,
} from "../../server/settings.js";
import { checkSingleProcessSettings, type SingleProcessDeployment, startSingleProcess } from "../../server/single.js";
import { quoteForShell } from "../common/escape.js";
import { flagNameOf } from "../flags/flag.js";
import { loadApps } from "../process/apps.js";
import { runHostStartHooks } from "../process/host-start.js";
import { withIpv4Fallback } from "../process/ipv6.js";
import { createProcessLogger } from "../process/logger.js";
import { combineErrorHandlers } from "../process/module-errors.js";
import { detectLoopbackAlias, formatLoopbackWarning } from "../process/own-name.js";
import { ProcessLifecycle } from "../process/process-lifecycle.js";
import { surviveStrayErrors } from "../process/stray-errors.js";
import type { ServeArguments } from "./cluster/run-cluster.js";

const USED: ReadonlySet<string> = new Set([
  ...SINGLE_PROCESS_SETTING_KEYS,
  "apps",
  "logLevel",
  "shutdownTimeout",
  "tlsDir",
]);

/** Runs until the process is told to stop, and then exits. */
export async function runSingle(serving: ServeArguments): Promise<never> {
  const { output, module, shards, storage, changeLog, config } = serving;
  const { values } = config;
  const logger = createProcessLogger(output, values.logLevel);
  const lifecycle = new ProcessLifecycle(output.json, logger);
  return await lifecycle.run(values.shutdownTimeout, async () => {
    const apps = await loadApps(module === undefined ? values.apps : [...values.apps, formatMainAppArgument(module)]);
    const hasMain = apps.some(({ name }) => name === MAIN_KEYSPACE_AND_APP);
    for (const text of warningsOf(serving, hasMain)) logger.warn({}, text);
    const loopback = await detectLoopbackAlias(values);
    if (loopback !== undefined) logger.warn({}, formatLoopbackWarning(values.host, loopback));
    const settings = await withIpv4Fallback(values);
    // A start that is refused must not announce a new deployment.
    await checkSingleProcessSettings(withSingleProcessDefaults(settings));
    const isNamed = values.host !== SINGLE_PROCESS_DEFAULTS.host;
    if (isNamed && (await readServeFile(values.data)) === undefined) logger.warn({}, foundingText(values));
    const calls = {
      onError: combineErrorHandlers(apps),
      showErrors: process.env["NODE_ENV"] === "development",
      effectsFinishMs: Math.floor(values.shutdownTimeout / 2),
    };
    const { signal, fatal: onFatal } = lifecycle;
    const starting = startSingleProcess({
      settings,
      apps,
      shards,
      storage,
      changeLog,
      calls,
      logger,
      signal,
      onFatal,
      onHostOpen: (host, { metrics }) => {
        // Without an HTTP port, nothing serves the metrics, so the hooks get a registry that is never read.
        const { promRegistry } = metrics instanceof ProcessMetrics ? metrics : new ProcessMetrics();
        return runHostStartHooks(apps, lifecycle, { host, logger, metrics: promRegistry });
      },
    });
    // Register the shutdown step before awaiting the start, because a signal may arrive during the start.
    lifecycle.defer(async () => await (await starting.catch(() => undefined))?.close());
    const single = await starting;
    if (apps.some(isObjectApp)) lifecycle.defer(surviveStrayErrors(single.env, calls.onError));
    lifecycle.becomeReady();
    tell(serving, single, hasMain, loopback);
  });
}

/**
 * Returns the warning that a new deployment is being created. A deployment can be created by mistake: if a cluster's
 * machine is started without its settings, the machine creates a separate deployment, and accepts clients' writes.
 */
function foundingText({ data, host }: ServeArguments["config"]["values"]): string {
  const what = `FOUNDING A NEW DEPLOYMENT of one process on ${host}, because ${data} is empty and no setting names masters`;
  const next = `stop it, remove ${data}, put drumline.yaml in place and start it again`;
  return `${what}. It shares no data with any other machine. If ${host} is to be one machine of several, ${next}`;
}

function warningsOf(
  { config: { origins, warnings }, shards, storage, changeLog }: ServeArguments,
  hasMain: boolean,
): string[] {
  const unused = Object.entries(origins).filter(([key, origin]) => origin !== "default" && !USED.has(key));
  const ignored = hasMain ? [] : Object.keys(omitUndefined({ storage, changeLog, shards }));
  return [
    ...warnings,
    ...unused.map(([key, origin]) => `${key} (from ${origin}) has no effect in a deployment of one process`),
    ...ignored.map((key) => `--${flagNameOf(key)} has no effect without a module of objects`),
  ];
}

function tell(
  { output, config }: ServeArguments,
  { addresses, deploymentId, hostId }: SingleProcessDeployment,
  hasMain: boolean,
  loopbackAlias: string | undefined,
): void {
  const { api, admin, http, objects } = addresses;
  if (output.json) {
    const bound = { apiAddress: api, httpAddress: http, masterAddress: admin, objectsAddress: objects };
    const ids = { keyspace: hasMain ? MAIN_KEYSPACE_AND_APP : undefined, hostId, deploymentId, pid: process.pid };
    output.object({ event: "ready", kind: "serve", ...bound, ...ids });
    return;
  }
  const { data } = config.values;
  const master = `--master ${quoteForShell(data.includes("/") ? data : `./${data}`)}`;
  output.line(`deployment ${deploymentId} ready, with one copy of its data in ${data}`);
  if (hasMain) output.line(`Programs:  connect(${JSON.stringify(api)})`);
  else output.line(`A shard:   npx drumline shard create --app kv --voters 1 ${master}`);
  const scheme = tlsAndTokenOptionsOf(config.values) === undefined ? "http" : "https";
  if (objects !== undefined) output.line(`Over HTTP: ${scheme}://${objects}/${MAIN_KEYSPACE_AND_APP}/TYPE/KEY/METHOD`);
  const listening = loopbackAlias ?? config.values.listenHost ?? config.values.host;
  const local = formatHostPort(isLoopback(listening) ? listening : "127.0.0.1", 0);
  const dashboard = isDashboardLocal(config.values) ? withPortOf(local, http ?? "") : http;
  output.line(`Dashboard: http://${dashboard}/`);
  output.line(`Commands:  npx drumline status ${master}`);
}
