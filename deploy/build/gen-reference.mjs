/**
 * Writes docs/reference/configuration.md, docs/reference/commands.md and docs/reference/metrics.md from the compiled settings, commands and metrics.
 *
 *   node deploy/build/gen-reference.mjs                 writes the three pages from dist
 *   node deploy/build/gen-reference.mjs --print <dist>  prints them as JSON, made from that folder (the tidy test)
 *
 * Run after `npm run build`, whenever a setting, a command or a metric changes. Opens a host on a free port of
 * 127.0.0.1 and a temporary directory, to ask it for its metrics.
 */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";

const root = resolve(fileURLToPath(import.meta.url), "..", "..", "..");
const [flag, from] = process.argv.slice(2);
const print = flag === "--print";
const dist = print ? resolve(from) : join(root, "dist");
const load = (path) => import(pathToFileURL(join(dist, path)).href);

const source = (what) =>
  `Generated from ${what} by \`node deploy/build/gen-reference.mjs\`, after \`npm run build\`.\n`;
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
  const { SCHEMAS, settingsOf } = await load("shared/config/schema.js");
  const [masters, hosts] = ["master", "nodehost"].map((kind) => new Map(settingsOf(kind).map((s) => [s.key, s])));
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
and \`--down-after\` on the command line. A flag wins over the environment, the environment over the file, and the file
over the default. \`npx drumline config print\` shows every value and where it comes from.

Durations are numbers with a unit, such as \`500ms\`, \`10s\`, \`5m\` or \`1h\`. In lists, commas separate the parts.

\`serve\` takes the settings of all three tables. Its \`ports\` are 7500 by default.

## Masters and hosts

${table(head, rows(shared, "nodehost"))}

## Only masters

${table(head, rows([...id(masters), ...only(masters, hosts)], "master"))}

## Only hosts

${table(head, rows([...id(hosts), ...only(hosts, masters)], "nodehost"))}

\`--label key=value\` adds one label to those of the environment or the file, or replaces the one with the same key.
\`--app-module <path>\` adds one app module to \`kv\`, \`kv-disk\` and the \`apps\` there. Both may be given several
times.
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
\`npx drumline <command> --help\` prints the same. \`serve\`, \`master\` and \`nodehost\` also take every
[setting](configuration.md) as an option. A host is named by its id, the beginning of its id, or its Raft address; a
shard by its id or name.

Options of all commands:

${optionsOf(program).join("\n")}

| exit code | meaning |
|---|---|
| 0 | done |
| 1 | failed |
| 2 | wrong arguments or settings |
| 3 | no master or host could be reached |
| 4 | no answer in time: the outcome is unknown |
| 70 | a process ended because its disk failed, or its directory cannot be used any more |

Orders that cannot be taken back need \`--yes\`. Without it they say what would happen, change nothing, and exit 1. With
\`--dry-run\` they do the same and exit 0. Other orders have \`--dry-run\` where it is listed.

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
  const names = new Set(all.map(({ name }) => name));
  // If a duration is exported in both units, only the metric in seconds is listed.
  const listed = all.filter(({ name }) => !names.has(name.replace(/_ms$/, "_seconds")) || !name.endsWith("_ms"));
  const ofReplicas = listed.filter(({ name }) => name.startsWith("drumline_raftnode_"));
  const ofHosts = listed.filter((metric) => !ofReplicas.includes(metric));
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

${source("what a host and a master report")}
Every process has them in the format of Prometheus on its third port, at \`/metrics\`, together with those of Node
(\`nodejs_…\`, \`process_…\`). In a program, \`writeHealthMetrics()\` of a host returns them. Durations are in seconds;
the same ones in milliseconds (\`…_ms\`) serve older dashboards.

The gauges \`nodejs_eventloop_lag_…\` say how late a timer was that fires every 100 ms. An idle process shows about 0. A
block of the event loop that is shorter than 100 ms may be missed, and a longer one may seem up to 100 ms shorter.

## Hosts

${table(head, rows(ofHosts))}

\`drumline_directory_refused\` appears, with value 1, on a host whose data directory peers or masters refuse.
\`drumline_bus_connected\` appears on a host with masters, and is 1 if it is connected to NATS and has all its subscriptions.
\`drumline_certificate_expiry_timestamp_seconds\` appears on hosts and masters with TLS, and says when the process's
certificate (\`certificate="own"\`) and its CA (\`certificate="ca"\`) expire.
\`drumline_access_files_refused\` appears there too, and is 1 while a change of the certificate files
(\`files="certificates"\`) or of the token file (\`files="tokens"\`) is refused.
\`drumline_object_stray_errors_total\` counts the rejections and exceptions that objects left unhandled.

## Objects

A host counts the runs of all its replicas. Its gauges cover the shards that it leads, so add them up over all hosts, or
take the highest time or ratio. No label holds a key, and the keyspace is empty for a shard that belongs to none.

${table(head, rows(ofObjects))}

## Replicas

In \`writeHealthMetrics()\` of a host that was opened with \`shardMetrics: true\`, labelled \`shardid\` and
\`replicaid\`.

${table(head, rows(ofReplicas))}

## Masters

What only the leading master knows is 0 at the others, so the sum over all masters is right. All masters have the
times of backups; take the highest.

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
