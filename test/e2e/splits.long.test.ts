/**
 * A bank goes from 1 shard in one process to 12 on four hosts, while clients of this version and of 0.11 call, watch and
 * follow it. A host and the leading master are killed during splits. The clients have long timeouts, so no call may
 * fail.
 */
import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { DrumlineProcess } from "../../deploy/cli/local/drumline-process.js";
import { freePortTriples } from "../../deploy/cli/local/ports.js";
import { connect, type ObjectClient, type ObjectRecord } from "../../nodehost/objects.js";
import { MasterClient } from "../../shared/client/index.js";
import { oldBuild } from "../compat/old-build.js";
import { runCaptured } from "../kit/backups.js";
import { all } from "../kit/data-model.js";
import { generator } from "../kit/linearizability/generate.js";
import { collect } from "../kit/pages.js";
import { tempDir } from "../kit/temp.js";
import { eventually, HANG_MS } from "../kit/wait.js";
import type { Account } from "./kit-split-app.js";

const MAIN = fileURLToPath(new URL("../../deploy/cli/main.js", import.meta.url));
const KEYS = Array.from({ length: 36 }, (_, i) => `account ${i}`).sort();
/** Each has its own accounts. Every second one is of the previous release. */
const TELLERS = 4;
const TELLER_PAUSE_MS = 120;
const POLL_MS = 50;
const LONG_TIMEOUT = { timeoutMs: HANG_MS };
const MAX_WAIT_MS = 240_000;

function until<T>(what: string, probe: () => Promise<T | undefined>): Promise<T> {
  return eventually(what, () => pause(POLL_MS).then(probe), MAX_WAIT_MS);
}

function account(client: ObjectClient, key: string) {
  return client.object<typeof Account>("account", key);
}

async function recordsOf(client: ObjectClient): Promise<ObjectRecord[]> {
  return (await all(client.export(undefined, { force: true }))).sort((a, b) => (a.key < b.key ? -1 : 1));
}

/** Four machines on 127.0.0.1 to 127.0.0.4. `serve` starts a child again that was killed. */
class Machines {
  readonly admin: MasterClient;
  readonly api: string;
  readonly dir: string;
  readonly #t: TestContext;
  readonly #ports: readonly number[];
  /** The process ids of hosts and masters, by the address of their API. */
  readonly #pids = new Map<string, number>();
  readonly #masters: readonly string[];
  #alone: DrumlineProcess | undefined;

