/**
 * Writes docs/reference/configuration.md, docs/reference/commands.md and docs/reference/metrics.md from the compiled settings, commands and metrics.
 *
 *   node deploy/build/gen-reference.mjs                 writes the three pages from dist
 *   node deploy/build/gen-reference.mjs --print <dist>  prints them as JSON, made from that folder (the repository test)
 *
 * Run after `npm run build`, whenever a setting, a command or a metric changes. Opens a host on a free port of
 * 127.0.0.1 and a temporary directory, to ask it for its metrics.
 */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { pathToFileURL } from "node:url";

const root = resolve(import.meta.dirname, "..", "..");
const [flag, from] = process.argv.slice(2);
const print = flag === "--print";
const dist = print ? resolve(from) : join(root, "dist");
const load = (path) => import(pathToFileURL(join(dist, path)).href);

const source = (what) => `Generated from ${what} by \`npm run docs\`.\n`;
const cell = (text) => text.replaceAll("|", "\\|").replaceAll("\n", " ");
const table = (head, rows) =>
  [head, ...rows]
    .map((row) => `| ${row.map(cell).join(" | ")} |`.replaceAll("|  |", "| |"))
    .toSpliced(1, 0, `|${"---|".repeat(head.length)}`)
    .join("\n");

/** A default value, if there is one, or whether the setting is required. */
function defaultOf({ def }, text) {
  if (text !== "") return `\`${text}\``;
  return ["optional", "default", "prefault"].includes(def.type) ? "" : "required";
}

async function configuration() {
  const { UNUSED_SETTINGS, SCHEMAS, settingsOf } = await load("shared/config/schema.js");
  // A setting that one kind of process accepts but ignores is listed only in the table of the other kind.
  const used = (kind) => settingsOf(kind).filter(({ key }) => UNUSED_SETTINGS[kind][key] === undefined);
  const [masters, hosts] = ["master", "nodehost"].map((kind) => new Map(used(kind).map((s) => [s.key, s])));
  const rows = (settings, kind) =>
    settings.map(({ key, help, defaultText }) => [
      `\`${key}\``,
      defaultOf(SCHEMAS[kind].shape[key], defaultText),
      help,
    ]);
  const only = (settings, others) => [...settings.values()].filter(({ key }) => !others.has(key));
  // Masters require `deploymentId` and hosts do not, so both tables list it.
  const shared = [...hosts.values()].filter(({ key }) => masters.has(key) && key !== "deploymentId");
  const id = (settings) => [settings.get("deploymentId")];
  const head = ["setting", "default", "meaning"];
  return `# Settings

${source("`shared/config/schema.ts`")}
Each setting has three names, for example \`downAfter\` in \`drumline.yaml\`, \`DRUMLINE_DOWN_AFTER\` in the environment
and \`--down-after\` on the command line. Flags take precedence over environment variables, which take precedence
over the file. \`npx drumline config print\` shows every value and where it comes from.

Durations are numbers with a unit, such as \`500ms\`, \`10s\`, \`5m\` or \`1h\`. Separate list items with commas.

A relative path in the file is relative to the file's directory. If \`data\` or \`walDir\` has no data there, but has
data in the working directory, the process refuses to start, and names both directories. Certificates, modules and other inputs
that are not beside the file are taken from the working directory.

\`serve\` accepts the settings in all three tables. Its \`ports\` setting defaults to 7500.

## Masters and hosts

${table(head, rows(shared, "nodehost"))}

## Only masters

${table(head, rows([...id(masters), ...only(masters, hosts)], "master"))}

Each shard gets the masters' \`electionTicks\`, \`heartbeatTicks\`, \`snapshotEntries\` and \`compactionOverhead\` when it is
created, and keeps them. Hosts accept these four settings, but do not use them.

## Only hosts

${table(head, rows([...id(hosts), ...only(hosts, masters)], "nodehost"))}

\`--label key=value\` adds a label to those from the environment or the file, or overrides the label with that key.
\`--app-module <path>\` loads an app module in addition to \`kv\`, \`kv-disk\` and the configured \`apps\`. Both flags can be
repeated.
`;
}

