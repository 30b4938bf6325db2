/**
 * All settings of masters and NodeHosts with their types, defaults and help. A setting's key in the schema determines
 * the names of its flag (`--wal-dir`), its environment variable (`DRUMLINE_WAL_DIR`) and its YAML key (`walDir`).
 */
import { z } from "zod";
import { LIMITS } from "../limits.js";
import { isUuid } from "../types/ids.js";
import { DOWN_AFTER_MAX_MS, DOWN_AFTER_MIN_MS } from "./timing.js";
import {
  addressSetting,
  bandwidthSetting,
  booleanSetting,
  countOrAutoSetting,
  cronSetting,
  durationOrOffSetting,
  durationSetting,
  enumSetting,
  hostNameListSetting,
  hostNameSetting,
  integerSetting,
  labelsSetting,
  listSetting,
  masterListSetting,
  natsServersSetting,
  natsSubjectSetting,
  originListSetting,
  reservationSetting,
  secretSetting,
  textSetting,
} from "./values.js";

/** The kinds of process that have settings. "serve" runs a master and a host. */
export type ProcessKind = "master" | "nodehost" | "serve";

/** Apps that every host offers by default. */
export const DEFAULT_APPS: readonly string[] = ["kv", "kv-disk"];

/** The offset of each port from the base port, which is the setting `ports`. */
export const PORT_OFFSETS = { raft: 0, api: 1, http: 2 } as const;

/** Upper limit of the setting `instances`. It is higher than the number of cores of any machine. */
const INSTANCES_MAX = 256;

const file = (what: string) => textSetting(`expected the path of ${what}`).optional();
const listenAddress = addressSetting.optional();

const common = {
  masters: masterListSetting
    .optional()
    .describe("host:port of each master's Raft port; a bare port means this machine"),
  nats: natsServersSetting.default(["nats://127.0.0.1:4222"]).describe("NATS servers"),
  natsUser: textSetting("expected a user name").optional().describe("NATS user"),
  natsPassword: secretSetting("expected a password")
    .optional()
    .describe("NATS password; as a flag it shows in the process list"),
  natsToken: secretSetting("expected a token")
    .optional()
    .describe("NATS token; as a flag it shows in the process list"),
  natsCreds: file("a creds file").describe("NATS creds file, read again for each connection"),
  natsNkey: file("an nkey seed file").describe("NATS nkey seed file"),
  natsCa: file("a PEM file").describe("CA certificate of the NATS servers; enables TLS"),
  natsInboxPrefix: natsSubjectSetting
    .default("_INBOX")
    .describe("prefix of the NATS reply subjects; _INBOX.NAME keeps replies private from other NATS users"),
  natsTlsFirst: booleanSetting
    .default(false)
    .describe("whether the NATS servers expect TLS from the first byte (handshake_first)"),
  data: textSetting("expected a directory").describe("data directory of this process; never share or copy it"),
  walDir: textSetting("expected a directory")
    .optional()
    .describe("directory of the write-ahead log, to put it on a separate disk"),
  host: hostNameSetting.default("127.0.0.1").describe("name or address of this machine"),
  ports: integerSetting(0, 65_533)
    .optional()
    .describe("base port: Raft uses this port, the gRPC API port + 1, and HTTP port + 2; 0 = any free ports"),
  raftAddress: listenAddress.describe("host:port of the Raft port, instead of host and ports"),
  apiAddress: listenAddress.describe("host:port of the gRPC API, instead of host and ports"),
  httpAddress: listenAddress.describe(
    "host:port for health checks, metrics and a master's dashboard; with certificates, only this publishes the dashboard",
  ),
  listenHost: hostNameSetting
    .optional()
    .describe("address to bind all ports to, if it differs from host; :: = all IPv4 and IPv6 addresses"),
  tlsDir: textSetting("expected a directory")
    .optional()
    .describe(
      "directory created by `drumline certificates`, or this machine's subdirectory; sets tlsCa, tlsCert and tlsKey",
    ),
  tlsCert: file("a PEM file").describe(
    "this process's certificate; enables mutual TLS on the Raft port and the gRPC API",
  ),
  tlsKey: file("a PEM file").describe("private key of this process's certificate"),
  tlsCa: file("a PEM file").describe("CA that signs all certificates of the deployment"),
  tlsCheckNames: booleanSetting
    .default(true)
    .describe("whether to verify that a server's certificate matches its host name or address"),
  insecure: booleanSetting
    .default(false)
    .describe("whether ports may listen beyond loopback without certificates; whoever reaches them has full access"),
  controlSignatures: enumSetting("expected accept or require", ["accept", "require"])
    .optional()
    .describe("`require`, the default with certificates, rejects unsigned NATS control messages; `accept` obeys them"),
  tokenFile: file("a file of tokens").describe(
    "file of tokens for calling the gRPC API without a certificate; needs TLS",
  ),
  downAfter: durationSetting(DOWN_AFTER_MIN_MS, DOWN_AFTER_MAX_MS)
    .prefault("5m")
    .describe(
      "how long a host may be unresponsive before its replicas are replaced; the other failure detection timeouts derive from it",
    ),
  rttMs: integerSetting(1, 60_000)
    .default(50)
    .describe("length of a tick in milliseconds: about a round trip between hosts"),
  electionTicks: integerSetting(2, 10_000).default(10).describe("ticks without a leader before an election"),
  heartbeatTicks: integerSetting(1, 1_000).default(1).describe("ticks between heartbeats"),
  snapshotEntries: integerSetting(0, 2 ** 40)
    .default(10_000)
    .describe("applied entries between automatic snapshots; 0 = off"),
  compactionOverhead: integerSetting(0, 2 ** 40)
    .default(1_000)
    .describe(
      "log entries to keep after a snapshot, for slow followers; the default goes by the size of the state instead",
    ),
  dataCheckInterval: durationOrOffSetting(LIMITS.dataCheckIntervalMsMin, 365 * 86_400_000)
    .prefault("7d")
    .describe("interval between background checksum verifications of the stored data; `off` disables them"),
  shutdownTimeout: durationSetting(0, 3_600_000)
    .prefault("15s")
    .describe("time allowed for a graceful shutdown after SIGTERM"),
  logLevel: enumSetting("expected debug, info, warn or error", ["debug", "info", "warn", "error"])
    .default("info")
    .describe("minimum level of log messages"),
};

