/**
 * R18: every request is answered exactly once, truthfully and by its deadline. "Completed" names the index where the
 * request was applied; a read completes only when its index is applied on this node; a request reported as dropped
 * never appears in the log; a timeout is not early. A replica that is stopped answers all open requests; one that
 * crashes answers none.
 */
import type { RequestResult, RequestState } from "../../../../nodehost/engine/requests/requests.js";
import type { Index, ReplicaId, RequestKey, TimeMs } from "../../../../shared/types/ids.js";
import { keyNumber } from "../machine.js";
import { DESK_TICK_MS, type Invariant, type SimNode, Violation, type World } from "../model.js";

/** Number of ended requests per node that are checked again, because an answer must not change. */
const REMEMBERED = 64;
/** Tolerance of the deadline check, because clock readings are rounded. */
const SLACK_MS = 2;

interface Asked {
  readonly request: RequestState;
  readonly first: RequestKey | undefined;
  /** Commit index when the request was made. */
  readonly floor: Index;
  result: RequestResult | undefined;
}

interface RequestDriver {
  readonly open: Set<Asked>;
  readonly ended: Asked[];
  /** The latest deadline of all requests. */
  lastMs: TimeMs;
  /** A lower bound of the deadlines of open requests. */
  earliestMs: TimeMs;
  /** The open request with the earliest deadline, once that has passed, and the world time when this was noticed. */
  overdue: Asked | undefined;
  overdueSince: number;
}

export function requestsAreAnswered(world: World): Invariant {
  const desks = new Map<ReplicaId, RequestDriver>();
  /** Keys of commands that were reported as not in any log. */
  const never = new Set<number>();
  const ended = (node: SimNode, desk: RequestDriver, asked: Asked, result: RequestResult): void => {
    asked.result = result;
    if (!desk.open.delete(asked)) return;
    desk.ended.push(asked);
    if (desk.ended.length > REMEMBERED) desk.ended.shift();
    mustBeTrue(world, node, asked, never);
  };
  return {
    id: "R18",
    text: "every request is answered once, truly, by its deadline",
    onStart(node) {
      desks.set(node.id, { open: new Set(), ended: [], lastMs: 0, earliestMs: 0, overdue: undefined, overdueSince: 0 });
    },
    onRequest(node, request, first) {
      const desk = desks.get(node.id);
      if (desk === undefined) throw new Violation("R18", `node ${node.id} takes a request before it runs`);
      const asked: Asked = { request, first, floor: world.ledger.commit, result: undefined };
      desk.open.add(asked);
      desk.lastMs = Math.max(desk.lastMs, request.deadlineMs);
      desk.earliestMs = Math.min(desk.earliestMs, request.deadlineMs);
      request.onSettled((result) => {
        try {
          ended(node, desk, asked, result);
        } catch (error) {
          world.fail(error);
        }
      });
    },
    afterInput(node) {
      const desk = desks.get(node.id);
      if (desk !== undefined && node.clock() >= desk.earliestMs) mustBeInTime(world, node, desk);
    },
    onApply(node, index, entry) {
      if (entry.keyNumber !== 0 && never.has(entry.keyNumber)) {
        throw new Violation("R18", `node ${node.id} applies ${index}, which was said to be in no log`);
      }
    },
    onDeadlines(node) {
      const desk = desks.get(node.id);
      if (desk !== undefined) mustAddUp(node, desk);
    },
    onDeskClosed(node) {
      const left = [...(desks.get(node.id)?.open ?? [])];
      if (left.length > 0) throw new Violation("R18", `stopped node ${node.id} leaves a ${left[0]?.request.kind} open`);
    },
  };
}

/**
 * Checks that no request is overdue. A node that was frozen may be late: postponed events run in any order, but before
 * newer ones.
 */
function mustBeInTime(world: World, node: SimNode, desk: RequestDriver): void {
  const now = node.clock();
  let earliest: Asked | undefined;
  for (const asked of desk.open) {
    if (asked.request.deadlineMs < (earliest?.request.deadlineMs ?? Number.POSITIVE_INFINITY)) earliest = asked;
  }
  desk.earliestMs = earliest?.request.deadlineMs ?? Number.POSITIVE_INFINITY;
  if (earliest === undefined || desk.earliestMs > now) return;
  if (desk.overdue !== earliest || node.frozenUntil > desk.overdueSince) {
    desk.overdue = earliest;
    desk.overdueSince = world.now;
  } else if (world.now > desk.overdueSince + DESK_TICK_MS + SLACK_MS) {
    const { kind, deadlineMs } = earliest.request;
    throw new Violation("R18", `node ${node.id} has not answered a ${kind} ${now - deadlineMs} ms after its deadline`);
  }
}

/** Checks that answers have not changed and that the request tables count correctly. */
function mustAddUp(node: SimNode, desk: RequestDriver): void {
  for (const { request, result } of desk.ended) {
    if (request.outcome !== result) throw new Violation("R18", `node ${node.id} answers a ${request.kind} twice`);
  }
  let reads = 0;
  let commands = 0;
  for (const { request } of desk.open) {
    if (request.kind === "readIndex") reads += 1;
    else if (request.kind !== "transfer") commands += request.count;
  }
  const { openReads, openProposals } = node.desk;
  const over = node.clock() >= desk.lastMs;
  if (openReads < reads || openProposals < commands || (over && (openReads > reads || openProposals > commands))) {
    const what = `${openReads} reads and ${openProposals} commands, open are ${reads} and ${commands}`;
    throw new Violation("R18", `node ${node.id} counts ${what}`);
  }
}

function mustBeTrue(world: World, node: SimNode, { request, first, floor, result }: Asked, never: Set<number>): void {
  const who = `node ${node.id} answers a ${request.kind} "${result?.code}"`;
  if (result === undefined) return;
  if (result.code === "timeout" && request.deadlineMs > node.clock()) throw new Violation("R18", `${who} too early`);
  if (first !== undefined && (result.code === "dropped" || result.code === "aborted")) {
    for (let i = 0; i < request.count; i++) {
      if (world.ledger.keyIndex.has(keyNumber(first) + i)) throw new Violation("R18", `${who}, it is in the log`);
      never.add(keyNumber(first) + i);
    }
  }
  if (result.code !== "completed") return;
  if (request.kind === "readIndex" && (result.index < floor || result.index > node.applier.applied)) {
    const { applied } = node.applier;
    throw new Violation("R18", `${who} at ${result.index}, committed before it ${floor}, applied ${applied}`);
  }
  if (first === undefined) return;
  for (let i = 0; i < request.count; i++) {
    const index = world.ledger.keyIndex.get(keyNumber(first) + i) ?? 0;
    const last = i === request.count - 1;
    if (index <= floor || index > node.applier.applied || (last && index !== result.index)) {
      throw new Violation("R18", `${who} at ${result.index}, command ${i} of ${request.count} is at ${index}`);
    }
  }
}
