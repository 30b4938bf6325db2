/**
 * The snapshots of one replica: creates them, records them in the log, removes older snapshots, and sends them to
 * followers that need them. Order of each snapshot: files synced and renamed → record durable in the log → older files
 * removed.
 */
import type { TimerHandle } from "../../../shared/env/env.js";
import { errorText, hasErrorCode, OpError } from "../../../shared/errors.js";
import { LIMITS } from "../../../shared/limits.js";
import type { SnapshotMeta } from "../../../shared/raft/message.js";
import { REQUIRED_FEATURE_LEVELS } from "../../../shared/types/features.js";
import type { Index, TimeMs } from "../../../shared/types/ids.js";
import type { MemberProgress } from "../../../shared/types/replica-report.js";
import { ESTIMATE_STATE_BYTES, REPLAY_COST_BYTES, type SizedStateMachine } from "../../../shared/types/storage.js";
import type { LogUpdate } from "../../logdb/port.js";
import type { PeerStatus, SnapshotSendRequest } from "../../raft/types.js";
import type { SnapshotStream } from "../../rsm/types.js";
import { releaseUnusedLogSpace } from "../disk/return-disk.js";
import { isSnapshotSettingUserSpecified } from "../ports/config.js";
import type { ReplicaDeps } from "../ports/ports.js";
import { CATCH_UP_LOG_INTERVAL_MS, logProgressOf } from "../snapshot-limits/transfer-meter.js";
import { compactionIndexBySize, neededByPeersAfter } from "./log-retention.js";
import { statedSizeOf } from "./shard-size.js";
import { SnapshotOutbox, type SnapshottingReplica } from "./snapshot-outbox.js";

/** Overrides the log compaction for one requested snapshot, or exports that snapshot. */
export interface SnapshotOptions {
  /** How many of the entries that the snapshot covers stay in the log. Overrides the configured overhead. */
  readonly compactionOverhead?: number;
  /**
   * Also writes a complete copy into this new directory, for an import elsewhere (see `importSnapshot`). The copy has
   * every write that was acknowledged before the call, so the shard needs a quorum.
   */
  readonly exportPath?: string;
  /** With `exportPath`: exports whatever the replica has, even without a quorum. Acknowledged writes may be missing. */
  readonly stale?: boolean;
  /** Keeps no older snapshot, because the disk is full. @internal */
  readonly dropsOlder?: boolean;
}

/**
 * A snapshot is stale once the replay of the log after it would cost this `share` of loading the state. That log must
 * also be read, sent and stored, so streaming the current state is then cheaper. A larger state than `stateBytesMax` is
 * not streamed from memory: on a slow link, the old values that the stream keeps could double its memory.
 */
const STALE = { share: 1 / 8, stateBytesMax: 64 * 1024 * 1024 };

/** Creates, records, removes and sends the snapshots of one replica, and compacts its log. */
export class Snapshotter {
  readonly #replica: SnapshottingReplica;
  readonly #deps: ReplicaDeps;
  /** This field and the next are created on demand, because an idle replica needs neither. */
  #cancel: AbortController | undefined;
  #outbox: SnapshotOutbox | undefined;
  #newest: SnapshotMeta | undefined;
  /**
   * A leader's snapshot can replace the log. This is the index of the newest snapshot that did so, even if that
   * snapshot is not restored yet.
   */
  #installedIndex: Index = 0;
  #saving = false;
  /** While the record of a new snapshot is being written: its compaction index, which cannot be lowered any more. */
  #compactingTo: Index = 0;
  #nextAt: Index;
  /** Size of the directory of an on-disk state machine that states no size, at its last snapshot. */
  #directoryBytes = 0;
  /** The value of `#replayBytes` when the last snapshot was begun or restored. */
  #markBytes = 0;
  /** The state machine's `enqueuedBytes` when the last snapshot was begun or restored. */
  #markEnqueuedBytes = 0;
  /** The value of `#replayBytes` at which `#isLogLong` next compares the size of the log with the size of the state. */
  #compareAtBytes: number = LIMITS.snapshotLogBytesMin;
  /**
   * Set when the application first reads the log (requests/log-query.ts, api/requests/log-reader.ts). From then on,
   * snapshots are scheduled only by the number of entries, and at least `compactionOverhead` entries stay. The reason
   * is that a reader may lag by a certain number of entries, and a limit in bytes could remove those entries earlier.
   * The exceptions are `relieve` and `trim`, which still compact the log when the host needs the space.
   */
  hasLogReader = false;
  /** Index of the last snapshot that a leader sent and this replica refused for lack of disk space. */
  refusedIndex: Index = 0;
  /** Set while an on-disk state machine has unsynced updates. */
  #syncTimer: TimerHandle | undefined;
  /** When a catch-up from the log was last logged. */
  #loggedMs: TimeMs | undefined;
  #pruning: Promise<void> | undefined;