const deploymentId = integerSetting(1, Number.MAX_SAFE_INTEGER);

const master = {
  deploymentId: deploymentId.describe("deployment id, generated by `drumline init`"),
  ...common,
  spareMasters: masterListSetting
    .optional()
    .describe("host:port of spare masters, which replace lost ones automatically; start them like the others"),
  removeDownAfter: durationOrOffSetting(DOWN_AFTER_MIN_MS, 365 * 86_400_000)
    .prefault("off")
    .describe(
      "permanently remove a host that has been down without replicas for this long; not for persistent volumes",
    ),
  planner: file("a module").describe(
    "custom planner module, whose `plan` function places the shards that have the rule balance=planner",
  ),
  backupDir: textSetting("expected an absolute path")
    .refine((path) => path.startsWith("/"), { error: "expected an absolute path" })
    .optional()
    .describe("where the leading master collects backups; hosts need no access to it"),
  backupSchedule: cronSetting
    .default("0 3 * * *")
    .describe("schedule of automatic backups to backupDir, as a cron expression in local time"),
  backupKeep: integerSetting(1, 10_000).default(7).describe("number of backups to keep"),
  scrubSchedule: cronSetting
    .optional()
    .describe(
      "schedule of scrubs, which replace replicas that differ from the majority, as a cron expression in local time",
    ),
  balanceWindow: cronSetting
    .optional()
    .describe(
      "start of the window in which replicas and leaders may be moved for balancing: cron expression in local time",
    ),
  balanceWindowLength: durationSetting(60_000, 604_800_000).prefault("4h").describe("length of a balancing window"),
};

const nodehost = {
  deploymentId: deploymentId.optional().describe("deployment id; fetched from the masters at the first start"),
  ...common,
  hostId: textSetting("expected a UUID")
    .toLowerCase()
    .refine(isUuid, { error: "expected a UUID" })
    .optional()
    .describe("identity of this host, a UUID; generated at the first start"),
  instances: countOrAutoSetting(INSTANCES_MAX)
    .default(1)
    .describe(
      "number of host processes to run; auto = one per core, minus one with three or more cores, and at most one per 512 MiB",
    ),
  labels: labelsSetting.default({}).describe("key=value pairs that placement rules use, such as zone and machine"),
  reserved: reservationSetting
    .optional()
    .describe("a label such as pool=big; the host gets it, and takes only shards whose placement rules name it"),
  objectsPort: integerSetting(0, 65_535)
    .optional()
    .describe("port for calling objects with JSON over HTTP; 0 = any free port"),
  objectsHosts: hostNameListSetting
    .optional()
    .describe("additional host names to accept on objectsPort, such as a proxy's"),
  objectsOrigins: originListSetting
    .optional()
    .describe("browser origins that may call objectsPort, such as https://shop.example"),
  objectsShowKeys: booleanSetting
    .default(false)
    .describe("whether the dashboard, which has no login, shows the keys of this host's busiest objects"),
  objectsEffects: integerSetting(1, 1_000_000)
    .default(1024)
    .describe("maximum number of concurrent effects on the host"),
  objectsEffectsEach: integerSetting(1, 1_000_000)
    .default(256)
    .describe("maximum concurrent effects with the same type and name; one object may use an eighth of them"),
  region: textSetting("expected a name").optional().describe("region that the host reports"),
  snapshotBandwidth: bandwidthSetting
    .prefault("50MB")
    .describe(
      "snapshot bandwidth in bytes per second, in each direction; 0 = no limit; `scheduler limits` overrides it",
    ),
  apps: listSetting("expected names or paths of app modules")
    .default([...DEFAULT_APPS])
    .describe("app modules to load"),
  sessionTimeout: durationSetting(LIMITS.sessionTimeoutMsMin, LIMITS.sessionTimeoutMsMax)
    .optional()
    .describe("idle time after which client sessions are closed (default: never); use the same value on all hosts"),
};

