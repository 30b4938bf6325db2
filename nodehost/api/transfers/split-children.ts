/**
 * Creates the local replicas of a split's new shards (the children) from the local replica of the shard that is split
 * (the parent). All replicas use the same state: that at the seal, or for objects that at the entry `prepare`; see
 * docs/internals/splitting.md. It is read once, and is streamed into the first snapshots of all children. Objects are divided on the way. The children of any
 * other state machine get the whole state and the sessions, and drop their sibling's keys when they start (rsm/retain.ts).
 *
 * Invariants: all replicas of a child begin with the same index, term and members. A snapshot is complete and synced
 * before its record is appended; without the record the replica does not exist.
 */
import { defined } from "../../../shared/assert.js";
import { OpError } from "../../../shared/errors.js";
import type { SnapshotMeta } from "../../../shared/raft/message.js";
import { REQUIRED_FEATURE_LEVELS } from "../../../shared/types/features.js";
import type { ReplicaSettings } from "../../../shared/types/host-request.js";
import type { Index, ShardId } from "../../../shared/types/ids.js";
import { emptyMembership } from "../../../shared/types/membership.js";
import type { NewChild, SplitReport } from "../../../shared/types/split.js";
import { completeReplicaConfig, type Replica, type StoppedShardStorage, statedSizeOf } from "../../engine/index.js";
import type { BootstrapRecord } from "../../logdb/port.js";
import {
  NEVER_SPLIT,
  type SnapshotHeader,
  SnapshotReader,
  type SnapshotSink,
  type SplitState,
} from "../../rsm/index.js";
import type { Parts } from "../parts/parts.js";

type Chunks = AsyncIterable<Uint8Array>;

/** A replica's phase in a split. `childIndex` is the log index at which the new shards begin. */
export type LocalSplit = SplitReport & { readonly childIndex: Index };

/**
 * Functions that the replicated objects provide for splits. A host uses them to read the phase of a shard's split, and
 * to build the snapshots of the new shards.
 */
export interface ObjectShardSplitter {
  /** Returns the state of the shard's split. Undefined unless a replica with objects runs here. */
  splitOf(shardId: ShardId): LocalSplit | undefined;
  /**
   * Describes the backlog of outgoing messages that would delay the shard's split, if any. A shard is sealed (its state
   * is final) only when those messages are delivered. Only the runner knows the backlog.
   */
  backlogOf(shardId: ShardId): string | undefined;
  /** Proposes the entry `prepare`, unless the shard knows the split already, or its feature level is too low. */
  prepare(shardId: ShardId, splitId: number): Promise<void>;
  /** Like the state machine's `prepareSnapshot`, for the state from which the children are made. */
  prepareSnapshot(shardId: ShardId): unknown;
  /** Converts that snapshot's payload to the payload of one new shard. Throws before the first byte if it is another state. */
  childPayload(payload: Chunks, request: CreateChildReplicasRequest, child: NewChild): Chunks;
  /** Throws DL_ERR_INVALID_OPERATION if the shard has prepared its split, but this replica cannot complete the children. */
  checkPrepared(shardId: ShardId): void;
  /** Gives the prepared children of a sealed shard what they lack. */
  completeChildren(shardId: ShardId): Promise<void>;
}

/** The masters' request to create this host's replicas of the new shards of a split (the children). */
export interface CreateChildReplicasRequest {
  readonly parentShardId: ShardId;
  readonly splitId: number;
  readonly settings: ReplicaSettings;
  readonly children: readonly NewChild[];
}

interface Birth {
  readonly parts: Parts;
  readonly request: CreateChildReplicasRequest;
  readonly parent: BootstrapRecord;
  readonly index: Index;
  /** The parent's snapshot. Set unless the parent has objects, whose payload says everything. */
  readonly whole:
    | { readonly meta: SnapshotMeta; readonly header: SnapshotHeader; readonly sessions: Uint8Array | undefined }
    | undefined;
}

interface SplittingHost {
  readonly objects: { readonly splits?: ObjectShardSplitter } | undefined;
  splitOf(shardId: ShardId): LocalSplit | undefined;
}

