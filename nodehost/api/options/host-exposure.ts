/** Keeps the ports of a host on loopback, unless the host has certificates or the option `insecure`. */
import { checkLoopbackOnly } from "../../../shared/access/exposure.js";
import type { NodeHostOptions } from "./options.js";

const REMEDY = "give the host the option mutualTls, or, on a network that you trust, insecure: true";

/**
 * Returns the addresses at which the host binds its Raft port and its gRPC API. A factory that replaces the network
 * decides itself what an address means, so its address is left out.
 */
export function boundAddressesOf(options: NodeHostOptions): (string | undefined)[] {
  const { raftAddress, listenAddress = raftAddress, apiAddress, apiListenAddress = apiAddress, factories } = options;
  return [
    factories?.transport === undefined ? listenAddress : undefined,
    factories?.api === undefined && apiAddress !== undefined ? apiListenAddress : undefined,
  ];
}

/** Rejects with DL_ERR_INVALID_CONFIG if a host with these options must not listen at one of the addresses. */
export async function checkHostMayListen(
  { mutualTls, insecure }: NodeHostOptions,
  addresses: readonly (string | undefined)[],
): Promise<void> {
  if (mutualTls === undefined && insecure !== true) await checkLoopbackOnly(addresses, REMEDY);
}
