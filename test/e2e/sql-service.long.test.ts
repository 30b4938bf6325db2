/** The sharded service of the example `sql` as users run it: with certificates, and by the commands of its guide. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, readFileSync, symlinkSync } from "node:fs";
import { dirname, join } from "node:path";
import { type TestContext, test } from "node:test";
import { fileURLToPath } from "node:url";
import { childEnvironment } from "../../deploy/cli/local/drumline-process.js";
import { freePortTriples } from "../../deploy/cli/local/ports.js";
import { Queues } from "../../examples/sql/queues.js";
import { MasterClient, ShardClient, ShardRegistry } from "../../shared/client/index.js";
import { isOpError } from "../../shared/errors.js";
import { DRUMLINE, limitOf, ROOT, tempDir } from "../kit/end-to-end.js";
import { createProject } from "../kit/project.js";
import { printed } from "../kit/recipes.js";
import { Terminals, TYPED } from "../kit/terminal.js";
import { HANG_MS } from "../kit/wait.js";

const APP = fileURLToPath(new URL("../../examples/sql/app.js", import.meta.url));
const GUIDE = "docs/shards/sharded-service.md";
const LONG_TIMEOUT = { timeoutMs: HANG_MS };
const QUEUES = Array.from({ length: 32 }, (_, at) => `queue-${at}`);

/** Starts a deployment with a CA of its own. */
async function startSecured(t: TestContext, hostCount: number) {
  const limit = limitOf(t);
  const directory = await tempDir();
  const terminals = new Terminals(directory);
  t.after(() => terminals.close());
  const run = async (words: string): Promise<void> => {
    const { code, stdout, stderr } = await terminals.run(words);
    assert.equal(code, 0, `${words}: ${stdout}${stderr}`);
  };
  const tlsOf = (name: string) => {
    const file = (base: string): string => join(directory, "certs", name, base);
    return { tls: { caFile: file("ca.crt"), certFile: file("tls.crt"), keyFile: file("tls.key") } };
  };
  const [brokerPort, masterPort = 0, ...hostPorts] = await freePortTriples(2 + hostCount);
  await run("certificates certs machine=127.0.0.1");
  await run(`init --masters ${masterPort} --nats nats://127.0.0.1:${brokerPort} --down-after 4s`);
  terminals.open(`broker --port ${brokerPort}`);
  terminals.open(`master --data master --ports ${masterPort} --tls-dir certs/machine`);
  const hosts = hostPorts.map((port) => ({
    apiAddress: `127.0.0.1:${port + 1}`,
    metricsUrl: `http://127.0.0.1:${port + 2}/metrics`,
    command: terminals.open(`nodehost --data ${port} --ports ${port} --tls-dir certs/machine --app-module ${APP}`),
  }));
  const masters = new MasterClient(`127.0.0.1:${masterPort + 1}`, tlsOf("admin"));
  t.after(() => masters.close());
  const countUp = async (): Promise<number> => (await masters.hosts()).filter(({ state }) => state === "up").length;
  await limit.until("all hosts are up", async () => (await countUp()) === hostCount, TYPED);
  const addresses = hosts.map(({ apiAddress }) => apiAddress);
  const registry = await ShardRegistry.open(addresses, tlsOf("client"), LONG_TIMEOUT);
  const client = new ShardClient(registry);
  t.after(() => [client, registry].map((open) => open.close()));
  const admin = (words: string): Promise<void> => run(`${words} --tls-dir certs/admin`);
  return { limit, directory, terminals, hosts, masters, registry, client, admin };
}

/** Leases all tasks of the queue, and resolves to their bodies in order. */
async function drain(queues: Queues, queue: string): Promise<string[]> {
  const bodies: string[] = [];
  for (let task = await queues.lease(queue, HANG_MS); task !== undefined; task = await queues.lease(queue, HANG_MS)) {
    bodies.push(task.body);
  }
  return bodies;
}

