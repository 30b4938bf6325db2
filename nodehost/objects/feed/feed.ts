/** A shard's side of the change feed: turning its log on and off, answering pages, and waking idle readers. */

import { OpError } from "../../../shared/errors.js";
import { invalidArgument } from "../../../shared/input/arguments.js";
import { LIMITS } from "../../../shared/limits.js";
import type { ChangesPage, ChangesRequest } from "../../../shared/objects/changes.js";
import {
  BacklogDeduplicator,
  type BacklogItem,
  type BacklogPart,
  type FeedBacklogAnswerFields,
} from "../../../shared/objects/feed-backlog.js";
import type { EncodedChange } from "../../../shared/objects/operations.js";
import type { ObjectWatchOptions } from "../../../shared/objects/port.js";
import type { CallOptions } from "../../api/options/call-options.js";
import { canRunInShardState, checkCanStillRunInShardState } from "../admission/gate.js";
import type { FeedComparer } from "../background-jobs/feed-comparer.js";
import type { AppInvoker } from "../commands/app-invoker.js";
import type { MadeUpStore } from "../commands/made-up-store.js";
import { commitEntry, type ReplicaPort, shardTime } from "../ports/replica-port.js";
import type { RunnerElection } from "../releases/runner-election.js";
import type { BaseObjectMachine } from "../state/machine.js";
import { encodeChangeLogSizeEntry } from "../state/stores/change-log.js";
import { encodeFingerprintsEntry } from "../state/stores/feed-fingerprints.js";
import { compareFeedFormats, feedFormatOf } from "./feed-formats.js";
import { FEED_PAGE_LIMITS, FeedPageBuilder, isRawFeed } from "./feed-page-builder.js";
import {
  checkFeedPosition,
  decodeFeedPosition,
  encodeFeedPosition,
  type FeedFormat,
  type FeedPosition,
  type FeedProgress,
} from "./feed-position.js";

type ChangeLog = NonNullable<BaseObjectMachine["changeLog"]>;
type ObjectName = Pick<BacklogItem, "type" | "key">;

const LISTING_START = { type: "", key: "" };
const MIGRATED_BY_RUNNER = "only the replica that runs the commands delivers migrated objects";

interface Request {
  readonly replica: ReplicaPort;
  readonly application: Pick<AppInvoker, "random" | "feedStateOf" | "migratedRow" | "unstored">;
  readonly madeUp: MadeUpStore;
  readonly feedComparer: FeedComparer;
  readonly election: Pick<RunnerElection, "isRunner">;
  readonly options: CallOptions;
}

/**
 * Sets the maximum size of the change log. If `wanted` is `true` and the log is on, the current size is kept. Resolves
 * to the new size, which is 0 if the log is off.
 */
export async function setChangeLogSize(
  wanted: number | true,
  { replica, application, options }: Request,
): Promise<number> {
  const present = replica.machine.changeLog?.bytesMax ?? 0;
  const bytesMax = wanted === true ? present || LIMITS.changeLogBytes : wanted;
  if (bytesMax === present) return present;
  await commitEntry(
    replica,
    encodeChangeLogSizeEntry(bytesMax, shardTime(replica), application.random.uuid()),
    options.timeoutMs,
  );
  return bytesMax;
}

/** Answers a request for one page of the shard's change feed. */
export function readChangeFeedPage(request: ChangesRequest, parts: Request): Promise<ChangesPage<EncodedChange>> {
  return parts.madeUp.reading(() => readPage(request, parts), parts.options);
}

