/**
 * Types the lines of README.md into one shell, in the order in which they are printed: the cluster, its repair and its
 * end, and the first object. Only the ports differ. Runs once with `drumline broker` and once with nats-server.
 * The guide to a custom state machine under masters is followed in the same way.
 */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { mkdirSync, readdirSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import type { Deadline } from "../../deploy/cli/local/deadline.js";
import { childEnvironment } from "../../deploy/cli/local/drumline-process.js";
import { freePortTriples } from "../../deploy/cli/local/ports.js";
import { skipWithoutNatsServer, startNatsServer } from "../kit/bus/nats-server.js";
import { DRUMLINE, limitOf, ROOT, tempDir } from "../kit/end-to-end.js";
import { OpenCommand, Terminals, TYPED } from "../kit/terminal.js";
import { blocksOf, linesOf, printedBy, untilPrinted } from "./package/reader.js";

const OBJECT = "The first object";
const CLUSTER = "Masters, hosts and a repair";
const GUIDE = "docs/shards/getting-started.md";
const UNDER_MASTERS = "Your state machine under masters";

interface Shards {
  readonly shards: readonly {
    readonly shardId: number;
    readonly state: string;
    readonly reason: string;
    readonly replicas: readonly { readonly hostId: string; readonly running: boolean }[];
  }[];
}

interface Hosts {
  readonly hosts: readonly { readonly hostId: string; readonly state: string; readonly raftAddress: string }[];
}

interface Operations {
  readonly operations: readonly { readonly kind: string; readonly state: string; readonly shardId: number }[];
}

/** A shell with job control, as in a terminal. Its jobs are killed when it ends. */
class Shell {
  readonly #input: NodeJS.WritableStream;
  readonly #shell: OpenCommand;
  #lines = 0;

  constructor(t: TestContext, cwd: string) {
    const child = spawn("bash", [], { cwd, env: { ...childEnvironment(), NODE: process.execPath, DRUMLINE } });
    this.#input = child.stdin;
    this.#shell = new OpenCommand(child);
    this.#input.write("exec 2>&1; set -m; trap 'kill -9 $(jobs -rp)' EXIT\n");
    t.after(async () => {
      this.#input.end();
      await this.#shell.exited;
    });
  }

  /** Types a line that must succeed, and print what its comment says. What jobs print goes to `log`. */
  async type(line: string, log: string): Promise<string> {
    const direct = line
      .replace(/^node /, '"$NODE" ')
      .replace(/^npx drumline /, '"$NODE" "$DRUMLINE" ')
      .replace(/ &$/, () => ` ${line.includes(">") ? "" : `>>"${log}"`} 2>>"${log}" & started="$started $!"`)
      // A plain `wait` forgets the exit codes.
      .replace(/ && wait$/, () => ' && for job in $started; do wait $job; echo "exit code $?"; done');
    const mark = `line ${++this.#lines}`;
    this.#input.write(`echo "${mark} begins"\n${direct}\necho "${mark} ends with $?"\n`);
    const pattern = new RegExp(`${mark} begins\n(.*)${mark} ends with (\\d+)\n`, "s");
    const [, output = "", code] = await untilPrinted(this.#shell, pattern);
    assert.equal(code, "0", `${line}\n${output}`);
    assert.equal(output.trim(), printedBy(line) ?? output.trim(), line);
    return output;
  }
}

test("the lines of the README work in their order, with drumline broker", async (t) => {
  const [port = 0] = await freePortTriples(1);
  await walkThrough(t, port, (line) => line.replace("drumline broker", `drumline broker --port ${port}`));
});

test("the lines of the README work with nats-server", { skip: skipWithoutNatsServer() }, async (t) => {
  const server = await startNatsServer();
  t.after(() => server.stop());
  await walkThrough(t, server.port, (line) => line.replace(/^npx drumline broker .*| \$\(node -p .*pid'\)/, ""));
});

test("the custom state machine of the guide is repaired, and counts each vote once", async (t) => {
  const limit = limitOf(t);
  const [natsPort = 0] = await freePortTriples(1);
  const lines = linesOf(GUIDE, UNDER_MASTERS);
  const replacePorts = await createPortReplacer(lines, natsPort);
  const project = await createProject({
    "votes-app.mts": blocksOf(GUIDE, UNDER_MASTERS, "ts")[0] ?? "",
    "vote.mjs": replacePorts(blocksOf(GUIDE, UNDER_MASTERS, "js")[0] ?? ""),
  });
  const log = join(await tempDir(), "jobs.log");
  const shell = new Shell(t, project);
  const terminals = new Terminals(join(project, "cluster"));
  for (const line of lines.map(replacePorts)) {
    if (line === "npx drumline status") await awaitHosts(terminals, limit, 3);
    if (line === "npx drumline shard show poll") {
      const isReplaced = async () => /replace +done/.test(await typeIn(terminals, "op list --all"));
      await limit.until("the lost replica is replaced", isReplaced, TYPED);
      await limit.until("the shard is healthy", () => isHealthy(terminals), TYPED);
    }
    // The shell would otherwise report a killed job in the output of the next line.
    const typed = line.replace(/^kill -9 (.*)/, "$& && ! wait $1");
    await shell.type(typed.replace("drumline broker", `drumline broker --port ${natsPort}`), log);
  }
  assert.equal(await shell.type("jobs -rp", log), "", "no process is left");
  assert.deepEqual(readdirSync(project).sort(), ["node_modules", "vote.mjs", "votes-app.mts"]);
});

/** Creates a project that has the package and these files. */
async function createProject(files: Readonly<Record<string, string>>): Promise<string> {
  const project = await tempDir();
  mkdirSync(join(project, "node_modules"));
  symlinkSync(ROOT, join(project, "node_modules", "drumline"));
  for (const [name, content] of Object.entries(files)) writeFileSync(join(project, name), content);
  return project;
}

/** Returns a function that replaces the three ports of each process in `lines` with free ones. */
async function createPortReplacer(lines: readonly string[], natsPort: number): Promise<(text: string) => string> {
  const named = [...new Set(lines.flatMap((line) => line.match(/\b7\d\d0\b/g) ?? []))];
  const free = await freePortTriples(named.length);
  return (text) =>
    text
      .replaceAll(/\b(7\d\d)([012])\b/g, (port: string, prefix: string, offset: string) => {
        const first = free[named.indexOf(`${prefix}0`)] ?? assert.fail(`no process listens on ${port}`);
        return String(first + Number(offset));
      })
      .replace("drumline init", `drumline init --nats nats://127.0.0.1:${natsPort}`);
}

async function walkThrough(t: TestContext, natsPort: number, adapt: (line: string) => string): Promise<void> {
  const limit = limitOf(t);
  const [account = "", bank = ""] = blocksOf("README.md", OBJECT, "js");
  const project = await createProject({ "account.mjs": account, "bank.mjs": bank });
  const log = join(await tempDir(), "jobs.log");
  const shell = new Shell(t, project);
  // Waits where the README says to wait, and checks what it says will happen.
  const terminals = new Terminals(join(project, "cluster"));
  const printed = [...linesOf("README.md", CLUSTER), ...linesOf("README.md", OBJECT)];
  const replacePorts = await createPortReplacer(printed, natsPort);
  const lines = printed
    .map(replacePorts)
    .map(adapt)
    .filter((line) => line !== "");
  const wordsOf = (part: string): string => lines.find((line) => line.includes(part)) ?? assert.fail(part);
  const outputs = new Map<string, string>();
  let dead = "";
  for (const line of lines) {
    if (line === "npx drumline status") {
      await awaitHosts(terminals, limit, 4);
      await refusesSecondInit(terminals, wordsOf("drumline init").replace("npx drumline ", ""));
    }
    if (line.startsWith("kill -9 ")) {
      const port = /--ports (\d+)/.exec(wordsOf("--data data/h1"))?.[1] ?? "";
      dead = await checkRepair(terminals, limit, port, () => shell.type(line, log));
    } else outputs.set(line, await shell.type(line, log));
  }
  assert.match(outputs.get(wordsOf("host list")) ?? "", new RegExp(`${dead.slice(0, 8)} +down`));
  assert.match(outputs.get(wordsOf("op list")) ?? "", /replace +done/);
  const codes = (outputs.get(wordsOf("&& wait")) ?? "").match(/(?<=^exit code )\d+/gm) ?? [];
  const jobs = lines.filter((line) => line.endsWith(" &"));
  assert.deepEqual(
    codes,
    jobs.map((line) => (line.includes("data/h1") ? "137" : "0")),
    "every process but the killed host stops in order",
  );
  assert.equal(await shell.type("jobs -rp", log), "", "no process is left");
  assert.deepEqual(readdirSync(project).sort(), ["account.mjs", "bank.mjs", "node_modules"]);
}

/** Lets `kill` end the host with this port, and waits until its replicas are replaced. Resolves to its id. */
async function checkRepair(
  terminals: Terminals,
  limit: Deadline,
  port: string,
  kill: () => Promise<unknown>,
): Promise<string> {
  await limit.until("all shards healthy", () => isHealthy(terminals), TYPED);
  const { hosts } = await asked<Hosts>(terminals, "host list");
  const dead = hosts.find(({ raftAddress }) => raftAddress.endsWith(`:${port}`))?.hostId ?? "";
  const placed = (await asked<Shards>(terminals, "shard list")).shards;
  const lost = placed.filter(({ replicas }) => replicas.some(({ hostId }) => hostId === dead));
  assert.equal(lost.length, 3, "the host has three of the four shards, and so one of the two values");
  await kill();
  assert.equal(await typeIn(terminals, "kv get 1 greeting"), "hello\n");
  await typeIn(terminals, "kv put 1 later world");
  await limit.until("status shows the host down", async () => /1 down/.test(await typeIn(terminals, "status")), TYPED);
  await limit.until("all shards healthy again", () => isHealthy(terminals), TYPED);
  const { operations } = await asked<Operations>(terminals, "op list --all");
  for (const { shardId } of lost) {
    assert.ok(operations.some((operation) => operation.kind === "replace" && operation.shardId === shardId));
  }
  const { shards } = await asked<Shards>(terminals, "shard list");
  for (const shard of shards) {
    assert.equal(shard.replicas.length, 3);
    assert.ok(!shard.replicas.some((replica) => replica.hostId === dead), `shard ${shard.shardId} is still on ${dead}`);
  }
  assert.equal(await typeIn(terminals, "kv get 1 later"), "world\n");
  return dead;
}

/** Runs a command that must exit with code 0; resolves to its stdout. */
async function typeIn(terminals: Terminals, words: string): Promise<string> {
  const { code, stdout, stderr } = await terminals.run(words);
  assert.equal(code, 0, `${words}: ${stderr}`);
  return stdout;
}

async function asked<T>(terminals: Terminals, words: string): Promise<T> {
  return JSON.parse(await typeIn(terminals, `${words} --json`)) as T;
}

async function awaitHosts(terminals: Terminals, limit: Deadline, count: number): Promise<void> {
  await limit.until(
    `status shows ${count} hosts up`,
    async () => {
      const { stdout, stderr } = await terminals.run("status");
      if (new RegExp(`hosts +${count} up`).test(stdout)) return true;
      throw new Error(`${stdout}${stderr}`);
    },
    TYPED,
  );
}

async function refusesSecondInit(terminals: Terminals, init: string): Promise<void> {
  const { code, stderr } = await terminals.run(init);
  assert.equal(code, 1);
  assert.match(stderr, /^drumline: DL_ERR_FILE_EXISTS: .*\ntry: /);
}

async function isHealthy(terminals: Terminals): Promise<boolean> {
  const { shards } = await asked<Shards>(terminals, "shard list");
  const bad = shards.filter((shard) => shard.state !== "healthy" || shard.replicas.some((replica) => !replica.running));
  if (bad.length > 0) throw new Error(bad.map((s) => `${s.shardId} ${s.state}: ${s.reason}`).join("; "));
  return true;
}
