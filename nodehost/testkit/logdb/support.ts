/**
 * Helpers of the LogDb test suite: a seeded random generator, entry blocks, a model of the log, and random appends that
 * fit the model. The model is deliberately naive: one map entry per log entry.
 */
import { BlockBuilder, type EntryBlock, EntryType, entriesOf, sealBlock } from "../../../shared/raft/block.js";
import { encodeMembership } from "../../../shared/raft/membership-codec.js";
import type { HardState, SnapshotMeta } from "../../../shared/raft/message.js";
import type { Index, Term } from "../../../shared/types/ids.js";
import { emptyMembership } from "../../../shared/types/membership.js";
import type { BootstrapRecord, LogDb, LogUpdate, ReplicaKey } from "../../logdb/port.js";
import { seededRandom } from "../seeded-random.js";

/** Returns a function that generates random numbers in [0, 1). The numbers depend only on the seed. */
export function seededRandomFunction(seed: number): () => number {
  return seededRandom(seed).next;
}

/** Lets all pending callbacks run. */
export function runPendingCallbacks(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}

/** A sample bootstrap record, for a shard with one voter. */
export const SAMPLE_BOOTSTRAP_RECORD: BootstrapRecord = {
  join: false,
  kind: "memory",
  app: "kv",
  initial: { ...emptyMembership(), voters: new Map([[1, "host-a:1"]]) },
  config: '{"a":1}',
};

/**
 * Returns a block (a batch of consecutive log entries) in which each command names its own position:
 * "shard/index/term/salt".
 */
export function makeEntryBlock(
  shardId: number,
  first: Index,
  term: Term,
  options: MakeEntryBlockOptions = {},
): EntryBlock {
  const builder = new BlockBuilder();
  const { count = 1, salt = "", bytes = 0 } = options;
  for (let i = 0; i < count; i++) {
    const text = `${shardId}/${first + i}/${term}/${salt}`.padEnd(bytes, ".");
    builder.add(
      EntryType.Application,
      { replicaId: 1, incarnation: 1, sequence: i + 1 },
      new TextEncoder().encode(text),
    );
  }
  return sealBlock(builder.finish(), { shardId, firstIndex: first, term });
}

/**
 * The content of a block from `makeEntryBlock`: how many entries it has, and a `salt` that is added to each command.
 */
export interface MakeEntryBlockOptions {
  readonly count?: number;
  readonly salt?: string;
  /** Minimum length to which each command is padded. */
  readonly bytes?: number;
}

/** Returns the metadata of a sample snapshot. It creates no file. */
export function makeSnapshotMeta(shardId: number, index: Index, term: Term): SnapshotMeta {
  const directory = `snapshot-${index}`;
  return {
    shardId,
    replicaId: 1,
    index,
    term,
    membership: SAMPLE_BOOTSTRAP_RECORD.initial,
    sizeBytes: index * 10,
    directory,
  };
}

export function hardStateOf(term: Term, commit: Index, vote = 0): HardState {
  return { term, vote, commit };
}

interface ModelReplica {
  readonly key: ReplicaKey;
  bootstrap: BootstrapRecord;
  hardState: HardState;
  snapshot: SnapshotMeta | undefined;
  first: Index;
  last: Index;
  precedingTerm: Term;
  readonly entries: Map<Index, { readonly term: Term; readonly text: string }>;
}

/** A simple model of what a LogDb must contain after a series of updates, for comparison with the real content. */
export class LogModel {
  readonly replicas = new Map<string, ModelReplica>();
  readonly removed = new Set<string>();

  apply(updates: readonly LogUpdate[]): void {
    for (const update of updates) this.#applyOne(update);
  }

