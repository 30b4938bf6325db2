/**
 * `drumline serve` on machines in network namespaces, with `nats-server` and certificates. The directory of one process
 * grows to three machines, which crash in each step; then the first one is lost with its disk. Clients call all the
 * time, and every acknowledged call must be there once. Another deployment is founded, its machines starting in the
 * wrong order.
 */
import assert from "node:assert/strict";
import { appendFileSync, cpSync, existsSync, readFileSync, rmSync, watch, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import type { MasterClient } from "../../../shared/client/index.js";
import { connect } from "../../../shared/client/objects/index.js";
import { linesOf } from "../../e2e/package/reader.js";
import { Callers, LIMIT_MS, until } from "../../kit/callers.js";
import { MACHINE_TEST, type Machines, withMachines } from "../../kit/machines.js";
import { isAlive, type Machine } from "../../kit/network/machines.js";

const SHARDS = 4;
const WAITS = /waits to be added/;

/** The words of a command as "From dev to production" has it. */
function typed(verb: string): string {
  const lines = linesOf("docs/operate/production.md", "4. Three machines").map((line) =>
    line.replace("npx drumline ", ""),
  );
  return lines.find((line) => line.startsWith(`${verb} `)) ?? assert.fail(`the page has no command ${verb}`);
}

function explained(t: TestContext, work: (world: Machines) => Promise<void>): Promise<void> {
  return withMachines(t, { count: 4, tls: true, settings: "# Short, for a test.\ndownAfter: 5s\nrttMs: 100\n" }, work);
}

/** Repeats an admin request whose outcome is unknown, as it is while the masters elect a leader. */
function decided(request: () => Promise<unknown>): Promise<boolean> {
  return until("the masters accept a request", () => request().then(() => true));
}

async function rolesOf(admin: MasterClient): Promise<string> {
  return (await admin.detailed.status()).masters.map(({ role }) => role).join(" ");
}

async function votersOf(admin: MasterClient): Promise<number[]> {
  return (await admin.shards()).map(({ replicas }) => replicas.filter(({ role }) => role === "voter").length);
}

async function restart(...machines: readonly Machine[]): Promise<void> {
  await Promise.all(machines.map((machine) => machine.crash()));
  for (const machine of machines) machine.serve();
}

function signalMaster(machine: Machine, signal: NodeJS.Signals): void {
  const [pid] = machine.children("master-program");
  assert.ok(pid !== undefined);
  process.kill(pid, signal);
}

/** Kills the command as soon as it has replaced this file. */
async function interrupt(machine: Machine, line: string, file: string): Promise<void> {
  const command = machine.open(line);
  const watcher = watch(machine.data, (_, name) => name === file && command.signal("SIGKILL"));
  await command.exited;
  watcher.close();
}

/** Holds growth in each of its steps, by a frozen master or a paused scheduler, and crashes machines there. */
async function growThroughCrashes({ a, b, c, admin }: Machines, callers: Callers): Promise<void> {
  await a.says(/no host is up on/);
  await decided(() => admin.pauseScheduler());
  await restart(a);
  await callers.awaitProgress("on the first machine alone");

  b.serve();
  await b.says(WAITS);
  await a.says(new RegExp(`no host is up on ${c.address}:`));
  assert.equal(await until("the masters answer", () => rolesOf(admin)), "voter", "two voters are worse than one");
  await a.crash();
  c.serve();
  await c.says(WAITS);
  for (const machine of [b, c]) signalMaster(machine, "SIGSTOP");
  a.serve();
  await until("both masters are added", async () => (await rolesOf(admin)) === "voter nonVoting nonVoting");
  await restart(a, b);
  await until("two masters vote", async () => (await rolesOf(admin)) === "voter voter nonVoting");
  await restart(a, b, c);
  await until("three masters vote", async () => (await rolesOf(admin)) === "voter voter voter");
  const early = await b.run("cluster status --timeout 2m");
  assert.match(early.stdout, new RegExp(`^not complete; .* 0 of ${SHARDS} shards are safe`));
  assert.equal(early.code, 1);

  await decided(() => admin.setLimits({ copies: 1 }));
  await decided(() => admin.resumeScheduler());
  await until("a shard has a second voter", async () => (await votersOf(admin)).some((voters) => voters > 1));
  await restart(a, b, c);
  await decided(() => admin.setLimits({}, { reset: true }));
}

test("one process grows to three machines through crashes, and then loses the first one", MACHINE_TEST, (t) =>
  explained(t, async (world) => {
    const { a, b, c, masters, admin, tls } = world;
    const callers = new Callers();
    t.after(() => callers.stop());
    const alone = `serve ./app.mjs --data ./data --host ${a.address} --shards ${SHARDS} --insecure true`;
    a.open(alone);
    await callers.start(() => connect(`${a.address}:7501`));
    await callers.awaitProgress("in one process");
    assert.equal(typed("certificates"), "certificates certs a b c", "the kit makes them as the page does");
    const growLine = typed("cluster grow").replace("a,b,c", masters);
    assert.match((await a.run(growLine)).stderr, /DL_ERR_DIRECTORY_LOCKED.*stop it first/);
    await a.crash();
    await callers.stop();

    await interrupt(a, growLine, "growth.json");
    await interrupt(a, growLine, "serve.json");
    await a.succeeds(growLine);
    world.shareSettings();
    cpSync(a.data, b.data, { recursive: true, filter: (path) => !path.endsWith(".sock") });
    b.serve();
    await b.says(/is the directory of the master at .* start with an empty directory/);
    await b.lose();

    a.serve();
    const all = () =>
      connect(
        [a, b, c].map(({ address }) => `${address}:7501`),
        { tls, timeoutMs: 3_000 },
      );
    await callers.start(all);
    await growThroughCrashes(world, callers);
    assert.match(await c.succeeds(typed("cluster status")), /^complete: any one machine may be lost; 3 of 3/m);
    assert.deepEqual(await until("the masters answer", () => votersOf(admin)), new Array(SHARDS).fill(3));
    await a.says(/is complete/);
    assert.ok(!existsSync(join(a.data, "growth.json")));

    await a.lose();
    await callers.awaitProgress("without the first machine");
    await decided(() => admin.changeKeyspace("main", { place: ["vary=machine"] }));
    await callers.verify(all);

    await decided(() => admin.pauseScheduler());
    a.serve();
    await a.says(/waits to be added.*drumline master replace/);
    assert.ok(!existsSync(join(a.data, "master")), "the master's directory stays empty");
    await b.succeeds(`master replace ${a.address}:7400 --yes --timeout 2m`);
    await decided(() => admin.resumeScheduler());
    await b.succeeds("cluster status --wait");
    await b.crash();
    writeFileSync(join(b.dir, "one.yaml"), "");
    assert.match((await b.run("serve ./app.mjs --data ./data --config one.yaml")).stderr, /several machines/);
    await callers.verify(all);
  }),
);

test("empty machines wait; cluster found creates the deployment, and only once", MACHINE_TEST, (t) =>
  explained(t, async (world) => {
    const { a, b, c, masters, admin, tls } = world;
    const d = world.machine(3);
    await a.succeeds(`cluster found --data ./data --masters ${masters} --tls-dir certs`);
    world.shareSettings();
    // As if the disk had been replaced: the settings alone found nothing.
    rmSync(a.data, { recursive: true });
    appendFileSync(join(d.dir, "drumline.yaml"), "instances: 2\n");
    for (const machine of [c, b, a]) machine.serve();
    for (const machine of [a, b, c]) await machine.says(WAITS);
    const ready = await fetch(`http://${b.address}:7402/readyz`);
    assert.deepEqual([ready.status, WAITS.test(await ready.text())], [503, true]);
    await assert.rejects(admin.status(), { code: "DL_ERR_UNREACHABLE" });

    await a.succeeds("cluster found --data ./data");
    assert.match(await b.succeeds("cluster status --wait"), /^complete: .* 3 of 3 masters vote, 12 of 12 shards/m);
    assert.equal((await admin.detailed.status({ timeoutMs: LIMIT_MS })).controlSignatures, "require");
    await a.says(/is complete/);
    const callers = new Callers();
    t.after(() => callers.stop());
    d.serve();
    const fourth = () => connect(`${d.address}:7511`, { tls, timeoutMs: 3_000 });
    await callers.start(fourth);
    await callers.awaitProgress("through a machine without a master");
    assert.deepEqual([d.children("master-program"), d.children("nats-server")], [[], []]);

    await a.lose();
    await a.succeeds("cluster found --data ./data");
    for (const machine of [b, c]) signalMaster(machine, "SIGSTOP");
    const again = a.serve();
    await a.says(/it must know that no master runs/);
    for (const machine of [b, c]) signalMaster(machine, "SIGCONT");
    await a.says(/request to found it is ignored[\s\S]*waits to be added/);
    await callers.verify(fourth);

    const children = a.children();
    assert.equal(children.length, 3);
    again.signal("SIGKILL");
    await until("no process outlives serve", () => !children.some(isAlive));
    const last = a.serve();
    await a.says(/host .* ready/);
    last.signal("SIGTERM");
    assert.equal(await last.exited, 0);
    assert.match(readFileSync(join(a.dir, "drumline.yaml"), "utf8"), /^# Short, for a test/);
  }),
);
