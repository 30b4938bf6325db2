/**
 * Takes a consistent cut of a keyspace for a backup. It pins a state of each shard, that is, retains that state for a
 * later export. In the pinned states, each message between objects is either still with its sender or has arrived, and
 * every message that has arrived was also sent.
 *
 * First every shard commits a "hold", during which it accepts no messages from other shards. (This is unrelated to
 * `shard hold`.) Commands continue, and the messages that they send wait in the outboxes. Then each state is pinned,
 * and then the holds are released.
 *
 * Invariants:
 * - No state is pinned before all shards have committed their holds. Otherwise shard A could be pinned and then send a
 *   message, which shard B accepts before its hold. The backup would have a message that arrived but was never sent.
 * - No hold ends before all states are pinned. Otherwise shard B could be pinned and then accept a message, which shard
 *   A removes from its outbox before A is pinned. Neither pinned state would have the message.
 *
 * A hold also expires by itself, in case this master dies. `release` reports whether the hold has expired. A sealed shard
 * (nodehost/rsm/seal.ts) refuses a hold and needs none, because its state never changes again.
 */

import { type Env, pause } from "../../shared/env/env.js";
import { errorText, isOpError, OpError } from "../../shared/errors.js";
import { backoffMs } from "../../shared/retries/backoff.js";
import type { ShardId } from "../../shared/types/ids.js";

/** A state of a shard that a host retains for a later export, until `close` is called. */
export interface PinnedShardState {
  close(): unknown;
}

/**
 * The calls to shards that `pinConsistentCut` needs. Each call is one attempt, and must have its own timeout. The
 * `attempt` argument counts from 0, and is passed so that the implementation can send retries to other hosts.
 */
export interface ConsistentCutCalls<P extends PinnedShardState> {
  hold(shardId: ShardId, hold: { readonly id: string; readonly forMs: number }, attempt: number): Promise<unknown>;
  /**
   * Retains the shard's state for a later export. That state must include everything that was acknowledged before the
   * call, even if a follower answers.
   */
  pin(shardId: ShardId, attempt: number): Promise<P>;
  /**
   * Ends the hold `id`, so that the shard accepts messages from other shards again. Resolves to true if the shard has
   * blocked those messages continuously from the start of that hold until now.
   */
  release(shardId: ShardId, id: string, attempt: number): Promise<boolean>;
}

/** The result of `pinConsistentCut`. */
export type ConsistentCutResult<P> =
  /**
   * `pins` has the state that a host retains for each shard. Shards that contain no objects have no pin. The caller
   * must close the pins.
   */
  | { readonly kind: "pinned"; readonly pins: ReadonlyMap<ShardId, P> }
  | { readonly kind: "failed"; readonly why: string };

const RETRY_MS = 50;
const RETRY_MAX_MS = 500;

type Clock = Pick<Env, "now" | "timers">;

/**
 * The outcome of one step. `done` has the result of each shard that succeeded. `failed` has the last error of every
 * other shard.
 */
interface Step<T> {
  readonly done: Map<ShardId, T>;
  readonly failed: Map<ShardId, unknown>;
}

/**
 * Asks hosts to retain (pin) a state of each shard, such that no message between the shards is lost or duplicated. To
 * achieve this, each shard blocks incoming messages for at most `holdMs`. The first third of that time is allowed for
 * making all shards block, and the second third for pinning.
 */
