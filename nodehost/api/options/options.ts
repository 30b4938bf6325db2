/** Options of NodeHost.open and of its calls. check-options.ts validates them. */

import type { ApiNetwork } from "../../../shared/access/port.js";
import type { MutualTls } from "../../../shared/access/tls/index.js";
import type { NatsAccess } from "../../../shared/bus/nats-access.js";
import type { Bus, ControlSignatures } from "../../../shared/bus/port.js";
import type { Env, Logger, Metrics } from "../../../shared/env/env.js";
import { OpError } from "../../../shared/errors.js";
import type { Files } from "../../../shared/files/port.js";
import { describeMismatch, formatForMessage, invalidArgument, invalidConfig } from "../../../shared/input/arguments.js";
import { parseHostPort } from "../../../shared/input/host-port.js";
import { isObject } from "../../../shared/kinds.js";
import { LIMITS } from "../../../shared/limits.js";
import { type HostId, isSafeUint, type ReplicaId, type Target } from "../../../shared/types/ids.js";
import { type DirectoryLock, isHostId } from "../../datadir/host-dir.js";
import type { LogDb } from "../../logdb/port.js";
import type { App } from "../../rsm/index.js";
import type { AddressBook, TransportFactory } from "../../transport/index.js";
import type { HostListeners } from "../events/event-hub.js";
import type { CallOptions } from "./call-options.js";
import type { MasterClientFactory } from "./imaster-client.js";

/**
 * Options of a host. Only `raftAddress` and `dataDir` are required. An invalid value fails with DL_ERR_INVALID_CONFIG
 * or DL_ERR_INVALID_ADDRESS before anything is opened.
 */
