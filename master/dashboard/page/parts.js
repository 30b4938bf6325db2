/** Common elements of all pages: levels, pills, bars, links, times, operations, events. */
import { h } from "./dom.js";
import { STATE_LEVELS } from "./shared.js";

export const MODE_NAMES = { warmingUp: "warming up", observeOnly: "only observing" };

/** Each level has a shape besides its colour. */
const SHAPES = {
  ok: "M3 8.5l3.2 3.2L13 5",
  busy: "M8 3v5l3 2",
  warn: "M8 3v6M8 12v1",
  bad: "M4 4l8 8M12 4l-8 8",
  idle: "M4 8h8",
};

/** A state that only a newer master knows needs attention, so that it is never green. */
export const levelOf = (state) => (Object.hasOwn(STATE_LEVELS, state) ? STATE_LEVELS[state] : "warn");

export function icon(level) {
  const path = h("path", { d: SHAPES[level], fill: "none", "stroke-width": 2.4, "stroke-linecap": "round" });
  return h("svg", { class: `icon ${level}`, viewBox: "0 0 16 16", "aria-hidden": "true" }, path);
}

export const pill = (level, text) => h("span", { class: `pill ${level}` }, icon(level), text);
export const statePill = (state) => pill(levelOf(state), state === "tombstoned" ? "being deleted" : state);

/** The state of a host, and what an operator has asked of it. */
export const hostPills = ({ state, wanted }) => [
  statePill(state),
  wanted !== "none" && wanted !== state && [" ", statePill(wanted)],
];

/** The state of a shard, and what keeps clients from using it although it may be healthy. */
export function shardPills({ state, limits, isSealed, restriction }) {
  const access = limits?.access === "none" ? "no access" : limits?.access;
  const mark = isSealed ? pill("idle", "sealed") : restriction && pill(levelOf(restriction), access ?? restriction);
  return [statePill(state), mark && [" ", mark]];
}

/** True if the host's last report is known to be outdated, so that its figures say nothing about the present. */
export const isSilent = ({ state, silentMs }, { downAfterMs }) =>
  ["unknown", "disconnected", "down"].includes(state) || silentMs > downAfterMs;

/** The level of a member of a shard. Its last report is not shown while the shard's state is unknown. */
export function replicaLevel({ running, fault }, shard) {
  return shard.state === "unknown" ? "idle" : !running ? "bad" : fault === "" ? "ok" : "warn";
}

/** The limits of a shard or a keyspace, in the words of `shard show`; false if it has none. */
export const limitsLine = ({ limitsText }) => Boolean(limitsText) && h("p", {}, `Limits: ${limitsText}`);

export const plural = (count, word) => `${number(count)} ${word}${count === 1 ? "" : "s"}`;
/** The default is needed because a leading master of an older version omits newer fields. */
export const number = (value = 0) => value.toLocaleString("en-US");

/** Shows a fraction as a bar. Screen readers read the label. */
export function bar(share, label, level = "") {
  const width = `${Math.round(Math.min(1, Math.max(0, share)) * 100)}%`;
  return h(
    "svg",
    { class: `bar ${level}`, role: "img", "aria-label": label },
    h("rect", { class: "track", width: "100%", height: "100%" }),
    h("rect", { class: "fill", width, height: "100%" }),
  );
}

/** A table with more columns becomes a list of cards on tablets too, and not only on phones. */
const NARROW_COLUMNS_MAX = 7;

export function table(headers, rows) {
  const head = h(
    "tr",
    {},
    headers.map((header) => h("th", { scope: "col" }, header)),
  );
  const lines = rows.map((cells) => {
    return h(
      "tr",
      {},
      cells.map((cell, at) =>
        h("td", { "data-label": headers[at] }, cell !== false && cell?.length !== 0 && h("div", {}, cell)),
      ),
    );
  });
  return h(
    "table",
    { class: headers.length > NARROW_COLUMNS_MAX && "wide" },
    h("thead", {}, head),
    h("tbody", {}, lines),
  );
}

export function bytes(value) {
  const units = ["B", "kB", "MB", "GB", "TB", "PB"];
  const power = value < 1 ? 0 : Math.min(units.length - 1, Math.floor(Math.log10(value) / 3));
  const scaled = value / 1000 ** power;
  return `${scaled < 10 && power > 0 ? scaled.toFixed(1) : Math.round(scaled)}\u00a0${units[power]}`;
}

/** How full a disk or a heap is, rounded as `host list` rounds it. */
export const usageText = (used, size) => `${Math.round((100 * used) / size)}\u00a0% of\u00a0${bytes(size)}`;

export function duration(ms) {
  const seconds = Math.max(0, Math.round(ms / 1_000));
  if (seconds < 90) return `${seconds} s`;
  if (seconds < 5_400) return `${Math.round(seconds / 60)} min`;
  if (seconds < 129_600) return `${Math.round(seconds / 3_600)} h`;
  return `${Math.round(seconds / 86_400)} days`;
}

/**
 * Time until the replicas of a silent host are due for replacement, rounded up to seconds. 0: the host reports, has no
 * replicas, or the masters replace nothing at the moment.
 */
export function replacedInMs({ state, members, silentMs }, { mode, downAfterMs }) {
  const isLate = state === "suspect" || state === "disconnected";
  const isDue = isLate && members > 0 && mode === "running" && silentMs < downAfterMs;
  return isDue ? Math.ceil((downAfterMs - silentMs) / 1_000) * 1_000 : 0;
}

export const ago = (ms) => (ms < 1_500 ? "just now" : `${duration(ms)} ago`);

