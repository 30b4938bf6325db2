/** Asks the host at an address which deployment it belongs to. */
import type { Access } from "../../access/index.js";
import { isOpError } from "../../errors.js";
import { NODE_HOST_SERVICE } from "../../wire/index.js";
import { CONNECT_MS, Connection } from "./connection.js";
import { HostLink } from "./host-link.js";

/** Resolves to 0 if the host names none. Rejects with an OpError if it does not answer. */
export async function askDeployment(address: string, access: Access, signal: AbortSignal): Promise<number> {
  const link = new HostLink(new Connection(address, access));
  // A signal of its own, because Node warns about many listeners on one.
  const limit = { timeoutMs: CONNECT_MS, signal: AbortSignal.any([signal]) };
  const close = (): void => link.close();
  limit.signal.addEventListener("abort", close);
  try {
    if (signal.aborted) close();
    const { deploymentId } = await link.call(NODE_HOST_SERVICE.ping, {}, limit);
    if (deploymentId !== 0) return deploymentId;
    // A host before 0.4 has it only in its report. Without replicas it may have a default that it will give up.
    const info = await link.call(NODE_HOST_SERVICE.getNodeHostInfo, { skipLogInfo: true }, limit);
    return info.clusterInfo.length === 0 ? 0 : info.deploymentId;
  } catch (error) {
    // Whatever else it objects to, it says again to the call that follows.
    if (isOpError(error) && (error.code === "DL_ERR_UNREACHABLE" || error.code === "DL_ERR_TIMEOUT")) throw error;
    return 0;
  } finally {
    limit.signal.removeEventListener("abort", close);
    close();
  }
}
