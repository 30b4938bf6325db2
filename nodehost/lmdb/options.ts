/** Options of every LMDB environment. */

/**
 * Returns the options for lmdb's `open`. Two features of lmdb are turned off:
 * - `overlappingSync`, so that a commit resolves only when it is flushed. Until then the commit is not visible, not
 *   even after a crash.
 * - `eventTurnBatching`, because it makes lmdb create a promise for each batch. Callers cannot reach that promise, so
 *   its rejection would be unhandled when the commit fails.
 */
export function buildLmdbOpenOptions(directory: string) {
  return {
    path: directory,
    noSubdir: false,
    encoding: "binary" as const,
    overlappingSync: false,
    eventTurnBatching: false,
    maxDbs: 0,
  };
}
