/**
 * Uses deploy/certificates.sh and deploy/nats/ as an operator does: each certificate grants its intended rights, and a
 * real NATS server lets masters and hosts exchange the messages they need and refuses all other clients.
 */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { X509Certificate } from "node:crypto";
import { readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { before, test } from "node:test";
import { promisify } from "node:util";
import { parse, parseAllDocuments } from "yaml";
import { freePortTriples } from "../../deploy/cli/local/ports.js";
import { callerForCertificate, openCertificates } from "../../shared/access/tls/index.js";
import { createNatsBus, type NatsBusOptions } from "../../shared/bus/nats-bus.js";
import type { Bus } from "../../shared/bus/port.js";
import {
  DISCOVER_DEPLOYMENT_SUBJECT,
  deltaReportSubject,
  discoverDeploymentReplySubject,
  fullReportSubject,
  hostRequestResultSubject,
  hostRequestSubject,
  registryGetSubject,
  registrySubject,
} from "../../shared/bus/subjects.js";
import { loadConfig } from "../../shared/config/index.js";
import { silentLogger } from "../../shared/env/env.js";
import { createRealEnv } from "../../shared/env/real-env.js";
import { isOpError } from "../../shared/errors.js";
import { skipWithoutNatsServer, startNatsServer } from "../kit/bus/nats-server.js";
import { tempDir } from "../kit/temp.js";
import { eventually, HANG_MS } from "../kit/wait.js";
import { ROOT, read } from "./scan.js";

const run = promisify(execFile);
const env = createRealEnv({ logger: silentLogger });
let dir = "";

function certificates(words: string): Promise<unknown> {
  return run("sh", [join(ROOT, "deploy/certificates.sh"), ...words.split(" ")], { cwd: dir });
}

function filesOf(name: string) {
  const [caFile = "", certFile = "", keyFile = ""] = ["ca.crt", "tls.crt", "tls.key"].map((f) => join(dir, name, f));
  return { caFile, certFile, keyFile };
}

before(async () => {
  dir = await tempDir();
  for (const words of ["host a a.example 10.0.0.1 ::1", "nats nats", "client shop", "client ann admin"]) {
    await certificates(words);
  }
});

test("each certificate has its intended names and role", () => {
  const own = (name: string) => new X509Certificate(readFileSync(filesOf(name).certFile));
  const roles = ["a", "shop", "ann"].map((name) => callerForCertificate(own(name).toLegacyObject()));
  assert.deepEqual(roles, [
    { name: "a", role: "admin", isHost: true },
    { name: "shop", role: "data", isHost: false },
    { name: "ann", role: "admin", isHost: false },
  ]);
  for (const name of ["localhost", "a", "a.example"]) assert.equal(own("a").checkHost(name), name);
  for (const address of ["127.0.0.1", "10.0.0.1", "::1"]) assert.ok(own("a").checkIP(address) !== undefined, address);
  openCertificates(filesOf("a"), "host", env);
  openCertificates(filesOf("shop"), "client", env);
  for (const file of [join(dir, "ca.key"), ...Object.values(filesOf("a"))]) assert.equal(statSync(file).mode & 0o77, 0);
});

test("the certificate of a NATS server grants no permission in the deployment", () => {
  const files = { ...filesOf("nats"), caFile: join(dir, "ca.crt") };
  assert.throws(() => openCertificates(files, "host", env), /is not signed by a CA/);
});

test("the same command renews a certificate, with the same CA", async () => {
  const { caFile, certFile } = filesOf("shop");
  const [ca, before] = [readFileSync(caFile), readFileSync(certFile)];
  await certificates("client shop");
  assert.deepEqual(readFileSync(caFile), ca);
  assert.notDeepEqual(readFileSync(certFile), before);
  openCertificates(filesOf("shop"), "client", env);
});

/** Settings in a file of NAME=value lines. */
function variablesIn(text: string): Record<string, string> {
  return Object.fromEntries([...text.matchAll(/^(?:Environment=)?([A-Z_]+)=(.*)$/gm)].map(([, ...pair]) => pair));
}

test("the commands for systemd create every file that the units read", { skip: skipWithoutNatsServer() }, async () => {
  const [, commands = ""] = /```\n(umask 077\n[\s\S]*?)```/.exec(read("deploy/README.md")) ?? [];
  const at = await tempDir();
  await run("sh", ["-ec", commands.replace("/opt/drumline/node_modules/drumline", ROOT)], { cwd: at });
  for (const kind of ["master", "nodehost"] as const) {
    const unit = read(`deploy/systemd/drumline-${kind}.service`).replaceAll("/etc/drumline", join(at, "b"));
    for (const [path] of unit.matchAll(/\/\S+\/b\/\S+/g)) assert.ok(statSync(path).isFile(), path);
    const own = variablesIn(readFileSync(join(at, "b", `${kind}.env`), "utf8"));
    const file = { path: "drumline.yaml", text: readFileSync(join(at, "b/drumline.yaml"), "utf8") };
    const flags = { data: "data", host: "b", ports: "7400" };
    const { values } = loadConfig(kind, { flags, env: { ...variablesIn(unit), ...own }, file });
    assert.equal(values.natsUser, kind);
    const { tlsCa: caFile = "", tlsCert: certFile = "", tlsKey: keyFile = "" } = values;
    openCertificates({ caFile, certFile, keyFile }, "host", env);
  }
  const nats = variablesIn(readFileSync(join(at, "nats/nats.env"), "utf8"));
  const variables = { ...process.env, NATS_SERVER_NAME: "b", ...nats };
  await run("nats-server", ["-t", "-c", natsFile("cluster.conf", join(at, "nats"))], { env: variables });
});

test("an invalid argument creates no certificate", async () => {
  for (const words of ["host", "client eve root", "client eve read more", "host ..", "host a/b", "peer a"]) {
    await assert.rejects(certificates(words), { code: 2 }, words);
  }
});

/** The file of deploy/nats/ with the certificates made here, and without the port for monitoring. */
function natsFile(name: string, files = join(dir, "nats")): string {
  for (const one of ["server.conf", "cluster.conf"]) {
    const text = read(`deploy/nats/${one}`).replaceAll("/etc/drumline-nats", files);
    writeFileSync(join(dir, one), text.replace(/^http: .*$/m, ""));
  }
  return join(dir, name);
}

interface Compose {
  readonly services: Readonly<Record<string, { readonly environment?: Readonly<Record<string, string>> }>>;
}
interface Manifest {
  readonly spec: {
    readonly template?: {
      readonly spec: {
        readonly containers: readonly { readonly env: readonly { readonly name: string; readonly value?: string }[] }[];
      };
    };
  };
}

/** Environment of the NATS server for this password, as set by compose and by Kubernetes. */
function natsEnvironments(password: string): Record<string, string>[] {
  const compose: Compose = parse(read("deploy/container/compose.yaml"), { merge: true });
  const [, , set]: Manifest[] = parseAllDocuments(read("deploy/kubernetes/nats.yaml")).map((one) => one.toJS());
  const pod = (set?.spec.template?.spec.containers[0]?.env ?? []).flatMap(({ name, value }) => {
    return value === undefined ? [] : [[name, value.replace(/\$\((MASTER|NODEHOST)\)/, password)] as const];
  });
  const service = Object.entries(compose.services["nats"]?.environment ?? {}).map(([name, value]) => {
    return [name, value.replace(/\$\{[^}]*\}/, password)] as const;
  });
  return [service, pod].map((entries) => Object.fromEntries(entries));
}

