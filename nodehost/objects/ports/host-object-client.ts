/**
 * Lets a host call the deployment's objects as a client, to deliver messages and to serve HTTP requests. The client
 * authenticates with the host's certificate, and fetches the keyspaces from the host's own gRPC API on first use.
 */

import { Access } from "../../../shared/access/index.js";
import { type ClientCallOptions, ShardClient, ShardRegistry } from "../../../shared/client/index.js";
import { ObjectShardClient } from "../../../shared/client/objects/object-shard-client.js";
import { SlotMap } from "../../../shared/client/shards/slot-map.js";
import { hashKeyToSlot } from "../../../shared/codec/slots.js";
import { OpError } from "../../../shared/errors.js";
import type { ObjectAnswer, ObjectCall } from "../../../shared/objects/port.js";
import type { ShardId } from "../../../shared/types/ids.js";
import type { WatchedValue } from "../../../shared/types/watched-value.js";
import type { ObjectHost } from "./object-host.js";
import type { ObjectPeers } from "./replica-port.js";

interface OwnHost {
  readonly apiAddress: string;
  readonly options: Pick<ObjectHost["options"], "mutualTls" | "master" | "factories">;
}

interface Connection {
  readonly registry: ShardRegistry;
  readonly slots: SlotMap;
  readonly client: ShardClient;
  readonly shards: ObjectShardClient;
}

/** The client with which a host calls objects in any shard of its deployment. It connects on first use. */
export class HostObjectClient implements ObjectPeers {
  readonly #host: OwnHost;
  readonly #closed = new AbortController();
  #opening: Promise<Connection> | undefined;
  #connection: Connection | undefined;

  constructor(host: OwnHost) {
    this.#host = host;
  }

  shardOf(from: ShardId, key: string): ShardId | undefined {
    if (this.#host.options.master === undefined) return from;
    // A failed connection is ignored here: the caller retries, and logs if it keeps failing.
    if (this.#connection === undefined) this.connection().catch(() => {});
    return this.#connection?.slots.beside(from, hashKeyToSlot(key));
  }

  call(call: ObjectCall, options: ClientCallOptions): Promise<ObjectAnswer> {
    if (this.#connection !== undefined) return this.#connection.shards.callObject(call, options);
    return this.connection().then(({ shards }) => shards.callObject(call, options));
  }

  successorOf(from: ShardId, key: string): ShardId | undefined {
    const target = this.#connection?.slots.locate(from, key);
    return target === from ? undefined : target;
  }

  mapVersion(): number {
    return this.#connection?.slots.version ?? 0;
  }

  watch(shardId: ShardId, query: Uint8Array, options: ClientCallOptions): AsyncIterable<WatchedValue<unknown>> {
    if (this.#connection !== undefined) return this.#connection.shards.watch(shardId, query, options);
    return this.#watchLater(shardId, query, options);
  }

  async *#watchLater(shardId: ShardId, query: Uint8Array, options: ClientCallOptions) {
    yield* (await this.connection()).shards.watch(shardId, query, options);
  }

  connection(): Promise<Connection> {
    this.#opening ??= this.#open().catch((error: unknown) => {
      this.#opening = undefined;
      throw error;
    });
    return this.#opening;
  }

  close(): void {
    this.#closed.abort();
    this.#connection?.client.close();
    this.#connection?.registry.close();
  }

  async #open(): Promise<Connection> {
    const { apiAddress, options } = this.#host;
    if (apiAddress === "")
      throw new OpError("DL_ERR_INVALID_CONFIG", "apiAddress is missing: a host needs one to call objects");
    const { signal } = this.#closed;
    const access = new Access({ tls: options.mutualTls }, undefined, options.factories?.api?.());
    const registry = await ShardRegistry.open([apiAddress], access, { signal });
    const slots = new SlotMap(registry, undefined);
    const client = new ShardClient(registry);
    this.#connection = { registry, slots, client, shards: new ObjectShardClient(client, slots) };
    if (signal.aborted) this.close();
    return this.#connection;
  }
}
