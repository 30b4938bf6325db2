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
import { setTimeout as pause } from "node:timers/promises";
import { pathToFileURL } from "node:url";
import { MasterClient } from "../../shared/client/index.js";
import { connect } from "../../shared/client/objects/index.js";
import { isOpError } from "../../shared/errors.js";
import { ROOT } from "../e2e/kit.js";
import { tempDir } from "../kit/temp.js";
import { eventually, HANG_MS } from "../kit/wait.js";
import { linesOf } from "../pack/reader.js";
import { Cleanup } from "./cleanup.js";
import type { Ledger } from "./ledger-app.js";
import { isAlive, Machine } from "./machines.js";
import { Namespaces } from "./namespaces.js";
import { missing } from "./needs.js";

const OPTIONS = { skip: missing("ip", "nats-server"), timeout: 2 * HANG_MS };
const SHARDS = 4;
const KEYS = Array.from({ length: 16 }, (_, i) => `key-${i}`);
const LIMIT_MS = 120_000;
const WAITS = /waits to be added/;

interface World {
  readonly machines: readonly [Machine, Machine, Machine, Machine];
  /** The value of --masters: the first three machines. */
  readonly masters: string;
  readonly admin: MasterClient;
  readonly tls: { readonly caFile: string; readonly certFile: string; readonly keyFile: string };
}

/** The words of a command as "From dev to production" has it. */
function typed(verb: string): string {
  const lines = linesOf("docs/guide/production.md", "4. Three machines").map((line) =>
    line.replace("npx drumline ", ""),
  );
  return lines.find((line) => line.startsWith(`${verb} `)) ?? assert.fail(`the page has no command ${verb}`);
}

async function worldOf(t: TestContext): Promise<World> {
  const cleanup = new Cleanup(t);
  const net = new Namespaces(cleanup, 4);
  const root = await tempDir();
  const make = (at: number): Machine => new Machine(cleanup, net, at, root);
  const machines = [make(0), make(1), make(2), make(3)] as const;
  const app = `export * from ${JSON.stringify(pathToFileURL(join(ROOT, "dist/test/chaos/ledger-app.js")))};\n`;
  for (const { dir } of machines) writeFileSync(join(dir, "app.mjs"), app);
  const [first] = machines;
  const addresses = machines.map(({ address }) => address);
  writeFileSync(join(first.dir, "drumline.yaml"), "# Short, for a test.\ndownAfter: 5s\nrttMs: 100\n");
  await succeeds(first, typed("certificates").replace("a b c", addresses.join(" ")));
  const file = (name: string): string => join(first.dir, "certs", name);
  const tls = { caFile: file("admin/ca.crt"), certFile: file("admin/tls.crt"), keyFile: file("admin/tls.key") };
  const listed = addresses.slice(0, 3);
  const admin = new MasterClient(
    listed.map((address) => `${address}:7401`),
    { tls },
    { timeoutMs: 2_000 },
  );
  t.after(() => admin.close());
  return { machines, masters: listed.join(","), admin, tls };
}

/** Adds the output of all machines to a failure. */
async function explained(t: TestContext, work: (world: World) => Promise<void>): Promise<void> {
  const world = await worldOf(t);
  try {
    await work(world);
  } catch (error) {
    for (const { address, log } of world.machines) t.diagnostic(`${address}:\n${log.slice(-6_000)}`);
    throw error;
  }
}

async function succeeds(machine: Machine, words: string): Promise<string> {
  const { code, stdout, stderr } = await machine.run(words);
  assert.equal(code, 0, `${words}: ${stdout}${stderr}`);
  return stdout;
}

function shareSettings({ machines: [first, ...others] }: World): void {
  for (const { dir } of others) {
    for (const name of ["drumline.yaml", "certs"]) cpSync(join(first.dir, name), join(dir, name), { recursive: true });
  }
}

function until<T>(what: string, probe: () => Promise<T | undefined> | T | undefined): Promise<T> {
  return eventually(what, async () => (await probe()) || void (await pause(100)), LIMIT_MS);
}

/** Repeats an order whose outcome is unknown, as it is while the masters elect a leader. */
function decided(order: () => Promise<unknown>): Promise<boolean> {
  return until("the masters accept an order", () => order().then(() => true));
}

/** Appends a new number with each call, and remembers which calls were acknowledged. */
class Callers {
  readonly #acknowledged: number[] = [];
  #next = 0;
  #stop = async (): Promise<void> => {};

