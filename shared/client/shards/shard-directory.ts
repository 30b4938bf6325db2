/**
 * Tells a client which shard has a name, and why a shard or keyspace is missing from its registry.
 *
 * The registry lags behind the masters, so it cannot tell a shard that was created a moment ago from one that was
 * deleted or never existed. The directory then asks the masters, through a host. While they do not answer, it reports
 * only the deletions that the registry has shown, and lets all other callers wait.
 *
 * Invariant: a caller never gets the answer to a question that was sent before it asked. Such an answer could deny a
 * shard that the caller has just created.
 */
import { pause } from "../../env/env.js";
import type { ClientEnv } from "../../env/plain-env.js";
import { OpError } from "../../errors.js";
import type { RegistryTable } from "../../registry/index.js";
import { isSafeUint, type ShardId } from "../../types/ids.js";
import type { Presence, PresenceQuery } from "../../types/registry.js";
import { HEALTHY_RESPONSE_MAX_MS } from "../hosts/timing.js";
import type { ShardTarget } from "./target-follower.js";

/** The number of deleted shards that a client remembers. It asks the masters again about older ones. */
const DELETIONS_MAX = 10_000;

/** Asks the masters. Resolves to undefined if they do not answer, and never rejects. */
type AskMasters = (query: PresenceQuery) => Promise<Presence | undefined>;

interface Question {
  readonly answer: Promise<Presence | undefined>;
  /** The answer for the callers who arrived after this question was sent. */
  next?: Promise<Presence | undefined>;
}

/** The names of the shards in one `ShardRegistry`, and what is known about the shards that it does not list. */
export class ShardDirectory {
  readonly #table: RegistryTable;
  readonly #env: Pick<ClientEnv, "timers">;
  readonly #askMasters: AskMasters;
  /** The registry may report the new holder of a name before the old holder's new name. The last one counts. */
  readonly #holders = new Map<string, readonly ShardId[]>();
  readonly #nameListeners = new Map<string, Set<() => void>>();
  readonly #deletionListeners = new Set<(shardId: ShardId) => void>();
  /** The shards that a host has removed from the registry, with their last names. */
  readonly #removed = new Map<ShardId, string>();
  readonly #deleted = new Set<ShardId>();
  readonly #questions = new Map<string, Question>();

  constructor(table: RegistryTable, env: Pick<ClientEnv, "timers">, askMasters: AskMasters) {
    this.#table = table;
    this.#env = env;
    this.#askMasters = askMasters;
    table.onRename = (shardId, formerName, name) => this.#onRename(shardId, formerName, name);
  }

  /** Returns the shard that has the name now, and any shard that gets the name later. */
  targetOf(name: string): ShardTarget {
    return {
      known: () => this.shardIdOf(name),
      find: (signal) => this.#find(name, signal),
      subscribe: (listener) => this.#followName(name, listener),
      refresh: () => void this.#presenceOf({ name }),
      // The masters give a sealed shard this suffix with its own id (`nameAfterReplacement`).
      isReplacedData: (shardId) => Number(/\.replaced-(\d+)_*$/.exec(name)?.[1]) === shardId,
    };
  }

  shardIdOf(name: string): ShardId | undefined {
    return this.#holders.get(name)?.at(-1);
  }