/** `serve` runs a master and a host, and so has the settings of both. */
const serve = {
  ...master,
  ...nodehost,
  data: common.data.describe("directory for all data of this machine; never share it"),
  ports: integerSetting(0, 65_533)
    .default(7500)
    .describe(
      "base port: the gRPC API uses port + 1, HTTP port + 2, and a single process's admin API port + 3; 0 = any free ports",
    ),
};

/** The zod schema of the settings of each kind of process. */
export const SCHEMAS = {
  master: z.strictObject(master),
  nodehost: z.strictObject(nodehost),
  serve: z.strictObject(serve),
};

export type MasterConfig = z.infer<typeof SCHEMAS.master>;
export type NodeHostConfig = z.infer<typeof SCHEMAS.nodehost>;
export type ServeConfig = z.infer<typeof SCHEMAS.serve>;
/** Maps each kind of process to the type of its settings. */
export interface ConfigByProcessKind {
  readonly master: MasterConfig;
  readonly nodehost: NodeHostConfig;
  readonly serve: ServeConfig;
}

/**
 * Settings that protect access or data. In the file, they may be left out, but an empty value is an error: it may come
 * from an unset variable in a template, and must not silently turn the protection off.
 */
export const NON_EMPTY_SETTINGS: ReadonlySet<string> = new Set([
  "masters",
  "tlsDir",
  "tlsCert",
  "tlsKey",
  "tlsCa",
  "tokenFile",
  "natsUser",
  "natsPassword",
  "natsToken",
  "natsCreds",
  "natsNkey",
  "natsCa",
  "backupDir",
]);

const OF_SHARDS = "each shard gets the value of the masters when it is created";

/** Settings that one kind of process accepts without using them, and why. */
export const UNUSED_SETTINGS: Readonly<Record<ProcessKind, Readonly<Record<string, string>>>> = {
  master: { walDir: "its log is in its data directory" },
  nodehost: {
    electionTicks: OF_SHARDS,
    heartbeatTicks: OF_SHARDS,
    snapshotEntries: OF_SHARDS,
    compactionOverhead: OF_SHARDS,
  },
  serve: {},
};

/** Describes one setting: its names in the file, as a flag and as an environment variable, and its help text. */
export interface SettingDescriptor {
  /** Name in YAML and in code. */
  readonly key: string;
  /** Name on the command line, with the two dashes. */
  readonly flag: string;
  readonly env: string;
  readonly help: string;
  /** The default value as a user would type it, or "" if there is no default. */
  readonly defaultText: string;
}

/** Returns all settings of one kind of process, in the order of the schema. */
export function settingsOf(kind: ProcessKind): SettingDescriptor[] {
  return Object.entries(SCHEMAS[kind].shape).map(([key, schema]) => {
    const words = key.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);
    const env = `DRUMLINE_${words.replaceAll("-", "_").toUpperCase()}`;
    const unused = UNUSED_SETTINGS[kind][key];
    if (unused !== undefined) return { key, flag: `--${words}`, env, help: `no effect: ${unused}`, defaultText: "" };
    return { key, flag: `--${words}`, env, help: schema.description ?? "", defaultText: defaultTextOf(schema) };
  });
}

function defaultTextOf({ def }: { readonly def: object }): string {
  const value: unknown = "defaultValue" in def ? def.defaultValue : undefined;
  if (Array.isArray(value)) return value.join(",");
  return value === undefined || typeof value === "object" ? "" : String(value);
}