export async function pinConsistentCut<P extends PinnedShardState>(
  env: Clock & Pick<Env, "random">,
  port: ConsistentCutCalls<P>,
  shardIds: readonly ShardId[],
  holdMs: number,
): Promise<ConsistentCutResult<P>> {
  const id = env.random.hex(16);
  const beganMs = env.now();
  const sealed = new Set<ShardId>();
  const hold = (shardId: ShardId, attempt: number) =>
    port.hold(shardId, { id, forMs: holdMs }, attempt).catch((error: unknown) => {
      if (!hasCode(error, "DL_ERR_SHARD_SEALED")) throw error;
      sealed.add(shardId);
    });
  const held = await onAll(env, shardIds, beganMs + holdMs / 3, hold);
  const ofObjects = shardIds.filter((shardId) => !hasCode(held.failed.get(shardId), "DL_ERR_INVALID_OPERATION"));
  // A shard whose app has no objects rejects `hold` with DL_ERR_INVALID_OPERATION. If at least one shard rejected it in
  // this way and no shard accepted it, the keyspace has no objects, and so no messages to block. In that case it does
  // not matter whether the remaining shards have answered.
  if (held.done.size === 0 && ofObjects.length < shardIds.length) return { kind: "pinned", pins: new Map() };
  const notHeld = [...held.failed].filter(([shardId]) => ofObjects.includes(shardId));
  const toPin = notHeld.length === 0 ? ofObjects : [];
  const pinned = await onAll(env, toPin, beganMs + (holdMs * 2) / 3, (shardId, n) => port.pin(shardId, n));
  // Release all shards, because a `hold` call that got no answer may still have taken effect. If the cut has already
  // failed, one attempt is enough, because holds also expire.
  const isWhole = pinned.done.size === ofObjects.length;
  const release = async (shardId: ShardId, attempt: number) =>
    sealed.has(shardId) || port.release(shardId, id, attempt);
  const released = await onAll(env, ofObjects, isWhole ? beganMs + holdMs : 0, release);
  const broken = [...released.done].filter(([, lasted]) => !lasted).map(([shardId]) => [shardId, BROKEN] as const);
  const why =
    problem("could not hold back messages", notHeld) ??
    problem("could not pin its state", [...pinned.failed]) ??
    problem("did not confirm that it held back messages", [...released.failed]) ??
    problem("took messages too early", broken);
  if (why === undefined) return { kind: "pinned", pins: pinned.done };
  for (const pin of pinned.done.values()) pin.close();
  return { kind: "failed", why };
}

/**
 * Calls `resume` for each shard, and retries failed calls for up to `withinMs`. Shards without objects need no
 * resuming, so their DL_ERR_INVALID_OPERATION is ignored. Throws DL_ERR_REJECTED if any other shard has not resumed in
 * time.
 */
export async function resumeRestoredShards(
  env: Clock,
  shardIds: readonly ShardId[],
  withinMs: number,
  resume: (shardId: ShardId, attempt: number) => Promise<void>,
): Promise<void> {
  const { failed } = await onAll(env, shardIds, env.now() + withinMs, resume);
  const why = problem(
    "is still paused",
    [...failed].filter(([, error]) => !hasCode(error, "DL_ERR_INVALID_OPERATION")),
  );
  if (why !== undefined) throw new OpError("DL_ERR_REJECTED", `${why}; repeat the command`);
}

/**
 * Calls all shards, and retries failed calls for up to `withinMs`. If a shard has not answered by then, resolves to a
 * sentence that names the shard, the `failure` and the last error.
 */
export async function callEachShard(
  env: Clock,
  shardIds: readonly ShardId[],
  { withinMs, failure }: { readonly withinMs: number; readonly failure: string },
  call: (shardId: ShardId, attempt: number) => Promise<void>,
): Promise<string | undefined> {
  return problem(failure, [...(await onAll(env, shardIds, env.now() + withinMs, call)).failed]);
}

const BROKEN = "its hold has expired, or another backup has replaced it";

function problem(what: string, failures: readonly (readonly [ShardId, unknown])[]): string | undefined {
  const [first] = failures;
  if (first === undefined) return undefined;
  const others = failures.length === 1 ? "" : `, like ${failures.length - 1} more`;
  return `shard ${first[0]} ${what}${others}: ${errorText(first[1])}`;
}

function hasCode(error: unknown, code: string): boolean {
  return isOpError(error) && error.code === code;
}

/** Calls all shards concurrently, and repeats each failed call until `endMs`. */
async function onAll<T>(
  env: Clock,
  shardIds: readonly ShardId[],
  endMs: number,
  call: (shardId: ShardId, attempt: number) => Promise<T>,
): Promise<Step<T>> {
  const step: Step<T> = { done: new Map(), failed: new Map() };
  const repeat = async (shardId: ShardId): Promise<unknown> => {
    for (let attempt = 0; ; attempt++) {
      try {
        return step.done.set(shardId, await call(shardId, attempt));
      } catch (error) {
        if (env.now() >= endMs || hasCode(error, "DL_ERR_INVALID_OPERATION")) return step.failed.set(shardId, error);
      }
      await pause(env.timers, backoffMs(RETRY_MS, RETRY_MAX_MS, attempt));
    }
  };
  await Promise.all(shardIds.map(repeat));
  return step;
}
