/**
 * Forwards proposals, reads and sessions of shards without a replica on this host to a host that has one, so that
 * clients need no routing. The registry of the masters says which hosts these are. Without it, the caller gets the
 * refusal of this host.
 *
 * Invariants:
 * - A call is forwarded by one host only: a forwarded call carries a mark, and is never forwarded again.
 * - A caller gains no rights. Forwarded calls show the certificate of this host, which may make all calls. So only
 *   calls for the role "data" are forwarded, after this host has found that the caller has that role.
 * - A write goes on to the next host only if it certainly had no effect.
 */
import { Metadata } from "@grpc/grpc-js";
import { Access } from "../../shared/access/index.js";
import { DEFAULT_TIMEOUT_MS, HostLink, HostOrder, isElsewhere, isOfShard } from "../../shared/client/port.js";
import { isOpError, OpError } from "../../shared/errors.js";
import type { MutualTls } from "../../shared/tls/index.js";
import type { HostId, ShardId } from "../../shared/types/ids.js";
import type { RegistryFeed } from "../api/registry-feed.js";

/** Metadata key of forwarded calls. */
export const FORWARDED = "drumline-forwarded";

export interface ForwarderOptions {
  readonly hostId: HostId;
  readonly registry: Pick<RegistryFeed, "hostsOf">;
  /** Certificate of this host, if it has one. */
  readonly tls: MutualTls | undefined;
  readonly now: () => number;
}

/** A call that this host cannot serve. */
export interface RefusedCall {
  readonly shardId: ShardId;
  readonly refusal: unknown;
  readonly metadata: Metadata;
  /** 0 or absent: the default. */
  readonly timeoutMs?: number | null | undefined;
  readonly signal?: AbortSignal | undefined;
}

export class Forwarder {
  readonly #options: ForwarderOptions;
  readonly #links = new Map<string, HostLink>();
  readonly #order = new HostOrder();
  #access: Access | undefined;

  constructor(options: ForwarderOptions) {
    this.#options = options;
  }

  /**
   * Makes `call` on one host of the shard after the other, the leader's first, until one of them accepts it.
   * `timeoutMs` is the time that is left. Rethrows the refusal if another host would refuse the call, too, or if none
   * is known.
   */
  async forward<T>(refused: RefusedCall, call: (link: HostLink, timeoutMs: number) => Promise<T>): Promise<T> {
    const { shardId, refusal, metadata, signal } = refused;
    if (metadata.get(FORWARDED).length > 0 || !isOfThisReplica(refusal)) throw refusal;
    const { now, hostId, registry } = this.#options;
    const endMs = now() + (refused.timeoutMs || DEFAULT_TIMEOUT_MS);
    const hosts = (await registry.hostsOf(shardId)).filter((host) => host.hostId !== hostId);
    let last = refusal;
    for (const link of this.#order.of(
      hosts.map(({ apiAddress }) => this.#link(apiAddress)),
      "leader",
    )) {
      const leftMs = endMs - now();
      if (leftMs < 1 || signal?.aborted === true) break;
      try {
        const answer = await call(link, Math.floor(leftMs));
        this.#order.onAnswer(link.address);
        return answer;
      } catch (error) {
        if (!isOpError(error)) throw error;
        const isGone = error.code === "DL_ERR_UNREACHABLE";
        if (isGone) this.#order.onUnreachable(link.address);
        if (!isElsewhere(error)) throw isGone ? lost(link.address, error) : error;
        if (isOfShard(error)) last = error;
      }
    }
    throw last;
  }

  close(): void {
    for (const link of this.#links.values()) link.close();
    this.#links.clear();
  }

  #link(address: string): HostLink {
    let link = this.#links.get(address);
    if (link === undefined) {
      const metadata = new Metadata();
      metadata.set(FORWARDED, this.#options.hostId);
      this.#access ??= new Access({ tls: this.#options.tls });
      link = new HostLink(address, this.#access, metadata);
      this.#links.set(address, link);
    }
    return link;
  }
}

/** True if the replica on this host, or its absence, is the reason, and repeating the call here would not help. */
function isOfThisReplica(refusal: unknown): boolean {
  if (!isOpError(refusal) || !isElsewhere(refusal)) return false;
  return !refusal.retryable || refusal.code === "DL_ERR_WITNESS" || refusal.code === "DL_ERR_DISK_FULL";
}

/** The connection broke during the call. The caller can still reach this host, so the error must not say otherwise. */
function lost(address: string, { outcome, message }: OpError): OpError {
  return new OpError("DL_ERR_SHARD_NOT_READY", `${address}, which had the forwarded call: ${message}`, { outcome });
}
