/** Keeps a copy of a store's entries in the memory of a service, by following the store's log. */
import { isOpError } from "drumline";
import type { ObjectClient } from "drumline/objects";
import type { Store } from "./objects.js";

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
  let page = await store.list("");
  let { revision } = page;
  for (; page.rows.length > 0; page = await store.list("", String(page.rows.at(-1)?.key))) {
    for (const { key, value: entry } of page.rows) values.set(String(key), entry.value);
  }
  // Later pages may be newer than the first one. The copy is exact once the log is replayed up to the last page.
  const exactFrom = page.revision;
  if (revision === exactFrom) yield { revision, values };
  for await (const row of tenant.follow<typeof Store, "log">("store", environment, "log", { after: revision })) {
    revision += 1;
    if (row.key !== revision) return;
    for (const { key, value } of row.value) {
      if (value === undefined) values.delete(key);
      else values.set(key, value);
    }
    if (revision >= exactFrom) yield { revision, values };
  }
}
