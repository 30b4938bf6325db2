/** Refuses the settings of a process that would open a port to other machines without certificates. */
import { type AddressLookup, checkLoopbackOnly, SETTINGS_REMEDY } from "../../../shared/access/exposure.js";
import {
  advertisedAddressesOf,
  listenAddressesOf,
  type MasterConfig,
  type NodeHostConfig,
} from "../../../shared/config/index.js";

/**
 * Checks the Raft port, the gRPC API and the port of objects. Rejects with DL_ERR_INVALID_CONFIG.
 *
 * Call it before the process writes to its directory or starts a child. A refused start then leaves the directory as
 * the previous version wrote it, and no supervisor restarts a child that can never run.
 */
export async function checkPortsProtected(
  values: MasterConfig | NodeHostConfig,
  raftAddress = advertisedAddressesOf(values).raftAddress,
): Promise<void> {
  const { host, listenHost } = values;
  const hasObjects = "objectsPort" in values && values.objectsPort !== undefined;
  const objects = hasObjects ? (listenHost ?? host) : undefined;
  await checkAddressesProtected(values, [listenHost ?? raftAddress, listenAddressesOf(values).apiAddress, objects]);
}

/** Like `checkPortsProtected`, for the given listen addresses. */
export async function checkAddressesProtected(
  { tlsCert, insecure }: MasterConfig | NodeHostConfig,
  addresses: readonly (string | undefined)[],
  lookUp?: AddressLookup,
): Promise<void> {
  if (tlsCert === undefined && !insecure) await checkLoopbackOnly(addresses, SETTINGS_REMEDY, lookUp);
}
