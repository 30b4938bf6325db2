import { BackgroundJob } from "../admission/background-job.js";
import { canRunInShardState, conditionBlocks } from "../admission/gate.js";
import { commitEntry, type ReplicaPort, shardTime } from "../ports/replica-port.js";
import type { RunnerElection } from "../releases/runner-election.js";
import { encodeRecountVersionsEntry, encodeSweepRowsEntry } from "../state/formats/data-changes.js";
import type { FeedComparer } from "./feed-comparer.js";
import type { IndexBuilder } from "./index-builder.js";

/**
 * An import can upload a collection's rows in parts, before it writes their object. These rows are discarded as
 * abandoned when their last part is this old.
 */
export const STAGED_IMPORT_ROWS_TTL_MS = 3_600_000;
const STAGED_POLL_MS = 60_000;
const FULL_POLL_MS = 1_000;
const STAGED_PER_ENTRY = 1_000;

/**
 * The background job that maintains a shard's data: it builds indexes, compares the feed's values, counts objects by version, and removes
 * unreferenced and abandoned rows.
 */
export class MaintenanceJob {
  readonly #replica: ReplicaPort;
  readonly #election: RunnerElection;
  readonly #filler: IndexBuilder;
  readonly #feed: FeedComparer;
  readonly job: BackgroundJob;
  /** Time of the next search for abandoned rows. */
  #searchMs = 0;

  constructor(replica: ReplicaPort, election: RunnerElection, filler: IndexBuilder, feed: FeedComparer) {
    this.#replica = replica;
    this.#election = election;
    this.#filler = filler;
    this.#feed = feed;
    this.job = new BackgroundJob(replica, "indexes cannot be filled, or removed rows cannot be freed", () =>
      this.#step(),
    );
  }

  async #step(): Promise<number | undefined> {
    await this.#replica.nextStep?.();
    const { machine } = this.#replica;
    if (!this.#election.isRunner || !canRunInShardState("upkeep", machine)) {
      this.#feed.reset();
      return undefined;
    }
    this.#replica.checkReadable();
    // Skip the index build on a full disk. Its entry would be refused, and hold up the removal of unreferenced rows.
    const isFull = this.#replica.capacity.accepts() !== "all" && conditionBlocks("full", "upkeep");
    const fill = this.#filler.next(isFull);
    const { data } = machine;
    const abandoned = this.#abandoned();
    const sweeps = abandoned.length > 0 || data.hasGarbage;
    const [uncounted] = data.versionCounts.uncounted;
    if (uncounted !== undefined) await commitEntry(this.#replica, encodeRecountVersionsEntry(uncounted));
    if (sweeps) await commitEntry(this.#replica, encodeSweepRowsEntry(abandoned));
    const isCompared = await this.#feed.advance();
    // The build comes last, because it fails for as long as a made-up value cannot be stored.
    await fill?.();
    if (fill !== undefined || !isCompared || uncounted !== undefined || sweeps) return 0;
    if (isFull) return FULL_POLL_MS;
    return data.stagedIds(1).length > 0 ? STAGED_POLL_MS : undefined;
  }

  /**
   * Returns the ids of rows that an import has uploaded in parts and then abandoned. It searches only at intervals.
   * Each uploaded part wakes this job, and each search reads the pending uploads again, so searching in every step
   * would make the cost of an import quadratic.
   */
  #abandoned(): string[] {
    const { machine, env } = this.#replica;
    const { data } = machine;
    if (env.now() < this.#searchMs) return [];
    const oldestMs = shardTime(this.#replica) - STAGED_IMPORT_ROWS_TTL_MS;
    const abandoned = data.stagedIds(STAGED_PER_ENTRY).filter((id) => (data.staged(id)?.timeMs ?? 0) < oldestMs);
    if (abandoned.length === 0) this.#searchMs = env.now() + STAGED_POLL_MS / 2;
    return abandoned;
  }
}
