/**
 * The calls that transfer exports to and from one host. A backup downloads exports, and a restore uploads them. These
 * calls need the role `admin`.
 */
import { Access, type ClientAccess } from "../../access/index.js";
import type { Index, ReplicaId, ShardId } from "../../types/ids.js";
import { NODE_HOST_SERVICE } from "../../wire/index.js";
import { createCallTimeLimits, HostCallSender } from "./call-sender.js";
import { MonitoredHostConnection } from "./monitored-connection.js";

/** Downloads exports of shards from one host, and uploads them to it. See proto/backups.proto for the requests. */
export class ExportClient {
  readonly #link: HostCallSender;

  /** Connects at the first call. */
  constructor(address: string, access: ClientAccess | Access) {
    this.#link = new HostCallSender(new MonitoredHostConnection(address, Access.of(access)));
  }

  /**
   * Yields an export of a shard in chunks. It exports the state that `HostClient.pinState` has pinned at `pinnedIndex`,
   * or the current state if `pinnedIndex` is 0. With `stale`, the replica needs no quorum.
   */
  stream(
    request: Readonly<{ shardId: ShardId; pinnedIndex?: Index; stale?: boolean }>,
    signal?: AbortSignal,
  ): AsyncIterable<Readonly<{ description: string; data: Uint8Array }>> {
    return this.#link.follow(NODE_HOST_SERVICE.streamExport, request, signal);
  }

  /** Stores a piece of an export on the host. */
  async upload(
    piece: Readonly<{ shardId: ShardId; offset: number; data: Uint8Array; description: string }>,
    timeoutMs: number,
  ): Promise<void> {
    await this.#link.call(NODE_HOST_SERVICE.uploadExport, piece, createCallTimeLimits(timeoutMs));
  }

  /** Starts the first replica of a restored shard from the uploaded export. The shard need not belong to a keyspace. */
  async import(
    request: Readonly<{
      shardId: ShardId;
      replicaId: ReplicaId;
      dataSetId: string;
      app: string;
      holdsObjects: boolean;
    }>,
    timeoutMs: number,
  ): Promise<void> {
    await this.#link.call(NODE_HOST_SERVICE.importUpload, request, createCallTimeLimits(timeoutMs));
  }

  /** Seals a shard that a restored shard replaces, or activates the restored shard. */
  async changeSeal(shardId: ShardId, change: "seal" | "activate", timeoutMs: number): Promise<void> {
    const method = change === "seal" ? NODE_HOST_SERVICE.sealShard : NODE_HOST_SERVICE.activateShard;
    await this.#link.call(method, { shardId, timeoutMs }, createCallTimeLimits(timeoutMs));
  }

  close(): void {
    this.#link.close();
  }
}