export interface NodeHostOptions {
  /** `host:port` at which other hosts reach this one. Port 0 takes any free port, for tests. */
  readonly raftAddress: string;
  /** `host:port` on which the Raft port listens. Default: `raftAddress`. */
  readonly listenAddress?: string;
  /** Data directory. Each host needs its own; never share or copy it. */
  readonly dataDir: string;
  /** Directory of the write-ahead log, for example on another disk. Default: inside `dataDir`. */
  readonly walDir?: string;
  /** UUID of the host. Default: generated at the first start and stored in `dataDir`. */
  readonly hostId?: HostId;
  /**
   * The id of the host's deployment. Integer ≥ 1. The host refuses messages and data of other deployments. Default: the
   * value stored in `dataDir`.
   *
   * A new directory gets the deployment id of the masters, or 1 without masters. If the masters do not answer in time,
   * the host opens with the id 1, and adopts their id when they answer. But if a replica starts before that answer, the
   * directory keeps the id 1 permanently.
   */
  readonly deploymentId?: number;
  /** Length of a Raft tick in milliseconds, about the round trip time between hosts; 1 to 60,000. Default 50. */
  readonly rttMs?: number;
  /** Labels that masters use to place replicas: zone, machine, and your own. Default: none. */
  readonly labels?: Readonly<Record<string, string>>;
  /**
   * Reserves the host for shards whose placement rules name this label, such as "pool=big". The host has the label even
   * if `labels` lacks it. The masters move the replicas of other shards away. Default: the host takes any shard.
   */
  readonly reserved?: string;
  /** Region of the host, for reports. Default "". */
  readonly region?: string;
  /** `host:port` at which clients and masters reach the gRPC API; port 0 takes any free port. Default: no gRPC API. */
  readonly apiAddress?: string;
  /** `host:port` on which the gRPC API listens. Default: `apiAddress`. */
  readonly apiListenAddress?: string;
  /**
   * Certificates for TLS on the Raft port and the gRPC API. Callers of the API then need a role
   * (docs/operate/security.md). Either all hosts of a deployment use TLS, or none. After the files are renewed, new
   * connections use the new files. Default: no encryption.
   */
  readonly mutualTls?: MutualTls;
  /**
   * Without `mutualTls`, the Raft port, the gRPC API and the port of `serveObjects` may listen only on loopback. If
   * true, they may listen on any address, and whoever reaches them has full access. Default false.
   */
  readonly insecure?: boolean;
  /**
   * File with tokens that callers of the gRPC API can use instead of a certificate. Needs `mutualTls`. Default: none.
   */
  readonly tokenFile?: string;
  /** Apps that masters and callers of the gRPC API can start on this host by name. Default: none. */
  readonly apps?: readonly App[];
  /** Connects the host to masters: it reports to them and carries out their requests. Default: no masters. */
  readonly master?: MasterLink;
  /** Limits of this host; each has a default. */
  readonly limits?: HostLimits;
  /**
   * If true, `RequestState.committed` of a proposal resolves at the commit, before the command is applied. This adds a
   * check for each proposal. Default false.
   */
  readonly notifyCommit?: boolean;
  /**
   * Leaders on this host close client sessions that were not used for this many milliseconds. The range is 1,000
   * milliseconds to 30 days. Use the same value on all hosts. Default 0: sessions do not expire.
   */
  readonly sessionTimeoutMs?: number;
  /**
   * Time between two background checks of the stored data against its checksums. A check covers each replica's newest
   * snapshot, and the records of on-disk objects and of `kv-disk`. At least 1,000 milliseconds, or 0 for no check.
   * Default: 7 days, or 0 if the option `files` is set.
   */
  readonly dataCheckIntervalMs?: number;
  /** Receives all counters, gauges and histograms, in addition to `writeHealthMetrics`. Default: none. */
  readonly metrics?: Metrics;
  /** Adds metrics of every replica to `writeHealthMetrics`. Default false. */
  readonly shardMetrics?: boolean;
  /** Callbacks for events of this host. Default: none. */
  readonly listeners?: HostListeners;
  /** Logger of the host. Default: no log. */
  readonly logger?: Logger;
  /**
   * Called once when the host can no longer store data durably. Default: throws the error outside of any promise, which
   * ends the process.
   */
  readonly onFatal?: (error: unknown) => void;
  /** Replaces clock, timers, randomness and checksums, for tests. Default: the real ones. */
  readonly env?: Env;
  /** Replaces the file system, for tests. Needs `factories.lock`, too. Default: the real one. */
  readonly files?: Files;
  /**
   * Replaces the log, the network or the registry of hosts. Default: a log on `files`, TCP, and the addresses learned
   * from handshakes and masters.
   */
  readonly factories?: PortFactories;
}

/** Limits of a host. */
export interface HostLimits {
  /** Bytes per second for sending snapshots, all streams together. At least 64 KiB; 0 = no limit. Default 50 MB. */
  readonly snapshotSendBytesPerSecond?: number;
  /** Bytes per second for receiving snapshots, all streams together. At least 64 KiB; 0 = no limit. Default 50 MB. */
  readonly snapshotReceiveBytesPerSecond?: number;
}

/** How a host connects to its masters. The options for credentials and TLS apply if `nats` names servers. */
export interface MasterLink extends NatsAccess {
  /**
   * URLs of NATS servers, or a `Bus`, which the caller must close. There is no default.
   *
   * If `client` is set, you may omit `nats` or set it to any string. The host then only passes the string to the
   * client's methods as `url`, and does not connect to it.
   */
  readonly nats?: string | readonly string[] | Bus;
  /** Creates the client for the masters. Default: a client on NATS. */
  readonly client?: MasterClientFactory;
  /**
   * Longest interval between reports to the masters, in milliseconds. The host reports more often if this interval is
   * too long for the masters' `downAfter`. Default 3,000.
   */
  readonly reportIntervalMs?: number;
  /**
   * The host reports a peer to the masters as silent after this many milliseconds without a response. It reports the
   * peer earlier if this time is too long for the masters' `downAfter`. Default 60,000.
   */
  readonly peerSilenceMs?: number;
  /**
   * What the host does when messages from the masters lack a valid signature: "accept" obeys them, "require" refuses
   * them and needs `mutualTls`. With `mutualTls` the host signs its own messages in both cases. Default:
   * "require" with `mutualTls`, and otherwise "accept".
   */
  readonly controlSignatures?: ControlSignatures;
}

