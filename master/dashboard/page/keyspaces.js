/** The page about keyspaces: what fails or waits, how many objects there are, and how often and how fast they run. */
import { h } from "./dom.js";
import { bar, duration, icon, levelOf, limitsLine, linked, number, pill, plural, shardLink, table } from "./parts.js";

const FULL_PERCENT = 80;

export const keyspacesPage = {
  questions: ({ params }) => [
    params.has("name") ? `keyspaces?${new URLSearchParams({ name: params.get("name") })}` : "keyspaces",
  ],
  title: (_where, { keyspace }) => (keyspace === undefined ? "Objects" : headingOf(keyspace)),
  render({ isStale }, { keyspaces, more, keyspace, names }) {
    if (keyspace === undefined) {
      const command = h("code", {}, "drumline keyspace create");
      return [
        h("h1", {}, "Objects"),
        h("p", { class: "quiet" }, "Objects live in a keyspace, and there is none yet: ", command, " creates one."),
      ];
    }
    const choice = keyspaces.length > 1 && tabs(keyspaces, keyspace, more);
    const shards = h("section", { "data-key": "shards" }, h("h2", {}, "Shards"), shardMap(keyspace));
    if (keyspace.holdsObjects === false) {
      const what = `App ${keyspace.app} is a state machine without objects, so this page shows only its shards.`;
      return [choice, h("h1", {}, headingOf(keyspace)), quiet(what), limitsLine(keyspace), shards];
    }
    return [
      choice,
      verdict(keyspace, names, isStale),
      limitsLine(keyspace),
      keyspace.shardsReported > 0 && tiles(keyspace),
      keyspace.failing > 0 && h("section", { "data-key": "failing" }, failingWork(keyspace)),
      h("section", { "data-key": "methods" }, h("h2", {}, "Commands and queries"), methods(keyspace)),
      h(
        "div",
        { class: "halves", "data-key": "halves" },
        h("section", {}, h("h2", {}, "Types"), types(keyspace)),
        h("section", {}, h("h2", {}, "Hot keys"), hotKeys(keyspace)),
      ),
      shards,
    ];
  },
};

const headingOf = ({ name, holdsObjects }) => `${holdsObjects === false ? "Keyspace" : "Objects in"} ${name}`;
const pageOf = (name) => `#/keyspaces?${new URLSearchParams({ name })}`;
const quiet = (...text) => h("p", { class: "quiet" }, text);
const rounded = (value) => number(value < 10 ? Number(value.toPrecision(2)) : Math.round(value));
const timeText = (ms) => (ms < 1_000 ? `${rounded(ms)}\u00a0ms` : `${rounded(ms / 1_000)}\u00a0s`);
const nameOf = ({ type, method }) => h("span", {}, h("span", { class: "quiet" }, type, method && "."), method);

/** Which command explains the problems of a keyspace. */
function nextStep(name) {
  const command = (verb) => h("code", {}, `drumline object ${verb} ${name}`);
  return ["Run ", command("errors"), " to see what failed and why, or ", command("status"), " to see pending tasks."];
}

/** The problems of all keyspaces, for the overview; false if there are none. */
export function objectProblems(keyspaces, names) {
  const lines = keyspaces.flatMap(({ name, problems }) =>
    problems.map((text) => h("li", {}, h("a", { href: pageOf(name) }, `Keyspace ${name}`), ": ", linked(text, names))),
  );
  if (lines.length === 0) return false;
  const step = h("p", {}, nextStep(keyspaces.length === 1 ? keyspaces[0].name : "KEYSPACE"));
  return h("section", { class: "notes warn" }, h("h2", {}, "Objects"), h("ul", {}, lines), step);
}

function tabs(keyspaces, shown, more) {
  const links = keyspaces.map(({ name, problems }) => {
    const attributes = { href: pageOf(name), "aria-current": name === shown.name && "true", "data-key": name };
    return h("a", attributes, problems.length > 0 && icon("warn"), name);
  });
  return h("p", { class: "tabs" }, links, more > 0 && h("small", {}, `and ${number(more)} more`));
}

function verdict({ name, app, shards, shardsReported, problems, isAuto, growth }, names, isStale) {
  const missing = shards - shardsReported;
  const level = problems.length > 0 ? "warn" : missing > 0 || isStale ? "idle" : "ok";
  const sentence = (text) => linked(`${text[0].toUpperCase()}${text.slice(1)}.`, names);
  const why = "only a current report from a shard's leader has them";
  return h(
    "section",
    { class: `verdict ${level}`, "aria-live": "polite", "data-key": "verdict" },
    icon(level),
    h(
      "div",
      {},
      h(
        "h1",
        {},
        `Objects in ${name} `,
        h("small", {}, `app ${app}, ${plural(shards, "shard")}${isAuto ? " (auto)" : ""}`),
      ),
      problems.map((text) => h("p", { class: "problem" }, sentence(text))),
      problems.length > 0 && h("p", {}, nextStep(name)),
      level === "ok" && h("p", {}, "Nothing is failing, and nothing is overdue."),
      Boolean(growth) && h("p", { class: "growth" }, sentence(growth)),
      missing > 0 && h("p", {}, `These figures exclude ${plural(missing, "shard")}: ${why}.`),
    ),
  );
}

