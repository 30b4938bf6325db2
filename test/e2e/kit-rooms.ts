/** A keyspace on disk on real processes, with writers and followers that check every row as it comes. */
import assert from "node:assert/strict";
import type { TestContext } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { LocalCluster } from "../../deploy/cli/local/local-cluster.js";
import { connect, type ObjectClient } from "../../nodehost/objects.js";
import { HostClient } from "../../shared/client/index.js";
import { all } from "../kit/data-model.js";
import { tempDir } from "../kit/temp.js";
import { eventually } from "../kit/wait.js";
import { Room } from "./kit-rooms-app.js";

export const LONG_TIMEOUT = { timeoutMs: 280_000 };
/** A call that two killed hosts had is sent to no third one, and fails after this time. */
const CALL_MS = 10_000;
const KEYS = ["a", "b", "c", "d", "e", "f"];
const SHARDS = 3;
/** Pause between two calls of a writer, because starting processes needs the processors. */
const THINK_MS = 30;

export class Rooms {
  readonly cluster: LocalCluster;
  /** Size of the next rows. */
  chars = 100;
  readonly #said = new Map(KEYS.map((key) => [key, 0]));
  readonly #seen = new Map(KEYS.map((key) => [key, 0]));
  #client: ObjectClient | undefined;
  #shortTimeoutClient: ObjectClient | undefined;
  #writers: Promise<unknown> = Promise.resolve();
  #failed: Promise<unknown> = Promise.resolve();
  #isStopped = false;
  #isClosed = false;

  private constructor(cluster: LocalCluster) {
    this.cluster = cluster;
  }

  /** Resolves when the master runs. The test starts the hosts. */
  static async open(t: TestContext): Promise<Rooms> {
    const module = fileURLToPath(new URL("kit-rooms-app.js", import.meta.url));
    const hostFlags = (): string[] => ["--app-module", module, "--objects-port", "0"];
    const opened: Rooms[] = [];
    // Hooks run in order, so the processes end before their directory is removed.
    t.after(() => opened[0]?.close());
    const cluster = new LocalCluster({
      directory: await tempDir(),
      downAfterMs: 8_000,
      hostFlags,
      fixedHostPorts: true,
    });
    const rooms = new Rooms(cluster);
    opened.push(rooms);
    await cluster.startBroker();
    await cluster.startMasters(1);
    return rooms;
  }

  async start(): Promise<void> {
    const { cluster } = this;
    await eventually("level 3", async () => (await cluster.control.status()).featureLevel >= 3);
    await this.create("main", "disk", SHARDS);
    const addresses = cluster.hosts.map(({ apiAddress }) => apiAddress);
    const client = await connect(addresses, { ...LONG_TIMEOUT, keyspace: "main" });
    this.#client = client;
    const shortTimeoutClient = await eventually("a second client", () => connect(addresses, { timeoutMs: CALL_MS }));
    this.#shortTimeoutClient = shortTimeoutClient;
    const probe = client.object<typeof Room>("room", "");
    await eventually("the hosts know the level", () => probe.say(1, ""));
    this.#writers = Promise.all(KEYS.map((key) => this.#write(shortTimeoutClient, key)));
    this.#failed = Promise.all([this.#writers, ...KEYS.map((key) => this.#follow(client, key))]);
    this.#failed.catch(() => {}); // `progress` rejects with it
  }

  async create(keyspace: string, storage: "disk" | "memory", shards: number): Promise<void> {
    const flags = ["--app", "kit-rooms-app", "--storage", storage, "--shards", `${shards}`];
    await eventually("the keyspace is accepted", () => this.cluster.run(["keyspace", "create", keyspace, ...flags]));
    await this.healthy(keyspace);
  }

  healthy(keyspace = "main"): Promise<unknown> {
    return eventually(
      "all shards are healthy",
      () => this.cluster.control.waitForKeyspace(keyspace),
      LONG_TIMEOUT.timeoutMs,
    );
  }

  /** Resolves when every follower has got this many more rows. */
  async progress(rows = 10): Promise<void> {
    const before = new Map(this.#said);
    await this.#until("more rows", () =>
      KEYS.every((key) => (this.#seen.get(key) ?? 0) >= (before.get(key) ?? 0) + rows),
    );
  }

  /** The number of replicas on each live host. */
  replicas(): Promise<number[]> {
    const countOf = async ({ apiAddress }: { readonly apiAddress: string }): Promise<number> => {
      const host = new HostClient(apiAddress);
      return (await host.info().finally(() => host.close())).clusterInfo.length;
    };
    return Promise.all(this.cluster.liveHosts.map(countOf));
  }

  /** Afterwards a new member needs the whole state. */
  async compactLogs(): Promise<void> {
    for (const { apiAddress } of this.cluster.liveHosts) {
      const host = new HostClient(apiAddress);
      for (const { shardId } of (await host.info()).clusterInfo) {
        await eventually("a snapshot", () => host.requestSnapshot(shardId, { compactionOverhead: 1 }));
      }
      host.close();
    }
  }

  /** Stops the writers, and compares followers, index, objects and replicas. */
  async check(): Promise<void> {
    this.#isStopped = true;
    await this.#writers;
    await this.#until("all rows", () => KEYS.every((key) => this.#seen.get(key) === this.#said.get(key)));
    const client = this.#client ?? assert.fail();
    const records = await all(client.export(undefined, { force: true }));
    const scanned = records.flatMap(({ key, state }) => {
      const value = state === undefined ? undefined : Room.indexes?.said(state as { said: number });
      return value === undefined ? [] : { key, value };
    });
    scanned.sort((a, b) => a.value - b.value || (a.key < b.key ? -1 : 1));
    assert.deepEqual(await all(client.find(Room, "said")), scanned);
    for (const key of KEYS) {
      const said = this.#said.get(key);
      const { state, collections } = { ...records.findLast((record) => record.key === key) };
      assert.deepEqual([state, collections?.["lines"]?.last], [{ said }, said]);
    }
    await this.healthy();
    const { equal, findings } = await this.cluster.control.scrub(LONG_TIMEOUT);
    assert.deepEqual([equal, findings], [SHARDS, []]);
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#isStopped = true;
    this.#client?.close();
    this.#shortTimeoutClient?.close();
    await this.cluster.stop();
  }

  #until(what: string, isDone: () => boolean): Promise<unknown> {
    return Promise.race([this.#failed, eventually(what, isDone, LONG_TIMEOUT.timeoutMs)]);
  }

  async #write(client: ObjectClient, key: string): Promise<void> {
    const room = client.object<typeof Room>("room", key);
    for (let n = 1; !this.#isStopped; n++) {
      const say = () => (this.#isClosed ? n : room.say(n, "x".repeat(this.chars)));
      assert.equal(await eventually(`line ${n} of ${key}`, say, LONG_TIMEOUT.timeoutMs), n);
      this.#said.set(key, n);
      await pause(THINK_MS);
    }
  }

  async #follow(client: ObjectClient, room: string): Promise<void> {
    for await (const { key, value } of client.follow(Room, room, "lines")) {
      const next = (this.#seen.get(room) ?? 0) + 1;
      assert.deepEqual([key, value.n], [next, next], `the follower of ${room}`);
      this.#seen.set(room, key);
    }
  }
}
