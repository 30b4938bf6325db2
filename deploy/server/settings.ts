/** The settings that apply to a single-process deployment, and the addresses that follow from them. */

import type { MutualTls } from "../../shared/access/tls/index.js";
import type { MasterConfig, NodeHostConfig } from "../../shared/config/index.js";
import { formatHostPort } from "../../shared/input/host-port.js";
import { omitUndefined } from "../../shared/input/omit-undefined.js";

/**
 * Keys of the settings that apply to a single-process deployment. The other settings concern NATS, Raft ports, or the
 * choice between hosts.
 */
export const SINGLE_PROCESS_SETTING_KEYS = [
  ...([
    "deploymentId",
    "data",
    "walDir",
    "hostId",
    "host",
    "listenHost",
    "ports",
    "apiAddress",
    "httpAddress",
  ] as const),
  ...([
    "tlsCa",
    "tlsCert",
    "tlsKey",
    "tlsCheckNames",
    "tokenFile",
    "insecure",
    "objectsPort",
    "objectsHosts",
    "objectsOrigins",
    "objectsShowKeys",
    "objectsEffects",
    "objectsEffectsEach",
  ] as const),
  ...(["downAfter", "rttMs", "electionTicks", "heartbeatTicks", "snapshotEntries", "compactionOverhead"] as const),
  ...(["labels", "region", "sessionTimeout", "backupDir", "backupSchedule", "backupKeep", "scrubSchedule"] as const),
  "dataCheckInterval",
] as const;

type All = Omit<MasterConfig, "deploymentId"> & NodeHostConfig;

/** Settings of a single-process deployment, already validated by the schemas. A missing setting has its default. */
export type SingleProcessSettings = { readonly data: string } & {
  readonly [Key in Exclude<(typeof SINGLE_PROCESS_SETTING_KEYS)[number], "data">]?: All[Key] | undefined;
};

/**
 * The defaults of the configuration schemas. They are repeated here because loading the schema library would take a
 * tenth of the start-up time.
 */
export const SINGLE_PROCESS_DEFAULTS = {
  host: "127.0.0.1",
  downAfter: 300_000,
  rttMs: 50,
  electionTicks: 10,
  heartbeatTicks: 1,
  snapshotEntries: 10_000,
  compactionOverhead: 1_000,
  backupSchedule: "0 3 * * *",
  backupKeep: 7,
};

/** Settings with all defaults filled in. */
export type SingleProcessSettingsWithDefaults = SingleProcessSettings & Readonly<typeof SINGLE_PROCESS_DEFAULTS>;

/**
 * The number to add to the setting `ports` to get each port. For example, with `ports: 7000` the API uses port 7001.
 * `api` and `http` have the same offsets as on a host in a cluster. Offset 0 is the Raft port of such a host, which a
 * single process does not bind.
 */
export const SINGLE_PROCESS_PORT_OFFSETS = { api: 1, http: 2, admin: 3 } as const;

/** Adds the defaults. */
export function withSingleProcessDefaults(settings: SingleProcessSettings): SingleProcessSettingsWithDefaults {
  const given = Object.entries(settings).filter(([, value]) => value !== undefined);
  return { ...SINGLE_PROCESS_DEFAULTS, ...Object.fromEntries(given), data: settings.data };
}

/** A TCP port: the address that others use, and the one to bind. */
export interface PortAddresses {
  readonly address: string;
  readonly listen: string;
}

/** Returns the addresses of the named port, or undefined if the settings do not open it. */
export function portAddressesOf(
  settings: SingleProcessSettings & { readonly host: string },
  name: keyof typeof SINGLE_PROCESS_PORT_OFFSETS | "objects",
): PortAddresses | undefined {
  const { host, listenHost = host, ports, apiAddress, httpAddress, objectsPort } = settings;
  const explicit = { api: apiAddress, http: httpAddress, admin: undefined, objects: undefined }[name];
  if (explicit !== undefined) return { address: explicit, listen: explicit };
  const port = name === "objects" ? objectsPort : ports && ports + SINGLE_PROCESS_PORT_OFFSETS[name];
  return port === undefined
    ? undefined
    : { address: formatHostPort(host, port), listen: formatHostPort(listenHost, port) };
}

/** True if the dashboard of a process with these settings is served only on loopback. */
export function isDashboardLocal({ tlsCert, httpAddress }: SingleProcessSettings): boolean {
  return tlsCert !== undefined && httpAddress === undefined;
}

/** Certificates and tokens of a master or host. */
export interface TlsAndTokenOptions {
  readonly mutualTls: MutualTls;
  readonly tokenFile?: string;
}

/** Returns the TLS files and the token file of the settings, or undefined if no certificates are set. */
export function tlsAndTokenOptionsOf(settings: SingleProcessSettings): TlsAndTokenOptions | undefined {
  const {
    tlsCa: caFile,
    tlsCert: certFile,
    tlsKey: keyFile,
    tlsCheckNames: checkHostName = true,
    tokenFile,
  } = settings;
  if (caFile === undefined || certFile === undefined || keyFile === undefined) return undefined;
  return { mutualTls: { caFile, certFile, keyFile, checkHostName }, ...omitUndefined({ tokenFile }) };
}
