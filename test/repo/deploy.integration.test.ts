/**
 * Checks the files in deploy/ for Docker, systemd, Kubernetes, Prometheus and operators: they parse, their settings
 * exist and have valid values, references between them resolve, and the commands of the runbook exist.
 */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { readdirSync } from "node:fs";
import { createServer } from "node:http";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { parse, parseAllDocuments } from "yaml";
import { addSettings } from "../../deploy/cli/common/settings.js";
import { buildProgram } from "../../deploy/cli/program/program.js";
import { portAddressesOf } from "../../deploy/server/settings.js";
import { type ConfigFile, initFileText, loadConfig, settingsOf } from "../../shared/config/index.js";
import { printed } from "../kit/recipes.js";
import { ROOT, read } from "./scan.js";

type Kind = "master" | "nodehost";

const MASTERS = ["master-1:7400", "drumline-master-0.drumline-master:7400", "here:7400"];
const text = initFileText({ deploymentId: 7, masters: MASTERS, nats: ["nats://nats:4222"] });
/** The file that `drumline init` writes. */
const file: ConfigFile = { path: "drumline.yaml", text };

function filesIn(folder: string): string[] {
  return readdirSync(join(ROOT, folder)).map((name) => `${folder}/${name}`);
}

function valid(kind: Kind, where: string, env: Readonly<Record<string, string>>, flags: object = {}): void {
  const settings = Object.fromEntries(Object.entries(env).filter(([name]) => name.startsWith("DRUMLINE_")));
  assert.ok(Object.keys(settings).length + Object.keys(flags).length >= 4, where);
  const { values } = loadConfig(kind, { flags: { ...flags }, env: settings, file });
  assert.ok(values.data !== undefined && values.host !== "127.0.0.1", where);
  // These settings encrypt and authenticate all traffic between processes.
  assert.ok(values.tlsCa !== undefined && values.natsCa !== undefined, where);
  assert.equal(values.controlSignatures, "require", where);
}

interface Compose {
  readonly services: Readonly<
    Record<
      string,
      {
        readonly command?: readonly string[];
        readonly environment?: Record<string, string>;
        readonly volumes?: string[];
        readonly ports?: string[];
        readonly build?: { readonly target: string; readonly additional_contexts: object; readonly args: object };
      }
    >
  >;
  readonly volumes: Readonly<Record<string, unknown>>;
}

