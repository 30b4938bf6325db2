/** Lists of hosts, shards, operations and events, with search and paging. */
import { h } from "./dom.js";
import {
  bytes,
  events,
  hostLink,
  hostPills,
  isSilent,
  linked,
  named,
  number,
  operation,
  replicaLevel,
  shardLink,
  shardPills,
  table,
  usageText,
  when,
} from "./parts.js";

const HOST_STATES = [
  "trouble",
  "up",
  "suspect",
  "disconnected",
  "down",
  "failing",
  "isolated",
  "maintenance",
  "draining",
  "drained",
  "stopping",
  "unknown",
];
/** Sort orders of the shards, by the value of `sort`. */
const SORTS = { "": "id", writes: "most writes", reads: "most reads", size: "largest" };
const SHARD_STATES = [
  "trouble",
  "healthy",
  "creating",
  "moving",
  "degraded",
  "unavailable",
  "unknown",
  "tombstoned",
  "full",
  "blocked",
  "limited",
];
const SEARCH_LENGTH_MAX = 150;

const only = (params, ...names) => {
  const query = new URLSearchParams();
  for (const name of names) if (params.get(name)) query.set(name, params.get(name));
  return query;
};

export const hostsPage = {
  questions: ({ params }) => [`hosts?${only(params, "state", "search", "after")}`],
  title: () => "Hosts",
  render({ params }, { hosts, found, after, limit, names, head }) {
    const rows = hosts.map((host) => [
      hostLink(host.hostId, names),
      h("span", {}, hostPills(host)),
      host.zone,
      host.machine,
      host.version || "?",
      host.startedAtMs > 0 && when(host.startedAtMs, head),
      number(host.members),
      !isSilent(host, head) && number(host.leaders),
      !isSilent(host, head) && number(host.writesPerSecond),
      !isSilent(host, head) &&
        host.diskUsedBytes > 0 &&
        usageText(host.diskUsedBytes, host.diskUsedBytes + host.diskFreeBytes),
      !isSilent(host, head) && host.heapLimitBytes > 0 && usageText(host.heapLiveBytes, host.heapLimitBytes),
      linked(host.reason, names),
    ]);
    return [
      h("h1", {}, "Hosts"),
      filters(params, HOST_STATES, "address, label or id"),
      table(
        [
          "Host",
          "State",
          "Zone",
          "Machine",
          "Version",
          "Started",
          "Replicas",
          "Leaders",
          "Writes/s",
          "Disk",
          "Heap",
          "Details",
        ],
        rows,
      ),
      pager({
        params,
        name: "hosts",
        found,
        first: after,
        count: hosts.length,
        last: after + limit,
        back: Math.max(0, after - limit),
      }),
    ];
  },
};

export const shardsPage = {
  questions: ({ params }) => [`shards?${only(params, "state", "search", "host", "sort", "after")}`],
  title: () => "Shards",
  render({ params }, answer) {
    return [
      h("h1", {}, "Shards"),
      filters(params, SHARD_STATES, "id or name", sortField(params)),
      shardTable(answer, params, "shards"),
    ];
  },
};

/** A table of shards, also used on the page of a host. `name` is the path of the current page. */
export function shardTable({ shards, found, before, back = 0, names }, params, name) {
  const rows = shards.map((shard) => {
    // Only a leader reports the load of a shard.
    const leader = shard.state === "unknown" ? undefined : shard.replicas.find((replica) => replica.isLeader);
    const members = shard.replicas.map((replica) => member(replica, shard, names));
    return [
      shardLink(shard.shardId, shard.name),
      shardPills(shard),
      shard.app,
      h("span", { class: "members" }, members),
      leader === undefined ? "none known" : hostLink(leader.hostId, names),
      leader !== undefined && number(shard.load?.writesPerSecond),
      leader !== undefined && number(shard.load?.readsPerSecond),
      sizeText(shard),
      linked(shard.reason, names),
    ];
  });
  const last = shards.at(-1)?.shardId ?? 0;
  const pages = { params, name, found, first: before, count: shards.length, last, back };
  const headers = ["Shard", "State", "App", "Members", "Leader", "Writes/s", "Reads/s", "Size", "Details"];
  const isSorted = Boolean(params.get("sort")) && found > shards.length;
  const first = isSorted && h("p", { class: "quiet" }, `The first ${shards.length} of ${number(found)}.`);
  return [table(headers, rows), first || pager(pages)];
}

