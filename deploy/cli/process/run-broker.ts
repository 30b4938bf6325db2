/** `drumline broker`: runs the embedded broker, for development. Production uses nats-server. */

import { checkLoopbackOnly } from "../../../shared/access/exposure.js";
import { booleanSetting } from "../../../shared/config/values.js";
import { createRealEnv } from "../../../shared/env/real-env.js";
import { describeMismatch, invalidArgument, invalidConfig } from "../../../shared/input/arguments.js";
import { startEmbeddedBroker } from "../broker/embedded-broker.js";
import type { Output } from "../common/output.js";
import type { Flags } from "../flags/flag.js";
import type { BROKER } from "../flags/local.js";
import { createProcessLogger } from "./logger.js";
import { ProcessLifecycle } from "./process-lifecycle.js";

const SHUTDOWN_TIMEOUT_MS = 5_000;
const REMEDY = "run nats-server with TLS, or, on a network that you trust, give --insecure";

export async function runBroker(output: Output, flags: Flags<typeof BROKER>): Promise<never> {
  const port = Number(flags.port);
  if (!/^\d+$/.test(flags.port) || port > 65_535) {
    throw invalidArgument(`port is ${flags.port}, expected an integer from 0 to 65535`);
  }
  const given = flags.insecure ?? process.env["DRUMLINE_INSECURE"] ?? false;
  const { data: insecure } = booleanSetting.safeParse(given);
  if (insecure === undefined) throw invalidConfig(describeMismatch("insecure", given, "true or false"));
  if (!insecure) await checkLoopbackOnly([flags.host], REMEDY);
  const lifecycle = new ProcessLifecycle(output.json);
  return await lifecycle.run(SHUTDOWN_TIMEOUT_MS, async () => {
    const env = createRealEnv({ logger: createProcessLogger(output, "warn") });
    const broker = await startEmbeddedBroker({ host: flags.host, port, env });
    lifecycle.defer(() => broker.close());
    lifecycle.becomeReady();
    output.result(
      { event: "ready", kind: "broker", url: broker.url, pid: process.pid },
      `broker ready: ${broker.url} (development only: production runs nats-server)`,
    );
  });
}
