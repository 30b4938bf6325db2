/** An operator's view of objects: one object as it is stored, and the calls, tasks and effects that have failed. */

import { sumOf } from "../../collections/sum.js";
import { errorText } from "../../errors.js";
import {
  type EncodedFailure,
  encodeShardOperationCall,
  type FailureReport,
  type ObjectFailure,
  type ObjectInspection,
  type TaskSelection,
} from "../../objects/operations.js";
import type { ObjectAnswer, ObjectCall } from "../../objects/port.js";
import { decodeValue } from "../../objects/value.js";
import type { ShardId } from "../../types/ids.js";
import type { ShardRegistry } from "../index.js";
import { askEachShard, NEVER_SPLIT_SUCCESSOR_FINDER, type SplitSuccessorFinder } from "./successors.js";
import { decodeTimerFields } from "./timer-transfer.js";
import type { CallShardOperation } from "./transfer.js";

interface Caller {
  callObject(call: ObjectCall, limit: { readonly timeoutMs: number }): Promise<ObjectAnswer>;
}

/** The parts of an object client with which admin methods call shards and individual hosts. */
export interface ClientConnections {
  readonly registry: Pick<ShardRegistry, "addressesOf">;
  readonly shards: Caller & { host(address: string): Caller };
  readonly timeoutMs: number;
}

/** Reads one object of a shard. */
export async function inspectObject(
  operate: CallShardOperation,
  shardId: ShardId,
  object: { readonly type: string; readonly key: string },
): Promise<ObjectInspection> {
  const inspection = await operate(shardId, "inspect", object);
  const { state, waiting, failing, timers, effects, givenUp, ...rest } = inspection;
  return {
    ...object,
    exists: state !== undefined,
    ...rest,
    ...(state !== undefined && { state: decodeValue(state) }),
    ...decodeTimerFields(timers),
    ...(effects && { effects: effects.map((effect) => ({ ...effect, args: argumentsOf(effect.args) })) }),
    waiting: waiting.map(({ name, args }) => ({ name, args: argumentsOf(args) })),
    failing: failing.map(decoded),
    ...(givenUp && { givenUp: givenUp.map(decoded) }),
  };
}

/**
 * Collects the failing tasks of the shards, and the recent failures that their hosts remember. A shard or host that
 * does not answer is named in the report. Rejects only if no shard answers.
 */
export async function collectFailureReport(
  links: ClientConnections & { readonly successors?: SplitSuccessorFinder },
  operate: CallShardOperation,
  shardIds: readonly ShardId[],
  selection: TaskSelection,
): Promise<FailureReport> {
  const addresses = [...new Set(shardIds.flatMap((shardId) => links.registry.addressesOf(shardId)))];
  const pagesOf = (shardId: ShardId) =>
    askEachShard(links.successors ?? NEVER_SPLIT_SUCCESSOR_FINDER, [shardId], (asked) =>
      operate(asked, "failing", selection),
    );
  const [pages, lists] = await Promise.all([
    Promise.allSettled(shardIds.map(pagesOf)),
    Promise.allSettled(addresses.map((address) => recentOf(links, address, shardIds))),
  ]);
  const [first] = pages;
  if (first?.status === "rejected" && pages.every(({ status }) => status === "rejected")) throw first.reason;
  const recent = valuesOf(lists)
    .flat()
    .filter((failure) => isSelected(failure, selection));
  const answered = valuesOf(pages).flat();
  const failing = answered.flatMap((page) => page.failing);
  const givenUp = answered.flatMap((page) => page.givenUp ?? []);
  const givenUpCount = sumOf(answered, (page) => page.givenUpCount ?? 0);
  const givenUpOverflow = sumOf(answered, (page) => page.givenUpOverflow ?? 0);
  const byTime = (a: ObjectFailure, b: ObjectFailure): number => (a.timeMs ?? 0) - (b.timeMs ?? 0);
  return {
    failing: failing.map(decoded).sort(byTime),
    failingCount: sumOf(answered, ({ count }) => count),
    ...(givenUpCount > 0 && { givenUp: givenUp.map(decoded).sort(byTime), givenUpCount }),
    ...(givenUpOverflow > 0 && { givenUpOverflow }),
    calls: recent.map(decoded).sort(byTime),
    unanswered: [
      ...reasonsOf(pages, (at) => `shard ${shardIds[at]}`),
      ...reasonsOf(lists, (at) => `host ${addresses[at]}`),
    ],
  };
}

async function recentOf(
  { shards, timeoutMs }: ClientConnections,
  address: string,
  shardIds: readonly ShardId[],
): Promise<readonly EncodedFailure[]> {
  const call = encodeShardOperationCall(shardIds[0] ?? 0, "failedCalls", { shardIds });
  return decodeValue((await shards.host(address).callObject(call, { timeoutMs })).value) as EncodedFailure[];
}

function isSelected(run: Pick<ObjectFailure, "type" | "key" | "name">, { type, key, name }: TaskSelection): boolean {
  const isNamed = (name ?? run.name) === run.name || `${name}.run` === run.name;
  return (type ?? run.type) === run.type && (key ?? run.key) === run.key && isNamed;
}

function decoded({ args, caller, ...rest }: EncodedFailure): ObjectFailure {
  return { ...rest, ...(caller !== undefined && { caller }), ...(args !== undefined && { args: argumentsOf(args) }) };
}

/** Decodes the arguments of a call. Invalid arguments, which may be why the call failed, are returned as raw bytes. */
function argumentsOf(bytes: Uint8Array): readonly unknown[] {
  try {
    const args = decodeValue(bytes);
    return Array.isArray(args) ? args : [bytes];
  } catch {
    return [bytes];
  }
}

function valuesOf<T>(results: readonly PromiseSettledResult<T>[]): T[] {
  return results.flatMap((result) => (result.status === "fulfilled" ? [result.value] : []));
}

function reasonsOf(results: readonly PromiseSettledResult<unknown>[], nameOf: (at: number) => string): string[] {
  return results.flatMap((result, at) =>
    result.status === "rejected" ? `${nameOf(at)}: ${errorText(result.reason)}` : [],
  );
}