function usageOf(command, path) {
  const words = command.registeredArguments.map((argument) => {
    const name = `${argument.name()}${argument.variadic ? "…" : ""}`;
    return argument.required ? `<${name}>` : `[${name}]`;
  });
  return [...path, ...words].join(" ");
}

/** A list item for each visible option of the command itself; global options belong to the program. */
function optionsOf(command) {
  return command.options
    .filter(({ hidden }) => !hidden)
    .map(({ flags, description, defaultValue }) => {
      const isShown = defaultValue !== undefined && defaultValue !== false && !Array.isArray(defaultValue);
      return `- \`${flags}\`: ${description}${isShown && defaultValue !== "" ? ` (default ${defaultValue})` : ""}`;
    });
}

async function commands() {
  const { buildProgram } = await load("deploy/cli/program/program.js");
  const program = buildProgram(
    () => {},
    (command) => command,
  );
  const parts = [];
  const walk = (command, path) => {
    const isGroup = command.commands.length > 0;
    if (!isGroup || path.length === 1) {
      const title = `${"#".repeat(path.length + 1)} ${usageOf(command, path)}`;
      const what = command.description();
      const text = `${what.charAt(0).toUpperCase()}${what.slice(1)}.`;
      parts.push([title, text, optionsOf(command).join("\n")].filter((part) => part !== "").join("\n\n"));
    }
    for (const next of command.commands) walk(next, [...path, next.name()]);
  };
  for (const command of program.commands) walk(command, [command.name()]);
  return `# Commands

${source("`deploy/cli/program/program.ts`")}
\`npx drumline <command> --help\` prints the same text. \`serve\`, \`master\` and \`nodehost\` also take every
[setting](configuration.md) as an option. Specify a host by its id, a prefix of its id, its name or its Raft address.
Specify a shard by its id or name.

All commands accept these options:

${optionsOf(program).join("\n")}

| exit code | meaning |
|---|---|
| 0 | success |
| 1 | failure |
| 2 | invalid arguments or settings |
| 3 | no master or host could be reached |
| 4 | timeout: the outcome is unknown |
| 70 | the process exited because its disk failed or its data directory became unusable |

Irreversible commands need \`--yes\`. Without it they show what would happen, change nothing, and exit with 1. With
\`--dry-run\` they do the same and exit with 0. Other commands support \`--dry-run\` where it is listed. A dry run also
exits with 0 if it finds that the command would need \`--force\` or \`--allow-pause\`. With \`--json\`, its field \`refused\` is then true.

${parts.join("\n\n")}
`;
}

/** Takes the place of a metrics registry and records names and help texts. */
class Recorder {
  rows = [];
  #add(name, help) {
    this.rows.push({ name, help });
    return { set() {}, add() {}, observe() {} };
  }
  gauge = (name, help) => this.#add(name, help);
  counter = (name, help) => this.#add(name, help);
  histogram = (name, help) => this.#add(name, help);
}

