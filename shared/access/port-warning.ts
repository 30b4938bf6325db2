/** A gRPC port may admit more callers than its operator expects. `drumline status` then shows this file's warning. */
import { isLoopback, isUnixSocketAddress, parseHostPort } from "../input/host-port.js";
import type { Guard } from "./server.js";

/** The warning contains no address, so that `status` can show it once for all processes. */
const OPEN = "anyone who can reach the API from another machine has full access: there are no certificates (tlsDir)";

/** Returns the warning for the server that is bound to `address`, or undefined if there is nothing to warn about. */
export function apiAccessWarning(address: string, guard: Guard | undefined): string | undefined {
  if (guard !== undefined) return guard.tokenRefusal;
  return isUnixSocketAddress(address) || isLoopback(parseHostPort(address)?.host ?? address) ? undefined : OPEN;
}
