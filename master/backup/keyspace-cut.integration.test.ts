/**
 * Backups of a keyspace on virtual time, while accounts send to each other, hosts crash, networks split, calls of the
 * master are late, lost or repeated, and a second master makes backups too.
 *
 * Invariant: if all shards are restored from a cut that was reported as pinned, each account has got exactly the
 * messages that were sent to it.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type NodeHost, OpError } from "../../nodehost/index.js";
import { decodeValue, defineObject, type ObjectCall, objectApp } from "../../nodehost/objects.js";
import { unwrapAnswer } from "../../shared/objects/handle.js";
import { encodeShardOperationCall } from "../../shared/objects/operations.js";
import { seedsOf } from "../../test/kit/volume.js";
import { LATE_MS, SHARDS, SimObjects } from "../../test/sim/hosts/sim-objects.js";
import { type ConsistentCutCalls, pinConsistentCut } from "./keyspace-cut.js";

const KEYS = ["0", "1", "4", "5"];
const ATTEMPT_MS = 300;
const CUTS = 10;
type Counts = Record<string, number>;

const Account = defineObject("account", {
  initial: () => ({ sent: {} as Counts, got: {} as Counts }),
  commands: {
    transfer({ state, key, send }, to: string) {
      state.sent[to] = (state.sent[to] ?? 0) + 1;
      send(Account, to, "deposit", key);
    },
    deposit({ state }, from: string) {
      state.got[from] = (state.got[from] ?? 0) + 1;
    },
  },
  queries: { counts: ({ state }) => state },
});

interface SimPin {
  readonly number: number;
  exportTo(path: string): Promise<unknown>;
  close(): unknown;
}

/** The number of the host that has the export of each shard. */
interface Backup {
  readonly name: string;
  readonly hosts: ReadonlyMap<number, number>;
}

class SimMaster {
  readonly backups: Backup[] = [];
  readonly failures: string[] = [];
  readonly #objects: SimObjects;
  #count = 0;

  constructor(objects: SimObjects) {
    this.#objects = objects;
  }

  async backUp(holdMs: number): Promise<void> {
    const name = `/backup-${this.#count++}`;
    const cut = await pinConsistentCut(this.#objects.cluster.env, this.#port(), SHARDS, holdMs);
    if (cut.kind !== "pinned") return void this.failures.push(cut.why);
    // The shards continue before their pins are written.
    await this.#objects.pause(50);
    const pins = [...cut.pins];
    const written = await Promise.allSettled(pins.map(([id, pin]) => this.#inTime(pin.exportTo(`${name}/${id}`))));
    for (const [, pin] of pins) pin.close();
    if (written.some(({ status }) => status === "rejected")) return;
    this.backups.push({ name, hosts: new Map(pins.map(([shardId, { number }]) => [shardId, number])) });
  }

  #port(): ConsistentCutCalls<SimPin> {
    const limit = { timeoutMs: ATTEMPT_MS };
    const operate = (call: ObjectCall) =>
      this.#call(async (host) => decodeValue((await (host.objects ?? assert.fail()).call(call, limit)).value));
    return {
      hold: (shardId, hold) => operate(encodeShardOperationCall(shardId, "hold", hold)),
      release: async (shardId, id) => (await operate(encodeShardOperationCall(shardId, "release", { id }))) === true,
      pin: async (shardId) => {
        await this.#objects.pause(this.#objects.cluster.world.random.int(150));
        return await this.#onAnyHost(async (host, number) => ({ number, ...(await host.pinState(shardId, limit)) }));
      },
    };
  }

  /** One call in five seems to fail, and arrives immediately or much later. */
  async #call<T>(call: (host: NodeHost) => Promise<T>): Promise<T> {
    const { random } = this.#objects.cluster.world;
    await this.#objects.pause(random.int(60));
    if (random.int(5) > 0) return await this.#onAnyHost(call);
    const late = this.#objects.pause(random.int(2) * random.int(500));
    late.then(() => this.#onAnyHost(call)).catch(() => {});
    throw new OpError("DL_ERR_TIMEOUT");
  }

  async #onAnyHost<T>(call: (host: NodeHost, number: number) => Promise<T>): Promise<T> {
    const { cluster } = this.#objects;
    const number = cluster.world.random.int(3);
    return await this.#inTime(call(cluster.host(number), number));
  }

  /** A crashed host never answers. */
  #inTime<T>(answer: Promise<T>): Promise<T> {
    const late = this.#objects.pause(ATTEMPT_MS + 50).then(() => Promise.reject(new OpError("DL_ERR_TIMEOUT")));
    return Promise.race([answer, late]);
  }
}

/** Replaces each shard by a single replica with the state of the backup. */
async function restore(objects: SimObjects, { name, hosts }: Backup, replicaId: number): Promise<void> {
  const { cluster } = objects;
  const app = objectApp("objects", [Account]);
  for (const shardId of SHARDS) {
    for (const { host } of cluster.machines) if (host?.machineOf(shardId) !== undefined) await host.stopShard(shardId);
  }
  // The masters restore a shard only after its hosts have fallen silent, when their last deliveries have ended.
  await objects.pause(LATE_MS);
  for (const [shardId, number] of hosts) {
    const members = new Map([[replicaId, cluster.machine(number).address]]);
    await cluster.host(number).importReplica({ from: `${name}/${shardId}`, replicaId, members, replace: true });
    await cluster.host(number).startApp(new Map(), false, app, { shardId, replicaId });
  }
}

async function checkRestored(objects: SimObjects, backup: Backup, replicaId: number): Promise<void> {
  const { world } = objects.cluster;
  await world.until(restore(objects, backup, replicaId));
  await objects.settle();
  const read = async (key: string) => unwrapAnswer(await objects.call(key, "counts")) as { sent: Counts; got: Counts };
  const all = await world.until(Promise.all(KEYS.map(read)));
  const sent = all.map((from) => KEYS.map((to) => from.sent[to] ?? 0));
  const got = KEYS.map((from) => all.map((to) => to.got[from] ?? 0));
  assert.deepEqual(got, sent, `the messages of ${backup.name} arrive once`);
}

for (const seed of seedsOf(3, 40)) {
  test(`a keyspace that is restored from a backup has each message once: seed ${seed}`, async () => {
    const objects = await SimObjects.open(seed, Account);
    const { world } = objects.cluster;
    const { random } = world;
    const master = new SimMaster(objects);
    let running = true;
    const client = async (key: string): Promise<void> => {
      while (running) {
        await objects.call(key, "transfer", [KEYS[random.int(KEYS.length)]], random.int(3));
        await objects.pause(random.int(100));
      }
    };
    const background = Promise.all([objects.trouble(() => running), ...KEYS.map(client)]);
    const backUp = async (): Promise<void> => {
      for (let i = 0; i < CUTS; i++) {
        // Some holds are so short that they expire.
        const first = master.backUp(i % 3 === 0 ? 50 + random.int(200) : 3_000);
        const second = i % 5 === 4 ? objects.pause(random.int(200)).then(() => master.backUp(3_000)) : undefined;
        await Promise.all([first, second]);
        await objects.pause(random.int(200));
      }
    };
    await world.until(backUp());
    running = false;
    await world.until(background);
    await objects.settle();
    assert.ok(master.backups.length > 0 && master.failures.length > 0, master.failures.join("\n"));
    for (const [i, backup] of master.backups.entries()) await checkRestored(objects, backup, 10 + i);
    await objects.cluster.close();
  });
}