const FIRST_TERM = 1;
/** If more bytes than this are waiting to be written to a child's snapshot, reading the parent's snapshot pauses. */
const UNWRITTEN_BYTES_MAX = 1024 * 1024;

/**
 * Returns the phase of a custom or key-value state machine. Masters split only the shards that report a phase. So there is none
 * without `retain`, or while a replica of an earlier version might ignore the freeze.
 */
export function machineSplitOf({ rsm }: Replica, featureLevel: number): LocalSplit | undefined {
  const maySplit =
    Reflect.get(rsm.machine ?? {}, "retain") !== undefined && featureLevel >= REQUIRED_FEATURE_LEVELS.commandsOf12;
  if (rsm.seal.split === undefined && !maySplit) return undefined;
  const { splitId, phase, index, children } = rsm.seal.split ?? NEVER_SPLIT;
  const machine = !rsm.onDisk ? "memory" : statedSizeOf(rsm.machine) === undefined ? "diskOfUnknownSize" : "disk";
  return { splitId, phase, machine, childIndex: index, ...(children.length > 0 && { children }) };
}

/**
 * Stores the local replicas of a split's new shards, without starting them. Rejects with DL_ERR_SHARD_NOT_READY unless
 * the local replica of the parent shard is preparing that split, or is sealed for it.
 */
export async function storeChildReplicas(
  parts: Parts,
  host: SplittingHost,
  request: CreateChildReplicasRequest,
): Promise<void> {
  const { parentShardId: shardId, splitId } = request;
  const { engine, logDb, env } = parts;
  const children = request.children.filter((child) => logDb.state(child) === undefined);
  const [replica, split] = [engine.replica(shardId), host.splitOf(shardId)];
  const parent = replica && logDb.state({ shardId, replicaId: replica.replicaId })?.bootstrap;
  const isReady = split?.splitId === splitId && (split.phase === "sealed" || split.phase === "preparing");
  if (replica === undefined || parent === undefined || !isReady) {
    throw new OpError("DL_ERR_SHARD_NOT_READY", `the replica of shard ${shardId} is not ready for split ${splitId}`);
  }
  const objects = split.machine === undefined ? host.objects?.splits : undefined;
  // A custom state machine in memory may add files to its snapshot, and need not support a stream beside a save.
  const stream = await (split.machine === "memory"
    ? replica.snapshotter.open({})
    : replica.rsm.streamSnapshot(
        new AbortController().signal,
        true,
        objects && (() => objects.prepareSnapshot(shardId)),
      ));
  const reader = new SnapshotReader(stream.chunks, env.crc32, `shard ${shardId}`);
  async function* whileWanted(): Chunks {
    for await (const chunk of reader.payload()) {
      const now = host.splitOf(shardId);
      if (now?.splitId !== splitId || now.phase === "open") throw new OpError("DL_ERR_CANCELED", "the split has ended");
      // Copy the chunk: the stream reuses its buffer, while a child may still hold the chunk.
      yield new Uint8Array(chunk);
    }
  }
  const shared = new SharedChunks(whileWanted(), children.length);
  try {
    const whole = objects === undefined ? { meta: stream.meta, ...(await reader.head()) } : undefined;
    const birth = { parts, request, parent, index: split.childIndex, whole };
    const store = (child: NewChild): Promise<void> =>
      engine
        .whileStopped(child.shardId, (place) =>
          land(birth, place, child, objects?.childPayload(shared.read(), request, child) ?? shared.read()),
        )
        .catch((error: unknown) => shared.fail(error));
    await Promise.all(children.map(store));
  } finally {
    await stream.close();
  }
  shared.throwIfFailed();
}

/**
 * Returns the split state with which the child of a custom or key-value state machine begins. It has the term of the freeze, so
 * the terms that `whileLeader` sees keep rising.
 */
function bornStateOf(
  { seal }: SnapshotHeader,
  { splitId, children }: CreateChildReplicasRequest,
  own: NewChild,
): SplitState {
  const frozen = seal?.split;
  if (frozen?.splitId !== splitId || frozen.phase !== "sealed")
    throw new OpError("DL_ERR_CANCELED", "the split has ended");
  const parent = { firstSlot: children[0]?.firstSlot ?? 0, lastSlot: children.at(-1)?.lastSlot ?? 0 };
  return { ...frozen, phase: "born", slots: { own, parent } };
}

