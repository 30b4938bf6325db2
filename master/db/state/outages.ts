/**
 * The outages in the event log. One event lists the outages of many shards, each with its own times.
 * So the failure of a machine costs a few events, and the log can still tell when each shard was unavailable.
 */
import { LIST_ITEMS_MAX } from "../../../shared/codec/record.js";

/** The event for outages that still last when they are recorded. */
export const OUTAGE_BEGUN_EVENT = "shard.unavailable";
/** The event for outages that have ended. */
export const OUTAGE_ENDED_EVENT = "shard.outage";
/** The most shards, and the most hosts, that one event lists. */
export const OUTAGES_PER_EVENT_MAX = LIST_ITEMS_MAX;
