/** `find` and `follow` over HTTP. Their options are the one argument of the request. */

import { type DataRoute, finders, follower } from "../../../shared/client/objects/data-calls.js";
import { invalid } from "../../../shared/codec/arguments.js";
import { OpError } from "../../../shared/errors.js";
import { LIMITS } from "../../../shared/limits.js";
import { countOf } from "../../../shared/objects/collection.js";
import { findIn } from "../../../shared/objects/find.js";
import { followIn, type Position, positionOf } from "../../../shared/objects/follow.js";
import { valueToJson } from "../../../shared/objects/json.js";
import type { ObjectCall } from "../../../shared/objects/port.js";
import { decodeValue } from "../../../shared/objects/value.js";
import type { ShardId } from "../../../shared/types/ids.js";

/** One answer to `find` may be as long as the JSON of the largest answer of a query. */
const FOUND_CHARS_MAX = 8 * LIMITS.objectQueryBytesMax;

export interface ServerEvent {
  /** Its id. */
  readonly index: number | string;
  readonly json: string;
}

function optionsIn({ args }: ObjectCall): unknown {
  const [options = {}, ...more] = decodeValue(args) as unknown[];
  if (more.length > 0) throw invalid('there is more than one argument, expected the options: [{"limit": 50}]');
  return options;
}

/** Resolves to the list of hits. */
export async function findJson(route: DataRoute, shardIds: readonly ShardId[], call: ObjectCall): Promise<string> {
  const options = optionsIn(call);
  countOf(Object(options).limit, "limit of find", LIMITS.objectListMax);
  const hits: string[] = [];
  let chars = 0;
  for await (const hit of findIn(finders(route, shardIds), { type: call.type, index: call.name }, options)) {
    const json = valueToJson("answer" in hit ? { ...hit, answer: hit.answer ?? null } : hit);
    chars += json.length;
    if (chars > FOUND_CHARS_MAX) {
      throw new OpError("DL_ERR_PAYLOAD_TOO_BIG", `the hits have over ${FOUND_CHARS_MAX} characters: lower the limit`);
    }
    hits.push(json);
  }
  return `[${hits.join(",")}]`;
}

export interface Reader {
  /** The header Last-Event-ID, with which an EventSource connects again. It takes the place of `after`. */
  readonly lastId: string | undefined;
  readonly onTail: () => void;
  readonly signal: AbortSignal;
}

export async function* followEvents(route: DataRoute, call: ObjectCall, reader: Reader): AsyncGenerator<ServerEvent> {
  const { lastId, onTail, signal } = reader;
  const asked = positionOf(optionsIn(call));
  const position = lastId ? positionAt(lastId) : asked;
  const followed = { type: call.type, key: call.key, collection: call.name };
  const rows = followIn(
    follower(route, async () => call.shardId),
    followed,
    position,
    { onTail },
  );
  const leave = (): void => void rows.return();
  signal.addEventListener("abort", leave, { once: true });
  if (signal.aborted) leave();
  for await (const row of rows) yield { index: `${position.born}-${row.key}`, json: valueToJson(row) };
}

function positionAt(id: string): Position {
  const [, born, after] = /^(\d{1,16})-(\d{1,16})$/.exec(id) ?? [];
  if (born === undefined) throw invalid("Last-Event-ID is not the id of an event of follow");
  return { born: Number(born), after: Number(after) };
}