/** NATS reads digits with an `e` as a malformed number, and digits alone as a number instead of a text. */
const HARD_PASSWORDS = ["3e692b11", "12345678", "p3e692b11"];

test("NATS accepts every password as a string", { skip: skipWithoutNatsServer() }, async () => {
  for (const password of HARD_PASSWORDS) {
    for (const [i, variables] of natsEnvironments(password).entries()) {
      assert.equal(variables["NATS_MASTER_PASSWORD"], `"${password}"`);
      const file = natsFile(["server.conf", "cluster.conf"][i] ?? "");
      const options = { env: { ...process.env, NATS_SERVER_NAME: "a", ...variables } };
      // With -t nats-server only checks the configuration and opens no port. On a failure the error contains its
      // output.
      await run("nats-server", ["-t", "-c", file], options);
    }
  }
});

test("NATS accepts any host name from its unit, and stops in order", { skip: skipWithoutNatsServer() }, async (t) => {
  const unit = read("deploy/systemd/drumline-nats.service");
  const [, , name = ""] = /^Environment=('?)NATS_SERVER_NAME=(.*)\1$/m.exec(unit) ?? [];
  const file = join(dir, "named.conf");
  writeFileSync(file, "listen: 127.0.0.1:-1\nserver_name: $NATS_SERVER_NAME\n");
  const variables = { ...process.env, NATS_SERVER_NAME: name.replace("%H", "10-0-0-1") };
  const running = run("nats-server", ["-c", file], { env: variables });
  t.after(() => running.child.kill("SIGKILL"));
  const signal = /^KillSignal=SIGINT$/m.test(unit) ? "SIGINT" : "SIGTERM";
  running.child.stderr?.on("data", (text) => String(text).includes("Server is ready") && running.child.kill(signal));
  await running;
});

const DEPLOYMENT = 7;
const LONG_TIMEOUT = { timeoutMs: HANG_MS };
const code = (wanted: string) => (error: unknown) => isOpError(error) && error.code === wanted;

/** Makes a round trip to the server, after which it has processed all earlier subscriptions of `bus`. */
function settled(bus: Bus, subject: string): Promise<void> {
  return assert.rejects(bus.request(subject, Buffer.of(), LONG_TIMEOUT), code("DL_ERR_UNREACHABLE"));
}

test("NATS servers of a cluster authenticate each other", { skip: skipWithoutNatsServer() }, async (t) => {
  const [first = 0, second = 0] = await freePortTriples(2);
  const passwords = { NATS_MASTER_PASSWORD: "pm", NATS_NODEHOST_PASSWORD: "ph" };
  const start = (name: string, port: number) => {
    const file = join(dir, `${name}.conf`);
    const text = readFileSync(natsFile("cluster.conf"), "utf8").replace(
      "port: 6222",
      `host: "127.0.0.1"\nport: ${port}`,
    );
    writeFileSync(file, text);
    const routes = `[nats://localhost:${first}, nats://localhost:${second}]`;
    return startNatsServer(["-c", file], { ...passwords, NATS_SERVER_NAME: name, NATS_ROUTES: routes });
  };
  const servers = [await start("a", first), await start("b", second)];
  const [master, host] = servers.map(({ port }, i) => {
    const login = [
      { user: "master", pass: "pm" },
      { user: "nodehost", pass: "ph" },
    ][i];
    return createNatsBus({
      servers: `nats://localhost:${port}`,
      env,
      tls: { caFile: filesOf("nats").caFile },
      ...login,
    });
  });
  t.after(async () => {
    await Promise.all([master?.close(), host?.close()]);
    await Promise.all(servers.map((server) => server.stop()));
  });
  master?.subscribe(fullReportSubject(DEPLOYMENT), ({ respond }) => respond?.(Buffer.of(1)));
  const answer = await eventually("an answer", () =>
    host?.request(fullReportSubject(DEPLOYMENT), Buffer.of(), LONG_TIMEOUT),
  );
  assert.deepEqual([...answer], [1]);
});

test("NATS: masters and hosts have the permissions they need", { skip: skipWithoutNatsServer() }, async (t) => {
  const passwords = { NATS_MASTER_PASSWORD: "pm", NATS_NODEHOST_PASSWORD: "ph" };
  const server = await startNatsServer(["-c", natsFile("server.conf")], passwords);
  // A bus does not keep the event loop alive, so this timer does.
  const alive = setInterval(() => {}, HANG_MS);
  const buses: Bus[] = [];
  t.after(async () => {
    await Promise.all(buses.map((bus) => bus.close()));
    await server.stop();
    clearInterval(alive);
  });
  const connect = async (options: Partial<NatsBusOptions>): Promise<Bus> => {
    const tls = { caFile: filesOf("nats").caFile };
    const bus = createNatsBus({ servers: `nats://localhost:${server.port}`, env, tls, ...options });
    buses.push(bus);
    await bus.ready(LONG_TIMEOUT);
    return bus;
  };
  const master = await connect({ user: "master", pass: "pm" });
  const host = await connect({ user: "nodehost", pass: "ph" });

  const toMasters = [fullReportSubject, deltaReportSubject, hostRequestResultSubject, registryGetSubject].map((of) =>
    of(DEPLOYMENT),
  );
  const closed = [DISCOVER_DEPLOYMENT_SUBJECT, ...toMasters].map((subject) =>
    master.subscribe(subject, (message) => message.respond?.(Buffer.from(subject))),
  );
  await settled(master, "drumline.nobody");
  for (const subject of [DISCOVER_DEPLOYMENT_SUBJECT, ...toMasters]) {
    assert.equal(String(Buffer.from(await host.request(subject, Buffer.of(), LONG_TIMEOUT))), subject);
  }
  for (const one of closed) one.close();
  await settled(master, "drumline.nobody");

  const got: string[] = [];
  const toHost = hostRequestSubject(DEPLOYMENT, "h");
  const toHosts = [toHost, registrySubject(DEPLOYMENT), discoverDeploymentReplySubject("n")];
  const heard = new Promise<void>((resolve) => {
    for (const subject of toHosts) {
      host.subscribe(subject, () => {
        if (got.push(subject) === toHosts.length) resolve();
      });
    }
  });
  await settled(host, fullReportSubject(DEPLOYMENT));
  // Only masters may publish requests to hosts: a host's message on that subject is not delivered.
  host.publish(toHost, Buffer.of());
  await settled(host, fullReportSubject(DEPLOYMENT));
  for (const subject of toHosts) master.publish(subject, Buffer.of());
  await heard;
  assert.deepEqual(got, toHosts);
});