  /**
   * Returns the error for a shard that is known to be deleted. For any other shard that the registry lacks, it asks the
   * masters in the background, and `followDeletions` reports the answer.
   */
  deletionOf(shardId: ShardId): OpError | undefined {
    if (this.#table.shards.has(shardId) || !isSafeUint(shardId) || shardId === 0) return undefined;
    if (this.#deleted.has(shardId)) return new OpError("DL_ERR_SHARD_DELETED", `shard ${shardId}`);
    void this.#presenceOf({ shardId }).then((presence) => {
      const isDeleted = presence === undefined ? this.#removed.has(shardId) : presence === "deleted";
      if (!isDeleted || this.#deleted.has(shardId)) return;
      forgetOldest(this.#deleted.add(shardId));
      for (const listener of this.#deletionListeners) listener(shardId);
    });
    return undefined;
  }

  /** Asks the masters about a shard, which shows whether the followed host still hears from them. */
  refresh(shardId: ShardId): void {
    void this.#presenceOf({ shardId });
  }

  /** Calls the listener when `deletionOf` has found a shard to be deleted. Returns the function that unsubscribes. */
  followDeletions(listener: (shardId: ShardId) => void): () => void {
    this.#deletionListeners.add(listener);
    return () => void this.#deletionListeners.delete(listener);
  }

  /** Resolves as soon as it is certain that nothing matches the query, or to undefined when the signal aborts. */
  async absenceOf(query: PresenceQuery, signal: AbortSignal): Promise<Exclude<Presence, "present"> | undefined> {
    const aborted = new Promise<undefined>((resolve) => signal.addEventListener("abort", () => resolve(undefined)));
    while (!signal.aborted) {
      const presence = await Promise.race([this.#presenceOf(query), aborted]);
      if (signal.aborted) break;
      if (presence !== "present" && "name" in query && [...this.#removed.values()].includes(query.name))
        return "deleted";
      if (presence === "deleted" || presence === "absent") return presence;
      await pause(this.#env.timers, HEALTHY_RESPONSE_MAX_MS, signal);
    }
    return undefined;
  }

  /** Must be called before the shards leave the table, which has their names. */
  onRemoved(shardIds: readonly ShardId[]): void {
    for (const shardId of shardIds) {
      const shard = this.#table.shards.get(shardId);
      if (shard !== undefined) forgetOldest(this.#removed.set(shardId, shard.name));
    }
  }

  /** Forgets all deletions, because in another deployment the same ids belong to other shards. */
  clear(): void {
    this.#removed.clear();
    this.#deleted.clear();
  }

  async #find(name: string, signal: AbortSignal): Promise<ShardId> {
    const done = new AbortController();
    const unfollow = this.#followName(name, () => {
      if (this.shardIdOf(name) !== undefined) done.abort();
    });
    const absence = await this.absenceOf({ name }, AbortSignal.any([signal, done.signal])).finally(unfollow);
    const shardId = this.shardIdOf(name);
    if (shardId !== undefined) return shardId;
    const quoted = JSON.stringify(name);
    if (absence === "deleted") throw new OpError("DL_ERR_SHARD_DELETED", quoted);
    if (absence === "absent") throw new OpError("DL_ERR_SHARD_NOT_FOUND", `no shard has the name ${quoted}`);
    const what = `this client knows no shard named ${quoted}, and the masters have not said that there is none`;
    throw new OpError("DL_ERR_SHARD_NOT_READY", what);
  }

  /** Keeps at most one question about each shard in flight, however many calls wait for that shard. */
  #presenceOf(query: PresenceQuery): Promise<Presence | undefined> {
    const key = JSON.stringify(query);
    const open = this.#questions.get(key);
    if (open !== undefined) {
      open.next ??= open.answer.then(() => this.#questions.get(key)?.answer ?? this.#presenceOf(query));
      return open.next;
    }
    const answer = this.#askMasters(query).finally(() => this.#questions.delete(key));
    this.#questions.set(key, { answer });
    return answer;
  }

  #followName(name: string, listener: () => void): () => void {
    const listeners = this.#nameListeners.get(name) ?? new Set();
    this.#nameListeners.set(name, listeners.add(listener));
    return () => {
      if (listeners.delete(listener) && listeners.size === 0) this.#nameListeners.delete(name);
    };
  }

  #onRename(shardId: ShardId, formerName: string, name: string): void {
    const others = this.#holders.get(formerName)?.filter((holder) => holder !== shardId) ?? [];
    if (others.length === 0) this.#holders.delete(formerName);
    else this.#holders.set(formerName, others);
    if (name !== "") this.#holders.set(name, [...(this.#holders.get(name) ?? []), shardId]);
    for (const changed of [formerName, name]) for (const listener of this.#nameListeners.get(changed) ?? []) listener();
  }
}

function forgetOldest(known: Set<ShardId> | Map<ShardId, string>): void {
  if (known.size > DELETIONS_MAX) known.delete(known.keys().next().value ?? 0);
}
