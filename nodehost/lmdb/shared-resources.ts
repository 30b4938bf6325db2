/** Resources that all LMDB files of one host share. */
import type { RootDatabase } from "lmdb";
import type { SharedStoreResources } from "../../shared/types/storage.js";
import type { IdleLmdbCheckProcesses } from "./check-process.js";
import { LargeValueLoader, LargeValuePredictor } from "./large-values.js";
import { PageCacheWarmer } from "./page-cache-warmer.js";

/** What all LMDB files of one host share: idle check processes, and the helpers that fill the page cache. */
export class SharedLmdbResources {
  readonly idleChecks: IdleLmdbCheckProcesses = new Map();
  readonly pageCache = new PageCacheWarmer();
  readonly #largeValues = new LargeValueLoader();

  /** Returns the host's resources. A file that is opened without a host gets resources of its own. */
  static of(shared: SharedStoreResources = {}): SharedLmdbResources {
    const resources = shared.resources instanceof SharedLmdbResources ? shared.resources : new SharedLmdbResources();
    shared.resources = resources;
    return resources;
  }

  /**
   * Creates the `get` method of a CheckedLmdb, which counts reads and preloads large values if the page cache is cold.
   */
  createGetter(db: RootDatabase<Buffer, Buffer>, file: string): (key: Buffer) => Buffer | undefined {
    const history = new LargeValuePredictor();
    return (key) => {
      if (history.isLikely && this.pageCache.isCold()) this.#largeValues.load(file, key);
      this.pageCache.countRead();
      const value = db.get(key);
      history.record(value?.length ?? 0);
      return value;
    };
  }
}