async function readPage(request: ChangesRequest, parts: Request): Promise<ChangesPage<EncodedChange>> {
  const { replica, application, election } = parts;
  const { machine, shardId } = replica;
  const source = { shardId, lineage: replica.lineage(), slots: request.lastSlot - request.firstSlot + 1 };
  const compare = (progress: FeedProgress) =>
    isRawFeed(request) ? { formats: undefined, changed: [] } : compareFeedFormats(machine, progress, request.types);
  if (request.position === undefined) {
    const log = logOf(replica);
    checkTypes(machine, request.types);
    const start = { offset: log.end, afterKey: undefined, listing: LISTING_START };
    const position = encodeFeedPosition(log, source, { ...start, formats: compare(start).formats });
    return { changes: [], position, isAtEnd: false };
  }
  const from = decodeFeedPosition(request.position);
  const page = new FeedPageBuilder(machine, request, { application, election });
  const { scanFrom, backlog } = request;
  const inLog = positionInLog(from, scanFrom ?? backlog?.end);
  checkFeedPosition(inLog, logOf(replica), source);
  if (scanFrom !== undefined) {
    const log = logOf(replica);
    // The position has not advanced, but encode it again, so that it gets the change log's current checksum. That
    // checksum covers the scanned items. If the shard is then restored to a history without these items, the next
    // request detects the mismatch.
    return {
      changes: [],
      position: encodeFeedPosition(log, source, from),
      isAtEnd: false,
      scanned: scan(log, page, inLog),
    };
  }
  await Promise.all(prefetch(replica, backlog?.items ?? wantedItems(logOf(replica), page, from.offset)));
  // Let other calls run first, but only during the initial listing of all objects. A reader that only follows the
  // change log must not wait: it would fall behind under load, and the log would drop items that it still needs.
  if (from.listing !== undefined) await replica.nextStep?.();
  replica.checkReadable();
  const isCompared = !hasFingerprints(machine, request) || (await advanceComparison(request, parts));
  checkCanStillRunInShardState("shardOperation", machine);
  const log = logOf(replica);
  checkFeedPosition(inLog, log, source);
  const { formats, changed } = compare(from);
  if (changed.length > 0) {
    // Only the runner changes a reader's format. Otherwise the replicas of a rolling release would restart the listing
    // in turn. The listing waits for the comparison, which could otherwise restart it.
    checkIsRunner(election, `the reader has ${changed.join(", ")} from other code than this host's`);
    const position = encodeFeedPosition(log, source, isCompared ? { ...from, listing: LISTING_START, formats } : from);
    return { changes: [], position, isAtEnd: false };
  }
  const answer = application.unstored.guard((): ChangesPage<EncodedChange> => {
    const delivered = backlog && page.addBacklog(backlog);
    if (backlog !== undefined && delivered !== undefined) {
      const position = encodeFeedPosition(log, source, { ...from, formats, ...oldestUndelivered(backlog, delivered) });
      return { changes: page.changes(), position, isAtEnd: false, delivered };
    }
    const next = { ...page.fill(log, { ...inLog, formats }), formats };
    const isAtEnd = isCompared && next.offset === log.end && next.listing === undefined;
    const unread = next.offset < log.end && { unread: { from: next.offset, to: log.end } };
    return { changes: page.changes(), position: encodeFeedPosition(log, source, next), isAtEnd, ...unread };
  });
  for (const [type, fingerprints] of page.fingerprints) {
    checkIsRunner(election, MIGRATED_BY_RUNNER);
    await commitEntry(replica, encodeFingerprintsEntry(type, fingerprints), parts.options.timeoutMs);
    replica.checkReadable();
  }
  return page.fingerprints.size > 0 && hasOtherFormat(machine, formats) ? { ...answer, isAtEnd: false } : answer;
}

/** True if readers have got migrated values of the wanted types. Only the runner knows whether those are still right. */
function hasFingerprints({ definitions, data }: BaseObjectMachine, request: ChangesRequest): boolean {
  const types = isRawFeed(request) ? [] : (request.types ?? [...definitions.keys()]);
  return types.some((type) => data.fingerprints.list(type, "", 1).length > 0);
}

function advanceComparison({ types }: ChangesRequest, { election, feedComparer }: Request): Promise<boolean> {
  checkIsRunner(election, MIGRATED_BY_RUNNER);
  return feedComparer.advance(types);
}

/** The client asks the other replicas after this error. */
function checkIsRunner(election: Request["election"], reason: string): void {
  if (!election.isRunner) throw new OpError("DL_ERR_SHARD_NOT_READY", reason);
}

function hasOtherFormat(machine: BaseObjectMachine, formats: readonly FeedFormat[] = []): boolean {
  return formats.some((format) => format.checksum !== feedFormatOf(machine, format.type));
}

/**
 * Returns the position from which the change log must still be available. A reader that is far behind first scans the
 * log's items without their values (feed-backlog.ts), and `offset` is how far it has scanned. That reader already has
 * the items before `offset`, so it can continue even if the log has dropped them.
 */
function positionInLog(position: FeedPosition, offset = position.offset): FeedPosition {
  if (offset < position.offset || offset > position.seen)
    throw invalidArgument("the backlog does not belong to this position");
  return offset === position.offset ? position : { ...position, offset, afterKey: undefined };
}

