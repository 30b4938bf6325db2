/**
 * Turns the planner's waits (waits.ts) into text for views, events, refusals of admin requests, and notes in the history
 * of an operation. It has the sentences of the waits that carry data, and the phrases that several rules share.
 */

import { listNames, pluralize } from "../../../shared/text/count.js";
import type { HostId } from "../../../shared/types/ids.js";
import { type DataWait, type HostPlacementObstacle, TEXT_WAIT_KINDS, type WaitReason } from "./waits.js";

export const REPAIRS_FIRST = "repairs come first";
export const MOVE_LIMIT = "the limit of concurrent moves is reached";
export const TRANSFER_LIMIT = "the limit of concurrent transfers is reached";
export const WINDOW_CLOSED = "balancing waits for its window";
export const NO_CONFIRMED_LEADER = "no leader at the confirmed membership";

const NAMED_HOSTS_MAX = 8;

type Texts<T extends { readonly kind: string }> = {
  readonly [Kind in T["kind"]]: string | ((value: T & { readonly kind: Kind }) => string);
};

function renderer<T extends { readonly kind: string }>(texts: Texts<T>): (value: T) => string {
  return (value) => {
    const text = texts[value.kind as T["kind"]];
    return typeof text === "string" ? text : text(value);
  };
}

/** Returns one string that describes the reasons why the planner waits, separated by semicolons. */
export function describeWaitReasons(waits: readonly WaitReason[]): string {
  // If a replica is receiving its data, leave out the wait which says that it lags. Such a replica always lags, and the
  // wait about the transfer already says by how much.
  const copiedId = waits.find((wait) => wait.kind === "copy")?.replicaId;
  const isImplied = (wait: WaitReason): boolean =>
    wait.kind === "memberNotLive" &&
    wait.replicaId === copiedId &&
    wait.condition === "running" &&
    wait.evidence === "";
  return waits
    .filter((wait) => !isImplied(wait))
    .map(describeWaitReason)
    .join("; ");
}

/** Returns the sentence that describes one reason why the planner waits. */
export function describeWaitReason(wait: WaitReason): string {
  return "text" in wait ? `${wait.text}` : dataWaitText(wait);
}

const DATA_WAITS: Texts<DataWait> = {
  standby: "this master is not the leader",
  deaf: ({ cause }) =>
    cause === "link" ? "disconnected from the message bus" : "this master's test messages do not return over the bus",
  reconnected: "just reconnected to the message bus",
  warmUp: "new leader, waiting for reports",
  outage: ({ gone, running }) => outageText(gone, running),
  braked: "many hosts silent: repairs slowed down",
  zoneDown: ({ zone, leftMs }) =>
    `zone ${zone} is down: nothing there is replaced for ${Math.ceil(leftMs / 1_000)} s more`,
  failingAlike: ({ hostIds }) =>
    `many hosts keep crashing or freezing (${namesOf(hostIds)}), so their replicas stay: look for a bad release, command or network`,
  memberNotLive: ({ replicaId, hostId, role, condition, match, evidence }) => {
    const other = condition === "unconfirmed" ? "is running, but no leader can reach it" : condition;
    const text = condition === "running" ? lagText(match) : other;
    const why = evidence === "" ? "" : ` (${evidence})`;
    return `replica ${replicaId} on ${hostId}: ${role === "witness" ? "witness " : ""}${text}${why}`;
  },
  crashesFollow: ({ hostIds }) =>
    `the shard seems to crash its hosts (${namesOf(hostIds)}), so it gets no new replica until they are steady: read their logs and correct the app, or use shard move`,
  repairLimit: ({ max }) => `waits: ${pluralize(max, "repair is", "repairs are")} in progress`,
  noHost: ({ rejected }) => {
    const list = rejected.map(({ obstacle, hosts }) => `${hosts} ${hostObstacleText(obstacle)}`).sort();
    return `no host may take a replica: ${list.length === 0 ? "none is registered" : list.join(", ")}`;
  },
  refused: ({ result }) => `${result.hostId} answered ${result.code}: ${result.detail}`,
  copy: ({ hostId, progress }) => `copying to ${hostId}: ${progress}`,
};
const dataWaitText = renderer(DATA_WAITS);

/** Every value that the `kind` of a `WaitReason` can have. */
export const WAIT_KINDS: readonly string[] = [...TEXT_WAIT_KINDS, ...Object.keys(DATA_WAITS)];

function outageText(gone: readonly HostId[], running: readonly HostId[]): string {
  if (gone.length + running.length === 0)
    return "large outage: the hosts are back, and repairs resume if they keep reporting";
  const texts = ["large outage: too many hosts silent at once"];
  if (gone.length > 0) texts.push(`acknowledge or bring them back; waiting for ${namesOf(gone)}`);
  if (running.length > 0) texts.push(`check NATS, because these answer on their API port: ${namesOf(running)}`);
  return texts.join("; ");
}

function namesOf(hostIds: readonly HostId[]): string {
  return listNames(hostIds, NAMED_HOSTS_MAX);
}

/**
 * Describes how far a member lags. A match index of 0 says nothing about the member's log, because a new leader starts
 * at 0 for every member.
 */
export function lagText(match: number): string {
  return match === 0 ? "has not confirmed its log to the leader yet" : `lags at index ${match}`;
}

/**
 * Describes why hosts cannot take a replica. Each text is used in two ways: after a number of hosts ("3 not admitted"),
 * and after a host id and "is" ("host-2 is not admitted").
 */
export const hostObstacleText = renderer<HostPlacementObstacle>({
  taken: "already hold a replica or its data",
  notAdmitted: "not admitted",
  draining: "draining",
  tooOld: "with a version that is too old",
  otherDataSet: "with an unregistered data set",
  reserved: "reserved for a label that the shard's rules do not name",
  notCovered: "other than the one to cover",
  busy: "at the limit of incoming repairs",
  filling: "without capacity beyond their incoming transfers",
  clearing: "still hold data that is being removed",
  state: ({ name }) => (name === "Isolated" ? "unreachable for their peers" : name.toLowerCase()),
  noRoom: ({ name }) => (name === "disk" ? "without enough disk space" : "without enough free heap"),
  noApp: ({ name }) => `without app ${name}`,
  otherRegion: ({ name }) => `outside region ${name}`,
  filters: ({ name }) => `without ${name}`,
  noLabel: ({ name }) => `without label ${name}`,
  sameLabel: ({ name }) => `with a label ${name} that another voter has`,
});
