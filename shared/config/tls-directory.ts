/**
 * Finds the certificate files for the setting `tlsDir`. The directory either contains the files of one machine or
 * caller, or is the output of `drumline certificates`, which has a subdirectory for each machine and caller. CLI
 * commands import this module, so it must stay small.
 */
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { errorText, OpError } from "../errors.js";

const CERTIFICATE = "tls.crt";
/** Name of the certificate that CLI commands use. */
export const ADMIN_CERTIFICATE_NAME = "admin";

/** The settings that `tlsDir` fills in. */
export interface TlsFiles {
  readonly tlsCa: string;
  readonly tlsCert: string;
  readonly tlsKey: string;
}

/**
 * Returns the TLS files of `machine`. A CLI command passes no `machine`. It gets the directory's only certificate, or
 * the certificate `admin` if there are several. Throws DL_ERR_INVALID_CONFIG.
 */
export function findTlsFiles(directory: string, machine?: string): TlsFiles {
  const names = namesIn(directory);
  if (names.includes(CERTIFICATE)) return filesIn(directory);
  const owners = names.filter((name) => holdsCertificate(join(directory, name)));
  const wanted = machine ?? (owners.length === 1 ? owners[0] : undefined) ?? ADMIN_CERTIFICATE_NAME;
  const found = owners.find((name) => name.toLowerCase() === wanted.toLowerCase());
  if (found !== undefined) return filesIn(join(directory, found));
  const has = owners.length === 0 ? "" : `, only for ${owners.sort().join(", ")}`;
  const next =
    machine === undefined
      ? "name the directory of one of them"
      : "correct host, or make one with drumline certificates";
  throw new OpError("DL_ERR_INVALID_CONFIG", `tlsDir ${directory} has no certificate for ${wanted}${has}: ${next}`);
}

function filesIn(directory: string): TlsFiles {
  return {
    tlsCa: join(directory, "ca.crt"),
    tlsCert: join(directory, CERTIFICATE),
    tlsKey: join(directory, "tls.key"),
  };
}

function namesIn(directory: string): string[] {
  try {
    return readdirSync(directory);
  } catch (error) {
    throw new OpError("DL_ERR_INVALID_CONFIG", `tlsDir ${directory} cannot be read (${errorText(error)})`);
  }
}

function holdsCertificate(directory: string): boolean {
  try {
    return readdirSync(directory).includes(CERTIFICATE);
  } catch {
    // The path is a file, or a directory of another user.
    return false;
  }
}
