/**
 * Validates the options of NodeHost.open before anything is opened. Each error names the field, its value and the valid
 * values.
 */

import type { MutualTls } from "../../../shared/access/tls/index.js";
import { findUnexpandedNewPath } from "../../../shared/config/unexpanded.js";
import { OpError } from "../../../shared/errors.js";
import { describeMismatch, formatForMessage, invalidConfig } from "../../../shared/input/arguments.js";
import {
  type ConfigRule,
  type ConfigRules,
  findProblems,
  hasMethods,
  holding,
  integerBetween,
  numberBetween,
  required,
} from "../../../shared/input/config-rules.js";
import { isUnixSocketAddress, parseHostPort } from "../../../shared/input/host-port.js";
import { findNatsLoginConflicts } from "../../../shared/input/nats-login.js";
import { ANY, BOOLEAN, FUNCTION, listOf, NAME, OptionTable, rule, STRING } from "../../../shared/input/option-table.js";
import { parseReservation, RESERVATION_FORMAT_HINT } from "../../../shared/input/reservation.js";
import { isObject } from "../../../shared/kinds.js";
import { LIMITS } from "../../../shared/limits.js";
import { isHostId } from "../../datadir/host-dir.js";
import type { HostListeners } from "../events/event-hub.js";
import type { HostLimits, MasterLink, NodeHostOptions, PortFactories } from "./options.js";

/**
 * The lowest snapshot rate limit, in bytes per second. At a lower rate, one chunk takes so long that the receiver
 * considers the stream stalled.
 */
const SNAPSHOT_RATE_MIN = 64 * 1024;
/** The kinds of state machine that an app may have. */
export const STATE_MACHINE_KINDS: readonly unknown[] = ["memory", "concurrent", "onDisk"];

const ADDRESS: ConfigRule = {
  ...rule("host:port", (value) => typeof value === "string" && parseHostPort(value) !== undefined),
  code: "DL_ERR_INVALID_ADDRESS",
};
const DIRECTORY = rule("a directory", NAME.accepts);
/** The contents of files are checked when they are opened. */
const PEM_FILE = required(rule("a PEM file", NAME.accepts));
const TEXT = rule("a non-empty string", NAME.accepts);
const SECRET = { ...TEXT, isSecret: true };
const INTERVAL = numberBetween(Number.MIN_VALUE, Infinity, "more than 0 milliseconds");
const RATE = zeroOr(SNAPSHOT_RATE_MIN, Infinity, `0 (no limit) or at least ${SNAPSHOT_RATE_MIN}`);
const RATE_OR_NULL = rule(RATE.expected, (value) => RATE.accepts(value ?? 0));
const APP = rule("an app", (app) => {
  const { name, kind, create } = Object(app);
  return isObject(app) && NAME.accepts(name) && STATE_MACHINE_KINDS.includes(kind) && FUNCTION.accepts(create);
});
const { sessionTimeoutMsMin, sessionTimeoutMsMax, dataCheckIntervalMsMin } = LIMITS;

/** `checkNodeHostOptions` adds the checks that concern several options. */
const RULES: ConfigRules<NodeHostOptions> = {
  raftAddress: required(ADDRESS),
  listenAddress: ADDRESS,
  dataDir: required(DIRECTORY),
  walDir: DIRECTORY,
  hostId: rule("a UUID in lower case", (id) => typeof id === "string" && isHostId(id)),
  deploymentId: integerBetween(1, Number.MAX_SAFE_INTEGER, "an integer from 1 to 2^53 - 1"),
  rttMs: numberBetween(1, 60_000, "1 to 60000 milliseconds"),
  labels: rule(
    "an object with string values",
    (labels) => isObject(labels) && !Array.isArray(labels) && Object.values(labels).every(STRING.accepts),
  ),
  reserved: rule(RESERVATION_FORMAT_HINT, (label) => parseReservation(label) !== undefined),
  region: STRING,
  apiAddress: {
    ...ADDRESS,
    accepts: (value) => ADDRESS.accepts(value) || (typeof value === "string" && isUnixSocketAddress(value)),
  },
  apiListenAddress: ADDRESS,
  mutualTls: holding<MutualTls>({ caFile: PEM_FILE, certFile: PEM_FILE, keyFile: PEM_FILE, checkHostName: BOOLEAN }),
  insecure: BOOLEAN,
  tokenFile: rule("a file", NAME.accepts),
  apps: listOf(APP, "a list of { name, kind, create }"),
  master: holding<MasterLink>({
    nats: ANY,
    client: FUNCTION,
    reportIntervalMs: INTERVAL,
    peerSilenceMs: INTERVAL,
    controlSignatures: rule("accept or require", (mode) => mode === "accept" || mode === "require"),
    natsUser: TEXT,
    natsPassword: SECRET,
    natsToken: SECRET,
    natsCreds: TEXT,
    natsNkey: TEXT,
    natsCa: TEXT,
    natsInboxPrefix: TEXT,
    natsTlsFirst: BOOLEAN,
  }),
  limits: holding<HostLimits>({
    snapshotSendBytesPerSecond: RATE_OR_NULL,
    snapshotReceiveBytesPerSecond: RATE_OR_NULL,
  }),
  notifyCommit: BOOLEAN,
  sessionTimeoutMs: zeroOr(
    sessionTimeoutMsMin,
    sessionTimeoutMsMax,
    `0 (off), or ${sessionTimeoutMsMin} to ${sessionTimeoutMsMax} milliseconds`,
  ),
  dataCheckIntervalMs: zeroOr(
    dataCheckIntervalMsMin,
    Infinity,
    `0 (off), or at least ${dataCheckIntervalMsMin} milliseconds`,
  ),
  metrics: objectWith("counter", "gauge", "histogram"),
  shardMetrics: BOOLEAN,
  listeners: rule("an object of functions", isObject),
  logger: objectWith("debug", "info", "warn", "error", "child"),
  onFatal: FUNCTION,
  env: objectWith("now", "wallClockMs", "crc32"),
  files: objectWith("open", "list", "rename", "syncDirectory"),
  factories: holding<PortFactories>({
    logDb: FUNCTION,
    transport: FUNCTION,
    registry: FUNCTION,
    lock: FUNCTION,
    api: FUNCTION,
  }),
};

