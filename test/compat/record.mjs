/**
 * Records everything that a checkout offers to programs and users: exports, gRPC calls, commands, settings, error
 * codes, metrics. The record of a released commit is test/compat/<commit>/surface.json; surface.integration.test.ts compares the
 * product with that of the previous release.
 *
 *   node test/compat/record.mjs <checkout> <file>  writes the record of a built checkout: once per release
 *   node test/compat/record.mjs <checkout>         prints it
 */
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { createInterface } from "node:readline";
import { fileURLToPath, pathToFileURL } from "node:url";
import { promisify } from "node:util";
import protobuf from "protobufjs";
import { freePortTriples } from "../../dist/deploy/cli/local/ports.js";

const [checkout = ".", target] = process.argv.slice(2);
const root = resolve(checkout);
const load = (path) => import(pathToFileURL(join(root, "dist", path)).href);

/** Types of the exports in the format of test/repo/api.txt, as lines. */
async function api() {
  const script = fileURLToPath(new URL("../../deploy/build/gen-api.mjs", import.meta.url));
  const args = [script, "--whole", join(root, "dist")];
  const { stdout } = await promisify(execFile)(process.execPath, args, { maxBuffer: 2 ** 26 });
  return stdout.trimEnd().split("\n");
}

/** gRPC calls with request and response types; fields and enum values with their numbers. */
function proto() {
  const folder = join(root, "proto");
  const files = readdirSync(folder).filter((name) => name.endsWith(".proto"));
  const all = new protobuf.Root();
  all.loadSync(
    files.map((name) => join(folder, name)),
    { keepCase: true },
  );
  all.resolveAll();
  const found = {};
  const visit = (item) => {
    const name = item.fullName.slice(1);
    if (item instanceof protobuf.Service) {
      for (const { name: call, ...method } of item.methodsArray) {
        const stream = (is, type) => `${is ? "stream " : ""}${type.fullName.slice(1)}`;
        const { requestStream, resolvedRequestType, responseStream, resolvedResponseType } = method;
        const [takes, answers] = [
          stream(requestStream, resolvedRequestType),
          stream(responseStream, resolvedResponseType),
        ];
        found[`rpc ${name}/${call}`] = `(${takes}) returns (${answers})`;
      }
    } else if (item instanceof protobuf.Type) {
      found[`message ${name}`] = "";
      for (const field of item.fieldsArray) {
        const type = field.resolvedType?.fullName.slice(1) ?? field.type;
        const full = field.map ? `map<${field.keyType}, ${type}>` : `${field.repeated ? "repeated " : ""}${type}`;
        found[`field ${name}.${field.name}`] = `${full} = ${field.id}`;
      }
    } else if (item instanceof protobuf.Enum) {
      for (const [value, id] of Object.entries(item.values)) found[`value ${name}.${value}`] = String(id);
    }
    for (const nested of item.nestedArray ?? []) visit(nested);
  };
  visit(all);
  return found;
}

/**
 * Verbs with their arguments, flags with their short forms, including hidden ones. `<>` is required, `[]` is optional.
 */
async function commands() {
  const [{ buildProgram }, { addSettings }] = [
    await load("deploy/cli/program/program.js"),
    await load("deploy/cli/common/settings.js"),
  ];
  const found = {};
  const visit = (command, path) => {
    const words = command.registeredArguments.map(({ required, variadic }) => {
      return `${required ? "<" : "["}${variadic ? "…" : ""}${required ? ">" : "]"}`;
    });
    for (const name of [path, ...command.aliases().map((alias) => path.replace(/\S+$/, alias))]) {
      found[name] = words.join(" ");
      for (const option of command.options) {
        const { required, optional, variadic, mandatory, envVar } = option;
        const value = required ? "<" : optional ? "[" : "";
        const more = variadic ? "…" : "";
        const end = required ? ">" : optional ? "]" : "";
        const form = [value + more + end, mandatory && "must be given", envVar].filter(Boolean).join(" ");
        for (const flag of [option.long, option.short]) if (flag) found[`${name} ${flag}`] = form;
      }
      for (const verb of command.commands) visit(verb, `${name} ${verb.name()}`);
    }
  };
  visit(
    buildProgram(() => {}, addSettings),
    "drumline",
  );
  return found;
}

/** Sample values in text and YAML form for every kind of setting, except free text. */
const SAMPLES = [
  ...["/a/b", "true", "false", "0", "1", "2", "20", "7000", "500ms", "5s", "2m", "4h", "7d", "info", "debug"],
  ...["zone=a,machine=m1", "host:1", "host:1,host:2", "127.0.0.1:0", "[::1]:7400", "7400,7410"],
  ...["nats://a:4222", "nats://u:p@a:4222,tls://b:4222", "6ec0bd7f-11c0-43da-975e-2a8ad9ebae0b"],
  ...[0, 1, 2, 20, 7000, true, false, ["host:1"], [7400, 7410], ["nats://a:4222"], { zone: "a" }],
];
const TEXTS = ["a"];
const LISTS = ["a", "a,b", ["a", "b"]];
const TIMES = ["0 3 * * *", "*/5 1-4 * * 1"];

