/** A process that runs one of this machine's several NodeHosts. run-instances.ts starts the process. */
import "./quiet-grpc.js";
import { waitForParentConnection } from "../../../shared/instances/index.js";
import { isObject } from "../../../shared/kinds.js";
import { EXIT_CODES } from "../common/failure.js";
import { Output } from "../common/output.js";
import { openNodeHost, readyLine } from "./open-nodehost.js";
import { ProcessLifecycle } from "./process-lifecycle.js";
import { type HostInstanceStartMessage, settingsOfHostInstance } from "./run-instances.js";
import { startUp } from "./start-up.js";

startUp("host");
const parent = await waitForParentConnection();
const { json, values, hasNats } = inputOf(parent.data);
const settings = settingsOfHostInstance(values, parent.instance);
const fields = { instance: parent.instance };
const lifecycle = new ProcessLifecycle(json);

/**
 * Returns a reason why this process is not ready even if its own host is ready, or "" if there is none. The machine
 * runs several host processes, called instances. The first instance also reports which other instances are not ready,
 * because a machine's health checks usually ask only one port.
 */
function notReady(): string {
  const others = parent.notReady.filter((instance) => instance !== parent.instance);
  return parent.instance !== 1 || others.length === 0 ? "" : `not ready: instance ${others.join(", ")}`;
}

async function open(): Promise<void> {
  try {
    parent.sendBehind(true);
    const host = await openNodeHost({
      output: new Output(json),
      values: settings,
      hasNats,
      lifecycle,
      logFields: fields,
      notReady,
      onCaughtUp: () => parent.sendBehind(false),
    });
    parent.sendReady(readyLine(json, host, fields));
  } catch (error) {
    // Send the failure to the parent process now, before `lifecycle` closes the IPC channel.
    await parent.sendFailure(error);
    throw error;
  }
}

function inputOf(data: unknown): HostInstanceStartMessage {
  if (!isInput(data)) throw new Error("the parent sent no settings");
  return data;
}

function isInput(data: unknown): data is HostInstanceStartMessage {
  return isObject(data) && "json" in data && "values" in data;
}

// Exits without a message, because the parent process prints why an instance did not start.
await lifecycle.run(settings.shutdownTimeout, open).catch(() => process.exit(EXIT_CODES.failed));