  #applyOne(update: LogUpdate): void {
    const id = `${update.shardId}/${update.replicaId}`;
    if (update.remove === true) {
      this.replicas.delete(id);
      this.removed.add(id);
      return;
    }
    let r = this.replicas.get(id);
    if (r === undefined) {
      const key = { shardId: update.shardId, replicaId: update.replicaId };
      const numbers = { first: 1, last: 0, precedingTerm: 0, entries: new Map() };
      r = { key, bootstrap: SAMPLE_BOOTSTRAP_RECORD, hardState: hardStateOf(0, 0), snapshot: undefined, ...numbers };
      this.replicas.set(id, r);
    }
    if (update.bootstrap !== undefined) r.bootstrap = update.bootstrap;
    if (update.snapshot !== undefined) {
      r.snapshot = update.snapshot.meta;
      if (update.snapshot.reset) {
        r.entries.clear();
        r.first = r.snapshot.index + 1;
        r.last = r.snapshot.index;
        r.precedingTerm = r.snapshot.term;
      }
    }
    for (const block of update.blocks ?? []) {
      for (let i = block.first; i <= r.last; i++) r.entries.delete(i);
      for (const entry of entriesOf(block)) {
        r.entries.set(entry.index, { term: entry.term, text: new TextDecoder().decode(entry.cmd) });
      }
      r.last = block.last;
    }
    if (update.hardState !== undefined) r.hardState = update.hardState;
    if (update.compactTo !== undefined && update.compactTo >= r.first) {
      r.precedingTerm = r.entries.get(update.compactTo)?.term ?? 0;
      for (let i = r.first; i <= update.compactTo; i++) r.entries.delete(i);
      r.first = update.compactTo + 1;
    }
  }

  /** The whole content of the model as text. */
  text(): string {
    const lines = [...this.replicas.values()].map((r) => {
      const entries: string[] = [];
      for (let i = r.first; i <= r.last; i++) entries.push(r.entries.get(i)?.text ?? "missing");
      return [headText(r.key, r), ...entries].join(" ");
    });
    return finishText(lines, [...this.removed]);
  }
}

/**
 * Returns the whole content of a LogDb in the format of `LogModel.text`, so that the two can be compared. For a damaged
 * replica it gives only the ids and the word "damaged".
 */
export async function dumpLogDb(db: LogDb): Promise<string> {
  const { present, removed } = db.list();
  const lines: string[] = [];
  for (const key of present) {
    const r = db.state(key);
    if (r === undefined) throw new Error("listed, but without state");
    if (r.damage !== undefined) {
      lines.push(`${key.shardId}/${key.replicaId} damaged`);
      continue;
    }
    const texts: string[] = [];
    for (let next = r.first; next <= r.last;) {
      for (const block of await db.read(key, next, r.last, 10_000)) {
        for (const entry of entriesOf(block)) {
          if (entry.index !== next || db.term(key, next) !== entry.term) throw new Error(`read ${entry.index}`);
          texts.push(new TextDecoder().decode(entry.cmd));
          next += 1;
        }
      }
    }
    lines.push([headText(key, r), ...texts].join(" "));
  }
  return finishText(
    lines,
    removed.map((key) => `${key.shardId}/${key.replicaId}`),
  );
}

function headText(
  key: ReplicaKey,
  r: {
    readonly bootstrap: BootstrapRecord;
    readonly hardState: HardState;
    readonly snapshot: SnapshotMeta | undefined;
    readonly first: Index;
    readonly last: Index;
    readonly precedingTerm: Term;
  },
): string {
  const { join, kind, app, initial, config } = r.bootstrap;
  const bootstrap = [join, kind, app, Buffer.from(encodeMembership(initial)).toString("hex"), config].join();
  const { term, vote, commit } = r.hardState;
  const s = r.snapshot;
  const snapshot = s === undefined ? "none" : `${s.index},${s.term},${s.directory},${s.sizeBytes},${s.replicaId}`;
  const numbers = `[${r.first},${r.last}] after ${r.precedingTerm}`;
  return `${key.shardId}/${key.replicaId} ${bootstrap} ${term},${vote},${commit} ${snapshot} ${numbers}`;
}

function finishText(lines: readonly string[], removed: readonly string[]): string {
  return [...[...lines].sort(), `removed ${[...removed].sort().join()}`].join("\n");
}