/** Settings with their flag, environment variable, and the parsed value of each accepted sample. */
async function settings() {
  const { SCHEMAS, settingsOf } = await load("shared/config/schema.js");
  const found = {};
  for (const kind of Object.keys(SCHEMAS)) {
    for (const { key, flag, env } of settingsOf(kind)) {
      found[`${kind} ${key}`] = `${flag} ${env}`;
      const read = (sample) => SCHEMAS[kind].shape[key].safeParse(sample);
      const { data } = read("a");
      const free = Array.isArray(data) ? [...LISTS, ...SAMPLES] : data === undefined ? SAMPLES : TEXTS;
      for (const sample of /(Schedule|Window)$/.test(key) ? TIMES : free) {
        const { success, data } = read(sample);
        if (success) found[`${kind} ${key}: ${JSON.stringify(sample)}`] = JSON.stringify(data);
      }
    }
  }
  return found;
}

async function errors() {
  const { ERROR_CODES } = await load("shared/errors.js");
  return Object.fromEntries(Object.keys(ERROR_CODES).map((code) => [code, ""]));
}

/**
 * The type of each metric, with the labels that Drumline sets. Includes the metrics of processes, of a host with
 * `shardMetrics`, and those that occur only in the code.
 */
async function metrics() {
  const folder = mkdtempSync(join(tmpdir(), "drumline-record-"));
  // Stands in for NATS: it accepts connections and never answers.
  const silent = createServer((socket) => socket.on("error", () => {}));
  try {
    const at = await portOf(silent);
    const place = (kind) => ["--data", join(folder, kind), "--deployment-id", "7", "--nats", `nats://127.0.0.1:${at}`];
    const raft = `127.0.0.1:${(await freePortTriples(1))[0]}`;
    const texts = await Promise.all([
      scrape("master", [...place("master"), "--masters", raft, "--raft-address", raft]),
      scrape("nodehost", [...place("nodehost"), "--raft-address", "127.0.0.1:0"]),
      libraryMetrics(join(folder, "library")),
    ]);
    return { ...namedMetrics(), ...Object.assign({}, ...texts.map(metricsIn)) };
  } finally {
    silent.close();
    rmSync(folder, { recursive: true, force: true, maxRetries: 20 });
  }
}

async function portOf(server) {
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  return server.address().port;
}

async function scrape(kind, args) {
  const any = ["--api-address", "127.0.0.1:0", "--http-address", "127.0.0.1:0", "--log-level", "error", "--json"];
  const script = join(root, "deploy", "drumline.cjs");
  // With an IPC channel the process ends when this one does.
  const child = spawn(process.execPath, [script, kind, ...args, ...any], {
    stdio: ["ignore", "pipe", "inherit", "ipc"],
  });
  const ended = once(child, "exit");
  try {
    for await (const line of createInterface({ input: child.stdout })) {
      const { event, httpAddress } = JSON.parse(line);
      if (event === "ready") return await (await fetch(`http://${httpAddress}/metrics`)).text();
    }
    throw new Error(`${kind} ended before it was ready`);
  } finally {
    child.kill();
    await ended;
  }
}

async function libraryMetrics(dataDir) {
  const { NodeHost } = await load("nodehost/index.js");
  const { kvApp } = await load("nodehost/apps/index.js");
  const host = await NodeHost.open({ raftAddress: "127.0.0.1:0", dataDir, shardMetrics: true });
  try {
    const initialMembers = new Map([[1, host.raftAddress]]);
    await host.startReplica(initialMembers, false, kvApp().create, { shardId: 1, replicaId: 1 });
    return host.writeHealthMetrics();
  } finally {
    await host.close();
  }
}

function metricsIn(text) {
  const found = {};
  for (const [, name, type] of text.matchAll(/^# TYPE (\S+) (\w+)$/gm)) {
    const sample = new RegExp(`^${name}(?:_bucket)?\\{(.*)\\} `, "m").exec(text)?.[1] ?? "";
    // Metrics of Node itself have some labels only when there is something to count.
    const labels = name.startsWith("drumline_") ? [...sample.matchAll(/(\w+)="/g)].map(([, label]) => label) : [];
    found[name] = [type, ...labels.sort()].join(" ");
  }
  return found;
}

/** Metrics that are registered only after a certain event. */
function namedMetrics() {
  const found = {};
  for (const name of readdirSync(join(root, "dist"), { recursive: true })) {
    if (!/^(shared|nodehost|master)\/.*\.js$/.test(name) || name.endsWith(".test.js")) continue;
    const code = readFileSync(join(root, "dist", name), "utf8");
    for (const [, type, metric] of code.matchAll(/\.(counter|gauge|histogram)\(\s*"(drumline_\w+)"/g))
      found[metric] = type;
  }
  return found;
}

const sorted = (found) => Object.fromEntries(Object.entries(found).sort(([a], [b]) => (a < b ? -1 : 1)));
const parts = { proto: proto(), commands: await commands(), settings: await settings(), errors: await errors() };
const [types, measured] = await Promise.all([api(), metrics()]);
const record = { ...parts, metrics: measured };
const surface = Object.fromEntries(Object.entries(record).map(([part, found]) => [part, sorted(found)]));
const text = `${JSON.stringify({ ...surface, api: types }, undefined, 2)}\n`;
if (target === undefined) process.stdout.write(text);
else writeFileSync(target, text);
