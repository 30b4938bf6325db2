/**
 * Validates the options of NodeHost.open before anything is opened. Each error names the field, its value and the valid
 * values.
 */

import { findUnexpandedNewPath } from "../../../shared/config/unexpanded.js";
import { describeMismatch, invalidConfig } from "../../../shared/input/arguments.js";
import { isUnixSocketAddress } from "../../../shared/input/host-port.js";
import { ANY, FUNCTION, nested, OptionTable } from "../../../shared/input/option-table.js";
import { parseReservation, RESERVATION_FORMAT_HINT } from "../../../shared/input/reservation.js";
import { LIMITS } from "../../../shared/limits.js";
import type { MutualTls } from "../../../shared/tls/index.js";
import { isSafeUint } from "../../../shared/types/ids.js";
import { isHostId } from "../../datadir/host-dir.js";
import type { HostListeners } from "../events/event-hub.js";
import { checkAddress, type HostLimits, type MasterLink, type NodeHostOptions, type PortFactories } from "./options.js";

/**
 * The lowest snapshot rate limit, in bytes per second. At a lower rate, one chunk takes so long that the receiver
 * considers the stream stalled.
 */
const SNAPSHOT_RATE_MIN = 64 * 1024;
/** The kinds of state machine that an app may have. */
export const STATE_MACHINE_KINDS: readonly unknown[] = ["memory", "concurrent", "onDisk"];
const LOGGER = ["debug", "info", "warn", "error", "child"] as const;
const METRICS = ["counter", "gauge", "histogram"] as const;

/** The names of the options. `checkNodeHostOptions` checks the values, which have ranges and depend on each other. */
const OPTIONS = new OptionTable<NodeHostOptions>(
  {
    raftAddress: ANY,
    listenAddress: ANY,
    dataDir: ANY,
    walDir: ANY,
    hostId: ANY,
    deploymentId: ANY,
    rttMs: ANY,
    labels: ANY,
    reserved: ANY,
    region: ANY,
    apiAddress: ANY,
    apiListenAddress: ANY,
    mutualTls: nested<MutualTls>({ caFile: ANY, certFile: ANY, keyFile: ANY, checkHostName: ANY }),
    insecure: ANY,
    tokenFile: ANY,
    apps: ANY,
    master: nested<MasterLink>({
      nats: ANY,
      client: ANY,
      reportIntervalMs: ANY,
      peerSilenceMs: ANY,
      controlSignatures: ANY,
      natsUser: ANY,
      natsPassword: ANY,
      natsToken: ANY,
      natsCreds: ANY,
      natsNkey: ANY,
      natsCa: ANY,
      natsInboxPrefix: ANY,
      natsTlsFirst: ANY,
    }),
    limits: nested<HostLimits>({ snapshotSendBytesPerSecond: ANY, snapshotReceiveBytesPerSecond: ANY }),
    notifyCommit: ANY,
    sessionTimeoutMs: ANY,
    dataCheckIntervalMs: ANY,
    metrics: ANY,
    shardMetrics: ANY,
    listeners: ANY,
    logger: ANY,
    onFatal: ANY,
    env: ANY,
    files: ANY,
    factories: nested<PortFactories>({ logDb: ANY, transport: ANY, registry: ANY, lock: ANY, api: ANY }),
  },
  { error: invalidConfig },
);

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
  OPTIONS.require("NodeHost.open", options);
  checkAddress("raftAddress", options.raftAddress);
  for (const name of ["listenAddress", "apiAddress", "apiListenAddress"] as const) {
    const address = options[name];
    if (address !== undefined && !(name === "apiAddress" && isUnixSocketAddress(address))) checkAddress(name, address);
  }
  if (!isName(options.dataDir)) bad("dataDir", options.dataDir, "a directory");
  if (options.walDir !== undefined && !isName(options.walDir)) bad("walDir", options.walDir, "a directory");
  for (const name of ["dataDir", "walDir"] as const) {
    const mistake = findUnexpandedNewPath(options[name] ?? "");
    if (mistake !== undefined) throw invalidConfig(`${name} is ${JSON.stringify(options[name])}, ${mistake}`);
  }
  if (options.hostId !== undefined && !(isName(options.hostId) && isHostId(options.hostId))) {
    bad("hostId", options.hostId, "a UUID in lower case");
  }
  checkTls(options);
  checkNumbers(options);
  checkSessionTimeout(options);
  checkDataCheckInterval(options);
  for (const name of ["insecure", "notifyCommit", "shardMetrics"] as const) {
    const value: unknown = options[name];
    if (value !== undefined && typeof value !== "boolean") bad(name, value, "true or false");
  }
  const region: unknown = options.region;
  if (region !== undefined && typeof region !== "string") bad("region", region, "a string");
  checkLabels(options.labels);
  checkReservation(options);
  checkApps(options.apps);
  checkGiven(options);
  if (options.master !== undefined) checkMaster(options.master, options.mutualTls !== undefined);
}

