/**
 * The host's copy of the deployment's registry, for clients that follow it (gRPC WatchRegistry). It combines the
 * updates that the masters publish with the leaders that local replicas know. The first client makes the host read the
 * whole registry from the masters. Without masters, clients get what the host has received so far.
 */
import { MalformedError } from "../../shared/codec/bytes.js";
import type { Env } from "../../shared/env/env.js";
import { errorText } from "../../shared/errors.js";
import { type KnownLeader, RegistryTable } from "../../shared/registry/index.js";
import type { HostId, ShardId } from "../../shared/types/ids.js";
import type {
  Presence,
  PresenceQuery,
  RegistryChange,
  RegistryHost,
  RegistryView,
} from "../../shared/types/registry.js";
import type { LeaderUpdate } from "../engine/index.js";

/** Asks the masters for one page of the registry. The page has the shards after `afterShardId`. */
type ReadPage = (afterShardId: ShardId) => Promise<RegistryView>;
/** Asks the masters about one shard or keyspace. Returns undefined if they cannot be asked. */
type Query = (query: PresenceQuery) => Promise<RegistryView> | undefined;

/**
 * An update whose revision is older than this host's copy of the registry may come from a lagging master, so it is
 * ignored. But if more than this many such updates arrive in a row, the host concludes that the masters were restored
 * from a backup, and accepts the older revision.
 */
const OLDER_MAX = 5;

/**
 * Until a client asks for the registry, the host stores the entries of at most this many shards, which take about 5 MB.
 * The host stores entries even without a client, so that it can serve a client that connects while the masters are
 * unreachable.
 */
const UNASKED_SHARDS_MAX = 10_000;

/** The host's copy of the masters' registry of shards and hosts, which clients can follow. */
export class RegistryFeed {
  readonly #table = new RegistryTable();
  readonly #env: Pick<Env, "logger">;
  #readPage: ReadPage | undefined;
  #query: Query | undefined;
  /** Set once a client needs the whole registry, not only the published updates that this host has received. */
  #isWanted = false;
  #reading: Promise<void> | undefined;
  #older = 0;

  constructor(env: Pick<Env, "logger">) {
    this.#env = env;
  }

  /** Provides the masters as source of the registry. */
  connect(readPage: ReadPage, query?: Query): void {
    this.#readPage = readPage;
    this.#query = query;
  }

  /** Asks the masters, and passes the shard in their answer on to the clients. Undefined if the masters cannot say. */
  async presenceOf(query: PresenceQuery): Promise<Presence | undefined> {
    const view = await this.#query?.(query);
    // The answer of a lagging master could deny a shard that exists.
    if (view === undefined || view.revision < this.#table.revision) return undefined;
    this.take(view);
    return view.presence;
  }

  /** Records the leader changes that local replicas observe. Resolves when the host closes. */
  async follow(leaders: AsyncIterable<LeaderUpdate>): Promise<void> {
    for await (const { shardId, leaderId, term } of leaders) {
      this.#table.learnLeader(shardId, { replicaId: leaderId, term });
    }
  }

  /** Leader of a shard that has a replica on this host, as far as that replica knows. */
  leaderOf(shardId: ShardId): KnownLeader | undefined {
    return this.#table.leaderOf(shardId);
  }

  /**
   * Returns the hosts that serve a shard, with the leader's host first. Reads the registry from the masters if the
   * shard is unknown. The result is empty if the masters do not know the shard, or do not answer.
   */
  async hostsOf(shardId: ShardId): Promise<readonly RegistryHost[]> {
    if (!this.#table.shards.has(shardId)) {
      this.#isWanted = true;
      await this.#readAll();
    }
    return this.#table.hostsOf(shardId);
  }

  /** Returns the API addresses of all hosts in this host's copy of the registry. */
  apiAddresses(): string[] {
    return [...this.#table.hosts.values()].flatMap(({ apiAddress }) => apiAddress || []);
  }

  /** Returns the API address of a host. Undefined if that host is unknown here, or was removed. */
  apiAddressOf(hostId: HostId): string | undefined {
    return this.#table.hosts.get(hostId)?.apiAddress;
  }

  /**
   * Returns the keyspace of a shard, or "" if it has none.
   *
   * If the shard is unknown here although this host already has the whole registry, the result is "". Without the whole
   * registry, asks the masters in the background and returns undefined, which means "not known yet".
   */
  keyspaceOf(shardId: ShardId): string | undefined {
    const shard = this.#table.shards.get(shardId);
    if (shard !== undefined) return shard.slots?.keyspace ?? "";
    void this.hostsOf(shardId);
    return this.#table.isComplete ? "" : undefined;
  }

  /** Applies an update that the masters have published. */
  take(view: RegistryView): void {
    if (!this.#isWanted && this.#table.shards.size >= UNASKED_SHARDS_MAX) return;
    this.#older = view.revision < this.#table.revision ? this.#older + 1 : 0;
    if (this.#older > 0 && this.#older <= OLDER_MAX) return;
    this.#table.take(view);
    if (this.#isWanted) void this.#readAll();
  }

  /**
   * Follows the registry for a client: the whole state first, then the changes. The first call waits for the masters'
   * reply.
   */
  async watch(): Promise<AsyncIterable<RegistryChange>> {
    this.#isWanted = true;
    await this.#readAll();
    return this.#table.watch();
  }

  close(): void {
    this.#table.close();
  }

  /** Reads the whole registry once. After a success, the published updates are sufficient. */
  #readAll(): Promise<void> {
    const readPage = this.#readPage;
    if (this.#table.isComplete || readPage === undefined) return Promise.resolve();
    this.#reading ??= this.#read(readPage)
      .catch((error: unknown) => {
        this.#env.logger.debug({ error: errorText(error) }, "cannot read the registry; clients get a partial one");
      })
      .finally(() => {
        this.#reading = undefined;
      });
    return this.#reading;
  }

  async #read(readPage: ReadPage): Promise<void> {
    for (let afterShardId = 0; ;) {
      const page = await readPage(afterShardId);
      this.#table.take(page);
      if (page.nextShardId === 0) break;
      if (page.nextShardId <= afterShardId)
        throw new MalformedError(
          `registry pages are out of order: shard ${page.nextShardId} follows shard ${afterShardId}`,
        );
      afterShardId = page.nextShardId;
    }
    this.#table.complete();
  }
}
