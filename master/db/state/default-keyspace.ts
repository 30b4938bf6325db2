/**
 * Determines the default keyspace, which clients use if they do not name a keyspace. The default is the keyspace that
 * was most recently the only one in the deployment. For example, if `a` is the only keyspace when `b` is created, `a`
 * stays the default. Copies (new keyspaces that are made from a backup) do not count until they are promoted to
 * ordinary keyspaces.
 *
 * Invariant: `lastOnlyKeyspace` stays "" below feature level 4, because older masters do not set it. If newer masters
 * set it, the masters' states would differ.
 */
import type { MasterState, MasterStateView } from "./state.js";
import { isFeatureEnabled } from "./supports.js";

type Keyspaces = Pick<MasterStateView, "keyspaces" | "lastOnlyKeyspace">;

function ordinaryNames({ keyspaces }: Keyspaces): string[] {
  return [...keyspaces.values()].filter(({ isCopy }) => isCopy !== true).map(({ name }) => name);
}

/**
 * If there is exactly one ordinary keyspace, records it so that it remains the default. This function must be called
 * just before another ordinary keyspace is added.
 */
export function recordSoleKeyspaceAsDefault(state: MasterState): void {
  const [only, ...others] = ordinaryNames(state);
  if (only !== undefined && others.length === 0 && isFeatureEnabled(state, "commandsOf04"))
    state.lastOnlyKeyspace = only;
}

/**
 * Returns the name of the default keyspace. Clients use it if they do not name a keyspace. Returns undefined if there
 * is no default, or if there are fewer than two ordinary keyspaces. A keyspace is ordinary unless it is marked as
 * restored from a backup.
 */
export function defaultKeyspaceOf(db: Keyspaces): string | undefined {
  const names = ordinaryNames(db);
  return names.length > 1 && names.includes(db.lastOnlyKeyspace) ? db.lastOnlyKeyspace : undefined;
}

/** Returns lines that tell an operator how creating this keyspace affects clients that name no keyspace. */
export function describeDefaultKeyspaceOnCreate(db: MasterStateView, name: string): string[] {
  const names = ordinaryNames(db);
  if (names.length === 0 || names.includes(name)) return [];
  if (names.length === 1) return [`clients that name no keyspace keep ${names[0]}`];
  return name === db.lastOnlyKeyspace ? [`new clients that name no keyspace use ${name} again`] : [];
}

/** Returns lines that tell an operator how deleting this keyspace affects clients that name no keyspace. */
export function describeDefaultKeyspaceOnDelete(db: MasterStateView, name: string): string[] {
  const names = ordinaryNames(db);
  if (!names.includes(name)) return [];
  const others = names.filter((other) => other !== name);
  if (others.length === 1) return [`new clients that name no keyspace use ${others[0]}`];
  return name === defaultKeyspaceOf(db) ? ["new clients must name their keyspace from now on"] : [];
}
