/**
 * Records the origin of the deployment (master/db/state/ancestry.ts), and passes it to the hosts in the replies to their
 * reports. A deployment that begins beside the backups of another one has probably lost its data directory, so it waits
 * for a restore: limit-distributor.ts then closes all shards to the application.
 */
import { type Env, pause } from "../../shared/env/env.js";
import { errorText } from "../../shared/errors.js";
import { createRealFiles } from "../../shared/files/real-files.js";
import {
  type Ancestry,
  AWAITS_RESTORE_TEXT,
  type DeploymentRef,
  type KnownDeployment,
  UNKNOWN_ANCESTRY,
} from "../../shared/types/deployment.js";
import { type HostId, newDeploymentId } from "../../shared/types/ids.js";
import { listStoredBackups } from "../backup/index.js";
import { foundingIdOf, isFeatureEnabled } from "../db/index.js";
import type { MasterStore } from "../members/index.js";

/** How long a confirmation waits for the hosts. The others learn of it with their next report. */
const TELL_MS = 5_000;
const POLL_MS = 20;

export interface AncestryKeeperOptions {
  readonly env: Env;
  readonly store: Pick<MasterStore, "view" | "commit">;
  readonly deploymentId: number;
  readonly backupDir: string | undefined;
  /** Asks all hosts to report now. */
  readonly callRoll: () => void;
  /** The hosts whose reports arrive. */
  readonly liveHosts: () => readonly HostId[];
}

/** Gives a new deployment its founding id, adds ancestors, and knows which hosts have been told. */
export class AncestryKeeper {
  readonly #options: AncestryKeeperOptions;
  /** The record of shard 0 from which each host's last reply was made. */
  readonly #told = new Map<HostId, Ancestry>();
  #isFounding = false;
  #hasWarned = false;

  constructor(options: AncestryKeeperOptions) {
    this.#options = options;
  }

  /** The founding id is unknown below feature level 12, where older masters could not repeat it. */
  get deployment(): KnownDeployment {
    const { store, deploymentId } = this.#options;
    const db = store.view();
    if (!isFeatureEnabled(db, "foundDeployment")) return { deploymentId, ...UNKNOWN_ANCESTRY };
    return { deploymentId, foundingId: foundingIdOf(db), ancestors: db.ancestry.ancestors };
  }

  /** Returns the ancestry for the reply to a host's report, or undefined while there is none. */
  tell(hostId: HostId): Ancestry | undefined {
    const { foundingId, ancestors } = this.deployment;
    if (foundingId === 0) return undefined;
    this.#told.set(hostId, this.#options.store.view().ancestry);
    return { foundingId, ancestors };
  }

  /** True if the host's last reply had the current ancestry, and the limits that follow from it. */
  hasTold(hostId: HostId): boolean {
    return this.#told.get(hostId) === this.#options.store.view().ancestry;
  }

  /** Must be called after each cycle of the leading master. */
  poll(): void {
    const { store, env } = this.#options;
    const db = store.view();
    if (db.ancestry.awaitsRestore && !this.#hasWarned) env.logger.error({}, AWAITS_RESTORE_TEXT);
    this.#hasWarned = db.ancestry.awaitsRestore;
    if (this.#isFounding || foundingIdOf(db) !== 0 || !isFeatureEnabled(db, "foundDeployment")) return;
    this.#isFounding = true;
    this.#found()
      .catch((error: unknown) => env.logger.debug({ error: errorText(error) }, "founding id not recorded; retrying"))
      .finally(() => {
        this.#isFounding = false;
      });
  }

  /** Adds the ancestors, and ends the wait for a restore. Resolves when the hosts know, so that calls then succeed. */
  async confirm(ancestors: readonly DeploymentRef[]): Promise<void> {
    const { store, env, callRoll, liveHosts } = this.#options;
    await store.commit({ kind: "confirmDeployment", ancestors });
    callRoll();
    const endMs = env.now() + TELL_MS;
    while (env.now() < endMs && !liveHosts().every((hostId) => this.hasTold(hostId))) await pause(env.timers, POLL_MS);
  }

  async #found(): Promise<void> {
    const { store, env, backupDir, callRoll } = this.#options;
    // The directory may not exist yet. If it is unreadable, the first backup fails, and reports that.
    const backups =
      backupDir === undefined ? [] : await listStoredBackups(createRealFiles(), backupDir).catch(() => []);
    // This deployment has had no shard yet, so a backup with more than shard 0 is of another one.
    const awaitsRestore = backups.some(({ saved }) => saved > 1);
    await store.commit({ kind: "foundDeployment", foundingId: newDeploymentId(env.random) + 1, awaitsRestore });
    callRoll();
  }
}
