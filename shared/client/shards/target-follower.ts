/**
 * Lets calls and watches follow a name, or a key of a keyspace, to the shard that replaces the current one.
 *
 * Invariant: a call moves to another shard only after the outcome `rejected`. The new shard cannot recognize a retry of
 * what the old shard has applied, so a write with an unknown outcome could otherwise take effect on both. The children of
 * a split do recognize it, so pipelined-session.ts moves such a write.
 */
import type { ClientEnv } from "../../env/plain-env.js";
import { hasErrorCode, hasErrorReason, OpError } from "../../errors.js";
import type { ShardId } from "../../types/ids.js";
import type { WatchedValue } from "../../types/watched-value.js";
import type { ClientCallOptions } from "../hosts/host-client.js";
import { DEFAULT_TIMEOUT_MS } from "../hosts/timing.js";
import { clientClosedError } from "./retrying-call.js";
import { isSameValue } from "./shard-watch.js";

type Value = WatchedValue<Uint8Array | undefined>;

/** Something that leads to one shard at a time. */
export interface ShardTarget {
  /** The shard that the target leads to now, if the client knows one. */
  known(): ShardId | undefined;
  /** Waits until `known` has a shard. Rejects with the reason if there is none, at the latest when `signal` aborts. */
  find(signal: AbortSignal): Promise<ShardId>;
  /** Calls the listener whenever `known` may have changed. Returns the function that unsubscribes. */
  subscribe(listener: () => void): () => void;
  /** Asks the masters where the target leads, in case the registry has missed a change. */
  refresh?(): void;
  /** True if the target names the old data of a finished replacement, so that it will never lead to another shard. */
  isReplacedData?(shardId: ShardId): boolean;
  /** True for a key. A name stays with its shard when that is split. */
  readonly followsSplits?: boolean;
}

/** A shard that will never serve a call again, and the error with which it has said so. */
export interface EndedShard {
  readonly shardId: ShardId;
  readonly error: OpError;
}

/** Makes a call on one shard. The options have the time that the call has left. */
type Send<Options, T> = (shardId: ShardId, options: Options | undefined) => Promise<T>;

/** True if the error says that the shard will never serve a call again. */
export function hasShardEnded(error: unknown): error is OpError {
  return hasErrorCode(error, "DL_ERR_SHARD_SEALED", "DL_ERR_SHARD_DELETED");
}

/** Runs one client's calls and watches on the current shards of their targets. */
export class TargetFollower {
  readonly #env: Pick<ClientEnv, "now" | "timers">;
  readonly #waits = new Set<AbortController>();
  #isClosed = false;

  constructor(env: Pick<ClientEnv, "now" | "timers">) {
    this.#env = env;
  }

  /** The timeout covers the waits for the registry, and the calls on all shards. */
  async call<Options extends ClientCallOptions, T>(
    target: ShardTarget,
    options: Options | undefined,
    send: Send<Options, T>,
  ): Promise<T> {
    const endMs = this.#env.now() + (options?.timeoutMs ?? DEFAULT_TIMEOUT_MS);
    const rest = () => ({ ...options, timeoutMs: Math.max(1, Math.ceil(endMs - this.#env.now())) }) as Options;
    const known = target.known();
    let shardId = known ?? (await this.next(target, options));
    for (let limit = known === undefined ? rest() : options; ; limit = rest()) {
      try {
        return await send(shardId, limit);
      } catch (error) {
        if (!hasShardEnded(error) || error.outcome !== "rejected" || this.#env.now() >= endMs) throw error;
        shardId = await this.next(target, rest(), { shardId, error });
      }
    }
  }

  /** Yields the values of the target's current shard. The first value of another shard may have a lower index. */
  async *watch(
    target: ShardTarget,
    options: ClientCallOptions | undefined,
    open: (shardId: ShardId, signal: AbortSignal) => AsyncIterable<Value>,
  ): AsyncGenerator<Value> {
    const signal = options?.signal;
    const isLeft = (): boolean => signal?.aborted === true;
    let ended: EndedShard | undefined;
    let last: Value | undefined;
    while (!isLeft()) {
      const shardId = await this.next(target, options, ended).catch((error) => (isLeft() ? 0 : Promise.reject(error)));
      const stop = new AbortController();
      const check = (): void => {
        if (isLeft() || target.known() !== shardId) stop.abort();
      };
      const unsubscribe = target.subscribe(check);
      signal?.addEventListener("abort", check);
      ended = undefined;
      try {
        check();
        for await (const next of open(shardId, stop.signal)) {
          if (stop.signal.aborted) break;
          const isNew = last === undefined || !isSameValue(last.value, next.value);
          last = next;
          if (isNew) yield next;
        }
      } catch (error) {
        if (!hasShardEnded(error)) throw error;
        ended = { shardId, error };
      } finally {
        unsubscribe();
        signal?.removeEventListener("abort", check);
      }
    }
  }

  /**
   * Resolves to the target's shard, which must be another one than `ended`. A shard is sealed before its name moves, so
   * the registry learns of the replacement a moment later. Rejects with the error of `ended` if it does not.
   */
  next(target: ShardTarget, options: ClientCallOptions | undefined, ended?: EndedShard): Promise<ShardId> {
    return this.within(options, async (signal) => {
      for (;;) {
        const shardId = target.known() ?? (await target.find(signal));
        if (shardId !== ended?.shardId) return shardId;
        const isFinal = hasErrorReason(ended.error, "wasSplit")
          ? target.followsSplits !== true
          : ended.error.code === "DL_ERR_SHARD_SEALED" && target.isReplacedData?.(shardId) === true;
        if (signal.aborted || isFinal) throw ended.error;
        target.refresh?.();
        await changeOf(target, signal);
      }
    });
  }

  /**
   * Runs `wait` with a signal that aborts at the timeout, and when `wait` has ended. At the timeout, `wait` rejects with
   * an error that says what is missing. So the caller gets that error, and not a bare timeout.
   */
  async within<T>(options: ClientCallOptions | undefined, wait: (signal: AbortSignal) => Promise<T>): Promise<T> {
    const { timeoutMs = DEFAULT_TIMEOUT_MS, signal } = options ?? {};
    const stop = new AbortController();
    const abort = (): void => stop.abort();
    const timer = this.#env.timers.after(timeoutMs, abort);
    this.#waits.add(stop);
    signal?.addEventListener("abort", abort);
    if (this.#isClosed || signal?.aborted === true) abort();
    try {
      return await wait(stop.signal);
    } catch (error) {
      if (signal?.aborted === true) throw new OpError("DL_ERR_ABORTED");
      throw this.#isClosed ? clientClosedError() : error;
    } finally {
      timer.cancel();
      this.#waits.delete(stop);
      signal?.removeEventListener("abort", abort);
      abort();
    }
  }

  /** Ends all waits with DL_ERR_CLOSED. */
  close(): void {
    this.#isClosed = true;
    for (const wait of this.#waits) wait.abort();
  }
}

/** Resolves when the target may have changed, or when the signal aborts. */
function changeOf(target: ShardTarget, signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const end = (): void => {
      unsubscribe();
      signal.removeEventListener("abort", end);
      resolve();
    };
    const unsubscribe = target.subscribe(end);
    signal.addEventListener("abort", end);
  });
}
