/**
 * Servers from before the upgrade window meet the current build. They are refused with instructions for upgrading, and
 * are not harmed: their deployment keeps working, a rollback stays possible, and an upgrade with all processes stopped
 * succeeds.
 */
import assert from "node:assert/strict";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { freePortTriples } from "../../deploy/cli/local/ports.js";
import * as admin from "../../master/api/index.js";
import { deriveDetectorTiming } from "../../master/detect/index.js";
import * as masters from "../../master/loop/index.js";
import { KvClient, kvApp } from "../../nodehost/apps/index.js";
import * as library from "../../nodehost/index.js";
import { SimBroker } from "../../nodehost/testkit/bus/sim-broker.js";
import { MasterClient, ShardClient } from "../../shared/client/index.js";
import { silentLogger } from "../../shared/env/env.js";
import { encodeShardOperationCall } from "../../shared/objects/operations.js";
import { FEATURE_LEVEL_MAX } from "../../shared/types/features.js";
import { createSteadyEnv } from "../kit/steady.js";
import { tempDir } from "../kit/temp.js";
import { eventually, HANG_MS } from "../kit/wait.js";
import { oldBuild, PEERS } from "./old-build.js";
import { releases } from "./pack.js";

const TIMING = deriveDetectorTiming(4_000);
const SETTINGS = { electionTicks: 10, heartbeatTicks: 1, snapshotEntries: 100, compactionOverhead: 10 };
const LONG_TIMEOUT = { timeoutMs: HANG_MS };
const WAYS_OUT = /upgrade one release at a time, or stop all processes and start them with 0\.\d+/;
const MACHINES = [0, 1, 2];
const TODAY = { library, masters, admin };

/** Three machines in this process, each with a master and a host of one build. */
class Machines {
  /** The warnings of each process since its start, by the name of its directory. */
  readonly warnings = new Map<string, string>();
  readonly faults: unknown[] = [];
  readonly hosts: library.NodeHost[] = [];
  readonly #broker = new SimBroker({ env: createSteadyEnv() });
  readonly #opened: { close(): unknown }[][] = MACHINES.map(() => []);
  #dir = "";
  #ports: number[] = [];
  #starts = 0;

  static async open(t: TestContext): Promise<Machines> {
    const machines = new Machines();
    // Hooks run in order, and a host whose directory is removed ends with an error.
    t.after(() => machines.stopAll());
    machines.#dir = await tempDir();
    machines.#ports = await freePortTriples(2 * MACHINES.length);
    return machines;
  }

