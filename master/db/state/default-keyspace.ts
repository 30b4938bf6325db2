/**
 * The default keyspace, for clients that name no keyspace. It is the most recent keyspace that was at some time the
 * only one. Keyspaces restored as copies do not count.
 *
 * Invariant: `lastOnlyKeyspace` stays "" below feature level 4, because older masters do not set it.
 */
import type { MasterState, MasterView } from "./state.js";
import { supports } from "./supports.js";

type Keyspaces = Pick<MasterView, "keyspaces" | "lastOnlyKeyspace">;

function ordinaryNames({ keyspaces }: Keyspaces): string[] {
  return [...keyspaces.values()].filter(({ isCopy }) => isCopy !== true).map(({ name }) => name);
}

/** Call it just before an ordinary keyspace is added. */
export function rememberOnlyKeyspace(state: MasterState): void {
  const [only, ...others] = ordinaryNames(state);
  if (only !== undefined && others.length === 0 && supports(state, "commandsOf04")) state.lastOnlyKeyspace = only;
}

/** The default among several keyspaces. Undefined if there is no default, or at most one keyspace. */
export function defaultKeyspaceOf(db: Keyspaces): string | undefined {
  const names = ordinaryNames(db);
  return names.length > 1 && names.includes(db.lastOnlyKeyspace) ? db.lastOnlyKeyspace : undefined;
}

/** What the creation of a keyspace means for clients that name none, as lines of a plan. */
export function defaultAfterCreation(db: MasterView, name: string): string[] {
  const names = ordinaryNames(db);
  if (names.length === 0 || names.includes(name)) return [];
  if (!supports(db, "commandsOf04")) return ["new clients must name their keyspace from now on"];
  if (names.length === 1)
    return [`clients that name no keyspace keep ${names[0]}; before version 0.4 they must name it`];
  return name === db.lastOnlyKeyspace ? [`new clients that name no keyspace use ${name} again`] : [];
}

/** What the deletion of a keyspace means for clients that name none, as lines of a plan. */
export function defaultAfterDeletion(db: MasterView, name: string): string[] {
  const names = ordinaryNames(db);
  if (!names.includes(name)) return [];
  const others = names.filter((other) => other !== name);
  if (others.length === 1) return [`new clients that name no keyspace use ${others[0]}`];
  return name === defaultKeyspaceOf(db) ? ["new clients must name their keyspace from now on"] : [];
}
