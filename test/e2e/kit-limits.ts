/** A deployment of real processes with the objects of kit-limits-app.ts, and every route by which a call reaches them. */
import assert from "node:assert/strict";
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { LocalCluster, type LocalClusterNode } from "../../deploy/cli/local/local-cluster.js";
import { freePortTriples } from "../../deploy/cli/local/ports.js";
import {
  connect,
  encodeValue,
  isRefusal,
  type ObjectClient,
  valueFromJson,
  valueToJson,
} from "../../nodehost/objects.js";
import { MasterClient, ShardClient, ShardRegistry } from "../../shared/client/index.js";
import { hashKeyToSlot } from "../../shared/codec/slots.js";
import { isOpError } from "../../shared/errors.js";
import { encodeShardOperationCall, type ObjectShardStatus } from "../../shared/objects/operations.js";
import { decodeValue } from "../../shared/objects/value.js";
import { MAIN, tempDir } from "../kit/end-to-end.js";
import { eventually, HANG_MS } from "../kit/wait.js";
import { make } from "./kit-limits-app.js";

const APP = "kit-limits-app";
const HOSTS = 3;
const LONG_TIMEOUT = { timeoutMs: HANG_MS };
/** Each shard of `main` is on all hosts. Each shard of the others is on one host, so that it can be taken away. */
const KEYSPACES = {
  main: { shards: HOSTS, voters: 3 },
  single: { shards: HOSTS, voters: 1 },
  wide: { shards: 6 * HOSTS, voters: 1 },
} as const;
export type Keyspace = keyof typeof KEYSPACES;
export const APP_MODULE = fileURLToPath(new URL(`./${APP}.js`, import.meta.url));

/** What a caller gets, in the same form on all routes. */
export interface Result {
  readonly value?: unknown;
  readonly refusal?: string;
  readonly data?: unknown;
  readonly error?: string;
  readonly message?: string;
}

export interface Route {
  readonly name: string;
  call(key: string, method: string, ...args: unknown[]): Promise<Result>;
}

/** A handle whose names and arguments the compiler does not check. */
type Untyped = Record<string, (...args: unknown[]) => Promise<unknown> & AsyncIterable<unknown>>;

export class LimitsDeployment {
  readonly cluster: LocalCluster;
  readonly directory: string;
  readonly #ports: readonly number[];
  readonly #clients = new Map<Keyspace, ObjectClient>();
  #registry: ShardRegistry | undefined;
  #shards: ShardClient | undefined;

  private constructor(directory: string, ports: readonly number[]) {
    const hostFlags = (host: number) => ["--app-module", APP_MODULE, "--objects-port", String(ports[host - 1])];
    this.cluster = new LocalCluster({
      directory,
      downAfterMs: HANG_MS,
      program: MAIN,
      hostFlags,
      fixedHostPorts: true,
    });
    this.directory = directory;
    this.#ports = ports;
  }

  static async create(): Promise<LimitsDeployment> {
    const directory = join(await tempDir(), "deployment");
    mkdirSync(directory);
    return new LimitsDeployment(directory, await freePortTriples(HOSTS));
  }

  async start(keyspaces: readonly Keyspace[] = ["main", "single"]): Promise<void> {
    const { cluster } = this;
    await cluster.startBroker();
    await cluster.startMasters(1);
    await cluster.startHosts(HOSTS);
    const addresses = cluster.hosts.map(({ apiAddress }) => apiAddress);
    const masters = new MasterClient(cluster.masters.map(({ apiAddress }) => apiAddress));
    try {
      await eventually("all hosts are known", async () => (await masters.hosts()).length === HOSTS, HANG_MS);
      for (const keyspace of keyspaces) {
        const wanted = { app: APP, ...KEYSPACES[keyspace], ...LONG_TIMEOUT };
        await eventually("the keyspace is accepted", () => masters.createKeyspace(keyspace, wanted), HANG_MS);
        await masters.waitForKeyspace(keyspace, LONG_TIMEOUT);
        this.#clients.set(keyspace, await connect(addresses, { keyspace, ...LONG_TIMEOUT }));
      }
    } finally {
      masters.close();
    }
    this.#registry = await ShardRegistry.open(addresses, {}, LONG_TIMEOUT);
  }

