/**
 * Tracks the deployments that `open` runs in this process, so that `reuse` finds them. Frameworks evaluate a module
 * again after an edit, and bundlers make copies of this module. A module-level variable would not be shared in those
 * cases, so the list of deployments is stored on the `process` object.
 *
 * Invariants: a directory has one entry, from the call of `open` until the deployment is closed or has failed to open.
 * All copies of the package share the list, so the form of `Entry` must not change.
 */
import { existsSync, realpathSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { hasErrorCode, OpError } from "../../shared/errors.js";
import type { OpenDeploymentOptions } from "./open-options.js";

const ENTRIES = Symbol.for("drumline.openDeployments");

/** A deployment that `open` runs in this process, and that a later `open` with `reuse` can share. */
export interface ReusableDeployment<Client> {
  readonly client: Client;
  /**
   * Switches the running deployment to the object definitions and error handlers of these options. If it throws
   * DL_ERR_APP_INVALID, it has changed nothing.
   */
  update(options: OpenDeploymentOptions): void;
  /** Returns the promise of `close`, or undefined if `close` has not been called. */
  closing(): Promise<void> | undefined;
}

type Entry<Client> = Promise<ReusableDeployment<Client>>;

/**
 * Opens the deployment in `data`. If `reuse` is set and a deployment is already open there, returns its client instead.
 * `data` must be absolute. `start` opens the directory, and must call `onClosed` after releasing the directory.
 */
export async function openOrReuse<Client>(
  data: string,
  options: OpenDeploymentOptions,
  start: (onClosed: () => void) => Entry<Client>,
): Promise<Client> {
  if (!(ENTRIES in process)) Object.defineProperty(process, ENTRIES, { value: new Map() });
  const entries: Map<string, Entry<Client>> = Reflect.get(process, ENTRIES);
  const key = realPathOf(data);
  const forget = (entry: Entry<Client>): void => {
    if (entries.get(key) === entry) entries.delete(key);
  };
  for (let entry = entries.get(key); entry !== undefined && options.reuse === true; entry = entries.get(key)) {
    const running = await entry.catch(() => undefined);
    if (running !== undefined && running.closing() === undefined) {
      running.update(options);
      return running.client;
    }
    await running?.closing()?.catch(() => {});
    forget(entry);
  }
  const isTaken = entries.has(key);
  const entry: Entry<Client> = start(() => forget(entry));
  if (!isTaken) entries.set(key, entry);
  try {
    const { client } = await entry;
    // Overwrite any earlier entry. This call has acquired the directory lock, so the deployment of an earlier entry has
    // either closed, or lost the race for the lock.
    entries.set(key, entry);
    return client;
  } catch (error) {
    forget(entry);
    if (!isTaken || !hasErrorCode(error, "DL_ERR_DIRECTORY_LOCKED")) throw error;
    const holder = `process ${process.pid}, which is this one`;
    throw new OpError(error.code, `${data} is used by ${holder}: close it first, or share it with reuse: true`);
  }
}

/** Resolves links, even if the last parts of the path do not exist yet. */
function realPathOf(path: string): string {
  if (existsSync(path)) return realpathSync(path);
  return dirname(path) === path ? path : join(realPathOf(dirname(path)), basename(path));
}
