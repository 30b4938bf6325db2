/** The overview page: whether everything works, and if not, what is wrong, what is being done, and why not more. */
import { h } from "./dom.js";
import { objectProblems } from "./keyspaces.js";
import {
  bar,
  duration,
  events,
  hostLink,
  hostText,
  icon,
  isSilent,
  levelOf,
  linked,
  named,
  number,
  operation,
  plural,
  replacedInMs,
  statePill,
  usageText,
} from "./parts.js";
import { NO_LEADER_VERDICT } from "./shared.js";

/** With more hosts than this, the map shows small cells instead of cards. */
const CARDS_MAX = 48;
const HOST_LINES_MAX = 5;

export const overviewPage = {
  questions: () => ["overview"],
  title: (_where, { verdict }) => verdict.text,
  render({ isStale }, answer) {
    const { head, notes, operations, names } = answer;
    const open = head.operationsOpen;
    return [
      headline(answer, isStale),
      objectProblems(answer.troubledKeyspaces ?? [], names),
      noteList("Stalled, slow or damaged replicas", answer.stalledReplicas ?? [], names),
      noteList("Shards that need attention", answer.shardNotes ?? [], names),
      noteList("Hosts that keep failing", answer.hostNotes ?? [], names),
      noteList("Overloaded hosts", answer.overloadNotes ?? [], names),
      noteList("Disks", answer.diskNotes ?? [], names),
      noteList("Memory", answer.heapNotes ?? [], names),
      noteList("Network", answer.networkNotes ?? [], names),
      noteList("What is blocked, and why", notes, names),
      ...protection(answer, true),
      h("section", {}, h("h2", {}, "Hosts"), hostSummary(answer), hostMap(answer), capacityLine(answer)),
      h("section", {}, h("h2", {}, "Shards"), shardSummary(answer), shardMap(answer)),
      h(
        "section",
        {},
        h("h2", {}, "In progress"),
        drainLines(answer),
        soonText(answer) || (open === 0 && h("p", { class: "quiet" }, idleText(answer))),
        h(
          "div",
          { class: "operations" },
          operations.map((row) => operation(row, answer)),
        ),
        open > operations.length && h("p", {}, h("a", { href: "#/operations" }, `All ${number(open)} operations`)),
      ),
      ...protection(answer, false),
      h("section", {}, h("h2", {}, "Recent events"), events(answer.events, answer)),
    ];
  },
};

/** The masters' verdict, which `status` prints too. */
function headline({ verdict, head, writesPerSecond, names }, isStale) {
  const { level, text } = isStale ? NO_LEADER_VERDICT : verdict;
  const doing = head.operationsOpen > 0 && `${plural(head.operationsOpen, "operation")} in progress. `;
  const rate = writesPerSecond > 0 && `${plural(writesPerSecond, "write")} per second. `;
  // The reason comes last, because it may end with a command, which a full stop would seem to be a part of.
  const reason = head.reason !== "" && ["Masters: ", linked(head.reason, names)];
  return h(
    "section",
    { class: `verdict ${level}`, "aria-live": "polite" },
    icon(level),
    h("div", {}, h("h1", {}, text), h("p", {}, isStale ? "The rest of this page is outdated." : [doing, rate, reason])),
  );
}

/** The progress of each drain, and its end. */
function drainLines({ hosts, names }) {
  const draining = hosts.filter(({ wanted }) => wanted === "draining" || wanted === "drained");
  return draining
    .slice(0, HOST_LINES_MAX)
    .map(({ hostId, reason }) =>
      h("p", { "data-key": `d${hostId}` }, hostLink(hostId, names), ": ", linked(reason, names)),
    );
}

/** The next hosts whose replicas will be replaced, with the remaining time; false if there are none. */
function soonText({ hosts, head, names }) {
  const silent = hosts.map((host) => ({ ...host, inMs: replacedInMs(host, head) })).filter(({ inMs }) => inMs > 0);
  const lines = silent
    .sort((a, b) => a.inMs - b.inMs)
    .slice(0, HOST_LINES_MAX)
    .map(({ hostId, members, inMs }) => {
      const what = ` is not reporting: replacing its ${plural(members, "replica")} is due in ${duration(inMs)}`;
      return h("p", { "data-key": hostId }, hostLink(hostId, names), what, ", unless it returns.");
    });
  return lines.length > 0 && lines;
}

function idleText({ shardCounts: { degraded, unavailable } }) {
  return degraded + unavailable === 0 ? "No operations." : "No operations. Open an unhealthy shard to see why.";
}

function noteList(title, notes, names) {
  if (notes.length === 0) return false;
  const lines = notes.map((note) => h("li", {}, linked(note, names)));
  return h("section", { class: "notes" }, h("h2", {}, title), h("ul", {}, lines));
}

/** The lines about backups and certificates that need attention, or the others. */
function protection({ backup, certificates, names }, needsAttention) {
  const shown = Object.entries({ Backups: backup, Certificates: certificates }).filter(
    ([, summary]) => summary?.needsAttention === needsAttention,
  );
  return shown.map(([title, { text }]) =>
    h("section", { class: needsAttention && "notes warn" }, h("h2", {}, title), h("p", {}, linked(text, names))),
  );
}

