/** Objects on three NodeHosts in this process, with real disks and sockets, two shards and a client, and no masters. */

import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { BaseObjectMachine } from "../../nodehost/objects/state/machine.js";
import {
  encodeValue,
  type ObjectDefinition,
  type ObjectStorage,
  objectApp,
  objectCalls,
} from "../../nodehost/objects.js";
import { ShardClient } from "../../shared/client/index.js";
import {
  createFindPageReaders,
  createFollowTransport,
  type KeyspaceCallRoute,
} from "../../shared/client/objects/data-calls.js";
import { createIndexRetrySchedule } from "../../shared/client/objects/find-wait.js";
import { hashKeyToSlot } from "../../shared/codec/slots.js";
import { findAcrossShards } from "../../shared/objects/find.js";
import { followCollection, parseFollowOptions } from "../../shared/objects/follow.js";
import { unwrapAnswer } from "../../shared/objects/handle.js";
import { FEATURE_LEVEL_MAX } from "../../shared/types/features.js";
import { all, type Subject } from "./data-model.js";
import { Hosts } from "./hosts.js";
import { eventually, HANG_MS } from "./wait.js";

export const SHARDS = [1, 2];
const HOSTS = [0, 1, 2];
/** Short logs, so that replicas that were away get snapshots. */
const SHORT_LOGS = { snapshotEntries: 20, compactionOverhead: 2 };
type LogConfig = Partial<typeof SHORT_LOGS>;
/** So small that most reads come from the disk. */
const CACHE_BYTES = 8_000;
const LONG_TIMEOUT = { timeoutMs: HANG_MS };

export function shardOf(key: string): number {
  return 1 + (hashKeyToSlot(key) % SHARDS.length);
}

export class ObjectHosts implements Subject {
  readonly hosts: Hosts;
  /** The code with which hosts start. */
  definition: ObjectDefinition;
  readonly #client = new ShardClient(async () => this.hosts.hosts.flatMap((host) => host?.apiAddress ?? []));
  readonly #route: KeyspaceCallRoute = {
    call: (call) => this.#client.callObject(call, LONG_TIMEOUT),
    watch: (shardId, query, signal) => this.#client.watch(shardId, query, { ...LONG_TIMEOUT, signal }),
  };
  readonly #storage: ObjectStorage;
  readonly #logs: LogConfig;
  #number = 0;

  private constructor(hosts: Hosts, definition: ObjectDefinition, storage: ObjectStorage, logs: LogConfig) {
    this.#storage = storage;
    this.#logs = logs;
    this.hosts = hosts;
    this.definition = definition;
  }

  static async open(
    t: TestContext,
    definition: ObjectDefinition,
    storage: ObjectStorage,
    logs: LogConfig = SHORT_LOGS,
  ): Promise<ObjectHosts> {
    const objects = new ObjectHosts(
      await Hosts.open(t, HOSTS.length, { apiAddress: "127.0.0.1:0" }),
      definition,
      storage,
      logs,
    );
    t.after(() => objects.#client.close());
    for (const i of HOSTS) await objects.#start(i);
    await eventually("all replicas take part, at the present level", () =>
      objects.machines().every(({ announced, level }) => announced.size === 3 && level === FEATURE_LEVEL_MAX),
    );
    return objects;
  }

  async stop(i: number): Promise<void> {
    const host = this.hosts.host(i);
    this.hosts.hosts[i] = undefined;
    await host.close();
  }

  async restart(i: number): Promise<void> {
    if (this.hosts.hosts[i] !== undefined) await this.stop(i);
    await this.hosts.openHost(i);
    await this.#start(i);
  }

  /** The LMDB of a replica on disk. */
  tableFile(i: number, shardId: number): string {
    const directory = this.hosts.dataDir(i);
    const files = readdirSync(directory, { recursive: true, encoding: "utf8" });
    const found = files.find((file) => new RegExp(`machines/\\D*0*${shardId}\\D.*data.mdb$`).test(file));
    return join(directory, found ?? assert.fail(files.join(", ")));
  }

  machines(shardIds = SHARDS): BaseObjectMachine[] {
    const machines = this.hosts.hosts.flatMap((host) => shardIds.map((shardId) => host?.machineOf(shardId)));
    return machines.filter((machine) => machine instanceof BaseObjectMachine);
  }

  async call(key: string, name: string, ...args: unknown[]): Promise<unknown> {
    const id = { client: "test", number: ++this.#number, latestMs: Date.now() + 250_000, confirmed: 0 };
    const call = { shardId: shardOf(key), type: this.definition.name, key, name, args: encodeValue(args, name), id };
    return unwrapAnswer(await this.#route.call(call));
  }

  /** Waits while the index is being filled, as a client does. */
  find(index: string, options: unknown): Promise<unknown[]> {
    const target = { type: this.definition.name, index, rounds: createIndexRetrySchedule(HANG_MS) };
    return all(findAcrossShards(createFindPageReaders(this.#route, SHARDS), target, options));
  }

  follow(key: string, collection: string) {
    const transport = createFollowTransport(this.#route, async () => shardOf(key));
    return followCollection(transport, { type: this.definition.name, key, collection }, parseFollowOptions());
  }

  async keys(): Promise<string[]> {
    const list = (shardId: number) =>
      this.#client.listObjects({ shardId, type: this.definition.name, limit: 1000 }, LONG_TIMEOUT);
    return (await Promise.all(SHARDS.map(list))).flat().sort();
  }

  /** Waits until the replicas have collected their garbage and applied the same entries, and compares their hashes. */
  async settle(shardIds = SHARDS): Promise<void> {
    for (const shardId of shardIds) {
      const hashes = await eventually("the replicas are even", () => {
        const machines = this.machines([shardId]);
        const isEven = machines.length === 3 && new Set(machines.map(({ index }) => index)).size === 1;
        const isIdle = isEven && machines.every(({ data }) => !data.hasGarbage);
        return isIdle ? Promise.all(machines.map((machine) => machine.getHash())) : undefined;
      });
      assert.equal(new Set(hashes).size, 1, `the replicas of shard ${shardId} are equal: ${hashes}`);
    }
  }

  async #start(i: number): Promise<void> {
    const host = this.hosts.host(i);
    const app = objectApp("objects", [this.definition], { storage: this.#storage, cacheBytes: CACHE_BYTES });
    objectCalls(host, { commandLimitMs: 0, showErrors: true });
    for (const shardId of SHARDS) {
      await host.startApp(this.hosts.members(3), false, app, { shardId, replicaId: i + 1, ...this.#logs });
    }
  }
}
