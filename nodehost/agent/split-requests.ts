/**
 * Carries out the masters' requests during a shard split. A request waits until its step has taken effect, for
 * example when the shard's state is final after a freeze, so that the host can report that result right away. A prompt
 * report matters, because the shard stays paused until the masters have seen the result.
 */

import { type Env, pause } from "../../shared/env/env.js";
import { OpError } from "../../shared/errors.js";
import { encodeShardOperationCall } from "../../shared/objects/operations.js";
import { backoffMs } from "../../shared/retries/backoff.js";
import type { HostAction } from "../../shared/types/host-request.js";
import type { ShardId } from "../../shared/types/ids.js";
import type { NewChild, SplitPhase } from "../../shared/types/split.js";
import type { HostCalls } from "../api/host-calls.js";
import type { App, SplitStep } from "../rsm/index.js";

type Of<Kind> = Extract<HostAction, { readonly kind: Kind }>;

/** The parts of a host that are needed to carry out the masters' requests during a split. */
export interface SplitRequestContext {
  readonly host: HostCalls;
  readonly apps: ReadonlyMap<string, App>;
  readonly env: Env;
}

/**
 * Timeout of each wait within a request. The timeout is short, because the masters repeat a request anyway, and later
 * requests for the same shard queue behind this one.
 */
const STEP = { timeoutMs: 3_000 };
const POLL_MS = 5;
const POLL_MS_MAX = 100;

/**
 * Carries out a request that changes a shard's phase in a split: "freeze" pauses its calls, "thaw" lets it serve again,
 * and "retire" replaces it with the new shards.
 */
export async function runSplitPhaseRequest(
  on: SplitRequestContext,
  shardId: ShardId,
  action: Of<"freeze" | "thaw" | "retire">,
) {
  const { splitId } = action;
  if (action.kind === "thaw") return await step(on, shardId, { kind: "thaw", splitId, children: [] });
  const { splits } = on.host.objects ?? {};
  if (action.kind === "freeze") {
    splits?.checkPrepared(shardId);
    await untilNoBacklog(on, shardId);
  }
  // Freeze before a "retire" too, although the shard was frozen earlier in the split. The shard may have been recovered
  // from a lost quorum after the masters published the split, and may have lost its freeze command in that recovery.
  await step(on, shardId, { kind: "freeze", splitId, children: [] });
  await untilPast(on, shardId, splitId, ["preparing", "draining"]);
  await (action.kind === "retire" ? step(on, shardId, action) : splits?.completeChildren(shardId));
}

/** Objects have their own entries for the steps. The replica layer carries them out for all other state machines. */
async function step(
  { host }: SplitRequestContext,
  shardId: ShardId,
  { kind, splitId, children }: SplitStep,
): Promise<void> {
  const split = host.splitOf(shardId);
  if (split === undefined)
    throw new OpError("DL_ERR_SHARD_NOT_READY", `no replica of shard ${shardId} can be split here`);
  if (split.machine !== undefined) await host.stepSplit(shardId, { kind, splitId, children }, STEP);
  else
    await host.objects?.call(
      encodeShardOperationCall(shardId, kind, kind === "retire" ? { splitId, children } : { splitId }),
      STEP,
    );
}

/**
 * Stores and starts the local replicas of a split's new shards (its children). A child that is already stored is only
 * started, so an interrupted request can be completed by repeating it.
 */
export async function createSplitChildReplicas(on: SplitRequestContext, action: Of<"createChildren">): Promise<void> {
  const { host } = on;
  if (action.children.some(({ shardId, replicaId }) => !host.hasNodeInfo(shardId, replicaId))) {
    await host.objects?.splits?.prepare(action.parentShardId, action.splitId);
    await untilPast(on, action.parentShardId, action.splitId, ["draining"]);
    await host.storeChildren(action);
  }
  await Promise.all(action.children.map((child) => start(on, child)));
}

async function start(on: SplitRequestContext, { shardId, replicaId, leadsFirst }: NewChild): Promise<void> {
  const { host, apps } = on;
  if (host.machineOf(shardId) === undefined) await host.restartReplica(shardId, replicaId, apps);
  if (!leadsFirst) return;
  // Campaign repeatedly until there is a leader. The other members start at about the same time, and may not be running
  // yet. That is harmless, because a failed pre-vote changes nothing.
  await until(on, () => {
    if (host.getLeaderId(shardId) !== undefined) return true;
    host.campaign(shardId);
    return false;
  });
}

/**
 * Waits until the shard has no backlog of outgoing messages that would delay its split. This happens before the freeze,
 * while the shard still serves calls. A frozen shard that cannot empty its outbox would stay paused until the masters
 * abort the split.
 */
async function untilNoBacklog(on: SplitRequestContext, shardId: ShardId): Promise<void> {
  const backlog = () => on.host.objects?.splits?.backlogOf(shardId);
  const isOpen = (): boolean => ["open", "preparing"].includes(on.host.splitOf(shardId)?.phase ?? "");
  if (await until(on, () => !isOpen() || backlog() === undefined)) return;
  throw new OpError("DL_ERR_SHARD_NOT_READY", `shard ${shardId} is not frozen, because ${backlog()}`);
}

/** Waits until the local replica knows the split, and is in none of these phases. Also returns if the split has ended. */
async function untilPast(
  on: SplitRequestContext,
  shardId: ShardId,
  splitId: number,
  phases: readonly SplitPhase[],
): Promise<void> {
  const isReached = await until(on, () => {
    const split = on.host.splitOf(shardId);
    return (
      split !== undefined && (split.splitId > splitId || (split.splitId === splitId && !phases.includes(split.phase)))
    );
  });
  if (!isReached) throw new OpError("DL_ERR_SHARD_NOT_READY", `shard ${shardId} is not sealed yet`);
}

async function until({ env }: SplitRequestContext, isReached: () => boolean): Promise<boolean> {
  const endMs = env.now() + STEP.timeoutMs;
  for (let tries = 0; !isReached(); tries++) {
    if (env.now() >= endMs) return false;
    await pause(env.timers, backoffMs(POLL_MS, POLL_MS_MAX, tries));
  }
  return true;
}
