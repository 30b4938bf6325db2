/** Names and numbers that `open` and `drumline serve` share, on one machine and on several. */

/** Name of the keyspace that `open` and `drumline serve` create, and of the app that its shards run. */
export const MAIN_KEYSPACE_AND_APP = "main";
/** Default number of shards. Twelve shards spread evenly over 1, 2, 3, 4, 6 or 12 hosts. */
export const DEFAULT_SHARD_COUNT = 12;
/** The most shards that a keyspace can have. */
export const SHARDS_PER_KEYSPACE_MAX = 1_024;
/**
 * Placeholder Raft address of the master and the host in a single-process deployment. They bind no Raft port, and
 * nobody can connect to this address.
 */
export const PLACEHOLDER_RAFT_ADDRESS = "127.0.0.1:0";
/** In the setting `apps`, a module path with this prefix is loaded as the app `main`; see `formatMainAppArgument`. */
export const MAIN_APP_PREFIX = `${MAIN_KEYSPACE_AND_APP}=`;

/**
 * Returns the argument for `loadApps` that loads the objects of the module at `path` as the app `main`.
 * `drumline serve` runs that app.
 */
export function formatMainAppArgument(path: string): string {
  return `${MAIN_APP_PREFIX}${path}`;
}
