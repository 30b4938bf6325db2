/** Asks a host which deployment it belongs to, and which replicas it runs. */

import { type Access, openHostChannel } from "../../access/index.js";
import { hasErrorCode, OpError } from "../../errors.js";
import { type KnownDeployment, NO_DEPLOYMENT } from "../../types/deployment.js";
import type { HostProbeAnswer } from "../../types/host-answer.js";
import type { HostId } from "../../types/ids.js";
import { NODE_HOST_SERVICE, toPlain } from "../../wire/index.js";
import { HostCallSender } from "./call-sender.js";
import type { MonitoredHostConnection } from "./monitored-connection.js";
import { HEALTHY_RESPONSE_MAX_MS, HOST_CONNECT_TIMEOUT_MS } from "./timing.js";

/** Tells `fetchHostIdentity` which host to ask. That host answers with its ids and its replicas. */
export interface HostIdentityRequest {
  readonly apiAddress: string;
  /**
   * The host to ask about. The host at `apiAddress` relays the question to it. Default: the host at `apiAddress`
   * answers for itself.
   */
  readonly about?: HostId | undefined;
  readonly signal?: AbortSignal | undefined;
}

/**
 * Asks a host for its ids and its replicas. The caller must compare the ids in the answer with the expected ids,
 * because another host may have taken over the address.
 */
export async function fetchHostIdentity(
  access: Access,
  { apiAddress, about, signal }: HostIdentityRequest,
): Promise<HostProbeAnswer> {
  if (apiAddress === "") throw new OpError("DL_ERR_UNREACHABLE", "the host has no API port");
  const channel = openHostChannel(apiAddress, access);
  const limit = {
    timeoutMs: about === undefined ? HOST_CONNECT_TIMEOUT_MS : HOST_CONNECT_TIMEOUT_MS + HEALTHY_RESPONSE_MAX_MS,
    ...(signal && { signal }),
  };
  try {
    return toPlain.AskHostReply(await channel.call(NODE_HOST_SERVICE.askHost, { hostId: about }, limit));
  } finally {
    channel.close();
  }
}

/**
 * Asks a host which deployment it belongs to. The id is 0 if the host names no deployment. Rejects with an OpError if
 * the host does not answer. The connection stays open unless `signal` aborts.
 */
export async function fetchHostDeployment(
  connection: MonitoredHostConnection,
  signal: AbortSignal,
): Promise<KnownDeployment> {
  const link = new HostCallSender(connection);
  // Each call gets a separate derived signal, because Node warns about many listeners on a single signal.
  const limit = { timeoutMs: HOST_CONNECT_TIMEOUT_MS, signal: AbortSignal.any([signal]) };
  const close = (): void => link.close();
  limit.signal.addEventListener("abort", close);
  try {
    if (signal.aborted) close();
    const { deploymentId, ancestry } = toPlain.PingReply(await link.call(NODE_HOST_SERVICE.ping, {}, limit));
    return { deploymentId, ...ancestry };
  } catch (error) {
    // Other errors can be ignored here, because the next call to this host gets them again.
    if (hasErrorCode(error, "DL_ERR_UNREACHABLE", "DL_ERR_TIMEOUT")) throw error;
    return NO_DEPLOYMENT;
  } finally {
    limit.signal.removeEventListener("abort", close);
  }
}