async function land(
  { parts, request, parent, index, whole }: Birth,
  place: StoppedShardStorage,
  child: NewChild,
  payload: Chunks,
) {
  const { shardId, replicaId, membership } = child;
  const name = `shard ${shardId} replica ${replicaId}`;
  // As at every first start, the new replica must not reuse the id of a former replica on this host, because that
  // former replica may have voted.
  if (parts.logDb.isRemoved({ shardId, replicaId })) throw new OpError("DL_ERR_REPLICA_REMOVED", name);
  const { incomplete } = parts.logDb.recovery();
  if (incomplete !== undefined) throw new OpError("DL_ERR_DATA_LOST", `${name} may have been here: ${incomplete}`);
  const { kind, app } = parent;
  const disk = whole?.header.disk ?? (kind === "onDisk" ? { machineIndex: index, shrunk: false } : undefined);
  const split = whole && bornStateOf(whole.header, request, child);
  const term = split?.term ?? FIRST_TERM;
  const seal = split && { sealedAt: 0, isStandby: false, split };
  const meta = await place.snapshots.create(
    { shardId, replicaId, index, term, membership, disk, seal },
    async (sink, files) => {
      await writeBehind(payload, sink);
      for (const file of whole?.header.hasFiles ? await place.snapshots.files(whole.meta) : [])
        await files.addFile(file.fileId, file.path, file.metadata);
    },
    new AbortController().signal,
    whole?.sessions,
  );
  const { assumeNew: _, ...config } = completeReplicaConfig({ shardId, replicaId, ...request.settings, managed: true });
  await place.append({
    shardId,
    replicaId,
    bootstrap: { join: true, kind, app, initial: emptyMembership(), config: JSON.stringify(config) },
    snapshot: { meta, reset: true },
    hardState: { term, vote: 0, commit: index },
  });
}

/**
 * Writes the chunks to the sink, and keeps reading while a write is in flight. Otherwise each write to a child's
 * snapshot would stall the parent's stream for an event loop iteration. The source must not reuse the buffers of its
 * chunks. No write is in flight when the promise settles.
 */
export async function writeBehind(chunks: Chunks, sink: SnapshotSink): Promise<void> {
  const writes: { readonly done: Promise<void>; readonly bytes: number }[] = [];
  let last = Promise.resolve();
  let bytes = 0;
  try {
    for await (const chunk of chunks) {
      last = last.then(() => sink.write(chunk));
      // A failure rejects all later writes too, and is thrown where one of them is awaited.
      last.catch(() => {});
      writes.push({ done: last, bytes: chunk.length });
      bytes += chunk.length;
      while (bytes > UNWRITTEN_BYTES_MAX) {
        const oldest = defined(writes.shift(), "a write of the counted bytes");
        await oldest.done;
        bytes -= oldest.bytes;
      }
    }
  } finally {
    await last;
  }
}

/**
 * Shares one stream among several readers. Every reader gets every chunk, and the next chunk is read only when all
 * readers have asked for it. If one reader fails, all fail.
 */
class SharedChunks {
  readonly #source: AsyncIterator<Uint8Array>;
  readonly #readers: number;
  #waiting: ((step: Promise<IteratorResult<Uint8Array>>) => void)[] = [];
  #failure: { readonly error: unknown } | undefined;

  constructor(source: Chunks, readers: number) {
    this.#source = source[Symbol.asyncIterator]();
    this.#readers = readers;
  }

  read(): Chunks {
    return { [Symbol.asyncIterator]: () => ({ next: () => this.#next() }) };
  }

  fail(error: unknown): void {
    this.#failure ??= { error };
    for (const wake of this.#waiting.splice(0)) wake(Promise.reject(error));
  }

  throwIfFailed(): void {
    if (this.#failure !== undefined) throw this.#failure.error;
  }

  #next(): Promise<IteratorResult<Uint8Array>> {
    return new Promise((resolve) => {
      this.throwIfFailed();
      if (this.#waiting.push(resolve) < this.#readers) return;
      const step = this.#source.next();
      for (const wake of this.#waiting.splice(0)) wake(step);
    });
  }
}
