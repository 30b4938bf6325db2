/** Dashboard queries about hosts: the cells of the overview's host map, pages of the host table, and single hosts. */

import { sumOf } from "../../../shared/collections/sum.js";
import { OpError } from "../../../shared/errors.js";
import type { SteppedComputation } from "../../../shared/scheduling/sliced.js";
import { levelOfState, type StateLevel } from "../../../shared/text/state-levels.js";
import type { HostRecord } from "../../db/index.js";
import type { PlanView } from "../../plan/index.js";
import { wantedHostState, wantedHostStateText } from "../../views/host-wanted.js";
import { toHostMessages } from "../../views/views.js";
import { parseSearchParam, parseWholeNumberParam } from "./query-params.js";
import { shorten } from "./shorten.js";

const PAGE = 100;
/**
 * Number of hosts that are processed between two yields to the event loop. The batches are large so that there are few
 * of them, because `toHostMessages` iterates over all hosts once per batch.
 */
const HOSTS_AT_ONCE = 128;
const REASON_LENGTH_MAX = 200;

/** The levels, worst first. If not all hosts fit into an answer, the hosts in the worst states are shown. */
const LEVELS: readonly StateLevel[] = ["bad", "warn", "idle", "busy", "ok"];

/** The summary of one host, as the dashboard shows it in the host map and the host table. */
export interface DashboardHostSummary {
  readonly hostId: string;
  readonly zone: string;
  readonly machine: string;
  readonly state: string;
  /** "none", "maintenance", "draining" or "drained". */
  readonly wanted: string;
  readonly reason: string;
  /** The label that a shard's rule must name to get a replica on this host. Empty if the host takes every shard. */
  readonly reserved: string;
  /** The version that the host runs. Empty if this master has no report from the host. */
  readonly version: string;
  /** When the host was started, by the masters' wall clock, in milliseconds since 1970; 0 if unknown. */
  readonly startedAtMs: number;
  /** Number of shard members that are on this host, including those that are still to be created there. */
  readonly members: number;
  readonly leaders: number;
  readonly diskUsedBytes: number;
  readonly diskFreeBytes: number;
  readonly heapLiveBytes: number;
  readonly heapLimitBytes: number;
  /** Entries per second that are committed by leaders on this host; 0 for a silent host. */
  readonly writesPerSecond: number;
  /** Time since the host's last report. */
  readonly silentMs: number;
}

/** The hosts that the dashboard's overview shows, each as one cell of its host map. */
export interface DashboardHostOverview {
  readonly hosts: readonly DashboardHostSummary[];
  /** Number of hosts that are omitted from `hosts`. No omitted host is in a worse state than a listed host. */
  readonly more: number;
  /** The sum of the write rates of all hosts, including omitted hosts. */
  readonly writesPerSecond: number;
}

/** Returns a cell for each host that is not removed. If there are more than `max`, keeps those in the worst states. */
export function* buildDashboardHostOverview(view: PlanView, max: number): SteppedComputation<DashboardHostOverview> {
  const cells = yield* cellsOf(view, () => true);
  const writesPerSecond = sumOf(cells, (cell) => cell.writesPerSecond);
  if (cells.length <= max) return { hosts: cells, more: 0, writesPerSecond };
  const worst = cells.map((cell, at) => ({ cell, at, rank: rankOf(cell) })).sort((a, b) => a.rank - b.rank);
  const kept = worst.slice(0, max).sort((a, b) => a.at - b.at);
  return { hosts: kept.map(({ cell }) => cell), more: cells.length - max, writesPerSecond };
}

/**
 * Returns one page of the host table. Parameters: `state` (also a wanted one, or "trouble" for all hosts that are not
 * up), `search` (in address, labels and id), and `after` (number of hosts to skip).
 */
export function* getHostTablePage(view: PlanView, params: URLSearchParams): SteppedComputation<object> {
  const state = params.get("state") ?? "";
  const search = parseSearchParam(params.get("search") ?? "");
  const after = parseWholeNumberParam("after", params.get("after") ?? "0");
  const cells = yield* cellsOf(view, (host) => isFound(host, search));
  const found = cells.filter((cell) => {
    return (
      state === "" || cell.state === state || cell.wanted === state || (state === "trouble" && cell.state !== "up")
    );
  });
  return { hosts: found.slice(after, after + PAGE), found: found.length, after, limit: PAGE };
}