  constructor(t: TestContext, dir: string, ports: readonly number[]) {
    this.#t = t;
    this.dir = dir;
    this.#ports = ports;
    this.api = `127.0.0.1:${this.#port(0) + 1}`;
    this.#masters = [0, 1, 2].map((at) => `127.0.0.${at + 1}:${this.#port(4 + at) + 1}`);
    this.admin = new MasterClient(this.#masters);
    t.after(() => this.admin.close());
    const app = new URL("./kit-split-app.js", import.meta.url).href;
    writeFileSync(join(dir, "bank.mjs"), `export * from ${JSON.stringify(app)};\n`);
  }

  async startAlone(): Promise<void> {
    this.#alone = this.#serve(0, "--shards", "1");
    await this.#alone.ready();
  }

  async grow(): Promise<void> {
    await this.#alone?.stop();
    this.#alone = undefined;
    const config = join(this.dir, "drumline.yaml");
    writeFileSync(config, "downAfter: 10s\n");
    const masters = [0, 1, 2].map((at) => `127.0.0.${at + 1}:${this.#port(4 + at)}`).join(",");
    const flags = ["--data", join(this.dir, "machine-1"), "--masters", masters, "--config", config];
    const grown = await runCaptured("cluster", "grow", ...flags, "--nats", `nats://127.0.0.1:${this.#port(7)}`);
    assert.equal(grown.code, 0, grown.err);
    await this.#start("broker", ["broker", "--port", String(this.#port(7))]).ready();
    for (const at of [0, 1, 2, 3]) this.#serve(at);
    await until("three masters, four hosts, and three voters in each shard", async () => {
      const [status, shards] = [await this.admin.detailed.status(), await this.admin.shards()];
      const areWhole = shards.every(({ state, replicas }) => state === "healthy" && replicas.length === 3);
      return status.masters.filter(({ role }) => role === "voter").length === 3 && status.hosts.up === 4 && areWhole;
    });
  }

  async command(...args: readonly string[]): Promise<string> {
    const master = this.#alone === undefined ? this.#masters.join(",") : join(this.dir, "machine-1");
    const { code, out, err } = await runCaptured("--master", master, "--timeout", `${MAX_WAIT_MS}ms`, ...args);
    assert.equal(code, 0, `${args.join(" ")}: ${out}${err}`);
    return out;
  }

  kill(apiAddress: string | undefined): void {
    process.kill(this.#pids.get(apiAddress ?? "") ?? assert.fail(`no process at ${apiAddress}`), "SIGKILL");
  }

  #port(at: number): number {
    return this.#ports[at] ?? assert.fail();
  }

  #serve(at: number, ...flags: readonly string[]): DrumlineProcess {
    const name = `machine-${at + 1}`;
    const place = ["--data", name, "--host", `127.0.0.${at + 1}`, "--ports", String(this.#port(at))];
    // Alone, its admin API would be on the port that marks the others as taken.
    const own = flags.length === 0 ? place : [...place.slice(0, -1), "0", "--api-address", this.api];
    return this.#start(name, ["serve", "./bank.mjs", ...own, "--label", `machine=${name}`, ...flags]);
  }

  #start(name: string, args: readonly string[]): DrumlineProcess {
    const logPath = join(this.dir, `${name}.log`);
    const onLine = (line: string): void => {
      const { event, apiAddress, pid } = line.startsWith("{")
        ? JSON.parse(line)
        : { event: "", apiAddress: "", pid: 0 };
      if (event === "ready") this.#pids.set(apiAddress, pid);
    };
    const child = new DrumlineProcess({ name, args: [MAIN, ...args, "--json"], logPath, cwd: this.dir, onLine });
    this.#t.after(() => child.kill());
    return child;
  }

  explain(): void {
    for (const at of [1, 2, 3, 4]) {
      try {
        this.#t.diagnostic(
          `machine ${at}:\n${readFileSync(join(this.dir, `machine-${at}.log`), "utf8").slice(-4_000)}`,
        );
      } catch {
        // It was never started.
      }
    }
  }
}

class Bank {
  readonly transfers = new Map(KEYS.map((key) => [key, 0]));
  readonly #clients: readonly [present: ObjectClient, old: ObjectClient];
  readonly #random = generator(1);
  #running: Promise<unknown> = Promise.resolve();
  #isOpen = false;

  constructor(present: ObjectClient, old: ObjectClient) {
    this.#clients = [present, old];
  }

