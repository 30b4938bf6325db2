/** Options of every LMDB environment. */

/**
 * `overlappingSync: false`: a commit resolves when it is flushed. Until then it is not visible, not even after a crash.
 * `eventTurnBatching: false`: otherwise lmdb creates a promise for each batch that callers cannot reach, so its
 * rejection would be unhandled when the commit fails.
 */
export function lmdbOptions(directory: string) {
  return {
    path: directory,
    noSubdir: false,
    encoding: "binary" as const,
    overlappingSync: false,
    eventTurnBatching: false,
    maxDbs: 0,
  };
}