test("with certificates it survives a kill under load, and its backup restores elsewhere", async (t) => {
  const { limit, directory, terminals, hosts, masters, registry, client, admin } = await startSecured(t, 4);
  await admin("keyspace create tasks --app tasks --shards 4");
  const keyspace = await client.keyspace("tasks", LONG_TIMEOUT);
  const queues = new Queues(keyspace, LONG_TIMEOUT);
  await masters.waitForKeyspace("tasks", LONG_TIMEOUT);

  const pushed = new Map<string, string[]>(QUEUES.map((queue) => [queue, []]));
  const load = { count: 0, until: Number.POSITIVE_INFINITY };
  const pushing = Promise.all(
    [...pushed].map(async ([queue, bodies]) => {
      while (load.count < load.until) {
        const body = `${queue} task ${bodies.length}`;
        await queues.push(queue, body).catch((error: unknown) => {
          assert.ok(isOpError(error) && error.outcome === "applied", String(error));
        });
        bodies.push(body);
        load.count += 1;
      }
    }),
  );
  await limit.until("tasks are pushed", () => load.count > 300);
  const [leader] = registry.addressesOf(keyspace.shardOf("mail"));
  const victim = hosts.find(({ apiAddress }) => apiAddress === leader) ?? assert.fail();
  victim.command.signal("SIGKILL");
  load.until = load.count + 1_000;
  await pushing;

  // The new leader of this shard continues the work of the killed one.
  await queues.push("mail", "welcome");
  await queues.lease("mail", 1);
  await queues.whenWaiting("mail");
  await limit.until("a host counts the expired lease", async () => {
    const pages = hosts.filter((host) => host !== victim).map(async (host) => (await fetch(host.metricsUrl)).text());
    return (await Promise.all(pages)).some((page) => /^tasks_leases_expired_total\S* 1$/m.test(page));
  });
  await limit.until("the lost replicas are replaced", async () => {
    const isReplaced = keyspace.shardIds.every((shardId) => !registry.addressesOf(shardId).includes(victim.apiAddress));
    return isReplaced && (await masters.shards({ unhealthy: true })).length === 0;
  });
  for (const [queue, { length }] of pushed)
    assert.deepEqual(await queues.counts(queue), { waiting: length, leased: 0 });
  await admin("backup create --download backup");
  client.close();
  await terminals.close();

  const second = await startSecured(t, 1);
  await second.admin("shard create --app kv --voters 1");
  await second.admin(`restore --from ${join(directory, "backup")} --everything --voters 1 --yes`);
  const restored = await second.client.keyspace("tasks", LONG_TIMEOUT);
  assert.notDeepEqual(restored.shardIds, keyspace.shardIds);
  const drained = await Promise.all(QUEUES.map((queue) => drain(new Queues(restored, LONG_TIMEOUT), queue)));
  assert.deepEqual(drained, [...pushed.values()]);
});

test("the commands of the guide print what it says", async (t) => {
  const [broker, ...free] = await freePortTriples(5);
  const ports = new Map([7400, 7500, 7510, 7520].map((port, at) => [port, free[at] ?? 0]));
  const withFreePorts = (text: string): string =>
    text
      .replaceAll(/\b(7[45]\d)(\d)\b/g, (_, base, offset) => `${(ports.get(10 * base) ?? 0) + Number(offset)}`)
      .replace("drumline init", `$& --nats nats://127.0.0.1:${broker}`)
      .replace("drumline broker", `$& --port ${broker}`);
  const app = printed(GUIDE, "export const app");
  const cwd = await createProject({
    "package.json": {},
    "tasks-app.mts": app,
    "second-release.mts": app.replace("  queries: {", `${printed(GUIDE, "added:")}$&`),
    "trial.mjs": withFreePorts(printed(GUIDE, 'propose("trial"')),
    "tasks.mjs": withFreePorts(printed(GUIDE, "const parameters")),
    "enable.mjs": withFreePorts(printed(GUIDE, '"enable"')),
  });
  mkdirSync(join(cwd, "node_modules/.bin"));
  symlinkSync(DRUMLINE, join(cwd, "node_modules/.bin/drumline"));

  const blocks = Array.from(
    readFileSync(join(ROOT, GUIDE), "utf8").matchAll(/^```sh\n([\s\S]*?)^```$/gm),
    ([, code]) => (code?.includes("kill -0") ? `cp ../second-release.mts ../tasks-app.mts\n${code}` : code),
  );
  const script = withFreePorts(blocks.join("")).replaceAll(
    /^(.*?) +# prints (.*)$/gm,
    (_, command, line) => `${command} | grep -xF '${line}'`,
  );
  const env = { ...childEnvironment(), PATH: `${dirname(process.execPath)}:${process.env["PATH"]}` };
  const shell = spawn("bash", ["-exc", script], {
    cwd,
    env,
    detached: true,
    stdio: ["ignore", "pipe", "pipe"],
  });
  // The guide's last lines stop all processes, so only a script that has failed leaves any.
  t.after(() => shell.exitCode === 0 || process.kill(-(shell.pid ?? assert.fail()), "SIGKILL"));
  let output = "";
  for (const stream of [shell.stdout, shell.stderr]) stream.on("data", (text) => (output += text));
  assert.deepEqual(await once(shell, "exit"), [0, null], output);
});
