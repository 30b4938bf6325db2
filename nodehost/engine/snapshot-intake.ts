/**
 * Receives a snapshot: stores it as a complete file, then passes it to the Raft core of its replica, which decides
 * whether to install it. Invariant: if the sending leader is deposed in the meantime, that leader's next chunk is
 * refused and the partial file is removed (P67 in docs/internals/pitfalls.md).
 */
import { isDiskFull, OpError } from "../../shared/errors.js";
import { isWitnessSnapshot, MessageType, type SnapshotMeta } from "../../shared/raft/message.js";
import type { ReplicaId } from "../../shared/types/ids.js";
import type { Hello, SnapshotChunks, SnapshotHeader } from "../transport/port.js";
import type { SnapshotSpace } from "./capacity/snapshot-space.js";
import type { ReplicaDeps } from "./ports/ports.js";
import type { Replica } from "./replica/replica.js";
import type { SnapshotRateLimiter } from "./snapshot-limits/rate-limiter.js";
import { SnapshotTransferMeter } from "./snapshot-limits/transfer-meter.js";

/** A snapshot that another host is sending: the sender, the snapshot's header, and its bytes. */
export interface IncomingSnapshot {
  readonly from: Hello;
  readonly header: SnapshotHeader;
  readonly chunks: SnapshotChunks;
}

/** What all incoming snapshots of a host share. */
interface SnapshotIntake {
  readonly rate: SnapshotRateLimiter;
  readonly space: SnapshotSpace;
  /** Called when a transfer begins that the replica needs. */
  onNeeded(replica: Replica): void;
}

/**
 * Receives a snapshot, and resolves when it is durable or turns out not to be needed.
 *
 * An interrupted transfer resumes where it stopped, if the sender still has the same file. If the snapshot is streamed
 * from the state machine, the transfer must start again, because the sender no longer has the state from which the
 * stream was made.
 *
 * The Raft core may decide not to install a completely received snapshot. Its file then stays on disk until the
 * replica's next snapshot or next start.
 */
export async function receiveIncomingSnapshot(
  replica: Replica | undefined,
  incoming: IncomingSnapshot,
  deps: ReplicaDeps,
  { rate, space, onNeeded }: SnapshotIntake,
): Promise<void> {
  const { from, header, chunks } = incoming;
  const { shardId, to, term, lineage, snapshot } = header;
  if (replica?.serving !== true || replica.replicaId !== to) {
    throw new OpError("DL_ERR_SHARD_NOT_FOUND", `shard ${shardId} replica ${to}`);
  }
  refuseOld(replica, header);
  if (snapshot.index <= replica.raft.commit) return;
  onNeeded(replica);
  const meter = new SnapshotTransferMeter(deps.env.now, rate);
  const watched = watch(space.checked(replica, snapshot.sizeBytes, meter.count(chunks)), () =>
    refuseOld(replica, header),
  );
  const goOnAt = chunks.goOnAt === undefined ? undefined : (at: number): void => chunks.goOnAt?.(at);
  let stored: SnapshotMeta;
  try {
    stored = replica.config.isWitness
      ? await takeNothing(to, snapshot, watched)
      : await deps.snapshots.receive({ replicaId: to, onDisk: replica.rsm.onDisk }, snapshot, watched, goOnAt);
  } catch (error) {
    if (isDiskFull(error)) replica.snapshotter.refusedIndex = snapshot.index;
    throw error;
  }
  refuseOld(replica, header);
  const { sentBytes: bytes, bytesPerSecond, limit } = meter.progress(0);
  deps.logger.info(
    { shardId, replicaId: to, index: stored.index, bytes, bytesPerSecond, limit },
    "received a snapshot",
  );
  deps.events({ type: "snapshotReceived", shardId, replicaId: to, index: stored.index });
  const type = MessageType.InstallSnapshot;
  const installed = { type, shardId, from: header.from, to, term, lineage, snapshot: stored } as const;
  replica.deliver(installed, from.hostId, deps.env.now());
}

/**
 * Receives a snapshot on a witness, which adopts only the index, term and membership, and stores no file. Throws if the
 * snapshot contains data, because it was then meant for another replica.
 */
async function takeNothing(
  replicaId: ReplicaId,
  meta: SnapshotMeta,
  chunks: AsyncIterable<Uint8Array>,
): Promise<SnapshotMeta> {
  const refusal = `snapshot ${meta.shardId}/${meta.index} holds state, replica ${replicaId} is a witness`;
  if (!isWitnessSnapshot(meta)) throw new OpError("DL_ERR_MALFORMED", refusal);
  for await (const chunk of chunks) if (chunk.length > 0) throw new OpError("DL_ERR_MALFORMED", refusal);
  return { ...meta, replicaId };
}

function refuseOld(replica: Replica, header: SnapshotHeader): void {
  if (!replica.working) throw replica.whyNotWorking();
  const { term } = replica.raft;
  if (header.term >= term) return;
  throw new OpError("DL_ERR_FENCED", `snapshot of a leader of term ${header.term}, replica ${header.to} is in ${term}`);
}

async function* watch(chunks: AsyncIterable<Uint8Array>, check: () => void): AsyncGenerator<Uint8Array> {
  for await (const chunk of chunks) {
    check();
    yield chunk;
  }
}