test("compose: every process gets valid settings, each its own name and volume", () => {
  const compose: Compose = parse(read("deploy/container/compose.yaml"), { merge: true });
  const data = new Set<string>();
  const counts = { master: 0, nodehost: 0 };
  for (const [name, { command = [], environment = {}, volumes = [] }] of Object.entries(compose.services)) {
    for (const volume of volumes) {
      const [from = ""] = volume.split(":");
      assert.ok(/^\.\.?\//.test(from) || from in compose.volumes, `${name}: ${volume}`);
    }
    const [kind] = command;
    if (kind !== "master" && kind !== "nodehost") continue;
    counts[kind] += 1;
    valid(kind, name, environment);
    assert.equal(environment["DRUMLINE_HOST"], name);
    data.add(volumes.find((volume) => volume.endsWith(":/data")) ?? "");
  }
  assert.deepEqual(counts, { master: 3, nodehost: 4 });
  assert.equal(data.size, 7);
});

test("compose: with the second file, every host runs the application and publishes the port of its objects", () => {
  const base: Compose = parse(read("deploy/container/compose.yaml"), { merge: true });
  const { services }: Compose = parse(read("deploy/container/compose.app.yaml"), { merge: true });
  const dockerfile = read("deploy/container/Dockerfile");
  const hosts = Object.keys(base.services).filter((name) => base.services[name]?.command?.[0] === "nodehost");
  assert.deepEqual(Object.keys(services), hosts);
  const apps = (/^ENV DRUMLINE_APPS="(.*)"$/m.exec(dockerfile)?.[1] ?? "").replace("$MODULE", "src/shop.js");
  for (const [name, { environment, ports = [], build }] of Object.entries(services)) {
    const env = { DRUMLINE_APPS: apps, ...base.services[name]?.environment, ...environment };
    const { values } = loadConfig("nodehost", { flags: {}, env, file });
    assert.ok(values.apps.includes("main=/app/src/shop.js"), name);
    assert.match(ports.join(), new RegExp(`^127\\.0\\.0\\.1:\\d+:${values.objectsPort}$`), name);
    if (build === undefined) continue;
    const [context, argument] = [Object.keys(build.additional_contexts), Object.keys(build.args)];
    for (const text of [` AS ${build.target}\n`, `--from=${context} `, `ARG ${argument}\n`])
      assert.ok(dockerfile.includes(text), text);
  }
});

test("systemd: every flag of a unit is a setting with a valid value", () => {
  for (const kind of ["master", "nodehost"] as const) {
    const unit = read(`deploy/systemd/drumline-${kind}.service`);
    const [, verb, words = ""] = /^ExecStart=\S+node \S+drumline\.cjs (\w+) (.*)$/m.exec(unit) ?? [];
    assert.equal(verb, kind);
    const given = [...words.replaceAll("%H", "here").matchAll(/(--[\w-]+) (\S+)/g)];
    const keys = new Map(settingsOf(kind).map(({ flag, key }) => [flag, key]));
    const flags: Record<string, string> = {};
    for (const [, flag = "", value = ""] of given) {
      const key = keys.get(flag);
      assert.ok(key !== undefined || flag === "--config", flag);
      if (key !== undefined) flags[key] = value;
    }
    const env = Object.fromEntries([...unit.matchAll(/^Environment=(\w+)=(.*)$/gm)].map(([, ...pair]) => pair));
    valid(kind, unit, env, flags);
  }
});

test("systemd: no unit leaves a core dump, which would hold keys", () => {
  const units = filesIn("deploy/systemd").map(read);
  assert.notEqual(units.length, 0);
  for (const unit of units) assert.match(unit, /^LimitCORE=0$/m);
});

test("systemd: a child that is killed for lack of memory does not stop the rest of its service", () => {
  const units = filesIn("deploy/systemd").filter((path) => read(path).includes("drumline.cjs"));
  assert.equal(units.length, 3);
  for (const path of units) assert.match(read(path), /^OOMPolicy=continue$/m, path);
});

test("docker: NATS has the same version everywhere, and no document signals a container", () => {
  const imageIn = (path: string): string => /image: (nats:\S+)/.exec(read(path))?.[1] ?? assert.fail(path);
  assert.equal(imageIn("deploy/container/compose.yaml"), imageIn("deploy/kubernetes/nats.yaml"));
  // Docker treats a container that got a signal as stopped by hand, and does not start it at the next boot.
  for (const path of ["deploy/README.md", "deploy/RUNBOOK.md"]) assert.doesNotMatch(read(path), /kill (--signal|-s)/);
});

test("kubernetes: the ports of NATS are declared as plain TCP, because the server speaks first", () => {
  const { metadata, spec } = parseAllDocuments(read("deploy/kubernetes/nats.yaml"))[0]?.toJS() ?? assert.fail();
  const ports: { port: number; appProtocol?: string }[] = spec.ports;
  for (const { appProtocol } of ports) assert.equal(appProtocol, "tcp");
  assert.equal(metadata.annotations["config.linkerd.io/opaque-ports"], ports.map(({ port }) => port).join());
});

test("docker: a process in a container leaves no core dump, and gets its arguments", async () => {
  const [, text = ""] = /^ENTRYPOINT (.*)$/m.exec(read("deploy/container/Dockerfile")) ?? [];
  const [command = "", ...args]: string[] = parse(text);
  const show = "sh -c 'ulimit -c; echo \"$@\"' --";
  const shown = args.map((word) => word.replace(/node \S+drumline\.cjs/, show));
  const { stdout } = await promisify(execFile)(command, [...shown, "master", "two words"]);
  assert.equal(stdout, "0\nmaster two words\n");
});

test("docker: one process without certificates binds only ports that its own machine reaches", () => {
  const [, before = "", after = ""] =
    /docker run([\s\S]*) serve (.*)/.exec(printed("deploy/README.md", "docker run")) ?? [];
  const env = Object.fromEntries([...before.matchAll(/--env (\w+)=(\S+)/g)].map(([, ...pair]) => pair));
  const keys = new Map(settingsOf("serve").map(({ flag, key }) => [flag, key]));
  const flags = Object.fromEntries(
    [...after.matchAll(/(--\S+) (\S+)/g)].map(([, flag = "", value]) => [keys.get(flag), value]),
  );
  const { values } = loadConfig("serve", { flags, env, file: undefined });
  const bound = (["api", "http", "admin", "objects"] as const).map((name) => portAddressesOf(values, name)?.listen);
  assert.deepEqual(
    bound,
    [7501, 7502, 7503, 8080].map((port) => `127.0.0.1:${port}`),
  );
  assert.match(before, / --network host /, "nothing reaches the loopback address of a container's own network");
});

test("systemd: the directories that the README offers are those that the units may write", () => {
  const granted = filesIn("deploy/systemd")
    .map(read)
    .flatMap((unit) => [
      ...[...unit.matchAll(/^StateDirectory=(.*)$/gm)].map(([, name]) => `/var/lib/${name}`),
      ...(/^ReadWritePaths=(.*)$/m.exec(unit)?.[1]?.match(/\/\S+/g) ?? []),
    ]);
  const paragraph = read("deploy/README.md")
    .split("\n\n")
    .find((text) => text.includes("ReadWritePaths"));
  assert.deepEqual(new Set(paragraph?.match(/\/var\/[\w/-]+/g)), new Set(granted));
});

test("docker: no image gets a data directory that the manual suggests in a project", () => {
  const manual = ["README.md", ...["start", "objects", "shards", "operate"].flatMap((part) => filesIn(`docs/${part}`))]
    .map(read)
    .join("\n");
  const suggested = new Set(
    [...manual.matchAll(/drumline (?:dev|serve) .*--data \.\/([\w.]+)\s/g)].map(([, name = ""]) => name),
  );
  assert.ok(suggested.size > 1);
  const removed = /^RUN rm -rf (.*) \\$/m.exec(read("deploy/container/Dockerfile"))?.[1]?.split(" ") ?? [];
  const ignored = read("deploy/container/Dockerfile.dockerignore").split("\n");
  for (const name of suggested) assert.ok(removed.includes(name) && ignored.includes(name), name);
});

interface Port {
  readonly name: string;
}
interface Probe {
  readonly httpGet?: { readonly path: string; readonly port: string };
}
interface Container {
  readonly name: string;
  readonly args: readonly string[];
  readonly env: readonly { readonly name: string; readonly value?: string }[];
  readonly ports: readonly Port[];
  readonly volumeMounts: readonly Port[];
  readonly livenessProbe: Probe;
  readonly readinessProbe: Probe;
  readonly lifecycle?: { readonly preStop: { readonly exec: { readonly command: readonly string[] } } };
}
interface Manifest {
  readonly kind: string;
  readonly metadata: Port;
  readonly spec: {
    readonly serviceName?: string;
    readonly clusterIP?: string;
    readonly selector: { readonly matchLabels?: object };
    readonly podSelector?: { readonly matchLabels: object };
    readonly template?: {
      readonly metadata: { readonly labels: object };
      readonly spec: { readonly containers: readonly Container[]; readonly volumes: readonly Port[] };
    };
    readonly volumeClaimTemplates?: readonly { readonly metadata: Port }[];
  };
}

test("kubernetes: settings are valid; selectors, services, ports and volumes find each other", () => {
  for (const path of filesIn("deploy/kubernetes")) {
    const documents = parseAllDocuments(read(path));
    for (const { errors } of documents) assert.deepEqual(errors, [], path);
    const manifests: Manifest[] = documents.map((document) => document.toJS());
    const [service, budget, set, policy] = ["Service", "PodDisruptionBudget", "StatefulSet", "NetworkPolicy"].map(
      (kind) => manifests.find((one) => one.kind === kind),
    );
    const template = set?.spec.template;
    assert.ok(template !== undefined);
    assert.equal(set?.spec.serviceName, service?.metadata.name);
    const { labels } = template.metadata;
    assert.deepEqual([service?.spec.selector, budget?.spec.selector.matchLabels], [labels, labels]);
    assert.deepEqual(set?.spec.selector.matchLabels, labels);
    if (policy !== undefined) assert.deepEqual(policy.spec.podSelector?.matchLabels, labels);
    const isBalanced = manifests.some(({ kind, spec }) => kind === "Service" && spec.clusterIP !== "None");
    const claims = (set?.spec.volumeClaimTemplates ?? []).map((claim) => claim.metadata.name);
    const volumes = [...claims, ...template.spec.volumes.map((volume) => volume.name)];
    for (const container of template.spec.containers) {
      for (const { name } of container.volumeMounts) assert.ok(volumes.includes(name), `${path}: ${name}`);
      const ports = container.ports.map((port) => port.name);
      for (const probe of ["livenessProbe", "readinessProbe"] as const) {
        const { httpGet } = container[probe];
        assert.ok(httpGet === undefined || ports.includes(httpGet.port), `${path}: ${probe}`);
      }
      if (isBalanced) assert.equal(container.lifecycle?.preStop.exec.command[0], "sleep", `${path}: no pause`);
      checkProcess(path, container);
    }
  }
});

function checkProcess(path: string, container: Container): void {
  const [kind] = container.args;
  if (kind !== "master" && kind !== "nodehost") return;
  assert.equal(container.livenessProbe.httpGet?.path, "/livez");
  assert.equal(container.readinessProbe.httpGet?.path, "/readyz");
  const named = new Map(container.env.map(({ name, value }) => [name, value ?? "drumline-master-0"]));
  const filled = [...named].map(([name, value]) => {
    return [name, value.replace(/\$\((\w+)\)/g, (_, other: string) => named.get(other) ?? "missing")] as const;
  });
  assert.ok(!filled.some(([, value]) => value.includes("missing")), path);
  valid(kind, path, Object.fromEntries(filled));
  assert.equal(named.get("DRUMLINE_LISTEN_HOST"), "::", `${path}: a pod may have only an IPv6 address`);
  assert.ok(!named.has("DRUMLINE_HTTP_ADDRESS"), `${path}: that would publish the dashboard`);
  if (kind === "nodehost") assert.match(named.get("DRUMLINE_LABELS") ?? "", /\bzone=\$\(/, path);
}

test("the health check of a container uses /readyz of its process", async (t) => {
  const server = createServer((request, response) => {
    response.writeHead(request.url === "/readyz" && ready ? 200 : 503).end("starting");
  });
  let ready = false;
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  t.after(() => server.close());
  const bound = server.address();
  const port = typeof bound === "object" ? (bound?.port ?? 0) : 0;
  const check = (env: Record<string, string>): Promise<unknown> =>
    promisify(execFile)(process.execPath, ["deploy/container/healthcheck.mjs"], { cwd: ROOT, env });
  await assert.rejects(check({ DRUMLINE_HTTP_ADDRESS: `0.0.0.0:${port}` }), { code: 1, stderr: "starting" });
  ready = true;
  await check({ DRUMLINE_HTTP_ADDRESS: `0.0.0.0:${port}` });
  await check({ DRUMLINE_PORTS: String(port - 2) });
  await check({});
});

test("documented passwords begin with a letter, so that NATS accepts them without quotes, too", () => {
  const page = read("deploy/README.md");
  const made = [...page.matchAll(/(\S*)\$\(openssl rand/g)].map(([, before = ""]) => before);
  assert.notEqual(made.length, 0);
  assert.match(page, /_PASSWORD=p%s/);
  for (const before of made) assert.match(before, /(=p|^")$/);
});

test("alerts and dashboard use durations in seconds, as Prometheus and Grafana expect", () => {
  for (const path of ["deploy/monitoring/alerts.yml", "deploy/monitoring/grafana.json"]) {
    assert.match(read(path), /drumline_wal_write_seconds_bucket/);
    assert.doesNotMatch(read(path), /drumline_\w+_ms\b|"ms"/, path);
  }
});

test("commands and settings named in the documents of deploy/ exist", () => {
  const program = buildProgram(() => {}, addSettings);
  const settings = new Set([...settingsOf("master"), ...settingsOf("nodehost")].map(({ env }) => env));
  settings.add("DRUMLINE_CONFIG");
  for (const path of ["deploy/README.md", "deploy/RUNBOOK.md", "docs/operate/operations.md"]) {
    const page = read(path);
    const commands = [...page.matchAll(/\bdrumline(?:\.cjs)? ([a-z]+)(?: ([a-z]+))?/g)];
    assert.ok(commands.length > 3, `${path}: ${commands.length}`);
    for (const [all, verb, next = ""] of commands) {
      const found = program.commands.find((command) => command.name() === verb);
      assert.ok(found !== undefined, `${path}: ${all}`);
      const isVerb = found.commands.length === 0 || found.commands.some((command) => command.name() === next);
      assert.ok(isVerb || next === "", `${path}: ${all}`);
    }
    for (const [name] of page.matchAll(/\bDRUMLINE_[A-Z_]+\b/g)) assert.ok(settings.has(name), `${path}: ${name}`);
  }
});
