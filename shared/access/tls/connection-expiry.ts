/**
 * Checks the expiry of a certificate on an open connection. TLS checks a certificate only in the handshake, and a
 * resumed session skips the check.
 */
import type { PeerCertificate } from "node:tls";
import type { FileWatchEnv } from "./watched-files.js";

/** Returns true if the certificate expired more than `graceMs` ago. */
export function hasCertificateExpired(
  { valid_to: validTo }: Pick<PeerCertificate, "valid_to">,
  env: Pick<FileWatchEnv, "wallClockMs">,
  graceMs = 0,
): boolean {
  return Date.parse(validTo) + graceMs < env.wallClockMs();
}
