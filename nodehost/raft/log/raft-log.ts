/**
 * The log of one replica as the Raft core sees it: its newest entries, and how far it is committed, applied, handed to
 * the log store, and durable.
 *
 * Invariants, asserted because only a bug in this code can break them:
 * - first − 1 ≤ commit ≤ last, and durable ≤ handed ≤ last.
 * - Truncation never removes a committed entry (P28 in docs/internals/pitfalls.md).
 * - Terms never decrease along the log.
 * - Every entry above `applied` is in memory, except between a reset to a snapshot and its restore.
 */
import { assert, defined } from "../../../shared/assert.js";
import { type EntryBlock, EntryType, entriesOf } from "../../../shared/raft/block.js";
import type { Index, Term } from "../../../shared/types/ids.js";
import { BlockList } from "./block-list.js";
import { type PendingWrite, PendingWrites } from "./pending-writes.js";

/** The state from which a `RaftLog` is created when its replica starts. */
export interface RaftLogStartState {
  /** First index of the log on disk. */
  readonly first: Index;
  /** Term of the entry before `first`. */
  readonly precedingTerm: Term;
  readonly last: Index;
  readonly applied: Index;
  readonly commit: Index;
  /** Entries from max(first, applied + 1) to last. */
  readonly blocks: readonly EntryBlock[];
  /** Term of the entry before `blocks`. */
  readonly blocksPrecedingTerm: Term;
  readonly cacheBytesMax: number;
}

/**
 * Result of `appendFrom`. "contradiction" means that the sender's entries conflict with a local entry that is
 * committed, or already known to match this leader's log.
 */
export type AppendResult = "ok" | "contradiction";

/**
 * The Raft log of one replica. It holds all unapplied entries in memory, and a cache of applied ones. The core reads
 * older entries from disk (LogReader).
 */
export class RaftLog {
  readonly #memory = new BlockList();
  readonly #pending = new PendingWrites();
  readonly #cacheBytesMax: number;
  #first: Index;
  #precedingTerm: Term;
  /** Term of the entry before the first one in memory. */
  #memoryPrecedingTerm: Term;
  #last: Index;
  #lastTerm: Term;
  #commit: Index;
  #applied: Index;
  #durable: Index;
  /** Highest index handed to the log store. */
  #handed: Index;
  /** Highest index that is applied, covered by a received snapshot, or returned by `takeCommitted` for applying. */
  #delivered: Index;
  /** Number of the cached blocks: the oldest blocks in memory, which are fully applied and durable. */
  #cachedBlocks = 0;
  /** Total size of the cached blocks. */
  #cachedBytes = 0;
  #memoryBytes = 0;
  #configs: Index[] = [];

