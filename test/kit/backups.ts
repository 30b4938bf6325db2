/** For tests of backups: a deployment with a keyspace of accounts, and the command line in the test's process. */
import assert from "node:assert/strict";
import type { TestContext } from "node:test";
import { runCli } from "../../deploy/cli/program/program.js";
import type { App, NodeHost } from "../../nodehost/index.js";
import { connect, defineObject, type ObjectClient, objectApp, objectCalls } from "../../nodehost/objects.js";
import { MASTER_SERVICE } from "../../shared/wire/index.js";
import { Deployment } from "./deployment.js";
import { eventually, HANG_MS } from "./wait.js";

export const Account = defineObject("account", {
  initial: () => ({ balance: 0, credits: 0, rings: 0, note: null as unknown }),
  commands: {
    credit({ state }, amount: number) {
      state.balance += amount;
      state.credits += 1;
    },
    pay({ state, send }, to: string, amount: number) {
      state.balance -= amount;
      send(Account, to, "credit", amount);
    },
    keep({ state }, note: unknown) {
      state.note = note;
    },
    remind: ({ wakeAt }, timeMs: number) => wakeAt(timeMs),
  },
  queries: { state: ({ state }) => state },
  alarm({ state }) {
    state.rings += 1;
  },
});

export const ACCOUNTS = objectApp("accounts", [Account]);

export interface Ran {
  readonly code: number;
  readonly out: string;
  readonly err: string;
}

/** Runs one command. The test runner writes to the same streams, but never strings. */
export async function runCaptured(...args: readonly string[]): Promise<Ran> {
  const texts = { out: "", err: "" };
  const restores = (["out", "err"] as const).map((name) => {
    const stream = process[`std${name}`];
    const { write } = stream;
    stream.write = (chunk: string | Uint8Array, ...rest: unknown[]): boolean => {
      if (typeof chunk !== "string") return Reflect.apply(write, stream, [chunk, ...rest]);
      texts[name] += chunk;
      return true;
    };
    return () => Object.assign(stream, { write });
  });
  try {
    const code = await runCli(args);
    return { code, ...texts };
  } finally {
    for (const restore of restores) restore();
  }
}

export class BackedUp {
  readonly d: Deployment;
  readonly #app: App;
  readonly #clients: ObjectClient[] = [];

  private constructor(d: Deployment, app: App) {
    this.d = d;
    this.#app = app;
  }

  /** If `shards` is set, creates the keyspace "main", with a voter on each host unless `voters` says otherwise. */
  static async open(
    t: TestContext,
    { hosts = 1, shards = 0, voters = hosts, app = ACCOUNTS, hasBackupDirs = false }: Sizes,
  ): Promise<BackedUp> {
    const made: BackedUp[] = [];
    t.after(() => made[0]?.closeClients());
    const d = await Deployment.open(t, hosts, () => app, hasBackupDirs);
    const deployment = new BackedUp(d, app);
    made.push(deployment);
    for (const host of d.hosts.values()) objectCalls(host, { commandLimitMs: 0 });
    if (hosts === 0) return deployment;
    await eventually("feature level 3", async () => (await d.call(MASTER_SERVICE.status, {})).featureLevel >= 3);
    if (shards === 0) return deployment;
    const keyspace = { name: "main", app: app.name, shards, voters };
    await eventually("a keyspace", () => d.call(MASTER_SERVICE.createKeyspace, keyspace));
    await eventually("its shards", async () => (await d.call(MASTER_SERVICE.listShards, {})).shards.length === shards);
    await d.allHealthy();
    return deployment;
  }

  get hosts(): NodeHost[] {
    return [...this.d.hosts.values()];
  }

  async openHost(i: number, options: Parameters<Deployment["openHost"]>[2] = {}): Promise<NodeHost> {
    const host = await this.d.openHost(i, this.#app, options);
    objectCalls(host, { commandLimitMs: 0 });
    return host;
  }

  run(...args: readonly string[]): Promise<Ran> {
    const masters = [...this.d.masters.values()].map(({ api }) => api.address).join(",");
    return runCaptured("--master", masters, "--timeout", `${HANG_MS}ms`, ...args);
  }

  /** Runs a command that must succeed, and resolves to its output. */
  async ok(...args: readonly string[]): Promise<string> {
    const { code, out, err } = await this.run(...args);
    assert.equal(code, 0, `${args.join(" ")}: ${out}${err}`);
    return out;
  }

  /** Resolves to the directory of a new backup. */
  async download(name = "backup"): Promise<string> {
    await this.ok("backup", "create", "--download", this.d.pathOf(name));
    return this.d.pathOf(name);
  }

  async connect(keyspace?: string, timeoutMs = HANG_MS): Promise<ObjectClient> {
    const addresses = this.hosts.map(({ apiAddress }) => apiAddress);
    const client = await connect(addresses, { ...(keyspace !== undefined && { keyspace }), timeoutMs });
    this.#clients.push(client);
    return client;
  }

  closeClients(): void {
    for (const client of this.#clients.splice(0)) client.close();
  }
}

interface Sizes {
  readonly hosts?: number;
  readonly shards?: number;
  readonly voters?: number;
  readonly app?: App;
  readonly hasBackupDirs?: boolean;
}

export function account(client: ObjectClient, key: string) {
  return client.object<typeof Account>("account", key);
}

/** All objects, by type and key. */
export async function objectsOf(client: ObjectClient): Promise<Map<string, unknown>> {
  const objects = new Map<string, unknown>();
  for await (const record of client.export(undefined, { force: true }))
    objects.set(`${record.type} ${record.key}`, record);
  return objects;
}

export async function messagesOf(client: ObjectClient): Promise<number> {
  return (await client.status()).reduce((sum, { messages }) => sum + messages, 0);
}

export async function untilDelivered(client: ObjectClient): Promise<void> {
  await eventually("all messages have run", async () => (await messagesOf(client)) === 0);
}
