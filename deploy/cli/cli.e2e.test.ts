/**
 * Tests the `drumline` command in real processes: output and exit codes. Every failure must be one line with a code and
 * one line with advice, without a stack trace.
 */
import assert from "node:assert/strict";
import { type ChildProcess, execFile, fork, spawn } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { createServer, type Server } from "node:net";
import * as path from "node:path";
import { describe, it, type TestContext } from "node:test";
import { fileURLToPath } from "node:url";
import { NodeHost } from "../../nodehost/index.js";
import { defineObject, objectApp } from "../../nodehost/objects.js";
import { Access } from "../../shared/access/index.js";
import { tempDir } from "../../test/kit/temp.js";
import { longTest } from "../../test/kit/volume.js";
import { eventually, HANG_MS } from "../../test/kit/wait.js";
import { startEmbeddedBroker } from "./broker/embedded-broker.js";
import { freePortTriples } from "./local/ports.js";
import { tryFetchMasterStatus } from "./process/find-shard-zero.js";

const MAIN = fileURLToPath(new URL("./main.js", import.meta.url));
const COMMAND_PROCESS = fileURLToPath(new URL("../../test/kit/command-process.js", import.meta.url));
const NOWHERE = "nats://127.0.0.1:1";
/** Hides the warnings of processes that cannot connect to NATS. */
const QUIET = ["--log-level", "error"];
const DEPLOYMENT = ["--deployment-id", "5", "--nats", NOWHERE, ...QUIET];

