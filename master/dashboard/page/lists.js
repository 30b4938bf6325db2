/** Lists of hosts, shards, operations and events, with search and paging. */
import { h } from "./dom.js";
import { bytes, events, hostLink, linked, number, operation, shardLink, statePill, table, when } from "./parts.js";

const HOST_STATES = ["trouble", "up", "suspect", "disconnected", "down", "maintenance", "stopping"];
/** Sort orders of the shards, by the value of `sort`. */
const SORTS = { "": "id", writes: "most writes", reads: "most reads", size: "largest" };
const SHARD_STATES = ["trouble", "healthy", "creating", "degraded", "unavailable", "tombstoned"];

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
      [statePill(host.state), host.wanted !== "none" && host.wanted !== host.state && statePill(host.wanted)],
      host.zone,
      host.machine,
      host.version || "?",
      host.startedAtMs > 0 && when(host.startedAtMs, head),
      number(host.members),
      number(host.leaders),
      number(host.writesPerSecond),
      host.diskUsedBytes > 0 && `${bytes(host.diskUsedBytes)}, ${bytes(host.diskFreeBytes)} free`,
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
        back: after - limit,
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
export function shardTable({ shards, found, before, names }, params, name) {
  const rows = shards.map((shard) => {
    const leader = shard.replicas.find((replica) => replica.isLeader);
    const members = shard.replicas.map((replica) => member(replica, names));
    return [
      shardLink(shard.shardId, shard.name),
      statePill(shard.state),
      shard.app,
      h("span", { class: "members" }, members),
      leader === undefined ? "none" : hostLink(leader.hostId, names),
      number(shard.load?.writesPerSecond),
      number(shard.load?.readsPerSecond),
      shard.load?.sizeBytes > 0 && bytes(shard.load.sizeBytes),
      linked(shard.reason, names),
    ];
  });
  const last = shards.at(-1)?.shardId ?? 0;
  const pages = { params, name, found, first: before, count: shards.length, last, back: before > 0 ? 0 : -1 };
  const headers = ["Shard", "State", "App", "Members", "Leader", "Writes/s", "Reads/s", "Size", "Details"];
  const isSorted = Boolean(params.get("sort")) && found > shards.length;
  const first = isSorted && h("p", { class: "quiet" }, `The first ${shards.length} of ${number(found)}.`);
  return [table(headers, rows), first || pager(pages)];
}

function member({ hostId, replicaId, isLeader, running, fault }, names) {
  const label = `replica ${replicaId} on ${names[hostId] ?? hostId}${isLeader ? ", leads" : ""}${fault && `: ${fault}`}`;
  const kind = `${running ? (fault === "" ? "ok" : "warn") : "bad"}${isLeader ? " leader" : ""}`;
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
  questions: () => ["events"],
  title: () => "Events",
  render: (_where, answer) => [h("h1", {}, "Events"), events(answer.events, answer)],
};

function sortField(params) {
  const sort = params.get("sort") ?? "";
  const options = Object.entries(SORTS).map(([value, text]) => h("option", { value, selected: value === sort }, text));
  return h("label", {}, "Sort by ", h("select", { "data-param": "sort" }, options));
}

function filters(params, states, hint, ...more) {
  const state = params.get("state") ?? "";
  const option = (value, text) => h("option", { value, selected: value === state }, text);
  const named = states.map((one) => option(one, one === "trouble" ? "any unhealthy state" : one));
  const known = states.includes(state) || state === "" ? [] : [option(state, state)];
  return h(
    "form",
    { class: "filters", role: "search" },
    h("label", {}, "Search ", searchField(params, hint)),
    h("label", {}, "State ", h("select", { "data-param": "state" }, option("", "any"), named, known)),
    more,
  );
}

function searchField(params, hint) {
  const value = params.get("search") ?? "";
  return h("input", { type: "search", "data-param": "search", placeholder: hint, value, autocomplete: "off" });
}

function pager({ params, name, found, first, count, last, back }) {
  if (found === 0) return h("p", { class: "quiet" }, "No matches.");
  const to = (after) => {
    const query = only(params, "state", "search", "host");
    if (after > 0) query.set("after", String(after));
    return `#/${name}?${query}`;
  };
  const isAll = count === found;
  const range = isAll
    ? `${number(found)} in total`
    : `${number(first + 1)} to ${number(first + count)} of ${number(found)}`;
  return h(
    "p",
    { class: "pager" },
    back >= 0 && h("a", { href: to(back), rel: "prev" }, "Back"),
    h("span", { class: "quiet" }, range),
    first + count < found && h("a", { href: to(last), rel: "next" }, "Next"),
  );
}
