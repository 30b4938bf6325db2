/**
 * The local copy of the registry on a host or client: existing hosts and shards, placement of replicas, and leaders. A
 * host fills it from the masters' publications, and from what its own replicas know about their leaders. A client fills
 * its copy from a host.
 *
 * Invariants: the latest information wins, except for leaders, where the highest term wins. A report without a leader
 * does not remove a known leader. A shard's leader is always one of its replicas, or is unknown.
 */

import type { HostId, ReplicaId, ShardId, Term } from "../types/ids.js";
import type { RegistryChange, RegistryHost, RegistryShard, RegistryView } from "../types/registry.js";
import { RegistryWatch } from "./watch.js";

export interface KnownLeader {
  readonly replicaId: ReplicaId;
  readonly term: Term;
}

const NOBODY: KnownLeader = { replicaId: 0, term: 0 };

/** A host's or client's local copy of the registry: the hosts, the shards with their replicas, and the leaders. */
export class RegistryTable {
  readonly #hosts = new Map<HostId, RegistryHost>();
  readonly #shards = new Map<ShardId, RegistryShard>();
  /** The leaders that replicas have reported. This map includes shards that are not in the registry yet. */
  readonly #leaders = new Map<ShardId, KnownLeader>();
  readonly #watches = new Set<RegistryWatch>();
  #revision = 0;
  #changes = 0;
  #creatingKeyspaces: readonly string[] = [];
  #defaultKeyspace: string | undefined;
  #isComplete = false;
  #isClosed = false;
  /** Called when a shard has got another leader. `former` is the host of the previous leader, if that is known. */
  onNewLeader: ((shardId: ShardId, former: RegistryHost | undefined) => void) | undefined;
  /** Called when a shard's name has changed. The name is "" before a shard is listed, and after it is removed. */
  onRename: ((shardId: ShardId, formerName: string, name: string) => void) | undefined;

  get revision(): number {
    return this.#revision;
  }

  /** Increases with each change of a host or shard. */
  get changes(): number {
    return this.#changes;
  }

  /** True if every existing host and shard has been received at least once. */
  get isComplete(): boolean {
    return this.#isComplete;
  }

  /** Keyspaces whose shards are not all created yet. */
  get creatingKeyspaces(): readonly string[] {
    return this.#creatingKeyspaces;
  }

  /** The keyspace that a client uses if several keyspaces exist and the client does not name one. */
  get defaultKeyspace(): string | undefined {
    return this.#defaultKeyspace;
  }

  get hosts(): ReadonlyMap<HostId, RegistryHost> {
    return this.#hosts;
  }

  get shards(): ReadonlyMap<ShardId, RegistryShard> {
    return this.#shards;
  }

