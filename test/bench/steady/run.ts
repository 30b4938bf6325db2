/**
 * Fills a deployment of four hosts with accounts, and offers a fixed load while it does one kind of background work after
 * the other. Rejects if the sum of the sampled accounts is wrong in the end.
 */
import assert from "node:assert/strict";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { LocalCluster, type Member } from "../../../deploy/cli/local/local-cluster.js";
import { Limit } from "../../../deploy/cli/local/wait.js";
import { connect, type ObjectClient } from "../../../nodehost/objects.js";
import { HostClient, type ManagedShard } from "../../../shared/client/index.js";
import { slotOf } from "../../../shared/codec/slots.js";
import { isOpError } from "../../../shared/errors.js";
import { eventually } from "../../kit/wait.js";
import { application, serverVariablesOf } from "../accounts/drumline-servers.js";
import { checkSum } from "../accounts/run.js";
import { FixedLoad, type Times } from "./load.js";
import { type Stops, stopsSince } from "./stops.js";

export interface SteadyOptions {
  readonly home: string;
  readonly work: readonly Work[];
  readonly objects: number;
  /** Calls a second. Default: a third of the maximum. */
  readonly rate: number | undefined;
  readonly restMs: number;
  readonly under: string;
  readonly note: (text: string) => void;
}

export interface Phase extends Times, Stops {
  readonly name: string;
  readonly tookMs: number;
}

interface Scene {
  readonly cluster: LocalCluster;
  readonly directory: string;
  /** The measurement begins anew, and leaves out the calls to these slots. */
  begin(leftOut?: { readonly firstSlot: number; readonly lastSlot: number }): Promise<void>;
}

const HOSTS = 4;
const CALLERS = 256;
/** Longer than the restart of a host. */
const DOWN_AFTER_MS = 20_000;
const PATIENT = { timeoutMs: 600_000 };
const WARMUP_MS = 20_000;
const MAXIMUM_MS = 4_000;
/** A prime, so that the calls reach all accounts. */
const STRIDE = 7_919;
/** One in this many accounts is checked. */
const SAMPLED = 100;

/** In the order in which they run. Failover and repair come last, because their host does not return. */
export const WORK = {
  /** Each host saves all its replicas. */
  async snapshot({ cluster }: Scene): Promise<void> {
    const shards = await cluster.control.shards();
    const save = async ({ apiAddress, hostId }: Member): Promise<void> => {
      const host = new HostClient(apiAddress);
      const request = (shardId: number) =>
        host.requestSnapshot(shardId, {}, PATIENT).catch((error: unknown) => {
          if (!isOpError(error) || error.code !== "DL_ERR_SYSTEM_BUSY") throw error;
        });
      const own = shards.filter(({ replicas }) => replicas.some((replica) => replica.hostId === hostId));
      await Promise.all(own.map(({ shardId }) => request(shardId))).finally(() => host.close());
    };
    await Promise.all(cluster.hosts.map(save));
  },

  async backup({ cluster, directory }: Scene): Promise<void> {
    const { failed } = await cluster.control.backup({ to: join(directory, "backups"), ...PATIENT });
    assert.equal(failed, 0);
  },

  async split({ cluster: { control }, begin }: Scene): Promise<void> {
    const [shard = assert.fail()] = (await control.keyspace("main")).shards;
    await begin(shard);
    const { operationId } = await control.splitShard(shard.shardId, { allowPause: true });
    const { state, detail } = await control.waitForOperation(operationId, PATIENT);
    assert.equal(state, "done", detail);
  },

  async restart({ cluster }: Scene): Promise<void> {
    for (const host of cluster.hosts) {
      await host.process.stop();
      await cluster.restartHost(host);
      await until(async () => (await fetch(`http://${host.httpAddress}/readyz`)).ok);
    }
  },

  /** From the death of a host, through the elections, until the masters know of the loss. */
  async failover({ cluster: { hosts, control } }: Scene): Promise<void> {
    await hosts.at(-1)?.process.kill();
    await until(async () => (await control.hosts(PATIENT)).some(({ state }) => state === "down"));
  },

  async repair(scene: Scene): Promise<void> {
    const { hosts, control } = scene.cluster;
    const lost = hosts.at(-1) ?? assert.fail();
    await WORK.failover(scene);
    await scene.begin();
    const isWhole = ({ state, operationId, replicas }: ManagedShard): boolean =>
      state === "healthy" && operationId === 0 && replicas.every(({ hostId }) => hostId !== lost.hostId);
    const live = new Set((await control.keyspace("main", PATIENT)).shards.map(({ shardId }) => shardId));
    await until(async () => (await control.shards(PATIENT)).every((one) => !live.has(one.shardId) || isWhole(one)));
  },
};

/** Polls rarely, because the masters share the cores. */
async function until(holds: () => Promise<boolean>): Promise<void> {
  await new Limit(PATIENT.timeoutMs, new AbortController().signal).until("the end of the work", holds, {
    everyMs: 500,
  });
}

export type Work = keyof typeof WORK;

