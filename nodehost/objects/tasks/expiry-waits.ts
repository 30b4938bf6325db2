/**
 * Makes calls wait for an object that has expired but is not removed yet, on any replica. The runner is told to handle
 * that object first. Only the runner's clock decides on the expiry. So if the runner says that the object is still
 * alive, another replica lets its waiting calls continue, even if the object has expired by that replica's clock.
 */
import type { TimerHandle } from "../../../shared/env/env.js";
import { type ErrorCode, isOpError } from "../../../shared/errors.js";
import type { EffectCallOrigin } from "../../../shared/objects/message.js";
import { encodeShardOperationCall } from "../../../shared/objects/operations.js";
import type { CallOptions } from "../../api/options/call-options.js";
import { type ActivityKind, conditionBlocks, expiredObjectWaitReason } from "../admission/gate.js";
import { WaitingCalls } from "../admission/waiting-calls.js";
import { INTERNAL_REQUEST_OPTIONS, type ReplicaPort, shardTime } from "../ports/replica-port.js";
import type { RunnerElection } from "../releases/runner-election.js";
import { mayHaveDueTimers, type ObjectName } from "../state/expiry.js";
import type { StoredObject } from "../state/formats/stored-object.js";
import { objectIdOf } from "../state/stores/task-store.js";
import type { ObjectExpirer } from "./expirer.js";

const POLL_MS = 100;
/** The delay before a request is repeated if the runner has not answered it. */
const ASK_AGAIN_MS = 1_000;

/**
 * The object that a call targets. `origin` identifies a call from the object's own effect. Such a call may run although
 * the object has expired, but only if the expiry waits for that effect (overdue-effects.ts).
 */
export type CallTarget = ObjectName & { readonly origin?: EffectCallOrigin | undefined };

interface Awaited extends ObjectName {
  /** Runs the commands that the executor has set aside. */
  resume: (() => void) | undefined;
  /** Time of the next request to the runner. Infinite while one is in flight. */
  askMs: number;
}

/** Makes calls wait for an object that has expired but is not removed yet. */
export class ExpiryWaits {
  readonly #replica: ReplicaPort;
  readonly #election: RunnerElection;
  readonly #expirer: Pick<ObjectExpirer, "hasExpired" | "hurry" | "onChanged">;
  readonly #objects = new Map<string, Awaited>();
  readonly #reads: WaitingCalls;
  #timer: TimerHandle | undefined;
  #isClosed = false;

  constructor(replica: ReplicaPort, election: RunnerElection, expirer: ObjectExpirer) {
    this.#replica = replica;
    this.#election = election;
    this.#expirer = expirer;
    this.#reads = new WaitingCalls(
      replica.env,
      `too many calls of shard ${replica.shardId} wait for objects that have expired`,
    );
  }

  /**
   * True if an object of the shard may have expired. If it is false, calls need no check. In a shard without timers,
   * this getter does not read the clock.
   */
  get isNeeded(): boolean {
    const { machine } = this.#replica;
    const hasTimers = machine.tasks.timers > 0 || machine.data.timers.mayHaveAny;
    return hasTimers && mayHaveDueTimers(machine, shardTime(this.#replica));
  }

  /**
   * True if the object has expired, and this kind of activity must therefore wait (admission/gate.ts) until the object is
   * removed or its expiry is postponed.
   */
  blocks(work: ActivityKind, stored: StoredObject | undefined, now: number, origin?: EffectCallOrigin): boolean {
    return conditionBlocks("expired", work) && this.#expirer.hasExpired(stored, now, origin);
  }

  /** Like `blocks`, at the current time. */
  blocksNow(work: ActivityKind, { type, key, origin }: CallTarget): boolean {
    return this.isNeeded && this.blocks(work, this.#replica.machine.find(type, key), shardTime(this.#replica), origin);
  }

  /**
   * An object's effect can call a command of that same object. This method must be called when such a command is
   * applied, because the command may have moved the expiry.
   */
  onChanged(object: ObjectName): void {
    this.#expirer.onChanged(object);
  }

  /**
   * Asks the runner to process this expired object first. When that is done, `resume` is called. If several calls for
   * the object pass a `resume`, only the last one is called.
   */
  hurry({ type, key }: ObjectName, resume?: () => void): void {
    if (this.#isClosed) return;
    const name = objectIdOf({ type, key });
    const object = this.#objects.getOrInsert(name, { type, key, resume, askMs: 0 });
    object.resume = resume ?? object.resume;
    this.#tellRunner(object);
    this.#timer ??= this.#replica.env.timers.after(POLL_MS, this.#poll);
  }

  /**
   * Waits until an expired object is removed or its expiry is postponed, and this replica has applied that. Returns
   * undefined if there is no need to wait. Rejects with an OpError.
   */
  wait(work: ActivityKind, object: CallTarget, options: CallOptions): Promise<unknown> | undefined {
    if (!this.isNeeded) return undefined;
    this.#replica.checkReadable();
    if (!this.blocksNow(work, object)) return undefined;
    this.hurry(object);
    return this.#reads.add(objectIdOf(object), expiredObjectWaitReason(object), options);
  }

  /**
   * Serves the `expire` operation on the runner. Another replica sends this operation when its calls wait for an object
   * that has expired by that replica's clock. After the answer, that replica resumes the calls.
   */
  async serve(object: ObjectName, options: CallOptions): Promise<undefined> {
    if (!this.#election.check()) await this.#election.catchUp(options);
    await this.wait("query", object, options);
  }

  /** Resumes the calls that wait for the object. */
  release(name: ObjectName): void {
    const object = this.#objects.size === 0 ? undefined : this.#objects.get(objectIdOf(name));
    if (object === undefined) return;
    this.#objects.delete(objectIdOf(name));
    this.#reads.end(objectIdOf(name));
    object.resume?.();
  }

  close(code: ErrorCode): void {
    this.#isClosed = true;
    this.#timer?.cancel();
    this.#reads.close(code);
    this.#objects.clear();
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
      await peers.call(encodeShardOperationCall(shardId, "expire", { type, key }), INTERNAL_REQUEST_OPTIONS);
      await this.#replica.readPoint(INTERNAL_REQUEST_OPTIONS);
    } catch {
      // Ignore the error, and ask again later. The calls still resume when the removal is applied here, or they time
      // out.
      object.askMs = env.now() + ASK_AGAIN_MS;
      return;
    }
    if (this.#objects.get(objectIdOf(object)) === object) this.release(object);
  }

  readonly #poll = (): void => {
    const { env } = this.#replica;
    try {
      this.#replica.checkReadable();
      for (const object of [...this.#objects.values()]) {
        if (this.blocksNow("query", object)) this.#tellRunner(object);
        else this.release(object);
      }
    } catch (error) {
      if (!isOpError(error)) throw error;
    } finally {
      this.#timer = this.#objects.size === 0 ? undefined : env.timers.after(POLL_MS, this.#poll);
    }
  };
}
