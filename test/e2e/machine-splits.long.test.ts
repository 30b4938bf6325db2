/**
 * Keyspaces of `kv`, `kv-disk` and the SQLite example grow from 2 to 16 shards on real processes, while clients of this version
 * and of 0.11 write, read and watch. Hosts and the leading master are killed during splits.
 */
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { freePortTriples } from "../../deploy/cli/local/ports.js";
import { MasterClient, ShardClient, type ShardKeyspace, ShardRegistry } from "../../shared/client/index.js";
import { oldBuild } from "../compat/old-build.js";
import { limitOf, tempDir } from "../kit/end-to-end.js";
import { kvAppend, kvGet, kvText } from "../kit/kv-keyspace.js";
import { Terminals } from "../kit/terminal.js";
import { HANG_MS } from "../kit/wait.js";

const SQL_APP = fileURLToPath(new URL("../../examples/sql/app.js", import.meta.url));
const LONG_TIMEOUT = { timeoutMs: HANG_MS };
const KEYS = Array.from({ length: 48 }, (_, at) => `key-${at}`);
/** Every fourth key is written by a client of 0.11. */
const isOld = (key: string): boolean => KEYS.indexOf(key) % 4 === 0;

/** Adds 1 to a key's count, and reads that count. */
interface Counting {
  add(key: string): Uint8Array | string;
  query(key: string): Uint8Array | string;
  countOf(answer: Uint8Array | undefined): number;
}

const KV: Counting = { add: (key) => kvAppend(key, "x"), query: kvGet, countOf: (answer) => kvText(answer).length };
const SQL: Counting = {
  add: (queue) => JSON.stringify(["push", { queue, body: "x" }]),
  query: (queue) => JSON.stringify(["counts", { queue }]),
  countOf: (answer) => JSON.parse(new TextDecoder().decode(answer))[0].waiting,
};

async function deploy(t: TestContext) {
  const limit = limitOf(t);
  const terminals = new Terminals(await tempDir());
  t.after(() => terminals.close());
  const run = async (words: string): Promise<string> => {
    const { code, stdout, stderr } = await terminals.run(words);
    assert.equal(code, 0, `${words}: ${stdout}${stderr}`);
    return stdout;
  };
  const [brokerPort, ...ports] = await freePortTriples(7);
  const [masterPorts, hostPorts] = [ports.slice(0, 3), ports.slice(3)];
  await run(`init --masters ${masterPorts.join()} --nats nats://127.0.0.1:${brokerPort}`);
  terminals.open(`broker --port ${brokerPort}`);
  const start = (port: number) =>
    terminals.open(
      masterPorts.includes(port)
        ? `master --data ${port} --ports ${port}`
        : `nodehost --data ${port} --ports ${port} --app-module ${SQL_APP}`,
    );
  const running = new Map(ports.map((port) => [port, start(port)]));
  const apiOf = (port: number): string => `127.0.0.1:${port + 1}`;
  const masters = new MasterClient(masterPorts.map(apiOf), {}, LONG_TIMEOUT);
  t.after(() => masters.close());
  await limit.until(
    "all hosts are up",
    async () => (await masters.hosts()).filter(({ state }) => state === "up").length === 3,
  );
  const kill = async (port: number): Promise<void> => {
    running.get(port)?.signal("SIGKILL");
    await running.get(port)?.exited;
    running.set(port, start(port));
  };
  const leadingPort = async (): Promise<number> => {
    const { masters: all } = await masters.status();
    return Number(all.find(({ isLeader }) => isLeader)?.apiAddress.split(":")[1]) - 1;
  };
  return { limit, run, masters, hostPorts, addresses: hostPorts.map(apiOf), kill, leadingPort };
}

/** One writer for each key, which reads after each write, and a watch. Each key begins with the count 1. */
class Load {
  readonly counts = new Map(KEYS.map((key) => [key, 1]));
  readonly watched = new Map<string, number>();
  readonly #counting: Counting;
  readonly #watching = new AbortController();
  readonly #writers: Promise<unknown>;
  readonly #watches: Promise<unknown>;
  #isRunning = true;