/** Checks the TLS options. For files it checks only the names: their content is checked when they are opened. */
function checkTls({ mutualTls, tokenFile }: NodeHostOptions): void {
  if (tokenFile !== undefined && !isName(tokenFile)) bad("tokenFile", tokenFile, "a file");
  if (mutualTls === undefined) {
    if (tokenFile !== undefined) bad("mutualTls", mutualTls, "certificates beside tokenFile: tokens need TLS");
    return;
  }
  for (const name of ["caFile", "certFile", "keyFile"]) {
    const value = fieldOf(mutualTls, name);
    if (!isName(value)) bad(`mutualTls.${name}`, value, "a PEM file");
  }
  const checkHostName = fieldOf(mutualTls, "checkHostName");
  if (checkHostName !== undefined && typeof checkHostName !== "boolean") {
    bad("mutualTls.checkHostName", checkHostName, "true or false");
  }
}

function checkSessionTimeout({ sessionTimeoutMs: ms = 0 }: NodeHostOptions): void {
  const { sessionTimeoutMsMin: min, sessionTimeoutMsMax: max } = LIMITS;
  if (ms === 0 || (Number.isFinite(ms) && ms >= min && ms <= max)) return;
  bad("sessionTimeoutMs", ms, `0 (off), or ${min} to ${max} milliseconds`);
}

function checkDataCheckInterval({ dataCheckIntervalMs: ms = 0 }: NodeHostOptions): void {
  if (ms === 0 || (Number.isFinite(ms) && ms >= LIMITS.dataCheckIntervalMsMin)) return;
  bad("dataCheckIntervalMs", ms, `0 (off), or at least ${LIMITS.dataCheckIntervalMsMin} milliseconds`);
}

function checkNumbers({ deploymentId, rttMs, limits }: NodeHostOptions): void {
  if (deploymentId !== undefined && (!isSafeUint(deploymentId) || deploymentId < 1)) {
    bad("deploymentId", deploymentId, "an integer from 1 to 2^53 - 1");
  }
  if (rttMs !== undefined && (!Number.isFinite(rttMs) || rttMs < 1 || rttMs > 60_000)) {
    bad("rttMs", rttMs, "1 to 60000 milliseconds");
  }
  for (const name of ["snapshotSendBytesPerSecond", "snapshotReceiveBytesPerSecond"] as const) {
    const rate = limits?.[name] ?? 0;
    if (rate === 0 || (Number.isFinite(rate) && rate >= SNAPSHOT_RATE_MIN)) continue;
    bad(`limits.${name}`, rate, `0 (no limit) or at least ${SNAPSHOT_RATE_MIN}`);
  }
}

function checkLabels(labels: unknown): void {
  if (labels === undefined) return;
  const areTexts = isObject(labels) && !Array.isArray(labels) && Object.values(labels).every(isText);
  if (!areTexts) bad("labels", labels, "an object with string values");
}

function checkReservation({ reserved, labels = {} }: NodeHostOptions): void {
  if (reserved === undefined) return;
  const { key, value } = parseReservation(reserved) ?? bad("reserved", reserved, RESERVATION_FORMAT_HINT);
  if (Object.hasOwn(labels, key) && labels[key] !== value) {
    const label = JSON.stringify(`${key}=${labels[key]}`);
    throw invalidConfig(`reserved is "${reserved}", but the host has the label ${label}: change one of them`);
  }
}

function checkApps(apps: unknown): void {
  if (apps === undefined) return;
  const isApp = (app: unknown): boolean =>
    isObject(app) &&
    isName(fieldOf(app, "name")) &&
    STATE_MACHINE_KINDS.includes(fieldOf(app, "kind")) &&
    hasMethods(app, ["create"]);
  if (!Array.isArray(apps) || !apps.every(isApp)) bad("apps", apps, "a list of { name, kind, create }");
}

