/**
 * `drumline nodehost`: runs one host in this process, or several in processes of their own. With several hosts, this
 * process only supervises them. The code that opens a host is therefore imported only when needed, because it would
 * take a third of the supervisor's memory.
 */

import type { NodeHostConfig } from "../../../shared/config/index.js";
import { createRealFiles } from "../../../shared/files/real-files.js";
import { invalidConfig } from "../../../shared/input/arguments.js";
import {
  checkNoDataBeyondInstanceCount,
  highestInstanceWithData,
  instanceCountForMachine,
  instancePort,
} from "../../../shared/instances/index.js";
import type { Output } from "../common/output.js";
import { loadSettings, type SettingFlags } from "../common/settings.js";
import { createProcessLogger } from "./logger.js";
import { withReachableListenHost } from "./own-name.js";
import { checkPortsProtected } from "./port-check.js";
import { ProcessLifecycle } from "./process-lifecycle.js";

/** Highest value of the setting `ports`. It leaves room for the two ports that follow. */
const PORTS_MAX = 65_533;

export async function runNodeHost(output: Output, flags: SettingFlags, configPath: string | undefined): Promise<never> {
  const { values: given, origins, warnings } = loadSettings("nodehost", flags, configPath);
  const logger = createProcessLogger(output, given.logLevel);
  for (const text of warnings) logger.warn({}, text);
  const values = await withReachableListenHost(given, logger);
  await checkPortsProtected(values);
  const hasNats = origins["nats"] !== "default";
  const count = await resolveHostInstanceCount(values);
  if (count > 1) {
    const { runInstances } = await import("./run-instances.js");
    return await runInstances(output, { values, hasNats }, count);
  }
  const { openNodeHost, readyLine } = await import("./open-nodehost.js");
  const lifecycle = new ProcessLifecycle(output.json, logger);
  return await lifecycle.run(values.shutdownTimeout, async () => {
    output.line(readyLine(output.json, await openNodeHost({ output, values, hasNats, lifecycle })));
  });
}

/** Returns the number of hosts to run on this machine. Rejects with DL_ERR_INVALID_CONFIG. */
export async function resolveHostInstanceCount(values: NodeHostConfig): Promise<number> {
  const count = await countOf(values);
  const { ports = 0 } = values;
  if (instancePort(ports, count) > PORTS_MAX) {
    const what = `ports is ${ports}, which leaves no ports for ${count} instances: they are 10 apart`;
    throw invalidConfig(what);
  }
  return count;
}

/**
 * Returns the number of hosts that the setting `instances` asks for. Every host that has data in the directory must
 * run, or its replicas would be missing:
 * - With "auto", the number depends on the machine's cores and memory, but is raised to include all hosts with data.
 *   That matters after the directory has moved to a machine with fewer cores.
 * - An explicit number is rejected if it would leave out a host with data.
 */
async function countOf({ instances, data }: NodeHostConfig): Promise<number> {
  if (instances === "auto") return await highestInstanceWithData(data, instanceCountForMachine(), readHostId);
  await checkNoDataBeyondInstanceCount(data, instances, readHostId);
  return instances;
}

async function readHostId(directory: string): Promise<string | undefined> {
  const { readIdentity } = await import("../../../nodehost/index.js");
  return (await readIdentity(createRealFiles(), directory))?.hostId;
}
