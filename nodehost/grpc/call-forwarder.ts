/**
 * If a shard has no local replica, its proposals, reads and session calls are forwarded to a host that has a replica,
 * so that clients need no routing. The masters' registry says which hosts have one. Without the registry, the caller
 * gets this host's own error. Reads are also forwarded while the local replica is not ready to serve them.
 *
 * A call of an object is different: it is forwarded only to the host that the caller names. An object's command can
 * crash the host that runs it, so trying one host after another could crash them all. To prevent that, the caller
 * counts how many hosts its command may have crashed, which requires that it chooses each host itself.
 *
 * Invariants:
 * - A call is forwarded by one host only: a forwarded call has FORWARDED_METADATA_KEY, and is never forwarded again.
 * - A caller gains no rights. Forwarded calls present the certificate of this host, which may make all calls. So only
 *   calls for the role "data" are forwarded, after this host has checked that the caller has that role. Calls and
 *   watches of objects also carry the caller's name and role, which the other host trusts because they come from a
 *   host.
 * - A write is retried on the next host only if it certainly had no effect.
 */

import { Metadata } from "@grpc/grpc-js";
import { Access, type ApiNetwork, copyCallerMetadata } from "../../shared/access/index.js";
import type { MutualTls } from "../../shared/access/tls/index.js";
import {
  ANSWER_GRACE_MS,
  canRetryOnAnotherHost,
  createCallTimeLimits,
  DEFAULT_TIMEOUT_MS,
  HostCallSender,
  HostRanking,
  isErrorFromReplica,
  MonitoredHostConnection,
  SilenceError,
} from "../../shared/client/port.js";
import type { Metrics } from "../../shared/env/env.js";
import { REAL_CLIENT_ENV } from "../../shared/env/plain-env.js";
import { hasErrorReason, isOpError, OpError } from "../../shared/errors.js";
import type { HostId, ShardId } from "../../shared/types/ids.js";
import { DEPLOYMENT_METADATA_KEY, type Received, type Sent } from "../../shared/wire/index.js";
import type { RegistryFeed } from "../background/registry-feed.js";

/** Metadata key of forwarded calls. */
export const FORWARDED_METADATA_KEY = "drumline-forwarded";

/** Timeout for connecting to the host that a caller names. That host may be dead, and the caller has others to try. */
const REACH_MS = 500;

/** The identity, certificate and shard registry of the host that forwards calls. */
export interface CallForwarderOptions {
  readonly hostId: HostId;
  readonly registry: Pick<RegistryFeed, "hostsOf">;
  /** Certificate of this host, if it has one. */
  readonly tls: MutualTls | undefined;
  readonly now: () => number;
  /** Returns this host's deployment id, or 0 while the host has not joined a deployment. */
  readonly deploymentId?: () => number;
  readonly metrics?: Metrics;
  /** The network over which calls are forwarded. Default: gRPC. */
  readonly network?: ApiNetwork | undefined;
}

/** A call that this host cannot serve. */
export interface CallToForward {
  readonly shardId: ShardId;
  readonly refusal: unknown;
  readonly metadata: Metadata;
  /** Timeout of the call. 0 or absent means the default timeout. */
  readonly timeoutMs?: number | null | undefined;
  readonly signal?: AbortSignal | undefined;
}

/** Forwards the calls that this host cannot serve to other hosts that have a replica of the shard. */
export class CallForwarder {
  readonly #options: CallForwarderOptions;
  readonly #links = new Map<string, HostCallSender>();
  readonly #ranking: HostRanking;
  /**
   * Links to other hosts, used for those forwarded calls that carry the original caller's name. The links are keyed by
   * the metadata of the caller's stream or watch, then by the target address. The streams of these links close when
   * idle.
   */
  readonly #callerLinks = new WeakMap<Metadata, Map<string, HostCallSender>>();
  readonly #forwarded: ReturnType<Metrics["counter"]> | undefined;
  #access: Access | undefined;