  constructor(start: RaftLogStartState) {
    assert(start.last >= start.first - 1 && start.applied >= start.first - 1, "log starts before its first entry");
    assert(start.applied <= start.last, "applied is beyond the log");
    this.#cacheBytesMax = start.cacheBytesMax;
    this.#first = start.first;
    this.#precedingTerm = start.precedingTerm;
    this.#memoryPrecedingTerm = start.blocksPrecedingTerm;
    this.#last = start.applied;
    this.#lastTerm = start.blocksPrecedingTerm;
    this.#applied = start.applied;
    this.#delivered = start.applied;
    this.#commit = start.applied;
    for (const block of start.blocks) this.append(block);
    assert(this.#last === start.last, "blocks at start do not reach the last index");
    this.#durable = start.last;
    this.#handed = start.last;
    this.commitTo(Math.min(Math.max(start.commit, start.applied), start.last));
  }

  get first(): Index {
    return this.#first;
  }
  get precedingTerm(): Term {
    return this.#precedingTerm;
  }
  get last(): Index {
    return this.#last;
  }
  get lastTerm(): Term {
    return this.#lastTerm;
  }
  get commit(): Index {
    return this.#commit;
  }
  get applied(): Index {
    return this.#applied;
  }
  get durable(): Index {
    return this.#durable;
  }
  get handed(): Index {
    return this.#handed;
  }
  get delivered(): Index {
    return this.#delivered;
  }
  /** First index in memory, or last + 1 if no entry is in memory. */
  get memoryFirst(): Index {
    return this.#memory.first ?? this.#last + 1;
  }
  /** Bytes of entries in memory that are not yet both applied and durable. */
  get busyBytes(): number {
    return this.#memoryBytes - this.#cachedBytes;
  }
  get memoryBytes(): number {
    return this.#memoryBytes;
  }
  /** Indexes of the membership changes that are not applied yet, ascending. */
  get pendingConfigs(): readonly Index[] {
    return this.#configs;
  }
  get writesInFlight(): number {
    return this.#pending.size;
  }

  /** Term at `index`; undefined if it is not in memory. */
  term(index: Index): Term | undefined {
    if (index === this.#last) return this.#lastTerm;
    if (index > this.#last || index < 0) return undefined;
    const memoryFirst = this.memoryFirst;
    if (index >= memoryFirst) return this.#memory.at(this.#memory.find(index))?.term;
    if (index === memoryFirst - 1) return this.#memoryPrecedingTerm;
    if (index === this.#first - 1) return this.#precedingTerm;
    return undefined;
  }

  /**
   * Returns the largest index ≤ `index` whose term is ≤ `term`, or undefined if there is none. Only the entries in
   * memory and the one just before them are searched.
   */
  findTermAtMost(index: Index, term: Term): Index | undefined {
    const from = Math.min(index, this.#last);
    const memoryFirst = this.memoryFirst;
    if (from < memoryFirst - 1) return undefined;
    const above = this.#memory.at(this.#memory.findTermAbove(term));
    const candidate = above === undefined ? from : Math.min(from, above.first - 1);
    if (candidate >= memoryFirst) return candidate;
    return this.#memoryPrecedingTerm <= term ? memoryFirst - 1 : undefined;
  }

  /** True if a log ending in (index, term) is at least as complete as this one (thesis §3.6.1). */
  isUpToDate(index: Index, term: Term): boolean {
    return term > this.#lastTerm || (term === this.#lastTerm && index >= this.#last);
  }

  /** Adds a block directly after the last entry. */
  append(block: EntryBlock): void {
    assert(block.first === this.#last + 1, "append leaves a gap");
    assert(block.term >= this.#lastTerm, "terms fall along the log");
    this.#memory.push(block);
    this.#memoryBytes += block.bytes.length;
    this.#last = block.last;
    this.#lastTerm = block.term;
    if (block.hasConfigChange) this.#noteConfigs(block);
  }

  /**
   * Appends a leader's blocks. The entry before the first block must be in both logs. Local entries that match the
   * leader's entries stay. The first local entry with a different term is removed, together with all later entries.
   *
   * Returns "contradiction", and changes nothing, in these cases:
   * - The logs differ at a committed entry, or at or below `verified` (the last index known to match this leader's
   *   log).
   * - The first new entry has a lower term than the entry before it.
   */
  appendFrom(blocks: readonly EntryBlock[], verified: Index): AppendResult {
    for (const [i, block] of blocks.entries()) {
      if (block.first <= this.#commit) {
        const shared = this.term(Math.min(block.last, this.#commit));
        if (shared !== undefined && shared !== block.term) return "contradiction";
        if (block.last <= this.#commit) continue;
      }
      const from = Math.max(block.first, this.#commit + 1);
      const conflict = this.#firstDifference(from, block.last, block.term);
      if (conflict === undefined) continue;
      if (conflict <= verified) return "contradiction";
      if (block.term < defined(this.term(conflict - 1), "all from commit on is in memory")) return "contradiction";
      this.truncate(conflict);
      this.append(block.clip(conflict, block.last));
      for (const next of blocks.slice(i + 1)) this.append(next);
      return "ok";
    }
    return "ok";
  }

  /** First index in [from, to] at which this log has another term or no entry. */
  #firstDifference(from: Index, to: Index, term: Term): Index | undefined {
    if (from > this.#last) return from;
    const end = Math.min(to, this.#last);
    for (let at = this.#memory.find(from); ; at++) {
      const block = this.#memory.at(at);
      if (block === undefined || block.first > end) break;
      if (block.term !== term) return Math.max(from, block.first);
    }
    return to > this.#last ? this.#last + 1 : undefined;
  }

  /**
   * Removes all entries ≥ `index`. Writes of the removed entries, whether pending or completed, then count as durable
   * only up to index − 1.
   */
  truncate(index: Index): void {
    assert(index > this.#commit, "truncation of committed entries");
    if (index > this.#last) return;
    const term = this.term(index - 1);
    assert(term !== undefined, "term before a truncation is not known");
    this.#memory.truncate(index, (old, kept) => {
      if (kept === undefined) this.#memoryBytes -= old.bytes.length;
    });
    this.#last = index - 1;
    this.#lastTerm = term;
    this.#durable = Math.min(this.#durable, index - 1);
    this.#handed = Math.min(this.#handed, index - 1);
    this.#pending.lowerTo(index - 1);
    while ((this.#configs.at(-1) ?? 0) >= index) this.#configs.pop();
  }

  /** Raises the commit index, never lowers it. Returns true if it changed. */
  commitTo(index: Index): boolean {
    if (index <= this.#commit) return false;
    assert(index <= this.#last, "commit beyond the last entry");
    this.#commit = index;
    return true;
  }

  /**
   * Commits the log up to its second-to-last membership change, and returns true if the commit index rose. This is safe
   * because only one membership change can be pending at a time: a leader appends a change only after the previous
   * change is committed.
   */
  commitEarlierConfigs(): boolean {
    const earlier = this.#configs.at(-2);
    return earlier !== undefined && this.commitTo(earlier);
  }

  appliedTo(index: Index): void {
    assert(index <= this.#commit, "applied beyond commit");
    if (index <= this.#applied) return;
    this.#applied = index;
    if (this.#delivered < index) this.#delivered = index;
    this.#trim();
  }

  /** Records that the state machine has processed all membership changes up to `index`. */
  configsAppliedTo(index: Index): void {
    let done = 0;
    while ((this.#configs[done] ?? Number.POSITIVE_INFINITY) <= index) done += 1;
    if (done > 0) this.#configs.splice(0, done);
  }

  /** True if there are entries that have not been passed to the log store yet. */
  get hasUnsaved(): boolean {
    return this.#handed < this.#last;
  }

  /** Returns the entries to write next, and tracks them as a pending write under `write.sequence`. */
  takeUnsaved(write: Omit<PendingWrite, "lastIndex">): readonly EntryBlock[] {
    const blocks: EntryBlock[] = [];
    if (this.#handed < this.#last) this.sliceInto(blocks, this.#handed + 1, this.#last, Number.POSITIVE_INFINITY);
    this.#handed = this.#last;
    const { sequence, term, vote, snapshotIndex } = write;
    this.#pending.push({ sequence, term, vote, snapshotIndex, lastIndex: this.#last });
    return blocks;
  }

  /** Records that all updates up to `sequence` are durable. Returns the term, vote and snapshot that they wrote. */
  persisted(sequence: number): PendingWrite | undefined {
    const write = this.#pending.complete(sequence);
    if (write === undefined) return undefined;
    if (write.lastIndex > this.#durable) {
      this.#durable = write.lastIndex;
      this.#trim();
    }
    return write;
  }

  get hasCommitted(): boolean {
    return this.#delivered < this.#commit && this.#delivered < this.#durable;
  }

  /**
   * Returns the next entries that are committed and durable, about `maxBytes` of them. Each entry is returned only
   * once.
   */
  takeCommitted(maxBytes: number): readonly EntryBlock[] {
    const end = Math.min(this.#commit, this.#durable);
    const blocks: EntryBlock[] = [];
    if (end <= this.#delivered) return blocks;
    this.#delivered = this.sliceInto(blocks, this.#delivered + 1, end, maxBytes);
    return blocks;
  }

  /**
   * Appends the blocks that cover [from, to] to `out`, about `maxBytes` but at least one block. Returns the last index
   * reached. `from` must be in memory.
   */
  sliceInto(out: EntryBlock[], from: Index, to: Index, maxBytes: number): Index {
    let reached = from - 1;
    let bytes = 0;
    for (let at = this.#memory.find(from); reached < to; at++) {
      const block = defined(this.#memory.at(at), "a slice ends within the log");
      bytes += block.bytes.length;
      if (bytes > maxBytes && out.length > 0) break;
      const part = block.first >= from && block.last <= to ? block : block.clip(from, to);
      out.push(part);
      reached = part.last;
    }
    return reached;
  }

  /**
   * Resets the log to a snapshot that was received from a leader. Until the update with that snapshot is durable, an
   * entry counts as durable only if it was both durable and committed before the reset.
   */
  reset(index: Index, term: Term): void {
    assert(index > this.#commit, "reset below commit");
    const kept = Math.min(this.#durable, this.#commit);
    this.#pending.lowerTo(kept);
    this.#durable = kept;
    this.#memory.clear();
    this.#memoryBytes = 0;
    this.#cachedBytes = 0;
    this.#cachedBlocks = 0;
    this.#configs = [];
    this.#first = index + 1;
    this.#precedingTerm = term;
    this.#memoryPrecedingTerm = term;
    this.#last = index;
    this.#lastTerm = term;
    this.#commit = index;
    this.#handed = index;
    this.#delivered = index;
  }

  /** Removes entries ≤ `index`; `term` is the term at `index`. */
  compact(index: Index, term: Term): void {
    assert(index <= this.#applied && index <= this.#commit, "compaction of unapplied entries");
    if (index < this.#first) return;
    this.#first = index + 1;
    this.#precedingTerm = term;
    this.dropCache(index);
  }

  /** Removes the applied and durable blocks that end at or before `index` from memory. */
  dropCache(index: Index = this.#last): void {
    while (this.#cachedBlocks > 0 && defined(this.#memory.at(0), "what is cached is there").last <= index) {
      this.#dropOldest();
    }
  }

  #trim(): void {
    const limit = Math.min(this.#applied, this.#durable);
    for (;;) {
      const block = this.#memory.at(this.#cachedBlocks);
      if (block === undefined || block.last > limit) break;
      this.#cachedBlocks += 1;
      this.#cachedBytes += block.bytes.length;
    }
    while (this.#cachedBytes > this.#cacheBytesMax && this.#cachedBlocks > 0) this.#dropOldest();
  }

  #dropOldest(): void {
    const block = this.#memory.shift();
    this.#cachedBlocks -= 1;
    this.#cachedBytes -= block.bytes.length;
    this.#memoryBytes -= block.bytes.length;
    this.#memoryPrecedingTerm = block.term;
  }

  #noteConfigs(block: EntryBlock): void {
    for (const entry of entriesOf(block)) {
      if (entry.type === EntryType.ConfigChange) this.#configs.push(entry.index);
    }
  }
}