const LISTENERS = new OptionTable<HostListeners>(
  {
    leaderUpdated: FUNCTION,
    replicaReady: FUNCTION,
    replicaUnloaded: FUNCTION,
    replicaDeleted: FUNCTION,
    replicaFaulted: FUNCTION,
    membershipChanged: FUNCTION,
    snapshotCreated: FUNCTION,
    snapshotReceived: FUNCTION,
    snapshotRecovered: FUNCTION,
    snapshotCompacted: FUNCTION,
    logCompacted: FUNCTION,
    logDbCompacted: FUNCTION,
    snapshotSendStarted: FUNCTION,
    snapshotSendCompleted: FUNCTION,
    snapshotSendAborted: FUNCTION,
    connectionEstablished: FUNCTION,
    connectionFailed: FUNCTION,
    directoryRefused: FUNCTION,
    hostShuttingDown: FUNCTION,
  },
  { error: invalidConfig },
);

/** Validates the options. Throws DL_ERR_INVALID_CONFIG or DL_ERR_INVALID_ADDRESS. */
export function checkNodeHostOptions(options: NodeHostOptions): void {
  const [problem] = findProblems("NodeHost.open", RULES, options, formatForMessage);
  if (problem !== undefined) throw new OpError(problem.code, problem.text);
  const { mutualTls, tokenFile, reserved, labels = {}, listeners = {}, master } = options;
  for (const name of ["dataDir", "walDir"] as const) {
    const mistake = findUnexpandedNewPath(options[name] ?? "");
    if (mistake !== undefined) throw invalidConfig(`${name} is ${JSON.stringify(options[name])}, ${mistake}`);
  }
  if (mutualTls === undefined) {
    if (tokenFile !== undefined) bad("mutualTls", mutualTls, "certificates beside tokenFile: tokens need TLS");
    if (master?.controlSignatures === "require") bad("mutualTls", mutualTls, "certificates to verify signatures");
  }
  const own = parseReservation(reserved);
  if (own !== undefined && Object.hasOwn(labels, own.key) && labels[own.key] !== own.value) {
    const label = JSON.stringify(`${own.key}=${labels[own.key]}`);
    throw invalidConfig(`reserved is "${reserved}", but the host has the label ${label}: change one of them`);
  }
  for (const [key, listener] of Object.entries(listeners))
    if (listener !== undefined && typeof listener !== "function") bad(`listeners.${key}`, listener, "a function");
  // A plain object holds only listeners. An instance of a class may have other methods too.
  if (Object.getPrototypeOf(listeners) === Object.prototype) LISTENERS.check("listeners", listeners);
  if (master !== undefined) checkNats(master);
}

function checkNats(master: MasterLink): void {
  const { nats, client, natsInboxPrefix = "_INBOX" } = master;
  const isBus = isObject(nats) && hasMethods(nats, ["publish", "subscribe"]);
  const areServers = NAME.accepts(nats) || (Array.isArray(nats) && nats.length > 0 && nats.every(NAME.accepts));
  const isUnused = client !== undefined && (nats === undefined || nats === "");
  if (!areServers && !isBus && !isUnused) bad("master.nats", nats, "servers, or a bus");
  const [conflict] = findNatsLoginConflicts(master);
  if (conflict !== undefined) throw invalidConfig(`master.${conflict}`);
  // The NATS server drops a connection that subscribes to an invalid subject, so the host would reconnect forever.
  if (areServers && natsInboxPrefix.split(".").some((token) => /^[*>]?$|\s/.test(token)))
    bad("master.natsInboxPrefix", natsInboxPrefix, "a NATS subject without spaces or wildcards, such as _INBOX.host1");
}

function zeroOr(min: number, max: number, expected: string): ConfigRule {
  const { accepts } = numberBetween(min, max, expected);
  return rule(expected, (value) => value === 0 || accepts(value));
}

function objectWith(...methods: readonly string[]): ConfigRule {
  return rule(`an object with ${methods.join(", ")}`, (part) => isObject(part) && hasMethods(part, methods));
}

function bad(name: string, value: unknown, expected: string): never {
  throw invalidConfig(describeMismatch(name, value, expected));
}
