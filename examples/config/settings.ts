/** Keeps a copy of a store's entries in the memory of a service, by following the store's log. */
import { isOpError } from "drumline";
import type { ObjectClient, ObjectHandle } from "drumline/objects";
import type { Change, Store } from "./objects.js";

export interface Settings {
  readonly revision: number;
  /** The values by key, exactly as they were at `revision`. The next revision changes this map in place. */
  readonly values: ReadonlyMap<string, string>;
}

/** Yields the current settings, and then the settings after each batch. Other errors than a replaced store end the loop. */
export async function* followSettings(tenant: ObjectClient, environment: string): AsyncGenerator<Settings> {
  for (;;) {
    try {
      yield* followUntilGap(tenant, environment);
    } catch (error) {
      // The tenant was restored from a backup, so the revisions that we have seen may no longer exist.
      if (!isOpError(error) || error.code !== "DL_ERR_OBJECT_REPLACED") throw error;
    }
  }
}

/** Returns if the store has dropped a revision from its log before we could read it. */
async function* followUntilGap(tenant: ObjectClient, environment: string): AsyncGenerator<Settings> {
  const store = tenant.object<typeof Store>("store", environment);
  const values = new Map<string, string>();
  // An empty store has no row that would begin the loop.
  if ((await store.list("")).revision === 0) yield { revision: 0, values };
  let previous: number | undefined;
  let exactFrom = 0;
  // Follow the log first, and read the entries afterwards. In the other order, we would miss a restore in between.
  for await (const row of tenant.follow<typeof Store, "log">("store", environment, "log", { last: 1 })) {
    const revision = Number(row.key);
    // The pages may be newer than the first row. The copy is exact once the log is replayed up to the last page.
    if (previous === undefined) exactFrom = await readEntries(store, values);
    else if (revision === previous + 1) applyChanges(row.value, values);
    else return;
    previous = revision;
    if (revision >= exactFrom) yield { revision, values };
  }
}

/** Reads all entries into `values`, and returns the revision at which the last page was read. */
async function readEntries(store: ObjectHandle<typeof Store>, values: Map<string, string>): Promise<number> {
  let page = await store.list("");
  for (; page.rows.length > 0; page = await store.list("", String(page.rows.at(-1)?.key))) {
    for (const { key, value: entry } of page.rows) values.set(String(key), entry.value);
  }
  return page.revision;
}

function applyChanges(changes: readonly Change[], values: Map<string, string>): void {
  for (const { key, value } of changes) {
    if (value === undefined) values.delete(key);
    else values.set(key, value);
  }
}