/** Returns the details of one host, with its load history. Throws DL_ERR_HOST_NOT_FOUND. */
export function getHostPanel(view: PlanView, hostId: string) {
  const record = view.db.hosts.get(hostId);
  if (record === undefined) throw new OpError("DL_ERR_HOST_NOT_FOUND", JSON.stringify(hostId));
  return {
    host: toHostMessages(view, [record]).map(withWantedState)[0],
    contacts: view.reports.of(hostId)?.contacts ?? [],
    curves: view.reports.history.of(hostId),
  };
}

function* cellsOf(view: PlanView, wanted: (host: HostRecord) => boolean): SteppedComputation<DashboardHostSummary[]> {
  const records = [...view.db.hosts.values()].filter((host) => !host.removed && wanted(host));
  const cells: DashboardHostSummary[] = [];
  for (let at = 0; at < records.length; at += HOSTS_AT_ONCE) {
    cells.push(
      ...toHostMessages(view, records.slice(at, at + HOSTS_AT_ONCE))
        .map(withWantedState)
        .map(cellOf),
    );
    yield;
  }
  const keys = new Map(records.map((record) => [record.hostId, sortKey(hostDisplayName(record))]));
  return cells
    .map((cell) => ({ cell, key: `${keys.get(cell.hostId)}\0${cell.hostId}` }))
    .sort((a, b) => (a.key < b.key ? -1 : 1))
    .map(({ cell }) => cell);
}

/** The name under which the dashboard shows and sorts a host. */
export function hostDisplayName({ labels, raftAddress }: HostRecord): string {
  return labels["name"] || raftAddress;
}

/**
 * Pads numbers, so that host-2 sorts before host-10. Unlike `Intl.Collator`, this gives the same order in every
 * master's locale.
 */
function sortKey(name: string): string {
  return name.toLowerCase().replace(/\d+/g, (digits) => digits.padStart(12, "0"));
}

type HostMessage = ReturnType<typeof toHostMessages>[number];

/** Adds the progress of a drain or the end of a maintenance, as `host list` shows them. */
function withWantedState(host: HostMessage): HostMessage {
  const reason = [wantedHostStateText(host), host.reason].filter((text) => text !== "").join("; ");
  return { ...host, wanted: wantedHostState(host), reason };
}

function cellOf(host: HostMessage): DashboardHostSummary {
  const { hostId, labels, state, wanted: wantedState, reason, members, load, version, startedAtMs, silentMs } = host;
  return {
    hostId,
    zone: labels["zone"] ?? host.region,
    machine: labels["machine"] ?? "",
    state,
    wanted: wantedState,
    reason: shorten(reason, REASON_LENGTH_MAX),
    reserved: host.reserved,
    version,
    startedAtMs,
    members,
    leaders: load?.leaders ?? 0,
    writesPerSecond: load?.writesPerSecond ?? 0,
    diskUsedBytes: load?.diskUsedBytes ?? 0,
    diskFreeBytes: load?.diskFreeBytes ?? 0,
    heapLiveBytes: load?.heapLiveBytes ?? 0,
    heapLimitBytes: load?.heapLimitBytes ?? 0,
    silentMs,
  };
}

function isFound({ hostId, raftAddress, labels, region }: HostRecord, words: readonly string[]): boolean {
  if (words.length === 0) return true;
  const pairs = Object.entries(labels).map(([key, value]) => `${key}=${value}`);
  // A search may be copied from a page, such as "host 10.0.0.1:7500 (80029e4a)".
  const text = [hostId, `(${hostId.slice(0, 8)})`, raftAddress, region, ...pairs].join(" ").toLowerCase();
  return words.every((word, at) => text.includes(word) || (word === "host" && at === 0 && words.length > 1));
}

function rankOf({ state, wanted }: DashboardHostSummary): number {
  return 2 * LEVELS.indexOf(levelOfState(state)) + (wanted === "none" ? 1 : 0);
}
