/** Options of every LMDB environment. */

/**
 * With `overlappingSync: false`, a commit resolves when it is flushed. Until then the commit is not visible, not even
 * after a crash.
 *
 * Without `eventTurnBatching: false`, lmdb creates a promise for each batch. Callers cannot reach that promise, so its
 * rejection would be unhandled when the commit fails.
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
