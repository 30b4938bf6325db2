/**
 * Lets calls wait for an object that has expired and is not removed yet, on any replica. The runner is told to take that
 * object first. Only its clock decides on the expiry, so another replica goes on when the runner says that the object
 * lives, even if its own clock disagrees.
 */
import type { TimerHandle } from "../../../shared/env/env.js";
import { type ErrorCode, isOpError, OpError } from "../../../shared/errors.js";
import { LIMITS } from "../../../shared/limits.js";
import type { Origin } from "../../../shared/objects/message.js";
import { operationCall } from "../../../shared/objects/operations.js";
import type { CallOptions } from "../../api/call-options.js";
import { type ExpiryGate, expiredText } from "../run/expiry-gate.js";
import { OWN_REQUEST, type ReplicaPort, shardTime } from "../run/replica-port.js";
import type { RunnerElection } from "../run/runner-election.js";
import { hasDueTimers, type ObjectName } from "../state/expiry.js";
import type { Stored } from "../state/stored-object.js";
import { objectOf } from "../state/task-store.js";
import type { Expirer } from "./expirer.js";

const POLL_MS = 100;
const TIMEOUT_MS = 10_000;
/** Pause after a request that the runner has not answered, for example because it has version 0.3. */
const ASK_AGAIN_MS = 1_000;

interface Read {
  /** On the monotonic clock. */
  readonly deadlineMs: number;
  end(error?: OpError): void;
}

interface Awaited extends ObjectName {
  readonly reads: Set<Read>;
  /** Runs the commands that the executor has set aside. */
  resume: (() => void) | undefined;
  /** Time of the next request to the runner. Infinite while one is under way. */
  askMs: number;
}

export class ExpiryWaits implements ExpiryGate {
  readonly #replica: ReplicaPort;
  readonly #election: Pick<RunnerElection, "isRunner">;
  readonly #expirer: Pick<Expirer, "holds" | "hurry" | "onChanged">;
  readonly #objects = new Map<string, Awaited>();
  #readCount = 0;
  #timer: TimerHandle | undefined;
  #closedWith: ErrorCode | undefined;

  constructor(replica: ReplicaPort, election: Pick<RunnerElection, "isRunner">, expirer: Expirer) {
    this.#replica = replica;
    this.#election = election;
    this.#expirer = expirer;
  }

  /** False if no object of the shard can have expired. It reads no clock in a shard without timers. */
  get isNeeded(): boolean {
    const { machine } = this.#replica;
    const hasTimers = machine.tasks.timers > 0 || machine.data.timers.mayHaveAny;
    return hasTimers && hasDueTimers(machine, shardTime(this.#replica));
  }

  holds(stored: Stored | undefined, now: number, origin?: Origin): boolean {
    return this.#expirer.holds(stored, now, origin);
  }

  /** True if a read must wait for the object. */
  holdsRead({ type, key, origin }: ObjectName & { readonly origin?: Origin | undefined }): boolean {
    return this.isNeeded && this.holds(this.#replica.machine.find(type, key), shardTime(this.#replica), origin);
  }

  onChanged(object: ObjectName): void {
    this.#expirer.onChanged(object);
  }

  /** Has the overdue work of the object go first. The last `resume` is called when that is done. */
  hurry(name: ObjectName, resume?: () => void): void {
    const object = this.#enter(name);
    object.resume = resume ?? object.resume;
  }

  /** Resolves when the object is gone or lives on, and this replica has applied that. Rejects with an OpError. */
  wait(name: ObjectName, { timeoutMs = TIMEOUT_MS, signal }: CallOptions): Promise<void> {
    return new Promise((resolve, reject) => {
      const { env, shardId } = this.#replica;
      if (this.#closedWith !== undefined || signal?.aborted === true)
        throw waitError(this.#closedWith ?? "DL_ERR_CANCELED", name);
      if (this.#readCount >= LIMITS.objectCallsMax)
        throw new OpError(
          "DL_ERR_SYSTEM_BUSY",
          `too many calls of shard ${shardId} wait for objects that have expired`,
        );
      const { reads } = this.#enter(name);
      const abort = (): void => read.end(waitError("DL_ERR_CANCELED", name));
      const read: Read = {
        deadlineMs: env.now() + timeoutMs,
        end: (error) => {
          if (!reads.delete(read)) return;
          this.#readCount -= 1;
          signal?.removeEventListener("abort", abort);
          if (error === undefined) resolve();
          else reject(error);
        },
      };
      reads.add(read);
      this.#readCount += 1;
      signal?.addEventListener("abort", abort);
    });
  }

  /** Lets the calls of the object go on. */
  release(name: ObjectName): void {
    const object = this.#objects.size === 0 ? undefined : this.#objects.get(objectOf(name));
    if (object === undefined) return;
    this.#objects.delete(objectOf(name));
    for (const read of object.reads) read.end();
    object.resume?.();
  }

  close(code: ErrorCode): void {
    this.#closedWith = code;
    this.#timer?.cancel();
    for (const object of this.#objects.values()) for (const read of object.reads) read.end(waitError(code, object));
    this.#objects.clear();
  }

  #enter({ type, key }: ObjectName): Awaited {
    const name = objectOf({ type, key });
    const object = this.#objects.get(name) ?? { type, key, reads: new Set<Read>(), resume: undefined, askMs: 0 };
    if (this.#closedWith !== undefined) return object;
    this.#objects.set(name, object);
    this.#tellRunner(object);
    this.#timer ??= this.#replica.env.timers.after(POLL_MS, this.#poll);
    return object;
  }

  #tellRunner(object: Awaited): void {
    if (this.#election.isRunner) this.#expirer.hurry(object);
    else if (this.#replica.env.now() >= object.askMs) void this.#ask(object);
  }

  async #ask(object: Awaited): Promise<void> {
    const { shardId, peers, env } = this.#replica;
    const { type, key } = object;
    object.askMs = Number.POSITIVE_INFINITY;
    try {
      await peers.call(operationCall(shardId, "expire", { type, key }), OWN_REQUEST);
      await this.#replica.readPoint(OWN_REQUEST);
    } catch {
      // The calls go on anyway when the removal is applied here, or they time out.
      object.askMs = env.now() + ASK_AGAIN_MS;
      return;
    }
    if (this.#objects.get(objectOf(object)) === object) this.release(object);
  }

  readonly #poll = (): void => {
    const { env } = this.#replica;
    const nowMs = env.now();
    for (const object of [...this.#objects.values()]) {
      for (const read of object.reads) if (read.deadlineMs <= nowMs) read.end(waitError("DL_ERR_TIMEOUT", object));
    }
    try {
      this.#replica.checkReadable();
      for (const object of [...this.#objects.values()]) {
        if (this.holdsRead(object)) this.#tellRunner(object);
        else this.release(object);
      }
    } catch (error) {
      if (!isOpError(error)) throw error;
    } finally {
      this.#timer = this.#objects.size === 0 ? undefined : env.timers.after(POLL_MS, this.#poll);
    }
  };
}

function waitError(code: ErrorCode, object: ObjectName): OpError {
  return new OpError(code, expiredText(object), { outcome: "rejected" });
}
