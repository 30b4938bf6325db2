/**
 * The machines of a deployment that `drumline serve` runs: each entry of the setting `masters` is a separate machine.
 */

import { invalidConfig } from "../../../../shared/input/arguments.js";
import { parseHostPort } from "../../../../shared/input/host-port.js";

/** The lowest number of voters with which a shard survives the loss of one machine. */
export const FAULT_TOLERANT_VOTERS_MIN = 3;
/** Offsets of the ports of `nats-server` from the master's Raft port. The master itself uses the offsets 0 to 2. */
export const NATS_PORT_OFFSETS = { clients: 3, routes: 4 } as const;
const PORT_MAX = 65_535 - NATS_PORT_OFFSETS.routes;

/** Returns the host part of `host:port` in lower case, so that two machines can be compared. */
export function machineOfAddress(address: string): string {
  return (parseHostPort(address)?.host ?? address).toLowerCase();
}

/** Throws DL_ERR_INVALID_CONFIG if a master's port is out of range, or if two masters are on one machine. */
export function checkMasterAddresses(masters: readonly string[]): void {
  for (const [at, address] of masters.entries()) {
    const port = parseHostPort(address)?.port ?? 0;
    if (port < 1 || port > PORT_MAX) {
      throw invalidConfig(`the port of master ${address} is ${port}, expected 1 to ${PORT_MAX}`);
    }
    const twin = masters.slice(0, at).find((other) => machineOfAddress(other) === machineOfAddress(address));
    if (twin === undefined) continue;
    const what = `the masters ${twin} and ${address} are on one machine, and serve runs one master on each`;
    throw invalidConfig(`${what}; on one computer, try it with 127.0.0.1,127.0.0.2,127.0.0.3`);
  }
}
