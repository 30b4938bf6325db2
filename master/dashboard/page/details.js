/** The pages of a shard and of a host: state, reasons, and current or planned actions. */
import { CURVES, panel, shardLoadText, unusedSteps, without } from "./curves.js";
import { h } from "./dom.js";
import { shardTable } from "./lists.js";
import {
  bar,
  bytes,
  duration,
  events,
  hostLink,
  hostPills,
  icon,
  isSilent,
  levelOf,
  limitsLine,
  linked,
  number,
  operation,
  plural,
  replacedInMs,
  replicaLevel,
  shardPills,
  usageText,
  when,
} from "./parts.js";

/** Names of the values of Role in the proto files. */
const ROLES = ["", "voter", "non-voting", "witness"];

export const shardPage = {
  questions: ({ id }) => [`shard/${encodeURIComponent(id)}`],
  title: (_where, { shard }) => `Shard ${shard.shardId}`,
  render(_where, answer) {
    const { shard, operations } = answer;
    const open = operations.filter((row) => row.state === "open");
    const ended = operations.filter((row) => row.state !== "open");
    const name = shard.name !== "" && h("small", {}, shard.name);
    return [
      h("h1", {}, `Shard ${shard.shardId} `, name, " ", shardPills(shard)),
      h("p", { class: "quiet" }, wantedText(shard)),
      shard.load !== undefined && shard.state !== "unknown" && h("p", {}, shardLoadText(shard.load)),
      limitsLine(answer),
      why(answer),
      h("h2", {}, "Members"),
      h(
        "div",
        { class: "replicas" },
        shard.replicas.map((replica) => replicaCard(replica, answer)),
      ),
      open.length > 0 && [h("h2", {}, "In progress"), open.map((row) => operation(row, answer))],
      h("h2", {}, "Events"),
      events(answer.events, answer),
      ended.length > 0 &&
        h(
          "div",
          { class: "operations" },
          ended.map((row) => operation(row, answer)),
        ),
    ];
  },
};

function wantedText({ app, voters, nonVotings, witnesses, placement, lineage, configChangeIndex }) {
  const others = [
    nonVotings > 0 && `${nonVotings} non-voting`,
    witnesses > 0 && `${witnesses} ${witnesses === 1 ? "witness" : "witnesses"}`,
    placement.length > 0 && `rules ${placement.join(" ")}`,
    lineage > 0 && `membership was forced ${plural(lineage, "time")}`,
  ].filter(Boolean);
  return [
    `App ${app}, configured for ${plural(voters, "voter")}`,
    ...others,
    `membership as of index ${configChangeIndex}`,
  ].join(", ");
}

const PARTS = [
  ["doing: ", "In progress"],
  ["wanted: ", "Planned next"],
  ["waiting: ", "Blocked by"],
  ["last failure", "Last failure"],
];

const REJECTIONS = {
  full: "The shard has reached its maxBytes, and accepts only deletions. Delete data, or raise the limit.",
  blocked: "The shard rejects calls because of its access setting.",
};

/** The explanation of the shard's state. The most useful lines come first. */
function why({ shard, summary = "", planned, names }) {
  const lines = shard.reason.split("\n");
  const described = PARTS.flatMap(([start, title]) => {
    return lines
      .filter((line) => line.startsWith(start))
      .map((line) => [h("dt", {}, title), h("dd", {}, linked(line.replace(/^[a-z]+: /, ""), names))]);
  });
  const asked = planned.map(({ hostId, kind, reason }) => {
    const whom = hostId === "" ? "recorded by the masters" : ["sent to ", hostLink(hostId, names)];
    return [h("dt", {}, kind), h("dd", {}, whom, reason !== "" && [": ", linked(reason, names)])];
  });
  const isHealthy = shard.state === "healthy";
  const rejection = REJECTIONS[shard.restriction];
  const nothing = isHealthy && summary === "" && rejection === undefined && described.length + asked.length === 0;
  return h(
    "section",
    { class: `why ${levelOf(isHealthy && rejection ? shard.restriction : shard.state)}` },
    rejection && h("p", {}, rejection),
    isHealthy && summary !== "" && h("p", {}, linked(summary, names)),
    nothing && h("p", {}, icon("ok"), " The shard matches its specification. No action is needed."),
    h("dl", {}, described, asked),
    h("details", {}, h("summary", {}, "Full status"), h("pre", {}, linked(shard.reason, names))),
  );
}

