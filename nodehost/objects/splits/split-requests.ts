/**
 * The replica's side of a split: it handles the masters' requests. Each request
 * runs after a linearizable read point, so it sees the effect of earlier requests. A request that has already been
 * applied proposes nothing, so the masters may poll by repeating the request.
 */
import { OpError } from "../../../shared/errors.js";
import type { SplitFreezeResult, SplitRetireRequest, SplitStepRequest } from "../../../shared/objects/split.js";
import type { CallOptions } from "../../api/options/call-options.js";
import { commitEntry, type ReplicaPort } from "../ports/replica-port.js";
import {
  encodeFreezeEntry,
  encodeRetireEntry,
  encodeThawEntry,
  isPreparingSplit,
  isRetiredBySplit,
  isSealedForSplit,
} from "../state/formats/split.js";
import { isPausedAfterRestore } from "../state/shard-state.js";

interface Request {
  readonly replica: ReplicaPort;
  readonly options: CallOptions;
}

/**
 * Freezes the shard for a split, so that its calls wait. On a full disk the log entry that freezes the shard is
 * refused, because there would be no space for the two child shards.
 */
export async function freezeForSplit(
  { splitId }: SplitStepRequest,
  { replica, options }: Request,
): Promise<SplitFreezeResult> {
  const { machine, shardId } = replica;
  if (splitId > machine.split.splitId || isPreparingSplit(machine.split, splitId)) {
    if (isRetiredBySplit(machine)) throw refusal(`shard ${shardId} was split already`);
    if (isPausedAfterRestore(machine))
      throw refusal(`shard ${shardId} is a paused copy: resume its keyspace before a split`);
    await commitEntry(replica, encodeFreezeEntry(splitId, shardId), options.timeoutMs);
  }
  return { sealedIndex: machine.split.splitId === splitId ? machine.split.sealedIndex : 0 };
}

/**
 * Unfreezes a shard that was frozen for a split, so that it serves calls. Does nothing if the shard is retired (its
 * children have taken over), or has already seen a higher split id.
 */
export async function unfreezeShard({ splitId }: SplitStepRequest, { replica, options }: Request): Promise<undefined> {
  const { machine } = replica;
  const { splitId: known, preparedIndex, awaitedPart } = machine.split;
  const isThawed = splitId === known && !machine.isFrozen && preparedIndex === 0;
  if (isRetiredBySplit(machine) || splitId < known || isThawed) return;
  if (awaitedPart > 0) throw refusal(`shard ${replica.shardId} lacks the last changes of its parent`);
  await commitEntry(replica, encodeThawEntry(splitId), options.timeoutMs);
}

/**
 * Retires the parent shard of a split, so that its children take over. Resolves only if the shard is retired under this
 * split id, because the masters end the split when this request succeeds.
 */
export async function retireSplitParent(step: SplitRetireRequest, { replica, options }: Request): Promise<undefined> {
  const { machine, shardId } = replica;
  const { splitId, children } = step;
  if (children.some((child) => child.shardId === shardId)) throw refusal(`shard ${shardId} cannot be its own child`);
  if (isSealedForSplit(machine.split, splitId)) await commitEntry(replica, encodeRetireEntry(step), options.timeoutMs);
  if (!isRetiredBySplit(machine) || machine.split.splitId !== splitId)
    throw refusal(`shard ${shardId} is not sealed for split ${splitId}, so it keeps its objects`);
}

function refusal(what: string): OpError {
  return new OpError("DL_ERR_INVALID_OPERATION", what);
}