async function metrics() {
  const { NodeHost } = await load("nodehost/index.js");
  const { updateMasterMetrics } = await load("deploy/server/master-metrics.js");
  const dataDir = mkdtempSync(join(tmpdir(), "drumline-metrics-"));
  const host = await NodeHost.open({
    raftAddress: "127.0.0.1:0",
    apiAddress: "127.0.0.1:0",
    dataDir: join(dataDir, "host"),
    shardMetrics: true,
  });
  const text = host.writeHealthMetrics();
  await host.close();
  rmSync(dataDir, { recursive: true, force: true });
  const all = [...text.matchAll(/^# HELP (\S+) (.*)\n# TYPE \S+ (\S+)$/gm)].map(([, name, help, kind]) => {
    return { name, help, kind };
  });
  const ofReplicas = all.filter(({ name }) => name.startsWith("drumline_raftnode_"));
  const ofHosts = all.filter((metric) => !ofReplicas.includes(metric));
  const { objectMetrics } = await load("nodehost/objects/metrics/object-metrics.js");
  const ofObjects = objectMetrics({ keyspaces: new Map(), objects: [], failing: [], givenUp: [], runs: [] });
  const recorder = new Recorder();
  updateMasterMetrics(
    {
      store: { leadership: () => ({ leading: false, term: 0 }), view: () => ({ featureLevel: 1 }) },
      loop: { view: () => undefined },
      emptyMasters: { list: () => [] },
      backups: { endedAtMs: { complete: 0, failed: 0 } },
      options: { bus: { status: () => ({ connected: false }) } },
    },
    recorder,
  );
  const rows = (list) =>
    list.sort((a, b) => (a.name < b.name ? -1 : 1)).map(({ name, help, kind }) => [`\`${name}\``, kind, help]);
  const head = ["metric", "kind", "meaning"];
  return `# Metrics

${source("the metrics of a host and a master")}
Every process serves Prometheus metrics at \`/metrics\` on its HTTP port (\`ports\` + 2), including Node's own metrics
(\`nodejs_…\`, \`process_…\`). An embedded host returns its metrics from \`writeHealthMetrics()\`. Durations are in seconds.

The gauges \`nodejs_eventloop_lag_…\` measure the delay of a timer that fires every 100 ms. An idle process shows about 0.
An event loop stall shorter than 100 ms may be missed, and a longer stall may appear up to 100 ms shorter.

## Hosts

${table(head, rows(ofHosts))}

These metrics appear only where they apply:

- \`drumline_directory_refused\` is 1 on a host whose data directory is rejected by its peers or the masters.
- \`drumline_bus_connected\` appears on a host with masters, and is 1 if the host is connected to NATS and has all its subscriptions.
- \`drumline_certificate_expiry_timestamp_seconds\` appears on hosts and masters with TLS, and says when the process's
  certificate (\`certificate="own"\`) and its CA (\`certificate="ca"\`) expire.
- \`drumline_access_files_refused\` also appears with TLS, and is 1 while a change to the certificate files
  (\`files="certificates"\`) or the token file (\`files="tokens"\`) is rejected.
- \`drumline_leader_runs\` and \`drumline_leader_run_errors_total\` appear on a host with a replica of an app that has
  [\`whileLeader\`](../shards/leader-work.md). They count the calls that have not ended, and the errors that they threw.
- \`drumline_object_stray_errors_total\` counts the rejections and exceptions that objects left unhandled.

## Objects

A host's counters cover all its replicas, but its gauges cover only the shards that it leads. For a whole deployment, use
\`sum\` over all hosts, or \`max\` for durations and ratios. Labels never contain object keys. The \`keyspace\` label is empty
for a shard that belongs to no keyspace.

${table(head, rows(ofObjects))}

## Replicas

\`writeHealthMetrics()\` includes these metrics if the host was opened with \`shardMetrics: true\`. They have the labels
\`shardid\` and \`replicaid\`.

${table(head, rows(ofReplicas))}

## Masters

Only the leading master knows the state of hosts, shards and operations. The other masters report 0 for those metrics, so
use \`sum\` over all masters. Every master reports the backup timestamps, so use \`max\` for those.

${table(head, rows(recorder.rows.map((row) => ({ ...row, kind: "gauge" }))))}
`;
}

const pages = {
  "docs/reference/configuration.md": await configuration(),
  "docs/reference/commands.md": await commands(),
  "docs/reference/metrics.md": await metrics(),
};
if (print) process.stdout.write(JSON.stringify(pages));
else for (const [path, text] of Object.entries(pages)) writeFileSync(join(root, path), text);
