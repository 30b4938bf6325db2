/** The part of a replica's port that knows of disk and heap: while one is full, it proposes only what adds nothing. */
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
): Pick<ReplicaPort, "disk" | "logRefusal" | "propose" | "compact"> {
  const { diskRoom, heapRoom } = host;
  const session = host.getNoOPSession(shardId);
  const hasFreePages = (): boolean => machine.hasFreePages === true;
  const disk = {
    lacksRoom: () => diskRoom.lacksRoom(shardId, hasFreePages) || heapRoom.refusal(shardId) !== undefined,
    refuse: () => heapRoom.refusal(shardId) ?? diskRoom.refuse(shardId),
  };
  // The log still holds what was deleted.
  if (machine.rewrite !== undefined) diskRoom.shrinkLog();
  return {
    disk,
    logRefusal: () => diskRoom.logRefusal(shardId),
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
  return (rewrite, signal) => {
    const before = last;
    const result = new Promise<void>((resolve) => {
      const begin = (): void => {
        signal?.removeEventListener("abort", begin);
        resolve();
      };
      signal?.addEventListener("abort", begin);
      if (signal?.aborted) begin();
      void before.then(begin);
    }).then(rewrite);
    last = result.then(
      () => before,
      () => before,
    );
    return result;
  };
}
