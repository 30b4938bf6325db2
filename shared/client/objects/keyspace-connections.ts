/**
 * The connections to one deployment, which the object clients of all its keyspaces share: one registry, one map of
 * slots, and one ShardClient. The client of a further keyspace therefore opens no socket.
 */

import { defined } from "../../assert.js";
import { OpError } from "../../errors.js";
import { CALL_OPTIONS } from "../../input/option-table.js";
import type { ClientCallOptions } from "../hosts/host-client.js";
import { clientClosedError } from "../shards/retrying-call.js";
import type { ShardClient } from "../shards/shard-client.js";
import { checkKeyspaceName } from "../shards/shard-keyspace.js";
import type { ShardRegistry } from "../shards/shard-registry.js";
import { SlotMap } from "../shards/slot-map.js";
import { KeyspaceClient, type SharedConnections } from "./keyspace-client.js";
import type { FeedClient, Keyspaces } from "./object-client.js";

interface Settings {
  /** The keyspace of `mainClient`. Default: the deployment's default keyspace. */
  readonly keyspace?: string | undefined;
  readonly timeoutMs: number;
  /** True if hosts know the caller by a name, as they do with TLS. */
  readonly isNamed: boolean;
}

/** Creates the object clients of a deployment's keyspaces, and closes them together with their connections. */
export class KeyspaceConnections implements Keyspaces, SharedConnections {
  readonly registry: ShardRegistry;
  readonly shards: ShardClient;
  readonly slots: SlotMap;
  readonly timeoutMs: number;
  readonly isNamed: boolean;
  /** The open clients that `keyspace` has returned. */
  readonly #clients = new Map<string, KeyspaceClient>();
  #main: { readonly name: string; readonly client: KeyspaceClient } | undefined;
  readonly #closing = new AbortController();

  /**
   * The registry must have started. With an incomplete registry, the map of slots could mistake one of several
   * keyspaces for the only keyspace.
   */
  constructor(registry: ShardRegistry, shards: ShardClient, { keyspace, timeoutMs, isNamed }: Settings) {
    this.registry = registry;
    this.shards = shards;
    this.slots = new SlotMap(registry, keyspace);
    this.timeoutMs = timeoutMs;
    this.isNamed = isNamed;
    this.slots.onPromotion = (name) => {
      if (name === this.#main?.name) this.#main.client.onReplaced();
      this.#clients.get(name)?.onReplaced();
    };
  }

  get closed(): AbortSignal {
    return this.#closing.signal;
  }

  /** Waits for the keyspace of the settings, and resolves to a client whose `close` closes all connections. */
  async mainClient(): Promise<KeyspaceClient> {
    await this.slots.shards(AbortSignal.timeout(this.timeoutMs));
    const name = defined(this.slots.keyspace, "the name of a keyspace whose shards are known");
    this.#main = { name, client: new KeyspaceClient(this, name, () => this.close()) };
    return this.#main.client;
  }

  async keyspace(name: string, options?: ClientCallOptions): Promise<FeedClient> {
    checkKeyspaceName(name);
    CALL_OPTIONS.check("keyspace", options);
    if (!this.slots.has(name)) await this.#waitFor(name, options);
    if (this.closed.aborted) throw clientClosedError();
    let client = this.#clients.get(name);
    if (client === undefined) {
      this.#forgetDeleted();
      client = new KeyspaceClient(this, name, () => this.#clients.get(name) === client && this.#clients.delete(name));
      this.#clients.set(name, client);
    }
    return client;
  }

  close(): void {
    if (this.closed.aborted) return;
    this.#closing.abort();
    this.#main?.client.release();
    for (const client of this.#clients.values()) client.release();
    this.slots.close();
    this.shards.close();
    this.registry.close();
  }

  /** Waits until the registry has the keyspace, unless the masters say that it does not exist. */
  #waitFor(name: string, options: ClientCallOptions | undefined): Promise<void> {
    const limit = { ...options, timeoutMs: options?.timeoutMs ?? this.timeoutMs };
    return this.shards.follower.within(limit, (signal) => {
      const arrival = this.slots.waitFor(name, signal);
      const refusal = this.registry.directory.absenceOf({ keyspace: name }, signal).then((absence) => {
        if (absence === undefined) return arrival;
        throw new OpError("DL_ERR_KEYSPACE_NOT_FOUND", JSON.stringify(name));
      });
      return Promise.race([arrival, refusal]);
    });
  }

  /** Tenants come and go while a process runs, so the clients of deleted keyspaces must not accumulate. */
  #forgetDeleted(): void {
    for (const [name, client] of this.#clients) {
      if (!client.hasAttachments && !this.slots.has(name)) this.#clients.delete(name);
    }
  }
}
