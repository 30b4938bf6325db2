/**
 * The credentials with which a CLI command calls masters and hosts: a certificate, or the token in DRUMLINE_TOKEN. The
 * certificate is given by the setting tlsDir, or by tlsCa, tlsCert and tlsKey. These settings come from the variables
 * DRUMLINE_TLS_… or from the configuration file. There is no option for the token, because other users can see command
 * lines.
 */

import { Access, type ClientAccess } from "../../../shared/access/index.js";
import { findTlsFiles, type TlsFiles } from "../../../shared/config/tls-directory.js";
import { invalidConfig } from "../../../shared/input/arguments.js";
import { omitUndefined } from "../../../shared/input/omit-undefined.js";
import { readConfigFileEntries } from "./config-file.js";

/** Loads the credentials of a command. Throws DL_ERR_INVALID_CONFIG if a file cannot be used. */
export function loadCliAccess(configPath: string | undefined, warn?: (text: string) => void): Access {
  return new Access(readCredentialSettings(configPath, warn));
}

/** Reads the paths of the TLS files, and the token, from the environment and the configuration file. */
export function readCredentialSettings(configPath: string | undefined, warn?: (text: string) => void): ClientAccess {
  const settings = readConfigFileEntries(configPath);
  const text = (key: string, env: string): string | undefined => {
    const value = process.env[env]?.trim() ?? settings.get(key)?.value;
    return value === undefined || value === "" ? undefined : String(value);
  };
  const directory = text("tlsDir", "DRUMLINE_TLS_DIR");
  const file = (key: keyof TlsFiles, env: string): string | undefined =>
    text(key, env) ?? (directory === undefined ? undefined : findTlsFiles(directory)[key]);
  const caFile = file("tlsCa", "DRUMLINE_TLS_CA");
  const certFile = file("tlsCert", "DRUMLINE_TLS_CERT");
  const keyFile = file("tlsKey", "DRUMLINE_TLS_KEY");
  const checksNames = text("tlsCheckNames", "DRUMLINE_TLS_CHECK_NAMES") ?? "true";
  const checkHostName = !/^(false|no|off|0)$/i.test(checksNames);
  if (checkHostName && !/^(true|yes|on|1)$/i.test(checksNames)) {
    warn?.(`tlsCheckNames is ${JSON.stringify(checksNames)}, expected true or false: names are checked`);
  }
  if (caFile === undefined && (certFile ?? keyFile) !== undefined) {
    throw invalidConfig("tlsCert and tlsKey need tlsCa, or the connection would not be encrypted: set all three");
  }
  const tls = caFile === undefined ? undefined : { caFile, ...omitUndefined({ certFile, keyFile }), checkHostName };
  const token = process.env["DRUMLINE_TOKEN"]?.trim();
  return { tls, token: token === "" ? undefined : token };
}
