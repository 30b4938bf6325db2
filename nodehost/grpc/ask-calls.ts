/**
 * The gRPC method AskHost. It says which replicas this host runs. If a master cannot reach another host, the method can
 * instead ask that host on the master's behalf.
 *
 * Invariants: the caller names a host id, never an address, and only hosts that the masters have published are asked. A
 * request is forwarded only once. At most one request to each host is in flight, however many callers wait for it.
 */
import { Access } from "../../shared/access/index.js";
import { fetchHostIdentity } from "../../shared/client/port.js";
import { OpError } from "../../shared/errors.js";
import { buildHostProbeAnswer, type HostProbeAnswer } from "../../shared/types/host-answer.js";
import type { HostId } from "../../shared/types/ids.js";
import type { GrpcHandlers, NODE_HOST_SERVICE } from "../../shared/wire/index.js";
import type { HostCalls } from "../api/host-calls.js";
import type { RegistryFeed } from "../background/registry-feed.js";

const SHOWN_CHARS = 128;

/** Creates the handler of the gRPC method AskHost, which says which replicas this host or another host runs. */
export function createAskHostHandlers(
  host: HostCalls,
  registry: RegistryFeed,
): Pick<GrpcHandlers<typeof NODE_HOST_SERVICE>, "askHost"> {
  const open = new Map<HostId, Promise<HostProbeAnswer>>();
  let access: Access | undefined;
  const ownAnswer = (): HostProbeAnswer => {
    const { identity, clusterInfo, directoryFault } = host.getNodeHostInfo({ skipLogInfo: true, skipStateHash: true });
    return buildHostProbeAnswer({ ...identity, clusterInfo, directoryFault });
  };
  const askPeer = async (hostId: HostId): Promise<HostProbeAnswer> => {
    const apiAddress = registry.apiAddressOf(hostId);
    if (apiAddress === undefined)
      throw new OpError("DL_ERR_HOST_NOT_FOUND", JSON.stringify(hostId.slice(0, SHOWN_CHARS)));
    access ??= new Access({ tls: host.options.mutualTls });
    const answer = await fetchHostIdentity(access, { apiAddress });
    if (answer.hostId === hostId && answer.deploymentId === host.identity.deploymentId) return answer;
    throw new OpError("DL_ERR_UNREACHABLE", `another host has the address of ${hostId}`);
  };
  const peerAnswer = (hostId: HostId): Promise<HostProbeAnswer> => {
    const asking = open.get(hostId) ?? askPeer(hostId).finally(() => open.delete(hostId));
    open.set(hostId, asking);
    return asking;
  };
  return {
    async askHost({ hostId }) {
      return hostId === "" ? ownAnswer() : await peerAnswer(hostId);
    },
  };
}