interface Ended {
  readonly code: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

function environment(extra: Readonly<Record<string, string>> = {}): NodeJS.ProcessEnv {
  const own = Object.entries(process.env).filter(([name]) => !name.startsWith("DRUMLINE_") && name !== "NODE_OPTIONS");
  return { ...Object.fromEntries(own), UV_THREADPOOL_SIZE: "16", ...extra };
}

function drumline(cwd: string, args: readonly string[], extra?: Readonly<Record<string, string>>): Promise<Ended> {
  return new Promise((resolve) => {
    const options = { cwd, env: environment(extra), timeout: HANG_MS };
    const child = execFile(process.execPath, [MAIN, ...args], options, (_error, stdout, stderr) => {
      resolve({ code: child.exitCode, stdout, stderr });
    });
  });
}

/** Returns a function that runs commands like `drumline`, one after another in one process. */
function oneProcess(t: TestContext, cwd: string): (args: readonly string[]) => Promise<Ended> {
  const child = fork(COMMAND_PROCESS, { cwd, env: environment(), execArgv: [] });
  const ended = new Promise<never>((_, reject) => {
    child.once("exit", (code) => reject(new Error(`the process of the commands ended with ${code}`)));
  });
  ended.catch(() => {});
  t.after(() => child.disconnect());
  let last: Promise<unknown> = Promise.resolve();
  return (args) => {
    const answer = last.then(() => {
      const answered = new Promise<Ended>((resolve) => child.once("message", (message) => resolve(message as Ended)));
      child.send(args);
      return Promise.race([answered, ended]);
    });
    last = answer;
    return answer;
  };
}

interface Running {
  readonly child: ChildProcess;
  readonly ready: Readonly<Record<string, unknown>>;
  readonly exited: Promise<number | null>;
  log(): string;
}

/** Resolves at the ready line. If the process ends before, rejects with its output. */
function start(t: TestContext, cwd: string, args: readonly string[]): Promise<Running> {
  const stdio = ["ignore", "pipe", "pipe", "ipc"] as const;
  const child = spawn(process.execPath, [MAIN, ...args, "--json"], { cwd, env: environment(), stdio: [...stdio] });
  t.after(() => child.kill("SIGKILL"));
  const exited = new Promise<number | null>((resolve) => child.once("exit", (code) => resolve(code)));
  let stderr = "";
  child.stderr?.on("data", (chunk: Buffer) => {
    stderr += chunk.toString();
  });
  return new Promise((resolve, reject) => {
    let stdout = "";
    child.stdout?.on("data", (chunk: Buffer) => {
      stdout += chunk.toString();
      const end = stdout.indexOf("\n");
      if (end < 0) return;
      const ready: Readonly<Record<string, unknown>> = JSON.parse(stdout.slice(0, end));
      assert.equal(ready["event"], "ready");
      resolve({ child, ready, exited, log: () => stderr });
    });
    void exited.then((code) => reject(new Error(`${args.join(" ")} ended with ${code}: ${stderr}`)));
  });
}

/** Stderr must be exactly one line with code and message, and one line with advice. */
function assertFails(ended: Ended, exitCode: number, line: RegExp): void {
  assert.match(ended.stderr, /^drumline: DL_ERR_[A-Z_]+: [^\n]+\ntry: [^\n]+\n$/);
  assert.match(ended.stderr, line);
  assert.equal(ended.code, exitCode, ended.stderr);
  assert.equal(ended.stdout, "");
}

async function occupiedPort(t: TestContext): Promise<number> {
  const server = createServer();
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  t.after(() => server.close());
  return portOf(server);
}

function portOf(server: Server): number {
  const address = server.address();
  return typeof address === "object" && address !== null ? address.port : 0;
}

describe("drumline: usage errors", () => {
  it("usage errors exit 2 with one line and a hint", async (t) => {
    const command = oneProcess(t, await tempDir());
    const cases: readonly (readonly [string, RegExp])[] = [
      ["stauts", /unknown command 'stauts'.*Did you mean status/],
      ["shard create", /required option '--app <name>'/],
      ["shard create --app kv --voters three", /voters is "three", expected a number/],
      ["shard scrub --release", /--release needs shards/],
      ["status --nonsense", /unknown option '--nonsense'/],
      ["status --timeout soon", /timeout is "soon"/],
      ["status --master nowhere", /DL_ERR_INVALID_ADDRESS.*expected host:port/],
      ["kv get 1", /missing required argument 'key'/],
      ["shard hold 1", /required option '--for <duration>'/],
      ["op cancel seven", /operation is "seven", expected a number/],
      ["host drain", /host is missing: name hosts, or a machine with --machine/],
      ["nodehost --data d --ports 99999", /DL_ERR_INVALID_CONFIG.*ports is "99999" \(from --ports\)/],
      ["nodehost --data d --ports 65500 --instances 9", /ports is 65500, which leaves no ports for 9 instances/],
      ["nodehost --data d --ports 0 --down-after 1ms", /downAfter is "1ms"/],
      ["master --data d --ports 7400", /deploymentId is missing.*no drumline\.yaml here: `drumline init` makes one/],
      ["shard delete", /missing required argument 'shard'\ntry: drumline shard delete --help/],
      ["init --masters 7400,7401", /too close/],
    ];
    const ended = await Promise.all(cases.map(([args]) => command(args.split(" "))));
    for (const [i, [, line]] of cases.entries()) assertFails(ended[i] as Ended, 2, line);
  });

  it("a command without a verb prints the help of that command, and exits with 2", async (t) => {
    const command = oneProcess(t, await tempDir());
    const [bare, shard, json] = await Promise.all([[], ["shard"], ["shard", "--json"]].map(command));
    assert.match(bare?.stderr ?? "", /^Usage: drumline \[options\] \[command\]\n[\s\S]* status/);
    assert.match(shard?.stderr ?? "", /^Usage: drumline shard [\s\S]* create/);
    assert.deepEqual(JSON.parse(json?.stderr ?? "").error.message, "a subcommand is missing");
    assert.deepEqual([bare?.code, shard?.code, json?.code], [2, 2, 2]);
  });

  it("with --json a failure is one JSON object on stderr; after -- the word is a value", async () => {
    const dir = await tempDir();
    const away = ["--master", "127.0.0.1:1"];
    const failed = await drumline(dir, [...away, "shard", "list", "--json"]);
    assert.deepEqual([failed.code, failed.stdout], [3, ""]);
    const { error } = JSON.parse(failed.stderr);
    assert.match(error.message, /127\.0\.0\.1:1/);
    const { code, outcome, retryable, hint } = error;
    assert.deepEqual([code, outcome, retryable], ["DL_ERR_UNREACHABLE", "unknown", true]);
    assert.match(hint, /check the address/);
    assertFails(await drumline(dir, [...away, "kv", "put", "1", "key", "--", "--json"]), 3, /DL_ERR_UNREACHABLE/);
  });

  it("help and version exit with 0", async () => {
    const dir = await tempDir();
    const [version, help] = await Promise.all([drumline(dir, ["--version"]), drumline(dir, ["shard", "--help"])]);
    assert.match(version.stdout, /^\d+\.\d+\.\d+\n$/);
    assert.match(help.stdout, /create/);
    assert.deepEqual([version.code, help.code, version.stderr, help.stderr], [0, 0, "", ""]);
  });

  it("unreachable masters exit with 3", async (t) => {
    const command = oneProcess(t, await tempDir());
    const changes = ["shard create --app kv", "kv put 1 key value", "master add 127.0.0.1:1 --yes"];
    const calls = ["status", "host list", "shard list", ...changes];
    const ended = await Promise.all(calls.map((args) => command(["--master", "127.0.0.1:1", ...args.split(" ")])));
    for (const one of ended) assertFails(one, 3, /DL_ERR_UNREACHABLE.*127\.0\.0\.1:1/);
    assertFails(await command(["kv", "get", "1", "key", "--api", "127.0.0.1:1", "--timeout", "1s"]), 3, /UNREACHABLE/);
  });

  it("init writes a deployment once", async () => {
    const dir = await tempDir();
    const [first, second, other] = await freePortTriples(3);
    const made = await drumline(dir, ["init", "--masters", `${first},${second},db.example:7400`, "--down-after", "5s"]);
    assert.equal(made.code, 0, made.stderr);
    const file = path.join(dir, "drumline.yaml");
    const text = readFileSync(file, "utf8");
    assert.match(text, /^deploymentId: [1-9]\d*$/m);
    assert.ok(text.includes(`- 127.0.0.1:${second}\n  - db.example:7400`), text);
    assertFails(await drumline(dir, ["init", "--masters", "7400"]), 1, /DL_ERR_FILE_EXISTS.*drumline\.yaml/);
    assert.equal(readFileSync(file, "utf8"), text);

    const extra = { DRUMLINE_NATS_TOKEN: "hush", DRUMLINE_RTT_MS: "20" };
    const print = await drumline(dir, ["config", "print", "master", "--data", "m1", "--json"], extra);
    const { settings }: { settings: { key: string; value: string; origin: string }[] } = JSON.parse(print.stdout);
    const of = (key: string) => settings.find((s) => s.key === key);
    assert.deepEqual(of("data"), { key: "data", value: "m1", origin: "--data" });
    assert.deepEqual(of("rttMs"), { key: "rttMs", value: "20", origin: "DRUMLINE_RTT_MS" });
    assert.deepEqual(of("downAfter"), { key: "downAfter", value: "5s", origin: "drumline.yaml" });
    assert.deepEqual(of("natsToken"), { key: "natsToken", value: "***", origin: "DRUMLINE_NATS_TOKEN" });
    assert.deepEqual(of("ports"), { key: "ports", value: "", origin: "missing" });
    assert.equal(of("electionTicks")?.origin, "default");

    assertFails(
      await drumline(dir, ["master", "--data", "m", "--ports", String(other)]),
      2,
      /not one of the configured masters/,
    );
  });

  it("a port in use is named in the error", async (t) => {
    const dir = await tempDir();
    const port = String(await occupiedPort(t));
    const broker = drumline(dir, ["broker", "--port", port]);
    const at = (flag: string) =>
      drumline(dir, ["nodehost", "--data", flag.slice(2), "--ports", "0", flag, `127.0.0.1:${port}`, ...DEPLOYMENT]);
    for (const one of [broker, at("--raft-address"), at("--api-address"), at("--http-address")]) {
      assertFails(await one, 1, new RegExp(`DL_ERR_ADDRESS_IN_USE.*${port}`));
    }
  });

  it("a master whose HTTP port is in use ends, although it has connected to NATS", async (t) => {
    const dir = await tempDir();
    const broker = await startEmbeddedBroker({ port: 0 });
    t.after(() => broker.close());
    const [ports] = await freePortTriples(1);
    await drumline(dir, ["init", "--masters", String(ports), "--nats", `nats://127.0.0.1:${broker.port}`]);
    const http = `127.0.0.1:${await occupiedPort(t)}`;
    const master = ["master", "--data", "m", "--ports", String(ports), "--http-address", http, ...QUIET];
    assertFails(await drumline(dir, master), 1, /DL_ERR_ADDRESS_IN_USE/);
  });

  it("a file for NATS that is missing is refused at the start", async () => {
    const host = ["nodehost", "--data", "h", "--ports", "0", ...DEPLOYMENT, "--nats-ca", "nowhere.pem"];
    assertFails(await drumline(await tempDir(), host), 2, /natsCa nowhere\.pem cannot be read/);
  });

  it("a module that exports no app is named in the error", async () => {
    const dir = await tempDir();
    writeFileSync(path.join(dir, "broken.mjs"), "export const app = { name: 'x', kind: 'memory' };\n");
    writeFileSync(path.join(dir, "throws.mjs"), "throw new Error('no luck');\n");
    const base = ["nodehost", "--data", "h", "--ports", "0", ...DEPLOYMENT, "--app-module"];
    assertFails(await drumline(dir, [...base, "./absent.mjs"]), 1, /DL_ERR_APP_UNKNOWN.*absent\.mjs/);
    assertFails(await drumline(dir, [...base, "./broken.mjs"]), 1, /DL_ERR_APP_INVALID.*app\.create is missing/);
    assertFails(await drumline(dir, [...base, "./throws.mjs"]), 1, /DL_ERR_APP_INVALID.*cannot be loaded: no luck/);
  });
});

describe("drumline: a NodeHost process", () => {
  it("is not ready without the app of a replica, and a module can name its app", async (t) => {
    const dir = await tempDir();
    const source = `import { defineObject } from "${new URL("../../nodehost/objects.js", import.meta.url)}";
      export const Account = defineObject("account", { initial: () => ({}), commands: {}, queries: {} });`;
    writeFileSync(path.join(dir, "index.mjs"), source);
    writeFileSync(path.join(dir, "named.mjs"), `${source}\nexport const app = "bank";`);
    const first = await NodeHost.open({ raftAddress: "127.0.0.1:0", dataDir: path.join(dir, "h"), deploymentId: 5 });
    const Account = defineObject("account", { initial: () => ({}), commands: {}, queries: {} });
    const config = { shardId: 7, replicaId: 1 };
    await first.startApp(new Map([[1, first.hostId]]), false, objectApp("bank", [Account]), config);
    await first.close();
    const args = ["nodehost", "--data", "h", "--ports", "0", ...DEPLOYMENT, "--app-module"];
    const without = await start(t, dir, [...args, "./index.mjs"]);
    const answer = await fetch(`http://${without.ready["httpAddress"]}/readyz`);
    assert.equal(answer.status, 503);
    assert.match(
      await answer.text(),
      /^shard 7 replica 1 cannot start: .*runs bank, this host has .*index, index:disk\n$/,
    );
    without.child.kill("SIGTERM");
    await without.exited;
    const { ready } = await start(t, dir, [...args, "./named.mjs"]);
    await eventually("ready", async () => (await fetch(`http://${ready["httpAddress"]}/readyz`)).ok || undefined);
  });

  it("locks its directory, and shuts down gracefully", async (t) => {
    const dir = await tempDir();
    const args = ["nodehost", "--data", "h", "--ports", "0", "--nats", NOWHERE, ...QUIET];
    const first = await start(t, dir, [...args, "--deployment-id", "5"]);
    const { hostId, httpAddress } = first.ready;
    assert.equal((await fetch(`http://${httpAddress}/livez`)).status, 200);
    assert.equal((await fetch(`http://${httpAddress}/readyz`)).status, 200, "ready although NATS is unreachable");
    assert.match(await (await fetch(`http://${httpAddress}/metrics`)).text(), /^drumline_replicas 0$/m);
    const second = await drumline(dir, [...args, "--deployment-id", "5"]);
    assertFails(second, 1, new RegExp(`DL_ERR_DIRECTORY_LOCKED.*process ${first.child.pid}`));

    first.child.kill("SIGTERM");
    assert.equal(await first.exited, 0);
    const other = "00000000-0000-4000-8000-000000000000";
    assertFails(await drumline(dir, [...args, "--host-id", other]), 1, new RegExp(`DL_ERR_HOST_MISMATCH.*${hostId}`));
    const foreign = await drumline(dir, [...args, "--deployment-id", "6"]);
    assertFails(foreign, 1, /DL_ERR_DEPLOYMENT_MISMATCH.*belongs to deployment 5, expected 6/);

    const again = await start(t, dir, args);
    assert.deepEqual([again.ready["hostId"], again.ready["deploymentId"]], [hostId, 5], "the directory knows both");
    again.child.disconnect();
    assert.equal(await again.exited, 0, "a child ends with its parent");
  });
});

describe("drumline: a deployment of processes", () => {
  it("a host learns the deployment and NATS from --masters, and starts again without them", async (t) => {
    const dir = await tempDir();
    const [base = 0] = await freePortTriples(1);
    const url = String((await start(t, dir, ["broker", "--port", "0"])).ready["url"]);
    const nats = ["--nats", url.replace("//", "//ann:secret@")];
    const masterArgs = ["master", "--masters", `${base}`, "--ports", `${base}`, "--data", "m", "--deployment-id", "77"];
    const hostArgs = (data: string) => ["nodehost", "--masters", `${base}`, "--ports", "0", "--data", data];
    const connects = (host: Running) => eventually("it is on the bus", () => host.log().includes(url.slice(7)));
    const master = await start(t, dir, [...masterArgs, ...nats]);
    const host = await start(t, dir, hostArgs("h"));
    assert.equal(host.ready["deploymentId"], 77);
    await connects(host);
    assert.deepEqual((await tryFetchMasterStatus(`127.0.0.1:${base + 1}`, new Access({})))?.natsServers, [url]);

    for (const { child } of [host, master]) child.kill("SIGKILL");
    await Promise.all([host.exited, master.exited]);
    await connects(await start(t, dir, hostArgs("h")));
  });

  longTest("is created, used and inspected from the command line", async (t) => {
    const dir = await tempDir();
    const bases = await freePortTriples(3);
    const broker = await start(t, dir, ["broker", "--port", "0"]);
    const init = ["init", "--masters", bases.join(","), "--nats", String(broker.ready["url"]), "--down-after", "5s"];
    assert.equal((await drumline(dir, init)).code, 0);
    const masters = bases.map((base, i) => start(t, dir, ["master", "--data", `m${i + 1}`, "--ports", String(base)]));
    const hosts = [1, 2, 3].map((i) => {
      return start(t, dir, ["nodehost", "--data", `h${i}`, "--ports", "0", "--label", `machine=m${i}`]);
    });
    const running = await Promise.all([...masters, ...hosts]);
    assert.deepEqual(
      running.slice(0, 3).map((m) => m.ready["replicaId"]),
      [1, 2, 3],
    );
    const command = oneProcess(t, dir);
    const say = async (...args: string[]) => {
      const ended = await command(["--json", ...args]);
      assert.equal(ended.code, 0, ended.stderr);
      return JSON.parse(ended.stdout);
    };
    let up = 0;
    while (up < 3) up = (await say("status")).hosts.up ?? 0;
    const { shardIds, key } = await say("shard", "create", "--app", "kv", "--count", "2", "--name", "pair");
    assert.deepEqual(shardIds, [1, 2]);
    assert.deepEqual(await say("shard", "create", "--app", "kv", "--count", "2", "--name", "pair", "--key", key), {
      shardIds: [1, 2],
      created: false,
      key,
      dryRun: false,
      plan: [],
    });
    const commandLines = ["shard create --app kv --voters 5", "shard create --app other", "shard show 7"];
    const refusals = await Promise.all(commandLines.map((commandLine) => command(commandLine.split(" "))));
    for (const [i, code] of [/_NOT_PLACEABLE/, /_APP_UNKNOWN/, /_SHARD_NOT_FOUND/].entries()) {
      assertFails(refusals[i] as Ended, 1, code);
    }

    const { hosts: all } = await say("host", "list");
    const [{ hostId, raftAddress }] = all;
    const kept = await say("host", "maintenance", hostId.slice(0, 8), "--for", "1h", "--dry-run");
    assert.deepEqual([kept.hostIds, kept.dryRun], [[hostId], true]);
    assert.match(kept.plan[0], /leaders move away; its replicas are not replaced for 3600 s/);
    assertFails(await command(["host", "drain", raftAddress]), 1, /_UNSAFE.*could not leave/);
    assertFails(await command(["host", "drain", "nobody"]), 1, /_HOST_NOT_FOUND: .*host "nobody" not found/);
    const unsure = await command(["shard", "delete", "pair-1"]);
    assert.match(`${unsure.stdout}${unsure.stderr}`, /would: replica \d+ on .* stops.*nothing was changed/s);
    assert.equal(unsure.code, 1, "a script must not take it for deleted");
    assert.equal((await command(["shard", "delete", "pair-1", "--dry-run"])).code, 0);
    const [{ ready: master }, , , { ready: host }] = running as [Running, Running, Running, Running];
    const wrongPorts = [master["raftAddress"], host["apiAddress"]].map((to) => ["status", "--master", String(to)]);
    const [toRaft, toHost] = await Promise.all(wrongPorts.map(command));
    assertFails(toRaft as Ended, 3, /a Raft port \(the API is one port above\)/);
    assertFails(toHost as Ended, 1, /does not offer the call.*\ntry: .*masters and NodeHosts have different APIs/);
    for (const words of ["wait 1", "wait 2", "show 1"]) {
      const { kind, state } = await say("op", ...words.split(" "));
      assert.deepEqual([kind, state], ["create", "done"]);
    }
    // Both memberships are confirmed at this point. Paused masters would still plan to record them.
    assert.deepEqual(await say("scheduler", "pause", "--reason", "look"), { paused: true });
    const { mode, reason } = await say("status");
    assert.match(`${mode} ${reason}`, /^paused paused: look \(by .*@.*\)$/);
    const idle = await say("plan");
    assert.deepEqual(idle.actions, []);
    assert.match(idle.notDone[0].text, /paused: look/);
    assert.deepEqual(await say("scheduler", "resume"), { paused: false });
    await eventually("the log of the leading master tells what it does", () => {
      return running.some((process) => /"shard:2".*"operation\.done"/.test(process.log()));
    });
    assertFails(await command(["op", "wait", "99"]), 1, /_OPERATION_NOT_FOUND: .*operation 99/);
    const { events } = await say("events");
    assert.ok(events.some((e: { kind: string; text: string }) => e.kind === "scheduler" && /resumed: by/.test(e.text)));
    const late = await command(["op", "cancel", "1"]);
    assert.deepEqual(
      [late.code, late.stdout],
      [1, "operation 1: it has already ended: done: all initial members run\n"],
    );

    await say("kv", "put", "pair-2", "colour", "blue");
    assert.equal((await say("kv", "get", "2", "colour")).value, "blue");
    assert.equal((await say("kv", "append", "2", "colour", "--", "-ish")).length, 8);
    await say("kv", "put", "2", "shape", "two\nlines");
    const list = await command(["kv", "list", "2"]);
    assert.equal(list.stdout, "colour\tblue-ish\nshape\ttwo\\nlines\n", list.stderr);
    assert.equal((await command(["kv", "list", "2", "s", "--keys"])).stdout, "shape\n");
    const cas = await command(["kv", "cas", "2", "colour", "red", "--expect", "green", "--json"]);
    assert.deepEqual([cas.code, JSON.parse(cas.stdout).value], [1, "blue-ish"]);
    assert.equal((await command(["kv", "get", "2", "absent"])).code, 1);
    const shown = await command(["shard", "show", "pair-2"]);
    assert.match(shown.stdout, /shard 2 \(pair-2\) of app kv: healthy, wanted 3 voters/);

    const wrong = ["master", "--data", "m1", "--ports", String(bases[1]), ...QUIET];
    for (const { child } of running.slice(0, 2)) child.kill("SIGTERM");
    assert.deepEqual(await Promise.all(running.slice(0, 2).map((r) => r.exited)), [0, 0]);
    assertFails(await drumline(dir, wrong), 1, /DL_ERR_HOST_MISMATCH.*directory of master 1, this is master 2/);
    // No master leads any more, but the data is still available.
    const [api] = hosts.map(async (h) => String((await h).ready["apiAddress"]));
    assert.equal((await say("kv", "get", "2", "colour", "--api", String(await api))).value, "blue-ish");
  });
});
