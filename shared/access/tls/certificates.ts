/**
 * Loads the certificate of this process, and reloads it when its files change. New connections use the renewed
 * certificate. A warning is logged before the certificate expires.
 */
import { checkKeyIsPrivate } from "./key-mode.js";
import {
  type CertificateUse,
  type ClientCertificateFiles,
  certificateWarnings,
  loadTlsMaterial,
  type TlsMaterial,
  withoutRemovedCas,
} from "./material.js";
import { type FileWatchEnv, WatchedFiles } from "./watched-files.js";

const DAY_MS = 86_400_000;
const HOUR_MS = 3_600_000;
/** Days before the expiry at which daily warnings begin. */
const WARN_DAYS = 7;

/** The certificate files of a process, which are reloaded when they change. */
export type Certificates = WatchedFiles<keyof ClientCertificateFiles, TlsMaterial>;

/**
 * Reads the certificate files immediately, and returns an object that can reload them when they change. Throws
 * DL_ERR_INVALID_CONFIG, which names the file and what is expected. `name` is the name or address by which peers reach
 * this process; a warning is logged if the certificate does not contain `name`.
 */
export function openCertificates(
  files: ClientCertificateFiles,
  use: CertificateUse,
  env: FileWatchEnv,
  name?: string,
): Certificates {
  const { caFile, certFile, keyFile } = files;
  let warned = { atMs: 0, hasEnded: false };
  const onPoll = ({ expiresAtMs }: TlsMaterial): void => {
    const nowMs = env.wallClockMs();
    const leftMs = expiresAtMs - nowMs;
    const hasEnded = leftMs <= 0;
    const isRepeated = hasEnded === warned.hasEnded && nowMs - warned.atMs < DAY_MS;
    if (leftMs > WARN_DAYS * DAY_MS || isRepeated) return;
    warned = { atMs: nowMs, hasEnded };
    if (!hasEnded)
      env.logger.warn({ certFile, hoursLeft: Math.floor(leftMs / HOUR_MS) }, "the certificate expires soon");
    else env.logger.error({ certFile }, "the certificate has expired: peers refuse new connections");
  };
  return new WatchedFiles({
    kind: "certificates",
    paths: { caFile, certFile, keyFile },
    env,
    deleted: "refused",
    make: (contents) => {
      const material = loadTlsMaterial(contents, { files, use, wallClockMs: env.wallClockMs() });
      if (keyFile !== undefined) checkKeyIsPrivate("keyFile", keyFile, contents.keyFile?.mode ?? 0);
      for (const doubt of use === "host" ? certificateWarnings(material, name) : [])
        env.logger.warn({ certFile, caFile }, doubt);
      return material;
    },
    narrow: (current, contents) =>
      withoutRemovedCas(current, contents?.caFile?.bytes, { files, use, wallClockMs: env.wallClockMs() }),
    onPoll,
  });
}