function hostSummary({ hostCounts }) {
  const counts = Object.entries(hostCounts).filter(([state]) => state !== "removed");
  if (counts.length === 0) return h("p", { class: "quiet" }, "No host has reported yet.");
  const link = ([state, count]) => h("a", { href: `#/hosts?state=${state}` }, number(count), " ", statePill(state));
  return h("p", { class: "counts" }, counts.map(link));
}

function capacityLine({ machineLoss, names }) {
  return Boolean(machineLoss) && h("p", { class: "quiet" }, "Capacity: ", linked(machineLoss, names));
}

/** Groups hosts by zone, and by machine if several hosts share one. */
function hostMap({ hosts, more, names, head }) {
  const isSmall = hosts.length > CARDS_MAX;
  const most = Math.max(1, ...hosts.map((host) => host.members));
  const draw = (host) => (isSmall ? hostCell : hostCard)(host, { names, head }, most);
  const byZone = [...Map.groupBy(hosts, (host) => host.zone)].sort(([a], [b]) =>
    a.localeCompare(b, "en", { numeric: true }),
  );
  const zones = byZone.map(([zone, inZone]) => {
    const machines = [...Map.groupBy(inZone, (host) => host.machine || host.hostId)].map(([machine, on]) => {
      if (on.length === 1) return on.map(draw);
      return h("div", { class: "machine", "data-key": machine }, h("small", {}, machine), h("div", {}, on.map(draw)));
    });
    const title = zone === "" ? "no zone" : zone;
    const isOnly = zone === "" && inZone.length === hosts.length;
    const heading = h("h3", {}, title, " ", h("small", {}, plural(inZone.length, "host")));
    return h(
      "div",
      { class: "zone", "data-key": `z${zone}` },
      !isOnly && heading,
      h("div", { class: "hosts" }, machines),
    );
  });
  const hint =
    isSmall && h("p", { class: "quiet" }, "Each cell is a host. The fuller the cell, the more replicas the host has.");
  const rest = more > 0 && h("p", {}, `${plural(more, "more host")}, none in a worse state than these.`);
  return [h("div", { class: `zones${isSmall ? " small" : ""}` }, zones), hint, rest];
}

/** The state of a host, or how far its drain is if nothing else is wrong with it. */
const shownState = ({ state, wanted }) => (wanted !== "none" && state === "up" ? wanted : state);

function hostCard(host, { names, head }, most) {
  const { hostId, machine, members, leaders, writesPerSecond, diskUsedBytes, diskFreeBytes, reason } = host;
  const state = shownState(host);
  const disk = isSilent(host, head) ? 0 : diskUsedBytes + diskFreeBytes;
  const used = `disk ${usageText(diskUsedBytes, disk)}`;
  return h(
    "a",
    { class: `host ${levelOf(state)}`, href: `#/host/${hostId}`, title: named(reason, names), "data-key": hostId },
    h("strong", {}, hostText(hostId, names)),
    levelOf(state) === "ok" ? icon("ok") : statePill(state),
    h("span", {}, plural(members, "replica"), leaders > 0 && `, leads ${number(leaders)}`),
    bar(members / most, plural(members, "replica")),
    leaders > 0 && h("span", {}, `${number(writesPerSecond)} writes/s`),
    disk > 0 && h("span", {}, used),
    disk > 0 && bar(diskUsedBytes / disk, used, diskFreeBytes / disk < 0.1 ? "bad" : ""),
    Boolean(host.reserved) && h("small", {}, `reserved for ${host.reserved}`),
    machine !== "" && h("small", {}, machine),
  );
}

function hostCell(host, { names }, most) {
  const { hostId, members, reason } = host;
  const state = shownState(host);
  const label = named(`${hostId}: ${state}, ${plural(members, "replica")}${reason && `; ${reason}`}`, names);
  const height = `${Math.round((members / most) * 100)}%`;
  return h(
    "a",
    {
      class: `cell ${levelOf(state)}`,
      href: `#/host/${hostId}`,
      title: label,
      "aria-label": label,
      "data-key": hostId,
    },
    h("svg", { "aria-hidden": "true" }, h("rect", { class: "held", width: "100%", height })),
  );
}

function shardSummary({ shardCounts, shardRestrictions }) {
  const shown = Object.entries({ ...shardCounts, ...shardRestrictions }).filter(([, count]) => count > 0);
  const link = ([state, count]) => h("a", { href: `#/shards?state=${state}` }, number(count), " ", statePill(state));
  return h("p", { class: "counts" }, shown.map(link));
}

function shardMap({ shards, shardCounts, names }) {
  const isAll = shards.length >= Object.values(shardCounts).reduce((sum, count) => sum + count, 0);
  const cells = shards.map(({ shardId, name, state, reason, restriction }) => {
    const facts = [state, restriction, named(reason, names)].filter(Boolean).join("; ");
    const label = `shard ${shardId}${name === "" ? "" : ` ${name}`}: ${facts}`;
    // A limit that is not reached leaves the cell green, with a dashed border.
    const level = levelOf(state === "healthy" && restriction !== "limited" ? (restriction ?? state) : state);
    const attributes = {
      class: `shard ${level}${restriction ? " restricted" : ""}`,
      title: label,
      "aria-label": label,
    };
    return h("a", { ...attributes, href: `#/shard/${shardId}`, "data-key": `s${shardId}` }, String(shardId));
  });
  const hint =
    !isAll && shards.length > 0 && h("p", { class: "quiet" }, "The worst shards come first. Healthy ones are omitted.");
  return [h("div", { class: "shards" }, cells), hint];
}
