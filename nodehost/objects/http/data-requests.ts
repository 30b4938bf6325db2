/** `find` and `follow` over HTTP. The request has a single argument, which holds the options. */

import {
  createFindPageReaders,
  createFollowTransport,
  type KeyspaceCallRoute,
} from "../../../shared/client/objects/data-calls.js";
import { createIndexRetrySchedule } from "../../../shared/client/objects/find-wait.js";
import type { SplitSuccessorFinder } from "../../../shared/client/objects/successors.js";
import { OpError } from "../../../shared/errors.js";
import { invalidArgument } from "../../../shared/input/arguments.js";
import { LIMITS } from "../../../shared/limits.js";
import { checkWholeNumber } from "../../../shared/objects/collection.js";
import { formatFollowCursor, parseFollowCursor } from "../../../shared/objects/cursor.js";
import { findAcrossShards } from "../../../shared/objects/find.js";
import {
  type FollowPositionWithSignal,
  fetchFollowPage,
  followCollection,
  parseFollowOptions,
} from "../../../shared/objects/follow.js";
import { answerToJson } from "../../../shared/objects/json.js";
import type { ObjectCall } from "../../../shared/objects/port.js";
import { decodeValue } from "../../../shared/objects/value.js";
import type { ShardId } from "../../../shared/types/ids.js";

/**
 * The maximum length of the JSON answer to `find`. It matches the longest JSON that a query can return: the factor
 * allows for JSON needing several characters per encoded byte.
 */
const FOUND_CHARS_MAX = 8 * LIMITS.objectQueryBytesMax;

/** The id of the event that ends a stream with `untilRemoved`. */
const REMOVED = "removed";

/** One server-sent event of an HTTP event stream. */
export interface ServerSentEvent {
  /** The event's type. Default: "message". */
  readonly name?: string;
  /** The id of the event. */
  readonly index: number | string;
  /** The event's data. Without it, the event only sets the id with which an EventSource reconnects. */
  readonly json?: string;
}

function optionsIn({ args }: ObjectCall): unknown {
  const [options = {}, ...more] = decodeValue(args) as unknown[];
  if (more.length > 0) throw invalidArgument('there is more than one argument, expected the options: [{"limit": 50}]');
  return options;
}

interface FoundShards {
  readonly shardIds: readonly ShardId[];
  readonly successors: SplitSuccessorFinder;
  readonly timeoutMs: number;
}

/** Runs `find` across the shards of a keyspace, and resolves to the hits as a JSON array. */
export async function runFindAsJson(
  route: KeyspaceCallRoute,
  { shardIds, successors, timeoutMs }: FoundShards,
  call: ObjectCall,
): Promise<string> {
  const options = optionsIn(call);
  checkWholeNumber(Object(options).limit, "limit of find", LIMITS.objectListMax);
  const hits: string[] = [];
  let chars = 0;
  const target = { type: call.type, index: call.name, rounds: createIndexRetrySchedule(timeoutMs) };
  for await (const hit of findAcrossShards(createFindPageReaders(route, shardIds, successors), target, options)) {
    const json = answerToJson("answer" in hit ? { ...hit, answer: hit.answer ?? null } : hit);
    chars += json.length;
    if (chars > FOUND_CHARS_MAX) {
      throw new OpError("DL_ERR_PAYLOAD_TOO_BIG", `the hits have over ${FOUND_CHARS_MAX} characters: lower the limit`);
    }
    hits.push(json);
  }
  return `[${hits.join(",")}]`;
}

/** The HTTP client that follows a collection, as `streamFollowedRowsAsEvents` sees it. */
export interface FollowStreamClient {
  /** The header Last-Event-ID, which an EventSource sends when it reconnects. It overrides `after` and `last`. */
  readonly lastId: string | undefined;
  readonly onTail: () => void;
  /** The shard of the object, which changes with a split. */
  readonly shardId: () => ShardId;
  /** True once `onTail` has been called. */
  readonly isAccepted: () => boolean;
  readonly signal: AbortSignal;
}

/**
 * Yields the rows of a followed collection as server-sent events. It calls `reader.onTail` once a host has accepted the
 * request. If the reader has set `untilRemoved` and the object is already gone, it yields nothing and does not call
 * `onTail`.
 */
export async function* streamFollowedRowsAsEvents(
  route: KeyspaceCallRoute,
  call: ObjectCall,
  reader: FollowStreamClient,
): AsyncGenerator<ServerSentEvent> {
  const { lastId, onTail, signal } = reader;
  const asked = parseFollowOptions(optionsIn(call));
  if (lastId === REMOVED && asked.untilRemoved === true) return;
  const position: FollowPositionWithSignal = {
    ...(lastId ? positionAt(lastId) : asked),
    untilRemoved: asked.untilRemoved,
    signal,
  };
  const followed = { type: call.type, key: call.key, collection: call.name };
  const transport = createFollowTransport(route, async () => reader.shardId());
  if (position.last !== undefined) {
    // `last` counts back from the current end of the collection, so send the resulting position first, as an event id.
    // A reader that reconnects before the first row would otherwise count back from a newer end, and miss rows.
    await fetchFollowPage(transport, followed, position, signal);
    yield { index: formatFollowCursor(position.born, position.after) };
  }
  let isRemoved = false;
  const onRemoved = (): void => {
    isRemoved = true;
  };
  for await (const row of followCollection(transport, followed, position, { onTail, onRemoved })) {
    yield { index: formatFollowCursor(position.born, row.key), json: answerToJson({ key: row.key, value: row.value }) };
  }
  if (isRemoved && reader.isAccepted()) yield { name: REMOVED, index: REMOVED, json: "{}" };
}

function positionAt(id: string): FollowPositionWithSignal {
  const position = parseFollowCursor(id);
  if (position === undefined) throw invalidArgument("Last-Event-ID is not the id of an event of follow");
  return position;
}
