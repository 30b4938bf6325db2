/** The part of a replica's port that knows of disk and heap: while one is full, it proposes only what adds nothing. */
import type { Logger } from "../../shared/env/env.js";
import type { LmdbRewrite, RewriteQueue } from "../../shared/lmdb/index.js";
import type { ShardId } from "../../shared/types/ids.js";
import type { ObjectHost } from "./object-host.js";
import { addsNothing } from "./run/deletions.js";
import type { ReplicaPort } from "./run/replica-port.js";

/** A machine on disk has these. */
interface MachineFile {
  readonly replicaId: number;
  readonly hasFreePages?: boolean;
  readonly rewrite?: LmdbRewrite | undefined;
}

export function diskPort(
  host: ObjectHost,
  shardId: ShardId,
  machine: MachineFile,
  logger: Logger,
): Pick<ReplicaPort, "disk" | "propose" | "compact"> {
  const { diskRoom, heapRoom } = host;
  const session = host.getNoOPSession(shardId);
  const hasFreePages = (): boolean => machine.hasFreePages === true;
  const disk = {
    lacksRoom: () => diskRoom.lacksRoom(shardId, hasFreePages) || heapRoom.refusal(shardId) !== undefined,
    refuse: () => heapRoom.refusal(shardId) ?? diskRoom.refuse(shardId),
  };
  if (machine.rewrite !== undefined) {
    const { problem, ...sizes } = machine.rewrite;
    if (problem === undefined)
      logger.info({ shardId, ...sizes }, "the file of a shard was mostly free, and is rewritten");
    else logger.warn({ shardId, ...sizes, problem }, "the file of a shard is mostly free, but cannot be rewritten");
    // The log still holds what was deleted.
    diskRoom.shrinkLog();
  }
  return {
    disk,
    // A request that fails is made again at the next start of the replica.
    compact: () => void host.requestSnapshot(shardId, { compactionOverhead: 0 }),
    propose(entry, timeoutMs, settled, onlyDeletes = false) {
      const usesReserve = onlyDeletes || disk.lacksRoom();
      if (usesReserve && !onlyDeletes && !addsNothing(entry))
        settled({ code: "rejected", error: disk.refuse(), index: 0 });
      // Every caller of an object can turn to another replica, also the gateway of this host.
      else host.propose(session, entry, { timeoutMs, isRemote: true, usesReserve }).onSettled(settled);
    },
  };
}

export function oneAtATime(): RewriteQueue {
  let last: Promise<unknown> = Promise.resolve();
  return (rewrite) => {
    const result = last.then(rewrite);
    last = result.catch(() => {});
    return result;
  };
}
