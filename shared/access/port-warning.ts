/**
 * Builds the warning that `drumline status` shows if a gRPC port may admit more callers than its operator expects:
 * either the port is reachable from other machines without certificates, or a changed token file is not in use.
 */
import { isLoopback, isUnixSocketAddress, parseHostPort } from "../input/host-port.js";
import type { Guard } from "./guard.js";

/** The text contains no address, so it is the same for every process, and `status` can show it just once. */
const OPEN = "anyone who can reach the API from another machine has full access: there are no certificates (tlsDir)";

/** Returns the warning for the server that is bound to `address`, or undefined if there is nothing to warn about. */
export function apiAccessWarning(address: string, guard: Guard | undefined): string | undefined {
  if (guard !== undefined) return guard.tokenRefusal;
  return isUnixSocketAddress(address) || isLoopback(parseHostPort(address)?.host ?? address) ? undefined : OPEN;
}