  async stop(): Promise<void> {
    for (const client of this.#clients.values()) client.close();
    this.#shards?.close();
    this.#registry?.close();
    for (const { process } of this.cluster.hosts) process.signal("SIGCONT");
    await this.cluster.stop();
  }

  client(keyspace: Keyspace = "main"): ObjectClient {
    return this.#clients.get(keyspace) ?? assert.fail("not started");
  }

  /** The first host with the shard of this key. */
  hostOf(keyspace: Keyspace, key: string): LocalClusterNode {
    return this.cluster.host(this.#shardOf(keyspace, key).replicas[0]?.hostId ?? "") ?? assert.fail("no host");
  }

  shardIdOf(keyspace: Keyspace, key: string): number {
    return this.#shardOf(keyspace, key).shardId;
  }

  /** The status of the one shard with this key, which also works while other hosts are away. */
  async status(keyspace: Keyspace, key: string): Promise<ObjectShardStatus> {
    const call = encodeShardOperationCall(this.shardIdOf(keyspace, key), "status", undefined);
    this.#shards ??= new ShardClient(this.#registry ?? assert.fail("not started"));
    return decodeValue((await this.#shards.callObject(call, LONG_TIMEOUT)).value) as ObjectShardStatus;
  }

  /** A key that begins with `prefix`, in another shard than `key`, and in `single` also on another host. */
  keyAwayFrom(key: string, prefix: string): string {
    for (let i = 0; i < 1_000; i++) {
      const other = `${prefix} ${i}`;
      if (this.hostOf("single", other) !== this.hostOf("single", key)) return other;
    }
    return assert.fail("all shards are on one host");
  }

  node(keyspace: Keyspace = "main"): Route {
    const call: Route["call"] = (key, method, ...args) =>
      resultOf(async () => await this.#handle(keyspace, key)[method]?.(...args));
    return { name: "Node", call };
  }

  /** The first answer of a watch. */
  watch(): Route {
    const first = async (key: string, args: unknown[]): Promise<unknown> => {
      for await (const value of this.#handle("main", key)["watch"]?.(...args) ?? []) return value;
      return assert.fail("the watch ended");
    };
    return { name: "a watch", call: (key, ...args) => resultOf(() => first(key, args)) };
  }

  /** A POST to one host. It passes the call on unless it leads the shard. */
  http(host: LocalClusterNode, keyspace: Keyspace = "main", idempotencyKey?: string): Route {
    const headers = {
      "content-type": "application/json",
      ...(idempotencyKey && { "idempotency-key": idempotencyKey }),
    };
    const call: Route["call"] = async (key, method, ...args) => {
      const body = JSON.stringify(args);
      return await resultOfHttp(await fetch(this.url(host, keyspace, key, method), { method: "POST", headers, body }));
    };
    return { name: `HTTP to ${host.name}`, call };
  }

  /** The first event of a watch over HTTP. */
  events(host: LocalClusterNode): Route {
    const call: Route["call"] = async (key, method, ...args) => {
      const url = `${this.url(host, "main", key, method)}?args=${encodeURIComponent(valueToJson(args))}`;
      const response = await fetch(url, { headers: { accept: "text/event-stream" } });
      if (response.status !== 200) return await resultOfHttp(response);
      let text = "";
      for await (const chunk of response.body?.pipeThrough(new TextDecoderStream()) ?? []) {
        text += chunk;
        const [, json] = /^data: (.*)\n\n/m.exec(text) ?? [];
        if (json !== undefined)
          return text.includes("event: failure") ? JSON.parse(json) : { value: valueFromJson(json, "data") };
      }
      return assert.fail("the watch ended");
    };
    return { name: `events of ${host.name}`, call };
  }

  url(host: LocalClusterNode, keyspace: Keyspace, key: string, method: string): string {
    const port = this.#ports[this.cluster.hosts.indexOf(host)];
    return `http://127.0.0.1:${port}/${keyspace}/box/${encodeURIComponent(key)}/${method}`;
  }

  /** Runs `drumline object …`. */
  async command(...words: string[]): Promise<string> {
    const master = this.cluster.masters[0]?.apiAddress ?? "";
    return await this.cluster.run(["object", ...words, "--master", master, "--timeout", "5m"]);
  }

  #handle(keyspace: Keyspace, key: string): Untyped {
    return this.client(keyspace).object("box", key) as unknown as Untyped;
  }

  #shardOf(keyspace: Keyspace, key: string) {
    const slot = hashKeyToSlot(key);
    const found = [...(this.#registry?.shards.values() ?? [])].find(
      ({ slots }) => slots?.keyspace === keyspace && slots.firstSlot <= slot && slot <= slots.lastSlot,
    );
    return found ?? assert.fail(`no shard has ${key}`);
  }
}

/** The number of characters with which `wrap(text)` has exactly `bytes`. */
export function charsFor(bytes: number, wrap: (text: unknown) => unknown): number {
  const sizeOf = (chars: number): number => encodeValue(wrap(make({ chars })), "value").length;
  const chars = 2 * bytes - 100 - sizeOf(bytes - 100);
  assert.equal(sizeOf(chars), bytes);
  return chars;
}

/** What a message counts besides its arguments. */
export function overheadOf(key: string): number {
  return 300 + 3 * key.length;
}

async function resultOf(call: () => Promise<unknown>): Promise<Result> {
  try {
    return { value: (await call()) ?? null };
  } catch (error) {
    if (isRefusal(error)) return { refusal: error.code, data: error.data };
    if (!isOpError(error)) throw error;
    assert.equal(error.outcome, "rejected", error.message);
    return { error: error.code, message: error.message };
  }
}

export async function resultOfHttp(response: Response): Promise<Result> {
  const text = await response.text();
  assert.notEqual(text, "", `status ${response.status} has no body`);
  return response.status === 200 ? { value: JSON.parse(text) } : JSON.parse(text);
}
