/** Common setup of master and NodeHost processes: environment, metrics, bus. */
import { readFileSync } from "node:fs";
import { type Bus, createNatsBus, type NatsBusOptions } from "../../../shared/bus/index.js";
import { addressesOf, type MasterConfig, type NodeHostConfig } from "../../../shared/config/index.js";
import type { Env } from "../../../shared/env/env.js";
import { createRealEnv } from "../../../shared/env/real-env.js";
import { errorText, OpError } from "../../../shared/errors.js";
import { hostPortText, isLoopback, parseHostPort } from "../../../shared/input/host-port.js";
import { decodeText } from "../../../shared/input/input-text.js";
import { ProcessMetrics } from "../../server/process-metrics.js";
import type { Output } from "../common/output.js";
import { loggerOf } from "./logger.js";

/** Environment and metrics of a long-running process. `logFields` are added to every line of its log. */
export function processEnv(output: Output, settings: MasterConfig | NodeHostConfig, logFields = {}): ProcessEnv {
  const registry = new ProcessMetrics();
  const logger = loggerOf(output, settings.logLevel).child(logFields);
  const open = openAddresses(settings);
  if (open.length > 0) {
    const what =
      "anyone who can reach these addresses has full access: there are no certificates (tlsCa, tlsCert, tlsKey)";
    logger.warn({ addresses: open.join(" ") }, what);
  }
  return { env: createRealEnv({ logger, metrics: registry }), registry };
}

export interface ProcessEnv {
  readonly env: Env;
  readonly registry: ProcessMetrics;
}

/** Addresses for Raft and gRPC that other machines can reach although no certificates are configured. */
export function openAddresses(settings: MasterConfig | NodeHostConfig): readonly string[] {
  if (settings.tlsCert !== undefined) return [];
  const { raftAddress, apiAddress } = addressesOf(settings);
  const raft = listenOption(settings, raftAddress).listenAddress ?? raftAddress;
  return [raft, apiAddress].filter((address) => address !== undefined).filter((address) => !isLocal(address));
}

function isLocal(address: string): boolean {
  return isLoopback(parseHostPort(address)?.host ?? address);
}

/**
 * Connects in the background and retries forever, each time with the present content of the credential files. Throws
 * DL_ERR_INVALID_CONFIG if a file cannot be used at the start.
 */
export function busOf(
  settings: MasterConfig | NodeHostConfig,
  env: Env,
  name: string,
  findServers?: NatsBusOptions["findServers"],
): Bus {
  let access = natsAccess(settings);
  const renewSecrets = (): typeof access => {
    try {
      access = natsAccess(settings);
    } catch (error) {
      // The file may be in the middle of its renewal, and its last content may still be valid.
      env.logger.debug({ error: errorText(error) }, "connecting to the message bus with the previous credentials");
    }
    return access;
  };
  return createNatsBus({ servers: settings.nats, findServers, env, name, ...access, renewSecrets });
}

type NatsSettings = Pick<
  MasterConfig,
  | "natsUser"
  | "natsPassword"
  | "natsToken"
  | "natsCreds"
  | "natsNkey"
  | "natsCa"
  | "natsTlsFirst"
  | "natsInboxPrefix"
  | "tlsCert"
  | "tlsKey"
>;

/** Throws DL_ERR_INVALID_CONFIG, which names the file and its expected content. */
export function natsAccess(settings: NatsSettings): Omit<NatsBusOptions, "servers" | "env" | "name"> {
  const { natsUser, natsPassword, natsToken, natsCreds, natsNkey, natsCa, natsTlsFirst } = settings;
  // Only checked here, because the NATS client reads the CA file itself, for every connection.
  if (natsCa !== undefined) partOf("natsCa", natsCa, /-----BEGIN [A-Z ]*CERTIFICATE-----/, "PEM certificates");
  const { tlsCert: certFile, tlsKey: keyFile } = settings;
  // It is shown only to servers that ask for a certificate.
  const own = certFile === undefined || keyFile === undefined ? {} : { certFile, keyFile };
  const tls = { ...(natsCa === undefined ? {} : { caFile: natsCa, ...own }), handshakeFirst: natsTlsFirst };
  return {
    inboxPrefix: settings.natsInboxPrefix,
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

/** The seed is on a separate line. Comments and PEM-like frames may surround it. */
const SEED = /(?<=^[ \t]*)S[A-Z2-7]{57}(?=[ \t]*$)/m;
/** Two framed values, the JWT and the seed. The NATS client requires \n as line ending. */
const CREDENTIALS = /^(?:.*?---\n[^\n]+\n\s*---){2}.*$/s;

/** The part of the file that matches. Errors never quote the file, as it contains secrets. */
function partOf(key: string, path: string, part: RegExp, expected: string): string {
  let bytes: Uint8Array;
  try {
    bytes = readFileSync(path);
  } catch (error) {
    throw new OpError("DL_ERR_INVALID_CONFIG", `${key} ${path} cannot be read (${errorText(error)})`);
  }
  const [found] = part.exec(decodeText(bytes, `${key} ${path}`)) ?? [];
  if (found === undefined) throw new OpError("DL_ERR_INVALID_CONFIG", `${key} ${path} does not hold ${expected}`);
  return found;
}

/** Listen address, if it differs from the address that others use. */
export function listenOption(settings: MasterConfig | NodeHostConfig, address: string): { listenAddress?: string } {
  const { listenHost } = settings;
  if (listenHost === undefined) return {};
  return { listenAddress: hostPortText(listenHost, address.slice(address.lastIndexOf(":") + 1)) };
}