/** Returns the update with the stored vote, if the replica has already voted in the update's term. */
function keepingVote(update: LogUpdate, stored: HardState | undefined): LogUpdate {
  const { hardState } = update;
  if (stored === undefined || stored.vote === 0 || hardState?.term !== stored.term) return update;
  return { ...update, hardState: { ...hardState, vote: stored.vote } };
}

/** Generates random appends that a host could make if its log had the model's current content. */
export class LogUpdateGenerator {
  readonly #random: () => number;
  readonly #model: LogModel;
  readonly #bytesMax: number;
  #salt = 0;

  constructor(random: () => number, model: LogModel, bytesMax: number) {
    this.#random = random;
    this.#model = model;
    this.#bytesMax = bytesMax;
  }

  next(): LogUpdate[] {
    const updates = new Map<string, LogUpdate>();
    const count = 1 + this.#int(3);
    for (let i = 0; i < count; i++) {
      const shardId = 1 + this.#int(4);
      let replicaId = 1 + this.#int(2);
      while (this.#model.removed.has(`${shardId}/${replicaId}`)) replicaId += 2;
      const id = `${shardId}/${replicaId}`;
      if (updates.has(id)) continue;
      const replica = this.#model.replicas.get(id);
      updates.set(id, keepingVote(this.#update({ shardId, replicaId }, replica), replica?.hardState));
    }
    return [...updates.values()];
  }

  #int(bound: number): number {
    return Math.floor(this.#random() * bound);
  }

  #update(key: ReplicaKey, r: ModelReplica | undefined): LogUpdate {
    if (r === undefined)
      return {
        ...key,
        bootstrap: { ...SAMPLE_BOOTSTRAP_RECORD, app: `app-${this.#int(100)}` },
        ...this.#append(key, 1, 1),
      };
    const { last, hardState } = r;
    const roll = this.#random();
    const term = hardState.term + (this.#random() < 0.2 ? 1 : 0);
    if (roll < 0.45) return { ...key, ...this.#append(key, last + 1, term) };
    if (roll < 0.6)
      return { ...key, ...this.#append(key, hardState.commit + 1 + this.#int(last - hardState.commit + 1), term + 1) };
    if (roll < 0.7)
      return { ...key, hardState: hardStateOf(term, hardState.commit + this.#int(last - hardState.commit + 1), 1) };
    if (roll < 0.75) {
      const index = last + this.#int(20);
      const snapshot = { meta: makeSnapshotMeta(key.shardId, index, term), reset: true };
      return { ...key, snapshot, hardState: hardStateOf(term, index) };
    }
    if (roll < 0.97 && hardState.commit >= r.first) {
      const index = r.first + this.#int(hardState.commit - r.first + 1);
      const meta = makeSnapshotMeta(key.shardId, index, r.entries.get(index)?.term ?? 0);
      return { ...key, snapshot: { meta, reset: false }, compactTo: Math.max(0, index - this.#int(4)) };
    }
    if (roll < 0.985) return { ...key, remove: true };
    return { ...key, ...this.#append(key, last + 1, term) };
  }

  #append(key: ReplicaKey, at: Index, term: Term): Pick<LogUpdate, "blocks" | "hardState"> {
    const blocks: EntryBlock[] = [];
    let next = at;
    const count = 1 + this.#int(3);
    for (let i = 0; i < count; i++) {
      this.#salt += 1;
      const bytes = this.#random() < 0.2 ? this.#int(this.#bytesMax) : 0;
      const block = makeEntryBlock(key.shardId, next, term, {
        count: 1 + this.#int(4),
        salt: String(this.#salt),
        bytes,
      });
      // Sometimes drop the block's last entry, as if a leader had cut this block out of an older block.
      const clipped =
        i === 0 && block.count > 1 && this.#random() < 0.2 ? block.clip(block.first, block.last - 1) : block;
      blocks.push(clipped);
      next = clipped.last + 1;
    }
    const commit = Math.max(0, at - 1 + this.#int(next - at));
    return { blocks, hardState: hardStateOf(term, commit, this.#int(3)) };
  }
}