  /** Applies a part of the registry that masters have published or returned. */
  take(view: RegistryView): void {
    this.#put(view);
    const named = new Set(view.shards.map((shard) => shard.shardId));
    for (const shardId of this.#covered(view)) if (!named.has(shardId)) this.#removeShard(shardId);
    for (const shardId of view.deletedShardIds ?? []) this.#removeShard(shardId);
  }

  /** Applies the changes of another registry. */
  apply(change: RegistryChange): void {
    this.#put(change);
    for (const shardId of change.removedShardIds) this.#removeShard(shardId);
  }

  /**
   * Marks the registry as complete, and removes hosts and shards that are not in the given sets. An omitted set removes
   * nothing.
   */
  complete(hostIds?: ReadonlySet<HostId>, shardIds?: ReadonlySet<ShardId>): void {
    for (const hostId of this.#hosts.keys()) if (hostIds?.has(hostId) === false) this.#removeHost(hostId);
    for (const shardId of this.#shards.keys()) if (shardIds?.has(shardId) === false) this.#removeShard(shardId);
    if (this.#isComplete) return;
    this.#isComplete = true;
    for (const watch of this.#watches) watch.wake();
  }

  /**
   * Returns the hosts that have a gRPC API and a data-storing replica of the shard. The leader's host comes first.
   * Empty if the shard is unknown.
   */
  hostsOf(shardId: ShardId): RegistryHost[] {
    const shard = this.#shards.get(shardId);
    const hosts: RegistryHost[] = [];
    for (const { role, hostId, replicaId } of shard?.replicas ?? []) {
      const host = this.#hosts.get(hostId);
      if (role === "witness" || host === undefined || host.apiAddress === "") continue;
      if (replicaId === shard?.leaderReplicaId) hosts.unshift(host);
      else hosts.push(host);
    }
    return hosts;
  }

  /** The leader as reported by replicas; undefined if none has reported one. */
  leaderOf(shardId: ShardId): KnownLeader | undefined {
    return this.#leaders.get(shardId);
  }

  /**
   * Applies a replica's report of the leader. Ignores a report without leader (0), because the last known one is still
   * the best guess.
   */
  learnLeader(shardId: ShardId, leader: KnownLeader): void {
    if (leader.replicaId === 0 || leader.term <= (this.#leaders.get(shardId)?.term ?? 0)) return;
    this.#leaders.set(shardId, leader);
    const shard = this.#shards.get(shardId);
    if (shard !== undefined) this.#putShard(shard);
  }

  /**
   * Iterates over the current state and all later changes; see RegistryWatch. The iteration ends when the table is
   * closed, or when the reader leaves its loop.
   */
  watch(): AsyncIterable<RegistryChange & { readonly skipped: number }> {
    return {
      [Symbol.asyncIterator]: () => {
        const watch = new RegistryWatch(this, () => this.#watches.delete(watch));
        if (this.#isClosed) watch.end();
        else this.#watches.add(watch);
        return watch;
      },
    };
  }

  /** Forgets everything, so that this table can hold the registry of another deployment. */
  clear(): void {
    this.#isComplete = false;
    this.#creatingKeyspaces = [];
    this.#defaultKeyspace = undefined;
    for (const hostId of this.#hosts.keys()) this.#removeHost(hostId);
    for (const shardId of this.#shards.keys()) this.#removeShard(shardId);
    this.#leaders.clear();
  }

  close(): void {
    this.#isClosed = true;
    for (const watch of this.#watches) watch.end();
    this.#watches.clear();
  }

  #put({
    revision,
    hosts,
    removedHostIds,
    shards,
    creatingKeyspaces = [],
    defaultKeyspace,
  }: Omit<RegistryChange, "removedShardIds" | "isCurrent" | "isComplete">) {
    this.#revision = revision;
    for (const host of hosts) {
      if (isSame(this.#hosts.get(host.hostId), host)) continue;
      this.#hosts.set(host.hostId, host);
      this.#changes += 1;
      for (const watch of this.#watches) watch.onHost(host.hostId);
    }
    for (const hostId of removedHostIds) this.#removeHost(hostId);
    for (const shard of shards) this.#putShard(shard);
    if (creatingKeyspaces.join() === this.#creatingKeyspaces.join() && defaultKeyspace === this.#defaultKeyspace)
      return;
    this.#defaultKeyspace = defaultKeyspace;
    this.#creatingKeyspaces = creatingKeyspaces;
    for (const watch of this.#watches) watch.wake();
  }

  #putShard(reported: RegistryShard): void {
    const { shardId, leaderReplicaId, leaderTerm, replicas } = reported;
    const known = this.#shards.get(shardId);
    const candidates: readonly KnownLeader[] = [
      { replicaId: leaderReplicaId, term: leaderTerm },
      { replicaId: known?.leaderReplicaId ?? 0, term: known?.leaderTerm ?? 0 },
      this.#leaders.get(shardId) ?? NOBODY,
    ];
    const members = candidates.filter(({ replicaId }) => replicas.some((replica) => replica.replicaId === replicaId));
    const leader = members.reduce((best, next) => (next.term > best.term ? next : best), NOBODY);
    const isAsReported = leader.replicaId === leaderReplicaId && leader.term === leaderTerm;
    const shard = isAsReported ? reported : { ...reported, leaderReplicaId: leader.replicaId, leaderTerm: leader.term };
    if (isSame(known, shard)) return;
    // Let all replicas on a host share one string with its id. A separate string for each replica would take most of
    // the memory of a large registry.
    const idOf = (hostId: HostId): HostId => this.#hosts.get(hostId)?.hostId ?? hostId;
    const placed = replicas.map((replica) => ({ ...replica, hostId: idOf(replica.hostId) }));
    this.#shards.set(shardId, { ...shard, replicas: placed });
    this.#changes += 1;
    for (const watch of this.#watches) watch.onShard(shardId);
    if (shard.name !== (known?.name ?? "")) this.onRename?.(shardId, known?.name ?? "", shard.name);
    // Calls that wait for a shard during its split continue as they would with a new leader.
    if (known?.slots !== undefined && shard.retiredSlots !== undefined) this.onNewLeader?.(shardId, undefined);
    if (known === undefined || leader === NOBODY || leader.replicaId === known.leaderReplicaId) return;
    const former = known.replicas.find(({ replicaId }) => replicaId === known.leaderReplicaId);
    this.onNewLeader?.(shardId, former && this.#hosts.get(former.hostId));
  }

  /**
   * Yields the ids of the known shards in the id range that the view lists completely. The caller removes those that
   * the view does not list. This method iterates over the range or over the known shards, whichever is smaller. In the
   * first case, it also yields the ids in the range that belong to no known shard.
   */
  *#covered({ afterShardId, throughShardId }: RegistryView): Generator<ShardId> {
    if (throughShardId - afterShardId < this.#shards.size) {
      for (let shardId = afterShardId + 1; shardId <= throughShardId; shardId++) yield shardId;
      return;
    }
    for (const shardId of this.#shards.keys()) if (shardId > afterShardId && shardId <= throughShardId) yield shardId;
  }

  #removeHost(hostId: HostId): void {
    if (!this.#hosts.delete(hostId)) return;
    this.#changes += 1;
    for (const watch of this.#watches) watch.onHost(hostId);
  }

  #removeShard(shardId: ShardId): void {
    this.#leaders.delete(shardId);
    const name = this.#shards.get(shardId)?.name;
    if (name === undefined) return;
    this.#shards.delete(shardId);
    this.#changes += 1;
    for (const watch of this.#watches) watch.onShard(shardId);
    if (name !== "") this.onRename?.(shardId, name, "");
  }
}

/**
 * Comparing the JSON is enough: both values are plain data from the same codec, so their fields are in the same order.
 */
function isSame(a: RegistryHost | RegistryShard | undefined, b: RegistryHost | RegistryShard): boolean {
  return a !== undefined && JSON.stringify(a) === JSON.stringify(b);
}
