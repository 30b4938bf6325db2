/**
 * Remembers the shards on which a call of this client has failed because their host was overloaded.
 *
 * A host rejects a call based on an estimate of its backlog, which can be wrong, so the client retries until the call's
 * timeout. Once a call has failed despite these retries, the overload is real, and retries would only delay the same
 * error. The client then stops retrying after such rejections.
 *
 * An overload can make proposals time out before the host rejects any. To tell that from a replica that hangs, this
 * file also remembers when each shard last answered a proposal.
 */

import { OverloadPeriod } from "../../retries/overload-period.js";
import type { ShardId } from "../../types/ids.js";

/**
 * How long an overload is remembered, as a multiple of the call's timeout. If there are many clients, each calls a
 * shard only now and then, and must not forget the overload between two calls.
 */
const REMEMBERED_TIMEOUTS = 2;

/**
 * The shards on which a call has recently failed because of overload, despite its retries. When such a shard rejects
 * another call as overloaded, the client starts no further pass over the hosts for that call. `#onOverloaded` in
 * retrying-call.ts lists the two exceptions.
 */
export class OverloadedShards {
  readonly #periods = new Map<ShardId, OverloadPeriod>();
  readonly #answeredMs = new Map<ShardId, number>();

  has(shardId: ShardId, timeoutMs: number, nowMs: number): boolean {
    return this.#periods.get(shardId)?.covers(timeoutMs, nowMs) === true;
  }

  onFailure(shardId: ShardId, timeoutMs: number, nowMs: number): void {
    const period = this.#periods.getOrInsertComputed(shardId, () => new OverloadPeriod(REMEMBERED_TIMEOUTS));
    period.noteRejection(timeoutMs, nowMs);
  }

  onAnswer(shardId: ShardId, nowMs: number): void {
    this.#answeredMs.set(shardId, nowMs);
  }

  hasAnsweredSince(shardId: ShardId, sinceMs: number): boolean {
    return (this.#answeredMs.get(shardId) ?? Number.NEGATIVE_INFINITY) >= sinceMs;
  }
}