/** Factories that replace the log, the network or the registry of hosts, for tests and other implementations. */
export interface PortFactories {
  readonly logDb?: LogDbFactory;
  readonly transport?: TransportFactory;
  readonly registry?: RegistryFactory;
  /** Locks the data directory. Required if `files` is not the real file system. */
  readonly lock?: (dataDir: string) => Promise<DirectoryLock>;
  /** Replaces gRPC in simulations, for the API of this host and for its calls to other hosts. @internal */
  readonly api?: () => ApiNetwork;
}

/** Creates the log of a host. */
export type LogDbFactory = (context: {
  readonly env: Env;
  readonly dataSetId: string;
  readonly onFatal: (error: unknown) => void;
}) => Promise<LogDb>;

/**
 * Creates a registry of host addresses, for example from a service discovery or a static table. It replaces the host's
 * own address book, receives the addresses seen in handshakes, and is closed with the host.
 */
export type RegistryFactory = (context: {
  readonly env: Env;
  readonly hostId: HostId;
}) => Promise<AddressBook & { close?(): Promise<void> }>;

export const DEFAULT_CALL_TIMEOUT_MS = 10_000;
export const DEFAULT_RTT_MS = 50;
/** Default time limit of `close`. */
export const DEFAULT_CLOSE_TIMEOUT_MS = 60_000;

/** Throws DL_ERR_INVALID_ADDRESS unless `address` is host:port with a port of 0 to 65535. */
export function checkAddress(name: string, address: string): void {
  const given: unknown = address;
  if (typeof given === "string" && isAddress(given)) return;
  throw new OpError("DL_ERR_INVALID_ADDRESS", describeMismatch(name, given, "host:port"));
}

/** Throws DL_ERR_INVALID_TARGET unless `target` is a host id or host:port. */
export function checkMemberTarget(target: Target): void {
  const given: unknown = target;
  const isText = typeof given === "string";
  if (isText && given.length <= LIMITS.wireNameCharsMax && (isHostId(given) || isAddress(given))) return;
  const got = isText ? JSON.stringify(given.slice(0, LIMITS.wireNameCharsMax)) : formatForMessage(given);
  throw new OpError("DL_ERR_INVALID_TARGET", `got ${got}, expected a host id or host:port`);
}

/** Throws DL_ERR_INVALID_ARGUMENT unless `members` is a Map with replica ids as its keys. */
export function checkMembers(name: string, members: ReadonlyMap<ReplicaId, Target>): void {
  const given: unknown = members;
  // Do not use `instanceof`: maps from other libraries and from other JavaScript realms, such as a test runner's realm,
  // are not instances of Map.
  if (!isObject(given) || !("get" in given && "has" in given)) {
    throw invalidArgument(`${name} is ${formatForMessage(given)}, expected a Map such as new Map([[1, "host:port"]])`);
  }
  for (const id of members.keys()) {
    if (isSafeUint(id) && id >= 1) continue;
    throw invalidArgument(`${name} has the replica id ${formatForMessage(id)}, expected an integer from 1 on`);
  }
}

function isAddress(address: string): boolean {
  return parseHostPort(address) !== undefined;
}

/**
 * Returns the call's `timeoutMs`, or `defaultMs`. The timeout must be finite and above 0, or the function throws
 * DL_ERR_INVALID_CONFIG.
 */
export function resolveCallTimeoutMs(options: CallOptions | undefined, defaultMs = DEFAULT_CALL_TIMEOUT_MS): number {
  const timeoutMs = options?.timeoutMs ?? defaultMs;
  if (!Number.isFinite(timeoutMs) || timeoutMs <= 0)
    throw invalidConfig(describeMismatch("timeoutMs", timeoutMs, "more than 0 milliseconds"));
  return timeoutMs;
}