  async openAccounts(): Promise<void> {
    await Promise.all(KEYS.map((key) => this.#transfer(this.#clients[0], key)));
  }

  /** Calls and listings continue during `work`. Resolves when all that they have begun is done. */
  async during(work: () => Promise<unknown>): Promise<void> {
    this.#isOpen = true;
    const tellers = Array.from({ length: TELLERS }, (_, at) => this.#tell(at));
    this.#running = Promise.all([...tellers, this.#list()]);
    try {
      await Promise.race([work(), this.#running]);
    } finally {
      this.#isOpen = false;
    }
    await this.#running;
    await until("no message, timer or effect is left", async () =>
      (await this.#clients[0].status()).every(
        ({ messages, timers = 0, effects = 0 }) => messages + timers + effects === 0,
      ),
    );
  }

  async audit(client: ObjectClient): Promise<void> {
    const books = await Promise.all(KEYS.map(async (key) => ({ key, ...(await account(client, key).books()) })));
    assert.equal(
      books.reduce((sum, { balance }) => sum + balance, 0),
      0,
      "money is neither made nor lost",
    );
    for (const { key, transfers, timers, effects, outOfOrder, sent } of books) {
      const count = this.transfers.get(key);
      assert.deepEqual(
        { key, transfers, timers, effects, outOfOrder },
        { key, transfers: count, timers: count, effects: count, outOfOrder: 0 },
      );
      for (const other of books) assert.equal(other.got[key], sent[other.key], `from ${key} to ${other.key}`);
    }
    const scanned = books.map(({ key, balance }) => ({ key, value: balance })).sort((a, b) => a.value - b.value);
    assert.deepEqual(await all(client.find<typeof Account>("account", "byBalance")), scanned);
  }

  async #tell(at: number): Promise<void> {
    const own = KEYS.filter((_, i) => i % TELLERS === at);
    for (let round = 0; this.#isOpen; round++) {
      await this.#transfer(this.#clients[at % 2 === 0 ? 0 : 1], own[round % own.length] ?? "");
      await pause(this.#random() * TELLER_PAUSE_MS);
    }
  }

  async #transfer(client: ObjectClient, key: string): Promise<void> {
    const to = KEYS[Math.floor(this.#random() * KEYS.length)] ?? key;
    const count = (this.transfers.get(key) ?? 0) + 1;
    assert.equal(await account(client, key).transfer(to, 1 + Math.floor(this.#random() * 99)), count);
    this.transfers.set(key, count);
  }

  async #list(): Promise<void> {
    while (this.#isOpen) {
      for (const client of this.#clients) assert.deepEqual((await all(client.keys("account"))).sort(), KEYS);
      await pause(4 * TELLER_PAUSE_MS);
    }
  }
}

/** Each client begins its listings before `split` and ends them after it. */
async function listAcross(present: ObjectClient, old: ObjectClient, split: () => Promise<unknown>): Promise<void> {
  const begin = async (items: AsyncGenerator<string | { readonly key: string }>) => {
    const { value } = await items.next();
    return async () =>
      [value, ...(await all(items))].map((item) => (typeof item === "string" ? item : item.key)).sort();
  };
  const beginAll = (client: ObjectClient) =>
    Promise.all([begin(client.keys("account")), begin(client.export(undefined, { force: true }))]);
  const [ours, theirs] = [await beginAll(present), await beginAll(old)];
  await split();
  for (const end of [...ours, ...theirs]) assert.deepEqual(await end(), KEYS);
}

async function killDuringSplits(machines: Machines): Promise<void> {
  const { admin } = machines;
  const nextSplit = (after = 0) =>
    eventually(
      "a split is in progress",
      async () => {
        const { splitOperationId = 0 } = await admin.keyspace("main");
        return splitOperationId > after ? splitOperationId : undefined;
      },
      MAX_WAIT_MS,
    );
  const [hosts, { masters }] = [await admin.hosts(), await admin.detailed.status()];
  const { shards } = await admin.keyspace("main");
  const parent = (await admin.shards()).find(({ shardId }) => shardId === shards[0]?.shardId) ?? assert.fail();
  await until("a split begins", () => admin.splitShard(parent.shardId));
  const leader = parent.replicas.find(({ replicaId }) => replicaId === parent.leaderReplicaId);
  machines.kill(hosts.find(({ hostId }) => hostId === leader?.hostId)?.apiAddress);
  const { splitOperationId: first } = await admin.keyspace("main");
  await admin.changeKeyspace("main", { shards: 12 });
  await nextSplit(first);
  machines.kill(masters.find(({ isLeader }) => isLeader)?.apiAddress);
}

async function story(t: TestContext, machines: Machines): Promise<void> {
  const { admin } = machines;
  const connected = async (open: typeof connect, keyspace = "main"): Promise<ObjectClient> => {
    const client = await open(machines.api, { keyspace, ...LONG_TIMEOUT });
    t.after(() => client.close());
    return client;
  };
  await machines.startAlone();
  const [present, old] = [await connected(connect), await connected((await (await oldBuild()).objects()).connect)];
  const bank = new Bank(present, old);
  await bank.openAccounts();
  const readers = KEYS.slice(0, 8).map((key, at) => {
    const client = at % 2 === 0 ? present : old;
    const rows = collect(client.follow<typeof Account, "history">("account", key, "history"));
    return { key, rows, answers: collect(account(client, key).watch("transfers")) };
  });
  const saved = new Map<string, ObjectRecord[]>();
  const backUp = async (name: string): Promise<void> => {
    saved.set(name, await recordsOf(present));
    await machines.command("backup", "create", "--download", join(machines.dir, name));
  };
  const growTo = (shards: number) =>
    machines.command("keyspace", "change", "main", "--shards", String(shards), "--wait");

  const firstSlotsOf = async (name: string) => (await admin.keyspace(name)).shards.map(({ firstSlot }) => firstSlot);
  const firstShard = async () => String((await admin.keyspace("main")).shards[0]?.shardId);

  await bank.during(async () => {});
  await backUp("before");
  await bank.during(() => growTo(2));
  await machines.grow();
  await bank.during(() => listAcross(present, old, () => growTo(4)));
  await bank.during(async () => {
    const shardId = await firstShard();
    // The balancer may be moving it.
    await until("the first shard is split", async () => {
      const keyspace = await admin.keyspace("main");
      if (keyspace.splitOperationId !== undefined) return undefined;
      return keyspace.shards.length === 5 || void (await admin.splitShard(shardId));
    });
  });
  const between = await firstSlotsOf("main");
  assert.deepEqual(between, [0, 2048, 4096, 8192, 12288]);
  await backUp("between");
  await bank.during(async () => {
    await killDuringSplits(machines);
    await until("12 healthy shards on four hosts", async () => {
      const keyspace = await admin.keyspace("main");
      // The children of an aborted split stay in the list as deleted.
      const shards = (await admin.shards()).filter(({ state }) => state !== "tombstoned");
      const hostIds = shards.flatMap(({ replicas, splitInto }) =>
        splitInto ? [] : replicas.map(({ hostId }) => hostId),
      );
      const isDone = keyspace.shards.length === 12 && keyspace.splitOperationId === undefined;
      return isDone && new Set(hostIds).size === 4 && shards.every(({ state }) => state === "healthy");
    });
  });

  for (const client of [present, old]) await bank.audit(client);
  for (const { key, rows, answers } of readers) {
    const count = bank.transfers.get(key) ?? 0;
    const hasAll = (): boolean => rows.all.length >= count && answers.all.at(-1) === count;
    await until(`the readers of ${key} have all`, async () => hasAll() || "error" in rows || "error" in answers);
    assert.deepEqual([rows.error, answers.error], [undefined, undefined]);
    assert.deepEqual(
      rows.all,
      Array.from({ length: count }, (_, i) => ({ key: i + 1, value: i + 1 })),
    );
    assert.deepEqual(
      answers.all,
      answers.all.toSorted((a, b) => a - b),
      "a watch never goes back",
    );
  }
  await until("scrub has compared all shards", async () => {
    const { equal, total, findings } = await admin.scrub(LONG_TIMEOUT);
    const different = findings.filter(({ verdict }) => verdict !== "unchecked");
    return different.length > 0 || equal === total ? different : undefined;
  }).then((different) => assert.deepEqual(different, []));

  for (const [name, records] of saved) {
    await machines.command(
      "restore",
      "--from",
      join(machines.dir, name),
      "--keyspace",
      "main",
      "--as",
      name,
      "--voters",
      "1",
    );
    const copy = await connected(connect, name);
    assert.deepEqual(await recordsOf(copy), records);
    // An export lists what each shard has. Only a call shows that a key leads to that shard.
    for (const { key, state } of records) assert.deepEqual(await account(copy, key).books(), state);
  }
  assert.deepEqual(await firstSlotsOf("between"), between);
}

test("a bank grows from 1 shard in one process to 12 on four hosts, and stays exact", {
  timeout: 2 * HANG_MS,
}, async (t) => {
  const machines = new Machines(t, await tempDir(), await freePortTriples(8));
  try {
    await story(t, machines);
  } catch (error) {
    machines.explain();
    throw error;
  }
});