/** Checks objects and functions that the caller provides. */
function checkGiven(options: NodeHostOptions): void {
  const { onFatal, listeners, factories }: { onFatal?: unknown; listeners?: unknown; factories?: unknown } = options;
  if (onFatal !== undefined && typeof onFatal !== "function") bad("onFatal", onFatal, "a function");
  for (const [name, value] of [["listeners", listeners] as const, ["factories", factories] as const]) {
    if (value === undefined) continue;
    if (!isObject(value)) bad(name, value, "an object of functions");
    for (const [key, given] of Object.entries(value)) {
      if (given !== undefined && typeof given !== "function") bad(`${name}.${key}`, given, "a function");
    }
  }
  checkListenerNames(listeners);
  checkPart("logger", options.logger, LOGGER);
  checkPart("metrics", options.metrics, METRICS);
  checkPart("env", options.env, ["now", "wallClockMs", "crc32"]);
  checkPart("files", options.files, ["open", "list", "rename", "syncDirectory"]);
}

/** A plain object holds only listeners. An instance of a class may have other members too. */
function checkListenerNames(listeners: unknown): void {
  if (isObject(listeners) && Object.getPrototypeOf(listeners) === Object.prototype)
    LISTENERS.check("listeners", listeners);
}

function checkPart(name: string, part: unknown, methods: readonly string[]): void {
  if (part !== undefined && !(isObject(part) && hasMethods(part, methods))) {
    bad(name, part, `an object with ${methods.join(", ")}`);
  }
}

function checkMaster(master: MasterLink, isSigning: boolean): void {
  const given: { [K in keyof MasterLink]: unknown } = master;
  const { nats, client, reportIntervalMs, peerSilenceMs, controlSignatures } = given;
  const isBus = isObject(nats) && hasMethods(nats, ["publish", "subscribe"]);
  const areServers = isName(nats) || (Array.isArray(nats) && nats.length > 0 && nats.every(isName));
  const isUnused = client !== undefined && (nats === undefined || nats === "");
  if (!areServers && !isBus && !isUnused) bad("master.nats", nats, "servers, or a bus");
  if (client !== undefined && typeof client !== "function") bad("master.client", client, "a function");
  if (controlSignatures !== undefined && controlSignatures !== "accept" && controlSignatures !== "require") {
    bad("master.controlSignatures", controlSignatures, "accept or require");
  }
  if (controlSignatures === "require" && !isSigning) bad("mutualTls", undefined, "certificates to verify signatures");
  checkNatsAccess(given);
  // The NATS server drops a connection that subscribes to an invalid subject, so the host would reconnect forever.
  const { natsInboxPrefix = "_INBOX" } = master;
  if (areServers && natsInboxPrefix.split(".").some((token) => /^[*>]?$|\s/.test(token)))
    bad("master.natsInboxPrefix", natsInboxPrefix, "a NATS subject without spaces or wildcards, such as _INBOX.host1");
  for (const [name, value] of [
    ["reportIntervalMs", reportIntervalMs],
    ["peerSilenceMs", peerSilenceMs],
  ] as const) {
    if (value !== undefined && !(typeof value === "number" && Number.isFinite(value) && value > 0)) {
      bad(`master.${name}`, value, "more than 0 milliseconds");
    }
  }
}

function checkNatsAccess(given: { [K in keyof MasterLink]: unknown }): void {
  for (const name of ["natsUser", "natsCreds", "natsNkey", "natsCa", "natsInboxPrefix"] as const) {
    if (given[name] !== undefined && !isName(given[name])) bad(`master.${name}`, given[name], "a non-empty string");
  }
  for (const name of ["natsPassword", "natsToken"] as const) {
    // The message must not show the value, which is a secret.
    if (given[name] !== undefined && !isName(given[name]))
      throw invalidConfig(`master.${name} is not valid, expected a non-empty string`);
  }
  const { natsUser, natsPassword, natsToken, natsCreds, natsNkey, natsTlsFirst = false } = given;
  if ((natsUser === undefined) !== (natsPassword === undefined)) {
    throw invalidConfig("master.natsUser and natsPassword must be used together: give both or none");
  }
  if ([natsUser, natsToken, natsCreds, natsNkey].filter((value) => value !== undefined).length > 1) {
    throw invalidConfig("master.natsUser, natsToken, natsCreds and natsNkey are mutually exclusive: give one");
  }
  if (typeof natsTlsFirst !== "boolean") bad("master.natsTlsFirst", natsTlsFirst, "true or false");
}

function isObject(value: unknown): value is object {
  return typeof value === "object" && value !== null;
}

function isText(value: unknown): value is string {
  return typeof value === "string";
}

function isName(value: unknown): value is string {
  return isText(value) && value !== "";
}

function fieldOf(value: object, name: string): unknown {
  return name in value ? Reflect.get(value, name) : undefined;
}

function hasMethods(value: object, names: readonly string[]): boolean {
  return names.every((name) => typeof fieldOf(value, name) === "function");
}

function bad(name: string, value: unknown, expected: string): never {
  throw invalidConfig(describeMismatch(name, value, expected));
}