  /** Calls until `stop`. */
  async start(open: () => ReturnType<typeof connect>): Promise<void> {
    const client = await until("a client connects", open);
    let runs = true;
    const call = async (): Promise<void> => {
      while (runs) {
        const number = this.#next++;
        try {
          await client.object<typeof Ledger>("ledger", KEYS[number % KEYS.length] ?? "").add(number);
          this.#acknowledged.push(number);
        } catch (error) {
          if (!isOpError(error)) throw error;
        }
        await pause(50);
      }
    };
    const calling = Promise.all([call(), call(), call()]);
    this.#stop = async () => {
      runs = false;
      client.close();
      await calling;
    };
  }

  stop(): Promise<void> {
    return this.#stop();
  }

  /** Waits until a further call has succeeded for each key, and so in each shard. */
  async goOn(when: string): Promise<void> {
    const from = this.#next;
    const keys = () => new Set(this.#acknowledged.filter((n) => n >= from).map((n) => n % KEYS.length));
    await until(`calls succeed ${when}`, () => keys().size === KEYS.length);
  }

  async verify(open: () => ReturnType<typeof connect>): Promise<void> {
    await this.stop();
    const client = await until("a client connects", open);
    const read = () => Promise.all(KEYS.map((key) => client.object<typeof Ledger>("ledger", key).all()));
    const stored = (await until("all objects are read", read).finally(() => client.close())).flat();
    const once = new Set(stored);
    assert.equal(once.size, stored.length, "a call has run twice");
    assert.deepEqual(
      this.#acknowledged.filter((number) => !once.has(number)),
      [],
      "acknowledged calls are lost",
    );
  }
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

/** Kills the order as soon as it has replaced this file. */
async function interrupt(machine: Machine, order: string, file: string): Promise<void> {
  const command = machine.open(order);
  const watcher = watch(machine.data, (_, name) => name === file && command.signal("SIGKILL"));
  await command.exited;
  watcher.close();
}

/** Holds growth in each of its steps, by a frozen master or a paused scheduler, and crashes machines there. */
async function growThroughCrashes({ machines: [a, b, c], admin }: World, callers: Callers): Promise<void> {
  await a.says(/no host is up on/);
  await decided(() => admin.pauseScheduler());
  await restart(a);
  await callers.goOn("on the first machine alone");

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

test("one process grows to three machines through crashes, and then loses the first one", OPTIONS, (t) =>
  explained(t, async (world) => {
    const { machines, masters, admin, tls } = world;
    const [a, b, c] = machines;
    const callers = new Callers();
    t.after(() => callers.stop());
    const alone = `serve ./app.mjs --data ./data --host ${a.address} --shards ${SHARDS}`;
    a.open(alone);
    await callers.start(() => connect(`${a.address}:7501`));
    await callers.goOn("in one process");
    const order = typed("cluster grow").replace("a,b,c", masters);
    assert.match((await a.run(order)).stderr, /DL_ERR_DIRECTORY_LOCKED.*stop it first/);
    await a.crash();
    await callers.stop();

    await interrupt(a, order, "growth.json");
    await interrupt(a, order, "serve.json");
    await succeeds(a, order);
    shareSettings(world);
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
    assert.match(await succeeds(c, typed("cluster status")), /^complete: any one machine may be lost; 3 of 3/m);
    assert.deepEqual(await until("the masters answer", () => votersOf(admin)), new Array(SHARDS).fill(3));
    await a.says(/is complete/);
    assert.ok(!existsSync(join(a.data, "growth.json")));

    await a.lose();
    await callers.goOn("without the first machine");
    await decided(() => admin.changeKeyspace("main", { place: ["vary=machine"] }));
    await callers.verify(all);

    a.serve();
    await a.says(/waits to be added.*drumline master replace/);
    assert.ok(!existsSync(join(a.data, "master")), "the master's directory stays empty");
    await succeeds(b, `master replace ${a.address}:7400 --yes --timeout 2m`);
    await succeeds(b, "cluster status --wait");
    await b.crash();
    writeFileSync(join(b.dir, "one.yaml"), "");
    assert.match((await b.run("serve ./app.mjs --data ./data --config one.yaml")).stderr, /several machines/);
    await callers.verify(all);
  }),
);

test("empty machines wait; an order founds the deployment, and only once", OPTIONS, (t) =>
  explained(t, async (world) => {
    const { machines, masters, admin, tls } = world;
    const [a, b, c, d] = machines;
    await succeeds(a, `cluster found --data ./data --masters ${masters} --tls-dir certs`);
    shareSettings(world);
    // As if the disk had been replaced: the settings alone found nothing.
    rmSync(a.data, { recursive: true });
    appendFileSync(join(d.dir, "drumline.yaml"), "instances: 2\n");
    for (const machine of [c, b, a]) machine.serve();
    for (const machine of [a, b, c]) await machine.says(WAITS);
    const ready = await fetch(`http://${b.address}:7402/readyz`);
    assert.deepEqual([ready.status, WAITS.test(await ready.text())], [503, true]);
    await assert.rejects(admin.status(), { code: "DL_ERR_UNREACHABLE" });

    await succeeds(a, "cluster found --data ./data");
    assert.match(await succeeds(b, "cluster status --wait"), /^complete: .* 3 of 3 masters vote, 12 of 12 shards/m);
    assert.equal((await admin.detailed.status({ timeoutMs: LIMIT_MS })).controlSignatures, "require");
    await a.says(/is complete/);
    const callers = new Callers();
    t.after(() => callers.stop());
    d.serve();
    const fourth = () => connect(`${d.address}:7511`, { tls, timeoutMs: 3_000 });
    await callers.start(fourth);
    await callers.goOn("through a machine without a master");
    assert.deepEqual([d.children("master-program"), d.children("nats-server")], [[], []]);

    await a.lose();
    await succeeds(a, "cluster found --data ./data");
    for (const machine of [b, c]) signalMaster(machine, "SIGSTOP");
    const again = a.serve();
    await a.says(/it must know that no master runs/);
    for (const machine of [b, c]) signalMaster(machine, "SIGCONT");
    await a.says(/the order in this directory is dropped[\s\S]*waits to be added/);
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