  constructor(options: CallForwarderOptions) {
    this.#options = options;
    this.#ranking = new HostRanking(options.network?.env ?? REAL_CLIENT_ENV);
    this.#forwarded = options.metrics?.counter(
      "drumline_forwarded_calls_total",
      "Calls and watches forwarded to another host, which the client did not or could not call directly",
    );
  }

  /**
   * Forwards a call that this host has refused with the error `refused.refusal`. Tries `call` on one host of the shard
   * after another, starting with the leader's host, until a host accepts it. `call` gets the remaining time as
   * `timeoutMs`. Rethrows `refused.refusal` if other hosts would refuse the call too, or if no other host is known.
   */
  async forward<T>(refused: CallToForward, call: (link: HostCallSender, timeoutMs: number) => Promise<T>): Promise<T> {
    const { shardId, refusal, metadata, signal } = refused;
    if (metadata.get(FORWARDED_METADATA_KEY).length > 0 || !isLocalRefusal(refusal)) throw refusal;
    const { now, hostId, registry } = this.#options;
    const endMs = now() + (refused.timeoutMs || DEFAULT_TIMEOUT_MS);
    const hosts = (await registry.hostsOf(shardId)).filter((host) => host.hostId !== hostId);
    let last = refusal;
    for (const link of this.#ranking.of(
      hosts.map(({ apiAddress }) => this.#link(apiAddress)),
      "leader",
      shardId,
    )) {
      const leftMs = endMs - now();
      if (leftMs < 1 || signal?.aborted === true) break;
      if (link.connection.liveness.isSilent()) continue;
      try {
        const answer = await call(link, Math.floor(leftMs));
        this.#ranking.onAnswer(link.address, shardId);
        this.#forwarded?.add();
        return answer;
      } catch (error) {
        if (!isOpError(error)) throw error;
        const isGone = error.code === "DL_ERR_UNREACHABLE";
        if (isGone) this.#ranking.onUnreachable(link.address);
        if (error.code === "DL_ERR_TIMEOUT") this.#ranking.onTimeout(link.address, shardId);
        if (!canRetryOnAnotherHost(error)) throw isGone ? brokenConnectionError(link.address, error) : error;
        if (isErrorFromReplica(error) || error.code === "DL_ERR_PERMISSION_DENIED") last = error;
      }
    }
    throw last;
  }

  /**
   * Passes an object call to the host that the caller names. Resolves to undefined if the named host turns out to be
   * this host, which happens if the caller knows this host under another address.
   */
  async forwardTo(
    { address, objectCall, objectList }: Received.ForwardRequest,
    metadata: Metadata,
  ): Promise<Sent.Answer | undefined> {
    const { now, hostId, registry } = this.#options;
    const request = objectCall ?? objectList;
    if (!request)
      throw new OpError("DL_ERR_NOT_IMPLEMENTED", "this kind of call needs a newer version on the host", {
        outcome: "rejected",
      });
    if (metadata.get(FORWARDED_METADATA_KEY).length > 0)
      throw new OpError("DL_ERR_INVALID_OPERATION", "the call was already forwarded, and cannot be forwarded again");
    const { shardId } = request;
    const givenMs = request.timeoutMs || DEFAULT_TIMEOUT_MS;
    // The margin lets this host report that the target is silent before the caller times out.
    const endMs = now() + givenMs - Math.min(ANSWER_GRACE_MS, givenMs / 2);
    // This host presents its certificate only to addresses from the registry, never to one that the caller chooses.
    const target = (await registry.hostsOf(shardId)).find(({ apiAddress }) => apiAddress === address);
    if (target === undefined)
      throw new OpError("DL_ERR_SHARD_NOT_FOUND", `no replica of shard ${shardId} is known at ${address}`);
    if (target.hostId === hostId) return undefined;
    const link = this.forCaller(target.apiAddress, metadata);
    try {
      const silence = link.connection.silence();
      if (silence !== undefined) throw silence;
      await link.prepare({ timeoutMs: Math.min(REACH_MS, givenMs) });
      request.timeoutMs = Math.max(1, Math.floor(endMs - now()));
      const answer = await link.ask(
        shardId,
        objectCall ? { objectCall } : { objectList: request },
        createCallTimeLimits(request.timeoutMs),
      );
      this.#forwarded?.add();
      return answer;
    } catch (error) {
      if (!(error instanceof SilenceError)) throw error;
      throw new OpError("DL_ERR_UNREACHABLE", `${address} stopped responding during a forwarded call`, {
        outcome: "unknown",
      });
    }
  }

  /** Returns a link whose calls carry the name and role of the caller that sent `metadata`. */
  forCaller(address: string, metadata: Metadata): HostCallSender {
    const links = this.#callerLinks.getOrInsert(metadata, new Map());
    let link = links.get(address);
    if (link === undefined) {
      const passed = this.#forwardingMetadata();
      copyCallerMetadata(metadata, passed);
      link = new HostCallSender(this.#link(address).connection, passed);
      links.set(address, link);
    }
    return link;
  }

  close(): void {
    for (const link of this.#links.values()) link.close();
    this.#links.clear();
  }

  #link(address: string): HostCallSender {
    let link = this.#links.get(address);
    if (link === undefined) {
      this.#access ??= new Access({ tls: this.#options.tls }, undefined, this.#options.network);
      link = new HostCallSender(
        new MonitoredHostConnection(address, this.#access, () => {}),
        this.#forwardingMetadata(),
      );
      this.#links.set(address, link);
    }
    return link;
  }

  #forwardingMetadata(): Metadata {
    const metadata = new Metadata();
    metadata.set(FORWARDED_METADATA_KEY, this.#options.hostId);
    const deploymentId = this.#options.deploymentId?.() ?? 0;
    if (deploymentId !== 0) metadata.set(DEPLOYMENT_METADATA_KEY, String(deploymentId));
    return metadata;
  }
}

/**
 * True if the refused call is worth forwarding: the cause is specific to this host, and a retry on this host would not
 * help. For example, the host has no replica of the shard, or its replica is a witness.
 */
function isLocalRefusal(refusal: unknown): boolean {
  if (!isOpError(refusal) || !canRetryOnAnotherHost(refusal)) return false;
  if (hasErrorReason(refusal, "unready")) return true;
  return !refusal.retryable || refusal.code === "DL_ERR_WITNESS" || refusal.code === "DL_ERR_DISK_FULL";
}

/**
 * Returns the error for a forwarded call whose connection broke. The error code is not DL_ERR_UNREACHABLE, because the
 * caller can still reach this host.
 */
function brokenConnectionError(address: string, { outcome, message }: OpError): OpError {
  return new OpError("DL_ERR_SHARD_NOT_READY", `${address}, which had the forwarded call: ${message}`, { outcome });
}
