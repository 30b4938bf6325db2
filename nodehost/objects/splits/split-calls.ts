/**
 * Handles the calls that reach any replica while its shard is frozen for a split. These calls wait until the shard is
 * thawed (it serves calls) or retired (its children have taken over). A retired shard forwards them to the child that
 * owns their key.
 *
 * Invariant: a forwarded call keeps its id and its caller, and must pass the same checks as before, such as argument
 * schemas and `authorize`. The call is forwarded with the host's certificate, and a host is allowed to name any caller
 * and to send any operation. Forwarding must not give an object call those privileges.
 */

import { type ErrorCode, hasErrorCode, OpError } from "../../../shared/errors.js";
import { invalidArgument } from "../../../shared/input/arguments.js";
import {
  ANONYMOUS_CALLER,
  isShardOperationCall,
  type ObjectAnswer,
  type ObjectCall,
  type ObjectWatchOptions,
  ON_BEHALF_TYPE_PREFIX,
  stripOnBehalfTypePrefix,
} from "../../../shared/objects/port.js";
import { encodeWatchQuery } from "../../../shared/objects/watch-codec.js";
import type { WatchedValue } from "../../../shared/types/watched-value.js";
import type { CallOptions } from "../../api/options/call-options.js";
import { type ActivityKind, activityVerdictOf } from "../admission/gate.js";
import { WaitingCalls } from "../admission/waiting-calls.js";
import { DEFAULT_OBJECT_CALL_TIMEOUT_MS, type ReplicaPort, shardWasSplitError } from "../ports/replica-port.js";
import { childShardForKey } from "../state/formats/split.js";
import { shardLifecycleStateOf } from "../state/shard-state.js";

/** Calls wait here for only one event: the next change of the shard's state. This is the name of that event. */
const NEXT_STATE = "";

type Query = Omit<ObjectCall, "shardId">;
type Values = AsyncIterable<WatchedValue<unknown>>;

/** Makes the calls of a shard wait while it is being split, and afterwards forwards them to its child shards. */
export class SplitCalls {
  readonly #replica: ReplicaPort;
  readonly #waits: WaitingCalls;
  #frozenSinceMs: number | undefined;

  constructor(replica: ReplicaPort) {
    this.#replica = replica;
    this.#waits = new WaitingCalls(replica.env, `too many calls wait for the split of shard ${replica.shardId}`);
  }