function scan(
  log: ChangeLog,
  page: FeedPageBuilder,
  from: FeedProgress,
): NonNullable<FeedBacklogAnswerFields["scanned"]> {
  const latest = new BacklogDeduplicator();
  let { offset, afterKey } = from;
  for (const { end, kind, type, key, name, keys } of log.itemsFrom(offset)) {
    const item = { offset, kind, type, key, name, keys };
    if (page.wants(item)) latest.add(afterKey === undefined ? item : { ...item, afterKey });
    [offset, afterKey] = [end, undefined];
    if (offset - from.offset >= FEED_PAGE_LIMITS.logBytes || latest.size >= FEED_PAGE_LIMITS.keys) break;
  }
  return { items: latest.inLogOrder(), end: offset };
}

/**
 * A reader scans items ahead (feed-backlog.ts) before their values are delivered. Returns the position of the oldest
 * scanned item whose values have not been delivered yet. If the reader loses its list of scanned items, it must
 * continue from that position.
 */
function oldestUndelivered(
  { items, restOffset, end }: BacklogPart,
  delivered: NonNullable<FeedBacklogAnswerFields["delivered"]>,
): Omit<FeedProgress, "listing"> {
  let oldest: Omit<FeedProgress, "listing"> = { offset: Math.min(restOffset, end), afterKey: undefined };
  for (const [at, { offset, afterKey }] of items.slice(delivered.count).entries()) {
    if (offset < oldest.offset) oldest = { offset, afterKey: at === 0 ? delivered.afterKey : afterKey };
  }
  return oldest;
}

/**
 * Tells an idle reader when to ask for the next page: yields the byte 0 while the change log has no changes after
 * `position`, and then the byte 1. It also yields 1 if this replica's code has another format than the position.
 *
 * The caller needs no access role, because the watch reveals nothing to an outsider. It yields 0 only if `position`
 * contains the log's current checksum, so a caller that does not know that checksum always gets 1.
 */
export function watchChangeLogEnd(replica: ReplicaPort, position: Uint8Array, options: ObjectWatchOptions) {
  const { shardId, offset, checksum, formats } = decodeFeedPosition(position);
  // The change feed serves archives, which must continue under every limit.
  return replica.watch(
    (machine) => {
      const log =
        shardId === replica.shardId && canRunInShardState("shardOperation", machine) ? machine.changeLog : undefined;
      const hasChanged = hasOtherFormat(machine, formats);
      return Uint8Array.of(Number(log?.end !== offset || log.checksum !== checksum || hasChanged));
    },
    { ...options, isExempt: true },
  );
}

function logOf({ machine, shardId }: ReplicaPort): ChangeLog {
  if (machine.changeLog !== undefined) return machine.changeLog;
  const ways = "turn it on with changeLog: true of open, or with drumline keyspace change NAME --change-log";
  throw new OpError("DL_ERR_NO_CHANGE_LOG", `shard ${shardId} has none: ${ways}`);
}

/** Rejects unknown types, because a misspelt name would give a feed that stays empty. */
function checkTypes(machine: BaseObjectMachine, types: readonly string[] = []): void {
  const unknown = types.find((type) => machine.highestVersion(type) === 0 && !machine.written.has(type));
  if (unknown === undefined) return;
  throw invalidArgument(
    `types of changes has ${JSON.stringify(unknown)}, expected ${[...machine.definitions.keys()].join(" or ")}`,
  );
}

function* wantedItems(log: ChangeLog, page: FeedPageBuilder, offset: number): Iterable<ObjectName> {
  for (const item of log.itemsFrom(offset)) {
    if (item.end - offset > FEED_PAGE_LIMITS.logBytes) return;
    if (page.wants(item)) yield item;
  }
}

/**
 * Prefetches the page's objects. If the reader is far behind, these objects are not cached, and a read that waits for
 * the disk would stall the host.
 */
function prefetch(replica: ReplicaPort, items: Iterable<ObjectName>): Promise<void>[] {
  const { objects } = replica.machine.data.tables;
  const reads: Promise<void>[] = [];
  let wanted = 0;
  for (const item of items) {
    if (wanted === FEED_PAGE_LIMITS.objects) break;
    wanted += 1;
    const read = objects.prefetch(item.type, item.key);
    if (read !== undefined) reads.push(read);
  }
  return reads;
}
