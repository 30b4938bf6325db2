/**
 * One reader of a registry, which gets the current state and then all changes. For a slow reader, only the ids of the
 * changed hosts and shards are queued, each id once. The reader then gets the latest state for each id. So the queue
 * cannot exceed the size of the registry, and no final state is lost.
 */

import { PullIterator } from "../collections/pull-iterator.js";
import type { HostId, ShardId } from "../types/ids.js";
import type { RegistryChange, RegistryHost, RegistryShard } from "../types/registry.js";

/** Maximum number of hosts, and of shards, in one change. */
const ROWS_MAX = 1_000;

/**
 * A change for a reader. `skipped` is the number of states that were replaced by newer ones before the reader got them.
 */
export type WatchedChange = RegistryChange & { readonly skipped: number };

/** The current state of a registry. */
interface Registry {
  readonly revision: number;
  readonly isComplete: boolean;
  readonly creatingKeyspaces: readonly string[];
  readonly defaultKeyspace: string | undefined;
  readonly hosts: ReadonlyMap<HostId, RegistryHost>;
  readonly shards: ReadonlyMap<ShardId, RegistryShard>;
}

/** An async iterator that yields the current state of a registry, and then its changes. */
export class RegistryWatch extends PullIterator<WatchedChange> {
  readonly #registry: Registry;
  readonly #hostIds: Set<HostId>;
  readonly #shardIds: Set<ShardId>;
  #skipped = 0;
  /**
   * True if a change is waiting for the reader. It is initially true, so that the first change arrives even if the
   * registry is empty.
   */
  #hasNews = true;

  constructor(registry: Registry, leave: () => void) {
    super((isEnded) => (this.#hasNews && !isEnded ? this.#take() : undefined), leave);
    this.#registry = registry;
    this.#hostIds = new Set(registry.hosts.keys());
    this.#shardIds = new Set(registry.shards.keys());
  }

  onHost(hostId: HostId): void {
    this.#note(this.#hostIds, hostId);
  }

  onShard(shardId: ShardId): void {
    this.#note(this.#shardIds, shardId);
  }

  override wake(): void {
    this.#hasNews = true;
    super.wake();
  }

  #note<Id>(ids: Set<Id>, id: Id): void {
    if (ids.has(id)) this.#skipped += 1;
    ids.add(id);
    this.wake();
  }

  #take(): WatchedChange {
    const { revision, isComplete, creatingKeyspaces, defaultKeyspace } = this.#registry;
    const [hosts, removedHostIds] = rows(this.#hostIds, this.#registry.hosts);
    const [shards, removedShardIds] = rows(this.#shardIds, this.#registry.shards);
    const isCurrent = this.#hostIds.size + this.#shardIds.size === 0;
    this.#hasNews = !isCurrent;
    const skipped = this.#skipped;
    this.#skipped = 0;
    // The registry may be complete while changes are still queued for this reader. The reader's copy is complete only
    // when it has also received all of those.
    const status = { isCurrent, isComplete: isCurrent && isComplete, skipped };
    const creating = creatingKeyspaces.length > 0 && { creatingKeyspaces };
    const chosen = defaultKeyspace !== undefined && { defaultKeyspace };
    return { revision, hosts, removedHostIds, shards, removedShardIds, ...status, ...creating, ...chosen };
  }
}

/**
 * Removes up to `ROWS_MAX` ids from the queue `ids`, and looks them up in `known`. Returns two lists: the current state
 * of the hosts or shards that still exist, and the ids of those that were removed.
 */
function rows<Id, Row>(ids: Set<Id>, known: ReadonlyMap<Id, Row>): readonly [Row[], Id[]] {
  const found: Row[] = [];
  const gone: Id[] = [];
  for (const id of ids) {
    if (found.length + gone.length === ROWS_MAX) break;
    ids.delete(id);
    const row = known.get(id);
    if (row === undefined) gone.push(id);
    else found.push(row);
  }
  return [found, gone];
}