export async function measureSteady(options: SteadyOptions) {
  const directory = await mkdtemp(join(options.under, "drumline-steady-"));
  const module = join(directory, "accounts.mjs");
  const cluster = new LocalCluster({
    directory,
    downAfterMs: DOWN_AFTER_MS,
    fixedHostPorts: true,
    program: join(options.home, "deploy", "drumline.cjs"),
    hostFlags: () => ["--app-module", module],
    hostProcess: { env: serverVariablesOf(options.home) },
  });
  let client: ObjectClient | undefined;
  try {
    const recorder = `import { recordStops } from "${new URL("stops.js", import.meta.url)}";`;
    const record = `recordStops(${JSON.stringify(join(directory, "stops"))});`;
    await writeFile(module, [recorder, application(options.home), record].join("\n"));
    await cluster.startBroker();
    await cluster.startMasters(1);
    await cluster.startHosts(HOSTS);
    const { control } = cluster;
    await eventually("all hosts", async () => (await control.hosts()).filter((h) => h.state === "up").length === HOSTS);
    await eventually("the keyspace", () => control.createKeyspace("main", { app: "accounts" }));
    await control.waitForKeyspace("main", PATIENT);
    client = await connect(cluster.hosts.map(({ apiAddress }) => apiAddress));
    return await underLoad({ cluster, directory }, new Accounts(client, options.objects), options);
  } finally {
    client?.close();
    await cluster.stop();
    await rm(directory, { recursive: true, force: true });
  }
}

async function underLoad(place: Omit<Scene, "begin">, accounts: Accounts, options: SteadyOptions) {
  const { objects, restMs, note } = options;
  note(`creating ${objects} accounts`);
  await accounts.create();
  await accounts.depositFor(WARMUP_MS);
  const maximum = await accounts.depositFor(MAXIMUM_MS);
  const rate = options.rate ?? Math.round(maximum / 3);
  const load = new FixedLoad(rate, () => accounts.deposit());
  const phases: Phase[] = [];
  let beganMs = 0;
  const begin: Scene["begin"] = async (leftOut) => {
    accounts.leftOut = leftOut;
    beganMs = Date.now();
    await load.take();
  };
  const measure = async (name: string, work: (scene: Scene) => Promise<void>): Promise<void> => {
    note(name);
    await begin();
    await work({ ...place, begin });
    const [tookMs, stops] = [Date.now() - beganMs, stopsSince(join(place.directory, "stops"), beganMs)];
    phases.push({ name, tookMs, ...stops, ...(await load.take()) });
  };
  try {
    // Otherwise the rest would have the automatic snapshots that are due after the filling.
    await WORK.snapshot({ ...place, begin });
    await measure("rest", () => sleep(restMs));
    for (const name of Object.keys(WORK) as Work[]) if (options.work.includes(name)) await measure(name, WORK[name]);
  } finally {
    await load.stop();
  }
  await accounts.check();
  return { maximum, rate, phases };
}

interface Account {
  deposit(amount: number): Promise<number>;
  balance(): Promise<number>;
}

class Accounts {
  leftOut: Parameters<Scene["begin"]>[0];
  readonly #client: ObjectClient;
  readonly #count: number;
  readonly #sampled = { acknowledged: 0, failed: 0 };
  #last = 0;

  constructor(client: ObjectClient, count: number) {
    this.#client = client;
    this.#count = count;
  }

  /** Adds 1 to the next account. Resolves to false if the call is left out of the measurement. */
  async deposit(): Promise<boolean> {
    this.#last = (this.#last + STRIDE) % this.#count;
    const [number, { leftOut }] = [this.#last, this];
    const isSampled = number % SAMPLED === 0;
    if (isSampled) this.#sampled.failed += 1;
    await this.#at(number).deposit(1);
    if (isSampled) this.#sampled.failed -= 1;
    if (isSampled) this.#sampled.acknowledged += 1;
    const slot = leftOut === undefined ? 0 : slotOf(`a${number}`);
    return leftOut === undefined || slot < leftOut.firstSlot || slot > leftOut.lastSlot;
  }

  async create(): Promise<void> {
    const keys = Array.from({ length: this.#count }, (_, number) => `a${number}`);
    await this.#client.import(keys.map((key) => ({ type: "account", key, state: { balance: 0 } })));
  }

  /** A closed loop. Resolves to the calls a second. */
  async depositFor(forMs: number): Promise<number> {
    const beganMs = performance.now();
    let calls = 0;
    const caller = async (): Promise<void> => {
      for (; performance.now() < beganMs + forMs; calls += 1) await this.deposit();
    };
    await Promise.all(Array.from({ length: CALLERS }, caller));
    return (1_000 * calls) / (performance.now() - beganMs);
  }

  async check(): Promise<void> {
    const sampled = Array.from({ length: Math.ceil(this.#count / SAMPLED) }, (_, at) => this.#at(at * SAMPLED));
    const balances = await Promise.all(sampled.map((account) => account.balance()));
    checkSum("the sample of the accounts", { ...this.#sampled, sum: balances.reduce((sum, one) => sum + one, 0) });
  }

  #at(number: number): Account {
    return this.#client.object("account", `a${number}`) as unknown as Account;
  }
}
