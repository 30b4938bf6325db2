/** Dashboard queries about events: pages of the log, and the few that the overview shows. */
import type { EventRecord } from "../../db/index.js";
import type { PlanView } from "../../plan/index.js";
import { buildEventListReply } from "../../views/event-views.js";

const PAGE = 300;
const NOTABLE_MAX = 20;
/** Of the overview's events, this many are reserved for warnings about hosts. */
const HOST_WARNINGS_MAX = 8;
/** Of the overview's events, at most this many are about operations that have succeeded. */
const SUCCESSES_MAX = 5;
/** The shards of outages that one answer lists. */
const OUTAGES_MAX = 500;

/** Returns the events below the sequence `before`, or the latest. `older` is `before` for the next page, or 0. */
export function getEventPage(view: PlanView, before: number) {
  const { events } = buildEventListReply(view, { after: 0, before, limit: PAGE, listedMax: OUTAGES_MAX });
  const oldest = events[0]?.sequence ?? 0;
  return { events, older: oldest > (view.db.events[0]?.sequence ?? 0) ? oldest : 0 };
}

/**
 * Returns the latest events. One failed host causes events for each of its shards, and these must not push out their
 * cause. So the latest warnings about hosts are always included, and only the last few routine events of operations.
 */
export function getNotableEvents({ db }: PlanView) {
  const isHostWarning = ({ kind, severity }: EventRecord): boolean => kind.startsWith("host.") && severity !== "info";
  const isRoutine = ({ kind, severity }: EventRecord): boolean => kind.startsWith("operation.") && severity === "info";
  const successes = db.events.filter(({ kind }) => kind === "operation.done").slice(-SUCCESSES_MAX);
  const chosen = new Set(db.events.filter(isHostWarning).slice(-HOST_WARNINGS_MAX));
  for (const event of db.events.toReversed())
    if (chosen.size < NOTABLE_MAX && (!isRoutine(event) || successes.includes(event))) chosen.add(event);
  const events = db.events.filter((event) => chosen.has(event));
  return buildEventListReply({ db: { ...db, events } }, { after: 0, limit: NOTABLE_MAX, listedMax: OUTAGES_MAX })
    .events;
}
