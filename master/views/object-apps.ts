/** Tells the apps that hold objects from custom state machines. */
import { appNameForStorage } from "../../shared/types/storage.js";
import type { MasterStateView } from "../db/index.js";

/**
 * False if the app is a custom or built-in state machine. A host offers each app of objects under a second name, for
 * shards on disk, and shard 0 records the names. An app that no host offers may hold objects, so the result is true.
 */
export function appHoldsObjects({ hosts }: Pick<MasterStateView, "hosts">, app: string): boolean {
  const isOffered = (name: string): boolean =>
    [...hosts.values()].some(({ removed, apps }) => !removed && apps.includes(name));
  return isOffered(appNameForStorage(app, "disk")) || !isOffered(app);
}
