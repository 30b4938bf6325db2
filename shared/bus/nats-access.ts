/**
 * Creates a NATS connection from the settings of a CLI command or an embedded host, and checks the files that those
 * settings name.
 */
import { readFileSync, statSync } from "node:fs";
import { checkKeyIsPrivate } from "../access/tls/key-mode.js";
import { errorText, OpError } from "../errors.js";
import { decodeTextFile } from "../input/input-text.js";
import { createNatsBus, type NatsBusOptions } from "./nats-bus.js";
import type { Bus } from "./port.js";

/** Credentials and TLS for the NATS servers. They mean the same as the settings of `drumline nodehost`. */
export interface NatsAccess {
  /** NATS user. Default: none. */
  readonly natsUser?: string | undefined;
  /** Password of `natsUser`. Default: none. */
  readonly natsPassword?: string | undefined;
  /** NATS token. Default: none. */
  readonly natsToken?: string | undefined;
  /** Path of a creds file. It is read again for each connection. Default: none. */
  readonly natsCreds?: string | undefined;
  /** Path of a file with an nkey seed. It is read again for each connection. Default: none. */
  readonly natsNkey?: string | undefined;
  /**
   * Path of the CA certificate of the NATS servers. Setting this option enables TLS. If a server asks for a client
   * certificate, this process presents the certificate from `mutualTls`. Default: none.
   */
  readonly natsCa?: string | undefined;
  /** Prefix of the reply subjects. `_INBOX.NAME` keeps replies private from other NATS users. Default `_INBOX`. */
  readonly natsInboxPrefix?: string | undefined;
  /** Whether the servers expect TLS from the first byte (`handshake_first`). Default false. */
  readonly natsTlsFirst?: boolean | undefined;
}

interface NatsSettings extends NatsAccess {
  /** The certificate of this process. */
  readonly tlsCert?: string | undefined;
  /** The key of that certificate. */
  readonly tlsKey?: string | undefined;
}

/**
 * Connects in the background and retries forever, each time with the current content of the credential files. Throws
 * DL_ERR_INVALID_CONFIG if a file cannot be used at the start.
 */
export function connectNats(
  settings: NatsSettings,
  options: Pick<NatsBusOptions, "servers" | "findServers" | "env" | "name">,
): Bus {
  let access = loadNatsCredentials(settings);
  const renewSecrets = (): typeof access => {
    try {
      access = loadNatsCredentials(settings);
    } catch (error) {
      // Keep the previous credentials, which may still be valid. The file may be in the middle of being replaced.
      const { logger } = options.env;
      logger.debug({ error: errorText(error) }, "connecting to the message bus with the previous credentials");
    }
    return access;
  };
  return createNatsBus({ ...options, ...access, renewSecrets });
}

/**
 * Reads the credential files and returns the options for the NATS bus. Throws DL_ERR_INVALID_CONFIG, which names the
 * file and its expected content.
 */
export function loadNatsCredentials(settings: NatsSettings): Omit<NatsBusOptions, "servers" | "env" | "name"> {
  const {
    natsUser,
    natsPassword,
    natsToken,
    natsCreds,
    natsNkey,
    natsCa,
    natsInboxPrefix,
    natsTlsFirst = false,
  } = settings;
  // The CA file is only validated here, not loaded, because the NATS client reads it itself for every connection.
  if (natsCa !== undefined) partOf("natsCa", natsCa, /-----BEGIN [A-Z ]*CERTIFICATE-----/, "PEM certificates");
  const { tlsCert: certFile, tlsKey: keyFile } = settings;
  // The certificate of this process is presented only to servers that ask for a client certificate.
  const own = certFile === undefined || keyFile === undefined ? {} : { certFile, keyFile };
  const tls = { ...(natsCa === undefined ? {} : { caFile: natsCa, ...own }), handshakeFirst: natsTlsFirst };
  return {
    ...(natsInboxPrefix === undefined ? {} : { inboxPrefix: natsInboxPrefix }),
    ...(natsUser === undefined ? {} : { user: natsUser }),
    ...(natsPassword === undefined ? {} : { pass: natsPassword }),
    ...(natsToken === undefined ? {} : { token: natsToken }),
    ...(natsCreds === undefined
      ? {}
      : { creds: partOf("natsCreds", natsCreds, CREDENTIALS, "what `nsc generate creds` writes") }),
    ...(natsNkey === undefined ? {} : { nkeySeed: partOf("natsNkey", natsNkey, SEED, "a line with a seed (SU…)") }),
    ...(natsCa === undefined && !natsTlsFirst ? {} : { tls }),
  };
}

/** Matches an nkey seed, which is on a line of its own. Comments and PEM-like delimiter lines may surround it. */
const SEED = /(?<=^[ \t]*)S[A-Z2-7]{57}(?=[ \t]*$)/m;
/**
 * Matches a creds file: the JWT and the seed, each between delimiter lines. The NATS client requires LF line endings.
 */
const CREDENTIALS = /^(?:.*?---\n[^\n]+\n\s*---){2}.*$/s;

/** Reads a file and returns the part that matches `part`. Errors never quote the file, because it contains secrets. */
function partOf(key: string, path: string, part: RegExp, expected: string): string {
  let bytes: Uint8Array;
  try {
    bytes = readFileSync(path);
  } catch (error) {
    throw new OpError("DL_ERR_INVALID_CONFIG", `${key} ${path} cannot be read (${errorText(error)})`);
  }
  const [found] = part.exec(decodeTextFile(bytes, `${key} ${path}`)) ?? [];
  if (found === undefined) throw new OpError("DL_ERR_INVALID_CONFIG", `${key} ${path} does not hold ${expected}`);
  if (key !== "natsCa") checkKeyIsPrivate(key, path, statSync(path).mode);
  return found;
}
