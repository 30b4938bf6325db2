/**
 * A configuration store like etcd, in one object: revisions, atomic batches with conditions, leases that expire, and an
 * ordered log of changes. Each tenant has a keyspace of its own, and in it one store for each environment.
 */
import { type Collection, collection, defineObject, Refusal } from "drumline/objects";
import { z } from "zod";

export const app = "config";

/** The log keeps this many revisions. A reader that is further behind reads all entries again (settings.ts). */
export const LOG_LENGTH = 1_000;

// These bounds keep every batch, page and expiry of a lease below the size limits of objects.
const PAGE_LENGTH = 100;
const LEASE_KEYS_MAX = 100;
const Key = z.string().min(1).max(256);
/** Without a value, the change deletes the key. With a lease, the key is deleted when the lease ends. */
const Change = z.strictObject({ key: Key, value: z.string().max(2_048).optional(), lease: z.uuid().optional() });
/** The key was last changed at this revision. Revision 0 means that the key does not exist. */
const Condition = z.strictObject({ key: Key, revision: z.int().min(0) });

export type Change = z.infer<typeof Change>;

export interface Entry {
  readonly value: string;
  /** The revision of the batch that last set the key. */
  readonly revision: number;
  readonly lease?: string;
}

interface Tables {
  readonly entries: Collection<Entry>;
  readonly leases: Collection<number>;
  readonly leased: Collection<string>;
  readonly log: Collection<readonly Change[]>;
}

export const Store = defineObject("store", {
  initial: () => ({ revision: 0 }),
  collections: {
    entries: collection<Entry>(),
    /** The time to live of each lease, in milliseconds. */
    leases: collection<number>(),
    /** The keys of each lease, in rows named `LEASE/KEY`. */
    leased: collection<string>(),
    /** One row for each batch. The row's key is the revision. */
    log: collection<readonly Change[]>({ follow: true }),
  },
  args: {
    apply: [z.array(Change).min(1).max(100), z.array(Condition).max(100).default([])],
    grant: [z.int().min(100).max(86_400_000)],
    renew: [z.uuid()],
    revoke: [z.uuid()],
    compact: [],
    get: [Key],
    list: [z.string().max(256), Key.optional()],
  },
  commands: {
    /** Makes all changes if all conditions hold, and otherwise none. Returns the new revision. */
    apply({ state, collections }, changes, conditions) {
      for (const { key, revision } of conditions) {
        const actual = collections.entries.get(key)?.revision ?? 0;
        if (actual !== revision) throw new Refusal("conflict", { key, revision: actual });
      }
      state.revision = commit(collections, changes);
      return state.revision;
    },
    /** Returns the id of a new lease. The id is random, so that a store that is restored from a backup never reuses it. */
    grant({ collections, now, schedule }, ttlMs) {
      const id: string = crypto.randomUUID();
      collections.leases.set(id, ttlMs);
      schedule(id, now + ttlMs, "revoke", id);
      return id;
    },
    renew({ collections, now, schedule }, id) {
      schedule(id, now + requireLease(collections, id), "revoke", id);
    },
    /** Ends the lease, and deletes its keys in one revision. */
    revoke({ state, collections, unschedule }, id) {
      const deletions = keysOf(collections, id).map((key) => ({ key }));
      if (deletions.length > 0) state.revision = commit(collections, deletions);
      collections.leases.delete(id);
      unschedule(id);
    },
    /**
     * Frees the space of the log, except for the newest row, by which a reader notices the gap. This is the only command
     * that frees space at the tenant's `maxBytes`, because even the deletion of a key adds a row to the log.
     */
    compact({ state: { revision }, collections }) {
      for (let old = Math.max(1, revision - LOG_LENGTH); old < revision; old++) collections.log.delete(old);
    },
  },
  queries: {
    get: ({ collections }, key) => collections.entries.get(key),
    /** One page of the entries whose keys have the prefix, with the revision at which the page was read. */
    list: ({ state, collections }, prefix, after) => ({
      revision: state.revision,
      rows: collections.entries.list({ prefix, after, limit: PAGE_LENGTH }),
    }),
  },
});

/** Returns the revision of the changes. If a change is refused, Drumline also discards the changes before it. */
function commit(tables: Tables, changes: readonly Change[]): number {
  const { entries, leased, log } = tables;
  const revision = log.append(changes);
  log.delete(revision - LOG_LENGTH);
  for (const { key, value, lease } of changes) {
    const oldLease = entries.get(key)?.lease;
    if (oldLease !== undefined) leased.delete(`${oldLease}/${key}`);
    if (value === undefined) entries.delete(key);
    else entries.set(key, { value, revision, ...(lease !== undefined && { lease }) });
    if (value === undefined || lease === undefined) continue;
    requireLease(tables, lease);
    if (keysOf(tables, lease).length === LEASE_KEYS_MAX) throw new Refusal("lease full", { lease });
    leased.set(`${lease}/${key}`, key);
  }
  return revision;
}

/** Returns the lease's time to live, or refuses the command if the lease has ended. */
function requireLease({ leases }: Tables, lease: string): number {
  const ttlMs = leases.get(lease);
  if (ttlMs === undefined) throw new Refusal("lease ended", { lease });
  return ttlMs;
}

function keysOf({ leased }: Tables, lease: string): string[] {
  return leased.list({ prefix: `${lease}/`, limit: LEASE_KEYS_MAX }).map(({ value }) => value);
}
