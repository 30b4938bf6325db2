/** What `status` says about a gRPC port that lets in more callers than its operator may think. */
import { isLoopback, isSocketAddress, parseHostPort } from "../input/host-port.js";
import type { Guard } from "./server.js";

/** The warning contains no address, so that `status` can show it once for all processes. */
const OPEN = "anyone who can reach the API from another machine has full access: there are no certificates (tlsDir)";

/** `address` is the bound one. Undefined if all is well. */
export function portWarning(address: string, guard: Guard | undefined): string | undefined {
  if (guard !== undefined) return guard.tokenRefusal;
  return isSocketAddress(address) || isLoopback(parseHostPort(address)?.host ?? address) ? undefined : OPEN;
}