  get masterAddresses(): string[] {
    return MACHINES.map((number) => this.#addresses(number).apiAddress);
  }

  async start(number: number, build: typeof TODAY): Promise<void> {
    await this.#stop(number);
    const opened = this.#opened[number] ?? assert.fail();
    const members = MACHINES.map((i) => ({ replicaId: i + 1, ...this.#addresses(i) }));
    const { raftAddress, apiAddress: address } = this.#addresses(number);
    const { env, bus, ...ofMaster } = this.#process(`master-${number}`, opened);
    const master = await build.masters.Master.open({ ...ofMaster, env, bus, raftAddress, members, timing: TIMING });
    opened.push(master);
    opened.push(await build.admin.startAdminService({ env, master, address, version: "", settings: SETTINGS }));

    const { bus: nats, ...ofHost } = this.#process(`host-${number}`, opened);
    const link = { nats, reportIntervalMs: TIMING.reportIntervalMs, peerSilenceMs: TIMING.peerEvidenceMs };
    const place = { ...this.#addresses(MACHINES.length + number), labels: { machine: `m${number}` } };
    const host = await build.library.NodeHost.open({ ...ofHost, ...place, apps: [kvApp()], master: link });
    this.hosts[number] = host;
    opened.push(host);
  }

  async stopAll(): Promise<void> {
    await Promise.all(MACHINES.map((number) => this.#stop(number)));
  }

  async #stop(number: number): Promise<void> {
    for (const one of this.#opened[number]?.splice(0).reverse() ?? []) await one.close();
  }

  #addresses(index: number) {
    const port = this.#ports[index] ?? 0;
    return { raftAddress: `127.0.0.1:${port}`, apiAddress: `127.0.0.1:${port + 1}` };
  }

  #process(name: string, opened: { close(): unknown }[]) {
    this.warnings.set(name, "");
    const warn = (fields: object): void => {
      this.warnings.set(name, `${this.warnings.get(name)}${JSON.stringify(fields)}\n`);
    };
    const logger = { ...silentLogger, warn, child: () => logger };
    const bus = this.#broker.createBus(`process-${++this.#starts}`);
    opened.push(bus);
    const onFatal = (error: unknown): void => void this.faults.push(error);
    const env = { ...createSteadyEnv(), logger };
    return { env, bus, onFatal, deploymentId: 7, rttMs: 20, dataDir: join(this.#dir, name) };
  }
}

for (const release of releases().filter((one) => !PEERS.some((peer) => peer.release === one))) {
  test(`servers of ${release} are refused with instructions for upgrading, and are not harmed`, async (t) => {
    const build = await oldBuild(release);
    const old = { library: await build.library(), masters: await build.masters(), admin: await build.admin() };
    const machines = await Machines.open(t);
    for (const number of MACHINES) await machines.start(number, old);
    const control = new MasterClient(machines.masterAddresses);
    t.after(() => control.close());
    await eventually("a shard", () => control.createShard({ key: "only", app: "kv" }));
    const addresses = machines.hosts.map(({ apiAddress }) => apiAddress);
    const shards = new (await build.client()).ShardClient(async () => addresses);
    t.after(() => shards.close());
    const kv = new KvClient(shards, 1);
    const written: string[] = [];
    /** Resolves when these hosts have applied a new write. */
    const write = async (key: string, numbers: readonly number[]): Promise<void> => {
      await eventually(`${key} is written`, () => kv.put(key, key).then(() => true));
      written.push(key);
      const applied = (number: number): number => machines.hosts[number]?.getShardInfo(1).applied ?? 0;
      const index = await eventually("the replicas run", () => Math.max(...numbers.map(applied)));
      await eventually(`the hosts have ${key}`, () => numbers.every((number) => applied(number) >= index));
    };
    await write("before", MACHINES);

    const newClient = new ShardClient(async () => addresses);
    t.after(() => newClient.close());
    const refusal = { code: "DL_ERR_VERSION", outcome: "rejected", message: WAYS_OUT };
    await assert.rejects(newClient.callObject(encodeShardOperationCall(1, "status", undefined), LONG_TIMEOUT), refusal);

    await machines.start(2, TODAY);
    const isTold = (name: string): boolean => WAYS_OUT.test(machines.warnings.get(name) ?? "");
    await eventually("both sides say why", () =>
      ["host", "master"].every((kind) => isTold(`${kind}-2`) && (isTold(`${kind}-0`) || isTold(`${kind}-1`))),
    );
    const applied = machines.hosts[0]?.getShardInfo(1).applied ?? 0;
    await write("beside the new machine", [0, 1]);
    assert.ok((machines.hosts[2]?.getShardInfo(1).applied ?? 0) <= applied, "the new host gets no entry");

    await machines.start(2, old);
    await write("after going back", MACHINES);

    await machines.stopAll();
    for (const number of MACHINES) await machines.start(number, TODAY);
    await eventually("the level rises", async () => (await control.status()).featureLevel === FEATURE_LEVEL_MAX);
    await write("after the upgrade", MACHINES);
    for (const key of written) assert.equal(Buffer.from((await kv.get(key, LONG_TIMEOUT)) ?? []).toString(), key);
    assert.deepEqual(machines.faults, []);
  });
}