function tiles({ objects, alarms, timers, effects, perSecond, messages, failing, waitingMs, budget }) {
  const tile = (title, value, ...more) =>
    h("figure", { class: "panel tile" }, h("figcaption", {}, title), h("strong", {}, value), more);
  const note = (...text) => h("small", {}, text);
  const waits = waitingMs > 0 ? `overdue by ${duration(waitingMs)}` : failing > 0 ? "failing ones included" : "";
  return h(
    "div",
    { class: "panels tiles", "data-key": "tiles" },
    tile(
      "Objects",
      number(objects),
      note(`${number(alarms)} with an alarm`, timers > 0 && `, ${plural(timers, "timer")}`),
    ),
    tile("Runs per second", rounded(perSecond), note("mean of the last minute")),
    tile("Pending messages", number(messages), note(waits || "none is overdue")),
    effects > 0 && tile("Unfinished effects", number(effects), note("running, or waiting for an attempt")),
    tile(
      "Nearest limit",
      `${number(budget.percent)} %`,
      bar(budget.percent / 100, `${budget.percent} % used`, budget.percent >= FULL_PERCENT ? "bad" : ""),
      budget.percent > 0
        ? note(`of the capacity for ${budget.text}, `, shardLink(budget.shardId))
        : note("of the capacity for answers, messages and effects"),
    ),
  );
}

function failingWork({ name, failingMethods }) {
  const rows = failingMethods.map((row) => [
    nameOf(row),
    number(row.count),
    [
      row.count > row.stopped && pill("warn", "retried, at least hourly"),
      " ",
      row.stopped > 0 && pill("bad", `${number(row.stopped)} stopped after crashing hosts`),
    ],
  ]);
  return [
    h("h2", {}, "Failing tasks"),
    table(["Method", "Failing", "Next run"], rows),
    quiet("After a fix, ", h("code", {}, `drumline object retry ${name}`), " retries them immediately."),
  ];
}

/** A rate, with a bar that compares it with the highest one of its table. */
function rate(perSecond, rows) {
  const most = Math.max(...rows.map((row) => row.perSecond));
  const share = bar(perSecond / (most || 1), `${rounded(perSecond)} per second`);
  return h("span", { class: "rate" }, h("span", {}, rounded(perSecond)), share);
}

function methods({ methods: all, moreMethods }) {
  if (all.length === 0) return quiet("Nothing has run in the last minute.");
  const count = (value) => (value === 0 ? h("span", { class: "quiet none" }, "–") : number(value));
  const rows = all.map((row) => [
    nameOf(row),
    rate(row.perSecond, all),
    timeText(row.medianMs),
    timeText(row.p99Ms),
    count(row.refused),
    count(row.rejected),
    row.failed > 0 ? pill("bad", number(row.failed)) : count(0),
  ]);
  return [
    h(
      "div",
      { class: "figures" },
      table(["Method", "Per second", "Median", "p99", "Refused", "Rejected", "Failed"], rows),
    ),
    quiet(
      moreMethods > 0 && `${number(moreMethods)} less frequent methods are not shown. `,
      "Covers the last minute, including alarms, messages, timers and effects. Refused: the method threw a Refusal. ",
      "Rejected: invalid arguments or an unauthorized caller. Failed: the method threw another error.",
    ),
  ];
}

function types({ types: all }) {
  if (all.length === 0) return quiet("No objects are reported.");
  const rows = all.map(({ type, count, perSecond }) => [type, number(count), rate(perSecond, all)]);
  return h("div", { class: "figures" }, table(["Type", "Objects", "Per second"], rows));
}

function hotKeys({ showsKeys, hotKeys: all }) {
  if (!showsKeys) {
    const setting = h("code", {}, "objectsShowKeys");
    return quiet("Keys are hidden, because this page has no login. Hosts with the setting ", setting, " show them.");
  }
  if (all.length === 0) return quiet("No hot keys.");
  const rows = all.map(({ type, key, perSecond }) => [
    h("span", {}, h("span", { class: "quiet" }, `${type} `), h("bdi", {}, key)),
    rate(perSecond, all),
  ]);
  return h("div", { class: "figures" }, table(["Object", "Per second"], rows));
}

function shardMap({ shardStates }) {
  const cells = shardStates.map(({ shardId, state }) => {
    const label = `shard ${shardId}: ${state}`;
    const attributes = { class: `shard ${levelOf(state)}`, title: label, "aria-label": label };
    return h("a", { ...attributes, href: `#/shard/${shardId}` }, String(shardId));
  });
  return h("div", { class: "shards" }, cells);
}
