/**
 * Runs the commands of "Masters, hosts and a repair" in README.md one by one, on free ports; once with `drumline broker`
 * and once with nats-server.
 */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { freePortTriples } from "../../deploy/cli/local/ports.js";
import type { Limit } from "../../deploy/cli/local/wait.js";
import { skipWithoutNatsServer, startNatsServer } from "../kit/bus/nats-server.js";
import { limitOf, ROOT, tempDir } from "./kit.js";
import { type OpenCommand, Terminals, TYPED } from "./kit-terminal.js";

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

/** Address of the broker, and a free port for every port on the page. */
interface Places {
  readonly brokerPort: number | undefined;
  readonly nats: string;
  readonly ports: ReadonlyMap<string, number>;
}

test("manual steps with drumline broker", async (t) => {
  const [brokerPort = 0] = await freePortTriples(1);
  await walkThrough(t, { brokerPort, nats: `nats://127.0.0.1:${brokerPort}` });
});

test("manual steps with nats-server", { skip: skipWithoutNatsServer() }, async (t) => {
  const server = await startNatsServer();
  t.after(() => server.stop());
  await walkThrough(t, { brokerPort: undefined, nats: `nats://127.0.0.1:${server.port}` });
});

/** The lines of the section's code blocks, without comments: the kill, and the `drumline` commands around it. */
function pageCommands(): { readonly before: string[]; readonly kill: string; readonly after: string[] } {
  const text = readFileSync(join(ROOT, "README.md"), "utf8");
  const section = text.split("\n## Masters, hosts and a repair\n")[1]?.split("\n## ")[0] ?? "";
  const [before = "", kill = "", after = ""] = section.split(/^(kill .*)$/m);
  const commandsIn = (part: string): string[] =>
    [...part.matchAll(/^npx drumline ([^#&\n]+)/gm)].map((match) => (match[1] ?? "").trim());
  return { before: commandsIn(before), kill, after: commandsIn(after) };
}

async function placesOf(words: readonly string[], rest: Omit<Places, "ports">): Promise<Places> {
  const named = [...new Set(words.flatMap((line) => line.match(/\b7\d\d0\b/g) ?? []))];
  const free = await freePortTriples(named.length);
  return { ...rest, ports: new Map(named.map((port, i) => [port, free[i] ?? 0])) };
}

function adapted(words: string, { brokerPort, nats, ports }: Places): string {
  const moved = words.replaceAll(/\b7\d\d0\b/g, (port) => String(ports.get(port) ?? port));
  if (words.startsWith("init ")) return `${moved} --nats ${nats}`;
  return words === "broker" ? `broker --port ${brokerPort}` : moved;
}

async function walkThrough(t: TestContext, rest: Omit<Places, "ports">): Promise<void> {
  const limit = limitOf(t);
  const cwd = await tempDir();
  const terminals = new Terminals(cwd);
  t.after(() => terminals.close());
  const { before, kill, after } = pageCommands();
  const places = await placesOf(before, rest);
  const open = new Map<string, OpenCommand>();
  for (const words of before) {
    if (words === "broker" && places.brokerPort === undefined) continue;
    const typed = adapted(words, places);
    if (/^(broker|master|nodehost)\b/.test(words)) {
      const command = terminals.open(typed);
      open.set(words, command);
      await command.ready(limit);
    } else if (words === "status") await awaitHosts(terminals, limit);
    else await typeIn(terminals, typed);
  }
  const isOpen = (verb: string): number => [...open.keys()].filter((words) => words.startsWith(verb)).length;
  assert.deepEqual([isOpen("master"), isOpen("nodehost")], [3, 4]);
  await refusesSecondInit(terminals, before, places);

  await limit.until("all shards healthy", () => isHealthy(terminals), TYPED);
  const { hosts } = await asked<Hosts>(terminals, "host list");
  const dead = hosts.find(({ raftAddress }) => raftAddress.endsWith(`:${places.ports.get("7500")}`))?.hostId ?? "";
  const placed = (await asked<Shards>(terminals, "shard list")).shards;
  const lost = placed.filter(({ replicas }) => replicas.some(({ hostId }) => hostId === dead));
  assert.ok(lost.length > 0, "the host has replicas");
  execFileSync("sh", ["-c", kill], { cwd });
  assert.equal(await typeIn(terminals, "kv get 1 greeting"), "hello\n");
  await typeIn(terminals, "kv put 1 later world");
  await limit.until("status shows the host down", async () => /1 down/.test(await typeIn(terminals, "status")), TYPED);
  await limit.until("all shards healthy again", () => isHealthy(terminals), TYPED);
  const answers = new Map<string, string>();
  for (const words of after) answers.set(words, await typeIn(terminals, adapted(words, places)));
  assert.equal(answers.get("kv get 1 greeting"), "hello\n");
  assert.match(answers.get("host list") ?? "", new RegExp(`${dead.slice(0, 8)} +down`));
  assert.match(answers.get("op list --all") ?? "", /replace +done/);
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

  for (const command of [...open.values()].reverse()) {
    if (!command.running) continue;
    command.signal("SIGTERM");
    assert.equal(await command.exited, 0, command.output);
  }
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

async function awaitHosts(terminals: Terminals, limit: Limit): Promise<void> {
  await limit.until(
    "status shows 4 hosts up",
    async () => {
      const { stdout, stderr } = await terminals.run("status");
      if (/hosts +4 up/.test(stdout)) return true;
      throw new Error(`${stdout}${stderr}`);
    },
    TYPED,
  );
}

async function refusesSecondInit(terminals: Terminals, before: readonly string[], places: Places): Promise<void> {
  const init = before.find((words) => words.startsWith("init ")) ?? "";
  const { code, stderr } = await terminals.run(adapted(init, places));
  assert.equal(code, 1);
  assert.match(stderr, /^drumline: DL_ERR_FILE_EXISTS: .*\ntry: /);
}

async function isHealthy(terminals: Terminals): Promise<boolean> {
  const { shards } = await asked<Shards>(terminals, "shard list");
  const bad = shards.filter((shard) => shard.state !== "healthy" || shard.replicas.some((replica) => !replica.running));
  if (bad.length > 0) throw new Error(bad.map((s) => `${s.shardId} ${s.state}: ${s.reason}`).join("; "));
  return true;
}
