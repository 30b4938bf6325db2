/** A shard's side of the change feed: turning its log on and off, answering pages, and waking idle readers. */
import { OpError } from "../../../shared/errors.js";
import { invalid } from "../../../shared/input/arguments.js";
import { LIMITS } from "../../../shared/limits.js";
import type { ChangesPage, ChangesRequest } from "../../../shared/objects/changes.js";
import type { EncodedChange } from "../../../shared/objects/operations.js";
import type { ObjectWatchOptions } from "../../../shared/objects/port.js";
import { levelNeeded, shardSupports } from "../../../shared/types/features.js";
import type { CallOptions } from "../../api/call-options.js";
import type { Application } from "../run/application.js";
import { checkStillRuns, mayRun } from "../run/gate.js";
import { commit, demandLevel, type ReplicaPort, shardTime } from "../run/replica-port.js";
import { changeLogEntry } from "../state/change-log.js";
import type { ShardMachine } from "../state/machine.js";
import { FEED_PAGE, FeedPage } from "./feed-page.js";
import { checkPosition, decodePosition, encodePosition } from "./feed-position.js";

interface Request {
  readonly replica: ReplicaPort;
  readonly application: Pick<Application, "random">;
  readonly options: CallOptions;
}

/** `true` keeps the bound of a log that is on. Resolves to the bound that the shard has now, which is 0 without a log. */
export async function setChangeLog(wanted: number | true, { replica, application, options }: Request): Promise<number> {
  const present = replica.machine.changeLog?.bytesMax ?? 0;
  const bytesMax = wanted === true ? present || LIMITS.changeLogBytes : wanted;
  if (bytesMax === present) return present;
  if (!shardSupports(Math.max(replica.level(), replica.machine.level), "changeLog")) {
    throw new OpError("DL_ERR_VERSION", levelNeeded("the change log", "changeLog"));
  }
  await demandLevel(replica, options);
  await commit(replica, changeLogEntry(bytesMax, shardTime(replica), application.random.uuid()), options.timeoutMs);
  return bytesMax;
}

export async function readChanges(request: ChangesRequest, { replica }: Request): Promise<ChangesPage<EncodedChange>> {
  const { machine, shardId } = replica;
  const source = { shardId, lineage: replica.lineage(), slots: request.lastSlot - request.firstSlot + 1 };
  if (request.position === undefined) {
    const log = logOf(replica);
    checkTypes(machine, request.types);
    const start = { offset: log.end, afterKey: undefined, listing: { type: "", key: "" } };
    return { changes: [], position: encodePosition(log, source, start), isAtEnd: false };
  }
  const from = decodePosition(request.position);
  const page = new FeedPage(machine, request);
  checkPosition(from, logOf(replica), source);
  await Promise.all(prefetch(replica, page, from.offset));
  // Only the listing yields to calls. A reader of the log that did so would fall out of it under load.
  if (from.listing !== undefined) await replica.nextStep?.();
  replica.checkReadable();
  checkStillRuns("shardOperation", machine);
  const log = logOf(replica);
  checkPosition(from, log, source);
  const next = page.fill(log, from);
  const isAtEnd = next.offset === log.end && next.listing === undefined;
  return { changes: page.changes(), position: encodePosition(log, source, next), isAtEnd };
}

/**
 * Yields the byte 0 while the reader at this position has nothing to ask for, and then 1. It needs no role: whoever lacks
 * the checksum of the log always gets 1.
 */
export function watchChanges(replica: ReplicaPort, position: Uint8Array, options: ObjectWatchOptions) {
  const { shardId, offset, checksum } = decodePosition(position);
  return replica.watch((machine) => {
    const log = shardId === replica.shardId && mayRun("shardOperation", machine) ? machine.changeLog : undefined;
    return Uint8Array.of(Number(log?.end !== offset || log.checksum !== checksum));
  }, options);
}

function logOf({ machine, shardId }: ReplicaPort): NonNullable<ShardMachine["changeLog"]> {
  if (machine.changeLog !== undefined) return machine.changeLog;
  const ways = "turn it on with changeLog: true of open, or with drumline keyspace change NAME --change-log";
  throw new OpError("DL_ERR_NO_CHANGE_LOG", `shard ${shardId} has none: ${ways}`);
}

/** A misspelt name would give a feed that stays empty. */
function checkTypes(machine: ShardMachine, types: readonly string[] = []): void {
  const unknown = types.find((type) => machine.highestVersion(type) === 0 && !machine.written.has(type));
  if (unknown === undefined) return;
  throw invalid(
    `types of changes has ${JSON.stringify(unknown)}, expected ${[...machine.definitions.keys()].join(" or ")}`,
  );
}

/** The objects of a reader that is far behind are cold, and a read that waits for the disk would stall the host. */
function prefetch(replica: ReplicaPort, page: FeedPage, offset: number): Promise<void>[] {
  const { objects } = replica.machine.data.tables;
  const reads: Promise<void>[] = [];
  let wanted = 0;
  for (const item of logOf(replica).itemsFrom(offset)) {
    if (wanted === FEED_PAGE.objects || item.end - offset > FEED_PAGE.logBytes) break;
    if (!page.wants(item)) continue;
    wanted += 1;
    const read = objects.prefetch(item.type, item.key);
    if (read !== undefined) reads.push(read);
  }
  return reads;
}
