/**
 * Changes the desired state of many shards. All changes are checked first, and none is made if one would be refused.
 * Each change carries the revision that the shard had when it was listed, so a concurrent change by somebody else is
 * never reverted. After an error, repeating the call makes the remaining changes.
 */
import { OpError } from "../../errors.js";
import { abridge } from "../../text/count.js";
import { MASTER_SERVICE, type Sent } from "../../wire/index.js";
import type { CallMastersFunction } from "./names.js";
import { type ManagedShard, shardFromWire } from "./views.js";

/** Selects shards. A shard must match all fields that are given. */
export interface ShardSelection {
  /** Name of the shard, where `*` stands for any text. */
  readonly named?: string | undefined;
  /** Name of the app. */
  readonly app?: string | undefined;
  /** A placement rule that the shard has. */
  readonly place?: string | undefined;
}

/** One shard's result, from a request that changes many shards. */
export interface ChangedShard {
  readonly shardId: number;
  readonly name: string;
  /** Description of what will happen. */
  readonly plan: readonly string[];
}

const CONCURRENCY = 8;

/**
 * Applies `request` to every selected shard. The fields `shardId` and `revision` of the request are ignored. Throws
 * DL_ERR_SHARD_NOT_FOUND if no shard matches.
 */
export async function updateSelectedShards(
  ask: CallMastersFunction,
  selection: ShardSelection,
  request: Sent.UpdateShardRequest,
): Promise<readonly ChangedShard[]> {
  if (selection.named === "") {
    throw new OpError(
      "DL_ERR_INVALID_ARGUMENT",
      'the pattern of names is empty, expected one such as "orders-*" or "*"',
    );
  }
  const shards = await selectedShards(ask, selection);
  if (shards.length === 0) throw new OpError("DL_ERR_SHARD_NOT_FOUND", `no shard matches ${JSON.stringify(selection)}`);
  const checked = await inTurns(shards, ({ shardId, name }) =>
    changeOne(ask, { ...request, shardId, dryRun: true }, name),
  );
  const against = checked.flatMap(({ shardId, against: why }) => (why === "" ? [] : [`shard ${shardId}: ${why}`]));
  if (request.dryRun === true) return checked;
  if (against.length > 0 && request.force !== true) {
    throw new OpError("DL_ERR_UNSAFE", `nothing was changed: ${abridge(against, 5).join("; ")}`);
  }
  return await inTurns(shards, ({ shardId, name, revision }) =>
    changeOne(ask, { ...request, shardId, revision }, name),
  );
}

async function selectedShards(
  ask: CallMastersFunction,
  { named, app, place }: ShardSelection,
): Promise<readonly ManagedShard[]> {
  const pattern = named === undefined ? undefined : patternOf(named);
  const found: ManagedShard[] = [];
  for (let afterShardId = 0; ;) {
    const page = await ask(MASTER_SERVICE.listShards, { afterShardId });
    for (const wire of page.shards) {
      const shard = shardFromWire(wire);
      const isNamed = pattern === undefined || pattern.test(shard.name);
      const isPlaced = place === undefined || shard.placement.includes(place);
      if (shard.state !== "tombstoned" && isNamed && isPlaced && (app ?? shard.app) === shard.app) found.push(shard);
    }
    if (page.nextShardId === 0) return found;
    afterShardId = page.nextShardId;
  }
}

function patternOf(text: string): RegExp {
  const parts = text.split("*").map((part) => RegExp.escape(part));
  return new RegExp(`^${parts.join(".*")}$`);
}

async function changeOne(ask: CallMastersFunction, request: Sent.UpdateShardRequest, name: string) {
  const { plan, against } = await ask(MASTER_SERVICE.updateShard, request);
  return { shardId: request.shardId ?? 0, name, plan, against };
}

async function inTurns<T, R>(items: readonly T[], work: (item: T) => Promise<R>): Promise<R[]> {
  const results: R[] = [];
  for (let at = 0; at < items.length; at += CONCURRENCY) {
    results.push(...(await Promise.all(items.slice(at, at + CONCURRENCY).map(work))));
  }
  return results;
}