  constructor(replica: SnapshottingReplica, deps: ReplicaDeps, newest: SnapshotMeta | undefined) {
    this.#replica = replica;
    this.#deps = deps;
    this.#newest = newest;
    this.#nextAt = this.#schedule(newest?.index ?? 0);
  }

  get newest(): SnapshotMeta | undefined {
    return this.#newest;
  }

  /**
   * Size of the entries that were applied since the last snapshot. A new member needs these entries in addition to the
   * snapshot.
   */
  get logBytes(): number {
    return this.#replica.rsm.enqueuedBytes - this.#markEnqueuedBytes;
  }

  /** True while a snapshot is being sent. A new snapshot could then remove the file that is being sent. */
  get isSending(): boolean {
    return this.#outbox?.pins.isSending === true;
  }

  /** Resolves when the removals that are in progress have finished deleting older snapshots. Never rejects. */
  get pruning(): Promise<void> | undefined {
    return this.#pruning;
  }

  /** How this leader's peer catches up; empty if it keeps up, or is away. */
  catchUpOf(peer: PeerStatus): Pick<MemberProgress, "copy" | "restoring" | "afterCopy" | "log"> {
    const copy = this.#outbox?.progressTo(peer.replicaId);
    if (copy !== undefined) return { copy };
    if (!peer.active) return {};
    const log = logProgressOf(peer, this.#deps.env.now());
    const afterCopy = this.#outbox?.pins.isCatchingUp(peer.replicaId) === true;
    return { ...(peer.restoring && { restoring: true }), ...(afterCopy && { afterCopy }), ...(log && { log }) };
  }

  /** Called when old entries were read for a peer. Logs a long catch-up now and then. */
  entriesFetched(): void {
    const { shardId, replicaId, raft } = this.#replica;
    const nowMs = this.#deps.env.now();
    if (this.#loggedMs !== undefined && nowMs - this.#loggedMs < CATCH_UP_LOG_INTERVAL_MS) return;
    const { peers, commit } = raft.status();
    for (const peer of peers) {
      const log = peer.active && logProgressOf(peer, nowMs);
      if (!log) continue;
      this.#loggedMs = nowMs;
      const { sentBytes, bytesPerSecond } = log;
      const about = { shardId, replicaId, to: peer.replicaId, sentBytes, bytesPerSecond };
      this.#deps.logger.info({ ...about, entriesLeft: commit - peer.match }, "a member catches up from the log");
    }
  }

  cancel(): void {
    this.#cancel ??= new AbortController();
    this.#cancel.abort();
    this.#syncTimer?.cancel();
  }

  /** Called as entries are applied. */
  applied(index: Index): void {
    if (this.#replica.rsm.onDisk) this.#syncTimer ??= this.#syncLater();
    this.#outbox?.pins.review();
    // Take no snapshot while one is being sent. A new snapshot could free no entries, because the receiver still needs
    // them. Also, only two snapshots are kept, so a second new snapshot would remove the file that is being sent.
    if (this.#saving || this.isSending) return;
    if (index < this.#nextAt && !this.#isLogLong()) return;
    this.#nextAt = this.#schedule(index);
    this.request({}).catch((error: unknown) => {
      if (hasErrorCode(error, "DL_ERR_NO_SNAPSHOT", "DL_ERR_SYSTEM_BUSY")) return;
      // Stopping a replica aborts its snapshot, which is no failure.
      if (!this.#signal.aborted) this.#warn(error, "automatic snapshot failed");
    });
  }

  /**
   * True if a snapshot is due because replaying the log since the last snapshot would take longer than loading the
   * state (Raft thesis, 5.1.2).
   *
   * This check complements `snapshotEntries`. A number of entries does not bound the replay time, because an entry may
   * have many commands or one large command. If the user has set `snapshotEntries` explicitly, this check is off.
   */
  #isLogLong(): boolean {
    const bytes = this.#replayBytes();
    if (bytes < this.#compareAtBytes) return false;
    if (this.hasLogReader || isSnapshotSettingUserSpecified(this.#replica.config, "snapshotEntries")) return false;
    const bytesMax = Math.max(LIMITS.snapshotLogBytesMin, this.#stateBytes(this.#newest));
    // With jitter, so that shards which grow alike do not take their snapshots together.
    const limit = bytesMax * (1 + this.#deps.env.random.next() / 4);
    const isLong = bytes - this.#markBytes >= bytesMax;
    // Raise the threshold before the snapshot is taken, so that a snapshot that fails is not retried immediately.
    this.#compareAtBytes = (isLong ? bytes : this.#markBytes) + limit;
    return isLong;
  }

  #machine(): SizedStateMachine {
    return this.#replica.rsm.machine ?? {};
  }

  /**
   * The cost of replaying all commands applied so far, expressed as the size of a snapshot that would take equally long
   * to load. If the state machine does not state that cost, it is the size of the entries.
   */
  #replayBytes(): number {
    return this.#machine()[REPLAY_COST_BYTES]?.() ?? this.#replica.rsm.enqueuedBytes;
  }

  /** About how many bytes a member would get as a snapshot. `newest` is this replica's newest snapshot. */
  #stateBytes(newest: SnapshotMeta | undefined): number {
    const machine = this.#machine();
    if (this.#replica.rsm.onDisk) return statedSizeOf(machine) ?? this.#directoryBytes;
    return machine[ESTIMATE_STATE_BYTES]?.() ?? newest?.sizeBytes ?? 0;
  }

  /** Marks the point at which a snapshot is begun or restored; the log's growth is measured from this mark. */
  #mark(): void {
    this.#markBytes = this.#replayBytes();
    this.#markEnqueuedBytes = this.#replica.rsm.enqueuedBytes;
  }

  /**
   * Syncs an on-disk state machine regularly, so that a restart has little to apply again. With jitter, so that the
   * state machines of a host do not sync together, even if they were started together.
   */
  #syncLater(): TimerHandle {
    const { timers, random } = this.#deps.env;
    return timers.after(LIMITS.machineSyncIntervalMs * (0.5 + random.next() / 2), () => {
      this.#syncTimer = undefined;
      if (!this.#replica.working) return;
      this.#replica.rsm.sync().catch((error: unknown) => {
        this.#warn(error, "syncing the state machine failed");
        this.#replica.ready();
      });
    });
  }

  /** Saves a snapshot of the applied state. Resolves to its index when it is recorded in the log. */
  request(options: SnapshotOptions): Promise<Index> {
    return this.#request(options, false);
  }

  #request(options: SnapshotOptions, again: boolean): Promise<Index> {
    if (this.#saving) return Promise.reject(new OpError("DL_ERR_SYSTEM_BUSY", "a snapshot is being saved"));
    this.#saving = true;
    return new Promise((resolve, reject) => {
      const save = (): Promise<void> =>
        this.#save(options, again)
          .then(resolve, reject)
          .finally(() => {
            this.#saving = false;
            this.#replica.ready();
          });
      this.#deps.snapshotJob(save, this.#saveCost());
    });
  }

  /**
   * The cost of saving a snapshot, for the host's budget of concurrent saves. An on-disk state machine counts as big:
   * its snapshot file is small, but the sync before it is expensive.
   */
  #saveCost(): number {
    const { small, unknown, big } = LIMITS.snapshotSaveCost;
    if (this.#replica.rsm.onDisk) return big;
    if (this.#newest === undefined) return unknown;
    return this.#newest.sizeBytes <= LIMITS.snapshotSmallBytesMax ? small : big;
  }

  /**
   * Opens a stream of the current state, and also records that state as a snapshot on this replica. The caller must
   * close the stream. Rejects with DL_ERR_NO_SNAPSHOT if nothing was ever applied.
   */
  async open(options: SnapshotOptions): Promise<SnapshotStream> {
    try {
      await this.request(options);
    } catch (error) {
      if (!hasErrorCode(error, "DL_ERR_NO_SNAPSHOT")) throw error;
    }
    const meta = this.#newest;
    if (meta === undefined) throw new OpError("DL_ERR_NO_SNAPSHOT", `shard ${this.#replica.shardId}`);
    return await this.#sender.open(meta);
  }

  /** The file of the newest snapshot is damaged. Saves it again from the state machine, which still has the state. */
  replace(meta: SnapshotMeta, why: string): void {
    const { shardId, replicaId } = this.#replica;
    if (meta !== this.#newest) return;
    const about = { shardId, replicaId, index: meta.index, error: why };
    this.#deps.logger.error(about, "a snapshot file is damaged; another takes its place");
    this.#request({}, true).catch((error: unknown) => this.#warn(error, "replacing a damaged snapshot failed"));
  }

  /**
   * Stops retaining log entries for the receivers of snapshots. Called when the log is about to refuse writes, or when
   * the host needs the disk space.
   */
  unpin(why: string): void {
    this.#outbox?.pins.clear(why);
  }

  /**
   * Lowers `index` to the last entry that may leave the log to free space, and returns 0 if no entry may. The receivers
   * of snapshots keep the entries that they need. With `sparesAbsent`, so do members that lag or do not answer.
   */
  removable(index: Index, sparesAbsent: boolean): Index {
    const { raft } = this.#replica;
    const status = raft.status();
    if (!sparesAbsent) this.#outbox?.pins.clearSilent();
    const hasEarlierTerm = this.#deps.logDb.term(this.#replica, status.first - 1) !== status.term;
    const last = this.#bound(sparesAbsent ? Math.min(index, neededByPeersAfter(status, hasEarlierTerm)) : index);
    return last < status.first ? 0 : last;
  }

  /**
   * Saves a snapshot unless the newest one covers the entries up to `index`, and then removes them as far as they are
   * `removable`. The snapshot is saved even if an absent member keeps the entries, so that they can later go quickly.
   */
  async relieve(index: Index, { sparesAbsent = false, dropsOlder = false } = {}): Promise<void> {
    if (this.#bound(index) > (this.#newest?.index ?? 0)) {
      try {
        const dropsAll = index === Number.POSITIVE_INFINITY && !sparesAbsent;
        await this.request(dropsAll ? { dropsOlder, compactionOverhead: 0 } : { dropsOlder });
      } catch (error) {
        // If nothing was applied since the newest snapshot, the entries that it covers can still go.
        if (!hasErrorCode(error, "DL_ERR_NO_SNAPSHOT") || this.#newest === undefined) throw error;
      }
    }
    await this.trim(this.removable(index, sparesAbsent));
  }

  /**
   * Removes the entries up to `index` because the log needs the space, as far as the newest snapshot covers them and no
   * receiver of a snapshot needs them.
   */
  async trim(index: Index): Promise<void> {
    const meta = this.#newest;
    if (meta === undefined || !this.#replica.working) return;
    const compactTo = this.#bound(Math.min(index, meta.index));
    if (compactTo >= this.#replica.raft.status().first) await this.#giveUp(meta, compactTo);
  }

  /**
   * Removes the entries that the newest snapshot covers, except for the last `compactionOverhead` entries. Resolves to
   * the last removed index.
   */
  async compact(): Promise<Index> {
    const { config, raft, shardId, replicaId } = this.#replica;
    const { first } = raft.status();
    const meta = this.#newest;
    const wanted = (meta?.index ?? 0) - config.compactionOverhead;
    const index = this.#bound(wanted);
    if (meta === undefined || index < first) return releaseUnusedLogSpace(this.#deps, { shardId, replicaId, first });
    await this.#giveUp(meta, index);
    await this.#deps.logDb.returnDisk();
    this.#deps.events({ type: "logDbCompacted", shardId, replicaId, index });
    return index;
  }

  async #giveUp(meta: SnapshotMeta, compactTo: Index): Promise<void> {
    await this.#record({ compactTo });
    if (this.#replica.working) this.#replica.raft.snapshotCreated(meta, compactTo);
    this.#compacted(compactTo);
  }

  #compacted(index: Index): void {
    const { shardId, replicaId, rsm } = this.#replica;
    rsm.skipped?.dropThrough(index);
    if (index > 0) this.#deps.events({ type: "logCompacted", shardId, replicaId, index });
  }

  /** Recomputes when the next automatic snapshot is due. Must be called when the configuration has changed. */
  reschedule(): void {
    this.#nextAt = this.#schedule(this.#newest?.index ?? 0);
    this.#replica.ready();
  }

  /**
   * Makes a snapshot due at the end of a split. The newest one still has the data that a retired shard has given away, or
   * that a child has dropped.
   */
  onSealChanged(): void {
    const { split } = this.#replica.rsm.seal;
    const isChild = split?.phase === "open" && this.#newest?.index === split.index;
    if (isChild || split?.phase === "retired") this.#nextAt = 0;
  }

  /** Records that the next append replaces the log with this snapshot from the leader. */
  installing(meta: SnapshotMeta): void {
    this.#installedIndex = Math.max(this.#installedIndex, meta.index);
  }

  /** The state machine has restored a snapshot from the leader. */
  installed(meta: SnapshotMeta): void {
    const { shardId, replicaId } = this.#replica;
    this.#newest = meta;
    this.#nextAt = this.#schedule(meta.index);
    this.#mark();
    void this.#prune(meta);
    this.#deps.logger.info({ shardId, replicaId, index: meta.index }, "restored a snapshot");
    this.#deps.events({ type: "snapshotRecovered", shardId, replicaId, index: meta.index });
  }

  /** Sends a snapshot to a follower that needs compacted entries. */
  send(request: SnapshotSendRequest): void {
    // If the entries after the newest snapshot are about to go, its receiver would need another. The core asks again.
    const isOutdated = (this.#newest?.index ?? 0) < this.#compactingTo;
    this.#sender.send(request, isOutdated ? undefined : this.#newest, this.#isNewestStale());
  }

  /** True if a member catches up sooner from the current state than from the newest snapshot and the log after it. */
  #isNewestStale(): boolean {
    // The state machines that know the cost of a replay are the built-in ones, which can all stream their state.
    if (this.#machine()[REPLAY_COST_BYTES] === undefined) return false;
    const { replicaId, raft } = this.#replica;
    const level = this.#deps.featureLevelOf({ replicaId, membership: raft.membership });
    if (level < REQUIRED_FEATURE_LEVELS.streamsFromMemory) return false;
    const stateBytes = this.#stateBytes(this.#newest);
    const staleBytes = STALE.share * Math.max(LIMITS.snapshotLogBytesMin, stateBytes);
    return stateBytes <= STALE.stateBytesMax && this.#replayBytes() - this.#markBytes >= staleBytes;
  }

  async #save(options: SnapshotOptions, again: boolean): Promise<Index> {
    const { env, latency } = this.#deps;
    const beganMs = env.now();
    const { rsm, shardId, replicaId } = this.#replica;
    // The masters budget disk space for two snapshots, so the older one is deleted before a third is written.
    const newest = this.#newest;
    if (newest !== undefined && !again && newest.sizeBytes > LIMITS.snapshotSmallBytesMax)
      await this.#prune(newest, 1, false);
    this.#mark();
    const meta = await rsm.saveSnapshot(this.#signal, again);
    // Measuring fails if the state machine deletes a file meanwhile. The last size then stays.
    if (rsm.onDisk && statedSizeOf(rsm.machine) === undefined)
      this.#directoryBytes = await this.#deps.machines.sizeBytes(this.#replica).catch(() => this.#directoryBytes);
    // Do not record the snapshot if the replica has stopped in the meantime. The record could reach the log after the
    // replica's next start, or after its removal.
    if (!this.#replica.working) throw new OpError("DL_ERR_SHARD_CLOSED", `shard ${shardId}`);
    // If a newer snapshot from the leader has replaced the log in the meantime, this snapshot cannot be recorded any
    // more.
    const oldest = this.#installedIndex + (again ? 0 : 1);
    if (meta.index < oldest) throw new OpError("DL_ERR_NO_SNAPSHOT", "the leader sent a newer one");
    const compactTo = this.#bound(Math.max(0, this.#compactionIndexOf(meta, options)));
    this.#compactingTo = compactTo;
    try {
      await this.#record({ snapshot: { meta, reset: false }, compactTo });
    } finally {
      this.#compactingTo = 0;
    }
    const newestIndex = Math.max(this.#newest?.index ?? 0, this.#installedIndex);
    if (this.#replica.working && (meta.index > newestIndex || (again && meta.index === newestIndex))) {
      this.#newest = meta;
      this.#replica.raft.snapshotCreated(meta, compactTo);
      this.#deps.events({ type: "snapshotCreated", shardId, replicaId, index: meta.index });
      this.#compacted(compactTo);
      void this.#prune(meta, options.dropsOlder === true ? 1 : undefined);
    }
    latency.saveSnapshot.observe(env.now() - beganMs);
    return meta.index;
  }

  /** Returns the index up to which the log is compacted after this new snapshot. It may be negative. */
  #compactionIndexOf(meta: SnapshotMeta, options: SnapshotOptions): Index {
    const { config } = this.#replica;
    // A witness never sends entries to other members.
    if (config.isWitness) return meta.index;
    if (options.compactionOverhead !== undefined) return meta.index - options.compactionOverhead;
    if (config.disableAutoCompaction) return 0;
    const byCount = meta.index - config.compactionOverhead;
    if (isSnapshotSettingUserSpecified(config, "compactionOverhead")) return byCount;
    const bySize =
      compactionIndexBySize(this.#deps.logDb, this.#replica, this.#stateBytes(meta), this.#replayBytes()) ?? byCount;
    return Math.min(bySize, this.hasLogReader ? byCount : meta.index);
  }

  /** Resolves when the change is durable. */
  #record(change: Pick<LogUpdate, "snapshot" | "compactTo">): Promise<void> {
    const { shardId, replicaId } = this.#replica;
    return new Promise((resolve, reject) => {
      this.#deps.wal.add({ shardId, replicaId, ...change }, resolve, { failed: reject });
      this.#replica.ready();
    });
  }

  #prune(meta: SnapshotMeta, kept: number = LIMITS.snapshotsKeptMax, isAnnounced = true): Promise<void> | undefined {
    const { shardId, replicaId, config, rsm } = this.#replica;
    if (config.isWitness) return undefined;
    const { snapshots, events, machines } = this.#deps;
    // A retired shard needs neither an older snapshot nor the files of its state machine, once `meta` records that.
    const retirement = meta.index >= (rsm.seal.split?.index ?? 0) ? rsm.retirement : undefined;
    const prune = (count: number): Promise<void> => snapshots.prune(shardId, replicaId, meta, count);
    const removal = retirement?.then(() => machines.remove(this.#replica)).then(() => prune(1)) ?? prune(kept);
    const pruned = removal.then(
      () => (isAnnounced ? events({ type: "snapshotCompacted", shardId, replicaId, index: meta.index }) : undefined),
      (error: unknown) => this.#warn(error, "removing old snapshots failed"),
    );
    this.#pruning = this.#pruning?.then(() => pruned) ?? pruned;
    return pruned;
  }

  /** Aborted when the replica stops. */
  get #signal(): AbortSignal {
    this.#cancel ??= new AbortController();
    return this.#cancel.signal;
  }

  get #sender(): SnapshotOutbox {
    const damaged = (meta: SnapshotMeta, why: string): void => this.replace(meta, why);
    this.#outbox ??= new SnapshotOutbox(this.#replica, this.#deps, { signal: this.#signal, damaged });
    return this.#outbox;
  }

  /**
   * Lowers the compaction index, so that the log keeps the entries that the receivers of snapshots need, both during
   * the transfer and while they catch up afterwards.
   */
  #bound(compactTo: Index): Index {
    return this.#outbox === undefined ? compactTo : this.#outbox.pins.bound(compactTo);
  }

  /**
   * Returns the index of the next automatic snapshot: 0.75 to 1.25 times `snapshotEntries` after `from`. The jitter
   * keeps shards from taking their snapshots at the same time.
   */
  #schedule(from: Index): Index {
    const interval = this.#replica.config.snapshotEntries;
    if (interval === 0) return Number.POSITIVE_INFINITY;
    return from + Math.max(1, Math.floor(interval * (0.75 + this.#deps.env.random.next() / 2)));
  }

  #warn(error: unknown, message: string): void {
    const { shardId, replicaId } = this.#replica;
    this.#deps.logger.warn({ shardId, replicaId, error: errorText(error) }, message);
  }
}
