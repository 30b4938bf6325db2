/**
 * Closes the state machines of stopped replicas. A state machine is closed after its last update, so an update that
 * hangs would keep its replica from ever stopping. Such a state machine is abandoned: the replica stops without waiting
 * for it, and the state machine is closed if its update ever ends.
 *
 * Invariant: the directory of an abandoned on-disk state machine is not opened again, because the update may still
 * write.
 */
import { type Env, waitAtMost } from "../../../shared/env/env.js";
import { errorText, OpError } from "../../../shared/errors.js";
import { LIMITS } from "../../../shared/limits.js";
import type { ReplicaKey } from "../../logdb/port.js";
import type { Replica } from "../replica/replica.js";

/** Closes the state machines of stopped replicas, and keeps track of those whose last update has not returned. */
export class AbandonedMachines {
  readonly #env: Pick<Env, "timers" | "logger">;
  /**
   * For each abandoned on-disk state machine, a promise that resolves when it has closed. The promises never reject.
   */
  readonly #onDisk = new Map<string, Promise<void>>();

  constructor(env: Pick<Env, "timers" | "logger">) {
    this.#env = env;
  }

  /**
   * Closes the replica's state machine, and resolves when it is closed or abandoned. To abandon a state machine means
   * to stop waiting for its running update. A state machine is abandoned only if it is stalled, or if waiting would
   * delay a request of the masters. Otherwise this method waits, because an application that stops a replica itself may
   * rely on a long update being finished. `onClosed` is called when the state machine is really closed.
   */
  async close(replica: Replica, onClosed?: () => void): Promise<void> {
    const { shardId, replicaId, rsm, isStalled, config } = replica;
    const { timers, logger } = this.#env;
    const hangs = isStalled || (config.managed && rsm.backlog > 0);
    const closed = rsm.close().finally(onClosed);
    if (!hangs) return closed;
    if (await waitAtMost(timers, isStalled ? replica.electionTimeoutMs : LIMITS.slowMachineMs, closed)) return;
    logger.warn(
      { shardId, replicaId },
      "the state machine's update does not return: stopping the replica without waiting for it",
    );
    const ended = closed.catch((error: unknown) => {
      logger.warn({ shardId, replicaId, error: errorText(error) }, "an abandoned state machine could not be closed");
    });
    if (!rsm.onDisk) return;
    this.#onDisk.set(keyOf(replica), ended);
    void ended.then(() => this.forget(replica));
  }

  /** Throws DL_ERR_SYSTEM_BUSY if an abandoned state machine still uses the directory of this replica. */
  checkClosed(key: ReplicaKey): void {
    if (!this.#onDisk.has(keyOf(key))) return;
    const what = `the state machine of shard ${key.shardId} has not ended its last update, and still uses its directory`;
    throw new OpError("DL_ERR_SYSTEM_BUSY", `${what}: restart the process`);
  }

  /**
   * Allows the replica's directory to be used again. Call this when the directory was deleted, or the replica's state
   * machine has closed.
   */
  forget(key: ReplicaKey): void {
    this.#onDisk.delete(keyOf(key));
  }

  /** Resolves when no abandoned state machine uses a directory of the host. */
  async whenClosed(): Promise<void> {
    await Promise.all(this.#onDisk.values());
  }
}

function keyOf({ shardId, replicaId }: ReplicaKey): string {
  return `${shardId}.${replicaId}`;
}