  /** Resumes the waiting calls so that they check again. Must be called when the shard's state may have changed. */
  review(): void {
    const { env, machine, peers, shardId } = this.#replica;
    const state = shardLifecycleStateOf(machine);
    this.#frozenSinceMs = state === "frozen" ? (this.#frozenSinceMs ?? env.now()) : undefined;
    this.#waits.end(NEXT_STATE);
    // The result of this lookup is not needed: it only makes the host connect to the shard registry. The host must
    // learn this shard's keyspace now, because after the split the registry no longer lists a keyspace for the parent.
    if (state === "frozen" || state === "retired") peers.shardOf(shardId, "");
    // A retired shard has passed its objects to its children, so compact now. The last snapshot and the log still
    // contain the objects, and too few entries will follow to trigger a compaction.
    if (state === "retired") env.timers.soon(() => this.#replica.compact?.());
  }

  /** How long the shard has been frozen on this replica, which makes calls wait. Undefined if it is not frozen. */
  get frozenMs(): number | undefined {
    return this.#frozenSinceMs === undefined ? undefined : this.#replica.env.now() - this.#frozenSinceMs;
  }

  close(code: ErrorCode): void {
    this.#waits.close(code);
  }

  /**
   * Waits until the split no longer makes this kind of request wait. Resolves to the options, with the timeout that
   * remains.
   */
  async wait<Options extends CallOptions>(work: ActivityKind, given: Options, calls = 1): Promise<Options> {
    const { machine, shardId } = this.#replica;
    let options = given;
    while (activityVerdictOf(work, machine) === "waits")
      options = await this.#waits.add(NEXT_STATE, `shard ${shardId} is being split`, options, calls);
    return options;
  }

  /**
   * Forwards a call to the child shard that owns `key`. This shard must be retired, which means that its split is
   * finished.
   */
  async forward(
    call: ObjectCall,
    key: string,
    { timeoutMs = DEFAULT_OBJECT_CALL_TIMEOUT_MS, signal }: CallOptions,
  ): Promise<ObjectAnswer> {
    const { machine, peers } = this.#replica;
    const sent = { ...this.#forChild(call), shardId: childShardForKey(machine.split, key) };
    try {
      const { value, refusal, index } = await peers.call(sent, signal ? { timeoutMs, signal } : { timeoutMs });
      return refusal === undefined ? { value, index } : { value, refusal, index };
    } catch (error) {
      // The call was canceled because this host is closing, so report a closed shard instead. A client does not retry a
      // canceled call, because it assumes that it canceled the call itself.
      if (!hasErrorCode(error, "DL_ERR_CANCELED") || signal?.aborted === true) throw error;
      throw new OpError("DL_ERR_SHARD_CLOSED", undefined, { cause: error });
    }
  }

  /**
   * Watches the object with this key. It first waits while the shard is being split. If the split has then finished, it
   * watches the child shard that owns the key. Otherwise it watches this shard, by calling `here`.
   */
  watch(query: Query, key: string, given: ObjectWatchOptions, here: (options: ObjectWatchOptions) => Values): Values {
    const { machine, peers, shardId } = this.#replica;
    return lazyWatch(given.signal, async (signal) => {
      const options = await this.wait("watch", { ...given, signal });
      if (activityVerdictOf("watch", machine) !== "forwarded") return here(options);
      if (peers.watch === undefined) throw shardWasSplitError(shardId);
      const limit = { timeoutMs: options.timeoutMs ?? DEFAULT_OBJECT_CALL_TIMEOUT_MS, signal };
      // The first value of the child's watch is a linearizable read. So it is not older than any value that the reader
      // has received from the parent shard.
      return peers.watch(
        childShardForKey(machine.split, key),
        encodeWatchQuery({ ...this.#forChild(query, true), key }),
        limit,
      );
    });
  }

  /**
   * Rewrites a call so that the child shard's gRPC service gives it the same caller and checks (grpc/object-service.ts).
   */
  #forChild(call: Query, isWatch = false): Query {
    const { type, key, name, args, id, caller, needsSchema, needsAuthorize = false } = call;
    if (stripOnBehalfTypePrefix(type) !== undefined)
      throw invalidArgument(`there is no type of objects ${JSON.stringify(type)}`);
    // Do not forward an empty caller name. On the wire, an empty name looks like a missing name, and `authorize` may
    // trust a caller without a name.
    if (caller === "") throw shardWasSplitError(this.#replica.shardId);
    const plain = { type, key, name, args, id, caller, needsSchema };
    if (needsAuthorize) return { ...plain, type: ON_BEHALF_TYPE_PREFIX + type, caller: caller ?? ANONYMOUS_CALLER };
    // Without TLS, the child's host trusts the caller's name only in a call with `ON_BEHALF_TYPE_PREFIX`. So a call
    // that has a caller gets that prefix where possible, and `isFromServer` to avoid the checks for browser clients.
    //
    // A watch cannot encode both `isFromServer` and `needsSchema`, so a watch that needs schemas gets no prefix here.
    // It still keeps its caller: either it comes from a browser client and was handled above, or its caller's name
    // comes from a certificate, which means that TLS is in use.
    const hasForm = !(isWatch && needsSchema === true) && (!isShardOperationCall(call) || name === "follow");
    const isMarked = caller !== undefined && hasForm;
    return isMarked ? { ...plain, type: ON_BEHALF_TYPE_PREFIX + type, isFromServer: true } : plain;
  }
}

/**
 * Returns a watch that calls `open` at its first `next`. It is not written as a generator, for two reasons: a
 * generator's `return` would queue behind a pending `next`, and a generator would keep the last answer in memory.
 */
function lazyWatch(given: AbortSignal | undefined, open: (signal: AbortSignal) => Promise<Values>): Values {
  return {
    [Symbol.asyncIterator]() {
      const left = new AbortController();
      const leave = (): void => {
        given?.removeEventListener("abort", leave);
        left.abort();
      };
      const done = { done: true, value: undefined } as const;
      let opened: Promise<AsyncIterator<WatchedValue<unknown>>> | undefined;
      if (given?.aborted === true) leave();
      else given?.addEventListener("abort", leave);
      return {
        async next() {
          if (left.signal.aborted) return done;
          opened ??= open(left.signal).then((values) => values[Symbol.asyncIterator]());
          try {
            const step = await (await opened).next();
            if (step.done === true) leave();
            return step;
          } catch (error) {
            if (left.signal.aborted) return done;
            leave();
            throw error;
          }
        },
        async return() {
          leave();
          await opened?.then((values) => values.return?.()).catch(() => {});
          return done;
        },
      };
    },
  };
}