function sizeText({ load, limits }) {
  const limit = limits?.maxBytes > 0 ? ` of\u00a0${bytes(limits.maxBytes)}` : "";
  return load?.sizeBytes > 0 && `${bytes(load.sizeBytes)}${limit}`;
}

function member(replica, shard, names) {
  const { isLeader, fault = "" } = shard.state === "unknown" ? {} : replica;
  const label = named(
    `replica ${replica.replicaId} on ${replica.hostId}${isLeader ? ", leads" : ""}${fault && `: ${fault}`}`,
    names,
  );
  const kind = `${replicaLevel(replica, shard)}${isLeader ? " leader" : ""}`;
  return h("span", { class: `dot ${kind}`, role: "img", title: label, "aria-label": label });
}

export const operationsPage = {
  questions: () => ["operations"],
  title: () => "Operations",
  render(_where, answer) {
    const { open, ended, head } = answer;
    const more = head.operationsOpen - open.length;
    return [
      h("h1", {}, "Operations"),
      h("h2", {}, "In progress"),
      open.length === 0 && h("p", { class: "quiet" }, "None."),
      h(
        "div",
        { class: "operations" },
        open.map((row) => operation(row, answer)),
      ),
      more > 0 && h("p", {}, `and ${number(more)} more`),
      h("h2", {}, "Ended"),
      ended.length === 0 && h("p", { class: "quiet" }, "None."),
      h(
        "div",
        { class: "operations" },
        ended.map((row) => operation(row, answer)),
      ),
    ];
  },
};

export const eventsPage = {
  questions: ({ params }) => [`events?${only(params, "before")}`],
  title: () => "Events",
  render: ({ params }, answer) => [
    h("h1", {}, "Events"),
    events(answer.events, answer),
    h(
      "p",
      { class: "pager" },
      params.has("before") && h("a", { href: "#/events", rel: "first" }, "Latest"),
      answer.older > 0
        ? h("a", { href: `#/events?before=${answer.older}`, rel: "next" }, "Older")
        : h("span", { class: "quiet" }, "The masters keep no older events."),
    ),
  ],
};

function sortField(params) {
  const sort = params.get("sort") ?? "";
  const options = Object.entries(SORTS).map(([value, text]) => h("option", { value, selected: value === sort }, text));
  return h("label", {}, "Sort by ", h("select", { "data-param": "sort" }, options));
}

function filters(params, states, hint, ...more) {
  const state = params.get("state") ?? "";
  const option = (value, text) => h("option", { value, selected: value === state }, text);
  const listed = states.map((one) => option(one, one === "trouble" ? `any but ${states[1]}` : one));
  const known = states.includes(state) || state === "" ? [] : [option(state, state)];
  return h(
    "form",
    { class: "filters", role: "search" },
    h("label", {}, "Search ", searchField(params, hint)),
    h("label", {}, "State ", h("select", { "data-param": "state" }, option("", "any"), listed, known)),
    more,
  );
}

function searchField(params, hint) {
  const value = params.get("search") ?? "";
  return h("input", {
    type: "search",
    "data-param": "search",
    placeholder: hint,
    value,
    maxlength: SEARCH_LENGTH_MAX,
    autocomplete: "off",
  });
}

function pager({ params, name, found, first, count, last, back }) {
  if (found === 0) return h("p", { class: "quiet" }, "No matches.");
  const to = (after) => {
    const query = only(params, "state", "search", "host");
    if (after > 0) query.set("after", String(after));
    return `#/${name}?${query}`;
  };
  const range =
    count === found || count === 0
      ? `${number(found)} in total`
      : `${number(first + 1)} to ${number(first + count)} of ${number(found)}`;
  return h(
    "p",
    { class: "pager" },
    first > 0 && h("a", { href: to(count === 0 ? 0 : back), rel: "prev" }, "Back"),
    h("span", { class: "quiet" }, range),
    first + count < found && h("a", { href: to(last), rel: "next" }, "Next"),
  );
}