/** A time relative to the masters' clock. The tooltip contains the exact time. */
export function when(atMs, { wallClockMs }) {
  const exact = new Date(atMs);
  return h(
    "time",
    { datetime: exact.toISOString(), title: `${exact.toLocaleString()} (${exact.toISOString()})` },
    ago(wallClockMs - atMs),
  );
}

/** The `drumline` command shows a host without a name by the beginning of its id, so that follows the host's address. */
export function hostText(hostId, names) {
  const [name, shortId] = [names[hostId], hostId.slice(0, 8)];
  return name === undefined ? shortId : /:\d+$/.test(name) ? `${name} (${shortId})` : name;
}

export const hostLink = (hostId, names) => h("a", { href: `#/host/${hostId}` }, hostText(hostId, names));
export const shardLink = (shardId, name) =>
  h("a", { href: `#/shard/${shardId}` }, `shard\u00a0${shardId}`, name && ` ${name}`);

const HOST_ID = /[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}/g;
const HOST_OR_SHARD = new RegExp(`${HOST_ID.source}|\\bshard ([1-9]\\d*)\\b`, "g");

/** Replaces the host ids in a text from the masters by names, for places that cannot have links. */
export const named = (text, names) => text.replace(HOST_ID, (hostId) => hostText(hostId, names));

/** Adds links to a text from the masters: host ids become addresses, and hosts and shards become links. */
export function linked(text, names) {
  const parts = [];
  let at = 0;
  for (const match of text.matchAll(HOST_OR_SHARD)) {
    parts.push(text.slice(at, match.index));
    parts.push(match[1] === undefined ? hostLink(match[0], names) : shardLink(Number(match[1])));
    at = match.index + match[0].length;
  }
  return [...parts, text.slice(at)].filter((part) => part !== "");
}

const STEPS = {
  create: "create the replicas",
  addNonVoting: "add as non-voting",
  join: "start the replica",
  catchUp: "copy the data",
  promote: "promote to voter",
  remove: "remove the old replica",
  addWitness: "add a witness",
  goOnAlone: "continue with the survivor",
  freeze: "pause the shard",
  createChildren: "create two new shards",
  handOver: "hand over the slots",
};
const KINDS = {
  create: "Create",
  makeUp: "Add a voter to",
  replace: "Replace a replica of",
  addNonVoting: "Add a non-voting replica to",
  addWitness: "Add a witness to",
  remove: "Remove a replica of",
  move: "Move a replica of",
  split: "Split",
  promote: "Promote a non-voting replica of",
};

/** An operation with its completed, current and future steps. */
export function operation(row, { head, names }) {
  const { operationId, shardId, shardName, kind, reason, state, step, steps, detail, createdAtMs, endedAtMs, notes } =
    row;
  const marks = steps.map((one, at) => {
    const mark = state === "done" || at < step ? "done" : at > step ? "later" : state === "open" ? "now" : "failed";
    const where = one.targets.map((target, i) => [i > 0 && ", ", hostLink(target.hostId, names)]);
    const current = mark === "now" && { "aria-current": "step" };
    const label = kind === "promote" && one.kind === "catchUp" ? "catch up" : (STEPS[one.kind] ?? one.kind);
    return h("li", { class: mark, ...current }, h("b", {}, label), h("small", {}, where));
  });
  const took = state === "open" ? head.wallClockMs - createdAtMs : endedAtMs - createdAtMs;
  const title = [KINDS[kind] ?? kind, " ", shardLink(shardId, shardName)];
  return h(
    "article",
    { class: "operation", "data-key": `op${operationId}` },
    h(
      "h3",
      {},
      title,
      " ",
      state !== "open" && statePill(state),
      h("small", {}, `operation ${operationId}, ${duration(took)}`),
    ),
    h("p", {}, linked(reason, names)),
    h("ol", { class: "steps" }, marks),
    detail !== "" && h("p", { class: "quiet" }, state === "open" ? "Status: " : "", linked(detail, names)),
    notes.length > 0 && history(notes, { head, names }),
  );
}

function history(notes, { head, names }) {
  const lines = notes.map((note) => h("li", {}, when(note.wallClockMs, head), " ", linked(note.text, names)));
  return h("details", {}, h("summary", {}, "History"), h("ul", { class: "plain" }, lines));
}

/** The text of an event names only the first shards of an outage. */
function outageLinks(outages = [], shardCount = 0) {
  const shards = new Map(outages.map(({ shardId, shardName }) => [shardId, shardLink(shardId, shardName)]));
  const links = [...shards.values()].map((link, at) => [at > 0 && ", ", link]);
  const more = shardCount > shards.size && ` and ${number(shardCount - shards.size)} more`;
  return shards.size > 1 && h("details", {}, h("summary", {}, plural(shardCount, "shard")), links, more);
}

/** Shows the newest event first. */
export function events(list, { head, names }) {
  if (list.length === 0) return h("p", { class: "quiet" }, "No events yet.");
  const rows = [...list]
    .reverse()
    .map(({ sequence, wallClockMs, severity, kind, shardId, shardName, hostId, text, shardCount, outages }) => {
      // The subject of an event may be several hosts.
      const hosts = hostId?.match(HOST_ID)?.map((id, at) => [at > 0 && ", ", hostLink(id, names)]);
      const subject = hosts ?? (shardId > 0 && shardLink(shardId, shardName));
      const message = h("span", {}, subject && [subject, ": "], linked(text, names), outageLinks(outages, shardCount));
      return h(
        "li",
        { "data-key": `e${sequence}` },
        icon(levelOf(severity)),
        when(wallClockMs, head),
        h("code", {}, kind),
        message,
      );
    });
  return h("ol", { class: "events" }, rows);
}