function replicaCard(replica, { shard, names }) {
  const level = replicaLevel(replica, shard);
  const { replicaId, hostId, role } = replica;
  const {
    isLeader,
    applied,
    appliedText = applied,
    running,
    fault = "",
    copy,
  } = shard.state === "unknown" ? {} : replica;
  return h(
    "article",
    { class: `replica ${level}${isLeader ? " leader" : ""}`, "data-key": `r${replicaId}` },
    h("strong", {}, hostLink(hostId, names)),
    icon(level),
    h("span", {}, isLeader ? "leads" : ROLES[role], `, replica ${replicaId}`),
    running && copy === undefined && h("span", { class: "quiet" }, `applied ${appliedText}`),
    copy !== undefined && copyBar(copy),
    fault !== "" && h("span", {}, linked(fault, names)),
  );
}

function copyBar({ sentBytes, totalBytes, bytesPerSecond }) {
  if (totalBytes === 0) return h("span", {}, `${bytes(sentBytes)} copied`);
  const left = bytesPerSecond > 0 && `, ${duration((1_000 * (totalBytes - sentBytes)) / bytesPerSecond)} left`;
  const text = `${bytes(sentBytes)} of ${bytes(totalBytes)} copied`;
  return [h("span", {}, text, left), bar(sentBytes / totalBytes, text)];
}

function silenceText(host, head) {
  const inMs = replacedInMs(host, head);
  const text = duration(host.silentMs);
  return inMs > 0 ? `${text}; replacing its replicas is due in ${duration(inMs)}, unless it returns` : text;
}

function usage(used, size) {
  return size > 0 && [`${usageText(used, size)}, ${bytes(size - used)} free`, bar(used / size, usageText(used, size))];
}

function paceText({ writesPerSecond, writeMicros = 0, diskWriteMs, cpuPercent, loopDelayMs }) {
  return [
    `${plural(writesPerSecond, "write")} per second`,
    writeMicros > 0 && `${number(Math.round(writeMicros / 100) / 10)} ms write latency`,
    diskWriteMs > 0 && `${number(diskWriteMs)} ms log sync latency`,
    `${number(cpuPercent)} % of a core`,
    loopDelayMs > 0 && `${number(loopDelayMs)} ms event loop delay`,
  ]
    .filter(Boolean)
    .join(", ");
}

/** A host's connections to its peers, each with its round-trip time or the reason why it fails. */
function contactList(contacts, names) {
  return contacts.map(({ hostId, connected, why, roundTripMicros = 0 }, i) => {
    const time = roundTripMicros > 0 && ` in ${number(Math.round(roundTripMicros / 10) / 100)} ms`;
    return [i > 0 && ", ", hostLink(hostId, names), connected ? time : ` (not connected: ${why || "no answer yet"})`];
  });
}

export const hostPage = {
  questions: ({ id, params }) => {
    const query = new URLSearchParams({ host: id, after: params.get("after") ?? "0" });
    return [`host/${encodeURIComponent(id)}`, `shards?${query}`];
  },
  title: (_where, { host, names }) => `Host ${names[host.hostId]}`,
  render({ id, params }, { host, contacts, curves, head, names }, shards) {
    const { labels, state } = host;
    const load = isSilent(host, head) ? undefined : host.load;
    const pairs = Object.entries(labels).map(([key, value]) => `${key}=${value}`);
    const facts = [
      ["Status", host.reason === "" ? state === "up" && "reporting normally" : linked(host.reason, names)],
      ["Last report age", state !== "unknown" && host.silentMs > 2_000 && silenceText(host, head)],
      ["Replicas", `${number(host.members)}${load === undefined ? "" : `, leads ${number(load.leaders)}`}`],
      ["Disk", load !== undefined && usage(load.diskUsedBytes, load.diskUsedBytes + load.diskFreeBytes)],
      ["Heap", load !== undefined && usage(load.heapLiveBytes ?? 0, load.heapLimitBytes)],
      ["Memory", load !== undefined && bytes(load.rssBytes)],
      ["Load", load !== undefined && paceText(load)],
      ["Peers", load !== undefined && contacts?.length > 0 && contactList(contacts, names)],
      ["Labels", pairs.join(", ")],
      ["Apps", host.apps.join(", ")],
      ["Version", host.version !== "" && `${host.version}, feature level ${host.featureLevel}`],
      ["Started", host.startedAtMs > 0 && when(host.startedAtMs, head)],
      ["Raft", host.raftAddress],
      ["API", host.apiAddress],
      ["Id", h("code", {}, host.hostId)],
    ];
    const shown = facts.filter(([, value]) => value !== false && value !== "");
    return [
      h("h1", {}, names[host.hostId], " ", hostPills(host)),
      h(
        "dl",
        { class: "facts" },
        shown.map(([name, value]) => [h("dt", {}, name), h("dd", {}, value)]),
      ),
      curves !== undefined && [
        h("h2", {}, "The last hour"),
        h(
          "div",
          { class: "panels" },
          CURVES.map((about) => panel(about, without(unusedSteps(curves), curves))),
        ),
      ],
      h("h2", {}, "Shards on this host"),
      shardTable(shards, params, `host/${encodeURIComponent(id)}`),
    ];
  },
};
