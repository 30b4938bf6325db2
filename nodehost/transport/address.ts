/** Addresses in the form `host:port`. IPv6 is written `[::1]:7500`. */

import { OpError } from "../../shared/errors.js";
import { type HostPort, parseHostPort } from "../../shared/input/host-port.js";

/** Parses `host:port`. Throws DL_ERR_INVALID_ADDRESS. Port 0 is allowed and means any free port. */
export function parseAddress(text: string): HostPort {
  const address = parseHostPort(text);
  if (address === undefined)
    throw new OpError("DL_ERR_INVALID_ADDRESS", `got ${JSON.stringify(text.slice(0, 300))}, expected host:port`);
  return address;
}

export function formatAddress(address: HostPort): string {
  return address.host.includes(":") ? `[${address.host}]:${address.port}` : `${address.host}:${address.port}`;
}

/** True if the target is an address; otherwise it is a host id. */
export function isAddress(target: string): boolean {
  return target.includes(":");
}

/** True if `host` stands for all network interfaces of this machine. Other hosts cannot connect to such an address. */
export function isWildcardHost(host: string): boolean {
  return host === "0.0.0.0" || host === "::";
}
