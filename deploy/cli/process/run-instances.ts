/**
 * Runs several NodeHosts on this machine from a single CLI command. This process starts and supervises them, and prints
 * their ready lines; the hosts write their logs themselves. No host outlives this process.
 */
import type { NodeHostConfig } from "../../../shared/config/index.js";
import { warnIfHeapsExceedMemory } from "../../../shared/env/heap.js";
import { createRealEnv } from "../../../shared/env/real-env.js";
import {
  InstanceSupervisor,
  instanceAddress,
  instanceDirectory,
  instanceLabels,
  instancePort,
  startChild,
} from "../../../shared/instances/index.js";
import type { Output } from "../common/output.js";
import { createProcessLogger } from "./logger.js";
import { ProcessLifecycle } from "./process-lifecycle.js";

/**
 * The script that runs one of several host processes (instances) on this machine. Its input is a
 * HostInstanceStartMessage.
 */
export const HOST_INSTANCE_SCRIPT_URL = new URL("./instance-program.js", import.meta.url);
/** Grace period after `shutdownTimeout`. A host that has not exited by then is killed. */
export const EXIT_GRACE_MS = 5_000;

/** The message with which the supervising process starts each host process (instance) on this machine. */
export interface HostInstanceStartMessage {
  readonly json: boolean;
  /** Settings of the first instance. */
  readonly values: NodeHostConfig;
  /** False if `values.nats` is only the default. */
  readonly hasNats: boolean;
}

/** Starts and supervises `count` host processes on this machine, until this process is told to stop. */
export async function runInstances(
  output: Output,
  { values, hasNats }: Omit<HostInstanceStartMessage, "json">,
  count: number,
): Promise<never> {
  const logger = createProcessLogger(output, values.logLevel);
  const lifecycle = new ProcessLifecycle(output.json, logger);
  const limitMs = values.shutdownTimeout + EXIT_GRACE_MS;
  return await lifecycle.run(limitMs + EXIT_GRACE_MS, async () => {
    const input: HostInstanceStartMessage = { json: output.json, values, hasNats };
    warnIfHeapsExceedMemory(count, logger);
    const supervisor = new InstanceSupervisor({
      count,
      data: input,
      env: createRealEnv({ logger }),
      startChild: (instance, listener) => startChild(HOST_INSTANCE_SCRIPT_URL, instance, listener, count),
      onReady: (line) => output.line(String(line)),
    });
    lifecycle.defer(() => supervisor.stop(limitMs));
    // Kill the hosts whenever this process exits, including the immediate exit after a second signal.
    process.once("exit", () => supervisor.kill());
    await supervisor.ready;
    lifecycle.becomeReady();
  });
}

/**
 * Returns the settings of one of several host processes (instances) on this machine, with its own directories and
 * ports. The label `machine` gets the value of the setting `host`, unless the settings already have that label.
 */
export function settingsOfHostInstance(values: NodeHostConfig, instance: number): NodeHostConfig {
  const { data, walDir, ports, host, labels, httpAddress, objectsPort } = values;
  return {
    ...values,
    data: instanceDirectory(data, instance),
    ...(walDir === undefined ? {} : { walDir: instanceDirectory(walDir, instance) }),
    ...(objectsPort === undefined ? {} : { objectsPort: instancePort(objectsPort, instance) }),
    ...(ports === undefined ? {} : { ports: instancePort(ports, instance) }),
    ...(httpAddress === undefined ? {} : { httpAddress: instanceAddress(httpAddress, instance) }),
    labels: instanceLabels(labels, host, instance),
  };
}