  constructor(counting: Counting, current: ShardKeyspace, old: ShardKeyspace) {
    this.#counting = counting;
    this.#writers = Promise.all(KEYS.map((key) => this.#write(isOld(key) ? old : current, key)));
    this.#watches = Promise.all(KEYS.map((key) => this.#watch(isOld(key) ? old : current, key)));
    for (const failure of [this.#writers, this.#watches]) failure.catch(() => {});
  }

  stop(): Promise<unknown> {
    this.#isRunning = false;
    return this.#writers;
  }

  close(): Promise<unknown> {
    this.#isRunning = false;
    this.#watching.abort();
    return this.#watches;
  }

  async #write(keyspace: ShardKeyspace, key: string): Promise<void> {
    const { add, query, countOf } = this.#counting;
    while (this.#isRunning) {
      const before = this.counts.get(key) ?? 0;
      const isCertain = await keyspace.propose(key, add(key), LONG_TIMEOUT).then(
        () => true,
        (error) => {
          // A client of 0.11 cannot repeat a write on a child, and an on-disk state machine may lose a result in a crash.
          const isExpected = error.outcome === "applied" || (isOld(key) && error.outcome === "unknown");
          return isExpected ? error.outcome === "applied" : Promise.reject(error);
        },
      );
      const count = countOf(await keyspace.read(key, query(key), LONG_TIMEOUT));
      assert.ok(count === before + 1 || (!isCertain && count === before), `${key} went from ${before} to ${count}`);
      this.counts.set(key, count);
      await pause(100);
    }
  }

  async #watch(keyspace: ShardKeyspace, key: string): Promise<void> {
    const { query, countOf } = this.#counting;
    for await (const { value } of keyspace.watch(key, query(key), { ...LONG_TIMEOUT, signal: this.#watching.signal })) {
      assert.ok(countOf(value) >= (this.watched.get(key) ?? 0), `the watch of ${key} went back`);
      this.watched.set(key, countOf(value));
    }
  }
}

for (const [app, counting] of [
  ["kv", KV],
  ["kv-disk", KV],
  ["tasks", SQL],
] as const) {
  test(`${app} grows from 2 to 16 shards while hosts and masters are killed`, async (t) => {
    const { limit, run, masters, hostPorts, addresses, kill, leadingPort } = await deploy(t);
    await run(`keyspace create main --app ${app} --shards 2 --wait`);
    const previous = await (await oldBuild()).client();
    const open = async (
      { ShardClient, ShardRegistry }: Pick<typeof previous, "ShardClient" | "ShardRegistry">,
      name = "main",
    ) => {
      const registry = await ShardRegistry.open(addresses, {}, LONG_TIMEOUT);
      const client = new ShardClient(registry);
      t.after(() => [client, registry].map((one) => one.close()));
      return await client.keyspace(name, LONG_TIMEOUT);
    };
    const keyspace = await open({ ShardClient, ShardRegistry });
    const countsOf = (of: ShardKeyspace) =>
      Promise.all(KEYS.map(async (key) => counting.countOf(await of.read(key, counting.query(key), LONG_TIMEOUT))));
    await Promise.all(KEYS.map((key) => keyspace.propose(key, counting.add(key), LONG_TIMEOUT)));
    await run("backup create --download before");
    const load = new Load(counting, keyspace, await open(previous));
    t.after(() => load.close());

    await run("keyspace change main --shards 16");
    for (const [at, shards] of [3, 6, 9, 12].entries()) {
      await limit.until(
        `a split after ${shards} shards`,
        async () => {
          const { shards: all, splitOperationId } = await masters.keyspace("main");
          return all.length === 16 || (all.length >= shards && splitOperationId !== undefined);
        },
        { everyMs: 20 },
      );
      await kill(at % 2 === 0 ? (hostPorts[at] ?? 0) : await leadingPort());
    }
    await masters.waitForSplits("main", { timeoutMs: 10 * HANG_MS, failFast: false });
    await load.stop();
    assert.equal(keyspace.shardIds.length, 16);
    assert.deepEqual(await countsOf(keyspace), [...load.counts.values()]);
    await limit.until("each watch has the last value", () =>
      KEYS.every((key) => load.watched.get(key) === load.counts.get(key)),
    );
    await load.close();
    await masters.waitForKeyspace("main", LONG_TIMEOUT);
    await run("shard scrub");
    await run("restore --from before --keyspace main --as earlier");
    assert.deepEqual(
      await countsOf(await open({ ShardClient, ShardRegistry }, "earlier")),
      KEYS.map(() => 1),
    );
    await run("backup create --download after");
    await run("restore --from after --keyspace main --as later");
    assert.deepEqual(await countsOf(await open({ ShardClient, ShardRegistry }, "later")), [...load.counts.values()]);
  });
}
