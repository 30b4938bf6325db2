/**
 * The outages in the event log, and their encoding. One event lists the outages of many shards, each with its own times.
 * So the failure of a machine costs a few events, and the log can still tell when each shard was unavailable.
 */
import type { ByteReader, ByteWriter } from "../../../shared/codec/bytes.js";
import { LIST_ITEMS_MAX, readEvent, readList, writeEvent, writeList } from "./records.js";
import type { EventOutages, EventRecord, ShardOutage } from "./types.js";

/** The event for outages that still last when they are recorded. */
export const OUTAGE_BEGUN_EVENT = "shard.unavailable";
/** The event for outages that have ended. */
export const OUTAGE_ENDED_EVENT = "shard.outage";
/** The most shards, and the most hosts, that one event lists. */
export const OUTAGES_PER_EVENT_MAX = LIST_ITEMS_MAX;

export function writeEventOutages(w: ByteWriter, { shards, hostIds }: EventOutages): void {
  writeList(w, shards, (to, { shardId, beganAtMs, endedAtMs, isUpperBound }) => {
    to.u64(shardId).u64(beganAtMs).u64(endedAtMs).u8(Number(isUpperBound));
  });
  writeList(w, hostIds, (to, hostId) => to.text(hostId));
}

export function readEventOutages(r: ByteReader): EventOutages {
  return { shards: readList(r, readShardOutage), hostIds: readList(r, (from) => from.text()) };
}

/** Encodes an event with its outages, for snapshots. */
export function writeOutageEvent(w: ByteWriter, event: EventRecord): void {
  writeEvent(w, event);
  writeEventOutages(w, event.outages ?? { shards: [], hostIds: [] });
}

export function readOutageEvent(r: ByteReader): EventRecord {
  return { ...readEvent(r), outages: readEventOutages(r) };
}

function readShardOutage(r: ByteReader): ShardOutage {
  return { shardId: r.u64(), beganAtMs: r.u64(), endedAtMs: r.u64(), isUpperBound: r.bool() };
}
